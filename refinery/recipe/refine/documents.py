"""From documents to checked questions: the spec, its run, and what it reached."""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from refinery.checks.faithfulness import KNOWN_PAIRS
from refinery.data import files
from refinery.data.formats.write_back import replacing
from refinery.data.settings import SourceSpec
from refinery.errors import UserError
from refinery.files.outputs import refuse_foreign, refuse_unwritable
from refinery.graph.points import choose_point, read_points
from refinery.ops.reword import WORDING_TOKENS
from refinery.ops.uncovered import measure_coverage
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run
from refinery.plan.forecast import StepForecast, describe_forecast, forecast_requests
from refinery.recipe import sections
from refinery.recipe.aims.training import can_embed
from refinery.recipe.columns import choose_columns, choose_passages
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.refine.edits import WrittenFile, remember_file, take_up_edits
from refinery.recipe.refine.graph import outline_reader
from refinery.recipe.refine.spec import find_judge, fit_writer
from refinery.recipe.rows import survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings
from refinery.recipe.spec_file import format_command, is_written, load_written, name_after, write_spec
from refinery.records import PASSED_ON, SOURCE, Example, Outcome
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store import history
from refinery.store.store import Store
from refinery.versions import install_command

STEPS = ASKED, FAITHFUL, UNCOVERED, ASKED_AGAIN, FAITHFUL_AGAIN, DISTINCT, WORDINGS = (
    *("asked", "faithful", "uncovered", "asked_again", "faithful_again", "distinct", "wordings"),
)
FURTHER_WORDINGS = 2
"""Of a pair."""
REPLY_TOKENS = 1024


@dataclass(frozen=True)
class Pair:
    """A line of the file."""

    question: str
    answer: str
    file: str
    heading: str
    support: str
    kind: str
    """direct or indirect."""


@dataclass(frozen=True)
class Gap:
    file: str
    heading: str
    sentences: list[str]
    is_whole_passage: bool


@dataclass(frozen=True)
class Conflict:
    pairs: tuple[Pair, Pair]
    is_left_out: bool
    """False if they only may conflict."""


@dataclass(frozen=True)
class QuestionsFile:
    path: Path
    spec: Spec
    pairs: list[Pair]
    """Without their further wordings."""
    rows: int
    reasons: dict[str, int]
    """Why pairs were left out, or passages gave none."""
    passages: int
    sentences: int
    gaps: list[Gap]
    conflicts: list[Conflict]
    unread: list[str]
    """Documents, each with its cause."""

    @property
    def findings_path(self) -> Path:
        return self.spec.store_path.with_name("findings.txt")

    def plain(self) -> dict[str, Any]:
        """Return a dict for JSON."""
        names = ("rows", "reasons", "passages", "sentences", "unread")
        lists = {"gaps": list(map(asdict, self.gaps)), "conflicts": list(map(asdict, self.conflicts))}
        paths = {"path": str(self.path), "spec": str(self.spec._file)}
        return {**paths, "pairs": len(self.pairs), **{name: getattr(self, name) for name in names}, **lists}


def name_questions(path: str, folder: Path = Path()) -> Path:
    """Return the spec's path. The rows go beside it."""
    return folder / f"{name_after(path)}_questions.yaml"


def are_documents(path: str, options: RowOptions, folder: Path = Path()) -> bool:
    """Questions that were written into the documents' own folder do not make it one of rows."""
    if options.names_columns or not files.names_documents(Path(path)):
        return False
    if name_questions(path, folder).exists() and Path(path).resolve() == folder.resolve():
        return True
    choice = choose_columns(path, options)
    return choice.document is not None and choice.keys.get("layout") in ("text", "passages")


