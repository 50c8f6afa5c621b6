"""`refinery refine FILE --model MODEL`: write the spec for a file, run it, and write the file again."""

import heapq
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from refinery.checks.faithfulness import Doubt
from refinery.data.content import changed_meanwhile, unchanged
from refinery.data.formats.write_back import NewTexts, NewTurns, Removed, check_writable, write_back
from refinery.data.sources import train_files
from refinery.errors import UserError
from refinery.graph.points import choose_point, read_points
from refinery.graph.row_totals import Fate, fate
from refinery.graph.steps import source_fingerprints
from refinery.models.local.cpu import limit_spinning
from refinery.ops._review.applying import DROPPED, REASONS
from refinery.ops._review.rows import read_examples
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run
from refinery.plan.forecast import StepForecast, describe_forecast, forecast_requests
from refinery.recipe.model_options import ModelOptions, assign_keys
from refinery.recipe.options import RowOptions
from refinery.recipe.refine import documents
from refinery.recipe.refine.documents import QuestionsFile
from refinery.recipe.refine.edits import WrittenFile, read_record, remember_file, take_up_edits
from refinery.recipe.refine.graph import RowTexts
from refinery.recipe.refine.spec import name_spec, write_refining_spec
from refinery.recipe.refine.target import choose_target
from refinery.recipe.sections import JudgeOptions
from refinery.records import JOINED, PASSED_ON, SOURCE, Example, Outcome
from refinery.spec.spec import Spec, describe_unchecked, unread_steps
from refinery.store import history
from refinery.store.outcomes import EARLIER, batches
from refinery.store.store import Row, Store
from refinery.text.sentences import split_sentences
from refinery.text.words import count as count_words
from reports.versions import StepVersion, find_last_step

DELIVERED, REJECTED = 3, 2
"""Rows to read of each kind."""
MIN_WORDS = 6
"""Of a sentence that counts as left unchanged."""
CANDIDATES = 100
"""The least supported texts that are looked up, since a later step may have replaced them."""


@dataclass(frozen=True)
class RowToRead:
    id: str
    why: str
    question: str
    reference: str
    text: str
    is_delivered: bool


@dataclass(frozen=True)
class RefinedFile:
    path: Path
    spec: Spec
    counts: Fate
    reasons: dict[str, int]
    """Why rows kept their answers."""
    rows_to_read: list[RowToRead]
    """The delivered texts with the weakest support, then some that were rejected."""
    notes: list[str]

    def plain(self) -> dict[str, Any]:
        """Return a dict for JSON."""
        rest = {name: getattr(self, name) for name in ("reasons", "rows_to_read", "notes")}
        return {"path": str(self.path), "spec": str(self.spec._file), "counts": asdict(self.counts), **rest}


@dataclass(frozen=True)
class PlannedFile:
    """The result of a dry run."""

    spec: Spec
    forecast: list[StepForecast]

    def plain(self) -> dict[str, Any]:
        """Return a dict for JSON."""
        return {"spec": str(self.spec._file), "forecast": self.forecast}


