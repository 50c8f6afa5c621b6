"""The most memory that each stage of a run holds on a CPU. Loads no weights.

It adds to the estimates that settings are fitted by (fitting.py, inference.py) exactly the headroom that they are
fitted with. Beyond those it counts what no setting changes: another writer, merging, and the report's encoders. The
run gives freed memory back before it gets there (refinery/models/local/resident.py). A run without a forecast is held
to a container's limit by check.py.
"""

from collections.abc import Sequence
from contextlib import suppress

from refinery.errors import UserError
from refinery.models.encoder import DEFAULT as ENCODER
from refinery.models.encoder import estimate_encoder_bytes
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine
from refinery.models.local.dimensions import USUAL_TOKENS
from refinery.models.local.entailment import DEFAULT as CROSS_ENCODER
from refinery.params import marked
from refinery.plan.outlines import JobOutline
from refinery.spec.spec import Spec
from trainers.memory.check import Samples
from trainers.memory.fitting import Workload, add_headroom, choose_settings
from trainers.memory.host import estimate_host
from trainers.memory.inference import estimate_generation, may_score_in_float32


def forecast_peaks(spec: Spec, pending: Sequence[JobOutline], machine: Machine) -> dict[str, int]:
    """Return bytes by stage; {} unless the spec is of the kind that `run ROWS` and `repair` write. Raises UserError if
    its model or rows cannot be read."""
    is_written = all(each.params.is_steered for each in pending)
    if not (is_written and machine.device == "cpu" and spec.source and spec.train) or spec.matrix:
        return {}
    if not (workloads := Samples(spec).list_workloads(pending)):
        return {}
    model, settings = workloads[0].model, spec.evaluate
    tokens = _count_longest(workloads[0], settings.max_tokens if settings else 0)
    rows, dtype = (settings.batch_size, settings.dtype) if settings else (1, "auto")
    if may_score_in_float32(spec, (each.params for each in pending)):
        dtype = "float32"
    scoring = estimate_generation(model, rows, tokens, dtype, machine)
    fitted = {each.job.name: chosen.memory for each in workloads if (chosen := choose_settings(each, machine))}
    rewriting = max((needed for name, needed in fitted.items() if name in spec.rewriters), default=0)
    training = max((needed for name, needed in fitted.items() if name not in spec.rewriters), default=0)
    encoders = estimate_encoders(spec)
    diagnoses = any(each.data in spec.graph for each in pending)  # how the rows differ from the source's
    needs = {
        "refine": max(rewriting, _estimate_writers(spec, tokens, machine)) + encoders,
        "train": max(training, scoring, estimate_host(spec, pending).memory),
        "evaluate": scoring + encoders,
        "report": max(scoring, estimate_encoder_bytes([ENCODER, CROSS_ENCODER]) if diagnoses else 0),
    }
    return {stage: add_headroom(needed, machine) for stage, needed in needs.items()}


def _count_longest(workload: Workload, answer_tokens: int) -> int:
    """Return the tokens of the longest row or general prompt with its answer. `max_length` may be far more."""
    rows = workload.course.prepared.rows
    longest = max(max(row.tokens, len(row.prompt) + answer_tokens) for row in rows)
    return max(USUAL_TOKENS, min(workload.job.params.max_length, longest))


def estimate_encoders(spec: Spec) -> int:
    """Those of the graph, and the one that scores similarity."""
    domain = spec.evaluate.domain if spec.evaluate else []
    scoring = [ENCODER] * any(name.endswith("similarity") for name in domain)
    named = (name for step in spec.graph.values() for _, name in marked(step.params, "encoder"))
    return estimate_encoder_bytes([*scoring, *named])


def _estimate_writers(spec: Spec, tokens: int, machine: Machine) -> int:
    """Of the step whose models need most: one that a step does not use is closed."""
    by_step = [{name for _, name in marked(step.params, "model")} for step in spec.graph.values()]
    needs = {}
    for name in set().union(*by_step):
        entry = spec.models[name]
        with suppress(UserError):  # the step that needs the model reports it
            weights = spec.model_ref if entry.from_ else ModelRef.of(entry)
            shapes = weights.load_shapes()[1] if entry.backend == "transformers" else None
            needs[name] = estimate_generation(shapes, entry.batch_size, tokens, entry.dtype, machine) if shapes else 0
    return max((sum(needs.get(name, 0) for name in names) for names in by_step), default=0)
