"""lm-eval's view of a served model: any OpenAI-compatible server, or a `vllm serve` that we start for a checkpoint.

lm-eval's own server classes are not used: they support one address, rely on the server's tokenizer, send likelihood
tasks to servers that cannot score, and treat a failed request as an empty answer. Here likelihoods always use a local
tokenizer, prompts are sent as the same token ids that an in-process model would get, and the client is the one that
steps use (refinery/models), with several servers, retries, timeouts and budgets. Without a local tokenizer, chats are
sent as messages, for the server to apply its own template, and text as text.
"""

import asyncio
import json
import tempfile
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from lm_eval.api.model import TemplateLM
from lm_eval.models.utils import normalize_gen_kwargs, postprocess_generated_text

from evals.compare.comparable import UNKNOWN
from evals.harness.models import longest, template_of
from evals.harness.served_tools import ServedTools
from refinery.errors import RowError, UserError
from refinery.models import open_model
from refinery.models.files.gguf import stored_as
from refinery.models.files.reference import ModelRef
from refinery.models.interface import Reply, Sampling
from refinery.models.local.reasoning import decode_reply, hides_markers
from refinery.models.replies import BEGUN
from refinery.models.settings import ModelSpec, without_address
from refinery.models.tokens import pin_date, render_prompt
from refinery.models.vllm import SCORING_SHARE, with_share
from refinery.models.weights import resolve, shaping
from refinery.records import Message, digest

STOPS = 4
"""Number of stop strings that OpenAI-style servers accept; the others are applied locally."""

KEEP_SPECIAL = {"skip_special_tokens": False, "spaces_between_special_tokens": False}
"""Makes vLLM return the special tokens that mark a model's reasoning."""

OF_THE_SERVER = "the server's own"
"""The chat template of a server with no local tokenizer."""


class Served:
    """A checkpoint behind a server: nothing is started or sent until a benchmark needs it."""

    batch_size: int | None = None
    backend: str
    base_template: str | None = None

    def __init__(self, entry: ModelSpec, name: str = "", adapter: str | None = None):
        """`entry`: how to reach or start it; `name`: its name under `models:`, for messages. `adapter` (backend vllm):
        LoRA weights to merge into `entry.model` first, since vLLM cannot score text with an adapter. Raises UserError
        if a needed tokenizer is missing."""
        self.entry, self.name, self.adapter = entry, name, adapter
        self.place = f"models.{name}" if name else f"model {entry.model}"
        self.backend, ours = entry.backend, entry.backend == "vllm"
        self.dtype, self.device = (entry.dtype, _device()) if ours else (UNKNOWN, UNKNOWN)
        self.scores_text = ours or entry.likelihood is not None
        self.tokenizer = _tokenizer(entry, self.place)
        self.stored = stored_as(Path(_files(entry))) if ours else ""
        switches = entry.template_options
        untold = f"{OF_THE_SERVER}, {json.dumps(switches, sort_keys=True)}" if switches else OF_THE_SERVER
        self.chat_template = untold if self.tokenizer is None else template_of(self.tokenizer, switches)
        declared = {"args": shaping(entry.args) if ours else None, "max_context": entry.max_context}
        self.generation = {key: value for key, value in declared.items() if value}
        self._merged: tempfile.TemporaryDirectory[str] | None = None
        self.has_engine = False
        """An engine of ours was started for it, and has not been closed."""

    @cached_property
    def context(self) -> int | None:
        if self.entry.max_context or self.tokenizer is None:
            return self.entry.max_context
        from refinery.models.loading import config_of

        try:
            config = config_of(_files(self.entry), trust_remote_code=self.entry.trust_remote_code)
            return longest(config, self.tokenizer)
        except OSError, ValueError:  # a tokenizer alone
            return None

    @cached_property
    def lm(self) -> ServedLM:
        entry = with_share(self.entry, SCORING_SHARE) if self.device == "cuda" else self.entry
        if self.adapter is not None:
            self._merged = tempfile.TemporaryDirectory(prefix="refinery-merged-")
            entry = entry.model_copy(update={"model": self._merged.name})
        if self.tokenizer is not None and hides_markers(self.tokenizer):
            entry = entry.model_copy(update={"extra_body": {**KEEP_SPECIAL, **entry.extra_body}})
        model = open_model(entry, self.name, known=entry.model)
        return ServedLM(model, self.tokenizer, self.context, self.place, entry.template_options, self._prepare_engine)

    def _prepare_engine(self) -> None:
        """The engine starts with the first request, so saved answers are scored without it, and without a merge."""
        if not self.has_engine and self.adapter is not None and self._merged is not None:
            _merge(self.entry, self.adapter, self._merged.name)
        self.has_engine = self.backend == "vllm"

    def close(self) -> None:
        self.has_engine = False
        if lm := self.__dict__.pop("lm", None):
            lm.close()
        if self._merged is not None:
            self._merged.cleanup()
            self._merged = None