def refine_file(
    path: Path | str,
    model: str,
    *,
    model_url: str | None = None,
    to: Path | str | None = None,
    whole: bool = False,
    fuse: bool = False,
    judge: str | None = None,
    judge_url: str | None = None,
    overrides: Sequence[str] = (),
    progress: Progress | None = None,
    purpose: str | None = None,
    dry_run: bool = False,
    last_answer: bool = False,
    whole_row: bool = False,
    **options: Any,
) -> RefinedFile | QuestionsFile | PlannedFile:
    """Have `model` reword the answers of a file, and write the file again with the rewrites that pass the checks. The
    spec goes to NAME_refine.yaml; the same call finds it again with any edits, and resumes. Of documents, it writes
    checked questions and answers to NAME_questions.jsonl.

    `model`: a hub id, a folder, the URL of an OpenAI-compatible server that has one model, or with `model_url` a name
    there. `to`: by default NAME_refined in the current folder. `fuse`: the model also merges each rewrite with its
    reference. `judge`, `judge_url`: a model that checks every rewrite. `overrides`: as `--set`. `purpose`: closer,
    mend, shorten, translate:LANGUAGE or an instruction. `dry_run`: stop at the forecast, before anything is sent.
    `whole`: a workbook, a JSON object or a folder comes back as such, and not as CSV, a bare array or one file.
    `last_answer`: of a dialogue only that one is rewritten. `whole_row`: a translation has the questions and the system
    prompt too.
    `options`: answers, prompt_column, answer_column, prompt and answer, as in `refinery.init`.
    Raises UserError for a file that cannot be refined or written, before anything is paid for.
    """
    limit_spinning()
    progress, rows = progress or Progress(), str(Path(path))
    writer, grader = assign_keys(ModelOptions(model, model_url), JudgeOptions(judge, judge_url), "model")
    if documents.are_documents(rows, RowOptions(**options)):
        given = {"purpose": purpose, "fuse": fuse, "whole": whole, **options}
        given |= {"last-answer": last_answer, "whole-row": whole_row}
        if unused := [name for name, value in given.items() if value and value != "documents"]:
            raise UserError(f"{rows}: --{unused[0]} goes with rows, and these are documents to ask about; leave it out")
        return _ask_questions(rows, writer, grader, to, overrides, progress, dry_run=dry_run)
    if last_answer and whole_row:
        raise UserError("--last-answer rewrites one text of a row, and --whole-row all of them; leave one out")
    texts: RowTexts = "all" if whole_row else "last" if last_answer else "answers"
    target, whole = choose_target(rows, to, whole=whole)
    spec = write_refining_spec(
        rows,
        writer,
        grader,
        RowOptions(**options),
        overrides,
        fuse=fuse,
        log=progress.note,
        purpose=purpose,
        texts=texts,
    )
    assert spec.source is not None
    check_writable(spec.source)
    for name in unread_steps(spec):
        if message := describe_unchecked(spec, name, "delivered"):
            raise UserError(f"{spec._file}: {message}")
    forecast = forecast_requests(spec)
    for line in [*describe_forecast(spec, forecast), *_warn_of_unseen_answers(spec)]:
        progress.note(line)
    if dry_run:
        return PlannedFile(spec, forecast)
    take_up_edits(spec, progress.note)
    with unchanged(train_files(spec.source)[0]):  # answers find their rows by position
        store = run(spec, ["refine"], progress)
    return _write_refined(spec, store, target, whole=whole)


def renew_file(spec: Spec, store: Store) -> list[str]:
    """Write again the file of a spec that `refine` wrote and that has just run. Returns what to say."""
    rows, written = spec.source and spec.source.path, read_record(spec)
    are_documents = spec.source is not None and spec.source.layout == "passages"
    own = rows and (documents.name_questions(rows) if are_documents else name_spec(rows))
    if not (rows and own and spec._file) or spec._file.name != own.name or spec.matrix:
        return ["the file that `refinery refine` wrote is not renewed by this spec; use `refinery export`"]
    if are_documents:
        target = Path(written.path) if written else documents.choose_questions_file(rows, None)
        return documents.describe_questions(documents.save_questions(spec, store, target))[:1]
    if source_fingerprints(spec, store)[SOURCE] != store.called(SOURCE):  # answers find their rows by position
        raise changed_meanwhile(rows)
    target, whole = (Path(written.path), written.whole) if written else choose_target(rows, None, whole=False)
    refined = _write_refined(spec, store, target, whole=whole)
    return [f"wrote {refined.path}: {refined.counts.words()}", *(f"note: {note}" for note in refined.notes)]


