"""Pages through one step's rows, however many: the database engine filters, counts and sorts them."""

import difflib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from typing import Any

from refinery.checks.faithfulness import Doubt
from refinery.diagnostics._verdicts import read_doubt
from refinery.errors import UserError
from refinery.records import ONLY_READ, PASSED_ON
from refinery.store import costs, history
from refinery.store.history import Shown, named
from refinery.store.outcomes import ACTION, REASON, outcome
from refinery.store.store import Row, Store
from refinery.text.words import find_pieces
from reports.blocks import clean, shorten
from reports.scores import describe_scores

PAGE = 50
"""Rows that are sent at a time."""
GLIMPSE = 220
"""Maximum characters of a text in a list."""
TEXT = 20_000
"""Maximum characters of a text in the full view."""
ID = 6
"""A search text of at least this length also matches id prefixes."""
SAMPLED = 20_000
"""How many evenly spaced rows are sampled to find out which scores a step recorded."""
BINS = 40
ORIGIN = ("file", "heading", "support", "passage")
BEHIND = 5
"""Maximum training rows shown with a lost item."""
_PATH = re.compile(r'\$(\."(?:[^"\\]|\\.)*"|\[\*\])+')
COSTS = {"cost": "cost", "gain": "what it gained", "loss": "nats before training"}
"""Labels of the columns of the table `costs`, which act as scores at every step. Their path is "cost CHECKPOINT"."""


@dataclass(frozen=True)
class Bound:
    """A filter on a score. A list of scores, such as those of several candidates, matches if any element does."""

    path: str
    """The score's JSON path, as returned by `scores`."""
    low: float | None = None
    high: float | None = None
    text: str | None = None

    @classmethod
    def of(cls, given: Mapping[str, Any]) -> Bound:
        low, high = (None if given.get(end) is None else float(given[end]) for end in ("low", "high"))
        return cls(str(given["path"]), low, high, None if given.get("text") is None else str(given["text"]))

    def sql(self) -> tuple[str, list[Any]]:
        low, high = ("-inf" if self.low is None else self.low), ("inf" if self.high is None else self.high)
        column, _, checkpoint = self.path.partition(" ")
        if column in COSTS:
            inside = f"checkpoint = ? AND {column} BETWEEN ?::DOUBLE AND ?::DOUBLE"
            return f"example_id IN (SELECT example_id FROM costs WHERE {inside})", [checkpoint, low, high]
        scores = _Scores.at(self.path)
        if self.text is not None:
            return f"list_contains({scores.texts}, ?)", [*scores.given, self.text]
        inside = f"[x FOR x IN {scores.numbers} IF x BETWEEN ?::DOUBLE AND ?::DOUBLE]"
        return f"len({inside}) > 0", [*scores.given, low, high]


@dataclass(frozen=True)
class _Scores:
    """All scores of a row at one path, in SQL."""

    texts: str
    """A SQL expression for the list of scores."""
    given: list[str]
    """The query parameters of `texts` or of `rows`, which follows it in the query."""
    rows: str = "outcomes o"
    """The table expression that `texts` is selected from."""

    @property
    def numbers(self) -> str:
        return f"TRY_CAST({self.texts} AS DOUBLE[])"

    @classmethod
    def at(cls, path: str) -> _Scores:
        column, _, checkpoint = path.partition(" ")
        if column in COSTS:
            known = f"SELECT example_id, max({column}) AS known FROM costs WHERE checkpoint = ? GROUP BY example_id"
            return cls("[known]", [checkpoint], f"outcomes o LEFT JOIN ({known}) USING (example_id)")
        if not _PATH.fullmatch(path):
            raise UserError(f"no score has the path {path}")
        return cls("json_extract_string(scores, ?)" if "[*]" in path else "[json_extract_string(scores, ?)]", [path])


@dataclass(frozen=True)
class Wanted:
    """A query for a step's rows; empty fields do not filter."""

    step: str
    action: str = ""
    reason: str = ""
    search: str = ""
    """Text to find in the question, the reference, or the step's input or output response; or an id prefix."""
    bounds: Sequence[Bound] = ()
    order: str = ""
    """Path of a score; empty for the order of the step."""
    down: bool = False
    """The highest first."""
    first: int = 0
    around: str = ""
    """A row's id: if the query has it, the page is the one that holds it."""

    @classmethod
    def of(cls, asked: Mapping[str, str]) -> Wanted:
        """Parse URL query parameters."""
        try:
            bounds = [Bound.of(each) for each in json.loads(asked.get("bounds") or "[]")]
            texts = {name: asked.get(name, "") for name in ("step", "action", "reason", "search", "order", "around")}
            return cls(**texts, bounds=bounds, down="down" in asked, first=max(0, int(asked.get("first") or 0)))
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise UserError(f"not a filter: {error}") from None


