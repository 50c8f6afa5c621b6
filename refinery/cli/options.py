"""Arguments and options that several commands share, and what --fail-if and --fail-unless do."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from refinery.cli.printing import console

if TYPE_CHECKING:
    from refinery.pipeline.gates import Judged, NotDecided
    from refinery.spec.spec import Spec

SpecPath = Annotated[Path, typer.Argument(help="The YAML spec.", show_default=False)]
SpecOrStore = Annotated[Path, typer.Argument(help="The YAML spec, or a .duckdb store.", show_default=False)]
Overrides = Annotated[
    list[str], typer.Option("--set", help="Override one key: --set train.seeds=[0,1]. May be given again.")
]
OverridesOfAll = Annotated[list[str], typer.Option("--set", help="Override one key of every spec. Repeatable.")]
Processes = Annotated[
    int | None,
    typer.Option("--processes", min=1, help="How many train together: one for each GPU, unless fewer are wanted."),
]
Json = Annotated[bool, typer.Option("--json", help="Print JSON alone on stdout.")]
FailIf = Annotated[
    list[str],
    typer.Option(
        "--fail-if",
        help='Exit code 1 where this is proven: "general_mean < -2pp". WHAT is general_mean, domain_mean or a '
        "benchmark (movement/... in nats, not pp), METHOD:WHAT one method's; proven: the whole 95% interval lies "
        "there. Repeatable.",
    ),
]
FailUnless = Annotated[
    list[str],
    typer.Option(
        "--fail-unless",
        help='Exit code 1 unless this is proven: "general_mean > -2pp" demands proof that no more is lost. Repeatable.',
    ),
]


def gates_after(spec: Spec, fail_if: Sequence[str], fail_unless: Sequence[str]) -> Callable[[], None]:
    """Return a function to call after the run; it exits with code 1 if a gate fails. A malformed gate, or one on
    something that the spec does not evaluate, raises UserError now rather than hours later. Imports nothing if there
    are no gates."""
    if not [*fail_if, *fail_unless]:
        return lambda: None
    from refinery.pipeline.gates import gate_names, gates_of, judge_run

    gates = gates_of(fail_if, fail_unless, gate_names(spec))
    return lambda: enforce_gates(*judge_run(spec, gates))


def enforce_gates(judged: Sequence[Judged], left_open: Sequence[NotDecided]) -> None:
    """Print the gates' verdicts, and exit with code 1 if any failed."""
    out = console()
    for each in judged:
        out.print(verdict(each), style="bold red" if each.failed else "", soft_wrap=True)
    for one in left_open:
        out.print(not_decided(one), style="yellow", soft_wrap=True)
    if any(each.failed for each in judged):
        raise typer.Exit(1)


def verdict(gate: Judged) -> str:
    from reports import numbers

    found = (numbers.points_interval if gate.unit == "pp" else numbers.units_interval)(gate)
    return f"{'FAILED' if gate.failed else 'passed'}: {gate.gate} ({gate.comparison}): {gate.state}, {found}"


def not_decided(gate: NotDecided) -> str:
    return f"not decided for {gate.model}: {gate.gate}: {gate.why}"
