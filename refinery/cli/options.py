"""Arguments and options that several commands share, and what --fail-if and --fail-unless do."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from refinery.cli.printing import console
from refinery.errors import UserError
from refinery.recipe.given_rows import holds_rows, holds_spec

if TYPE_CHECKING:
    from refinery.pipeline.gates import Judged, NotDecided
    from refinery.spec.spec import Spec

SpecPath = Annotated[Path, typer.Argument(help="The YAML spec.", show_default=False)]
SpecOrStore = Annotated[Path, typer.Argument(help="The YAML spec, or a .duckdb store.", show_default=False)]
Overrides = Annotated[list[str], typer.Option("--set", help="Override one key: --set train.seeds=[0,1]. Repeatable.")]
OverridesOfAll = Annotated[list[str], typer.Option("--set", help="Override one key of every spec. Repeatable.")]
Point = Annotated[
    str, typer.Option("--point", help="A point of the spec's matrix: its number, or values such as min_cosine=0.8.")
]
Processes = Annotated[
    int | None,
    typer.Option("--processes", min=1, help="Number of training processes. Default: one per GPU."),
]
Model = Annotated[
    str | None,
    typer.Option("--model", help="With a file of rows: the chat model to fine-tune, as a hub id or a folder."),
]
TestRows = Annotated[
    Path | None,
    typer.Option("--test", help="A file of test rows. Default: test.jsonl beside train.jsonl, else held-out rows."),
]
AnswerKind = Annotated[
    str | None,
    typer.Option(
        "--answers",
        metavar="KIND",
        help="labels, facts, numbers, calls, json, yaml, xml, code, decisions, translations, mixed, prose or "
        "documents. Default: detected.",
    ),
]
PromptColumn = Annotated[
    str | None, typer.Option("--prompt-column", help="The column of the prompts: its name, outer.inner, or its number.")
]
AnswerColumn = Annotated[
    str | None, typer.Option("--answer-column", help="The column of the answers: its name, outer.inner, or its number.")
]
PromptTemplate = Annotated[
    str | None,
    typer.Option("--prompt", metavar="TEMPLATE", help="The prompt, made of columns: '{{ title }}\\n{{ body }}'."),
]
AnswerTemplate = Annotated[
    str | None, typer.Option("--answer", metavar="TEMPLATE", help="The answer, made of columns: '{{ labels[0] }}'.")
]
Instruction = Annotated[
    str | None, typer.Option("--instruction", help="States the task, before each prompt: 'Name the intent.'")
]
SystemPrompt = Annotated[str | None, typer.Option("--system", help="A system prompt for every row.")]
Rewrite = Annotated[
    bool | None,
    typer.Option(
        "--rewrite/--no-rewrite",
        help="Whether the model rewords the answers before it learns them. Default: where a rule or a judge verifies.",
        show_default=False,
    ),
]
Baseline = Annotated[
    bool | None,
    typer.Option(
        "--baseline/--no-baseline",
        help="Whether plain SFT is trained too, to show what it forgets. Default: it is.",
        show_default=False,
    ),
]
Clean = Annotated[
    bool | None,
    typer.Option(
        "--clean/--no-clean",
        help="Apply every fix to the training rows, or none. Default: remove duplicates and leaked test prompts.",
        show_default=False,
    ),
]
Aim = Annotated[
    str | None,
    typer.Option("--aim", help="What the rows teach: knowledge, manner (a style), scope or task. Default: detected."),
]
WriterModel = Annotated[
    str | None,
    typer.Option(
        "--writer",
        help="A stronger model that rewords, and asks about documents: a hub id, a folder, a server's URL, or its name "
        "at --writer-url.",
    ),
]
WriterUrl = Annotated[
    str | None,
    typer.Option("--writer-url", help="Its OpenAI-compatible server, up to /v1. Key: $REFINERY_WRITER_API_KEY."),
]
Purpose = Annotated[
    str | None,
    typer.Option(
        "--purpose",
        help="What the answers are rewritten for: closer (to the model; the default), mend (spelling and grammar), "
        "shorten, translate:LANGUAGE, or an instruction of your own. It sets the prompt and the checks.",
    ),
]
Methods = Annotated[
    str | None,
    typer.Option(
        "--methods",
        metavar="NAMES",
        help="Compare these with plain SFT, each with its own settings: raft,sdft,dart,agent, anchored, "
        "lora, osf, sft_refined, or any other method.",
    ),
]
Curves = Annotated[
    bool | None,
    typer.Option(
        "--curves",
        help="With --methods: try each at three learning rates and stopping points; compare at equal task scores.",
    ),
]
Seeds = Annotated[int | None, typer.Option("--seeds", min=1, help="Training runs of each method. Default: 1.")]
EarlierRows = Annotated[
    str | None,
    typer.Option(
        "--earlier",
        metavar="FILE|none",
        help="Rows that the model has learnt before, to rehearse and test. Default: those of the run that made it.",
    ),
]
DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Write the spec, print the requests, tokens and cost, and send nothing.")
]
JudgeModel = Annotated[
    str | None,
    typer.Option(
        "--judge", help="A model that grades prose or reads solutions: a hub id, a folder, or its name at --judge-url."
    ),
]
JudgeUrl = Annotated[
    str | None,
    typer.Option("--judge-url", help="Its OpenAI-compatible server, up to /v1. Key: $REFINERY_JUDGE_API_KEY."),
]
Json = Annotated[bool, typer.Option("--json", help="Print only JSON on stdout.")]
FailIf = Annotated[
    list[str],
    typer.Option(
        "--fail-if",
        help='Exit with code 1 if the whole 95% interval meets this condition: "general_mean < -2pp". Name '
        "general_mean, domain_mean or a benchmark (movement/... is in nats, not pp); prefix METHOD: for one "
        'method. "lost" is met if the verdict finds a skill lost. Repeatable.',
    ),
]
FailUnless = Annotated[
    list[str],
    typer.Option(
        "--fail-unless",
        help='Exit with code 1 unless the whole 95% interval meets this condition: "general_mean > -2pp". '
        '"kept" and "learnt" are met if the verdict says so. Repeatable.',
    ),
]


ROW_OPTIONS = (
    *("test", "answers", "prompt_column", "answer_column", "prompt", "answer", "instruction", "system"),
    *("rewrite", "judge", "judge_url", "baseline", "clean", "aim", "writer", "writer_url", "purpose"),
    *("methods", "curves", "seeds", "earlier"),
)


def row_options(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of a command's arguments that describe a file of rows, as keywords of refinery.init and repair."""
    return {name: arguments[name] for name in ROW_OPTIONS if arguments.get(name) is not None}


