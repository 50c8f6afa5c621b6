"""Analyse a graph's thresholds: each row's score at each gate, which rows passed, and which were borderline."""

import bisect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from refinery.checks import Check, compare
from refinery.errors import RowError
from refinery.ops._row import Threshold
from refinery.records import digest, is_question
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.store.store import Row, Store
from refinery.templates import render

POINTS = 41
"""Number of thresholds in a sweep over the score range."""
CHECKED = 2000
"""Maximum number of a gate's rows that a checker is run on."""


@dataclass(frozen=True, slots=True)
class Reference:
    """How an answer is checked, and against what: a template over the row's columns."""

    check: Check
    of: str = "{{ answer }}"

    @property
    def identity(self) -> str:
        return digest([repr(self.check), self.of])

    def target(self, columns: dict[str, Any]) -> str:
        """Render the reference; empty if the template fails on these columns, so that nothing agrees with it."""
        try:
            return render(self.of, columns)
        except RowError:
            return ""

    def agrees(self, candidate: str, reference: str) -> bool | None:
        """None if the rule cannot decide."""
        return compare(self.check, candidate, reference).agrees


def reference_of(steps: Sequence[Row], spec: Spec | None) -> Reference | None:
    """Return how the graph's answers are checked: by its first check_answer step, else like validation answers.
    None if no rule marks those, as for prose."""
    for step in steps:
        if step["op"] == "check_answer" and (check := Check.of_params(step["params"])):
            return Reference(check, step["params"]["of"])
    select = spec.train.select if spec and spec.train else None
    return Reference(Check(select.check), select.of or "{{ answer }}") if select and select.by == "check" else None


@dataclass(frozen=True)
class Gate:
    """One threshold of one step: rows whose score is at least (`param` max...: at most) `threshold` pass."""

    step: str
    op: str
    fingerprint: str
    reads: str
    """Fingerprint of the upstream step whose texts were scored; empty if unknown, or if the step scored a text that it
    generated itself."""
    param: str
    path: str
    """JSON path of the candidates' scores within an outcome's scores (refinery/ops/_row.py)."""
    threshold: float
    values: list[tuple[float, str]] = field(repr=False)
    """(score, example id) of every row that this threshold decides, lowest first. The score is the best among
    candidates that pass the step's other rules. Rows rejected by those rules, or passed unscored, are omitted."""

    @property
    def score(self) -> str:
        return self.path.rpartition(".")[2].removesuffix("s")

    @cached_property
    def scores(self) -> list[float]:
        return [value for value, _ in self.values]

    def passed(self, threshold: float) -> int:
        """Return how many rows a threshold would let through."""
        if self.param.startswith("max"):
            return bisect.bisect_right(self.scores, threshold)
        return len(self.scores) - bisect.bisect_left(self.scores, threshold)

    def accepts(self, score: float) -> bool:
        return score <= self.threshold if self.param.startswith("max") else score >= self.threshold

    def sweep(self) -> list[tuple[float, int]]:
        """(threshold, rows that pass) over the range of the scores, the gate's own threshold among them."""
        low, high = min(self.scores[0], self.threshold), max(self.scores[-1], self.threshold)
        grid = {round(low + (high - low) * i / (POINTS - 1), 6) for i in range(POINTS)}
        return [(at, self.passed(at)) for at in sorted({*grid, self.threshold})]

    def nearest(self, count: int) -> tuple[list[tuple[float, str]], list[tuple[float, str]]]:
        """The rows just below and just above the threshold, nearest first."""
        at = bisect.bisect_left(self.scores, self.threshold)
        return self.values[max(0, at - count) : at][::-1], self.values[at : at + count]


def find_gates(store: Store, steps: Sequence[Row]) -> list[Gate]:
    """Return the thresholds of `steps` (store rows) whose outcomes hold enough scores to try other values."""
    found = []
    for step in steps:
        bounds = bounds_of(store, step)
        reads = texts_of(store, step, bounds)
        for param, (threshold, each) in bounds.items():
            sql, params = deciding(step["fingerprint"], param, bounds)
            ordered = f"SELECT value, example_id FROM ({sql}) ORDER BY value, md5(example_id), example_id"
            if rows := [(row["value"], row["example_id"]) for row in store.query(ordered, params)]:
                own = (step["name"], step["op"], step["fingerprint"], reads, param, each.scores)
                found.append(Gate(*own, threshold, rows))
    return found


Bounds = Mapping[str, tuple[float, Threshold]]
"""Maps each threshold parameter of a step to (its value, where its scores are recorded)."""


