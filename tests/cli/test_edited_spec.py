"""RAFT's data stage on the shipped model, before and after an edit of its prompt: in `diff` and in a browser."""

import asyncio
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import refinery
from tests.cli_tools import call, working_in
from tests.reports.test_browser import CHROMIUM, tab
from tests.reports.test_view_browser import press, until, value

pytestmark = pytest.mark.slow

SPEC = r"""
model: lab
source: {path: lab_clinic.jsonl, limit: 60, split: {train: 1.0}}

graph:
  rewritten:
    op: rewrite
    from: source
    prompt: "Reference: {{ answer }}\nSay it in your own words."
  close:
    op: semantic_filter
    from: rewritten
    min_cosine: 0.8
  fused:
    op: fuse
    from: close
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    judges: [answer_agreement]
    check: last_word
    verify: null
"""


@pytest.fixture(scope="module")
def followed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with working_in(tmp_path_factory.mktemp("refining")):
        assert call("init", "quickstart").code == 0
        for spec in (SPEC, SPEC.replace('"Reference:', r'"{{ question }}\nReference:')):
            Path("refine.yaml").write_text(spec)
            assert call("run", "refine.yaml", "--stage", "refine").code == 0
        assert call("export", "refine.yaml", "fused", "--to", "refined.jsonl", "--columns", "messages").code == 0
        yield


def test_the_new_prompt_is_better_and_its_rows_are_exported(followed: Any) -> None:
    fell_back = call("diff", "refine.yaml", "--json").json["rows"]["measures"][0]
    assert fell_back["change"]["high"] < 0
    source, refined = (
        [json.loads(line) for line in Path(name).read_text().splitlines()][:60]
        for name in ("lab_clinic.jsonl", "refined.jsonl")
    )
    as_given = [row["answer"] == out["messages"][-1]["content"] for row, out in zip(source, refined, strict=True)]
    assert sum(as_given) == fell_back["new"]["detail"]["count"]


@pytest.mark.skipif(CHROMIUM is None, reason="no chromium")
def test_the_viewer_shows_the_change_and_the_rows_of_a_bar(followed: Any, tmp_path: Path) -> None:
    counts = call("diff", "refine.yaml", "--json").json["rows"]["counts"]

    async def look(address: str) -> None:
        async with tab(tmp_path / "profile") as page:
            await page.call("Page.navigate", url=f"{address}#view=changes")
            await until(page, "document.querySelector('#changes .measures')?.textContent.includes('cosine')")
            assert await value(page, "$('#changes .edits ins').textContent") == "{{ question }}"
            await value(page, "all('#changes .kinds button').find(b => /no longer/.test(b.textContent)).click()")
            await until(page, f"all('#changes .found li').length === {counts['refined_now']}")
            await until(page, "$('#changes .detail').textContent.includes('Old: fell back at close')")
            await press(page, "6")
            bar = "$('[data-measure=cosine] button:not(:disabled)')"
            rows = int(re.findall(r"(\d+) rows?$", await until(page, f"{bar}?.title"))[0])
            await value(page, f"{bar}.click()")
            await until(page, f"all('#diagnostics .found li').length === {rows}")
            await until(page, "$('#diagnostics .detail ins')")
            for width in (380, 900):
                size = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": False}
                await page.call("Emulation.setDeviceMetricsOverride", **size)
                for key in "67":
                    await press(page, key)
                    assert await value(page, "document.documentElement.scrollWidth - innerWidth") <= 0

    served = refinery.view("refine.yaml")
    try:
        asyncio.run(look(served.address))
    finally:
        served.close()
