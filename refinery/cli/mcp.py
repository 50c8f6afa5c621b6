"""`refinery mcp`: specs and their results as tools for an assistant, over standard input and output.

A tool runs the command of the same name with --json in its own process, so its memory and locks are freed on exit.
"""

import subprocess
import sys
from itertools import pairwise
from pathlib import Path
from typing import Annotated

import anyio
import typer
from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from mcp.types import ToolAnnotations
from pydantic import Field

from refinery.cli.reference import markdown
from refinery.spec.plugins import list_files, load_plugin
from refinery.text.markdown import read_blocks
from refinery.versions import versions

LONGEST = 200_000
"""Characters of an answer; more would fill the assistant's context."""
LOOKS = ToolAnnotations(read_only_hint=True, open_world_hint=False)
ASKS = ToolAnnotations(read_only_hint=False, destructive_hint=False, open_world_hint=True)
INSTRUCTIONS = """Refinery refines fine-tuning data, trains on it and measures what a model gained and forgot, from one
YAML spec. Look keys up with `reference`, check a spec with `validate`, and see with `plan` what a run would cost.
People start runs themselves: `refinery run SPEC`."""

Spec = Annotated[str, Field(description="Path of the YAML spec.")]
SpecOrStore = Annotated[str, Field(description="Path of the YAML spec, or of a .duckdb store.")]
Overrides = Annotated[list[str], Field(description='Keys to override, each as "train.seeds=[0,1]".')]


def mcp(
    folder: Annotated[Path, typer.Argument(help="Where relative paths begin.", exists=True, file_okay=False)] = Path(),
) -> None:
    for file in list_files():  # makes their paths absolute: the tools run in `folder`
        load_plugin(file)
    if sys.stdin.isatty():
        typer.echo(
            "waiting for a client: add this command to your assistant as an MCP server; Ctrl-C ends it", err=True
        )
    server(folder).run()


def server(folder: Path) -> MCPServer:
    """Build the server. Its tools read specs and stores. Only `preview` calls a model, after the user agrees; no tool
    starts a run."""

    async def said(command: str, *arguments: str, **options: str | int | list[str]) -> str:
        """Run the command and return its JSON. Its one-line user error is raised as a ToolError."""
        flags = []
        for name, value in options.items():
            flags += [f"--{name}={each}" for each in (value if isinstance(value, list) else [value]) if each != ""]
        words = [sys.executable, "-m", "refinery", command, "--json", *flags, "--", *arguments]
        done = await anyio.run_process(words, stdin=subprocess.DEVNULL, cwd=folder, check=False)
        text = done.stdout.decode("utf-8", "replace")
        if not text.strip():
            raise ToolError(done.stderr.decode("utf-8", "replace").strip() or f"exit code {done.returncode}")
        if len(text) > LONGEST:
            raise ToolError(f"the answer has {len(text):,} characters, at most {LONGEST:,} are sent: ask for less")
        return text

    tools = MCPServer("refinery", version=versions()["refinery"], instructions=INSTRUCTIONS, log_level="WARNING")

    @tools.tool(annotations=LOOKS)
    def reference(about: Annotated[str, Field(description="A heading: raft, semantic_filter, ...")] = "") -> str:
        """The reference: every key, operation, method, benchmark and command. Without `about`, its headings."""
        return chapter(markdown(), about)

    @tools.tool(annotations=LOOKS)
    async def validate(spec: Spec, overrides: Overrides = []) -> str:  # noqa: B006
        """Every mistake of a spec at once, with line and column, then notes on what its steps will do."""
        return await said("validate", spec, set=overrides)

    @tools.tool(annotations=LOOKS)
    async def plan(spec: Spec, overrides: Overrides = []) -> str:  # noqa: B006
        """What a run would do with each step and why, with requests, tokens and cost. Calls no model."""
        return await said("plan", spec, set=overrides)

    @tools.tool(annotations=ASKS)
    async def preview(
        spec: Spec,
        agreed: Annotated[bool, Field(description="The person agreed to requests that may cost money.")] = False,
        rows: int = 3,
        overrides: Overrides = [],  # noqa: B006
    ) -> str:
        """Run a few rows through the whole graph and show each step's output. Sends requests to the spec's models."""
        if not agreed:
            raise ToolError(
                "this sends requests to the spec's models: show the person the cost from `plan`, and ask first"
            )
        return await said("preview", spec, rows=rows, set=overrides)

    @tools.tool(annotations=LOOKS)
    async def status(spec: Spec) -> str:
        """Whether a run is in progress, each step's output so far, checkpoints and scores."""
        return await said("status", spec)

    @tools.tool(annotations=LOOKS)
    async def show(
        spec: SpecOrStore,
        step: Annotated[
            str, Field(description="A step for its rows, a benchmark for its answers; none: the funnel.")
        ] = "",
        action: Annotated[str, Field(description="kept, changed, fell_back, dropped or created.")] = "",
        reason: str = "",
        search: Annotated[str, Field(description="Only rows that hold this text.")] = "",
        row: Annotated[str, Field(description="One row's history, by its id.")] = "",
        rows: int = 5,
    ) -> str:
        """Which rows each step kept, changed or dropped, and why."""
        steps = [step] if step else []
        return await said("show", spec, *steps, action=action, reason=reason, search=search, row=row, rows=rows)

    @tools.tool(annotations=LOOKS)
    async def compare(
        what: Annotated[list[str], Field(description="RUN (all its methods), RUN METHOD ... or RUN_A RUN_B.")],
        accept: Annotated[list[str], Field(description="Settings that may differ.")] = [],  # noqa: B006
    ) -> str:
        """Paired differences with intervals, lost and gained items. Refused where settings differ."""
        return await said("compare", *what, accept=accept)

    return tools


def chapter(reference: str, about: str) -> str:
    """The part of the reference under a heading, or the list of headings."""
    starts = [heading.start for heading in read_blocks(reference, "heading")]
    parts = [reference[start:end] for start, end in pairwise([*starts, len(reference)])]
    headings = {part.splitlines()[0].strip("# "): part for part in parts}
    if not about:
        return "\n".join(headings)
    if found := headings.get(about) or next((text for name, text in headings.items() if about in name), None):
        return found
    raise ToolError(f'the reference has no heading "{about}"; without one this tool lists them')
