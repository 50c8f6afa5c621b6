"""A model's settings in a spec: where it runs, how requests are sent, and what it may cost."""

import re
import shutil
from pathlib import Path
from typing import Any, Literal

from pydantic import Field, NonNegativeFloat, PositiveFloat, PositiveInt, SecretStr, field_validator

from refinery.errors.secrets import remember_secret, remember_settings
from refinery.params import Section
from refinery.records import digest

BATCH_PRICE_SHARE = 0.5
"""What a request in a batch costs, as a share of the direct price."""
CACHE_WRITE_FACTOR = 1.25
"""What OpenAI and Anthropic charge for a token that is written to the prompt cache, relative to the input price."""
REASONING_TOKENS = 25_000
ANY_SERVER = "any"
"""As `provider`: the model's name alone identifies it."""
AT = " at "
"""Stands between a served model and its server's address in an identity."""


def shorten_address(url: str) -> str:
    """Return host, port and path: what tells servers apart, without credentials."""
    place = re.split(r"[?#]", url.split("://", 1)[-1])[0]
    host, _, path = place.rstrip("/").partition("/")
    if not re.fullmatch(r"|v\d+|~[0-9a-f]{8}", path):  # a gateway's path may hold its key
        path = f"~{digest(path, 8)}"
    return f"{host.rpartition('@')[2].lower()}/{path}".rstrip("/")


def without_address(identity: str) -> str:
    return identity.rpartition(AT)[0] or identity


def program(command: str) -> str | None:
    """Locate a program as a shell would, on PATH or by its path. Return None if it is not found."""
    return shutil.which(Path(command).expanduser().absolute() if "/" in command else command)


class Price(Section):
    """USD per million tokens."""

    input: NonNegativeFloat
    """For prompt tokens."""
    output: NonNegativeFloat
    """For generated tokens."""
    cached_input: NonNegativeFloat | None = None
    """For prompt tokens that the service reads from its prompt cache; defaults to `input`. Those that it writes to the
    cache count 1.25 times `input`."""