def page(store: Store, steps: Sequence[Row], wanted: Wanted) -> dict[str, Any]:
    """Return {total, first, rows}: PAGE rows starting at `first`, with shortened texts and their sort `value`."""
    step = named(steps, wanted.step)
    where, params = _where(step, wanted)
    scores = _Scores.at(wanted.order) if wanted.order else _Scores("[NULL]", [])
    value = f"list_{'max' if wanted.down else 'min'}({scores.numbers})"
    order = f"value {'DESC' if wanted.down else 'ASC'} NULLS LAST, position"
    first = wanted.first
    if wanted.around:
        sql = f"""SELECT row_number() OVER (ORDER BY {order}) - 1 AS place
                  FROM (SELECT example_id, position, {value} AS value FROM {scores.rows} WHERE {where})
                  QUALIFY example_id = ?"""
        for found_at in store.query(sql, [*scores.given, *params, wanted.around]):
            first = found_at["place"] // PAGE * PAGE
    sql = f"""WITH found AS MATERIALIZED (SELECT position, {value} AS value FROM {scores.rows} WHERE {where})
              SELECT (SELECT count(*) FROM found) AS total, position, value FROM found
              ORDER BY {order} LIMIT {PAGE} OFFSET ?"""
    places = store.query(sql, [*scores.given, *params, first])
    if not places:
        sql = f"SELECT count(*) AS n FROM outcomes o WHERE {where}"
        total = store.query(sql, params)[0]["n"] if first else 0
        return {"total": total, "first": first, "rows": []}
    at = {row["position"]: row["value"] for row in places}
    sql = """SELECT * FROM outcomes WHERE step = ? AND position BETWEEN ? AND ?
             AND position IN (SELECT unnest(?::BIGINT[])) ORDER BY position"""
    found = store.query(sql, [step["fingerprint"], min(at), max(at), list(at)])
    positions = list(at)
    ordered = sorted(found, key=lambda row: positions.index(row["position"]))
    shown = history.shown(store, [step, *steps], ordered)
    rows = [{**_glimpse(one), "value": at[row["position"]]} for one, row in zip(shown, ordered, strict=True)]
    return {"total": places[0]["total"], "first": first, "rows": rows}


def list_ids(store: Store, steps: Sequence[Row], wanted: Wanted) -> set[str]:
    """Return all rows that the query shows."""
    where, params = _where(named(steps, wanted.step), wanted)
    return {row["example_id"] for row in store.query(f"SELECT example_id FROM outcomes o WHERE {where}", params)}


def find_page(ids: Sequence[str], asked: Mapping[str, str]) -> int:
    """Return where the page begins that was asked for, as `page` does."""
    wanted = Wanted.of(asked)
    return ids.index(wanted.around) // PAGE * PAGE if wanted.around in ids else wanted.first


def _where(step: Row, wanted: Wanted) -> tuple[str, list[Any]]:
    conditions, params = ["step = ?", "o.reason <> ?"], [step["fingerprint"], ONLY_READ]
    for column, value in ((ACTION, wanted.action), (REASON, wanted.reason)):
        if value:
            conditions.append(f"{column} = ?")
            params.append(value)
    for bound in wanted.bounds:
        sql, given = bound.sql()
        conditions.append(sql)
        params += given
    if text := wanted.search.lower():
        conditions.append(_SEARCH)
        inside = json.dumps(text, ensure_ascii=False)[1:-1]  # prompts are searched in their JSON encoding
        begins = text if len(text) >= ID else "-"
        params += [[step["fingerprint"], *step["upstream"]], text, begins, text, inside]
    return " AND ".join(conditions), params


_SEARCH = """example_id IN (
    SELECT example_id FROM outcomes WHERE list_contains(?::VARCHAR[], step) AND (
        contains(lower(response), ?) OR starts_with(example_id, ?) OR body IN (
            SELECT body FROM examples WHERE contains(lower(answer), ?) OR contains(lower(prompt::VARCHAR), ?)
        )
    )
)"""