def bounds_of(store: Store, step: Row) -> Bounds:
    """Return the step's thresholds that are set and can be swept."""
    known = {param: each for param, each in thresholds_of(step).items() if isinstance(each, Threshold)}
    set_at = {param: _set_at(store, step, param, each) for param, each in known.items()}
    return {param: (value, known[param]) for param, value in set_at.items() if value is not None}


def thresholds_of(step: Row) -> dict[str, Threshold | str]:
    """Return the THRESHOLDS of the step's op; empty if it has none."""
    known = step["op"] in catalog.names(catalog.OPS)
    return dict(catalog.operation(step["op"]).THRESHOLDS) if known else {}


def _set_at(store: Store, step: Row, param: str, threshold: Threshold) -> float | None:
    """Return the threshold that was used: the parameter's value, else the value recorded in the outcomes (for a
    quantile), else the op's default for null."""
    if step["params"].get(param) is not None:
        return float(step["params"][param])
    sql = "SELECT max((scores->>?)::DOUBLE) AS used FROM outcomes WHERE step = ?"
    (row,) = store.query(sql, [f"$.{param}", step["fingerprint"]])
    return threshold.unset if row["used"] is None else float(row["used"])


def texts_of(store: Store, step: Row, bounds: Bounds) -> str:
    """Return `Gate.reads`: the upstream step if the scores are lists, since those score the incoming candidates."""
    if not bounds or len(step["upstream"]) != 1:
        return ""
    sql = """SELECT json_type(to_json(json_extract(scores, $2))) AS kind FROM outcomes
             WHERE step = $1 AND json_extract(scores, $2) IS NOT NULL LIMIT 1"""
    _, first = next(iter(bounds.values()))
    listed = any(row["kind"] == "ARRAY" for row in store.query(sql, [step["fingerprint"], first.scores]))
    return str(step["upstream"][0]) if listed else ""


def deciding(fingerprint: str, param: str, bounds: Bounds) -> tuple[str, list[Any]]:
    """Return a SELECT and its parameters: example_id and score (`value`) of each row whose outcome depends on `param`.
    Rows that the step's other rules reject, or that pass for any `param`, are left out."""
    own, place = bounds[param][1], list(bounds).index(param)
    limits: list[Any] = []
    met = []
    for number, (other, (limit, _)) in enumerate(bounds.items()):
        if other != param:
            met.append(f"coalesce(s{number}[i] {'<=' if other.startswith('max') else '>='} ?, true)")
            limits.append(limit)
    if any(each.reason for _, each in bounds.values()):  # otherwise the scores hold no reasons
        met.append("(coalesce(len(why), 0) = 0 OR why[i] IS NULL OR list_contains(?::VARCHAR[], why[i]))")
        limits.append([each.reason for _, each in bounds.values()])
    left = f"[s{place}[i] FOR i IN range(1, len(s{place}) + 1) IF {' AND '.join(met)}]" if met else f"s{place}"
    found = ", ".join(f"to_json(json_extract(scores, ?)) AS x{number}" for number in range(len(bounds)))
    lists = ", ".join(f"{_LISTED.format(f'x{number}')} AS s{number}" for number in range(len(bounds)))
    known = "AND len(still) = list_aggregate(still, 'count')" if own.unknown_passes else ""
    sql = f"""
        SELECT example_id, {"list_min" if param.startswith("max") else "list_max"}(still) AS value FROM (
            SELECT example_id, {left} AS still FROM (
                SELECT example_id, reasons::VARCHAR[] AS why, {lists} FROM (
                    SELECT example_id, scores->'$.reasons' AS reasons, {found} FROM outcomes WHERE step = ?
                ) WHERE x{place} IS NOT NULL
            )
        ) WHERE value IS NOT NULL {known}"""
    return sql, [*limits, *(each.scores for _, each in bounds.values()), fingerprint]


_LISTED = "CASE json_type({0}) WHEN 'ARRAY' THEN {0}::DOUBLE[] ELSE [{0}::DOUBLE] END"
"""SQL for a list of every candidate's score, or of the single text's score."""


def _listed(found: Any) -> list[float | None]:
    return found if isinstance(found, list) else [found]