def write_spec_for_rows(
    rows: Path, model: str | None, overrides: Sequence[str], *, dry_run: bool = False, **options: Any
) -> Spec | None:
    """With --model, write the spec for a file of rows, or find the one written before, and return it. Without,
    return None. `options`: those of refinery.init."""
    if options and model is None and holds_spec(rows):
        option = "--" + next(iter(options)).replace("_", "-")
        raise UserError(f"{rows} is a spec, and {option} goes with a file of rows; edit the spec, or name the rows")
    if model is None:
        if holds_rows(rows) or options:
            raise UserError(f"{rows}: to fine-tune on a file of rows, name the model: --model ORG/NAME or a folder")
        return None
    if holds_spec(rows):
        raise UserError(f"{rows} is a spec, and --model goes with a file of rows; use --set model={model}")
    from refinery.recipe.finetune import init

    return init(rows, model, overrides=overrides, dry_run=dry_run, **options)


def announce_arms(spec: Spec) -> None:
    """For a command that starts no run, which would do it."""
    if spec.report.comparisons and spec.train and spec.source and not spec.matrix:
        from refinery.pipeline.arms import describe_arms, forecast_arms
        from refinery.pipeline.progress import to_stderr

        for line in describe_arms(forecast_arms(spec)):
            to_stderr(line)


def waits_for_questions(written: Spec) -> bool:
    """Whether `write_spec_for_rows` has stopped before paying for questions on documents."""
    return written.train is None and any(step.op == "questions" for step in written.graph.values())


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
    figure = f", {found}" if numbers.known(gate.value) else ""
    return f"{'FAILED' if gate.failed else 'passed'}: {gate.gate} ({gate.comparison}): {gate.state}{figure}"


def not_decided(gate: NotDecided) -> str:
    return f"not decided for {gate.model}: {gate.gate}: {gate.why}"