def _glimpse(row: Shown) -> dict[str, Any]:
    text = row.response if row.response is not None else row.before
    short = {"question": row.question or "", "text": text or ""}
    plain = {name: getattr(row, name) for name in ("id", "reason", "transient")} | {"action": _name_action(row)}
    return plain | {name: clean(shorten(text, GLIMPSE)[0]) for name, text in short.items()}


def _name_action(row: Shown) -> str:
    """A passage that gave way to its questions is not shown as lost."""
    return "passed_on" if row.action == "dropped" and row.reason in PASSED_ON else row.action


def behind(store: Store, steps: Sequence[Row], checkpoint: str, benchmark: str, item: str) -> list[dict[str, Any]]:
    """Return {id, step, likeness, question, text} of the training rows that resemble a lost item, closest first."""
    found = costs.behind(store, checkpoint, benchmark, item, BEHIND)
    if not found or (step := store.step(found[0]["step"])) is None:
        return []
    step = next((each for each in steps if each["fingerprint"] == step["fingerprint"]), step)
    ids = [row["example_id"] for row in found]
    seen = store.picked("outcomes", "example_id", ids, "step = ?", step["fingerprint"])
    shown = {one.id: one for one in history.shown(store, [step], seen)}
    return [{**_glimpse(shown[row["example_id"]]), "step": step["name"], "likeness": row["likeness"]} for row in found]


# ---- scores


def scores(store: Store, steps: Sequence[Row], name: str) -> list[dict[str, str]]:
    """Return {path, name, kind} for every score and cost column of the step's rows; `kind` is number or text."""
    step = named(steps, name)["fingerprint"]
    (row,) = store.query(_STRUCTURE, [step, step])
    found = [
        {"path": f"${path}", "name": words.strip("."), "kind": kind} for path, words, kind in _leaves(row["found"])
    ]
    return found + [
        {
            "path": f"{column} {each['checkpoint']}",
            "name": f"{words}, {each['method']} seed {each['seed']}",
            "kind": "number",
        }
        for each in costs.attributed(store, step)
        for column, words in COSTS.items()
    ]


_STRUCTURE = f"""
    SELECT json_group_structure(scores) AS found FROM outcomes WHERE step = ?
    AND position % (SELECT greatest(1, count(*) // {SAMPLED}) FROM outcomes WHERE step = ?) = 0
"""


def _leaves(found: Any, path: str = "", words: str = "") -> Iterator[tuple[str, str, str]]:
    """Yield (path, name, kind) for each leaf of the engine's JSON structure: type names nested in objects and lists."""
    if isinstance(found, dict):
        for key, inner in found.items():
            yield from _leaves(inner, f"{path}.{json.dumps(key, ensure_ascii=False)}", f"{words}.{key}")
    elif isinstance(found, list):
        yield from _leaves(found[0], f"{path}[*]", words)
    elif found in ("VARCHAR", "BOOLEAN"):
        yield path, words, "text"
    elif found not in (None, "NULL", "JSON"):
        yield path, words, "number"


def distribution(store: Store, steps: Sequence[Row], name: str, path: str, kind: str) -> dict[str, Any]:
    """Return {low, high, bins} for numbers (equal-width bins), or {values} as [text, rows] pairs for texts."""
    scores = _Scores.at(path)
    params = [*scores.given, named(steps, name)["fingerprint"]]
    if kind == "text":
        sql = f"""SELECT value, count(*) AS n FROM (SELECT unnest({scores.texts}) AS value FROM outcomes WHERE step = ?)
                  WHERE value IS NOT NULL GROUP BY value ORDER BY n DESC, value LIMIT {BINS}"""
        return {"values": [[clean(row["value"]), row["n"]] for row in store.query(sql, params)]}
    sql = f"""WITH found AS MATERIALIZED (SELECT unnest({scores.numbers}) AS value FROM {scores.rows} WHERE step = ?),
                   ends AS (SELECT min(value) AS low, max(value) AS high FROM found)
              SELECT low, high, least({BINS - 1}, floor({BINS} * (value - low) / (high - low)))::INT AS bin,
                     count(*) AS n
              FROM found, ends WHERE value IS NOT NULL GROUP BY ALL"""
    bins = [0] * BINS
    low = high = None
    for row in store.query(sql, params):
        low, high = row["low"], row["high"]
        bins[row["bin"] or 0] += row["n"]
    return {"low": low, "high": high, "bins": bins}


# ---- one row


