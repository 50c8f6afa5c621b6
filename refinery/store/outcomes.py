"""Storage of steps and their row outcomes."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from refinery.errors import UserError, did_you_mean
from refinery.records import Example, Outcome, digest, json_bytes
from refinery.store.database import Database, Part, Row, only
from refinery.store.migrations import now

BATCH = 2000
"""Rows per write."""
READ_PAGE = 4000
"""Rows with texts per read: opening a store of millions of rows takes longer than reading a thousand."""
PAGE_TEXT = 256_000_000
"""Approximate characters per write or read, so long rows such as reasoning traces get smaller pages. Do not lower it:
DuckDB decompresses 2,048 rows on each read and recompresses its last row group on each write."""
FIRST_PAGE = 250
"""Rows in the first page, read before their length is known."""
SPANS = 50
"""Pages whose texts are located by one query."""

EARLIER = "fell_back_earlier"
"""The reason of a row that had fallen back before it reached the step."""
ACTION = "CASE WHEN o.action = 'kept' AND o.fell_back THEN 'fell_back' ELSE o.action END"
REASON = f"CASE WHEN o.action = 'kept' AND o.fell_back THEN '{EARLIER}' ELSE o.reason END"
"""`counted_as` in SQL, for a row `o` of `outcomes`."""


def counted_as(result: Outcome) -> tuple[str, str]:
    """Return the (action, reason) under which an outcome is counted and shown. A step stores "kept" for a row that it
    only passed on, but a row that holds its reference again is "fell_back" to a reader, at every later step."""
    if result.action == "kept" and result.example is not None and result.example.fell_back:
        return "fell_back", EARLIER
    return result.action, result.reason


class StoredRows(Database):
    """The part of a Store (refinery/store/store.py) that holds the graph's rows."""

    def step(self, fingerprint: str) -> Row | None:
        return only(self.query("SELECT * FROM steps WHERE fingerprint = ?", [fingerprint]))

    def last_step(self, name: str) -> Row | None:
        """Return the last run's step with this name, whatever its fingerprint."""
        return next((row for row in self.last_steps() if row["name"] == name), None)

    def last_steps(self) -> list[Row]:
        """Return the last run's step for each name, oldest first. If several names share a step, the name it was
        created under comes first."""
        sql = """SELECT s.* REPLACE (n.name AS name) FROM names n JOIN steps s ON s.fingerprint = n.step
                 ORDER BY s.started_at, n.name <> s.name, n.name"""
        return self.query(sql)

    def name_step(self, name: str, fingerprint: str) -> None:
        """Record that a run uses this finished step under this name."""
        row = {"name": name, "step": fingerprint}
        if not self.query("SELECT 1 AS found FROM names WHERE name = ? AND step = ?", [name, fingerprint]):
            self.replace("names", [row], ["name"])

    def start_step(
        self,
        fingerprint: str,
        run_id: str,
        name: str,
        op: str,
        version: int,
        params: Mapping[str, Any],
        upstream: Sequence[str],
        models: Mapping[str, str],
    ) -> None:
        """Mark a step as running. Its existing outcomes are kept, so it resumes row by row."""
        row: Row = {"fingerprint": fingerprint, "run_id": run_id, "name": name, "op": op, "version": version}
        row |= {"params": dict(params), "upstream": list(upstream), "models": dict(models)}
        row |= {"status": "running", "started_at": now(), "finished_at": None}
        named = {"name": name, "step": fingerprint}
        self.replace_all([("steps", [row], ["fingerprint"]), ("names", [named], ["name"])])

    def finish_step(self, fingerprint: str) -> None:
        sql = "UPDATE steps SET status = 'complete', finished_at = ? WHERE fingerprint = ?"
        self.execute(sql, [now(), fingerprint])

    def add_outcomes(self, fingerprint: str, outcomes: Sequence[tuple[int, Outcome]], *, new: bool = False) -> None:
        """Write (position, outcome) pairs of a step. They replace earlier outcomes of the same examples; `new` says
        that there are none."""
        self.replace_all(outcome_parts([(fingerprint, position, each) for position, each in outcomes], new=new))

    def delete_outcomes(self, fingerprint: str, example_ids: Sequence[str]) -> None:
        if not example_ids:
            return
        with self.together() as connection:
            rows = [{"step": fingerprint, "example_id": example_id} for example_id in example_ids]
            self._delete(connection, "outcomes", rows, ["step", "example_id"])

    def drop_outcomes(self, fingerprint: str) -> None:
        """Delete all outcomes of a step."""
        self.execute("DELETE FROM outcomes WHERE step = ?", [fingerprint])

    def rename_outcomes(self, draft: str, fingerprint: str) -> None:
        """Replace the step's outcomes with those of `draft`."""
        with self.together():
            self.drop_outcomes(fingerprint)
            self.execute("UPDATE outcomes SET step = ? WHERE step = ?", [fingerprint, draft])

    def outcomes(self, fingerprint: str) -> list[Outcome]:
        """Return a step's outcomes in order, dropped rows included. Accepts a fingerprint or the step's name in the
        last run."""
        named = self.called(fingerprint) if self.last_step(fingerprint) else fingerprint
        return [found for _, found in self.stream(named)]

    def examples(self, fingerprint: str) -> list[Example]:
        """Return a step's output examples, in order. Accepts a fingerprint or the step's name in the last run."""
        return [found.example for _, found in self.stream(self.called(fingerprint)) if found.example is not None]

    def df(self, what: str, params: Sequence[Any] = ()) -> Any:
        """Return a pandas data frame, given a step name (its rows, dropped ones included) or a SELECT, as in
        `store.df("FROM scores")`."""
        return super().df(what, params) if " " in what.strip() else super().df(_ROWS, [self.called(what)])

    def called(self, step: str) -> str:
        """The fingerprint of a step, by the name that it had in the last run; a fingerprint is returned unchanged.
        Raises UserError for a name whose rows differ between the points of a matrix."""
        names = {row["name"]: str(row["fingerprint"]) for row in self.last_steps()}
        sql = "SELECT DISTINCT fingerprint FROM current_steps WHERE step = ?"
        if step in names and len(self.query(sql, [step])) > 1:
            cure = "query the view current_rows, or give a fingerprint from current_steps"
            raise UserError(f"{self.path.name}: the rows of {step} differ between the points of the matrix; {cure}")
        if step in names or not names or self.step(step):
            return names.get(step, step)
        there = did_you_mean(step, names) or f"; there are: {', '.join(names)}"
        raise UserError(f'{self.path.name}: no step "{step}"{there}')

    def stream(
        self, fingerprint: str, *, split: str | None = None, todo: str | None = None
    ) -> Iterator[tuple[int, Outcome]]:
        """Yield (position, outcome) in step order. Reads page by page; other processes can use the file in between.

        `split`: only rows of that split; a dropped row has none. `todo`: only rows that this row step (a fingerprint)
        has not processed yet. A row step keeps positions, so only the same page of its outcomes is searched.
        """
        where = "o.step = ? AND o.position BETWEEN ? AND ?"
        more: list[Any] = []
        if split is not None:
            where, more = f"{where} AND o.split = ?", [*more, split]
        if todo is not None:
            done = "SELECT d.example_id FROM outcomes d WHERE d.step = ? AND d.position BETWEEN ? AND ?"
            where = f"{where} AND o.example_id NOT IN ({done})"
        (span,) = self.scan(
            "SELECT min(position) AS first, max(position) AS last FROM outcomes WHERE step = ?", [fingerprint]
        )
        if span["last"] is None:
            return
        spans: dict[int, list[int]] = {}
        start = located = span["first"]
        size = min(FIRST_PAGE, READ_PAGE)
        while start <= span["last"]:
            page = [start, start + size - 1]
            wanted = [fingerprint, *page, *more, *([todo, *page] if todo is not None else [])]
            with self._open(write=False):
                if start >= located:
                    near = max((low for at, (low, _) in spans.items() if at < start), default=0)
                    spans, located = self._spans(fingerprint, start, size, SPANS, near), start + size * SPANS
                rows = self.query(_PAGE.format(where), [*spans.get(start, [0, -1]), *wanted])
                if any(row["body"] is not None and row["prompt"] is None for row in rows):  # written meanwhile
                    rows = self.query(_PAGE.format(where), [*self._spans(fingerprint, start, size, 1)[start], *wanted])
            start += size
            if (fitting := _page_size(rows, size)) != size:
                size, located = fitting, start
            for row in rows:
                yield row["position"], outcome(row)
            del rows  # before the next page is read

    def with_examples(self, rows: Sequence[Row]) -> list[Row]:
        """Merge each row of `outcomes` with its row of `examples`. A SQL join would read every text in the store."""
        bodies = list({row["body"] for row in rows} - {None})
        known = {row.pop("body"): row for row in self.picked("examples", "body", bodies)}
        return [{**row, **known.get(row["body"], _DROPPED)} for row in rows]

    def picked(self, table: str, column: str, names: Sequence[str], where: str = "true", *params: Any) -> list[Row]:
        """Return the rows of a table whose `column` is in `names`. A first query finds their rowid range from that
        column alone, because DuckDB reads all columns of the rows it scans."""
        if not names:
            return []
        among = f"FROM {table} WHERE {column} IN (SELECT unnest(?::VARCHAR[])) AND {where}"
        with self._open(write=False):
            (span,) = self.query(f"SELECT min(rowid) AS low, max(rowid) AS high {among}", [list(names), *params])
            ends = [span["low"], span["high"]]
            return self.query(f"SELECT * {among} AND rowid BETWEEN ? AND ?", [list(names), *params, *ends])

    def _spans(self, fingerprint: str, start: int, size: int, pages: int, near: int = 0) -> dict[int, list[int]]:
        """Map each page's first position to the rowid range of its texts in `examples`. The texts usually come right
        after the rowid `near`; all of `examples` is scanned only if they do not."""
        which = [fingerprint, start, start + pages * size - 1]
        found = self.query(_SPANS, [start, size, *which, near, near + 2 * pages * size])
        if sum(row["n"] for row in found) != self.query(_WITH_TEXTS, which)[0]["n"]:
            found = self.scan(_SPANS, [start, size, *which, 0, 2**63 - 1])
        return {row["page"]: [row["low"], row["high"]] for row in found}

    def reading(self, key: str) -> str | None:
        """Return the fingerprint of the source read under this key (sources.reading_key), or None."""
        row = only(self.query("SELECT fingerprint FROM readings WHERE key = ?", [key]))
        return row["fingerprint"] if row else None

    def add_reading(self, key: str, fingerprint: str) -> None:
        self.replace("readings", [{"key": key, "fingerprint": fingerprint}], ["key"])

    def lineage(self, example_id: str) -> list[tuple[Row, Outcome]]:
        """Every (step, outcome) of one example, oldest step first."""
        found = self.query(_OUTCOMES.format("o.example_id = ?"), [example_id])
        steps = {row["fingerprint"]: row for row in self.query("SELECT * FROM steps ORDER BY started_at")}
        pairs = [(steps[row["step"]], outcome(row)) for row in found if row["step"] in steps]
        return sorted(pairs, key=lambda pair: list(steps).index(pair[0]["fingerprint"]))

    def funnel(self, fingerprint: str) -> list[Row]:
        """Return a step's outcome counts, as rows of action, reason (see `counted_as`), transient, n."""
        sql = f"""SELECT {ACTION} AS action, {REASON} AS reason, transient, count(*) AS n
                  FROM outcomes o WHERE step = ? GROUP BY ALL ORDER BY ALL"""
        return self.scan(sql, [fingerprint])


