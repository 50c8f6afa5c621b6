"""The spec for a file of rows and a model: plain SFT as the control, and one recipe against forgetting."""

from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from refinery.data.formats.decisions import name_decisions, read_decisions
from refinery.data.public.samples import draw_if_missing
from refinery.errors import UserError
from refinery.models.local.cpu import limit_spinning
from refinery.models.weights import no_weights
from refinery.pipeline.progress import to_stderr
from refinery.recipe import cure, sections
from refinery.recipe.aims import comparing
from refinery.recipe.aims.documents import Asked, ask_about_documents
from refinery.recipe.aims.testing import list_changed_skills, outline_tests
from refinery.recipe.aims.training import check_writer, plan_training
from refinery.recipe.cleaning import Cleaning, decide_cleaning, describe_faults, outline_cleaning
from refinery.recipe.describe import describe_long_rows, describe_rows
from refinery.recipe.earlier import (
    MIXED,
    EarlierTask,
    describe_earlier,
    find_earlier_tasks,
    outline_rehearsal,
    provide_whole_weights,
    write_earlier,
)
from refinery.recipe.fit import fit_outline
from refinery.recipe.given_rows import GivenRows, provide_file, provide_optional_file
from refinery.recipe.model_options import ModelOptions, assign_keys
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.refine.documents import are_documents
from refinery.recipe.refine.graph import LAST_STEP
from refinery.recipe.refine.spec import name_spec
from refinery.recipe.rewriting import Rewriting, decide_rewriting, outline_rewriting
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings
from refinery.recipe.spec_file import format_command, is_written, load_written, name_after, write_spec
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec


def init(
    rows: GivenRows,
    model: str,
    *,
    to: Path | str = ".",
    test: GivenRows | None = None,
    answers: str | None = None,
    prompt_column: str | None = None,
    answer_column: str | None = None,
    prompt: str | None = None,
    answer: str | None = None,
    instruction: str | None = None,
    system: str | None = None,
    rewrite: bool | None = None,
    judge: str | None = None,
    judge_url: str | None = None,
    overrides: Sequence[str] = (),
    log: Callable[[str], None] = to_stderr,
    baseline: bool = True,
    clean: bool | None = None,
    aim: str | None = None,
    writer: str | None = None,
    writer_url: str | None = None,
    purpose: str | None = None,
    dry_run: bool = False,
    methods: str | Sequence[str] | None = None,
    seeds: int | None = None,
    earlier: GivenRows | None = None,
    curves: bool = False,
) -> Spec:
    """Write a spec that fine-tunes `model` on a file of rows, as ROWS.yaml in the folder `to`, and return it for
    `refinery.run`. If the same call has written it before, it is loaded with any edits.

    `test`: a file of test rows; by default test.jsonl beside train.jsonl, else rows are held out. `answers`: their
    kind, such as labels, if not to be detected. `prompt`, `answer`: templates over the columns. `instruction` states
    the task before each prompt, and `system` is a system prompt. `rewrite`: whether the model rewords the answers; by
    default where a rule or a judge verifies that. `judge` grades prose: a local model, or with `judge_url` a name at an
    OpenAI-compatible server. `overrides`: as `--set`; settings are chosen with them. `baseline`: whether plain SFT is
    trained too. `clean`: whether every fix is applied to the training rows, or none; by default duplicates and
    leaked test prompts are removed.
    `aim`: knowledge, manner, scope or task, if not to be detected. `writer`, `writer_url`: as for the judge, a model
    that rewords questions and answers in place of `model`. `purpose`: what the answers are rewritten for, as in
    `refinery.refine`. `methods`: names to compare with plain SFT in place of the recipe, as ROWS_methods.yaml. `seeds`:
    how many times each method is trained. `earlier`: the rows that `model` has learnt before, to be rehearsed and
    tested, or "none"; by default those of the run that made it. `curves`: with `methods`, try each at several rates
    and stops, as ROWS_curves.yaml.
    Documents are first turned into questions, here and now, if there is a writer; the spec then learns those. With
    `dry_run` no request is sent, and the spec of the questions is returned as long as they need any.
    Raises UserError for unusable rows before anything is downloaded, and if another file has that name.
    """
    limit_spinning()
    compared = [] if methods is None else comparing.read_methods(methods)
    if compared and not baseline:
        raise UserError("--methods compares with plain SFT, which --no-baseline leaves out; give one of them")
    if curves and not compared:
        raise UserError("--curves traces the methods that --methods names, as in --methods anchored --curves")
    if seeds is not None and seeds < 1:
        raise UserError(f"--seeds {seeds}: each method is trained once at least")
    rows = provide_file(rows)
    draw_if_missing(Path(rows))  # only a file loses its ending in the name
    test = provide_optional_file(test)
    writing, grading = assign_keys(ModelOptions(writer, writer_url), JudgeOptions(judge, judge_url), "writer")
    request = _Request(
        path=str(Path(rows)),
        name=name_after(str(rows)),
        model=model,
        folder=Path(to),
        options=RowOptions(test, answers, prompt_column, answer_column, prompt, answer, instruction, system, aim),
        judge=grading,
        writer=writing,
        rewrite=rewrite,
        purpose=purpose,
        clean=clean,
        baseline=baseline,
        methods=compared,
        curves=curves,
        seeds=seeds,
        earlier=provide_optional_file(earlier),
        overrides=overrides,
    )
    is_text_chosen = answers == "documents" or (not writer and Path(to, f"{request.name}.yaml").exists())
    if not is_text_chosen and are_documents(request.path, request.options, request.folder):
        find_earlier_tasks(model, request.earlier)  # a refusal comes before the writer is paid
        asked = ask_about_documents(
            request.path, model, request.writer, request.judge, overrides, request.folder, log, dry_run=dry_run
        )
        if asked.pending:
            return asked.pending
        request = _take_questions(request, asked)
    _warn_of_other_decisions(request, log)
    if is_written(request.target, request.command, "move it away"):
        return load_written(request.target, request.overrides, log)
    return _write_requested(request, _prepare_rows(request, log), log)


