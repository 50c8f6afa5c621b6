"""`refinery run`, `refine`, `repair`, `train` and `retry`: the main flow, or parts of it, with live progress."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from refinery.cli import options
from refinery.cli.interrupt import ending_with, interruptible, prompt_exit
from refinery.cli.options import FailIf, FailUnless, Json, Overrides, Processes, SpecPath, gates_after
from refinery.cli.printing import console, echo, fields, print_json
from refinery.cli.progress import Display, spinner
from refinery.pipeline import retry as retrying
from refinery.pipeline.progress import to_stderr
from refinery.pipeline.run import NotDelivered
from refinery.recipe.refine.renew import renewing
from refinery.recipe.refine.renew import run as run_pipeline
from refinery.recipe.spec_file import warn_of_changed_rows
from refinery.spec.load import load_spec, resolve_rest
from refinery.spec.spec import Spec

if TYPE_CHECKING:
    from refinery.recipe.refine.documents import QuestionsFile
    from refinery.recipe.refine.refine_file import RefinedFile

SHOWN = 400
"""Characters of a text that `refine` prints."""
SHOWN_PAIRS = 3
GLOSSES = {
    "ratio_high": " (too long beside the original)",
    "ratio_low": " (too short beside the original)",
    "incomplete": " (rows that stay whole, since one of their texts failed)",
}
"""For the reasons whose names do not say it."""


def run(
    spec: Annotated[
        Path,
        typer.Argument(
            metavar="SPEC|ROWS", help="The YAML spec, or with --model rows or documents.", show_default=False
        ),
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
    purpose: options.Purpose = None,
    dry_run: options.DryRun = False,
    methods: options.Methods = None,
    curves: options.Curves = None,
    seeds: options.Seeds = None,
    earlier: options.EarlierRows = None,
) -> None:
    about_rows = options.row_options(locals())
    loaded = options.write_spec_for_rows(spec, model, set_, dry_run=dry_run, **about_rows) or load_spec(spec, set_)
    if dry_run and model and options.waits_for_questions(loaded):
        return _print_dry_run(loaded._file)
    if model is None:  # else writing or finding the spec has looked at its rows
        warn_of_changed_rows(loaded, to_stderr)
    gates = gates_after(loaded, fail_if, fail_unless)
    if dry_run or (model and loaded.graph and any(each.backend == "openai" for each in loaded.models.values())):
        from refinery.plan.forecast import describe_forecast, forecast_requests

        to_stderr("\n".join(describe_forecast(loaded, forecast_requests(loaded))))
    if dry_run:
        return options.announce_arms(loaded)
    with interruptible(loaded, *(["--on", on] if on else [])):
        _run_stages(loaded, stage, on=on, processes=processes)
    gates()


def _run_stages(spec: Spec, stages: list[str], *, on: str = "", processes: int | None = None) -> None:
    try:
        run_pipeline(spec, stages, Display(), on=on, processes=processes)
    except NotDelivered as error:
        typer.echo(f"error: {error}", err=True)
        raise typer.Exit(1) from None


def refine(
    rows: Annotated[
        Path,
        typer.Argument(
            metavar="FILE", help="The file of rows, or documents: a file, a folder or a pattern.", show_default=False
        ),
    ],
    model: Annotated[
        str,
        typer.Option(
            "--model",
            help="The writer: a hub id, a folder, the URL of an OpenAI-compatible server (up to /v1; its key is "
            "$REFINERY_MODEL_API_KEY), or its name at --model-url.",
            show_default=False,
        ),
    ],
    model_url: Annotated[str | None, typer.Option("--model-url", help="A server that has several models.")] = None,
    to: Annotated[Path | None, typer.Option("--to", help="The file to write. Default: NAME_refined, here.")] = None,
    fuse: Annotated[bool, typer.Option("--fuse", help="Also merge each rewrite with its reference.")] = False,
    judge: Annotated[
        str | None,
        typer.Option("--judge", help="A model that checks every rewrite: as --model, or its name at --judge-url."),
    ] = None,
    judge_url: options.JudgeUrl = None,
    answers: options.AnswerKind = None,
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    prompt: options.PromptTemplate = None,
    answer: options.AnswerTemplate = None,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
    purpose: options.Purpose = None,
    dry_run: options.DryRun = False,
    whole: Annotated[
        bool,
        typer.Option(
            "--whole", help="Write a workbook, a JSON object or a folder as such, not as CSV, an array or one file."
        ),
    ] = False,
    last_answer: Annotated[
        bool, typer.Option("--last-answer", help="Of a dialogue, rewrite only the last answer. Default: every answer.")
    ] = False,
    whole_row: Annotated[
        bool,
        typer.Option("--whole-row", help="With --purpose translate: the questions and the system prompt too."),
    ] = False,
) -> None:
    about_rows = options.row_options(locals())
    from refinery.recipe.refine.documents import QuestionsFile
    from refinery.recipe.refine.refine_file import PlannedFile, refine_file

    message = "interrupted: what was finished is stored; the same command goes on from there"
    with ending_with(message), prompt_exit(message):
        refined = refine_file(
            rows,
            model,
            model_url=model_url,
            to=to,
            whole=whole,
            last_answer=last_answer,
            whole_row=whole_row,
            fuse=fuse,
            overrides=set_,
            progress=Display(),
            dry_run=dry_run,
            **about_rows,
        )
    if json:
        return print_json(refined.plain())
    if isinstance(refined, PlannedFile):
        return _print_dry_run(refined.spec._file)
    return _print_questions(refined) if isinstance(refined, QuestionsFile) else _print_refined(refined)


def _print_dry_run(spec: Path | None) -> None:
    echo(f"nothing was sent; read or edit {spec}, and repeat the command without --dry-run")


def _print_questions(written: "QuestionsFile") -> None:
    from refinery.recipe.refine.documents import describe_conflict, describe_questions

    out = console()
    for pair in written.pairs[:: -(-len(written.pairs) // SHOWN_PAIRS)]:
        texts = {"question": pair.question, "answer": pair.answer, "support": pair.support}
        texts["source"] = f"{pair.file}, {pair.heading}"
        out.print()
        out.print(fields([(name, text[:SHOWN] + " …" * (len(text) > SHOWN)) for name, text in texts.items()]))
    for conflict in written.conflicts[:SHOWN_PAIRS]:
        echo("\n".join(["", *describe_conflict(conflict)]))
    first, *lines = describe_questions(written)
    out.print(f"\n{first}", style="bold", soft_wrap=True)
    lines.append("Some wrong pairs pass the checks, so read them.")
    echo("\n".join([*lines, f"next: {written.spec.command('view')}  (read and correct the pairs)"]))


def _print_refined(refined: "RefinedFile") -> None:
    out = console()
    for row in refined.rows_to_read:
        texts = {"question": row.question, "reference": row.reference}
        texts |= {"delivered" if row.is_delivered else "rejected": row.text, "why read it": row.why}
        out.print(f"\n{row.id}", style="bold")
        out.print(fields([(name, text[:SHOWN] + " …" * (len(text) > SHOWN)) for name, text in texts.items()]))
    out.print(f"\nwrote {refined.path}: {refined.counts.words()}", style="bold", soft_wrap=True)
    lines = [f"note: {note}" for note in refined.notes]
    if refined.reasons:
        reasons = (f"{reason} {n:,}{GLOSSES.get(reason, '')}" for reason, n in refined.reasons.items())
        lines.insert(0, "not refined: " + ", ".join(reasons))
    echo("\n".join([*lines, f"next: {refined.spec.command('view')}  (read and correct the rows)"]))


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
    from refinery.recipe.external.repair import write_repair_spec

    about_rows = options.row_options(locals())
    loaded = write_repair_spec(tuned, base, rows=rows, out=out, overrides=set_, **about_rows)
    with interruptible(loaded):
        _run_stages(loaded, [])


def train(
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

        resolve_rest(loaded)
        return show_train_plan(loaded, json, memory)
    with interruptible(loaded):
        _run_stages(loaded, ["train"], processes=processes)


def retry(
    spec: SpecPath,
    reason: Annotated[
        list[str],
        typer.Option("--reason", help="Also retry rows that failed for this reason. Repeatable."),
    ] = [],  # noqa: B006
    set_: Overrides = [],  # noqa: B006
) -> None:
    loaded = load_spec(spec, set_)
    with interruptible(loaded), renewing(loaded, to_stderr):
        resolve_rest(loaded)
        for point in loaded.points:
            retrying.retry(point.spec, reason, Display())
