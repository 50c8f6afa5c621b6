"""The tools as an assistant sees them: the official client starts `refinery mcp` and speaks to it."""

import json
import sys

import pytest

pytest.importorskip("mcp")

import anyio
from mcp import Client, StdioServerParameters

pytestmark = pytest.mark.slow
SPEC = """
name: words
source: {path: rows.jsonl, split: {train: 1.0, validation: 0, test: 0}}
graph:
  short: {op: length_filter, from: source, max: 12}
  rewritten: {op: rewrite, from: short}
"""


def test_an_assistant_checks_a_spec_and_looks_at_its_rows(tmp_path):
    rows = [{"question": f"What is {i}?", "answer": "word " * i} for i in range(1, 5)]
    (tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    (tmp_path / "words.yaml").write_text(SPEC)
    (tmp_path / "wrong.yaml").write_text(SPEC.replace("max: 12", "mx: 12"))
    command = StdioServerParameters(command=sys.executable, args=["-m", "refinery", "mcp", str(tmp_path)])

    async def talk():
        async with Client(command) as client:
            tools = {tool.name: tool for tool in (await client.list_tools()).tools}

            async def ask(name, **arguments):
                result = await client.call_tool(name, arguments)
                return result.is_error, result.content[0].text

            return tools, [
                await ask("reference", about="length_filter"),
                await ask("validate", spec="wrong.yaml"),
                await ask("plan", spec="words.yaml"),
                await ask("preview", spec="words.yaml"),
                await ask("show", spec="words.yaml"),
                await ask("show", spec="--help"),
            ]

    tools, (reference, wrong, planned, preview, show, option) = anyio.run(talk)
    assert {name for name, tool in tools.items() if not tool.annotations.read_only_hint} == {"preview"}
    assert tools["plan"].input_schema["properties"]["spec"]["description"] == "Path of the YAML spec."
    assert not reference[0] and "`max`" in reference[1]
    assert not wrong[0] and json.loads(wrong[1])["mistakes"][0]["line"] == 5
    assert not planned[0] and [step["name"] for step in json.loads(planned[1])["steps"]] == [
        "source",
        "short",
        "rewritten",
    ]
    assert preview == (True, preview[1]) and "ask first" in preview[1] and not (tmp_path / "runs").exists()
    assert show[0] and "no store here yet" in show[1]
    assert option[0] and "Usage" not in option[1], "a path is no option"