def _warn_of_other_decisions(request: _Request, log: Callable[[str], None]) -> None:
    """They are not taken over unasked: they may be about a translation."""
    theirs, own = name_decisions(name_spec(request.path)), name_decisions(request.target)
    if read_decisions(theirs) and not own.exists():
        log(f"warning: the decisions in {theirs} do not reach this run; give the refined file, or copy them to {own}")


@dataclass(frozen=True, kw_only=True)
class _Request:
    """The arguments of `init`."""

    path: str
    name: str
    model: str
    folder: Path
    options: RowOptions
    judge: JudgeOptions
    writer: ModelOptions
    rewrite: bool | None
    purpose: str | None
    clean: bool | None
    baseline: bool
    methods: Sequence[str]
    curves: bool
    seeds: int | None
    earlier: str | None
    overrides: Sequence[str]

    @property
    def spec_name(self) -> str:
        if self.curves:
            return f"{self.name}_curves"
        return self.name + "_methods" * bool(self.methods)

    @property
    def target(self) -> Path:
        target = self.folder / f"{self.spec_name}.yaml"
        is_source = target.resolve() == Path(self.path).resolve()  # the rows are a YAML list
        return target.with_name(f"{self.spec_name}_spec.yaml") if is_source else target

    @property
    def given(self) -> dict[str, Any]:
        """In the order in which a written spec repeats them."""
        return asdict(self.options) | {
            "rewrite": self.rewrite,
            "judge": self.judge.model,
            "judge_url": self.judge.url,
            "clean": self.clean,
            "writer": self.writer.model,
            "writer_url": self.writer.url,
            "baseline": None if self.baseline else False,
            "purpose": self.purpose,
            "methods": ",".join(self.methods) or None,
            "curves": self.curves or None,
            "seeds": self.seeds,
            "earlier": self.earlier,
        }

    @property
    def command(self) -> str:
        return format_command("init", self.path, model=self.model, **self.given)


@dataclass(frozen=True)
class _Prepared:
    """What is decided before the model is fetched."""

    rows: Rows
    judge: JudgeOptions
    writer: ModelOptions
    cleaning: Cleaning
    rewriting: Rewriting
    rewrites: bool
    """The recipe does, or a compared method may."""
    earlier: Sequence[EarlierTask]


def _take_questions(request: _Request, asked: Asked) -> _Request:
    """Return the request for the documents' questions."""
    assert asked.facts is not None
    options = replace(request.options, aim=request.options.aim or "knowledge")
    request = replace(request, path=str(asked.facts), name=asked.facts.stem, options=options, overrides=asked.overrides)
    is_judged = request.judge.model and request.rewrite is request.purpose is None
    return replace(request, rewrite=False) if is_judged else request  # a rewrite would not see its passage


def _prepare_rows(request: _Request, log: Callable[[str], None]) -> _Prepared:
    methods, rows = request.methods, survey_rows(request.path, request.options)
    request.judge.check(rows)
    if methods:
        comparing.check_rows(rows, curves=request.curves)
    request.writer.check_url("writer")
    judge, writer = request.judge.find_at_server("judge"), request.writer.find_at_server("writer")
    rewriting = decide_rewriting(rows, judge, request.rewrite, request.purpose, writer)
    rewrites = rewriting.is_on or bool(methods and rewriting.is_possible)
    check_writer(writer, rows, rewrites=rewrites)
    for option, weights in {"model": request.model, "writer": None if writer.url else writer.model}.items():
        if weights and ("/" in weights or Path(weights).exists()) and (wrong := no_weights(weights)):
            raise UserError(f"--{option}: {wrong}")
    cleaning = decide_cleaning(rows, request.clean)
    has_recipe = not methods or not {comparing.RECIPE, comparing.REFINED}.isdisjoint(methods)
    described = [*describe_rows(rows, judge), *[rewriting.reason] * (rewriting.is_possible and has_recipe)]
    earlier = find_earlier_tasks(request.model, request.earlier)
    rehearses = rows.purpose == "answers" and (not methods or comparing.RECIPE in methods)
    described += describe_earlier(earlier, rehearses=rehearses)
    for line in [*described, *describe_faults(rows, cleaning)]:
        log(line)
    rows = rows.without_training_rows(cleaning.dropped)
    return _Prepared(rows, judge, writer, cleaning, rewriting, rewrites, earlier)