_DROPPED: Row = {"prompt": None, "answer": None, "parents": None, "meta": None}
"""The example columns of a dropped row."""

_OUTCOMES = """
    SELECT o.*, e.prompt, e.answer, e.parents, e.meta
    FROM outcomes o LEFT JOIN examples e USING (body) WHERE {} ORDER BY o.step, o.position
"""

_SPANS = """
    SELECT $1 + (o.position - $1) // $2 * $2 AS page, min(e.rowid) AS low, max(e.rowid) AS high, count(*) AS n
    FROM outcomes o JOIN examples e USING (body)
    WHERE o.step = $3 AND o.position BETWEEN $4 AND $5 AND e.rowid BETWEEN $6 AND $7 GROUP BY page
"""
_WITH_TEXTS = "SELECT count(body) AS n FROM outcomes WHERE step = ? AND position BETWEEN ? AND ?"
_PAGE = _OUTCOMES.replace("JOIN examples e", "JOIN (SELECT * FROM examples WHERE rowid BETWEEN ? AND ?) e")
"""A page's texts are adjacent in `examples`, which is written in row order. The rowid range keeps DuckDB from reading
the whole table."""
_ROWS = f"""
    SELECT o.example_id AS id,
           [turn.content FOR turn IN from_json(e.prompt, '[{{"role": "VARCHAR", "content": "VARCHAR"}}]')
            IF turn.role = 'user'][-1] AS question,
           e.answer, o.response, o.split, {ACTION} AS action, {REASON} AS reason, o.detail, o.scores, e.prompt, e.meta
    FROM outcomes o LEFT JOIN examples e USING (body) WHERE o.step = ? ORDER BY o.position
"""
"""For `Store.df`. A dropped row has an action and a reason, but no text."""


