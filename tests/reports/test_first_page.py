"""The report is one page with every method on every benchmark; the rest is folded below it."""

import asyncio
import base64
import re
from dataclasses import replace
from xml.etree import ElementTree

import numpy as np
import pytest

from evals.compare.forgetting import compare_panels
from evals.compare.items import Panels
from evals.compare.verdict import judge_model
from refinery.spec.sections import ReportSpec
from reports import report
from reports.blocks import Bullets, Figure, Heading, Paragraph, Side, Table, plain
from reports.formats import markdown, tables
from reports.gather.items import strip_chat_template
from reports.sections import summary, verdict
from reports.sentences import describe_model
from reports.verdict import close_on_method
from reports.verdict_table import list_rows
from tests.reports.test_browser import CHROMIUM, open_page, tab

METHODS = ("sft_raw", "sft_close", "raft")


def by_default(data):
    """The toy spec names its sections."""
    return replace(data, spec=data.spec.model_copy(update={"report": ReportSpec(baseline="sft_raw")}))


def compared(data, panels):
    loaded = Panels(panels, []).rising()
    return replace(data, panels=loaded.found, comparison=compare_panels(loaded, baseline="sft_raw"))


def change(data, benchmark, *, settings=None, like=None, **fields):
    def edit(panel):
        score = replace(panel.like, settings=panel.like.settings | (settings or {}), **(like or {}))
        return replace(panel, like=score, **fields)

    return [edit(panel) if panel.benchmark == benchmark else panel for panel in data.panels]


def as_eval(data, kinds):
    """What `refinery eval` leaves: one external method, no training, and benchmarks of these kinds."""
    panels = [
        replace(panel, values={"base": panel.values["base"], "sft_raw": panel.values["sft_raw"]})
        for panel in data.panels
        if panel.kind in kinds
    ]
    spec = data.spec.model_copy(update={"train": None, "checkpoints": {"sft_raw": ["a", "b", "c"]}})
    return replace(compared(data, panels), spec=spec, checkpoints={"sft_raw": data.checkpoints["sft_raw"]}, trials=[])


def read_page(data):
    """Return the lead, all prose, and the table as row to column to cell."""
    blocks = verdict.render(data)
    (table,) = [block for block in blocks if isinstance(block, Table)]
    lead = " ".join(block.text for block in blocks if isinstance(block, Paragraph) and block.kind == "lead")
    texts = [block.text for block in blocks if isinstance(block, Paragraph)]
    texts += [item for block in blocks if isinstance(block, Bullets) for item in block.items]
    titles = [column.title for column in table.columns][1:]
    cells = {plain(row[0]): dict(zip(titles, map(plain, row[1:]), strict=True)) for row in table.rows}
    return lead, " ".join(map(plain, texts)), cells


def find_row(cells, start):
    (row,) = [(title, row) for title, row in cells.items() if start in title]
    return row


def read_figures(cell):
    figures = re.findall(r"[−+]?\d+(?:\.\d+)?", re.sub(r"\(\d+% cut off\)", "", cell))
    return [float(each.replace("−", "-")) for each in figures]


def test_the_table_has_every_method_on_every_benchmark_as_the_samples_say(data):
    lead, _, cells = read_page(data)
    general = [panel.values for panel in data.panels if panel.kind == "general"]
    expected = {panel.benchmark: {arm: x.mean() for arm, x in panel.values.items()} for panel in data.panels}
    expected["general skill: mean of 3"] = {arm: np.mean([each[arm].mean() for each in general]) for arm in general[0]}
    assert len(cells) == len(expected)
    for name, scores in expected.items():
        _, row = find_row(cells, name)
        assert read_figures(row["base"])[0] == pytest.approx(100 * scores["base"], abs=0.51)
        for method in METHODS:
            score, difference, low, high = read_figures(row[method])[:4]
            assert score == pytest.approx(100 * scores[method], abs=0.51) and low <= difference <= high
            assert difference == pytest.approx(100 * (scores[method] - scores["base"]), abs=0.51)
    assert [sentence.split()[0] for sentence in lead.split(". ")] == list(METHODS)
    assert "sft_raw learnt the task (" in lead and "and lost toy_facts (95% to 35%)" in lead


