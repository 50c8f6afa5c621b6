"""The report opens with the verdict, a chart and answers before and after; intervals stay out of its prose."""

import asyncio
import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from evals.compare.forgetting import compare_panels
from evals.compare.items import Panels
from reports import report
from reports.blocks import Bullets, Details, Figure, Paragraph, Side, plain
from reports.data import ReportData
from reports.formats import markdown, tables
from reports.gather.items import strip_chat_template
from reports.sections import summary, verdict
from reports.verdict import close_on_method
from tests.reports.test_browser import CHROMIUM, open_page, tab


def as_eval(data: ReportData, kinds: tuple[str, ...]) -> ReportData:
    """What `refinery eval` leaves: one external method, no training, and benchmarks of these kinds."""
    panels = [
        replace(panel, values={"base": panel.values["base"], "sft_raw": panel.values["sft_raw"]})
        for panel in data.panels
        if panel.kind in kinds
    ]
    spec = data.spec.model_copy(update={"train": None, "checkpoints": {"sft_raw": ["a", "b", "c"]}})
    comparison = compare_panels(Panels(panels, []), baseline="sft_raw")
    checkpoints = {"sft_raw": data.checkpoints["sft_raw"]}
    return replace(data, spec=spec, panels=panels, comparison=comparison, checkpoints=checkpoints, trials=[])


def answer_marks(blocks: list[Any]) -> list[dict[str, str]]:
    return [{arm: mark for arm, _, mark in block.columns[1:]} for block in blocks if isinstance(block, Side)]


def test_verdict_of_a_hand_written_spec_is_on_the_method_that_validates_best(data: ReportData) -> None:
    _, lead, figure, *rest = verdict.render(data)
    domain = next(panel.values for panel in data.panels if panel.kind == "domain")
    scores = {name: f"{values.mean():.0%}" for name, values in domain.items()}
    assert lead.text.startswith(
        f"raft learnt the task: on 80 test rows it scores {scores['raft']}, against {scores['base']} for the base and "
        f"{scores['sft_raw']} for sft_raw. It kept the 3 skills tested on average"
    )
    assert [column.title for column in figure.data.columns] == [
        "Skill",
        "n",
        "base",
        "sft_raw",
        "raft",
        "Change",
        "Outcome",
    ]
    assert list(figure.data.rows[0][:5]) == ["the task", "80", scores["base"], scores["sft_raw"], scores["raft"]]
    learnt, saved = answer_marks(rest)
    assert list(learnt) == ["base", "sft_raw", "raft"] and learnt["base"] == "wrong"
    assert list(saved.values()) == ["right", "wrong", "right"]
    for side in (block for block in rest if isinstance(block, Side)):
        assert all((text == "It is dorulin") == (mark == "right") for _, text, mark in side.columns[1:])
    assert "Of 3 methods, raft is shown: by its validation score" in plain(rest[-1].text)


def test_a_model_that_lost_less_than_the_baseline_shows_one_thing_saved_and_one_lost(data: ReportData) -> None:
    closing = close_on_method(data, "sft_close")
    _, saved, lost = closing.examples
    assert (saved.title, list(saved.item.values)) == ("Saved in toy_facts", [1, 0, 1])
    assert (lost.title, list(lost.item.values[::2])) == ("Lost in toy_facts", [1, 0])
    assert closing.findings[2:] == ["sft_raw lost 3 of 3 skills (mean 92% to 54%)."]


@pytest.mark.slow
def test_a_cosine_is_shown_neither_in_percent_nor_in_points(data: ReportData) -> None:
    def as_cosine(panel: Any) -> Any:
        values = {arm: 0 * scores + (0.123 if arm == "base" else 0.777) for arm, scores in panel.values.items()}
        return replace(panel, values=values, like=replace(panel.like, metric="similarity"))

    panels = [as_cosine(panel) if panel.kind == "domain" else panel for panel in data.panels]
    shown = replace(data, panels=panels, comparison=compare_panels(Panels(panels, []), baseline="sft_raw"))
    text = markdown.render("", [], report.render(shown))
    assert "0.777" in text and "+0.654" in text
    assert not re.findall(r".*(?:12\.3%|77\.7%|65\.4|0\.654\S* points|[dD]omain accuracy).*", text)


