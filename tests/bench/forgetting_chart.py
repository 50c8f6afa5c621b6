"""The manual's charts, from stored per-item scores: each skill beside the task, and curves of task against skill."""

import numpy as np
from matplotlib.figure import Figure

from evals.compare.items import BASE
from tests.bench.forgetting_curves import POINTS
from tests.bench.forgetting_scores import NAMES, estimate_score, load_runs, name_panel, select_panels, to_panels
from tests.bench.forgetting_tables import PAGE

COLOURS = {BASE: "#999999", "sft": "#d55e00", "lora": "#f0c05a", "raft": "#009e73", "anchored": "#0072b2"}
SHOWN = {"topics": "SmolLM2-135M", "topics350": "Granite-350M"}
BAR = 0.17
CURVE_TITLES = {"topics": "SmolLM2-135M learns ten labels", "music": "SmolLM2-135M learns a FAQ"}
SFT_STYLES = {0.1: ":", 0.3: "--", 1: "-"}
"""By the multiple of the measured rate."""
WISE_COLOUR = "#cc79a7"


def estimate_percent(panels, arm):
    """Return the score and the ends of its interval."""
    score = estimate_score(panels, arm)
    return 100 * np.clip([score.value, score.low, score.high], 0, 1)


def draw_domain(axes, domain):
    panels = select_panels(to_panels(load_runs(domain)), "domain", "general")
    arms = [arm for arm in COLOURS if arm in panels[0].values]
    for place, arm in zip(np.arange(len(arms)) - (len(arms) - 1) / 2, arms, strict=True):
        value, low, high = np.transpose([estimate_percent([panel], arm) for panel in panels])
        style = {"color": COLOURS[arm], "label": NAMES[arm], "error_kw": {"linewidth": 0.5, "ecolor": "#444444"}}
        axes.bar(np.arange(len(panels)) + place * BAR, value, BAR, yerr=[value - low, high - value], **style)
    axes.set(ylim=(0, 100), xlim=(-0.5, len(panels) - 0.5), ylabel="% passed, 95% interval")
    axes.set_title(f"{SHOWN[domain]} learns to name the topic of a message", loc="left", fontsize=11)
    labels = [name_panel(panel).replace(" ", "\n") for panel in panels]
    axes.set_xticks(range(len(panels)), labels, fontsize=7.5)
    axes.axvline(0.5, color="#444444", linewidth=0.6, linestyle=":")
    axes.spines[["top", "right"]].set_visible(False)


def list_curves(domain):
    """Yield each curve's arms in their order, and its style."""

    def select(method, rate=None):
        points = POINTS[domain].items()
        return [name for name, keys in points if keys["method"] == method and rate in (None, keys.get("rate_multiple"))]

    for rate, line in SFT_STYLES.items():
        if arms := select("sft", rate):
            yield arms, {"label": f"SFT at {rate:g} × the rate", "color": COLOURS["sft"], "linestyle": line}
    yield [*select("wise_ft"), select("sft", 1)[-1]], {"label": NAMES["wise_ft"], "color": WISE_COLOUR}
    yield [*select("anchored"), "anchored"], {"label": NAMES["anchored"], "color": COLOURS["anchored"]}


def draw_curves(domain, tuned):
    """`tuned`: the arm of tuned SFT. It and anchored SFT have three seeds, and get intervals."""
    panels = to_panels(load_runs(domain, [BASE, *POINTS[domain], tuned, "anchored"]))
    tasks, skills = select_panels(panels, "domain"), select_panels(panels, "general")
    figure = Figure(figsize=(7.5, 4.4), dpi=110, layout="constrained")
    axes = figure.subplots()
    for arms, style in list_curves(domain):
        task = [estimate_percent(tasks, arm)[0] for arm in arms]
        skill = [estimate_percent(skills, arm)[0] for arm in arms]
        axes.plot(task, skill, marker="o", markersize=4, linewidth=1.2, **style)
    for arm, colour in ((BASE, COLOURS[BASE]), (tuned, COLOURS["sft"]), ("anchored", COLOURS["anchored"])):
        task, left, right = estimate_percent(tasks, arm)
        skill, low, high = estimate_percent(skills, arm)
        errors = {"xerr": [[task - left], [right - task]], "yerr": [[skill - low], [high - skill]]}
        label = NAMES[arm] if arm == BASE else f"{NAMES[arm]}, three seeds"
        axes.errorbar(task, skill, **errors, fmt="D", color=colour, mec="black", linewidth=0.8, zorder=3, label=label)
    axes.set(xlim=(-2, 100), ylim=(0, 75), xlabel="the task, % right", ylabel="general skill, % passed")
    axes.set_title(CURVE_TITLES[domain], loc="left", fontsize=11)
    axes.spines[["top", "right"]].set_visible(False)
    figure.legend(loc="outside right center", frameon=False, fontsize=8.5)
    figure.savefig(PAGE.with_name(f"curves_{domain}.png"), metadata={"Software": None})


def draw_skills():
    figure = Figure(figsize=(9, 5.4), dpi=110, layout="constrained")
    for axes, domain in zip(figure.subplots(len(SHOWN)), SHOWN, strict=True):
        draw_domain(axes, domain)
    legend = figure.axes[0].get_legend_handles_labels()
    figure.legend(*legend, loc="outside upper center", ncols=len(COLOURS), frameon=False)
    figure.savefig(PAGE.with_name("forgetting.png"), metadata={"Software": None})


def draw_charts():
    draw_skills()
    draw_curves("topics", "tuned")
    draw_curves("music", "tuned_variants")
