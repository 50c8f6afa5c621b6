"""Inspect a store: its funnel, its rows and their histories. Returns plain data for `refinery show` and reports.
Read-only, so it works during a run."""

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from refinery.errors import UserError, check_known
from refinery.records import ONLY_READ, PASSED_ON, REVIEW, Action, Example
from refinery.store.outcomes import ACTION, EARLIER, REASON, counted_as, outcome
from refinery.store.store import Row, Store

WRITERS = ("rewrite", "generate", "fuse")
"""Where these give a row up, their own text failed, and not the one that came in."""
ACTIONS: tuple[Action, ...] = ("kept", "changed", "fell_back", "dropped", "created")
ANCESTORS = 50
"""Maximum number of ancestors whose histories are shown with a created row's."""


@dataclass(frozen=True, slots=True)
class Funnel:
    """One step's row counts by outcome."""

    name: str
    op: str
    fingerprint: str
    upstream: list[str]
    """Fingerprints."""
    status: str
    """running or complete, as stored. Only the lock shows if a process is working on it (refinery/store/runs.py)."""
    actions: dict[str, int]
    reasons: list[Row]
    """Rows of (action, reason, transient, rows), largest count first, "ok" included."""

    @property
    def rows(self) -> int:
        return sum(self.actions.values())

    @property
    def retry(self) -> int:
        """Number of rows with a transient failure."""
        return sum(part["rows"] for part in self.reasons if part["transient"])


def latest(store: Store, names: Iterable[str] = ()) -> list[Row]:
    """Return the last run's step for each name, in dependency order; only those in `names`, if given. Of a matrix that
    is its last point: refinery/graph/points.py tells them apart."""
    wanted = set(names)
    return in_order(row for row in store.last_steps() if not wanted or row["name"] in wanted)


def in_order(steps: Iterable[Row]) -> list[Row]:
    """Sort steps so that each comes after those that it reads, and otherwise as given."""
    waiting = list(steps)
    there = {row["fingerprint"] for row in waiting}
    done: list[Row] = []
    while waiting:
        known = {row["fingerprint"] for row in done}
        ready = next((row for row in waiting if not (set(row["upstream"]) & there) - known), waiting[0])
        done.append(ready)
        waiting.remove(ready)
    return done


def list_lineage(store: Store, fingerprint: str) -> list[Row]:
    """Return a step and all that it reads, directly or not, in dependency order."""
    steps: dict[str, Row] = {}
    waiting = [fingerprint]
    while waiting:
        if (current := waiting.pop()) not in steps and (row := store.step(current)):
            steps[current] = row
            waiting += row["upstream"]
    return in_order(reversed(steps.values()))


def skip_review(step: Row) -> str:
    """Return a step's fingerprint; for a review, that of the step which it reads."""
    return str(step["upstream"][0] if step["op"] == REVIEW else step["fingerprint"])


def funnel(store: Store, steps: Sequence[Row]) -> list[Funnel]:
    """Count the outcomes of `steps`, as returned by `latest`."""
    sql = f"""SELECT step, {ACTION} AS action, {REASON} AS reason, transient, count(*) AS rows FROM outcomes o
              WHERE list_contains(?::VARCHAR[], step) AND reason <> '{ONLY_READ}' GROUP BY ALL ORDER BY 5 DESC, 2, 3"""
    parts = store.query(sql, [[step["fingerprint"] for step in steps]])
    found = []
    for step in steps:
        own = [{k: v for k, v in part.items() if k != "step"} for part in parts if part["step"] == step["fingerprint"]]
        actions: Counter[str] = Counter({action: 0 for action in ACTIONS})
        for part in own:
            actions[part["action"]] += part["rows"]
        about = (step["name"], step["op"], step["fingerprint"], list(step["upstream"]), step["status"])
        found.append(Funnel(*about, dict(actions), own))
    return found


# ---- rows