# ---- an Outcome as rows of the tables


def batches(rows: Iterable[tuple[int, Outcome]]) -> Iterator[list[tuple[int, Outcome]]]:
    """Yield (position, outcome) pairs in lists of BATCH, or fewer if the rows are long."""
    rest = iter(rows)
    while batch := next_page(rest, BATCH):
        yield batch


def next_page[Item: (Example, Outcome)](rows: Iterator[tuple[int, Item]], most: int) -> list[tuple[int, Item]]:
    """The next `most` rows, or as many as fill PAGE_TEXT."""
    page, room = [], PAGE_TEXT
    for row in islice(rows, most):
        page.append(row)
        room -= _characters(row[1])
        if room <= 0:
            break
    return page


def _page_size(last: Sequence[Row], size: int) -> int:
    """Size the next page from the last page's row lengths. Sizes are halvings of READ_PAGE, so they rarely change."""
    if not last:
        return min(2 * size, READ_PAGE)
    sample = last[:: 1 + len(last) // 100]
    length = sum(_characters(outcome(row)) for row in sample) // len(sample)
    return max(1, READ_PAGE >> (length * READ_PAGE // PAGE_TEXT).bit_length())


def _characters(row: Example | Outcome) -> int:
    example = row.example if isinstance(row, Outcome) else row
    if example is None:
        return 0
    texts = (example.answer, example.response, *example.candidates, *map(str, example.meta.values()))
    return sum(map(len, texts)) + sum(len(turn["content"]) for turn in example.prompt)


def outcome_parts(rows: Sequence[tuple[str, int, Outcome]], *, new: bool = False) -> list[Part]:
    """Convert (step, position, outcome) triples to input for `Store.replace_all`. If an example has several outcomes at
    a step, the last wins. `new`: the store has none of them."""
    bodies: dict[str, Row] = {}
    found: dict[tuple[str, str], Row] = {}
    for step, position, outcome in rows:
        example = outcome.example
        row: Row = {"step": step, "position": position, "example_id": outcome.example_id, "action": outcome.action}
        row |= {"reason": outcome.reason, "detail": outcome.detail, "transient": outcome.transient}
        row |= {"scores": outcome.scores, "body": None, "response": None, "candidates": None, "fell_back": None}
        row |= {"split": None, "as_given": None}
        if example is not None:
            body: Row = {"prompt": example.prompt, "answer": example.answer, "split": example.split}
            body |= {"parents": list(example.parents), "meta": example.meta}
            row["body"] = _name(body)
            bodies[row["body"]] = {"body": row["body"], **body}
            row |= {"response": example.response, "candidates": list(example.candidates)}
            row |= {"fell_back": example.fell_back, "split": example.split}
            row["as_given"] = example.response == example.answer
        found[step, outcome.example_id] = row
    keys = () if new else ("step", "example_id")
    return [("examples", list(bodies.values()), ("body",)), ("outcomes", list(found.values()), keys)]


def _name(body: Row) -> str:
    try:
        return hashlib.sha256(json_bytes(body)).hexdigest()[:32]
    except UnicodeEncodeError:  # the store will reject it with an error message
        return digest(body)


def outcome(row: Row) -> Outcome:
    example = None
    if row["body"] is not None:
        example = Example(
            id=row["example_id"],
            prompt=row["prompt"],
            answer=row["answer"],
            response=row["response"],
            candidates=tuple(row["candidates"]),
            fell_back=row["fell_back"],
            split=row["split"],
            parents=tuple(row["parents"]),
            meta=row["meta"],
        )
    return Outcome(
        example_id=row["example_id"],
        action=row["action"],
        reason=row["reason"],
        example=example,
        scores=row["scores"],
        detail=row["detail"],
        transient=row["transient"],
    )
