"""`refinery eval`: what weights trained elsewhere gained and forgot, without a spec to write.

The equivalent spec is written next to the results, so that the evaluation can be read, changed and repeated.
"""

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from refinery.cli.interrupt import ending_with, interruptible
from refinery.cli.options import FailIf, FailUnless, gates_after
from refinery.cli.printing import echo
from refinery.cli.progress import Display
from refinery.errors import UserError
from refinery.pipeline.run import run
from refinery.recipe.external.evaluation import (
    clean_name,
    format_spec,
    named,
    outline_evaluation,
    overridden,
    spec_of,
    write,
)
from refinery.spec.check_stages import SERVED
from refinery.spec.spec import Spec
from refinery.versions import needed_by


def evaluate(
    weights: Annotated[
        list[str],
        typer.Argument(
            metavar="[NAME=]WEIGHTS...",
            help="Folders or hub ids of full weights or LoRA adapters, GGUF files. Several of one NAME are its seeds. "
            "The first is the baseline: damage recovered is the share of its losses that another model avoids.",
            show_default=False,
        ),
    ],
    base: Annotated[
        str,
        typer.Option("--base", help="The model they were trained from. Required without --served.", show_default=False),
    ] = "",
    domain: Annotated[
        list[str],
        typer.Option(
            "--domain",
            help="A benchmark that the training was for, or your file of questions and answers (.jsonl, .csv, ...): "
            "a reply must contain the answer, or rank it first among its choices. Repeatable, or a,b.",
        ),
    ] = [],  # noqa: B006
    general: Annotated[
        list[str],
        typer.Option(
            "--general",
            help="A benchmark or file on which nothing should be lost. Repeatable. "
            "With no benchmark named at all: the suite `skills`.",
        ),
    ] = [],  # noqa: B006
    data: Annotated[
        Path | None, typer.Option("--data", help="Folder of local benchmark files, in place of the hub's.")
    ] = None,
    limit: Annotated[int | None, typer.Option("--limit", help="Only the first items of each benchmark.")] = None,
    batch_size: Annotated[int | None, typer.Option("--batch-size", help="Prompts at a time.")] = None,
    backend: Annotated[
        str, typer.Option("--backend", help="transformers, in this process; vllm serves one after the other.")
    ] = "transformers",
    report_to: Annotated[
        list[str],
        typer.Option(
            "--report-to",
            help="Send scores and report to wandb, mlflow, tensorboard or trackio. Repeatable.",
        ),
    ] = [],  # noqa: B006
    out: Annotated[
        Path | None, typer.Option("--out", help="Folder for spec, store and report. Default: runs/NAMES.")
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Overwrite another evaluation's spec and report. Scores stay.")
    ] = False,
    set_: Annotated[list[str], typer.Option("--set", help="Override one key of the spec. Repeatable.")] = [],  # noqa: B006
    fail_if: FailIf = [],  # noqa: B006
    fail_unless: FailUnless = [],  # noqa: B006
    served: Annotated[
        str,
        typer.Option(
            "--served",
            metavar="URL",
            help="Compare the weights with their copy at this OpenAI-compatible server (up to /v1), not with the base. "
            "Exit code 1 if they differ.",
            show_default=False,
        ),
    ] = "",
    served_model: Annotated[
        str, typer.Option("--served-model", help="The model's name at that server. Default: the weights' NAME.")
    ] = "",
) -> None:
    checkpoints = named(weights)
    if served:
        _refuse_beside_served(weights, backend, [*fail_if, *fail_unless], report_to)
    elif served_model or not base:
        raise UserError("--served-model needs --served URL" if served_model else "name the base model with --base")
    keys = {"data": data and str(data), "limit": limit, "batch_size": batch_size, "backend": backend}
    spec, path, set_ = outline_evaluation(checkpoints, base, domain, general, keys, out, set_, is_served=bool(served))
    if served:
        return _evaluate_served(spec, served, served_model, path, set_)
    if report_to:
        spec["report"] = {"report_to": report_to}
    loaded = spec_of(format_spec(spec), path, set_)
    gates = gates_after(loaded, fail_if, fail_unless)
    write(overridden(format_spec(spec), set_), path, force)
    with interruptible(loaded):
        run(loaded, ["evaluate", "report"], Display())
    echo("\n".join([next_words(loaded), *suggest_repairs(loaded)]))
    gates()


def _refuse_beside_served(weights: Sequence[str], backend: str, gates: Sequence[str], trackers: Sequence[str]) -> None:
    if trackers:
        raise UserError("--served writes no report; leave out --report-to")
    if len(weights) > 1:
        raise UserError("--served compares one model with its server; name one WEIGHTS")
    if backend != "transformers":
        raise UserError("--served compares with the weights in transformers; leave out --backend")
    if gates:
        raise UserError("--served sets the exit code itself; leave out --fail-if and --fail-unless")


def _evaluate_served(spec: dict[str, Any], url: str, model: str, path: Path, overrides: Sequence[str]) -> None:
    """No spec is written: `refinery run` would compare with the base."""
    with needed_by("evaluation"):
        from evals.serving import benchmarks
        from refinery.cli.eval_served import check_served

    ((name, (weights,)),) = spec["checkpoints"].items()
    server = {"backend": "openai", "base_url": url, "model": model or name, "concurrency": 8, "retries": 2}
    spec = spec | {"name": clean_name(f"{name}-served"), "model": spec["model"] or weights}
    spec |= {"checkpoints": {benchmarks.LOCAL: [weights]}, "models": {benchmarks.SERVED: server}}
    if not spec["evaluate"].keys() & {"domain", "general"}:
        del spec["evaluate"]
    loaded = spec_of(format_spec(spec), path, overrides)
    with ending_with("interrupted: the local scores so far are stored"):
        check_served(loaded)


def suggest_repairs(spec: Spec) -> list[str]:
    """Return a line for each local checkpoint that lost general skill."""
    from refinery.store.store import Store
    from reports.gather.models import read_verdicts

    lines = []
    for name, verdict in read_verdicts(Store(spec.store_path, read_only=True), spec).items():
        weights = spec.checkpoints[name][0]
        if verdict.has_lost and not weights.startswith(SERVED):
            command = shlex.join(["refinery", "repair", weights, "--base", spec.model, "--rows", "FILE"])
            lines.append(f"      {command}  (brings back what {name} lost)")
    return lines


def next_words(spec: Spec) -> str:
    mean = "general_mean" if spec.evaluate and spec.evaluate.general else "domain_mean"
    lines = [
        f"next: {spec.command('report', '--format', 'latex')}  (or csv, json, html, markdown)",
        f"      {spec.command('compare', '--fail-if', f'{mean} < -2pp')}",
    ]
    here = [name for name, weights in spec.checkpoints.items() if not weights[0].startswith(SERVED)]
    if here and spec.evaluate and spec.evaluate.general:
        lines.append(
            f"      {spec.command('attribute', here[0], '--rows', 'FILE')}  (which training rows did most harm)"
        )
    return "\n".join(lines)