def judged(store: Store, gate: Gate, reference: Reference) -> list[tuple[bool, bool]]:
    """Return (accepted, right) for each candidate that the rule can judge, from at most CHECKED of the gate's rows."""
    ids = [example_id for _, example_id in sorted(gate.values, key=lambda value: digest(value[1]))[:CHECKED]]
    found = []
    for row in rows_at(store, gate, ids):
        target = reference.target({**row["meta"], "answer": row["answer"]})
        for candidate, score in zip(_candidates(row), _listed(row["found"]), strict=False):
            if score is not None and (right := reference.agrees(candidate, target)) is not None:
                found.append((gate.accepts(score), right))
    return found


def rows_at(store: Store, gate: Gate, ids: Sequence[str]) -> list[Row]:
    """Return the gate's scores (`found`) and input texts for these rows, in the order of `ids`."""
    sql = """SELECT g.example_id, to_json(json_extract(g.scores, ?)) AS found, o.response, o.candidates, o.body
             FROM outcomes g JOIN outcomes o ON o.step = ? AND o.example_id = g.example_id
             WHERE g.step = ? AND g.example_id IN (SELECT unnest(?::VARCHAR[])) AND o.body IS NOT NULL"""
    found = store.with_examples(store.query(sql, [gate.path, gate.reads, gate.fingerprint, list(ids)]))
    rows = {row["example_id"]: row for row in found}
    return [rows[each] for each in ids if each in rows]


def _candidates(row: Row) -> list[str]:
    """The texts that were scored, in the order of their scores."""
    return row["candidates"] or [row["response"]]


AGAINST_WRONG = (("semantic_filter", "min_cosine"), ("judge", "min_score"))
"""(op, parameter) of the gates meant to reject wrong texts. Upper bounds on similarity reject copies, which are right,
and length says nothing about correctness."""


@dataclass(frozen=True)
class Judged:
    """A rule's verdicts on each gate's decisions: (step, parameter, threshold, verdicts from `judged`)."""

    judged: list[tuple[str, str, float, list[tuple[bool, bool]]]]

    @property
    def identity(self) -> str:
        return digest(self.judged)


def judge_gates(store: Store, gates: Sequence[Gate], reference: Reference) -> Judged:
    asked = [gate for gate in gates if gate.reads and (gate.op, gate.param) in AGAINST_WRONG]
    told = [(g.step, g.param, g.threshold, judged(store, g, reference)) for g in asked]
    return Judged([each for each in told if each[3]])


EXAMPLES = 3
"""Rows shown on each side of a threshold."""


def examples_near(
    store: Store, gate: Gate, reference: Reference | None, count: int = EXAMPLES
) -> tuple[list[Row], list[Row]]:
    """Return the rows just below and just above the threshold, nearest first: id, score, question, reference,
    candidate, and whether they agree by the rule (None if there is no rule or it cannot decide)."""
    below, above = gate.nearest(count)
    return described(store, gate, below, reference), described(store, gate, above, reference)


def described(
    store: Store, gate: Gate, near: Sequence[tuple[float, str]], reference: Reference | None = None
) -> list[Row]:
    """Describe some of a gate's `values` in the format of `examples_near`."""
    scores = {example_id: score for score, example_id in near}
    return [_example(row, scores[row["example_id"]], reference) for row in rows_at(store, gate, list(scores))]


def _example(row: Row, score: float, reference: Reference | None) -> Row:
    """The candidate that has this score, with its question and reference."""
    scores = _listed(row["found"])
    place = scores.index(score)
    question = next((turn["content"] for turn in reversed(row["prompt"]) if is_question(turn)), "")
    target = reference.target({**row["meta"], "answer": row["answer"]}) if reference else ""
    found = {"id": row["example_id"], "score": scores[place], "question": question}
    text = _candidates(row)[place]
    agrees = reference.agrees(text, target) if reference else None
    return {**found, "reference": row["answer"], "candidate": text, "agrees": agrees}


@dataclass(frozen=True)
class Swept:
    """A threshold and the rows whose outcome a small change of it would flip (see `examples_near`)."""

    gate: Gate
    below: list[Row]
    above: list[Row]

    def plain(self) -> dict[str, Any]:
        """For JSON."""
        gate = self.gate
        own = {"step": gate.step, "parameter": gate.param, "threshold": gate.threshold, "rows": len(gate.values)}
        points = [{"threshold": at, "passed": passed} for at, passed in gate.sweep()]
        return {**own, "points": points, "below": self.below, "above": self.above}


def beside_thresholds(store: Store, spec: Spec, steps: Sequence[Row]) -> list[Swept]:
    reference = reference_of(steps, spec)
    return [Swept(gate, *examples_near(store, gate, reference)) for gate in find_gates(store, steps) if gate.reads]