def choose_questions_file(path: str, to: Path | str | None, folder: Path = Path(), ending: str = "questions") -> Path:
    """Raises UserError if it is no file of JSON lines, or one of the user's."""
    spec = name_questions(path, folder)
    target = Path(to).expanduser() if to else folder / f"{name_after(path)}_{ending}.jsonl"
    if target.suffix.lower() != ".jsonl" or target.is_dir():
        raise UserError(f"--to {target}: name a .jsonl file; `refinery export` writes other formats afterwards")
    refuse_unwritable(target, "name another with --to")
    if to or not spec.exists():
        refuse_foreign(target, "move it away, or name another with --to")
    return target


# ---- the spec


def write_questions_spec(
    path: str,
    writer: ModelOptions,
    judge: JudgeOptions,
    overrides: Sequence[str],
    log: Callable[[str], None],
    folder: Path = Path(),
) -> Spec:
    """Write the spec, or load the one that `refine` or `run` wrote for the same writer and judge. `writer`: under
    its name, if it is at a server."""
    model, target = writer.model or "", name_questions(path, folder)
    command = format_command("refine", path, model=model, model_url=writer.url, judge=judge.model, judge_url=judge.url)
    is_there = is_written(target, command, "move it away")
    rows = survey_rows(path, RowOptions(), is_trained_on=True, min_rows=1, choice=choose_passages(path))
    log(f"{rows.count:,} passages, such as: {rows.sample[0].question[:200]}")
    for line in [*rows.columns.notes, *(f"Left out: {cause}." for cause in rows.scan.unread)]:
        log(line)
    if is_there:
        return load_written(target, overrides, log)
    judge = find_judge(judge, writer)
    if writer.url:
        local, models = None, Block(models=merge_blocks(writer.outline_entry("self"), judge.outline_entry("judge")))
    else:
        local = fit_writer(model, rows, overrides, target, log, least_tokens=REPLY_TOKENS)
        models = merge_blocks(sections.outline_models(model, local.settings, judge), local.premises)
    is_lab = local is not None and local.settings.tier == "lab"
    check = outline_reader(judge, is_lab=is_lab, on_trial=None if local else "self")
    for line in _describe_plan(check):
        log(line)
    source = Block(path=path, **rows.columns.keys, passage_words=Entry(150, "less for a writer with a short context"))
    source["on_bad_row"] = Entry("drop", "a document that cannot be read is named, and the others go on")
    graph = _outline_steps(check, local.settings if local else None)
    steps = Block(source=Block(source, split={"train": 1.0}), graph=graph, limits={"failed": 0.9})
    write_spec(target, command, merge_blocks(Block(name=target.stem), models, steps), None)
    log(f"wrote {target}")
    return load_spec(target, overrides)


def _outline_steps(check: dict[str, Any], settings: Settings | None) -> Block:
    """`settings`: of a local writer."""
    tokens, reasoning_tokens = (settings.rewrite_tokens, settings.reasoning_tokens) if settings else (REPLY_TOKENS, 0)
    first = {"op": "questions", "from": SOURCE, "max_overlap": 1, "max_tokens": tokens}  # `reconcile` finds the copies
    second = first | {"from": UNCOVERED, "preset": "uncovered"}
    distinct: dict[str, Any] = {"op": "reconcile", "from": [FAITHFUL, FAITHFUL_AGAIN]}
    if not can_embed():
        distinct["min_cosine"] = None
    wordings = {"op": "reword", "from": DISTINCT, "n": FURTHER_WORDINGS, "samples": 2 * FURTHER_WORDINGS}
    wordings["min_cosine"] = 0.7
    if reasoning_tokens:
        wordings["max_tokens"] = WORDING_TOKENS + reasoning_tokens
    supported = {"op": "support_filter", "from": ASKED, **check}
    steps = {
        ASKED: Entry(first, "Direct questions, which one sentence answers, and indirect ones."),
        FAITHFUL: Entry(supported, "The question stands alone, and the answer follows from its passage."),
        UNCOVERED: Entry({"op": "uncovered", "from": [SOURCE, FAITHFUL]}, "the sentences that no question reaches"),
        ASKED_AGAIN: second,
        FAITHFUL_AGAIN: supported | {"from": ASKED_AGAIN},
        DISTINCT: Entry(distinct, "Copies go, and so does a question that two passages answer differently."),
    }
    return Block(steps | ({WORDINGS: Entry(wordings, "Each question in other words.")} if can_embed() else {}))


