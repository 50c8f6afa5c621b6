"""Row totals: how many of a source's rows the last step outputs refined, and how many other rows were added.

A step's own rows are those of its trunk: the source reached by following each step's first input. Rows from other
sources (replay, mixed in) and rows that a step created are counted separately, since they were not refined.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from refinery.records import REVIEW, SOURCE
from refinery.spec.spec import Spec, unread_steps
from refinery.store.history import list_lineage
from refinery.store.store import Row, Store


@dataclass(frozen=True, slots=True)
class Fate:
    """One step's row counts by outcome. of = refined + unchanged + fell_back + held_out + dropped."""

    step: str
    of: int
    """Train rows of the trunk."""
    refined: int = 0
    """Output with a response that differs from the reference, or with new earlier turns."""
    unchanged: int = 0
    """Output with the reference as response, though no step fell back."""
    fell_back: int = 0
    held_out: int = 0
    """Moved to validation or test, by this step or one before it."""
    dropped: int = 0
    made: int = 0
    """Rows created along the way: newly written (from any source), or copied from the trunk's rows."""
    mixed_in: dict[str, int] = field(default_factory=dict)
    """Other source to its row count, copies included."""
    authors: dict[str, int] = field(default_factory=dict)
    """After a `self_first` step, the rows by who wrote the response: own, guided (with the reference in view) and
    original. Else empty."""

    def words(self) -> str:
        """ "60 of 70 rows refined (4 unchanged, 3 fell back, 3 dropped), 25 mixed in from general"."""
        parts = [(self.unchanged, "unchanged"), (self.fell_back, "fell back"), (self.dropped, "dropped")]
        parts += [(self.held_out, "held out")]
        others = ", ".join(f"{n:,} {word}" for n, word in parts if n)
        said = f"{self.refined:,} of {self.of:,} rows refined" if self.of else "no rows to refine"
        said += f" ({others})" if others else ""
        if self.made and self.dropped == self.of > 0 and not self.mixed_in:  # as passages give way to their questions
            return f"{self.made:,} rows made from {self.of:,}"
        beside = [f"{n:,} mixed in from {name}" for name, n in self.mixed_in.items()]
        said = ", ".join([said, *beside, *([f"{self.made:,} made"] if self.made else [])])
        return f"{said}; {describe_authors(self.authors)}" if self.authors else said


def describe_authors(authors: Mapping[str, int]) -> str:
    """ "40 own (57%), 20 guided (29%), 10 original (14%)"."""
    return ", ".join(f"{n:,} {author} ({n / sum(authors.values()):.0%})" for author, n in authors.items())


@dataclass(frozen=True, slots=True)
class Origins:
    """The possible origins of a step's rows."""

    trunk: str
    """Fingerprint of a source."""
    others: dict[str, str]
    """Fingerprint to name of the other sources that it reads, directly or not."""
    copies: dict[str, str]
    """Id to source name, for created rows whose ancestors all come from one other source."""
    written: set[str]
    """The ids in `copies` that are new text, or copies of new text."""
    chain: list[str]
    """Fingerprints of the step and of all that it reads, directly or not."""


def final_steps(spec: Spec) -> list[str]:
    """The steps whose rows are trained on; without training, those that no other step reads. Never a source."""
    if spec.train is None:
        return unread_steps(spec)
    named = [stage.data for stage in spec.train.stages] or [each.data for each in spec.train.methods.values()]
    return [name for name in dict.fromkeys(named) if name in spec.graph]


def fates(store: Store, spec: Spec, steps: Sequence[Row]) -> list[Fate]:
    """Return the fate of each complete final step; `steps` as returned by history.latest."""
    known = {row["name"]: row for row in steps if row["status"] == "complete"}
    return [fate(store, known[name]) for name in final_steps(spec) if name in known]


