"""README's chart: the task and every testable skill, from stored per-item scores."""

import numpy as np
from matplotlib.figure import Figure

from evals.compare.items import BASE
from tests.bench.forgetting_scores import NAMES, estimate_score, load_runs, name_panel, select_panels, to_panels
from tests.bench.forgetting_tables import PAGE

COLOURS = {BASE: "#999999", "sft": "#d55e00", "lora": "#f0c05a", "raft": "#009e73", "anchored": "#0072b2"}
SHOWN = {"topics": "SmolLM2-135M", "topics350": "Granite-350M"}
BAR = 0.17


def draw_domain(axes, domain):
    panels = select_panels(to_panels(load_runs(domain)), "domain", "general")
    arms = [arm for arm in COLOURS if arm in panels[0].values]
    for place, arm in zip(np.arange(len(arms)) - (len(arms) - 1) / 2, arms, strict=True):
        scores = [estimate_score([panel], arm) for panel in panels]
        value, low, high = 100 * np.clip([(score.value, score.low, score.high) for score in scores], 0, 1).T
        style = {"color": COLOURS[arm], "label": NAMES[arm], "error_kw": {"linewidth": 0.5, "ecolor": "#444444"}}
        axes.bar(np.arange(len(panels)) + place * BAR, value, BAR, yerr=[value - low, high - value], **style)
    axes.set(ylim=(0, 100), xlim=(-0.5, len(panels) - 0.5), ylabel="% passed, 95% interval")
    axes.set_title(f"{SHOWN[domain]} learns to name the topic of a message", loc="left", fontsize=11)
    labels = [name_panel(panel).replace(" ", "\n") for panel in panels]
    axes.set_xticks(range(len(panels)), labels, fontsize=7.5)
    axes.axvline(0.5, color="#444444", linewidth=0.6, linestyle=":")
    axes.spines[["top", "right"]].set_visible(False)


def draw_chart():
    figure = Figure(figsize=(9, 5.4), dpi=110, layout="constrained")
    for axes, domain in zip(figure.subplots(len(SHOWN)), SHOWN, strict=True):
        draw_domain(axes, domain)
    legend = figure.axes[0].get_legend_handles_labels()
    figure.legend(*legend, loc="outside upper center", ncols=len(COLOURS), frameon=False)
    figure.savefig(PAGE.with_name("forgetting.png"), metadata={"Software": None})