def _describe_plan(check: dict[str, Any]) -> Iterator[str]:
    yield "The writer asks about each passage, and then about the sentences that no question has reached."
    plain = "rules alone" if "cross_encoder" in check else "rules, then by entailment"
    if check.get("judge") == "judge":
        plain = "rules, then by the judge"
    elif check.get("judge"):
        plain += f", or by the writer itself if it passes as a judge of {len(KNOWN_PAIRS)} known pairs"
    yield f"Each answer is checked against its passage by {plain}; a pair that fails is left out."
    if not can_embed():
        yield f"The questions get no paraphrases, since an encoder must check those: {install_command('embed')}"


def forecast_questions(spec: Spec) -> tuple[list[StepForecast], list[str]]:
    """Return the forecast, and that in words."""
    forecast = forecast_requests(spec)
    bound = "The later steps are counted as if every passage were new and gave all its pairs; stored replies are free."
    return forecast, [*describe_forecast(spec, forecast), *[bound] * (len(forecast) > 1)]


# ---- the run


def write_questions(spec: Spec, target: Path, progress: Progress) -> QuestionsFile:
    """Run the spec, and write its rows and findings. Without a pair, an earlier file stays."""
    _check_steps(spec)
    take_up_edits(spec, progress.note)
    return save_questions(spec, run(spec, ["refine"], progress), target)


def _check_steps(spec: Spec) -> None:
    if missing := [name for name in (SOURCE, DISTINCT) if name not in (*spec.all_sources, *spec.graph)]:
        raise UserError(f"{spec._file} has no `{missing[0]}` any more; put it back, or use `refinery export`")


def save_questions(spec: Spec, store: Store, target: Path) -> QuestionsFile:
    """Write the rows and findings of a spec that has run."""
    _check_steps(spec)
    steps = choose_point(read_points(store, spec, "")).steps
    outcomes = {step["name"]: _list_outcomes(store, step["fingerprint"]) for step in steps}
    rows = {name: [each.example for each in found if each.example] for name, found in outcomes.items()}
    checked = {row.id: row for name in spec.graph[DISTINCT].upstream for row in rows[name]}
    copies = [each for each in outcomes[DISTINCT] if each.reason == "copy"]
    last_step = history.named(steps, list(spec.graph)[-1])
    last = rows[last_step["name"]]
    wordings = {each.example_id for each in outcomes.get(WORDINGS, ()) if each.action == "created"}
    pairs = [row for row in last if row.id not in wordings]
    delivered = {row.id for row in pairs}
    reaching = [*pairs, *(checked[each.example_id] for each in copies if each.scores["other"] in delivered)]
    coverage = list(measure_coverage(rows[SOURCE], reaching))
    gaps = [
        Gap(each.passage.meta["file"], each.passage.question, each.unreached, len(each.unreached) == each.sentences)
        for each in coverage
        if each.unreached
    ]
    written = QuestionsFile(
        target,
        spec,
        list(map(_read_pair, pairs)),
        len(last),
        _count_reasons(store, [step for step in steps if step["op"] not in (SOURCE, "uncovered")]),
        len(coverage),
        sum(each.sentences for each in coverage),
        gaps,
        list(_list_conflicts(outcomes[DISTINCT], checked)),
        [each.detail for each in outcomes[SOURCE] if each.example is None],
    )
    if last:
        save_pairs(map(_read_pair, last), target)
        source = SourceSpec(path=str(target), prompt="{{ question }}", answer="{{ answer }}")
        ids = [row.id for row in last]
        remember_file(
            spec, store, WrittenFile(path=str(target), source=source, step=history.skip_review(last_step), ids=ids)
        )
    with replacing(written.findings_path) as new:
        new.write_text("".join(f"{line}\n" for line in list_findings(written)), "utf-8")
    return written