@dataclass(frozen=True, slots=True)
class Shown:
    """One row at one step."""

    step: str
    op: str
    id: str
    action: str
    reason: str
    transient: bool
    detail: str
    scores: dict[str, Any]
    question: str | None
    reference: str | None
    before: str | None
    """The input response; None for a row that this step created."""
    response: str | None
    """The response after the step; None if the row was dropped."""
    candidates: list[str]
    parents: list[str]

    @property
    def is_rejected(self) -> bool:
        """Whether this step rejected the text `before`."""
        return (
            self.action in ("fell_back", "dropped")
            and self.reason not in (EARLIER, *PASSED_ON)
            and self.op not in WRITERS
        )


@dataclass(frozen=True, slots=True)
class Wanted:
    """A filter on a step's rows; empty fields match everything."""

    action: str = ""
    reason: str = ""
    search: str = ""
    """Case-insensitive text to find in the row's question, reference or response at any step."""


def rows(store: Store, steps: Sequence[Row], name: str, wanted: Wanted, limit: int) -> tuple[int, list[Shown]]:
    """Return (number of matching rows, the first `limit` of them) for the named step, in its order."""
    return _rows(store, steps, name, wanted, limit, "true")


def _rows(
    store: Store, steps: Sequence[Row], name: str, wanted: Wanted, limit: int, also: str
) -> tuple[int, list[Shown]]:
    step = named(steps, name, f" in {store.path.name}")
    where, params = ["o.step = ?", also], [step["fingerprint"]]
    if wanted.action:
        check_known("action", wanted.action, ACTIONS)
        where.append(f"{ACTION} = ?")
        params.append(wanted.action)
    if wanted.reason:
        _check_reason(store, [step], wanted.reason)
        where.append(f"{REASON} = ?")
        params.append(wanted.reason)
    if wanted.search:
        where.append("list_contains(?::VARCHAR[], o.example_id)")
        params.append(_matching(store, steps, wanted.search))
    condition = " AND ".join(where)
    total = store.query(f"SELECT count(*) AS n FROM outcomes o WHERE {condition}", params)[0]["n"]
    sql = f"SELECT o.* FROM outcomes o WHERE {condition} ORDER BY o.position LIMIT ?"
    return total, shown(store, steps, store.query(sql, [*params, limit]))


def fates(store: Store, steps: Sequence[Row], wanted: Wanted, limit: int) -> tuple[int, list[Shown]]:
    """Like `rows`, over all steps: each row at its last step or, given an action or reason, at every match."""
    if wanted.reason:
        _check_reason(store, steps, wanted.reason)
    if wanted.action or wanted.reason:
        with_it = [f.name for f in funnel(store, steps) if any(p["reason"] == wanted.reason for p in f.reasons)]
        names = with_it if wanted.reason else [step["name"] for step in steps]
        also = "true" if wanted.reason else f"{REASON} <> '{EARLIER}'"  # a row is listed where it fell back
        found = [_rows(store, steps, name, wanted, limit, also) for name in names]
        return sum(n for n, _ in found), [row for _, some in found for row in some][:limit]
    order = [step["fingerprint"] for step in steps]
    ids = _matching(store, steps, wanted.search)
    last = "row_number() OVER (PARTITION BY o.example_id ORDER BY list_position(?::VARCHAR[], o.step) DESC) = 1"
    sql = f"""SELECT o.* FROM outcomes o
              WHERE list_contains(?::VARCHAR[], o.step) AND o.example_id IN (SELECT unnest(?::VARCHAR[]))
              QUALIFY {last} ORDER BY o.position LIMIT ?"""
    return len(ids), shown(store, steps, store.query(sql, [order, ids, order, limit]))