def _write_requested(request: _Request, prepared: _Prepared, log: Callable[[str], None]) -> Spec:
    name, target, overrides = request.spec_name, request.target, request.overrides
    rows, judge, writer, cleaning = prepared.rows, prepared.judge, prepared.writer, prepared.cleaning
    model = provide_whole_weights(request.model, request.folder / f"{name}_base", log)
    log(f"choosing settings for {model} on this machine")
    earlier_files = write_earlier(prepared.earlier, request.folder / f"{name}_earlier")
    seeds = Block(train=Block(seeds=list(range(request.seeds)))) if request.seeds else Block()
    weak_points: list[str] = []

    def build(settings: Settings) -> Block:
        decided = rows, judge, writer, cleaning, prepared.rewriting, settings, prepared.earlier
        own = merge_blocks(outline_spec(name, model, *decided, baseline=request.baseline), earlier_files, seeds)
        if not request.methods:
            return own
        conditions = comparing.describe_conditions(rows, settings, writer, judge)
        arms = comparing.plan_arms(request.methods, conditions, own, cleaning.last_step)
        weak_points[:] = arms.weak_points
        comparison = comparing.outline_comparison(own, arms, settings)
        return merge_blocks(comparison, comparing.outline_curves(rows, settings)) if request.curves else comparison

    outline, settings = fit_outline(build, model, rows, overrides, target, rewrites=prepared.rewrites, log=log)
    write_spec(target, request.command, outline, request.path)
    for line in [*(f"note: {text}" for text in weak_points), *describe_long_rows(settings), f"wrote {target}"]:
        log(line)
    spec = load_spec(target, overrides)
    for gap in comparing.describe_gaps(spec, rows, request.given, overrides) if request.methods else ():
        log(f"note: {gap}")
    return spec


def outline_spec(
    name: str,
    model: str,
    rows: Rows,
    judge: JudgeOptions,
    writer: ModelOptions,
    cleaning: Cleaning,
    rewriting: Rewriting,
    settings: Settings,
    earlier: Sequence[EarlierTask],
    *,
    baseline: bool = True,
) -> Block:
    shared = merge_blocks(
        Block(name=name, train=Block(data=cleaning.last_step)),
        sections.outline_models(model, settings, judge),
        Block(models=writer.outline_entry("writer")),
        sections.outline_source(rows),
        sections.outline_defaults(rows, settings),
        sections.outline_evaluation(rows, settings, judge),
    )
    tested = [task.name for task in earlier if task.tested]
    general = cure.outline_general_test(settings, tested, list_changed_skills(rows.aim))
    if rows.purpose != "answers":  # the anchors go with cross-entropy on answers
        return merge_blocks(shared, _outline_other_method(rows), general)
    training = plan_training(rows, settings, writer, LAST_STEP if rewriting.is_on else cleaning.last_step)
    data = MIXED if earlier else training.data
    if training.is_anchored:
        refined = None if data == cleaning.last_step else data
        can_compare = not training.rewords  # else the choice would not see that the baseline knows one wording
        recipe = cure.outline_finetuning(settings, refined, baseline=baseline, can_compare=can_compare)
    else:
        recipe = cure.outline_unanchored(training.data, data, training.params, baseline=baseline)
    return merge_blocks(
        shared,
        outline_cleaning(cleaning),
        outline_rewriting(rows, judge, rewriting, settings, cleaning.last_step, writer),
        training.outline,
        outline_rehearsal(earlier, training.data),
        recipe,
        general,
        outline_tests(rows, training, settings, judge),
    )


def _outline_other_method(rows: Rows) -> Block:
    if rows.purpose == "documents":
        reason = "Every token of each text is learnt; `refinery repair` brings back general skill that this costs."
        name, method = "cpt", Entry({"method": "cpt", "text": rows.columns.document}, reason)
    else:
        name, method = "dpo", Entry({"method": "dpo"}, "a higher `beta` keeps it closer to the base")
    select = Entry({"among": [name]}, "its weights go to runs/NAME/model")
    return Block(train=Block(methods=Block({name: method}), select=select))
