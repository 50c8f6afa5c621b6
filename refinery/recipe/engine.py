"""Whether a written spec generates and scores with vLLM.

An engine is started once on random weights of the model's size. If it does not start, a note gives its error. The
choice among candidates always runs in Refinery's process. Evaluation starts one engine for each checkpoint and merges
an adapter once; see evals/harness/prefixes.py for `skill_items: staged`. An engine gets `max_context` tokens, or else
as much of the model's context as fits. Its share of the GPU is set in refinery/models/vllm.py.
"""

from collections.abc import Callable, Sequence

from refinery.models.settings import ModelSpec, program
from refinery.models.tokens import context_of
from refinery.models.vllm import SCORING_SHARE, find_start_error, with_share
from refinery.recipe.sections import count_longest_tokens, list_vllm_arguments
from refinery.recipe.settings import BaseShapes, Settings
from refinery.spec.spec import Spec

SUITE_TOKENS = 9216
"""The suite's longest prompt and answer, where reasoning may take up to half the context."""
KEYS = ("models.self.backend", "evaluate.backend")


def choose_vllm_context(
    spec: Spec, base: BaseShapes, settings: Settings, overrides: Sequence[str], log: Callable[[str], None]
) -> int | None:
    """Return the context to give vLLM, or None to run the model in this process: if vLLM is not installed or does not
    start, if the user names a backend, and for quantised weights. The lab's model is done before vLLM has started."""
    is_named = any(each.partition("=")[0].strip() in KEYS for each in overrides)
    is_off_gpu = spec.device in ("cpu", "mps")  # an engine would take the GPU that the spec avoids
    if is_named or is_off_gpu or settings.tier == "lab" or settings.inference.bits or not program("vllm"):
        return None
    needed = max(SUITE_TOKENS, count_longest_tokens(settings) + 2 * settings.rewrite_tokens)
    context = min(needed, context_of(base.skeleton.config) or needed)
    log("trying whether vLLM starts with this model")
    entry = ModelSpec(
        backend="vllm",
        model=spec.model,
        revision=spec.revision,
        trust_remote_code=spec.trust_remote_code,
        dtype=settings.inference.dtype,
        max_context=context,
        args=list_vllm_arguments(settings),
    )
    if error := find_start_error(with_share(entry, SCORING_SHARE)):
        log(f"note: going on without vLLM, which does not start: {error}")
        return None
    return context
