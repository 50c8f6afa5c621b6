"""Getting started with a spec: `refinery init` writes one, `validate` checks one, `schema` says what one may hold."""

import difflib
import json as json_
import shlex
import textwrap
from pathlib import Path
from typing import Annotated

import typer

from refinery.cli import options
from refinery.cli.options import Json, Overrides, SpecPath
from refinery.cli.printing import echo, print_json
from refinery.data.public.samples import draw_for_spec
from refinery.errors import UserError, did_you_mean
from refinery.spec.load import load_spec, refuse_misfits
from refinery.spec.notes import spec_notes
from refinery.spec.problems import SpecErrors
from refinery.spec.spec import step_notes

NOT_STARTERS = ("alpaca", "lab_tuned")
"""One needs data that are not shipped, the other is a long comparison."""
GROUPS = {
    "Try it on the shipped small model (minutes, no GPU)": {
        "quickstart": "The shortest spec: rewrite answers, train, evaluate",
        "lab": "Three ways to train on one domain, compared",
    },
    "Fine-tune a real model": {
        "qlora": "A 7B model with QLoRA, for one GPU of 24 GB",
        "raft_qwen": "RAFT (arXiv:2606.00147) on your rows and a 7B model",
        "sdft_qwen": "SDFT (arXiv:2601.19897) on your rows and a 7B model",
        "dart_qwen": "DART (arXiv:2605.26924) on your rows and a 0.6B model",
        "agent_llama": "The rewriting agent (arXiv:2602.11220) on a 3B model",
        "smollm2": "A 135M model learns function calls",
        "smollm2_chemistry": "The same model learns chemistry questions",
        "general_suite": "What plain SFT forgets on six lm-eval tasks",
    },
    "Compare training methods and settings": {
        "baselines": "Replay, regularisers and weight merging against SFT",
        "distillation": "On-policy distillation: teachers and divergences",
        "contexts": "Which context the teacher needs to see",
        "keep_general": "Choose the learning rate that forgets least",
        "continual": "Two domains, one after the other",
        "matrix": "One spec over a grid of domains and settings",
        "dpo": "Build preference pairs and train with DPO",
        "grpo": "GRPO with an answer check as the reward",
    },
    "Filter, select and mix rows": {
        "filters": "Every filter and answer check, on thirty rows",
        "shaping": "Deduplicate, decontaminate, sample, split, mix, export",
        "judged": "Sample many drafts; select, grade or merge them",
    },
    "Rewrite answers in the model's own words": {
        "raft_stage1": "RAFT's data stage: rewrite, filter by cosine, merge",
        "sdft2024": "Rewrite and check each answer (arXiv:2402.13669)",
        "self_sft": "The model's own correct answers (arXiv:2510.18874)",
        "s3ft": "Own answer, else a paraphrase (arXiv:2502.08130)",
        "mind_the_gap": "Own answer, else a retelling (arXiv:2509.15157)",
        "rewriting_agent": "A prompted rewriter, verified (arXiv:2602.11220)",
        "rewriting_rl": "The same rewriter, trained with RL",
        "dart": "DART: an RL-trained rewriter (arXiv:2605.26924)",
    },
    "Generate new rows": {
        "knowledge_qa": "Question-answer pairs from documents",
        "checked_questions": "Such pairs from a server, checked against their text",
        "aims": "Reworded questions, a style, declined topics",
        "magpie": "Prompts and answers by Magpie (arXiv:2406.08464)",
        "ssr": "Synthetic replay data (arXiv:2403.01244)",
        "sft_from_teacher": "A stronger model's checked answers",
        "sdft_demonstrations": "Demonstrations for self-distillation (arXiv:2601.19897)",
    },
    "Use a model server": {
        "served": "Rewrite and score through OpenAI-compatible servers",
        "served_teacher": "Distil from a larger model on a server",
    },
}
"""The ready specs by purpose, for --list."""
WIDTH = 80