def _write_refined(spec: Spec, store: Store, target: Path, *, whole: bool) -> RefinedFile:
    assert spec.source is not None
    point = choose_point(read_points(store, spec, ""))
    last = StepVersion("", store, point.steps, find_last_step([point]))
    joining = next((step for step in last.lineage if step["op"] == "join_turns"), None)
    ids: list[str] = []
    answers = _list_new_texts(store, history.named(point.steps, SOURCE), last.step, joining, ids)
    written = write_back(spec.source, answers, target, whole=whole)
    unreviewed, earlier = history.skip_review(last.step), read_record(spec)
    remember_file(spec, store, WrittenFile(path=str(target), whole=whole, source=spec.source, step=unreviewed, ids=ids))
    reasons, passing = _count_reasons(store, last.lineage)
    wants_new_words = any(getattr(step.params, "mere_copies", False) for step in spec.graph.values())
    partly = _count_partly_reworded(store, last.step) if wants_new_words else 0
    notes = {
        "of the refined rows are reworded in part, and keep a whole sentence of their reference": partly,
        "rewrites were checked by rules alone; --judge names a model that reads them": passing,
    }
    said = [f"{count:,} {note}" for note, count in notes.items() if count] + written.notes
    if earlier and Path(earlier.path).exists() and not Path(earlier.path).samefile(target):
        said.append(f"{earlier.path} is no longer renewed, nor read for edits; make them in {target}")
    counts = fate(store, last.step)
    counts = replace(counts, refined=counts.refined - written.unplaced, fell_back=counts.fell_back + written.unplaced)
    if joining:
        said[:0] = _describe_joining(store, joining)
    return RefinedFile(target, spec, counts, reasons, _choose_rows(store, last.lineage), said)


def _ask_questions(
    path: str,
    writer: ModelOptions,
    judge: JudgeOptions,
    to: Path | str | None,
    overrides: Sequence[str],
    progress: Progress,
    *,
    dry_run: bool,
) -> QuestionsFile | PlannedFile:
    target = documents.choose_questions_file(path, to)
    writer.check_url("model")
    judge.check_url("judge")
    spec = documents.write_questions_spec(path, writer.find_at_server("model"), judge, overrides, progress.note)
    forecast, lines = documents.forecast_questions(spec)
    for line in lines:
        progress.note(line)
    if dry_run:
        return PlannedFile(spec, forecast)
    written = documents.write_questions(spec, target, progress)
    if not written.pairs:
        cure = f"`{spec.command('view')}` shows them; take a stronger --model"
        raise UserError(f"{path}: {documents.describe_questions(written)[0]}; {cure}")
    return written


def _warn_of_unseen_answers(spec: Spec) -> Iterator[str]:
    for name, step in spec.graph.items():
        if step.op == "rewrite" and not re.search(r"\{\{[^}]*\b(?:answer|response)\b", step.params.prompt):  # type: ignore[attr-defined]
            yield f"warning: the prompt of {name} has no {{{{ answer }}}}, so the writer may not see the answers"


def _list_new_texts(store: Store, source: Row, step: Row, joining: Row | None, ids: list[str]) -> Iterator[NewTexts]:
    """Yield what is new in each of the source's rows, or None. `joining`: the step `join_turns`, if there is one. Adds
    to `ids` the readable rows that stay in the file."""
    for batch in batches(store.stream(source["fingerprint"])):
        wanted = [outcome.example_id for _, outcome in batch]
        found = store.picked("outcomes", "example_id", wanted, "step = ?", step["fingerprint"])
        removed = {row["example_id"] for row in found if row["reason"] == DROPPED}
        responses = {row["example_id"]: row["response"] for row in found if row["body"]}
        with_turns = [row["example_id"] for row in found if joining or row["reason"] in REASONS]
        delivered = read_examples(store, [step["fingerprint"]], with_turns)
        for _, outcome in batch:
            row = outcome.example
            if row is None:
                yield None
            elif row.id in removed:
                yield Removed()
            else:
                ids.append(row.id)
                yield _find_new_texts(row, responses.get(row.id, row.answer), delivered.get(row.id, row), joining)


def _find_new_texts(row: Example, response: str, delivered: Example, joining: Row | None) -> NewTexts:
    pairs = zip(row.prompt, delivered.prompt, strict=False)
    if turns := {index: new for index, (old, new) in enumerate(pairs) if new != old}:
        return NewTurns(turns, response, bool(joining and joining["params"]["all_or_none"]))
    return None if response == row.answer else response


