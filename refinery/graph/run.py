"""Run a spec's graph: skip what is up to date, compute what is missing, and store the results.

Steps run one after another (run_step.py). The rows of a row step run concurrently: enough are in flight to keep its
models busy, and a new row starts as soon as one finishes. Rows stream from and to the store, so memory does not grow
with their number. Every outcome is journaled immediately and written to the store within about a second, so a killed
run resumes row by row. Rows that fell back earlier pass through every later row step. A table step sees all rows at
once and runs as a whole (refinery/graph/table_step.py).
"""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress

from refinery.errors import RowError
from refinery.graph.cluster.limits import check_tables
from refinery.graph.garbage import few_collections
from refinery.graph.load_sources import Arrivals, arriving
from refinery.graph.privacy import restrict_store
from refinery.graph.results import Callback, StepProgress, StepResult
from refinery.graph.rows import Cluster
from refinery.graph.run_step import Runner
from refinery.graph.steps import Resolved, Step, data_fingerprint, located, resolve, stands, step_fingerprints, tally
from refinery.graph.stored_run import record_run
from refinery.graph.table_step import without_writing
from refinery.models import event_loop
from refinery.models.cache import Counts
from refinery.models.local.devices import release_memory, using_device
from refinery.models.services import Services
from refinery.models.settings import ModelSpec
from refinery.models.vllm import leave_room, share_gpus
from refinery.ops._context import Context, Provider
from refinery.params import marked
from refinery.records import SOURCE
from refinery.spec.spec import Spec
from refinery.store.graphs import record_graph
from refinery.store.journal import Journal
from refinery.store.parts import take_left
from refinery.store.store import Store

__all__ = [
    "StepProgress",
    "StepResult",
    "data_fingerprint",
    "run_graph",
    "stands",
    "step_fingerprints",
]


def run_graph(
    spec: Spec,
    store: Store,
    *,
    run_id: str | None = None,
    progress: Callback | None = None,
    provider: Provider | None = None,
    writes: bool = True,
    known: Resolved | None = None,
    cluster: Cluster | None = None,
    point: str | None = None,
) -> dict[str, StepResult]:
    """Bring every step of the graph up to date; return the results by step name, sources first. Each result has its
    fingerprint, so callers need not resolve the spec again.

    `known`: what this run has already resolved; its sources are not read again. With `run_id`, the caller holds the
    store's lock and finishes the run; without it, the graph is recorded as its own run. `provider` replaces the spec's
    models and encoders (models/services.py) and is not closed. Without `writes` (a preview), steps that write files
    only pass their rows through, and all sources are stored first. `cluster` runs the row steps. With `point`, the id
    of a point of the matrix, the graph is recorded as its newest version; a part of a graph is run without.

    Rows with a transient failure (an overloaded server) are retried, and later steps redo them. Raises UserError if the
    run cannot continue (no server at the address, too many failed rows). The answers so far are kept, also after
    KeyboardInterrupt, which is re-raised.
    """
    tell, read = progress or (lambda _: None), known.sources if known else {}

    async def bring_up(journal: Journal, run_id: str) -> dict[str, StepResult]:
        results = {}
        with arriving(spec, store, run_id, read, ahead=writes) as sources:
            steps = resolve(spec, sources.fingerprints, fetch=True)
            found = Resolved(sources.fingerprints, steps).fingerprints
            identities = {name: each for step in steps for name, each in step.models.items() if spec.models[name].from_}
            if cluster:  # before any paid request
                check_tables(steps, store, {name: each.rows for name, each in sources.coming.items()})
                there = [step for step in steps if not step.is_table and not stands(store, step.fingerprint)]
                cluster.check({name: spec.models[name] for step in there for name in step.models})
            models = located(spec, found)
            models = models if cluster else _share_devices(models, steps)
            if point is not None:
                record_graph(store, point, found)
            async with _services(models, store, journal, identities, provider) as services:
                here = [step for step in steps if not (cluster and step.models)]
                await _check_before(here, store, services, spec.seed)
                for index, step in enumerate(steps):
                    if isinstance(services, Services) and not provider and not cluster:
                        await _release_idle(services, step, steps[index:])
                    step = step if writes else without_writing(step)
                    runner = Runner(
                        step, spec, store, journal, run_id, services, tell, sources, cluster=cluster, may_batch=writes
                    )
                    results[step.name] = await runner.bring_up()
                await sources.stored(sources.coming, tell)
        return {**_read(store, sources), **results}

    with ExitStack() as stack:
        if run_id is None:
            restrict_store(store, spec)
            stack.enter_context(store.run_lock())
            run_id = stack.enter_context(_own_run(spec, store))
        stack.enter_context(few_collections())
        stack.enter_context(using_device(spec.device))
        take_left(store)
        return event_loop.run(bring_up(stack.enter_context(Journal(store)), run_id))


async def _check_before(steps: Sequence[Step], store: Store, services: Provider, seed: int) -> None:
    for step in steps:
        if step.operation.check_before and not stands(store, step.fingerprint):
            with suppress(RowError):  # an outage, which the step retries
                await step.operation.check_before(step.params, Context(step.name, seed, services))


def _share_devices(models: dict[str, ModelSpec], steps: Sequence[Step]) -> dict[str, ModelSpec]:
    """Encoders stay loaded until the graph ends, so all of them count beside any engine."""
    if all(models[name].backend != "vllm" for step in steps for name in step.models):
        return models
    from refinery.models.encoder import estimate_encoder_bytes

    scoring = {name for step in steps for name in step.operation.scored_by(step.params)}
    encoders = {name for step in steps for _, name in marked(step.params, "encoder")}
    return leave_room(share_gpus(models, [step.models for step in steps]), scoring, estimate_encoder_bytes(encoders))


async def _release_idle(services: Services, step: Step, remaining: Sequence[Step]) -> None:
    """Close the local models that `step` does not use, if it needs the room for another or no later step uses them. One
    with a budget stays, since it counts what it has spent."""
    specs = services.specs
    needs_room = any(specs[name].backend != "openai" for name in step.models)
    needed = [specs[name] for each in ([step] if needs_room else remaining) for name in each.models]
    opened = [name for name in services.usage() if specs[name].backend != "openai" and not specs[name].budget]
    if idle := [name for name in opened if specs[name] not in needed]:
        await services.release(idle)
        release_memory()


@contextmanager
def _own_run(spec: Spec, store: Store) -> Iterator[str]:
    run_id = record_run(store, spec)
    with store.finishing(run_id):
        yield run_id


def _read(store: Store, sources: Arrivals) -> dict[str, StepResult]:
    results = {}
    for name, fingerprint in sources.fingerprints.items():
        found = tally(store, fingerprint)
        ran = found.rows if fingerprint in sources.coming else 0
        results[name] = StepResult(name, SOURCE, fingerprint, found.rows, dict(found.counts), 0, ran, Counts())
    return results


@asynccontextmanager
async def _services(
    models: Mapping[str, ModelSpec],
    store: Store,
    journal: Journal,
    identities: Mapping[str, str],
    provider: Provider | None,
) -> AsyncIterator[Provider]:
    if provider is not None:
        yield provider
        return
    services = Services(models, store, journal, identities)
    try:
        yield services
    finally:
        await services.close()
