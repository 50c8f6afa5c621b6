"""Score local weights and their server on the same generative benchmarks, and pair the items."""

from collections.abc import Callable

from evals.compare import pairs
from evals.compare.items import Arm, Run
from evals.compare.results import Compared
from evals.harness import judging
from evals.harness import score as harness
from evals.harness.models import Subject, Weights
from refinery.models import identity
from refinery.models.settings import ModelSpec
from refinery.records import digest
from refinery.spec.spec import Spec
from refinery.store.store import ELSEWHERE, Store
from refinery.versions import needed_by

LOCAL, SERVED = "local", "served"
"""The names of the two checkpoints. SERVED is also the server's name under `models`."""
UNDER_TEST = ("backend", "batch_size", "chat_template", "device", "dtype", "generation")
"""Settings in which the two sides may differ: their effect is what is measured."""


def match_entry(entry: ModelSpec, weights: Weights) -> ModelSpec:
    """Return the server's entry with the weights' context, which limits answers on both sides, and their repetition
    penalty, which changes even greedy answers. llama.cpp has its own names for that, and a default window of 64."""
    penalty = weights.generation.get("repetition_penalty") or 1.0
    body = {"repeat_penalty": penalty}
    if penalty != 1:
        body |= {"repetition_penalty": penalty, "repeat_last_n": weights.context}
    return entry.model_copy(update={"max_context": weights.context, "extra_body": body | entry.extra_body})


def compare_benchmarks(
    spec: Spec,
    weights: Weights,
    entry: ModelSpec,
    store: Store,
    run_id: str,
    progress: Callable[[str, int, int], None],
    warn: Callable[[str], None],
) -> tuple[Compared | None, list[str]]:
    """Return served minus local (None without a generative benchmark), and the log-likelihood benchmarks, which are
    left out. Local scores are reused. The server's never are: a corrected model is served under the same name."""
    settings, judge = spec.evaluate, judging.of(spec, store)
    if settings is None:
        return None, []
    kinds = dict.fromkeys(settings.domain, "domain") | dict.fromkeys(settings.general, "general")
    left_out = harness.likelihood_benchmarks(list(kinds), settings, judge=judge)
    kinds = {name: kind for name, kind in kinds.items() if name not in left_out}
    if not kinds:
        return None, left_out
    with needed_by("evaluation"):
        from evals.harness.served_models import Served

    def score(name: str, checkpoint: str, subject: Subject, path: str) -> Arm:
        params = {"model": path or entry.model}
        store.start_checkpoint(checkpoint, run_id, name, ELSEWHERE, params, 0, "", "", path, "final")
        store.finish_checkpoint(checkpoint, params)

        def report(benchmark: str, done: int, total: int) -> None:
            progress(f"{name}: {benchmark}", done, total)

        harness.evaluate(
            checkpoint, subject, list(kinds), settings, store=store, judge=judge, progress=report, warn=warn
        )
        return Arm(name, [Run(store, checkpoint)])

    local_id = digest([LOCAL, identity(ModelSpec(model=weights.path, adapter=weights.adapter), fetch=True)])
    served_id = digest([SERVED, run_id])
    store.keep_elsewhere([local_id])
    local = score(LOCAL, local_id, weights, weights.adapter or weights.path)
    served = score(SERVED, served_id, Served(entry, SERVED), "")
    compared = pairs.compare(local, served, kinds, accept=UNDER_TEST)
    return compared, left_out