def history(store: Store, steps: Sequence[Row], prefix: str) -> list[Shown]:
    """Return the history of the one row whose id starts with `prefix`, preceded by those of its ancestors."""
    known = [step["fingerprint"] for step in steps]
    sql = """SELECT DISTINCT example_id FROM outcomes
             WHERE list_contains(?::VARCHAR[], step) AND starts_with(example_id, ?) ORDER BY example_id LIMIT 4"""
    found = [row["example_id"] for row in store.query(sql, [known, prefix])]
    if not found:
        raise UserError(f'no row whose id starts with "{prefix}" in {store.path.name}')
    if len(found) > 1 and prefix not in found:
        more = " ..." if len(found) > 3 else ""
        raise UserError(f'several rows start with "{prefix}": {", ".join(found[:3])}{more}; give more of the id')
    ids = [prefix if prefix in found else found[0]]
    shown: list[Shown] = []
    seen: set[str] = set()
    while ids and len(seen) < ANCESTORS:
        current = ids.pop(0)
        seen.add(current)
        own = way(store, steps, current)
        shown = own + shown
        parents = dict.fromkeys(parent for row in own for parent in row.parents)
        ids += [parent for parent in parents if parent not in seen and parent not in ids]
    return shown


def way(store: Store, steps: Sequence[Row], example_id: str) -> list[Shown]:
    """Return what each step did to the row with this id."""
    known = [step["fingerprint"] for step in steps]
    sql = """SELECT o.* FROM outcomes o WHERE o.example_id = ? AND list_contains(?::VARCHAR[], o.step)
             ORDER BY list_position(?::VARCHAR[], o.step)"""
    return shown(store, steps, store.query(sql, [example_id, known, known]))


def made_from(store: Store, steps: Sequence[Row], example_id: str) -> list[str]:
    """Return the ids of the rows created directly from this one."""
    sql = """SELECT DISTINCT o.example_id, o.position FROM outcomes o JOIN examples e USING (body)
             WHERE list_contains(?::VARCHAR[], o.step) AND list_contains(e.parents, ?) AND o.action = 'created'
             ORDER BY o.position"""
    found = store.query(sql, [[step["fingerprint"] for step in steps], example_id])
    return list(dict.fromkeys(row["example_id"] for row in found))


def named(steps: Sequence[Row], name: str, where: str = "") -> Row:
    """Return the step with this name. Raises UserError, listing the known names, if there is none."""
    by_name = {step["name"]: step for step in steps}
    check_known("step", name, by_name, where)
    return by_name[name]


def _check_reason(store: Store, steps: Sequence[Row], reason: str) -> None:
    known = sorted({part["reason"] for step in funnel(store, steps) for part in step.reasons})
    check_known("row with the reason", reason, known)


def _matching(store: Store, steps: Sequence[Row], text: str) -> list[str]:
    """Return the ids of the rows that contain `text` at any of the steps. Prompts are searched as raw JSON."""
    inside = json.dumps(text, ensure_ascii=False)[1:-1]
    sql = """SELECT DISTINCT o.example_id FROM outcomes o LEFT JOIN examples e USING (body)
             WHERE list_contains(?::VARCHAR[], o.step) AND (contains(lower(o.response), lower(?))
               OR contains(lower(e.answer), lower(?)) OR contains(lower(e.prompt::VARCHAR), lower(?)))"""
    known = [step["fingerprint"] for step in steps]
    return [row["example_id"] for row in store.query(sql, [known, text, text, inside])]


def shown(store: Store, steps: Sequence[Row], found: Sequence[Row]) -> list[Shown]:
    """Add the input texts to rows of `outcomes`; a dropped row has no other text to show."""
    by_print = {step["fingerprint"]: step for step in reversed(steps)}  # identical steps take the first name
    upstream = sorted({up for row in found for up in by_print[row["step"]]["upstream"]})
    ids = [row["example_id"] for row in found]
    came = (
        store.picked("outcomes", "example_id", ids, "list_contains(?::VARCHAR[], step)", upstream) if upstream else []
    )
    whole = store.with_examples([*found, *came])
    earlier: dict[tuple[str, str], Example] = {}
    for row in whole[len(found) :]:
        if (example := outcome(row).example) is not None:
            earlier[row["step"], row["example_id"]] = example
    return [_view(by_print[row["step"]], row, earlier) for row in whole[: len(found)]]