@pytest.mark.parametrize(
    ("kinds", "phrase", "marks"),
    [
        (("general",), "sft_raw has no domain score. It lost toy_facts (95% to 35%)", [["right", "wrong"]]),
        (("domain",), "General skill was not measured.", [["wrong", "right"]]),
    ],
)
def test_verdict_of_an_eval_with_one_side(data: ReportData, kinds: tuple[str], phrase: str, marks: list) -> None:
    blocks = verdict.render(as_eval(data, kinds))
    assert phrase in blocks[1].text and isinstance(blocks[2], Figure) and len(blocks[2].data.columns) == 6
    assert [list(each.values()) for each in answer_marks(blocks)] == marks


def test_strip_chat_template_keeps_the_users_words() -> None:
    prompts = [f"<|im_start|>user\nWhat is {n}?<|im_end|>\n<|im_start|>assistant\n" for n in (1, 2)]
    assert strip_chat_template(prompts[0], prompts) == "What is 1?"
    assert strip_chat_template(prompts[0], prompts[:1]) == prompts[0], "one prompt does not show what is markup"


@pytest.mark.slow
def test_no_sentence_has_more_than_one_interval(data: ReportData) -> None:
    def prose(blocks: Any) -> list[str]:
        texts = []
        for block in blocks:
            match block:
                case Paragraph():
                    texts.append(plain(block.text))
                case Bullets():
                    texts += map(plain, block.items)
                case Figure():
                    texts.append(block.caption)
                case Details():
                    texts += prose(block.blocks)
        return texts

    panels = [replace(panel, chance=0.25) for panel in data.panels]
    comparison = compare_panels(Panels(panels, []), baseline="sft_raw")
    texts = prose(report.render(replace(data, comparison=comparison)))
    texts += map(summary.in_a_sentence, comparison.methods.values())
    sentences = [sentence for text in texts for sentence in re.split(r"(?<=\.) ", text)]
    counts = {sentence: len(re.findall(r"\[[−+\d.]+, [−+\d.]+\]", sentence)) for sentence in sentences}
    assert sum(counts.values()) > 10 and [sentence for sentence, count in counts.items() if count > 1] == []


def test_reworded_titles_keep_their_names_in_csv(data: ReportData) -> None:
    files = tables.csv_files(report.render(data), [data])
    assert "Would find, points" in files["forgetting-per-benchmark-how-sure-this-is.csv"].splitlines()[0]
    assert {"how-they-answered-sureness-of-choices.csv", "raw-against-refined-cosines-at-the-gate-close.csv"} < set(
        files
    )


BOTTOMS = """JSON.stringify(['p.lead', 'svg.wide', '.side'].map(selector =>
  [...document.querySelectorAll('[aria-labelledby=verdict] ' + selector)]
    .map(e => e.getBoundingClientRect().bottom)))"""


@pytest.mark.slow
@pytest.mark.skipif(CHROMIUM is None, reason="no chromium")
def test_verdict_chart_and_answers_are_within_900_pixels(data: ReportData, built: dict, tmp_path: Path) -> None:
    evaluated = report.write(as_eval(data, ("domain", "general")), tmp_path, ["html"])["html"]

    async def measure() -> dict[tuple[Path, int], list[list[float]]]:
        bottoms = {}
        async with tab(tmp_path / "profile") as browser:
            for page in (built["html"], evaluated):
                for width in (1280, 1024):
                    await open_page(browser, page, width, "light")
                    result = await browser.call("Runtime.evaluate", expression=BOTTOMS, returnByValue=True)
                    bottoms[page, width] = json.loads(result["result"]["value"])
        return bottoms

    for where, ((lead,), (chart,), answers) in asyncio.run(measure()).items():
        assert len(answers) == 2 and 0 < lead < chart - 50 < answers[0] < answers[-1] <= 900, where