class ServedLM(TemplateLM):
    """`model` is the client (refinery/models). Answers go to the cache hook as they arrive, so an interrupted
    evaluation keeps them. A permanently failed request is not scored as wrong: it stops the evaluation once all others
    are answered."""

    def __init__(
        self,
        model: Any,
        tokenizer: Any,
        context: int | None,
        place: str,
        options: dict[str, Any],
        prepare: Callable[[], None] = lambda: None,
    ):
        """`options` go to the chat template. `prepare` is called before each batch of requests."""
        super().__init__()
        self.model, self.tokenizer, self.context, self.place = model, tokenizer, context, place
        self.options, self._prepare = options, prepare
        self._about: tuple[bool, int | None] = False, None
        self._thinks = False
        """The model was seen to reason before answering, so a stop string could cut its reasoning short."""
        self._chats: dict[str, tuple[list[Message], Sequence[Any]]] = {}
        """The turns and tools behind each text that stands for a chat."""
        self._tools = ServedTools(model)
        self._with_reasoning: set[str] = set()
        """The chats whose reasoning is scored, so it is kept where the server sends it apart."""
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="served", daemon=True)
        self._thread.start()

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self.model.close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    # ---- text and tokens

    @property
    def tokenizer_name(self) -> str:
        return self.place

    @property
    def eot_token_id(self) -> int:
        return int(self.tokenizer.eos_token_id)

    @property
    def prefix_token_id(self) -> int:
        bos = self.tokenizer.bos_token_id
        return self.eot_token_id if bos is None else int(bos)

    def apply_chat_template(
        self, chat_history: list[Message], add_generation_prompt: bool = True, **options: Any
    ) -> str:
        if self.tokenizer is None:
            tools = options.get("tools") or ()
            text = f"tools: {json.dumps(tools, ensure_ascii=False)}\n" if tools else ""
            text += "".join(f"{turn['role']}: {turn['content']}\n" for turn in chat_history)
            self._chats[text] = list(chat_history), tools
            self._with_reasoning |= {text} if options.get("enable_thinking") else set()
            return text
        ending: dict[str, Any] = {
            "add_generation_prompt": add_generation_prompt,
            "continue_final_message": not add_generation_prompt,
        }
        return render_prompt(self.tokenizer, chat_history, **pin_date(self.tokenizer) | ending | self.options | options)

    def tok_encode(self, string: str, add_special_tokens: bool | None = None, **_: Any) -> list[int]:
        """Tokenize like lm-eval's transformers class: text that starts with the prefix token does not get a second
        one."""
        if add_special_tokens is None:
            add_special_tokens = not string.startswith(self.tokenizer.decode(self.prefix_token_id))
        return list(self.tokenizer.encode(string, add_special_tokens=add_special_tokens))

    # ---- likelihoods

    def _loglikelihood_tokens(
        self, requests: list[tuple[tuple[str, str], list[int], list[int]]], **_: Any
    ) -> list[tuple[float, bool]]:
        """Return (sum of the continuation's log-probabilities, whether it is greedy) per request; some tasks are scored
        on the second value alone."""

        async def score(request: tuple[tuple[str, str], list[int], list[int]]) -> tuple[float, bool]:
            texts, prompt, target = request
            if self.context:  # reserve one position for the token that a server must generate
                prompt = prompt[max(0, len(prompt) + len(target) + 1 - self.context) :]
            found = await self.model.score_ids(prompt, target)
            answer = sum(logprob for logprob, _ in found), all(top is True for _, top in found)
            if texts is not None:
                self.cache_hook.add_partial("loglikelihood", texts, answer)
            return answer

        return self._each(score, requests)

    def loglikelihood_rolling(self, requests: list[Any], disable_tqdm: bool = False) -> list[float]:
        from lm_eval.utils import get_rolling_token_windows, make_disjoint_window

        if not self.context:
            raise UserError(f"{self.place}: a perplexity needs max_context, the tokens that the server takes")
        found = []
        for request in requests:
            (text,) = request.args
            windows = get_rolling_token_windows(self.tok_encode(text), self.prefix_token_id, self.context - 1, 1)
            parts: list[Any] = [(None, *make_disjoint_window(window)) for window in windows]
            found.append(sum(logprob for logprob, _ in self._loglikelihood_tokens(parts)))
            self.cache_hook.add_partial("loglikelihood_rolling", (text,), found[-1])
        return found

    # ---- text

    def generate_until(self, requests: list[Any], disable_tqdm: bool = False) -> list[str]:
        times: Counter[str] = Counter()
        asked = []
        for request in requests:
            times[key := digest(list(request.args))] += 1
            asked.append((request.args, times[key] - 1))

        async def answer(one: tuple[tuple[str, dict[str, Any]], int]) -> str:
            (prompt, options), sample = one
            sampling, until = _sampling(options)
            freely = replace(sampling, stop=())
            reply = await self._reply(prompt, freely if self._thinks else sampling, sample)
            thinks = bool(BEGUN.match(reply.text))
            if thinks and sampling.stop and not self._thinks:  # the template is known only to the server
                self._thinks = True
                reply = await self._reply(prompt, freely, sample)
            text = reply.text if thinks else str(postprocess_generated_text(reply.text, until, None))
            known = reply.completion_tokens or not reply.text  # servers may omit the count
            cut = reply.finish_reason == "length" and text == reply.text
            self._about = cut, reply.completion_tokens if known else None
            self.cache_hook.add_partial("generate_until", (prompt, options), text)
            return text

        return self._each(answer, asked)

    def about(self, answer: str) -> tuple[bool, int | None]:
        """Return (truncated, token count) for the answer being passed to the cache hook."""
        return self._about

    async def _reply(self, prompt: str, sampling: Sampling, sample: int) -> Reply:
        try:
            if prompt in self._chats:
                sampling = replace(sampling, reasoning=prompt in self._with_reasoning)
                chat, tools = self._chats[prompt]
                if tools:
                    return await self._tools.generate(chat, tools, sampling, sample)
                return await self.model.generate(chat, sampling, sample)
            if self.tokenizer is None:
                return await self.model.generate(prompt, sampling, sample)
            ids = self.tok_encode(prompt)
            if self.context:
                ids = ids[-(self.context - sampling.max_tokens) :]
            name = digest([without_address(self.model.identity), prompt, repr(sampling), sample])
            reply = await self.model.complete_ids(ids, sampling, name)
            if not hides_markers(self.tokenizer):
                return reply
            return replace(reply, text=decode_reply(self.tokenizer, self.tok_encode(reply.text, False)))
        except RowError as error:
            if error.reason in ("empty_response", "cut_off", "refused"):
                return Reply("", "length" if "length" in error.detail else "stop", 0, 0)
            raise

    # ---- many at once

    def _each[T](self, ask: Callable[[Any], Awaitable[T]], requests: Sequence[Any]) -> list[T]:
        """Run all requests and return the answers in order. A wrong address or an exhausted budget aborts at once;
        other failures are raised after all other requests finish."""

        async def answer(request: Any) -> T | RowError:
            try:
                return await ask(request)
            except RowError as error:
                return error

        async def work() -> list[T | RowError]:
            tasks = [asyncio.ensure_future(answer(request)) for request in requests]
            try:
                return await asyncio.gather(*tasks)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)

        self._prepare()
        future = asyncio.run_coroutine_threadsafe(work(), self._loop)
        try:
            found = future.result()
        except BaseException:
            future.cancel()
            raise
        failed = [each for each in found if isinstance(each, RowError)]
        if failed:
            raise UserError(self._failed(failed, len(found)))
        return found  # type: ignore[return-value]

    def _failed(self, failed: Sequence[RowError], asked: int) -> str:
        first = failed[0]
        cure = "what was answered is kept: run the same command again"
        if first.reason == "prompt_too_long":
            cure = "set `max_context` to the server's context length, and prompts are truncated on the left"
        return f"{self.place}: {len(failed)} of {asked} requests failed ({first.reason}: {first.detail}); {cure}"


