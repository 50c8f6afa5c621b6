"""docs/refining_tutorial.md, followed as written: on the shipped model, in a browser, and with a chat server."""

import asyncio
import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import refinery
from tests.cli_tools import call
from tests.models.server import serve
from tests.reports.test_browser import CHROMIUM, tab
from tests.reports.test_view_browser import press, until, value

pytestmark = pytest.mark.slow

PAGE = (Path(__file__).parents[2] / "docs" / "refining_tutorial.md").read_text("utf-8")
BLOCKS = re.findall(r"```(\w+)\n(.*?)```", PAGE, re.DOTALL)
SPEC, PROMPT, SERVER = (text for kind, text in BLOCKS if kind == "yaml")


def shape(text: str) -> str:
    """The text without its numbers and spacing: the model samples."""
    return " ".join(re.sub(r"[−+]?\d[\d.]*", "0", text).split())


@pytest.fixture(scope="module")
def followed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[tuple[str, str]]]:
    """Each output that the page shows, and what its command printed."""
    outputs, spec = [], Path("refine.yaml")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("refining"))
        patch.setattr("refinery.cli.plan.console", lambda: refinery.cli.printing.console(110))
        for kind, text in BLOCKS:
            if text in (SPEC, PROMPT):
                spec.write_text(
                    SPEC.replace(re.findall(r" +prompt: .*\n", SPEC)[0], PROMPT) if text == PROMPT else SPEC
                )
            for line in text.splitlines() if kind == "sh" else ():
                done = call(*shlex.split(line)[1:])
                assert done.code == 0, done.err
            if kind == "text":
                outputs.append((text, done.out))
        yield outputs


def test_the_output_is_as_shown(followed: list[tuple[str, str]]) -> None:
    assert len(followed) == 5
    for shown, printed in followed:
        of_one_row = re.compile(r"[0-9a-f]{20}.*", re.DOTALL)
        for line in of_one_row.sub("", shown).splitlines():
            assert shape(line) in shape(printed)
        for label in re.findall(r"^ +(question|reference|before|scores|rejected) ", shown, re.MULTILINE):
            assert f" {label} " in printed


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


def test_one_line_puts_a_chat_server_in(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert call("init", "quickstart").code == 0
    with serve(answer="hash") as server:
        line = SERVER.replace("http://localhost:8000/v1", server.url).replace("my-model", "writer")
        Path("served.yaml").write_text(re.sub(r" +prompt: .*\n", "", SPEC).replace("model: lab\n", line))
        done = call("run", "served.yaml", "--stage", "refine")
    assert done.code == 0, done.err
    assert call("show", "served.yaml", "rewritten", "--json").json["rows"][0]["response"].startswith("answer ")
