"""Client for any OpenAI-compatible chat server: builds requests, parses responses and tracks cost."""

import asyncio
import json
import re
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NoReturn, cast

import orjson

from refinery.errors import RowError, UserError
from refinery.errors.secrets import mask_known
from refinery.models import tokens
from refinery.models.cache import canonical_messages, generation_digest
from refinery.models.fields import Fields
from refinery.models.http import DEEPEST_BODY, MOST_TOKENS, Failure, is_too_deep, load_json
from refinery.models.interface import Likelihood, Prompt, Reply, Request, Sampling, check_text, continues, texts_of
from refinery.models.refusals import NO_ENDPOINT, VERSIONED, heard
from refinery.models.replies import read_reasoning, with_thinking, without_thinking
from refinery.models.servers import ServerPool
from refinery.models.settings import ModelSpec, without_address
from refinery.records import Message

WHOLE = ("stop", "eos", "eos_token", "stop_sequence", "end_turn", "complete", "completed")
CALLED = ("tool_calls", "tool_use")
CUT = ("length", "max_tokens", "max_output_tokens", "model_length")
FILTERED = ("content_filter", "safety", "refusal", "recitation", "prohibited_content", "blocklist", "sensitive")
"""Finish reasons that services use. Any other value, or none, may mean an incomplete answer."""

CHAT = "/chat/completions"
COMMENTS = re.compile(rb"(\s*:[^\n]*\n)+")
"""Keep-alive lines that a service sends before the JSON."""
GO_ON = ',"add_generation_prompt":false,"continue_final_message":true'
SURELY = 256
"""A server's prompt token count is checked for truncation from this value up: no server truncates to fewer."""
SPACELESS = re.compile(r"[\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3040-\u30ff\u3400-\u9fff]")
"""Letters of languages that put no spaces between words."""


class _NeedsRoom(RowError):
    """Reasoning has cut a reply short, and the model's entry allows more tokens."""


