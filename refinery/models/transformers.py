"""An in-process model on CPU or GPU, with continuous batching: a finished row frees its slot for the next.

Generated text does not depend on its batch: padding is masked, and sampling uses one uniform number for each (request,
position), from a counter-based generator keyed by the request's digest. Only the rounding of matrix products varies
with the batch shape. That is harmless in float32; in bfloat16 it may flip a token whose lead over the runner-up is
smaller than the rounding error.
"""

import asyncio
import contextlib
import math
import threading
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from refinery.errors import RowError, UserError
from refinery.models import tokens
from refinery.models.cache import generation_digest
from refinery.models.files.reference import ModelRef
from refinery.models.interface import Counts, Likelihood, Prompt, Reply, Sampling, check_text, continues, texts_of
from refinery.models.loading import load, with_adapter
from refinery.models.local.devices import arithmetic, device_lock, is_out_of_memory
from refinery.models.settings import ModelSpec
from refinery.models.weights import resolve
from refinery.records import Message
from refinery.store.batching import Batcher, Call, Feed
from refinery.versions import needed_by

if TYPE_CHECKING:
    from refinery.models.local.decoding import Row

__all__ = ["TransformersModel", "load", "resolve", "with_adapter"]

_Asked = tuple[Prompt, Sampling, str]
"""A request and its digest."""

LOGITS = 1 << 28
"""Maximum logits per scoring pass (1 GB in float32): large vocabularies are scored in smaller batches."""


