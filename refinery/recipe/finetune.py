"""The spec for a file of rows and a model: plain SFT as the control, and one recipe against forgetting."""

from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from pathlib import Path

from refinery.data.public.samples import draw_if_missing
from refinery.errors import UserError
from refinery.models.local.cpu import limit_spinning
from refinery.models.weights import no_weights
from refinery.pipeline.progress import to_stderr
from refinery.recipe import cure, sections
from refinery.recipe.aims import comparing
from refinery.recipe.aims.documents import ask_about_documents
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
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.refine.documents import are_documents
from refinery.recipe.rewriting import LAST_STEP, Rewriting, decide_rewriting, outline_rewriting
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions, ModelOptions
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
) -> Spec:
    """Write a spec that fine-tunes `model` on a file of rows, as ROWS.yaml in the folder `to`, and return it for
    `refinery.run`. If the same call has written it before, it is loaded with any edits.

    `test`: a file of test rows; by default test.jsonl beside train.jsonl, else rows are held out. `answers`: their
    kind, such as labels, if not to be detected. `prompt`, `answer`: templates over the columns. `instruction` states
    the task before each prompt, and `system` is a system prompt. `rewrite`: whether the model rewords the answers; by
    default where a rule or a judge verifies that. `judge` grades prose: a local model, or with `judge_url` a name at an
    OpenAI-compatible server. `overrides`: as `--set`; settings are chosen with them. `baseline`: whether plain SFT is
    trained too. `clean`: whether all faults of the training rows are cured, or none; by default copies alone.
    `aim`: knowledge, manner, scope or task, if not to be detected. `writer`, `writer_url`: as for the judge, a model
    that rewords questions and answers in place of `model`. `purpose`: what the answers are rewritten for, as in
    `refinery.refine`. `methods`: names to compare with plain SFT in place of the recipe, as ROWS_methods.yaml. `seeds`:
    how many times each method is trained.
    Documents are first turned into questions, here and now, if there is a writer; the spec then learns those. With
    `dry_run` no request is sent, and the spec of the questions is returned as long as they need any.
    Raises UserError for unusable rows before anything is downloaded, and if another file has that name.
    """
    limit_spinning()
    compared = [] if methods is None else comparing.read_methods(methods)
    if compared and not baseline:
        raise UserError("--methods compares with plain SFT, which --no-baseline leaves out; give one of them")
    if seeds is not None and seeds < 1:
        raise UserError(f"--seeds {seeds}: each method is trained once at least")
    rows = provide_file(rows)
    draw_if_missing(Path(rows))  # only a file loses its ending in the name
    path, name, grader = str(Path(rows)), name_after(str(rows)), JudgeOptions(judge, judge_url)
    test = provide_optional_file(test)
    options = RowOptions(test, answers, prompt_column, answer_column, prompt, answer, instruction, system, aim)
    is_text_chosen = answers == "documents" or (not writer and Path(to, f"{name}.yaml").exists())
    if not is_text_chosen and are_documents(path, options, Path(to)):
        asker = ModelOptions(writer, writer_url)
        asked = ask_about_documents(path, model, asker, grader, overrides, Path(to), log, dry_run=dry_run)
        if asked.pending:
            return asked.pending
        overrides = asked.overrides
        if asked.facts:
            path, name, options = str(asked.facts), asked.facts.stem, replace(options, aim=aim or "knowledge")
            rewrite = False if judge and rewrite is purpose is None else rewrite  # a rewrite would not see its passage
        elif writer:
            writer = writer_url = judge = judge_url = None
            grader, options = JudgeOptions(), replace(options, aim=None)
    given = {**asdict(options), "rewrite": rewrite, "judge": judge, "judge_url": judge_url, "clean": clean}
    given |= {"writer": writer, "writer_url": writer_url, "baseline": None if baseline else False, "purpose": purpose}
    given |= {"methods": ",".join(compared) or None, "seeds": seeds}
    name += "_methods" * bool(compared)
    command, target = format_command("init", path, model=model, **given), Path(to, f"{name}.yaml")
    if target.resolve() == Path(path).resolve():  # the rows are a YAML list
        target = target.with_name(f"{name}_spec.yaml")
    if is_written(target, command, "move it away"):
        return load_written(target, overrides, log)
    surveyed = survey_rows(path, options)
    grader.check(surveyed)
    if compared:
        comparing.check_rows(surveyed)
    (reworder := ModelOptions(writer, writer_url)).check_url("writer")
    grader, reworder = grader.find_at_server("judge"), reworder.find_at_server("writer")
    rewriting = decide_rewriting(surveyed, grader, rewrite, purpose, reworder)
    rewrites = rewriting.is_on or bool(compared and rewriting.is_possible)
    check_writer(reworder, surveyed, rewrites=rewrites)
    for option, weights in {"model": model, "writer": None if reworder.url else writer}.items():
        if weights and ("/" in weights or Path(weights).exists()) and (wrong := no_weights(weights)):
            raise UserError(f"--{option}: {wrong}")
    cleaning = decide_cleaning(surveyed, clean)
    has_recipe = not compared or not {comparing.RECIPE, comparing.REFINED}.isdisjoint(compared)
    described = [*describe_rows(surveyed, grader), *[rewriting.reason] * (rewriting.is_possible and has_recipe)]
    earlier = find_earlier_tasks(model)
    rehearses = surveyed.purpose == "answers" and (not compared or comparing.RECIPE in compared)
    described += describe_earlier(model, earlier, rehearses=rehearses)
    for line in [*described, *describe_faults(surveyed, cleaning)]:
        log(line)
    surveyed = surveyed.without_training_rows(cleaning.dropped)
    model = provide_whole_weights(model, Path(to, f"{name}_base"), log)
    log(f"choosing settings for {model} on this machine")
    earlier_files = write_earlier(earlier or (), Path(to, f"{name}_earlier"))

    def build(settings: Settings) -> Block:
        own = outline_spec(
            name, model, surveyed, grader, reworder, cleaning, rewriting, settings, earlier or (), baseline=baseline
        )
        own = merge_blocks(own, earlier_files, Block(train=Block(seeds=list(range(seeds)))) if seeds else Block())
        if not compared:
            return own
        conditions = comparing.describe_conditions(surveyed, settings, reworder, grader)
        arms = comparing.plan_arms(compared, conditions, own, cleaning.last_step)
        weak_points[:] = arms.weak_points
        return comparing.outline_comparison(own, arms, settings)

    weak_points: list[str] = []
    outline, settings = fit_outline(build, model, surveyed, overrides, target, rewrites=rewrites, log=log)
    write_spec(target, command, outline, path)
    for line in [*(f"note: {text}" for text in weak_points), *describe_long_rows(settings), f"wrote {target}"]:
        log(line)
    spec = load_spec(target, overrides)
    for gap in comparing.describe_gaps(spec, surveyed, given, overrides) if compared else ():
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
    train = Block(data=cleaning.last_step, seeds=Entry([0], "[0, 1, 2] also shows how much depends on chance"))
    epochs = Entry(float(settings.epochs), f"{settings.steps:,} steps over {rows.count_in('train'):,} rows")
    shared = merge_blocks(
        Block(name=name, train=train),
        sections.outline_models(model, settings, judge),
        Block(models=writer.outline_entry("writer")),
        sections.outline_source(rows),
        sections.outline_defaults(rows, settings),
        Block(train=Block(defaults=Block(epochs=epochs))),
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
        recipe = cure.outline_finetuning(
            settings,
            refined,
            training.params,
            baseline=baseline,
            has_facts=rows.aim.has_facts,
            is_reworded=training.rewords,
            steps=training.steps,
            kl_start=training.kl_start,
        )
    else:
        recipe = cure.outline_unanchored(training.data, data, training.params, baseline=baseline)
    until_learnt = Block(schedule=Entry("until_learnt", "ends once the task is learnt; epochs is its budget"))
    if settings.min_epochs > 1:
        until_learnt["min_epochs"] = Entry(settings.min_epochs, "a fact must be seen several times")
    return merge_blocks(
        shared,
        outline_cleaning(cleaning),
        outline_rewriting(rows, judge, rewriting, settings, cleaning.last_step, writer),
        training.outline,
        outline_rehearsal(earlier, training.data),
        Block(train=Block(defaults=until_learnt)),
        recipe,
        general,
        outline_tests(rows, training, settings, judge),
        sections.outline_validation(rows, judge),
    )


def _outline_other_method(rows: Rows) -> Block:
    if rows.purpose == "documents":
        reason = "Every token of each text is learnt; `refinery repair` brings back general skill that this costs."
        name, method = "cpt", Entry({"method": "cpt", "text": rows.columns.document}, reason)
    else:
        name, method = "dpo", Entry({"method": "dpo", "beta": 0.1}, "a higher beta keeps it closer to the base")
    select = Entry({"among": [name], "by": "loss"}, "its weights go to runs/NAME/model")
    return Block(train=Block(methods=Block({name: method}), select=select))
