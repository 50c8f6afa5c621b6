"""The view Label in a real browser, served and as one file: only a pair that was seen is labelled."""

import asyncio

import pytest

from refinery.cli.diagnose import diagnosis
from refinery.cli.label import _sheet
from refinery.diagnostics._judging import items
from refinery.pipeline.view import Page, seen
from reports.view.label import Labelling
from reports.view.server import Views
from tests.cli_tools import call
from tests.reports.test_browser import CHROMIUM
from tests.review.browser import reading
from tests.review.ferry import RULES_ALONE, SPEC, refine, viewing

pytestmark = [pytest.mark.slow, pytest.mark.skipif(CHROMIUM is None, reason="no chromium")]
STATE = "#label [role=status]"


async def judge(address, profile):
    async with reading(profile) as reader:
        await reader.open(address)
        await reader.sees(STATE, "0 of 6 judged")
        await asyncio.sleep(0.5)
        await reader.run("[1, 2].forEach(() => document.querySelector('[data-choice=a]').click())")
        await reader.sees(STATE, "1 of 6 judged")
        await asyncio.sleep(0.5)
        for _ in range(5):
            await reader.press_with("b", is_held=True)
        await reader.press("t")
        await reader.sees(STATE, "2 of 6 judged")
        await reader.open(address)
        await reader.sees(STATE, "2 of 6 judged")
        earlier = []
        for _ in range(2):
            await reader.press("z")
            earlier.append(await reader.run("document.querySelector('#label [aria-pressed=true]').dataset.choice"))
        return earlier


@pytest.mark.parametrize("is_served", [True, False])
def test_a_held_key_or_a_double_click_labels_one_pair_and_back_shows_the_choice(url, tmp_path, is_served, word_encoder):
    refine(url)
    work = diagnosis(tmp_path / SPEC)
    sheet, questions = _sheet(work, "reworded", "raw", 3, 0)
    labelling = Labelling(work.store, sheet, items(list(sheet.pairs.values()), questions, 0), "me")
    (tmp_path / "page.html").write_text(labelling.format_file())
    page = Page(Views([seen(SPEC)], labelling=labelling))
    try:
        address = page.address if is_served else (tmp_path / "page.html").as_uri()
        assert asyncio.run(judge(address, tmp_path / "profile")) == ["tie", "a"]
    finally:
        page.close()
    assert sorted(labelling.read_answers().values()) == (["a", "tie"] if is_served else [])


def test_labels_of_an_earlier_step_show_in_diagnose_and_the_viewer(url, tmp_path, word_encoder):
    refine(url)
    work = diagnosis(tmp_path / SPEC)
    sheet, questions = _sheet(work, "rewritten", "raw", 8, 0)
    for item in items(list(sheet.pairs.values()), questions, 0, both=False):
        choice = "a" if item.a.startswith("From") else "b"
        Labelling(work.store, sheet, [], "me").save({"id": item.id, "turn": 0, "choice": choice})
    assert "People prefer the responses" in call("diagnose", SPEC, "--no-entailment", *RULES_ALONE).out
    with viewing() as client:
        notes = client.get("diagnostics", step="faithful")["notes"]
    assert any(note.startswith("Blind labels") and note.endswith("n 6.") for note in notes)
