"""`refinery.refine`, `diagnose` and `view`: the commands of these names, for rows in a file or in memory."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from os import PathLike
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.graph.points import choose_point, read_points
from refinery.pipeline.diagnose import Diagnosis, Measured, headline_pair
from refinery.pipeline.progress import to_stderr
from refinery.pipeline.stored_spec import resolve_run
from refinery.pipeline.view import Page, seen
from refinery.recipe.cleaning import FaultSummary, summarise_faults
from refinery.recipe.describe import describe_file
from refinery.recipe.given_rows import GivenRows, holds_rows, provide_file, provide_optional_file
from refinery.recipe.options import RowOptions
from refinery.recipe.refine.documents import QuestionsFile
from refinery.recipe.refine.refine_file import PlannedFile, RefinedFile, refine_file
from refinery.recipe.refine.two_files import STEP, pair_files, store_files
from refinery.recipe.rows import survey_rows
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports.data import RAW
from reports.view.server import Views


@dataclass(frozen=True)
class FileDiagnosis:
    rows: int
    answers: str
    """Their kind."""
    left_out: dict[str, int]
    """Rows that cannot be read, by reason."""
    faults: list[FaultSummary] | None
    """None for pairs and documents, in which none are looked for."""
    lines: list[str]

    def __str__(self) -> str:
        return "\n".join(self.lines)


def refine(rows: GivenRows, model: str, **options: Any) -> RefinedFile | QuestionsFile | PlannedFile:
    """Have `model` reword the answers of a file, a data frame or a `datasets.Dataset`, and write the rows again with
    the rewrites that pass the checks. `options`: those of `refinery refine`, such as `purpose` or `to`. The result has
    the `path` of the new file, and its `spec`; with `dry_run`, the `spec` and a `forecast`. The same call resumes after
    any stop. Of documents it writes checked questions; that result also has their `pairs`, `gaps` and `conflicts`."""
    return refine_file(provide_file(rows), model, **options)


def diagnose(what: GivenRows, after: GivenRows | None = None, **options: Any) -> FileDiagnosis | Measured:
    """Say what is wrong with the rows of a file, a data frame or a `datasets.Dataset`. With `after`, measure how its
    answers differ from those to the same questions in `what`. For a run (its spec, store or folder), measure that
    between the references and the refined answers. `options`: those of `refinery diagnose` on columns, `test`,
    `entailment` and `by`; for a run `steps`, `point`, `entailment` and `by`."""
    if after is not None:
        entailment, by = options.pop("entailment", True), options.pop("by", "")
        files = pair_files(provide_file(what), provide_file(after), **options)
        with files.opened() as work:
            measured = _measure(work, (RAW, STEP), by, entailment=entailment is not False)
        return files.word(measured)
    if isinstance(what, Store | Spec) or (isinstance(what, str | PathLike) and not holds_rows(Path(what))):
        return _diagnose_run(what, **options)
    return diagnose_rows(what, **options)


def diagnose_rows(given: GivenRows, *, test: GivenRows | None = None, **options: Any) -> FileDiagnosis:
    texts = {name: str(value) for name, value in options.items() if value is not None}
    rows = survey_rows(provide_file(given), RowOptions(test=provide_optional_file(test), **texts))
    faults = summarise_faults(rows) if rows.purpose == "answers" else None
    return FileDiagnosis(rows.count, rows.kind, dict(rows.scan.bad), faults, describe_file(rows))


def _diagnose_run(
    run: Any,
    *,
    steps: tuple[str, str] | None = None,
    point: str = "",
    entailment: bool | None = None,
    by: str = "",
    **others: Any,
) -> Measured:
    if others:
        raise UserError(
            f"diagnose: `{next(iter(others))}` does not go with a run; it takes steps, point, entailment and by"
        )
    reader, spec = resolve_run(run)
    chosen = choose_point(read_points(reader, spec, point))
    work = Diagnosis(Store(reader.path), chosen.spec, {row["name"]: row for row in chosen.steps})
    return _measure(work, headline_pair(work.pairs(steps)), by, entailment=entailment)


def _measure(work: Diagnosis, pair: tuple[str, str], by: str, *, entailment: bool | None) -> Measured:
    groupings = work.group(*pair, by)  # first, since it refuses an unknown column
    return replace(work.compare(*pair, entailment=entailment), groupings=groupings)


def view(*what: Store | Spec | Path | str, port: int = 0) -> Page:
    """Serve a page for browsing and reviewing the rows of one or several runs, or of two files of rows with answers to
    the same questions. It works during a run, and accepts connections only from this machine."""
    return Page(Views([seen(each) for each in store_given_files(what)], port, framed=True))


def store_given_files(what: Sequence[Any], **options: Any) -> Sequence[Any]:
    """Return the spec of two files of rows in their place; runs stay as they are."""
    files = [each for each in what if isinstance(each, str | PathLike) and holds_rows(Path(each))]
    if not files and not options:
        return what
    if not len(files) == len(what) == 2:
        cure = "name two, before and after: refinery view BEFORE AFTER"
        raise UserError(f"{(files or what)[0]}: files of rows are viewed in pairs; {cure}")
    return [store_files(str(files[0]), str(files[1]), to_stderr, **options)]
