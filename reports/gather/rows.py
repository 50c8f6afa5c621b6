"""Reads a report's data from the store, once. Row outcomes are read here, model results in reports/gather/models.py."""

from collections.abc import Mapping, Sequence

from refinery.errors import UserError
from refinery.graph.points import find_fingerprints
from refinery.models.weights import named_base
from refinery.records import SOURCE
from refinery.spec.spec import Spec
from refinery.store.history import funnel
from refinery.store.removals import removes_text
from refinery.store.store import Row, Store
from reports.data import RAW, Compared, Gate, ReportData, Step, behind, list_quotable
from reports.gather import models as trained
from reports.gather.items import explorer, forgotten


def gather(store: Store, spec: Spec) -> ReportData:
    """Read the report's data. Raises UserError if the spec has a source but none of its steps is in the store."""
    notes: list[str] = []
    steps = _steps(store, spec, notes)
    if not steps and spec.source:
        raise UserError(f"{store.path} holds no step of the spec {spec.name} yet: run the refine stage first")
    final = _final(spec, steps)
    base, checkpoints = trained.checkpoints(store, spec, notes)
    notes += _other_bases(spec, checkpoints)
    panels, comparison = trained.comparison(store, spec, base, checkpoints, notes)
    removing = [step.name for step in steps if _reads_own_rows(spec, step) and removes_text(store, step.row)]
    return ReportData(
        spec=spec,
        store=store,
        runs=[run for run in store.runs() if run["name"] == spec.name],
        steps=steps,
        final=final,
        gates=[gate for step in steps if (gate := _gate(store, step)) is not None],
        compared=_compared(store, steps, with_words=not removing),
        base=base,
        checkpoints=checkpoints,
        metrics=trained.metrics(store, [row["fingerprint"] for rows in checkpoints.values() for row in rows]),
        panels=panels,
        comparison=comparison,
        items=forgotten(store, comparison, panels, base, checkpoints) if comparison and base else [],
        trials=trained.trials(store, spec, checkpoints),
        requests=store.query(_REQUESTS),
        notes=notes,
        stages=trained.stages(store, spec, base),
        explorer=explorer(store, list_quotable(panels, removing), base, checkpoints),
        rewriters=trained.rewriters(store, spec, {step.name: step.fingerprint for step in steps}),
        removing=removing,
    )


def _other_bases(spec: Spec, checkpoints: Mapping[str, Sequence[Row]]) -> list[str]:
    """Return notes on adapters that declare a different base model than the one they were loaded on."""
    pairs = [(name, row["params"].get("trained_on")) for name, rows in checkpoints.items() for row in rows]
    return [f"{named_base(name, named, spec.model)}." for name, named in dict.fromkeys(pairs) if named]


# ---- refinement


def _steps(store: Store, spec: Spec, notes: list[str]) -> list[Step]:
    """Return the sources and steps under their current fingerprints. Adds a note for each step that has not run."""
    wanted = find_fingerprints(store, spec, notes)
    rows = {name: store.step(fingerprint) for name, fingerprint in wanted.items()}
    notes += [f"The step {name} has not run as the spec now describes it." for name, row in rows.items() if not row]
    there = {name: row for name, row in rows.items() if row}
    found = []
    for (name, row), each in zip(there.items(), funnel(store, list(there.values())), strict=True):
        if row["status"] != "complete":
            notes.append(f"The step {name} is not complete: its counts are of the rows answered so far.")
        counts: dict[tuple[str, str], int] = {}
        for part in each.reasons:
            counts[part["action"], part["reason"]] = counts.get((part["action"], part["reason"]), 0) + part["rows"]
        ordered = [(*key, n) for key, n in sorted(counts.items(), key=lambda pair: (-pair[1], pair[0]))]
        reads = spec.graph[name].upstream if name in spec.graph else []
        found.append(Step(name, row["op"], row["fingerprint"], reads, row, ordered, each.retry))
    return found


def _reads_own_rows(spec: Spec, step: Step) -> bool:
    """Whether a step's rows come from the user's, and not only from the shipped prompts."""
    names = {step.name, *(name for each in behind(spec, step.name) for name in spec.graph[each].upstream)}
    return any(name in names and not source.shipped for name, source in spec.all_sources.items())


def _final(spec: Spec, steps: Sequence[Step]) -> Step | None:
    by_name = {step.name: step for step in steps}
    if spec.train and spec.train.data in spec.graph:
        return by_name.get(spec.train.data)
    refined = [step for step in steps if step.op != SOURCE]
    if spec.train:  # the methods learn a source as it is; steps on other sources, such as anchors, do not describe it
        of_source = {name for name, step in spec.graph.items() if SOURCE in step.upstream}
        refined = [step for step in refined if of_source.intersection(behind(spec, step.name))]
    return refined[-1] if refined else None


def _gate(store: Store, step: Step) -> Gate | None:
    if step.op != "semantic_filter":
        return None
    sql = """SELECT (scores->>'cosine')::DOUBLE AS cosine, (scores->>'min_cosine')::DOUBLE AS used
             FROM outcomes WHERE step = ? AND cosine IS NOT NULL ORDER BY position"""
    rows = store.query(sql, [step.fingerprint])
    threshold = step.row["params"]["min_cosine"]
    if threshold is None:  # a quantile, recorded in each row, or no lower bound at all
        threshold = next((row["used"] for row in rows if row["used"] is not None), None)
    return (
        Gate(step.name, float(threshold), [row["cosine"] for row in rows]) if rows and threshold is not None else None
    )


def _compared(store: Store, steps: Sequence[Step], *, with_words: bool) -> list[Compared]:
    """`with_words`: keep the phrases that some measures quote from the rows."""
    names = {"": RAW} | {step.fingerprint: step.name for step in steps}
    found: dict[tuple[str, str], list[Row]] = {(step.fingerprint, other): [] for step in steps for other in names}
    sql = "SELECT * FROM diagnostics WHERE list_contains(?::VARCHAR[], step) ORDER BY family, name"
    for row in store.query(sql, [list(names)]):
        if not with_words:
            row["detail"] = {key: value for key, value in row["detail"].items() if key not in ("top", "words")}
        found.get((row["step"], row["against"]), []).append(row)
    return [Compared(names[against], names[step], rows) for (step, against), rows in found.items() if rows]


_REQUESTS = """
    SELECT model, count(*) AS n, sum(prompt_tokens) AS prompt_tokens, sum(completion_tokens) AS completion_tokens,
           count(*) FILTER (finish_reason = 'length') AS cut,
           (SELECT sum(reads) FROM prompt_cache c WHERE c.model = g.model) AS cache_reads,
           (SELECT sum(writes) FROM prompt_cache c WHERE c.model = g.model) AS cache_writes
    FROM generations g GROUP BY model ORDER BY model
"""