def _sampling(options: dict[str, Any]) -> tuple[Sampling, list[str]]:
    """Convert a task's generation settings to (sampling parameters, stop strings)."""
    given = normalize_gen_kwargs(dict(options))
    until = [each for each in given["until"] if each]
    drawn = bool(given.get("do_sample")) and float(given.get("temperature") or 0) > 0
    sampling = Sampling(
        temperature=float(given.get("temperature", 1.0)) if drawn else 0.0,
        top_p=float(given.get("top_p", 1.0)) if drawn else 1.0,
        top_k=int(given.get("top_k", 0)) if drawn else 0,
        max_tokens=int(given["max_gen_toks"]),
        stop=tuple(until[:STOPS]),
    )
    return sampling, until


def _device() -> str:
    import torch

    return "cuda" if torch.cuda.is_available() else "cpu"


def _files(entry: ModelSpec) -> str:
    return resolve(entry.model if entry.backend == "vllm" else entry.tokenizer or entry.model)


def _tokenizer(entry: ModelSpec, place: str) -> Any:
    """Load the tokenizer; None if the server's entry names none and needs none for likelihoods."""
    if entry.backend == "openai" and entry.tokenizer is None and entry.likelihood is None:
        return None
    from transformers import AutoTokenizer

    try:
        return AutoTokenizer.from_pretrained(_files(entry), trust_remote_code=entry.trust_remote_code)
    except (OSError, ValueError) as error:
        line = str(error).strip().splitlines()[0]
        raise UserError(f"{place}: no tokenizer of {entry.model} (name it with tokenizer:): {line}") from error


def _merge(entry: ModelSpec, adapter: str, folder: str) -> None:
    """Merge the adapter into the base and save the result for a server to load."""
    from trainers.weights.checkpoint import write_checkpoint

    dtype = "bfloat16" if entry.dtype == "auto" else entry.dtype
    model, tokenizer = ModelRef.of(entry).load(dtype, "cpu", adapter=adapter)
    write_checkpoint(model, tokenizer, Path(folder))