def _describe_joining(store: Store, joining: Row) -> list[str]:
    texts = passed = 0
    for _, outcome in store.stream(joining["fingerprint"]):
        texts += outcome.scores.get("texts", 0)
        passed += outcome.scores.get("passed", 0)
    line = f"in the rows with several texts, {passed:,} of {texts:,} passed the checks; the reasons count single texts"
    return [line] if passed < texts else []


def _count_reasons(store: Store, steps: Sequence[Row]) -> tuple[dict[str, int], int]:
    """Return (rows by the reason for which they kept their answers, rows that passed on rules alone)."""
    reasons, rules_only = Counter[str](), 0
    for step in history.funnel(store, steps):
        for part in step.reasons:
            is_rejected = part["action"] in ("fell_back", "dropped") and part["reason"] not in (EARLIER, *PASSED_ON)
            if is_rejected or part["reason"] == "picked_reference":
                reasons[part["reason"]] += part["rows"]
            rules_only += part["rows"] * (part["reason"] == "rules_only")
    return dict(reasons.most_common()), rules_only


def _count_partly_reworded(store: Store, step: Row) -> int:
    """The writer may have copied the sentence, or a step has put it in the place of a doubtful one."""
    rows = (outcome.example for _, outcome in store.stream(step["fingerprint"]) if outcome.example)
    return sum(
        any(count_words(each) >= MIN_WORDS and each in row.response for each in split_sentences(row.answer))
        for row in rows
        if row.response != row.answer
    )


def _choose_rows(store: Store, steps: Sequence[Row]) -> list[RowToRead]:
    checking = [step for step in steps if step["op"] in ("faithfulness_filter", "fuse")]

    def list_outcomes() -> Iterator[Outcome]:
        return (outcome for step in checking for _, outcome in store.stream(step["fingerprint"]))

    passed = (each for each in list_outcomes() if each.example and _read_support(each))
    chosen: dict[str, RowToRead] = {}
    for outcome in heapq.nsmallest(CANDIDATES, passed, key=lambda each: _read_support(each) or (1.0, "")):
        last = _find_delivery(store, steps, outcome.example_id)
        if last and last.reason in REASONS:  # a person has read it
            continue
        if outcome.example and last and last.response == outcome.example.response != last.reference:
            texts = last.question or "", last.reference or "", last.response or ""
            chosen.setdefault(last.id, RowToRead(last.id, (_read_support(outcome) or (1.0, ""))[1], *texts, True))
        if len(chosen) == DELIVERED:
            break
    rejected = (
        each for each in list_outcomes() if each.action == "fell_back" and any(each.scores.get("doubts", ())[:1])
    )
    for outcome in heapq.nsmallest(
        REJECTED, rejected, key=lambda each: each.scores["doubts"][0]["change"] != "contradicted"
    ):
        way = history.way(store, steps, outcome.example_id)
        if way[-1].reason in REASONS:
            continue
        shown = next(each for each in way if each.is_rejected)
        texts = shown.question or "", shown.reference or "", shown.before or ""
        chosen[shown.id] = RowToRead(shown.id, str(Doubt(**outcome.scores["doubts"][0])), *texts, False)
    return list(chosen.values())


def _find_delivery(store: Store, steps: Sequence[Row], row_id: str) -> history.Shown | None:
    """Return a row at its last step. An earlier turn ends before `join_turns`, and counts if its dialogue takes it."""
    way = history.way(store, steps, row_id)
    if way[-1].reason != JOINED:
        return way[-1]
    dialogue = history.way(store, steps, way[-2].parents[0])[-1]
    return None if dialogue.action in ("fell_back", "dropped") else way[-2]


def _read_support(outcome: Outcome) -> tuple[float, str] | None:
    """Return how well a check supports the text that it passed, as a number to sort by and in words."""
    scores = outcome.scores
    if outcome.action == "fell_back" or "checked_by" not in scores:
        return None
    by, entailment = scores["checked_by"], scores["entailment"]
    if "winner" in scores:
        by, entailment = by[scores["winner"]], entailment[scores["winner"]]
    if entailment is not None:
        return entailment, f"its least supported sentence follows with probability {entailment:.2f}"
    return (0.0, "only rules have checked it") if by in ("rules", "kind") else (0.9, f"it passed the check by {by}")
