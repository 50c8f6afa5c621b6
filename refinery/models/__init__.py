"""One interface for text generation and likelihoods, from a server or an in-process model."""

from typing import Any

from refinery.errors import UserError
from refinery.models.files.gguf import found, is_gguf
from refinery.models.interface import BY_WEIGHTS, Likelihood, Model, Reply, Sampling
from refinery.models.settings import ANY_SERVER, AT, ModelSpec, shorten_address
from refinery.models.weights import (
    adapter_folder,
    folder,
    folder_here,
    read_lossy_dtypes,
    resolve,
    shaping,
    weights_digest,
)
from refinery.records import digest


def identity(spec: ModelSpec, *, fetch: bool = False) -> str:
    """Identify the model: a local model's weights digest, or a served model's name with its provider or else address.

    Other settings that affect answers count if set: adapter, max_context, dtype, bits, extra_body, the chat template's
    switches and, for a server that scores text, the tokenizer (it is sent token ids). The key, price and
    concurrency are not, nor whether vLLM or transformers runs the weights. A hub model that is not on this machine is
    identified by name until `fetch` downloads it. Loads no weights.
    """
    if spec.from_ is not None:
        return f"rewriter {spec.from_}"  # only the full spec determines its weights (spec.model_identity)
    declared: dict[str, Any] = {"extra_body": spec.body}
    where = ""
    if spec.backend == "openai":
        base = spec.model
        provider = spec.provider or next(iter(spec.urls), ANY_SERVER)
        if "://" in provider or provider in spec.urls:
            where = AT + shorten_address(provider)
        elif provider != ANY_SERVER:
            base = f"{provider}/{spec.model}"
        declared["tokenizer"] = spec.tokenizer if spec.likelihood and spec.tokenizer != spec.model else None
    else:
        path = found(spec.model) if is_gguf(spec.model) else folder(spec.model, spec.revision, fetch=fetch)
        base = BY_WEIGHTS + weights_digest(path) if path else f"hub:{resolve(spec.model)}@{spec.revision or 'main'}"
        declared["max_context"] = spec.max_context
        declared["dtype"] = spec.dtype if spec.dtype != "auto" else None
        declared["bits"] = spec.bits
        declared["adapter"] = weights_digest(adapter_folder(spec.adapter)) if spec.adapter else None
        declared["fast_paths"] = "off" if spec.backend == "transformers" and not spec.fast_paths else None
        declared["args"] = shaping(spec.args) if spec.backend == "vllm" else None
    more = {key: value for key, value in declared.items() if value}
    return f"{base}+{digest(more, 8)}{where}" if more else base + where


def open_model(spec: ModelSpec, name: str = "", known: str = "") -> Model:
    """Open a model; weights load on first use. `name` is its name under `models:`, for messages; `known` overrides the
    identity computed from its entry. Raises UserError for a rewriter that is not trained yet."""
    if spec.from_ is not None:
        raise UserError(f"models.{name}: rewriters.{spec.from_} is not trained yet; `refinery run` trains it")
    if spec.backend == "openai":
        from refinery.models.openai import OpenAIModel

        return OpenAIModel(spec, identity(spec), name)
    known = known or identity(spec, fetch=True)
    if spec.dtype == "auto" and read_lossy_dtypes(folder_here(spec.adapter or spec.model)):
        spec = spec.model_copy(update={"dtype": "float32"})
    if spec.backend == "vllm":
        from refinery.models.vllm import VllmModel

        return VllmModel(spec, known, name)
    from refinery.models.transformers import TransformersModel

    return TransformersModel(spec, known, name)
