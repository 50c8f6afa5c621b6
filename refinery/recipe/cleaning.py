"""The steps that cure the faults of a file's training rows, and the words for both."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from refinery.checks.worked.equations import CALCULATOR_NOTE
from refinery.data.sources import locate_rows
from refinery.recipe import faults
from refinery.recipe.faults import Fault, FaultKind
from refinery.recipe.outline import Block, Entry
from refinery.recipe.rows import Rows

MAX_LISTED = 1000
"""Ids that a query names."""
_TEXT = "question || chr(10) || answer"


def _quote(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _match_unless(pattern: str, excuse: str) -> str:
    return f"regexp_matches({_TEXT}, {_quote(pattern)}) AND NOT regexp_matches({_TEXT}, {_quote(excuse)})"


def _drop_where(table: str, condition: str) -> dict[str, Any]:
    return {"op": "sql", "query": f"SELECT * FROM {table} WHERE NOT ({condition})"}


def _strip_tokens(fault: Fault, table: str) -> dict[str, Any]:
    edits = ", ".join(
        f"if(has_token, trim(regexp_replace({column}, token, '', 'g'), ' ' || chr(10)), {column}) AS {column}"
        for column in ("question", "answer")
    )
    has_token = f"regexp_matches({_TEXT}, token) AND NOT regexp_matches({_TEXT}, {_quote(faults.STRUCK_OUT)})"
    tokens = f"(SELECT id, question, answer, {_quote(faults.SPECIAL_TOKEN)} AS token FROM {table})"
    edited = f"(SELECT id, {edits} FROM (SELECT *, {has_token} AS has_token FROM {tokens}))"
    return _drop_where(edited, "question = '' OR answer = ''")


def write_stripping(table: str, column: str = "answer") -> dict[str, Any]:
    """Return the step that removes calculator notes."""
    stripped = f"regexp_replace({column}, {_quote(CALCULATOR_NOTE)}, '', 'g')"
    return {"op": "sql", "query": f"SELECT * REPLACE ({stripped} AS {column}) FROM {table}"}


def _drop_slots(fault: Fault, table: str) -> dict[str, Any]:
    return _drop_where(table, _match_unless(faults.SLOT, faults.CODE))


def _trim_answers(fault: Fault, table: str) -> dict[str, Any]:
    is_cut = f"length(answer) >= {faults.MIN_CUT_CHARACTERS} AND regexp_matches(answer, {_quote(fault.pattern)})"
    return _drop_where(
        f"(SELECT id, if({is_cut}, whole_sentences(answer), answer) AS answer FROM {table})", "answer = ''"
    )


def _drop_listed(fault: Fault, table: str) -> dict[str, Any]:
    return _drop_where(table, f"id IN ({', '.join(_quote(row.id) for row in fault.rows if row.split == 'train')})")


def _drop_copies(fault: Fault, table: str) -> dict[str, Any]:
    return {"op": "deduplicate", "of": "{{ question }} → {{ answer }}", "min_cosine": None}


@dataclass(frozen=True)
class Cure:
    finding: str
    step: str
    effect: str
    write_step: Callable[[Fault, str], dict[str, Any]]
    drops: bool = True
    is_default: bool = False
    """The others may undo what was meant."""


CURES: dict[FaultKind, Cure] = {
    "copies": Cure("are copies of earlier ones", "deduplicated", "leaves them out", _drop_copies, is_default=True),
    "conflicts": Cure("conflict with an earlier answer to their question", "agreed", "keeps that one", _drop_listed),
    "leaks": Cure(
        "are trained on and give a test row away", "unleaked", "leaves them out", _drop_listed, is_default=True
    ),
    "slots": Cure("have an unfilled template slot", "filled", "leaves them out", _drop_slots),
    "special_tokens": Cure("hold a model's special tokens", "untagged", "removes those", _strip_tokens, drops=False),
    "calculator_notes": Cure(
        "have calculator notes", "unnoted", "removes those", lambda _, table: write_stripping(table), drops=False
    ),
    "cut_off": Cure("have an answer that was cut off", "finished", "keeps whole sentences", _trim_answers, drops=False),
}


@dataclass(frozen=True)
class Cleaning:
    possible: list[Fault]
    """The faults that a step can cure."""
    applied: list[Fault]
    dropped: int
    """Training rows that the applied steps are known to leave out."""

    @property
    def last_step(self) -> str:
        return CURES[self.applied[-1].kind].step if self.applied else "source"


def decide_cleaning(rows: Rows, wanted: bool | None) -> Cleaning:
    """`wanted`: --clean or --no-clean."""
    possible = [fault for fault in rows.faults if _can_cure(fault, rows)]
    applied = [fault for fault in possible if (_is_cured_by_default(fault, rows) if wanted is None else wanted)]
    dropped = {row.id for fault in applied if CURES[fault.kind].drops for row in fault.rows if row.split == "train"}
    return Cleaning(possible, applied, len(dropped))


def _is_cured_by_default(fault: Fault, rows: Rows) -> bool:
    """Where facts are to be known, a test asks for trained ones on purpose."""
    return CURES[fault.kind].is_default and not (fault.kind == "leaks" and rows.aim.has_facts)


def _can_cure(fault: Fault, rows: Rows) -> bool:
    """Steps see the training rows alone."""
    cure, trained = CURES[fault.kind], sum(row.split == "train" for row in fault.rows)
    leaves_none = cure.drops and trained >= rows.count_in("train")
    lists_too_many = cure.write_step is _drop_listed and trained > MAX_LISTED
    return trained > 0 and not (leaves_none or lists_too_many)


def outline_cleaning(cleaning: Cleaning) -> Block:
    """Steps that are off stand in the spec as comments."""
    graph, table = Block(), "source"
    for fault in cleaning.possible:
        cure, is_on = CURES[fault.kind], fault in cleaning.applied
        step = cure.write_step(fault, table)
        how = "" if is_on else f" To use it, uncomment it and name it wherever rows are read from {table}."
        comment = f"{len(fault.rows):,} rows {cure.finding}; this {cure.effect}.{how}"
        graph[cure.step] = Entry({"op": step["op"], "from": table, **step}, comment, is_on)
        table = cure.step if is_on else table
    return Block(graph=graph) if graph else Block()


@dataclass(frozen=True)
class FaultSummary:
    kind: FaultKind
    rows: int
    total: int
    place: str
    """The file and line of the first one."""
    example: str


def summarise_faults(rows: Rows) -> list[FaultSummary]:
    places = locate_rows(rows.source, {fault.rows[0].number for fault in rows.faults})
    return [
        FaultSummary(fault.kind, len(fault.rows), fault.total, places[fault.rows[0].number], fault.rows[0].excerpt)
        for fault in rows.faults
    ]


def describe_faults(rows: Rows, cleaning: Cleaning) -> Iterator[str]:
    cures = {fault.kind: f"--clean {CURES[fault.kind].effect}" for fault in cleaning.possible}
    cures |= {fault.kind: f"training {CURES[fault.kind].effect}" for fault in cleaning.applied}
    for each in summarise_faults(rows):
        finding = f"{each.rows:,} of {each.total:,} rows {CURES[each.kind].finding}, such as {each.example!r}"
        yield f"warning: {each.place}: {finding}; {cures.get(each.kind, 'mend them in the file')}"