def test_markdown_is_the_page_alone_unless_it_is_long(data, tmp_path):
    document = report.compose([by_default(data)])
    text = report.write_document(document, tmp_path, ["markdown"])["markdown"].read_text("utf-8")
    assert len(re.findall(r"[^\W_][^\s|]*", text)) < 600 and text.count("\n|---") == 1
    assert re.findall(r"(?m)^## .*", text) == ["## Verdict"] and "](report.svg)" in text
    labels = {element.text for element in ElementTree.parse(tmp_path / "report.svg").iter()}
    assert {*METHODS, "toy_facts", "toy_sums"} < labels
    long = report.write_document(document, tmp_path, ["markdown"], long=True)["markdown"].read_text("utf-8")
    assert long.startswith(text.rpartition("The details are in")[0]) and "## Provenance" in long


def test_sections_that_a_spec_or_a_plugin_names_are_on_the_page(data, monkeypatch):
    def list_headings(blocks):
        return [block.text for block in blocks if isinstance(block, Heading) and block.level == 2]

    named = replace(data, spec=data.spec.model_copy(update={"report": ReportSpec(sections=["cost", "summary"])}))
    document = report.compose([named])
    assert list_headings(document.page) == ["Cost", "Summary"] and not document.details
    monkeypatch.setattr(report, "ORDER", tuple(name for name in report.ORDER if name != "cost"))
    document = report.compose([by_default(data)])
    assert list_headings(document.page) == ["Verdict", "Cost"] and "Summary" in list_headings(document.details)


def test_a_limit_shots_and_cut_answers_stand_beside_the_score_and_the_base_is_not_blamed(data):
    values = {arm: 0 * scores for arm, scores in data.panels[2].values.items()}
    cuts = {"base": 0.92, "sft_raw": 0.5, "sft_close": 0.0, "raft": 0.0}
    settings = {"limit": 80, "shots": 5, "max_tokens": 48, "prompts_cut": 2}
    shown = compared(data, change(data, "toy_sums", settings=settings, values=values, cut_shares=cuts))
    _, prose, cells = read_page(shown)
    title, row = find_row(cells, "toy_sums")
    assert title == "toy_sums (n 80, a subset, 5-shot, answers up to 48 tokens, 2 prompts truncated)"
    assert row["base"] == "0% (92% cut off)" and "0% (50% cut off) 0" in row["sft_raw"] and "cut" not in row["raft"]
    assert "most answers of the base were cut off: toy_sums (48 tokens)" in prose and "near the floor" not in prose
    said = describe_model(shown.comparison.verdicts["sft_raw"])
    assert re.search("48 tokens.*of the base that were cut off: .*92% in toy_sums.*of sft_raw .*50% in toy_sums", said)
    assert (
        "a subset"
        not in find_row(read_page(compared(data, change(data, "toy_sums", settings={"limit": 81})))[2], "toy_sums")[0]
    )


def test_a_skill_that_the_base_lacks_is_in_no_general_mean(data):
    values = {arm: 0 * scores for arm, scores in data.panels[2].values.items()}
    shown = compared(data, change(data, "toy_sums", values=values))
    others = [
        panel.values["sft_raw"].mean() for panel in shown.panels if panel.benchmark in ("toy_facts", "toy_format")
    ]
    means = summary.tabulate_means(shown.comparison)
    assert means.columns[2].title == "General mean of 2"
    on_page = find_row(read_page(shown)[2], "general skill: mean of 2")[1]["sft_raw"]
    for cell in (on_page, means.rows[1][2]):
        assert read_figures(cell)[0] == pytest.approx(100 * np.mean(others), abs=0.51)