def fate(store: Store, step: Row) -> Fate:
    found = origins(store, step["fingerprint"])
    counts: Counter[str] = Counter()
    mixed: Counter[str] = Counter()
    alone = not found.others and not store.scan(_MAKES, [found.chain])
    ask, sql, which = (store.scan, _OWN, []) if alone else (store.query, _COUNTS, [list(found.others)])
    for row in ask(sql, [found.trunk, *which, step["fingerprint"]]):
        if row["source"] == found.trunk:
            kept = "unchanged" if row["same"] else "refined"
            counts["held_out" if not row["train"] else "fell_back" if row["fell_back"] else kept] += row["n"]
        elif row["train"]:
            counts["others"] += row["n"]
            mixed[found.others.get(row["source"], "")] += row["n"]
    for name, n in _copies(store, step["fingerprint"], found):
        mixed[name] += n
        mixed[""] -= n
    if joins := [each for each in found.chain if (store.step(each) or {}).get("op") in ("join_turns", REVIEW)]:
        earlier_alone = store.query(_NEW_EARLIER_TURNS, [joins, step["fingerprint"], found.trunk])[0]["n"]
        counts["unchanged"] -= earlier_alone
        counts["refined"] += earlier_alone
    counts["held_out"] += _held_before(store, step["fingerprint"], found)
    of = store.scan(_TRAIN, [found.trunk])[0]["n"]
    own = {word: counts[word] for word in ("refined", "unchanged", "fell_back", "held_out")}
    made = mixed.pop("", 0)
    beside = {name: n for name, n in mixed.items() if n}
    authors = count_authors(store, step["fingerprint"])
    return Fate(step["name"], of, **own, dropped=of - sum(own.values()), made=made, mixed_in=beside, authors=authors)


def count_authors(store: Store, fingerprint: str) -> dict[str, int]:
    """Return `Fate.authors` of a step."""
    step = store.step(fingerprint)
    while step is not None and step["op"] != "self_first":
        step = store.step(step["upstream"][0]) if step["upstream"] else None
    rows = store.query(_AUTHORS, [step["fingerprint"], fingerprint]) if step else []
    counts = {row["author"]: row["n"] for row in rows}
    return {author: counts.get(author, 0) for author in ("own", "guided", "original")} if counts else {}


def _held_before(store: Store, fingerprint: str, found: Origins) -> int:
    """Count the trunk's rows that an earlier step moved to another split, so that this step never got them."""
    steps = [each for each in found.chain if each not in (fingerprint, found.trunk, *found.others)]
    if not store.scan(_MOVES, [steps]):
        return 0
    return int(store.query(_HELD, [steps, found.trunk, fingerprint])[0]["n"])


def _copies(store: Store, fingerprint: str, found: Origins) -> list[tuple[str, int]]:
    """Count a step's train rows that are copies from another source, by source name."""
    copies = {example_id: name for example_id, name in found.copies.items() if example_id not in found.written}
    if not copies:
        return []
    sql = "SELECT example_id FROM outcomes WHERE step = ? AND split = 'train'"
    there = {row["example_id"] for row in store.query(sql, [fingerprint])}
    return list(Counter(name for example_id, name in copies.items() if example_id in there).items())


def origins(store: Store, fingerprint: str) -> Origins:
    """Return the origins of a step, or of a source (which is its own trunk)."""
    chain = {row["fingerprint"]: row for row in reversed(list_lineage(store, fingerprint))}
    trunk = fingerprint
    while trunk in chain and chain[trunk]["upstream"]:
        trunk = chain[trunk]["upstream"][0]
    named = {row["fingerprint"]: row["name"] for row in store.last_steps()}
    others = {each: str(named.get(each) or row["name"]) for each, row in chain.items() if row["op"] == SOURCE}
    others.pop(trunk, None)
    copies, written = _rooted_elsewhere(store, chain, trunk, others) if others else ({}, set())
    return Origins(trunk, others, copies, written, list(chain))


def _rooted_elsewhere(
    store: Store, chain: Iterable[str], trunk: str, others: Mapping[str, str]
) -> tuple[dict[str, str], set[str]]:
    """`Origins.copies` and `Origins.written`."""
    made = store.query(_MADE, [list(chain)])
    if not made:
        return {}, set()
    parents = {row["example_id"]: row["parents"] for row in made}
    new = {row["example_id"] for row in made if row["new"]}
    sources: dict[str, str] = {}
    wanted = list({parent for found in parents.values() for parent in found} - set(parents))
    for row in store.query(_SOURCES, [[trunk, *others], wanted]):
        if sources.get(row["example_id"]) != trunk:
            sources[row["example_id"]] = row["step"]
    found, written = {}, set()
    for example_id in parents:
        line = _line(example_id, parents)
        roots = {sources.get(each, "") for each in line if not parents.get(each)}
        if len(roots) == 1 and (root := roots.pop()) in others:
            found[example_id] = others[root]
            written |= {example_id} if line & new else set()
    return found, written