def _view(step: Row, row: Row, earlier: dict[tuple[str, str], Example]) -> Shown:
    result = outcome(row)
    came = next((earlier[up, row["example_id"]] for up in step["upstream"] if (up, row["example_id"]) in earlier), None)
    example = result.example or came
    action, reason = counted_as(result)
    return Shown(
        step=step["name"],
        op=step["op"],
        id=result.example_id,
        action=action,
        reason=reason,
        transient=result.transient,
        detail=result.detail,
        scores=result.scores,
        question=example.question if example else None,
        reference=example.answer if example else None,
        before=came.response if came else None,
        response=result.example.response if result.example else None,
        candidates=list(result.example.candidates) if result.example else [],
        parents=list(result.example.parents) if result.example else [],
    )


# ---- a few rows of each outcome

ROWS_SHOWN = 3
"""Refined rows in the sample. It also has one row per reason for falling back or being dropped."""


@dataclass(frozen=True)
class RowShown:
    """One row, from its question to the response that the methods train on."""

    id: str
    question: str
    answer: str
    rejected: str
    """The text that a step rejected, if any."""
    response: str
    what: str
    """The outcome in words: "refined", "fell back at close: below_threshold"."""
    scores: dict[str, Any]
    """Step name to the scores behind its decision."""


def sample_rows(store: Store, steps: Sequence[Row]) -> list[RowShown]:
    """Sample the refined output rows of the last of `steps`, plus rows for each reason for falling back or being
    dropped along the way. Rows are picked by the digest of their ids."""
    names = {step["fingerprint"]: step["name"] for step in steps}
    sql = """SELECT example_id, step, action, reason FROM outcomes
             WHERE list_contains(?::VARCHAR[], step) AND reason <> 'fell_back_earlier'
               AND (action IN ('fell_back', 'dropped') OR (step = ? AND NOT fell_back))
             ORDER BY md5(example_id), example_id"""
    chosen: dict[str, list[str]] = {}
    for row in store.query(sql, [list(names), steps[-1]["fingerprint"]]):
        verb = {"dropped": "dropped", "fell_back": "fell back"}.get(row["action"])
        what = f"{verb} at {names[row['step']]}: {row['reason']}" if verb else "refined"
        if len(own := chosen.setdefault(what, [])) < (1 if verb else ROWS_SHOWN):
            own.append(row["example_id"])
    ordered = sorted(chosen.items(), key=lambda pair: (pair[0] != "refined", pair[0]))
    return [shown for what, ids in ordered for i in ids if (shown := _row_shown(store, steps, i, what)) is not None]


def _row_shown(store: Store, steps: Sequence[Row], example_id: str, what: str) -> RowShown | None:
    seen = way(store, steps, example_id)
    known = next((each for each in seen if each.question is not None), None)
    if known is None:
        return None
    answer = known.reference or ""
    given_up = [each.before for each in seen if each.is_rejected]
    rejected = next((text for text in reversed(given_up) if text and text != answer), "")
    scores = {each.step: each.scores for each in seen if each.scores}
    return RowShown(example_id, known.question or "", answer, rejected, seen[-1].response or "", what, scores)


def list_dropped(store: Store, steps: Sequence[Row], ids: Iterable[str]) -> set[str]:
    """Return those of the ids that one of the steps dropped, or that a person has edited."""
    sql = """SELECT example_id FROM outcomes WHERE (action = 'dropped' OR reason = 'edited')
             AND list_contains(?::VARCHAR[], step) AND list_contains(?::VARCHAR[], example_id)"""
    return {row["example_id"] for row in store.query(sql, [[step["fingerprint"] for step in steps], list(ids)])}