def test_a_loss_and_a_benchmark_of_no_mean_have_their_rows(data):
    task = data.panels[0]
    bits = {
        arm: 0 * scores + np.linspace(1, 1.2, 80) * (1 if arm == "base" else 0.9) for arm, scores in task.values.items()
    }
    like = replace(task.like, metric="bits_per_byte", higher_is_better=False)
    beside = [
        replace(task, benchmark="heldout_loss", values=bits, like=like, cut_shares={}),
        replace(task, benchmark="odd", kind="other"),
    ]
    shown = compared(data, [*data.panels, *beside])
    lead, prose, cells = read_page(shown)
    title, row = find_row(cells, "heldout_loss")
    assert (
        "bits per byte, lower is better" in title and row["base"] == "1.10" and row["raft"].startswith("0.99 −0.110 [")
    )
    assert "lowered heldout_loss (1.10 to 0.99)" in lead and "left out" not in prose
    assert (
        read_figures(find_row(cells, "odd")[1]["raft"])[:4]
        == read_figures(find_row(cells, "toy_domain")[1]["raft"])[:4]
    )
    assert shown.comparison.verdicts["raft"].task.benchmarks == ("toy_domain",)
    lead, _, cells = read_page(compared(data, beside[:1]))
    assert "raft predicts the references better (1.10 to 0.99)" in lead and list(cells) == ["base", *METHODS]


def test_a_method_that_lacks_a_benchmark_says_so_in_its_cell(data):
    values = {arm: scores for arm, scores in data.panels[2].values.items() if arm != "raft"}
    assert (
        find_row(read_page(compared(data, change(data, "toy_sums", values=values)))[2], "toy_sums")[1]["raft"]
        == "not compared"
    )


def test_a_general_loss_that_rose_is_named_and_forbids_kept(data):
    task = data.panels[0]
    like = replace(task.like, metric="bits_per_byte", higher_is_better=False)
    for factor, outcome in ((1.5, "undecided"), (0.9, "kept")):
        bits = {
            arm: 0 * x + np.linspace(1, 1.2, 80) * (1 if arm == "base" else factor) for arm, x in task.values.items()
        }
        panels = [*data.panels, replace(task, benchmark="wiki", kind="general", values=bits, like=like)]
        in_report = compared(data, panels).comparison.verdicts["raft"]
        assert in_report.general.outcome == judge_model(Panels(panels, []), "raft").general.outcome == outcome
        assert ("raft is worse on wiki (1.10 to 1.65)." in describe_model(in_report)) == (outcome == "undecided")


def test_a_repairs_task_is_charted_against_the_base_too(data):
    comparison = compare_panels(Panels(data.panels, []), baseline="sft_raw", repairs={"raft": "sft_raw"})
    task, scores = next(iter(list_rows(comparison.verdicts["raft"]).values())), data.panels[0].values
    assert task.change.value == pytest.approx(scores["raft"].mean() - scores["sft_raw"].mean())
    assert verdict._plot_change(task).value == pytest.approx(100 * (scores["raft"].mean() - scores["base"].mean()))


def test_many_methods_are_grouped_by_their_outcome(data):
    panels = [replace(panel, values=panel.values | {"twin": panel.values["raft"]}) for panel in data.panels]
    shown = replace(compared(data, panels), checkpoints=data.checkpoints | {"twin": data.checkpoints["raft"]})
    assert read_page(shown)[0] == (
        "The task: learnt by sft_raw, sft_close, raft and twin. "
        "General skill: lost by sft_raw and sft_close; kept by raft and twin."
    )


def test_the_next_steps_follow_the_outcomes(data):
    assert "To bring back what sft_raw, sft_close lost" in read_page(data)[1] and "undecided" not in read_page(data)[1]
    values = {arm: scores[:, :6] for arm, scores in data.panels[2].values.items()}
    few = change(data, "toy_sums", settings={"limit": 6}, values=values, items=data.panels[2].items[:6])
    assert "raise evaluate.limit" in read_page(compared(data, few))[1]