def _line(example_id: str, parents: Mapping[str, Any]) -> set[str]:
    """Return the ids of the row and all its ancestors, back to source rows or rows created without parents."""
    waiting, seen = [example_id], set()
    while waiting:
        current = waiting.pop()
        if current not in seen:
            seen.add(current)
            waiting += parents.get(current) or []
    return seen


_COUNTS = """
    WITH own AS (SELECT DISTINCT example_id FROM outcomes WHERE step = $1),
         other AS (SELECT example_id, min(step) AS step FROM outcomes
                   WHERE list_contains($2::VARCHAR[], step) GROUP BY example_id)
    SELECT CASE WHEN own.example_id IS NOT NULL THEN $1 ELSE coalesce(other.step, '') END AS source,
           o.split = 'train' AS train, o.fell_back, o.as_given AS same, count(*) AS n
    FROM outcomes o LEFT JOIN own ON own.example_id = o.example_id
    LEFT JOIN other ON other.example_id = o.example_id
    WHERE o.step = $3 AND o.split IS NOT NULL GROUP BY ALL
"""
_OWN = """
    SELECT ? AS source, split = 'train' AS train, fell_back, as_given AS same, count(*) AS n
    FROM outcomes WHERE step = ? AND split IS NOT NULL GROUP BY ALL
"""
"""Replaces `_COUNTS` if all rows are from the trunk. Avoids the join on ids, whose memory grows with the rows."""
_AUTHORS = """
    SELECT CASE WHEN last.fell_back OR last.as_given OR first.fell_back THEN 'original'
                WHEN first.reason = 'self' THEN 'own' ELSE 'guided' END AS author, count(*) AS n
    FROM outcomes first JOIN outcomes last USING (example_id)
    WHERE first.step = $1 AND last.step = $2 AND last.split = 'train' GROUP BY ALL
"""
_NEW_EARLIER_TURNS = """
    SELECT count(*) AS n FROM outcomes WHERE step = $2 AND split = 'train' AND as_given AND NOT fell_back
    AND example_id IN (
        SELECT example_id FROM outcomes WHERE list_contains($1::VARCHAR[], step) AND action IN ('changed', 'created')
    )
    AND example_id IN (SELECT example_id FROM outcomes WHERE step = $3)
"""
"""Dialogues whose last answer stayed, while an earlier turn is new; and edited rows, whose reference is new too."""
_MAKES = "SELECT 1 AS one FROM outcomes WHERE list_contains(?::VARCHAR[], step) AND action = 'created' LIMIT 1"
_TRAIN = "SELECT count(*) AS n FROM outcomes WHERE step = ? AND split = 'train'"
_MOVES = "SELECT 1 AS one FROM outcomes WHERE list_contains(?::VARCHAR[], step) AND split <> 'train' LIMIT 1"
_HELD = """SELECT count(DISTINCT example_id) AS n FROM outcomes
           WHERE list_contains($1::VARCHAR[], step) AND split <> 'train'
           AND example_id IN (SELECT example_id FROM outcomes WHERE step = $2 AND split = 'train')
           AND example_id NOT IN (SELECT example_id FROM outcomes WHERE step = $3 AND split IS NOT NULL)"""
_MADE = """SELECT DISTINCT o.example_id, o.reason <> 'repeated' AS new, e.parents
           FROM outcomes o JOIN examples e USING (body)
           WHERE list_contains(?::VARCHAR[], o.step) AND o.action = 'created'"""
_SOURCES = """SELECT example_id, step FROM outcomes
              WHERE list_contains(?::VARCHAR[], step) AND list_contains(?::VARCHAR[], example_id)"""
