"""`refinery run`, `repair`, `train` and `retry`: the main flow, or parts of it, with live progress."""

from pathlib import Path
from typing import Annotated

import typer

from refinery import old_names
from refinery.cli import options
from refinery.cli.interrupt import interruptible
from refinery.cli.options import FailIf, FailUnless, Json, Overrides, Processes, SpecPath, gates_after
from refinery.cli.progress import Display, spinner
from refinery.pipeline import retry as retrying
from refinery.pipeline.progress import to_stderr
from refinery.pipeline.run import run as run_pipeline
from refinery.recipe.spec_file import warn_of_changed_rows
from refinery.spec.load import load_spec


def run(
    spec: Annotated[
        Path,
        typer.Argument(metavar="SPEC|ROWS", help="The YAML spec, or with --model a file of rows.", show_default=False),
    ],
    stage: Annotated[
        list[str], typer.Option("--stage", help="Run only this stage: refine, train, evaluate or report. Repeatable.")
    ] = [],  # noqa: B006
    on: Annotated[
        str,
        typer.Option(
            "--on",
            metavar="CLUSTER",
            help="Refine and evaluate on a Ray cluster: ray://HOST:10001, its address, or ray to start a local one.",
        ),
    ] = "",
    set_: Overrides = [],  # noqa: B006
    fail_if: FailIf = [],  # noqa: B006
    fail_unless: FailUnless = [],  # noqa: B006
    processes: Processes = None,
    model: options.Model = None,
    test: options.TestRows = None,
    answers: options.AnswerKind = None,
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    judge: options.JudgeModel = None,
    judge_url: options.JudgeUrl = None,
    prompt: options.PromptTemplate = None,
    answer: options.AnswerTemplate = None,
    instruction: options.Instruction = None,
    system: options.SystemPrompt = None,
    rewrite: options.Rewrite = None,
    baseline: options.Baseline = None,
    clean: options.Clean = None,
    aim: options.Aim = None,
    writer: options.WriterModel = None,
    writer_url: options.WriterUrl = None,
) -> None:
    about_rows = options.row_options(locals())
    loaded = load_spec(options.write_spec_for_rows(spec, model, set_, **about_rows) or spec, set_)
    if model is None:  # else writing or finding the spec has looked at its rows
        warn_of_changed_rows(loaded, to_stderr)
    gates = gates_after(loaded, fail_if, fail_unless)
    with interruptible(loaded, *(["--on", on] if on else [])):
        run_pipeline(loaded, stage, Display(), on=on, processes=processes)
    gates()


def repair(
    tuned: Annotated[
        str, typer.Argument(help="A folder or hub id of full weights or a LoRA adapter.", show_default=False)
    ],
    base: Annotated[str, typer.Option("--base", help="The model that it was trained from.", show_default=False)],
    rows: Annotated[
        Path | None,
        typer.Option(
            "--rows",
            help="Its training rows, or others like them: the repair then preserves and checks the domain too.",
        ),
    ] = None,
    out: Annotated[
        Path | None, typer.Option("--out", help="Folder for model, spec and report. Default: runs/TUNED-repaired.")
    ] = None,
    test: options.TestRows = None,
    answers: options.AnswerKind = None,
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    judge: options.JudgeModel = None,
    judge_url: options.JudgeUrl = None,
    set_: Overrides = [],  # noqa: B006
    prompt: options.PromptTemplate = None,
    answer: options.AnswerTemplate = None,
    instruction: options.Instruction = None,
    system: options.SystemPrompt = None,
) -> None:
    from refinery.recipe.repair import write_repair_spec

    about_rows = options.row_options(locals())
    loaded = write_repair_spec(tuned, base, rows=rows, out=out, overrides=set_, **about_rows)
    with interruptible(loaded):
        run_pipeline(loaded, [], Display())


def train_command(
    spec: SpecPath,
    plan: Annotated[
        bool, typer.Option("--plan", help="Only list the training runs with their steps, tokens and memory.")
    ] = False,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
    memory: Annotated[
        str | None,
        typer.Option(
            "--memory",
            help="With --plan: the GPU to plan for, as 24GB, or 4x80GB for several. Default: this machine's.",
        ),
    ] = None,
    processes: Processes = None,
) -> None:
    loaded = load_spec(spec, set_)
    if plan:
        with spinner("loading libraries"):  # torch alone takes seconds
            from refinery.cli.train_plan import show_train_plan

        return show_train_plan(loaded, json, memory)
    with interruptible(loaded):
        run_pipeline(loaded, ["train"], Display(), processes=processes)


def retry(
    spec: SpecPath,
    reason: Annotated[
        list[str],
        typer.Option("--reason", help="Also retry rows that failed for this reason. Repeatable."),
    ] = [],  # noqa: B006
    set_: Overrides = [],  # noqa: B006
) -> None:
    loaded = load_spec(spec, set_)
    with interruptible(loaded):
        for point in loaded.points:
            retrying.retry(point.spec, reason, Display())


old_names.keep(__name__)