class ModelSpec(Section):
    """A source of text or likelihoods, which steps refer to by name. `model` defaults to the spec's own model.

    Credentials outside `api_key` (a password or key in `base_url`, `extra_body` or `args`, HF_TOKEN, an imported log)
    are masked in messages, in the store and in whatever a server echoes. Write them as `${NAME}`: a run's stored spec
    keeps the name, but not a literal value. A certificate authority of your own is read from the file that
    SSL_CERT_FILE, REQUESTS_CA_BUNDLE or CURL_CA_BUNDLE names.

    With `batch`, steps run in turn on this machine, also with `--on`, 100,000 rows at a time, and use the model's first
    address. Batches are split at 50,000 requests or 200 MB. Of the budget, each reserves `max_tokens` for every answer
    and one token per byte of the request. Its requests get no `reasoning_tokens`. If the account's queue is full,
    smaller batches follow after a pause of up to ten minutes, and double again with each that runs. A service without
    a Batch API is reported before anything is paid.

    Open batches are recorded in refinery.duckdb.batches/, beside the store. A batch's input and result files are
    deleted at the service once its answers are stored. A file that cannot be deleted is named in a warning, and a kill
    at that moment leaves it there. The SDK's OPENAI_CUSTOM_HEADERS, organisation and project variables are not sent.
    """

    from_: str | None = Field(default=None, alias="from")
    """A name under `rewriters`: use the weights trained there. They are trained before the first step that uses this
    model. Each rewriter is also available here under its own name, with backend transformers."""
    backend: Literal["transformers", "openai", "vllm"] = "transformers"
    """transformers runs in this process; vllm starts `vllm serve` on this machine for the run; openai calls any
    OpenAI-compatible server (one that is already running, or a provider)."""
    model: str = ""
    """A hub id, a folder, a GGUF file, or the model's name at the server; defaults to the spec's own model."""
    adapter: str | None = None
    """A LoRA adapter's folder (peft), applied to `model`; backends transformers and vllm."""
    base_url: str | None = None
    """The server's address up to and including /v1. Another address is another model, unless `provider` is set."""
    base_urls: list[str] = []
    """Several servers of the same model: the least loaded is used first, and one that is down is skipped for a
    while. The first address identifies the model, so add new ones at the end."""
    provider: str | None = None
    """Stands for the address in the model's identity: entries with the same `model` and `provider` share stored
    replies. Give a name of your own; for a server that has moved, its old `base_url`; or `any`, which also takes the
    replies that Refinery 0.4.0 stored under the model's name alone."""
    api_key: SecretStr | None = Field(default=None, exclude=True)
    """Written "${OPENAI_API_KEY}": taken from the environment, never stored, logged or fingerprinted."""
    concurrency: PositiveInt = 64
    """Maximum requests in flight per server; fewer while it refuses requests or more would only queue."""
    timeout: PositiveFloat = 120.0
    """Seconds per try. After a timeout the next try has twice as long, up to four times, and fewer requests are
    sent at once."""
    total_timeout: PositiveFloat | None = None
    """Seconds for a request with all its tries and the waits between them."""
    retries: int = Field(default=8, ge=0)
    """Tries after the first, with growing waits. A rate-limited request keeps retrying while others are answered."""
    patience: PositiveFloat = 120.0
    """Seconds for which servers that have answered before may be unreachable, or rate-limit every request, before that
    counts as a failure."""
    price: Price | None = None
    """For plan and budget; a cost is unknown without it."""
    reasoning_tokens: int | None = Field(default=None, ge=0)
    """Once reasoning has cut a server's reply short, that request and all later ones may use this many tokens more than
    their `max_tokens`, or as many as the server allows. Default: 25,000 with backend openai, else 0. Changing it does
    not rerun any step."""
    budget: PositiveFloat | None = None
    """USD that one run may spend on this model; needs a price. Requests in flight at the limit are still billed."""
    batch: bool = False
    """Send the steps' requests through the service's Batch API, at half of `price`; answers may take 24 hours. Needs
    the extra `batch`. Changing it does not rerun any step."""
    likelihood: Literal["prompt_logprobs", "echo"] | None = None
    """How an openai server scores text: vLLM's prompt_logprobs, or echo with logprobs. None: it does not."""
    tokenizer: str | None = None
    """A folder or hub id with the served model's tokenizer, for scoring and raw completions; defaults to `model`."""
    command: str = "vllm"
    """The vllm program of backend vllm: a name on PATH or a path, which may be in another environment."""
    args: list[str] = []
    """Further arguments of `vllm serve`: ["--enforce-eager", "--max-model-len=4096"]."""
    replicas: PositiveInt | None = None
    """Engines that Ray places on a cluster (`refinery run --on`), each on as many GPUs as `args` ask for
    (--tensor-parallel-size and its like); by default one per machine, with all of its GPUs."""
    dtype: str = "auto"
    """float32, bfloat16 or float16. With transformers, auto is bfloat16 on a GPU that supports it, else float32. With
    vllm, auto is the weights' dtype, but float32 on a CPU without bfloat16 support. For a checkpoint whose update 16
    bits would round away, auto is float32."""
    bits: Literal[4, 8] | None = None
    """transformers: quantise the weights as they are loaded. Needs bitsandbytes."""
    device: str = "auto"
    """transformers: cpu, cuda, cuda:1, mps; default: the spec's `device`. vllm: cuda:1 gives the engine that GPU."""
    batch_size: PositiveInt = 32
    """transformers: requests that are run together."""
    max_context: PositiveInt | None = None
    """Maximum tokens of prompt plus answer; defaults to the model's own limit. An openai server sets its own limit:
    there this is used by evaluations, which truncate their prompts to it, and by `refinery doctor`."""
    revision: str | None = None
    trust_remote_code: bool = False
    fast_paths: bool = True
    """transformers: false generates with transformers' own `generate`. Default: the spec's `fast_paths`."""
    chat_template_kwargs: dict[str, Any] = {}
    """Arguments of its chat template, like the spec's `chat_template_kwargs`, which are the default if this entry is
    for the spec's own model. They are sent to vLLM and SGLang with every chat request."""
    extra_body: dict[str, Any] = {}
    """Sent unchanged with every request, for server options beyond the OpenAI fields; null removes a field: {seed:
    null}. Fields that a server rejects by name are omitted or renamed automatically."""

    @field_validator("api_key")
    @classmethod
    def _trim_key(cls, key: SecretStr | None) -> SecretStr | None:
        """A key that was copied, or read from a file, often comes with a line end."""
        if key is None:
            return None
        text = key.get_secret_value().strip()
        remember_secret(text)
        if not (text.isascii() and text.isprintable()):
            raise ValueError("api_key holds a line break or a character that is not ASCII; copy the key again")
        return SecretStr(text)

    def model_post_init(self, context: Any, /) -> None:
        remember_settings({"urls": self.urls, "args": self.args, "extra_body": self.extra_body}, in_model=True)

    @property
    def urls(self) -> list[str]:
        return [*([self.base_url] if self.base_url else []), *self.base_urls]

    @property
    def at_once(self) -> int:
        """Number of concurrent requests, across all of its servers or in one batch."""
        return self.batch_size if self.backend == "transformers" else self.concurrency * max(1, len(self.urls))

    @property
    def extra_reasoning_tokens(self) -> int:
        """`reasoning_tokens`, or its default. Local weights get none, so that both of their backends answer alike."""
        if self.reasoning_tokens is not None:
            return self.reasoning_tokens
        return REASONING_TOKENS if self.backend == "openai" else 0

    @property
    def scores_text(self) -> bool:
        """Whether it gives likelihoods. vLLM 0.31 fails when it scores a prompt with an adapter."""
        if self.backend == "vllm":
            return self.adapter is None
        return self.backend == "transformers" or self.likelihood is not None

    @property
    def template_options(self) -> dict[str, Any]:
        """What goes to the chat template besides the messages."""
        return {**(self.extra_body.get("chat_template_kwargs") or {}), **self.chat_template_kwargs}

    @property
    def body(self) -> dict[str, Any]:
        """`extra_body` with the switches of the chat template."""
        return {**self.extra_body, **({"chat_template_kwargs": found} if (found := self.template_options) else {})}

    def cost(
        self,
        prompt_tokens: int,
        completion_tokens: int,
        *,
        batched: bool = False,
        cache_reads: int = 0,
        cache_writes: int = 0,
    ) -> float | None:
        """Return the cost of these tokens in USD, or None if no price is set. `cache_reads` and `cache_writes` are
        among the prompt tokens."""
        price = self.price
        if price is None:
            return None
        total = prompt_tokens * price.input + completion_tokens * price.output
        total += cache_writes * price.input * (CACHE_WRITE_FACTOR - 1)
        if price.cached_input is not None:
            total -= cache_reads * (price.input - price.cached_input)
        if batched:
            total *= BATCH_PRICE_SHARE
        return total / 1e6
