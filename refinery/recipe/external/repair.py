"""The spec that brings general skill back to weights that were fine-tuned elsewhere."""

from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models import weights
from refinery.models.files.pair import check_pair
from refinery.models.local.cpu import limit_spinning
from refinery.pipeline.progress import Progress, to_stderr
from refinery.pipeline.run import run
from refinery.recipe import cure, sections
from refinery.recipe.describe import describe_long_rows, describe_rows
from refinery.recipe.fit import fit_outline, read_premises
from refinery.recipe.given_rows import GivenRows, provide_optional_file
from refinery.recipe.model_options import ModelOptions, assign_keys
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings
from refinery.recipe.spec_file import format_command, is_written, load_written, name_after, write_spec
from refinery.records import SOURCE
from refinery.spec.load import load_spec
from refinery.spec.sections import RECALL
from refinery.spec.spec import Spec
from refinery.store.store import Store

FILE = "repair.yaml"
MAX_HELD = 2000
"""Rows that the tuned model answers; more than the steps would reach."""


def repair(
    tuned: Path | str,
    base: str,
    *,
    rows: GivenRows | None = None,
    out: Path | str | None = None,
    progress: Progress | None = None,
    **options: Any,
) -> Store:
    """Bring general skill back to `tuned`, full weights or an adapter that was trained from `base`. Writes the spec,
    the report and the chosen weights (`model`) into `out`, by default runs/TUNED-repaired. With `rows`, the training
    rows or others like them, the domain is held and checked. `options`: those of `refinery.init` on the rows. The same
    call resumes after any stop."""
    progress = progress or Progress()
    return run(write_repair_spec(tuned, base, rows=rows, out=out, log=progress.note, **options), progress=progress)


def write_repair_spec(
    tuned: Path | str,
    base: str,
    *,
    rows: GivenRows | None = None,
    out: Path | str | None = None,
    judge: str | None = None,
    judge_url: str | None = None,
    overrides: Sequence[str] = (),
    log: Callable[[str], None] = to_stderr,
    **row_options: Any,
) -> Spec:
    """Write the spec of `repair` unless the same call has, and load it."""
    limit_spinning()
    tuned, path = str(tuned), (located := provide_optional_file(rows)) and str(Path(located))
    row_options["test"] = provide_optional_file(row_options.get("test"))
    options = RowOptions(**{name: str(value) for name, value in row_options.items() if value is not None})
    if not path and options != RowOptions():
        raise UserError(
            "--test, --answers and the options on prompts and answers describe rows; name those with --rows"
        )
    folder = Path(out) if out else Path("runs", f"{_name_weights(tuned)}-repaired")
    command = format_command("repair", tuned, base=base, rows=path, **asdict(options), judge=judge, judge_url=judge_url)
    target = folder / FILE
    _, grader = assign_keys(ModelOptions(), JudgeOptions(judge, judge_url), "writer")
    if is_written(target, command, "name another folder with --out"):
        return load_written(target, overrides, log)
    surveyed = survey_rows(path, options, is_trained_on=True) if path else None
    if surveyed and surveyed.purpose == "documents":
        raise UserError(f"{path}: documents have no prompts for the tuned model to answer; repair without --rows")
    grader.check(surveyed)
    start = read_premises(base, overrides, target)[0]
    teacher = _find_tuned(tuned, start, folder, log)
    for line in describe_rows(surveyed, grader) if surveyed else ():
        log(line)

    def build(settings: Settings) -> Block:
        lora = Block()
        if "adapter" in teacher and start.train and "lora" not in start.train.defaults:
            settings = replace(settings, lora=settings.lora or True)
            lora["lora"] = sections.outline_lora(settings, "so that an adapter comes back (null trains all weights)")
        return merge_blocks(
            Block(name=name_after(str(folder)), store=str(folder / "refinery.duckdb"), report={"baseline": "tuned"}),
            sections.outline_models(base, settings, grader, **({"tuned": teacher} if surveyed else {})),
            _outline_repair(tuned, surveyed, grader, settings),
            Block(train=Block(defaults=lora)),
        )

    outline, settings = fit_outline(build, base, surveyed, overrides, target, log=log)
    write_spec(target, command, outline, path or None)
    for line in [*describe_long_rows(settings), f"wrote {target}"]:
        log(line)
    return load_spec(target, overrides)


def _name_weights(tuned: str) -> str:
    """A trainer's folders are named alike, so these take their parent's name."""
    path = Path(tuned).expanduser().absolute()
    generic = path.name in ("model", "adapter", "final") or path.name.startswith("checkpoint-")
    return name_after(str(path.parent / "_" / ".." if generic else path.with_name(f"{path.name}_")))


def _find_tuned(tuned: str, start: Spec, out: Path, log: Callable[[str], None]) -> dict[str, str]:
    """Return the tuned weights as an entry of `models`. Raises UserError if they cannot be repaired on the model of
    `start`."""
    if wrong := weights.no_weights(tuned):
        raise UserError(wrong)
    place = weights.folder(tuned, fetch=True)
    assert place is not None
    if place.resolve() == (out / "model").resolve():
        raise UserError(f"--out {out}: the repaired weights would replace {tuned}; name another folder")
    weights.folder(start.model, start.revision, fetch=True)
    try:
        warnings = check_pair(place, start.model_ref, "repair")
    except UserError as error:
        raise UserError(f"{tuned}: {error}") from error
    for warning in warnings:
        log(f"warning: {tuned}: {warning}")
    if weights.is_adapter(place):
        return {"adapter": tuned if Path(tuned).expanduser().is_dir() else str(place)}
    return {"model": tuned}


def _outline_repair(tuned: str, rows: Rows | None, judge: JudgeOptions, settings: Settings) -> Block:
    checked_rows = rows.count_in("validation") if rows and (sections.get_validation_rule(rows) or judge.model) else 0
    return merge_blocks(
        Block(checkpoints=Entry({"tuned": [tuned]}, "the damaged weights, for comparison"), train=Block(gate=False)),
        _outline_domain(rows, settings) if rows else Block(),
        sections.outline_defaults(rows, settings),
        Block(train=Block(defaults=Block(init=tuned))),
        _outline_tests(rows, settings, judge),
        cure.outline_repair(settings, "tuned_answers" if rows else None, checked_rows),
    )


def _outline_tests(rows: Rows | None, settings: Settings, judge: JudgeOptions) -> Block:
    """The tuned model has seen the held-out rows too, so without a test file the score on them is recall."""
    outline = sections.outline_evaluation(rows, settings, judge)
    if rows is None or rows.test or rows.learns_all:
        return outline
    own = Block()
    for ending, check in sections.choose_measures(rows, judge).items():
        own[RECALL + ending] = {"step": SOURCE, "split": "test", "check": check}
        if rows.columns.references:
            own[RECALL + ending]["references"] = rows.columns.references
    domain = Entry(list(own), "rows that the tuned model may have learnt; --test gives new ones")
    outline["evaluate"] |= {"domain": domain, "own": own}
    return outline


def _outline_domain(rows: Rows, settings: Settings) -> Block:
    graph = Block()
    if rows.count_in("train") > MAX_HELD:
        graph["some"] = {"op": "sample", "from": "source", "n": MAX_HELD}
    held = {"op": "generate", "from": "some" if graph else "source", "model": "tuned", "temperature": 0}
    held |= {"max_tokens": settings.answer_tokens, "cut_off": "keep", **settings.keep_reasoning()}
    graph["tuned_answers"] = Entry(held, "The tuned model is the teacher on the rows' prompts.")
    return merge_blocks(sections.outline_source(rows), Block(graph=graph))