class OpenAIModel:
    """A served model. Raises RowError if one request failed permanently, and UserError if all would: a wrong key, model
    or address, a server that is down or always fails, a spent budget."""

    def __init__(self, spec: ModelSpec, identity: str, name: str = "", urls: list[str] | None = None):
        self.place = f"models.{name}" if name else f"model {spec.model}"
        urls = urls or spec.urls
        if not urls:
            raise UserError(f"{self.place}: backend openai needs a base_url, such as http://localhost:8000/v1")
        self.spec, self.identity = spec, identity
        self.served = spec.model
        """The model's name at the server."""
        self.servers = ServerPool(urls, self.place, spec)
        self.counts = self.servers.counts
        self.fields = Fields(self.place, spec.body)
        self._loading = threading.Lock()
        self._tokenizer: Any = None
        self._reasons = False
        self._stops_cut_reasoning = False

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        check_text(*texts_of(prompt))
        return await self._write(await self._as_sent(prompt), sampling, self._digest_for_seed(prompt, sampling, sample))

    def _digest_for_seed(self, prompt: Prompt, sampling: Sampling, sample: int) -> str:
        """The address is left out, so that a run can be reproduced on another server."""
        if sampling.temperature == 0:
            return ""
        return generation_digest(without_address(self.identity), prompt, sampling, sample)

    async def generate_with(self, chat: list[Message], fields: dict[str, Any], sampling: Sampling) -> Reply:
        """`fields`: more of the request's body, such as `tools`. Calls are returned in the text."""
        return await self._write(chat, sampling, "", fields)

    async def count_prompt_tokens(self, chat: list[Message], fields: dict[str, Any]) -> int:
        """Return what the server counts for such a request, or 0 if it does not say. It costs a short answer."""

        def read(content: bytes) -> int:
            data = self._parsed(content)
            if not isinstance(data, dict) or "choices" not in data:
                self._refused(data, content)
            return self._spent(data.get("usage"))[0]

        return await self._send(chat, fields, Sampling(temperature=0.0, max_tokens=16), "", read)

    async def complete_ids(self, ids: list[int], sampling: Sampling, name: str = "") -> Reply:
        """Complete these tokens. `name` is the request's digest, which seeds sampling."""
        return await self._write(ids, sampling, name)

    async def write_body(self, request: Request) -> tuple[str, bytes]:
        """Return the path under the base address and the body that `generate` would send now."""
        path, prompt_json = _encode_prompt(await self._as_sent(request.prompt))
        name = self._digest_for_seed(request.prompt, request.sampling, request.sample)
        return path, self._body(path, prompt_json, request.sampling, name)

    async def _as_sent(self, prompt: Prompt) -> Prompt | list[int]:
        """Raw text goes as ids if there is a tokenizer, so that no server adds special tokens of its own."""
        if isinstance(prompt, str):
            return await self._tokenize(prompt, {}) if self.spec.tokenizer else prompt
        if not tokens.has_template_kwargs(prompt):
            return prompt
        if self.spec.backend == "vllm":  # its chat endpoint takes tools only with a parser for the family
            return await self._tokenize(prompt, self.spec.template_options)
        return tokens.without_template_kwargs(prompt)

    async def _tokenize(self, prompt: Prompt, options: dict[str, Any]) -> list[int]:
        return tokens.prompt_ids(self._tokenizer or await asyncio.to_thread(self._tokens), prompt, options)

    async def _write(
        self, prompt: Prompt | list[int], sampling: Sampling, name: str, fields: dict[str, Any] | None = None
    ) -> Reply:
        """vLLM and SGLang look for stop strings in the reasoning too, and then reply without content. Such a server
        gets none, and `read_reply` applies them to the answer."""
        write = partial(self._write_with_room, prompt, sampling, name, fields or {})
        if not sampling.stop or not _is_chat(prompt):
            return await write(sampling.stop)
        if not self._stops_cut_reasoning:
            try:
                return await write(sampling.stop)
            except RowError as error:
                if error.reason != "empty_response":
                    raise
        reply = await write(())
        self._stops_cut_reasoning = True
        return reply

    async def _write_with_room(
        self, prompt: Prompt | list[int], sampling: Sampling, name: str, fields: dict[str, Any], stop: tuple[str, ...]
    ) -> Reply:
        """A model that is seen to reason gets more tokens. They are not asked for at once, since a small server refuses
        a limit beyond its context, and a model that repeats itself would use them up."""

        def send(room: int, may_retry: bool = False) -> Awaitable[Reply]:
            limited = replace(sampling, max_tokens=sampling.max_tokens + room) if room else sampling
            read = partial(self.read_reply, prompt, limited, may_retry=may_retry)
            sent = limited if stop == limited.stop else replace(limited, stop=stop)
            return self._send(prompt, fields, sent, name, read)

        room = self.spec.extra_reasoning_tokens
        if not self._reasons:
            try:
                return await send(0, may_retry=room > 0)
            except _NeedsRoom:
                self._reasons = True
        while True:
            try:
                return await send(room)
            except RowError as error:
                if not room or error.reason not in ("prompt_too_long", "bad_request"):
                    raise
                room = room // 2 if room > sampling.max_tokens else 0

    def _send[Found](
        self,
        prompt: Prompt | list[int],
        fields: dict[str, Any],
        sampling: Sampling,
        name: str,
        read: Callable[[bytes], Found],
    ) -> Awaitable[Found]:
        path, prompt_json = _encode_prompt(prompt)
        prompt_json += f",{json.dumps(fields)[1:-1]}" if fields else ""
        body = partial(self._body, path, prompt_json, sampling, name)
        return self._ask(path, body, read, partial(self.fields.refused, sampling=sampling))

    def _body(self, path: str, prompt_json: str, sampling: Sampling, name: str) -> bytes:
        seed = int(name[:8], 16) >> 1 if name and sampling.temperature > 0 else None
        return f"{{{prompt_json},{self.fields.written(self.served, sampling, seed, path == CHAT)}}}".encode("ascii")

    async def _ask(self, *asked: Any) -> Any:
        """As ServerPool.ask."""
        return await self.servers.ask(*asked)

    def trust(self) -> None:
        """Record that the store already has answers from this model."""
        self.servers.trusted = True

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        """Score the text as the prompt of a completion request. Raises UserError unless `likelihood` is set."""
        check_text(continuation, *texts_of(messages))
        how = self.spec.likelihood
        if how is None:
            raise UserError(
                f"{self.place}: scoring text needs a backend that scores text (transformers, vllm), or a server that "
                "returns the log-probabilities of a prompt: set `likelihood` to prompt_logprobs (vLLM) or echo"
            )
        prompt, target = await asyncio.to_thread(self._ids, messages, continuation)
        return Likelihood([logprob for logprob, _ in await self.score_ids(prompt, target)])

    async def score_ids(self, prompt: list[int], target: list[int]) -> list[tuple[float, bool | None]]:
        """Return, for each token of `target` after `prompt`, its log-probability and whether it is the top token (None
        if the server does not report that). The entry's `likelihood` selects the method."""
        if not target:
            return []
        how = self.spec.likelihood or "echo"
        body: dict[str, Any] = {"model": self.served, "prompt": [*prompt, *target], "temperature": 0.0}
        body |= {"max_tokens": 1, "prompt_logprobs": 0} if how == "prompt_logprobs" else {}
        body |= {"max_tokens": 0, "echo": True, "logprobs": 1} if how == "echo" else {}
        read = partial(self._logprobs, _echoed if how == "echo" else _ranked, len(prompt), target)
        return await self._ask("/completions", lambda: orjson.dumps(body), read)

    async def likeliest(self, prompt: list[int], target: list[int], count: int) -> list[dict[int, float]]:
        """Return, for each token of `target` after `prompt`, the log-probabilities of the top `count` tokens and of
        that token, by id, from vLLM's prompt_logprobs."""
        if not target:
            return []
        body = {"model": self.served, "prompt": [*prompt, *target], "temperature": 0.0, "max_tokens": 1}
        made = orjson.dumps({**body, "prompt_logprobs": count})
        return await self._ask("/completions", lambda: made, partial(self._logprobs, _listed, len(prompt), target))

    async def tokenized(self, text: str) -> tuple[list[int], int | None]:
        """Return the server's token ids for `text`, without special tokens, and its context length. Uses vLLM's
        /tokenize, which is next to /v1."""

        def read(content: bytes) -> tuple[list[int], int | None]:
            data = self._parsed(content)
            return data["tokens"], data.get("max_model_len")

        made = orjson.dumps({"model": self.served, "prompt": text, "add_special_tokens": False})
        return await self._ask("/../tokenize", lambda: made, read)

    async def user_slot(self) -> str:
        if not self.spec.tokenizer:
            raise UserError(f"{self.place}: the chat template is the server's own: name its tokenizer (tokenizer:)")
        return await asyncio.to_thread(lambda: tokens.user_slot(self._tokens(), self.spec.template_options, self.place))

    async def close(self) -> None:
        await self.servers.close()

    def _ids(self, messages: list[Message], continuation: str) -> tuple[list[int], list[int]]:
        tokenizer = self._tokens()
        prompt = tokens.prompt_ids(tokenizer, messages, self.spec.template_options)
        return prompt, tokens.continuation_ids(tokenizer, continuation)

    def _tokens(self) -> Any:
        with self._loading:
            if self._tokenizer is None:
                self._tokenizer = tokens.load(self.spec.tokenizer or self.spec.model, self.spec, self.place)
            return self._tokenizer

    # ---- what comes back

    def read_reply(
        self,
        prompt: Prompt | list[int],
        sampling: Sampling,
        content: bytes,
        batched: bool = False,
        *,
        may_retry: bool = False,
    ) -> Reply:
        """Parse a response's body and charge its tokens. Raises Failure if another try may succeed, else RowError.
        `may_retry`: the request can be sent again with room to reason."""
        data = self._parsed(content)
        try:
            read, written = self._spent(data.get("usage"), batched)
            if data["choices"] == [] and written:
                raise RowError("empty_response", f"no choice, though {written} tokens are to be paid")
            choice = data["choices"][0]
            # Gemini adds a cause, as in "content_filter: PROHIBITED_CONTENT".
            full_reason = str(choice.get("finish_reason") or "").lower()
            reason = full_reason.partition(":")[0]
            # It also leaves out the content, or the whole message, of a reply without text.
            message = choice.get("message") or {"content": choice.get("text") if reason else choice["text"]}
            text = _text(message.get("content"))
            if calls := message.get("tool_calls"):
                text = _with_calls(text, calls)
                reason = "stop" if reason in CALLED else reason
        except KeyError, TypeError, IndexError, AttributeError:
            self._refused(data, content)
        self.fields.accepted()
        if message.get("refusal") or reason in FILTERED:
            raise RowError("refused", self.servers.clean(str(message.get("refusal") or full_reason)))
        if reason and reason not in WHOLE + CUT:
            raise Failure("server_error", self.servers.clean(f"finish_reason {full_reason}"))
        if text is not None and not isinstance(text, str):
            raise Failure("bad_response", "content is not text")
        if text and sampling.stop and read_reasoning(message):
            text = text.lstrip()  # the blank line after the reasoning ends no answer
        for stop in sampling.stop:  # not every service supports stop texts
            text, found, _ = (text or "").partition(stop)
            reason = "stop" if found else reason
        if may_retry and reason in CUT and _has_reasoned(text or "", message, data.get("usage")):
            raise _NeedsRoom("cut_off")
        if not text or not text.strip():
            if reason in CUT and "text" not in choice:
                used = f"finish_reason length after {written or sampling.max_tokens:,} tokens, all of it reasoning"
                raise RowError("cut_off", f"{used}: raise `max_tokens`, or turn thinking off")
            raise RowError("empty_response", f"finish_reason {reason or None}")
        if not reason:
            raise Failure("unfinished", f"no finish_reason after {len(text)} characters")
        if SURELY <= read < (least := tokens_at_least(prompt)):
            lost = f"the server read {read:,} tokens of a prompt of {least:,} or more: raise its context (num_ctx)"
            raise RowError("prompt_too_long", lost)
        text = with_thinking(read_reasoning(message), text) if sampling.reasoning else text
        if (masked := mask_known(text)) != text and not _holds_secret(prompt):
            text = masked  # a gateway that answers with its own error, headers included
        return Reply(text, "length" if reason in CUT else "stop", read, written)

    def _parsed(self, content: bytes) -> Any:
        try:
            data = orjson.loads(COMMENTS.sub(b"", content, count=1) if content.lstrip()[:1] == b":" else content)
        except orjson.JSONDecodeError:
            try:
                check_text(json.dumps(load_json(content), ensure_ascii=False))  # half a surrogate pair?
            except ValueError:
                pass
            raise Failure("bad_response", self.servers.clean(content.decode("utf-8", "replace"))) from None
        # Counting brackets spares most responses the walk.
        if content.count(b"[") + content.count(b"{") > DEEPEST_BODY and is_too_deep(data):
            raise Failure("bad_response", f"JSON nested more than {DEEPEST_BODY} levels deep")
        return data

    def _refused(self, data: Any, content: bytes) -> NoReturn:
        """Raise the error in an answer without a choice: some services send errors with HTTP 200."""
        error = data.get("error") if isinstance(data, dict) else None
        code = str(error.get("code")) if isinstance(error, dict) else ""
        if (
            not code.isdigit()
            and error
            and NO_ENDPOINT.search(str(error))
            and not VERSIONED.search(self.servers.addresses)
        ):
            code = "404"
        told = heard(int(code) if re.fullmatch("[0-9]{3}", code) else 0, content)
        if 400 <= told.status < 600:
            raise self.servers.error_for(told) from None
        raise Failure("bad_response", self.servers.clean(told.words)) from None

    def _spent(self, usage: Any, batched: bool = False) -> tuple[int, int]:
        """Return an answer's (prompt, completion) tokens, 0 if not reported, and charge them to the budget. Some
        services count thinking only in the total."""
        usage = usage if isinstance(usage, dict) else {}
        try:
            prompt, written, total = (
                int(usage.get(f"{name}_tokens") or 0) for name in ("prompt", "completion", "total")
            )
        except TypeError, ValueError:
            prompt = written = total = 0
        if not all(0 <= count < MOST_TOKENS for count in (prompt, written, total)):
            prompt = written = total = 0
        spent = prompt, max(written, total - prompt)
        self._charge(spent, usage.get("prompt_tokens_details"), batched)
        return spent

    def _charge(self, spent: tuple[int, int], prompt_details: Any, batched: bool) -> None:
        counts, budget = self.counts, self.spec.budget
        reads = _read_count(prompt_details, "cached_tokens", spent[0])
        writes = _read_count(prompt_details, "cache_write_tokens", spent[0])
        counts.cache_reads += reads
        counts.cache_writes += writes
        counts.cost += self.spec.cost(*spent, batched=batched, cache_reads=reads, cache_writes=writes) or 0.0
        if budget is None:
            return
        if spent == (0, 0):
            self.servers.halt(
                UserError(f"{self.place}: the server does not say how many tokens it used, so a budget cannot be kept")
            )
        elif counts.cost >= budget:
            self.servers.halt(
                UserError(
                    f"{self.place}: the budget of ${budget:g} is spent (${counts.cost:.4g}); all answers are kept: "
                    f"run the same command again to spend as much again, or raise budget"
                )
            )

    def _logprobs[Found](
        self, read: Callable[[Any, int, list[int]], list[Found]], start: int, target: list[int], content: bytes
    ) -> list[Found]:
        """Return what `read` extracts for the tokens `target`, which begin at index `start` of the scored prompt."""
        data = self._parsed(content)
        try:
            choice = data["choices"][0]
            found = read(choice, start, target)
        except KeyError, TypeError, IndexError, ValueError, AttributeError:
            if isinstance(data, dict) and "choices" not in data:
                self._refused(data, content)
            raise UserError(f"{self.place}: the server's answer holds no log-probabilities of the prompt") from None
        self._spent(data.get("usage"))
        if len(found) != len(target):
            raise UserError(f"{self.place}: the server scored {len(found)} tokens where {len(target)} were sent")
        return found