def test_the_answers_shown_are_the_stored_ones(data):
    learnt, saved = [block for block in verdict.render(data) if isinstance(block, Side)]
    assert [arm for arm, _, _ in learnt.columns] == ["Prompt", "base", "sft_raw", "raft"]
    assert [mark for _, _, mark in saved.columns[1:]] == ["right", "wrong", "right"]
    for side in (learnt, saved):
        assert all((text == "It is dorulin") == (mark == "right") for _, text, mark in side.columns[1:])


def test_a_model_that_lost_less_than_the_baseline_shows_one_thing_saved_and_one_lost(data):
    closing = close_on_method(data, "sft_close")
    _, saved, lost = closing.examples
    assert (saved.title, list(saved.item.values)) == ("Saved in toy_facts", [1, 0, 1])
    assert (lost.title, list(lost.item.values[::2])) == ("Lost in toy_facts", [1, 0])
    assert closing.findings[2:] == ["sft_raw lost 3 of 3 skills (mean 92% to 54%)."]


@pytest.mark.slow
def test_a_cosine_is_shown_neither_in_percent_nor_in_points(data):
    values = {arm: 0 * scores + (0.123 if arm == "base" else 0.777) for arm, scores in data.panels[0].values.items()}
    shown = compared(data, change(data, "toy_domain", like={"metric": "similarity"}, values=values))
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
def test_verdict_of_an_eval_with_one_side(data, kinds, phrase, marks):
    shown = as_eval(data, kinds)
    blocks = verdict.render(shown)
    assert phrase in read_page(shown)[0] and any(isinstance(block, Figure) for block in blocks)
    assert [[mark for *_, mark in block.columns[1:]] for block in blocks if isinstance(block, Side)] == marks


def test_strip_chat_template_keeps_the_users_words():
    prompts = [f"<|im_start|>user\nWhat is {n}?<|im_end|>\n<|im_start|>assistant\n" for n in (1, 2)]
    assert strip_chat_template(prompts[0], prompts) == "What is 1?"
    assert strip_chat_template(prompts[0], prompts[:1]) == prompts[0], "one prompt does not show what is markup"


def test_csv_files_and_columns_have_the_names_on_the_page(data):
    files = tables.csv_files(report.render(data), [data])
    assert "MDE, points" in files["forgetting-per-benchmark-how-sure-this-is.csv"].splitlines()[0]
    assert "how-they-answered-calibration-on-multiple-choice.csv" in files


A4 = {"paperWidth": 8.27, "paperHeight": 11.69}
A4_TEXT = 703
"""Pixels between the margins."""
OVERFLOWING = """[...document.querySelectorAll("table")].filter(
  table => !table.checkVisibility() || table.getBoundingClientRect().right > innerWidth + 1).length"""


@pytest.mark.slow
@pytest.mark.skipif(CHROMIUM is None, reason="no chromium")
def test_the_page_is_the_first_printed_one_and_paper_has_every_table_whole(data, tmp_path):
    import pdf_oxide

    page = report.write(by_default(data), tmp_path, ["html"])["html"]

    async def look():
        async with tab(tmp_path / "profile") as browser:

            async def evaluate(expression):
                return (await browser.call("Runtime.evaluate", expression=expression))["result"]["value"]

            await open_page(browser, page, A4_TEXT, "light")
            is_open = "document.querySelector('[aria-labelledby=cost] details').open"
            assert not await evaluate(is_open) and await evaluate(OVERFLOWING) > 20
            printed = await browser.call("Page.printToPDF", **A4)
            await browser.call("Emulation.setEmulatedMedia", media="print")
            assert await evaluate(OVERFLOWING) == 0
            await evaluate("location.hash = 'cost'; dispatchEvent(new Event('hashchange'))")
            assert await evaluate(is_open)
            return base64.b64decode(printed["data"])

    (tmp_path / "report.pdf").write_bytes(asyncio.run(look()))
    document = pdf_oxide.PdfDocument(str(tmp_path / "report.pdf"))
    first, second = document.extract_text(0), document.extract_text(1)
    assert "refinery view" in first and "Summary" not in first and "Damage recovered" in second
