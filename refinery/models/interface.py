"""The interface that all backends share, and its result types."""

import math
from dataclasses import dataclass, field
from typing import Any, Literal, Protocol

from refinery.errors import RowError
from refinery.records import Message

FinishReason = Literal["stop", "length"]

BY_WEIGHTS = "weights:"
"""How a model's identity begins if it is the digest of its weights. Only such a model cannot change under its name."""

Prompt = list[Message] | str
"""Chat messages, or a raw text to complete without a chat template. If the messages end with an assistant turn, that
turn is continued."""


@dataclass(frozen=True, slots=True)
class Sampling:
    """Sampling parameters. temperature 0 is greedy decoding; top_p 1 and top_k 0 turn those filters off."""

    temperature: float = 0.0
    top_p: float = 1.0
    top_k: int = 0
    max_tokens: int = 512
    stop: tuple[str, ...] = ()
    """The answer ends before the first of these texts."""
    seed: int = 0
    schema: dict[str, Any] | None = field(default=None, hash=False)
    """A JSON Schema that the answer must follow, if the backend can enforce one."""
    repetition_penalty: float = 1.0
    """Above 1 the tokens of the prompt and of the answer so far are less likely (CTRL, arXiv:1909.05858, section 4.1).
    vLLM-like servers support it; OpenAI does not."""
    reasoning: bool = False
    """Whether reasoning that a server sends apart from the answer begins the reply's text, as a <think> block."""


@dataclass(frozen=True, slots=True)
class Request:
    """One request for generated text."""

    prompt: Prompt
    sampling: Sampling
    sample: int
    digest: str
    """Its cache key (refinery/models/cache/)."""


@dataclass(frozen=True, slots=True)
class Reply:
    """One answer. `finish_reason` is "stop" if the model ended it, "length" if a limit truncated it."""

    text: str
    finish_reason: FinishReason
    prompt_tokens: int
    """0 if the server did not report it."""
    completion_tokens: int
    """0 if the server did not report it. Some servers count the end token; the in-process backend does not."""
    cached: bool = False


@dataclass(frozen=True, slots=True)
class Likelihood:
    """How likely a continuation is: one natural-log probability for each of its tokens, no end token."""

    logprobs: list[float]
    cached: bool = False

    @property
    def tokens(self) -> int:
        return len(self.logprobs)

    @property
    def sum(self) -> float:
        return math.fsum(self.logprobs)

    @property
    def mean(self) -> float:
        """Per token, in nats; nan for an empty continuation."""
        return self.sum / self.tokens if self.logprobs else math.nan


@dataclass(slots=True)
class Counts:
    """A model's usage since it was opened. Tokens and cost exclude cached answers."""

    sent: int = 0
    cached: int = 0
    failed: int = 0
    prompt_tokens: int = 0
    completion_tokens: int = 0
    retries: int = 0
    """Requests that were sent again after a failure."""
    in_flight: int = 0
    """Requests now in flight, at a server or in an in-process model."""
    cost: float = 0.0
    """USD, for models that have a price."""
    cache_reads: int = 0
    cache_writes: int = 0
    """Of the prompt tokens, those that the service read from its prompt cache, and those that it wrote to it."""


class Model(Protocol):
    """Generates and scores text. Requests may run concurrently; the model does its own batching.

    Both calls raise RowError if only this request failed (prompt_too_long, invalid_text, empty_response, bad_request,
    bad_response; server_error, timeout and rate_limited are transient), and UserError if every request would fail.
    """

    identity: str
    """Identifies the model: the weights' digest, or a served model's name with its provider or address."""

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        """Answer or continue `prompt`. `sample` numbers the samples of one prompt; each gets its own noise."""
        ...

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        """Log-probabilities of `continuation` as the assistant's turn after `messages`, or as the rest of that turn."""
        ...

    async def user_slot(self) -> str:
        """Return the chat template's text before the user's content."""
        ...

    async def close(self) -> None: ...


def continues(prompt: Prompt) -> bool:
    """Whether the prompt is a chat whose last turn, the assistant's, is to be continued."""
    return not isinstance(prompt, str) and bool(prompt) and prompt[-1]["role"] == "assistant"


def texts_of(prompt: Prompt) -> list[str]:
    return [prompt] if isinstance(prompt, str) else [message["content"] for message in prompt]


def check_text(*texts: str) -> None:
    """Raise RowError invalid_text if a text has a lone surrogate, which no tokenizer, server or store accepts."""
    for text in texts:
        try:
            text.isascii() or text.encode("utf-8")
        except UnicodeEncodeError as error:
            raise RowError("invalid_text", f"lone surrogate at character {error.start}") from None