def _read_count(details: Any, key: str, limit: int) -> int:
    """Return a count of tokens from the details of `usage`; 0 if it is missing or impossible."""
    count = details.get(key) if isinstance(details, dict) else None
    return count if isinstance(count, int) and 0 <= count <= limit else 0


def _is_chat(prompt: Prompt | list[int]) -> bool:
    return not isinstance(prompt, str) and not (prompt and isinstance(prompt[0], int))


def _encode_prompt(prompt: Prompt | list[int]) -> tuple[str, str]:
    """Return the path that takes this prompt, and its fields of the body as JSON."""
    if not _is_chat(prompt):
        return "/completions", f'"prompt":{json.dumps(prompt)}'
    messages = cast(list[Message], prompt)
    return CHAT, f'"messages":{canonical_messages(messages)}{GO_ON if continues(messages) else ""}'


def _has_reasoned(text: str, message: dict[str, Any], usage: Any) -> bool:
    """A service may hide the reasoning and only count it, send it apart, or leave it in the text."""
    details = usage.get("completion_tokens_details") if isinstance(usage, dict) else None
    is_counted = isinstance(details, dict) and details.get("reasoning_tokens")
    return bool(is_counted or read_reasoning(message) or not text.strip() or without_thinking(text) != text)


def _text(content: Any) -> Any:
    """Return a message's text. From a list of blocks, join the text blocks and skip thinking."""
    if not isinstance(content, list):
        return content
    return "".join(str(block.get("text") or "") for block in content if block.get("type") == "text")