def _list_outcomes(store: Store, fingerprint: str) -> list[Outcome]:
    return [outcome for _, outcome in store.stream(fingerprint)]


def _read_pair(row: Example) -> Pair:
    return Pair(
        row.question, row.response, *(row.meta.get(name, "") for name in ("file", "heading", "support", "kind"))
    )


def _count_reasons(store: Store, steps: Sequence[Any]) -> dict[str, int]:
    reasons = Counter[str]()
    for part in (part for step in history.funnel(store, steps) for part in step.reasons):
        if part["action"] == "dropped" and part["reason"] not in PASSED_ON:
            reasons[part["reason"]] += part["rows"]
    return dict(reasons.most_common())


def _list_conflicts(outcomes: Iterable[Outcome], checked: dict[str, Example]) -> Iterator[Conflict]:
    found = {
        tuple(sorted((each.example_id, each.scores["other"]))): each.reason == "conflict"
        for each in outcomes
        if each.reason in ("conflict", "may_conflict")
    }
    for ids, is_left_out in sorted(found.items(), key=lambda each: not each[1]):
        first, second = sorted((_read_pair(checked[each]) for each in ids), key=lambda pair: (pair.file, pair.heading))
        yield Conflict((first, second), is_left_out)


def save_pairs(pairs: Iterable[Pair], target: Path) -> None:
    with replacing(target) as new, new.open("w", encoding="utf-8") as file:
        file.writelines(json.dumps(asdict(pair), ensure_ascii=False) + "\n" for pair in pairs)


# ---- in words


def describe_questions(written: QuestionsFile) -> list[str]:
    """The first line says what was written, or that nothing was."""
    kinds = ", ".join(f"{count:,} {kind}" for kind, count in Counter(pair.kind for pair in written.pairs).items())
    reasons = ", ".join(f"{reason} {count:,}" for reason, count in written.reasons.items())
    if not written.pairs:
        return [f"no question on {written.passages:,} passages passed the checks ({reasons})"]
    passages = written.passages - sum(gap.is_whole_passage for gap in written.gaps)
    sentences = written.sentences - sum(len(gap.sentences) for gap in written.gaps)
    sure = sum(conflict.is_left_out for conflict in written.conflicts)
    doubts = {"answered differently by two passages, and left out": sure}
    doubts["perhaps answered differently, and kept"] = len(written.conflicts) - sure
    lines = [
        f"wrote {written.path}: {len(written.pairs):,} pairs ({kinds}), in {written.rows:,} rows with paraphrases",
        f"reached: {passages:,} of {written.passages:,} passages, {sentences:,} of {written.sentences:,} sentences",
        *[f"left out: {reasons}"] * bool(reasons),
        *(f"questions that are {what}: {count:,}" for what, count in doubts.items() if count),
        *[f"documents that were not read, or not wholly: {len(written.unread):,}"] * bool(written.unread),
    ]
    has_findings = written.gaps or written.conflicts or written.unread
    return [*lines, *[f"{written.findings_path} lists what is missing or in doubt"] * bool(has_findings)]


def describe_conflict(conflict: Conflict) -> list[str]:
    answers = [f"  {pair.file}, {pair.heading}: {pair.answer}" for pair in conflict.pairs]
    questions = " / ".join(dict.fromkeys(pair.question for pair in conflict.pairs))
    return [f"{'Answered' if conflict.is_left_out else 'Perhaps answered'} differently: {questions}", *answers]


def list_findings(written: QuestionsFile) -> Iterator[str]:
    yield from (f"Not read: {cause}" for cause in written.unread)
    yield from (line for conflict in written.conflicts for line in describe_conflict(conflict))
    for gap in written.gaps:
        what = "this passage" if gap.is_whole_passage else "these sentences"
        yield f"No question on {what}: {gap.file}, {gap.heading}"
        yield from (f"  {sentence}" for sentence in gap.sentences)