@dataclass(frozen=True)
class Beside:
    """A diff of two texts. Each is a list of parts: [whether only this side has it, text]."""

    raw: list[tuple[bool, str]] = field(default_factory=list)
    refined: list[tuple[bool, str]] = field(default_factory=list)


def row(store: Store, steps: Sequence[Row], example_id: str, at: str = "") -> dict[str, Any]:
    """Return a row's full history through the graph, preceded by its ancestors', and the rows made from it. Of an
    ancestor, the steps that only passed it on are left out.

    `beside` diffs the reference against the response at the step `at` (default: the last), or against the rejected text
    if the row fell back or was dropped there.
    """
    ways = history.history(store, steps, example_id)
    last = ways[-1].id
    own = [one for one in ways if one.id == last]
    here = next((one for one in own if one.step == at), own[-1])
    given_up = here.is_rejected
    refined = here.before if given_up else here.response
    made = history.made_from(store, steps, last)
    begun = {one.id: one for one in reversed(ways)}
    shortened = [one for one in ways if one.id == last or one is begun[one.id] or one.action != "kept"]
    return {
        "id": last,
        "at": here.step,
        "given_up": given_up,
        "beside": marked(whole(here.reference), whole(refined)),
        "doubt": word_doubt(read_doubt(store, named(steps, here.step)["fingerprint"], own[: own.index(here) + 1])),
        "origin": _read_origin(store, steps, own),
        "ways": [_plain(one) for one in shortened],
        "made": made[:PAGE],
        "made_in_all": len(made),
        "costs": [_readable(each) for each in costs.of_rows(store, [last]).get(last, [])],
    }


def _read_origin(store: Store, steps: Sequence[Row], own: Sequence[Shown]) -> dict[str, str] | None:
    """Return where in a document a row comes from. `own`: its way. The step that drops a row scores its support."""
    last = next((one for one in reversed(own) if one.response is not None), None)
    stored = (
        store.picked("outcomes", "example_id", [last.id], "step = ?", named(steps, last.step)["fingerprint"])
        if last
        else []
    )
    columns = next((example.meta for each in store.with_examples(stored) if (example := outcome(each).example)), {})
    if not {"file", "heading"} <= set(columns):
        return None
    support = columns.get("support") or own[-1].scores.get("support") or ""
    return {name: whole(str(text)) for name, text in {**columns, "support": support}.items() if name in ORIGIN}


def word_doubt(doubt: Doubt | None) -> dict[str, Any] | None:
    if doubt is None:
        return None
    return {"label": clean(doubt.label), "sentence": whole(doubt.sentence), "in_reference": doubt.change == "dropped"}


def _readable(cost: Row) -> Row:
    near = [{**each, **{name: whole(each[name]) for name in costs.TEXTS}} for each in cost["near"]]
    return {**cost, "near": near}


def _plain(one: Shown) -> dict[str, Any]:
    found = asdict(one)
    texts = {name: None if found[name] is None else whole(found[name]) for name in TEXTS}
    about = {"action": _name_action(one), "is_rejected": one.is_rejected, "other": one.scores.get("other")}
    words = [whole(each) for each in describe_scores({k: v for k, v in one.scores.items() if k != "other"})]
    return {**found, **texts, **about, "words": words, "candidates": [whole(text) for text in one.candidates]}


TEXTS = ("question", "reference", "before", "response", "detail")


def whole(text: str | None) -> str:
    """Prepare a text for display: mask reordering characters; truncate it if very long, and say by how much."""
    short, left = shorten(clean(text or ""), TEXT)
    return f"{short} [{left:,} more characters]" if left else short


def _cut_words(text: str) -> list[str]:
    """Each word or mark with the white space after it."""
    cuts = dict.fromkeys([0, *(piece.start() for piece in find_pieces(text)), len(text)])
    return [text[start:end] for start, end in pairwise(cuts)]


def marked(raw: str, refined: str) -> Beside:
    """Diff two texts word by word, ignoring whitespace."""
    words = [_cut_words(text) for text in (raw, refined)]
    before, after = ([word.strip() for word in side] for side in words)
    matcher = difflib.SequenceMatcher(None, before, after)
    found = Beside()
    for kind, a, b, c, d in matcher.get_opcodes():
        for side, own, start, end in ((found.raw, words[0], a, b), (found.refined, words[1], c, d)):
            text = "".join(own[start:end])
            seen = text if kind == "equal" else text.rstrip()
            side += [(kind != "equal", seen)] if seen else []
            side += [(False, text[len(seen) :])] if text[len(seen) :] else []
    return found
