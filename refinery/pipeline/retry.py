"""Retry failed rows and rerun later steps on them; nothing else is rerun."""

from collections import Counter
from collections.abc import Sequence

from refinery.errors import check_known
from refinery.graph.run import run_graph
from refinery.graph.steps import Step, ask_again, is_complete, resolved
from refinery.graph.stored_run import record_run
from refinery.pipeline.progress import Progress
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports.numbers import counted


def retry(spec: Spec, reasons: Sequence[str], progress: Progress) -> None:
    """Retry the failed rows and rerun what depends on them. Covers only steps that are complete under this spec; the
    others are left to `refinery run`. `reasons`: also retry rows that gave up for one of these reasons."""
    store = Store(spec.store_path, read_only=not spec.store_path.exists())
    with store.run_lock():
        known = resolved(spec, store)
        done = {name for name, fingerprint in known.sources.items() if is_complete(store, fingerprint)}
        for step in known.steps:
            if done.issuperset(step.upstream) and is_complete(store, step.fingerprint):
                done.add(step.name)
        steps = [step for step in known.steps if step.name in done]
        _mark(store, steps, reasons)
        sql = "SELECT example_id FROM outcomes WHERE step = ? AND transient ORDER BY position"
        failed = {s.name: [row["example_id"] for row in store.query(sql, [s.fingerprint])] for s in steps}
        if unfinished := [name for name in spec.graph if name not in done]:
            progress.note(f"left to `refinery run`, not complete under this spec: {', '.join(unfinished)}")
        if not any(failed.values()):
            return progress.note("no row had a transient failure: nothing to retry")
        for name, ids in failed.items():
            if ids:
                progress.note(f"{name}: retrying {counted(len(ids), 'row')}")
        part = spec.model_copy(update={"graph": {name: one for name, one in spec.graph.items() if name in done}})
        run_id = record_run(store, spec)
        with store.finishing(run_id), progress.during("retry"):
            results = run_graph(part, store, run_id=run_id, progress=progress.step, known=known)
        for step in steps:
            if failed[step.name]:
                progress.note(f"{step.name}: {_became(store, step, failed[step.name])}")
            elif results[step.name].ran:
                progress.note(f"{step.name}: {counted(results[step.name].ran, 'row')} rerun downstream")


def _mark(store: Store, steps: Sequence[Step], reasons: Sequence[str]) -> None:
    """Mark rows that gave up for one of `reasons` for retry. Raises UserError for a reason that no row has."""
    if not reasons:
        return
    rows = [step.fingerprint for step in steps if not step.is_table]
    sql = """SELECT DISTINCT reason FROM outcomes
             WHERE list_contains(?::VARCHAR[], step) AND action IN ('fell_back', 'dropped') ORDER BY reason"""
    there = [row["reason"] for row in store.query(sql, [rows])]
    for reason in reasons:
        check_known("row that failed with the reason", reason, there)
    for fingerprint in rows:
        ask_again(store, fingerprint, reasons)


def _became(store: Store, step: Step, ids: list[str]) -> str:
    """What the retried rows became: "10 changed, 2 fell back (server_error)"."""
    sql = """SELECT action, reason, count(*) AS n FROM outcomes
             WHERE step = ? AND list_contains(?::VARCHAR[], example_id) GROUP BY ALL ORDER BY n DESC"""
    counts: Counter[str] = Counter()
    for row in store.query(sql, [step.fingerprint, ids]):
        why = "" if row["reason"] == "ok" else f" ({row['reason']})"
        counts[f"{row['action'].replace('_', ' ')}{why}"] += row["n"]
    return ", ".join(f"{n:,} {words}" for words, n in counts.items()) or "none of them reaches it any more"
