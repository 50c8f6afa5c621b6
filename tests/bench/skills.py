"""What SmolLM2-135M keeps, skill by skill, after it has learnt 12 intents with the one command.

    refinery run intents.csv --model HuggingFaceTB/SmolLM2-135M-Instruct
    python -m tests.bench.skills --save bare runs/intents    # per-item scores into results/skills/bare.json
    python -m tests.bench.skills --tables                    # docs/results.md and README's chart

intents.csv has 240 messages of CLINC150, 20 for each intent, in the columns text and label. With `--save NAME RUN`,
every model of the run is added to that file, also those of `refinery eval` or `refinery repair`.
"""

import argparse
import json
import re
from pathlib import Path

import numpy as np

from evals.compare.items import BASE, Panel, Panels
from evals.compare.verdict import judge_model
from evals.skills import title_of
from evals.stats import wilson
from refinery.pipeline.stored_spec import spec_of
from refinery.records import digest
from refinery.store.store import Store
from reports import numbers
from reports.gather.rows import gather
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "skills"
DOCS = Path(__file__).parents[2] / "docs"
TITLES = {"instruction": "With an instruction", "bare": "Bare messages"}
NAMES = {BASE: "base", "sft": "plain SFT", "long": "long anchors only", "anchored": "the recipe", "repaired": "repair"}
COLOURS = {BASE: "#999999", "sft": "#e69f00", "anchored": "#0072b2"}
SHOWN = "why is the sky blue"
"""The question whose answers are kept, for README."""


def save_run(name, run):
    spec = spec_of(Path(run), [])
    data, path = gather(Store(spec.store_path, read_only=True), spec), RESULTS / f"{name}.json"
    results = json.loads(path.read_text("utf-8")) if path.exists() else {"scores": {}, "answers": {}}
    for panel in data.panels:
        benchmark = "task" if panel.kind == "domain" else panel.benchmark
        stored = results["scores"].setdefault(benchmark, {"items": digest(panel.items, 12), "right": {}})
        assert stored["items"] == digest(panel.items, 12), f"{benchmark}: other items"
        stored["right"] |= {
            arm: "".join(str(int(x)) for x in runs[0]) for arm, runs in panel.values.items() if arm in NAMES
        }
    for arm in data.arms.keys() & NAMES.keys():
        samples = data.store.samples(data.arms[arm][0]["fingerprint"], "skills_everyday")
        results["answers"][arm] = next(each.response for each in samples if SHOWN in each.prompt)
    RESULTS.mkdir(exist_ok=True)
    path.write_text(json.dumps(results, indent=1, sort_keys=False) + "\n", "utf-8")


def load_results():
    paths = {name: RESULTS / f"{name}.json" for name in TITLES}
    return {name: json.loads(path.read_text("utf-8")) for name, path in paths.items() if path.exists()}


def to_panels(results):
    panels = []
    for benchmark, stored in results["scores"].items():
        values = {arm: np.array([list(map(float, right))]) for arm, right in stored["right"].items()}
        items = tuple(f"{benchmark} {n}" for n in range(values[BASE].shape[1]))
        panels.append(Panel(benchmark, "domain" if benchmark == "task" else "general", items, values))
    return panels


def title(panel):
    return "the task" if panel.kind == "domain" else title_of(panel.benchmark)


def interval(right):
    return numbers.Range(float(right.mean()), *wilson(right.sum(), right.size))


def format_table(results):
    panels = to_panels(results)
    arms = [arm for arm in NAMES if arm in results["answers"]]
    lost = {
        arm: {each.name for each in judge_model(Panels(panels, []), arm).skills_that_are("lost")} for arm in arms[1:]
    }

    def cell(panel, arm):
        score = numbers.score_interval(interval(panel.values[arm])) if arm in panel.values else ""
        return f"{score} **lost**" if panel.benchmark in lost.get(arm, ()) else score

    rows = [[f"{title(panel)} ({len(panel.items)})", *(cell(panel, arm) for arm in arms)] for panel in panels]
    return markdown(["with 95% intervals", *map(NAMES.get, arms)], rows)


def format_tables():
    return "\n\n".join(f"**{TITLES[name]}**\n\n{format_table(results)}" for name, results in load_results().items())


def draw_chart():
    from matplotlib.figure import Figure

    loaded, figure = load_results(), Figure(figsize=(9, 4), dpi=110, layout="constrained")
    for axes, name in zip(figure.subplots(1, len(loaded), sharey=True, squeeze=False)[0], loaded, strict=True):
        panels = to_panels(loaded[name])
        for shift, (arm, colour) in zip((-0.27, 0, 0.27), COLOURS.items(), strict=True):
            value, low, high = 100 * np.array([interval(panel.values[arm]) for panel in panels]).T
            bar = {"color": colour, "label": NAMES[arm], "error_kw": {"linewidth": 0.6}}
            axes.barh(np.arange(len(panels)) + shift, value, 0.27, xerr=[value - low, high - value], **bar)
        axes.set(
            xlim=(0, 100), ylim=(len(panels) - 0.5, -0.5), title=TITLES[name], xlabel="% passed, with 95% intervals"
        )
        axes.set_yticks(range(len(panels)), map(title, panels))
        axes.spines[["top", "right"]].set_visible(False)
    figure.legend(*axes.get_legend_handles_labels(), loc="outside upper center", ncols=3, frameon=False)
    figure.savefig(DOCS / "forgetting.png", metadata={"Software": None})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--save", nargs=2, metavar=("NAME", "RUN"))
    parser.add_argument("--tables", action="store_true")
    options = parser.parse_args()
    if options.save:
        save_run(*options.save)
    if options.tables:
        page, marked = DOCS / "results.md", re.compile(r"(?<=<!-- skills -->\n).*?(?=<!-- end -->)", re.DOTALL)
        page.write_text(marked.sub(lambda _: f"\n{format_tables()}\n\n", page.read_text("utf-8"), count=1), "utf-8")
        draw_chart()


if __name__ == "__main__":
    main()