class TransformersModel:
    """A local model. Weights load with the first request; requests then run together, up to `batch_size` at a time."""

    def __init__(self, spec: ModelSpec, identity: str, name: str = ""):
        self.spec, self.identity = spec, identity
        self.place = f"models.{name}" if name else f"model {spec.model}"
        self.counts = Counts()
        self._load, self._turn = threading.Lock(), threading.Lock()
        self._loaded: tuple[Any, Any] | None = None
        self._closing = False
        self._scored_rows = spec.batch_size
        """Rows per scoring pass; halved after running out of memory."""
        self._generations: Feed[_Asked] = Feed(self._generate, name="generate")
        self._likelihoods = Batcher(self._score, max_batch=spec.batch_size, name="score")

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        check_text(*texts_of(prompt))
        name = generation_digest(self.identity, prompt, sampling, sample)
        with self._under_way():
            return await self._generations((prompt, sampling, name))

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        check_text(continuation, *(message["content"] for message in messages))
        with self._under_way():
            return await self._likelihoods((messages, continuation))

    @contextlib.contextmanager
    def _under_way(self) -> Iterator[None]:
        self.counts.in_flight += 1
        try:
            yield
        finally:
            self.counts.in_flight -= 1

    async def user_slot(self) -> str:
        options = self.spec.template_options
        return await asyncio.to_thread(lambda: tokens.user_slot(self._model()[1], options, self.place))

    async def close(self) -> None:
        """Stop a running batch at its next token."""
        self._closing = True
        self._generations.close()
        self._likelihoods.close()
        self._loaded = None

    # ---- in the batchers' threads

    def _model(self) -> tuple[Any, Any]:
        with self._load:
            if self._loaded is None:
                spec = self.spec
                with needed_by("backend transformers"):
                    device, _ = arithmetic(spec.device)
                with device_lock(device):
                    loaded = ModelRef.of(spec).load(spec.dtype, spec.device, adapter=spec.adapter, bits=spec.bits)
                if not loaded[1].chat_template:
                    raise UserError(f"{self.place}: {spec.model} has no chat template; use a chat model or add one")
                tokens.switch(loaded[1], spec.chat_template_kwargs, self.place)
                self._loaded = loaded
            return self._loaded

    @contextlib.contextmanager
    def _computing(self, model: Any) -> Iterator[None]:
        """Let the threads that generate and score take turns where they must: on an Apple GPU, and on a model whose
        passes set its rotary factors."""
        from refinery.models.local.kv_cache import rope_switch

        with device_lock(model.device), self._turn if rope_switch(model) < math.inf else contextlib.nullcontext():
            yield

    def _context(self) -> int:
        own = tokens.context_of(self._model()[0].config)
        return min(length for length in (own, self.spec.max_context, 1 << 30) if length)

    def _prompt(self, prompt: Prompt) -> list[int]:
        return tokens.prompt_ids(self._model()[1], prompt, self.spec.template_options)

    def _generate(self, take: Callable[[int], list[Call[_Asked]]]) -> None:
        """Decode up to `batch_size` rows at a time; waiting rows join once a quarter of the slots are free."""
        from refinery.models.local import decoding

        model, tokenizer = self._model()
        size = self.spec.batch_size
        with self._computing(model):
            decoder = decoding.Decoder(model, tokenizer)
        calls: dict[int, Call[_Asked]] = {}
        while True:
            if free := decoder.count_room(size):
                new = [(call, _or_error(self._row, call.item)) for call in take(free)]
                for call, row in new:
                    if isinstance(row, RowError):
                        call.answer(row)
                    else:
                        calls[id(row)] = call
                decoder.join([row for _, row in new if not isinstance(row, RowError)])
                if not decoder.rows and not new:
                    return
            if decoder.rows:
                self._going_on()
                with self._computing(model):
                    ended = decoder.step()
                for row in ended:
                    calls.pop(id(row)).answer(_reply(row, tokenizer))

    def _row(self, asked: _Asked) -> "Row":
        from refinery.models.local import decoding

        messages, sampling, name = asked
        prompt, context = self._prompt(messages), self._context()
        if len(prompt) >= context:
            raise _too_long(len(prompt), context)
        limit = min(sampling.max_tokens, context - len(prompt))
        tail = max((len(stop.encode()) for stop in sampling.stop), default=0)
        after = prompt[-1:] if isinstance(messages, str) or continues(messages) else []
        return decoding.Row(0, prompt, sampling, limit, decoding.noise(name, limit), tail, after=after)

    def _going_on(self) -> None:
        if self._closing:
            raise RowError("interrupted", "the model was closed", transient=True)

    def _score(self, requests: list[tuple[list[Message], str]]) -> list[Likelihood | Exception]:
        from refinery.models.local import decoding

        model, tokenizer = self._model()
        context = self._context()
        answers: list[Likelihood | Exception] = []
        pairs = []
        for index, (messages, continuation) in enumerate(requests):
            prompt, target = _or_error(self._prompt, messages), tokens.continuation_ids(tokenizer, continuation)
            if isinstance(prompt, RowError):
                answers.append(prompt)
                continue
            answers.append(_too_long(len(prompt) + len(target), context) if target else Likelihood([]))
            if target and len(prompt) + len(target) <= context:
                pairs.append((index, prompt, target))
        pairs.sort(key=lambda pair: len(pair[2]))
        while pairs:
            self._going_on()
            size = min(
                self._scored_rows, LOGITS // (model.config.get_text_config().vocab_size * (len(pairs[-1][2]) + 1))
            )
            part = pairs[-max(1, size) :]
            try:
                with self._computing(model):
                    found = decoding.score(model, [pair[1:] for pair in part], tokenizer.pad_token_id or 0)
            except RuntimeError as error:
                if not is_out_of_memory(error) or len(part) == 1:
                    raise
                self._scored_rows = len(part) // 2
                continue
            pairs = pairs[: -len(part)]
            for (index, _, _), logprobs in zip(part, found, strict=True):
                answers[index] = Likelihood(logprobs)
        return answers


def _or_error[Asked, Made](make: Callable[[Asked], Made], asked: Asked) -> Made | RowError:
    """Return the result or its RowError, so that one failed request does not fail its batch."""
    try:
        return make(asked)
    except RowError as error:
        return error


def _reply(row: "Row", tokenizer: Any) -> Reply | RowError:
    from refinery.models.local import decoding

    text = row.text if row.text is not None else decoding.text_of(tokenizer, row.tokens, row.after)
    if not text.strip():
        return RowError("empty_response", f"{len(row.tokens)} tokens, {row.finish}")
    return Reply(text, row.finish or "length", len(row.prompt), len(row.tokens))


def _too_long(length: int, context: int) -> RowError:
    """Build the prompt_too_long error; `_score` also uses it as a placeholder until a result is written."""
    return RowError("prompt_too_long", f"{length} tokens; the context holds {context}")