def init(
    template: Annotated[
        str, typer.Argument(help="A ready spec (--list shows them), or with --model a file of rows.")
    ] = "lab",
    list_: Annotated[bool, typer.Option("--list", help="List the ready specs by purpose.")] = False,
    to: Annotated[Path, typer.Option("--to", help="Folder to write into.")] = Path(),
    force: Annotated[bool, typer.Option("--force", help="Overwrite a ready spec's files.")] = False,
    model: options.Model = None,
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
    rewrite: options.Rewrite = None,
    baseline: options.Baseline = None,
    clean: options.Clean = None,
    aim: options.Aim = None,
    writer: options.WriterModel = None,
    writer_url: options.WriterUrl = None,
    purpose: options.Purpose = None,
    methods: options.Methods = None,
    curves: options.Curves = None,
    seeds: options.Seeds = None,
    earlier: options.EarlierRows = None,
) -> None:
    about_rows = options.row_options(locals())
    about_rows |= {"to": to} if model else {}
    if for_rows := options.write_spec_for_rows(Path(template), model, set_, dry_run=True, **about_rows):
        if options.waits_for_questions(for_rows):
            return typer.echo("next: the same command with `run` for `init`, which asks the writer and trains")
        options.announce_arms(for_rows)
        return typer.echo(f"next: {for_rows.command('run')}")
    if set_:
        raise UserError("--set goes with a file of rows and --model; a ready spec takes it in `refinery run`")
    folder = _ready_specs()
    starters = sorted(path.stem for path in folder.glob("*.yaml") if path.stem not in NOT_STARTERS)
    if list_:
        return echo(_list_starters(folder, starters))
    if template not in starters:
        raise UserError(f'no starter "{template}"{_meant(template, starters)}; there are: {", ".join(starters)}')
    spec = folder / f"{template}.yaml"
    written = spec.read_text("utf-8")
    data = [path for path in folder.glob("*.jsonl") if path.name in written]
    draw_for_spec(written, to, force=force)
    for source in (spec, *data, folder / "refinery.schema.json"):
        target = to / source.relative_to(folder)
        target.parent.mkdir(exist_ok=True, parents=True)
        text = source.read_text("utf-8").replace("specs/", "")
        if target.exists() and not force and target.read_text("utf-8") != text:
            raise UserError(f"{target} exists and differs (use --force to overwrite it)")
        target.write_text(text, "utf-8")
    there = "" if to.resolve() == Path.cwd() else f"cd {shlex.quote(str(to))} && "
    row_files = sorted(path.name for path in data)
    rows = f" with {', '.join(row_files)}" if row_files else ""
    typer.echo(f"wrote {to / f'{template}.yaml'}{rows}\nnext: {there}refinery run {template}.yaml")


def _ready_specs() -> Path:
    """specs/ of a checkout; an installed package has a copy of them (specs/into_wheel.py)."""
    package = Path(__file__).parent.parent
    copied = package / "starters"
    return copied if copied.is_dir() else package.parent / "specs"


def _meant(template: str, starters: list[str]) -> str:
    """Return a "did you mean" hint: a starter whose name, or one word of it, is close to `template`."""

    words = {word: name for name in reversed(starters) for word in name.split("_")}
    close = difflib.get_close_matches(template, words, n=1)
    return did_you_mean(template, starters) or (f' (did you mean "{words[close[0]]}"?)' if close else "")


def _list_starters(folder: Path, starters: list[str]) -> str:
    """One line per spec. A spec that no group lists comes last, with the start of the comment at its top."""
    grouped = {name for group in GROUPS.values() for name in group}
    others = {name: _read_description(folder / f"{name}.yaml") for name in starters if name not in grouped}
    indent = max(map(len, starters)) + 4
    lines = []
    for title, group in {**GROUPS, "Other": others}.items():
        rows = [
            f"  {name}".ljust(indent) + textwrap.shorten(description, WIDTH - indent, placeholder=" ...")
            for name, description in group.items()
            if name in starters
        ]
        lines += [title, *rows, ""] if rows else []
    lines += ["To write one of these: refinery init NAME", "For your own rows:     refinery init ROWS --model MODEL"]
    return "\n".join(lines)


def _read_description(spec: Path) -> str:
    """The first two lines of a ready spec name its schema and its command."""
    return " ".join(
        line.removeprefix("#") for line in spec.read_text("utf-8").splitlines()[2:4] if line.startswith("#")
    )


def validate(spec: SpecPath, set_: Overrides = [], json: Json = False) -> None:  # noqa: B006
    try:
        refuse_misfits(loaded := load_spec(spec, set_))
    except SpecErrors as error:
        if not json:
            raise
        print_json({"valid": False, "mistakes": [each.plain() for each in error.problems], "notes": []})
        raise typer.Exit(2) from None
    notes = spec_notes(loaded)
    notes += [f"{name} ({step.op}): {note}" for name, step in loaded.graph.items() for note in step_notes(loaded, name)]
    if json:
        return print_json({"valid": True, "mistakes": [], "notes": notes})
    methods = len(loaded.train.methods) if loaded.train else 0
    points = f", {len(loaded.points)} points of a matrix" if loaded.matrix else ""
    typer.echo(f"{spec}: valid ({len(loaded.graph)} steps, {methods} methods{points})")
    for note in notes:
        echo(f"note: {note}")


def schema(
    markdown: Annotated[bool, typer.Option("--markdown", help="Print the reference as Markdown instead.")] = False,
) -> None:
    if markdown:
        from refinery.cli.reference import markdown as reference

        return typer.echo(reference(), nl=False)
    from refinery.spec.schema import json_schema

    typer.echo(json_.dumps(json_schema(), indent=2))