def _with_calls(text: str | None, calls: list[Any]) -> str:
    """Write the calls that a server has parsed after the text, as rows have them."""
    lines = [text] if text else []
    for call in calls:
        arguments = call["function"].get("arguments") or "{}"
        with suppress(ValueError):  # the model's own text, which need not be JSON
            arguments = orjson.loads(arguments)
        written = json.dumps({"name": call["function"]["name"], "arguments": arguments}, ensure_ascii=False)
        lines.append(f"<tool_call>\n{written}\n</tool_call>")
    return "\n".join(lines)


def _holds_secret(prompt: Prompt | list[int]) -> bool:
    """Whether the prompt itself has a credential's text, as rows on vLLM have the example key of its manual."""
    if isinstance(prompt, list) and prompt and isinstance(prompt[0], int):
        return False
    return any(mask_known(text) != text for text in texts_of(prompt))  # type: ignore[arg-type]


def tokens_at_least(prompt: Prompt | list[int]) -> int:
    """Return a lower bound on the prompt's token count. No tokenizer merges words, or many letters of a language
    written without spaces."""
    if isinstance(prompt, list) and prompt and isinstance(prompt[0], int):
        return len(prompt)
    texts = texts_of(prompt)  # type: ignore[arg-type]
    return sum(len(text.split()) + (0 if text.isascii() else len(SPACELESS.findall(text)) // 4) for text in texts)


def _listed(choice: Any, start: int, target: list[int]) -> list[dict[int, float]]:
    """Parse vLLM's prompt_logprobs into the log-probabilities of all reported tokens, by id."""
    places = choice["prompt_logprobs"][start:]
    if any(str(token) not in place for place, token in zip(places, target, strict=True)):
        raise ValueError("other tokens were scored than were sent")
    return [{int(token): float(each["logprob"]) for token, each in place.items()} for place in places]


def _echoed(choice: Any, start: int, target: list[int]) -> list[tuple[float, bool | None]]:
    """Parse the log-probabilities of an echoed prompt."""
    rows = slice(start, start + len(target))
    logprobs = [float(value) for value in choice["logprobs"]["token_logprobs"][rows]]
    likeliest = (choice["logprobs"].get("top_logprobs") or [None] * (start + len(target)))[rows]
    tops = [max(each.values()) <= own if each else None for own, each in zip(logprobs, likeliest, strict=True)]
    return list(zip(logprobs, tops, strict=True))


def _ranked(choice: Any, start: int, target: list[int]) -> list[tuple[float, bool | None]]:
    """Parse vLLM's prompt_logprobs, which give each token's rank."""
    scored = [place[str(token)] for place, token in zip(choice["prompt_logprobs"][start:], target, strict=True)]
    return [(float(each["logprob"]), each["rank"] == 1 if "rank" in each else None) for each in scored]
