"""Turn examples into token ids. The trained tokens are the answer and its end token, as the chat template renders them.

The caller passes the tokenizer; nothing here imports torch.
"""

import math
import random
import re
import unicodedata
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from refinery.errors import RowError, UserError
from refinery.models.files.chat_template import PLAIN
from refinery.models.local.reasoning import find_markers
from refinery.models.replies import BEGUN, ENDED
from refinery.models.tokens import render_chat
from refinery.records import UNFINISHED, Example, Message, find_question, replace_question
from refinery.templates import render

CHECKED = 16
"""Number of rows whose trained tokens are decoded and checked before training starts."""

_PROBE = "PROBE"

_OPEN = re.compile(r"<think>(\s*)$")
_CLOSED = re.compile(r"(<think>\s*)?</think>\s*$")
"""A prompt may end with an open <think> block (reasoning follows) or a closed one (no reasoning)."""
_BLOCK = re.compile(r"\s*<think>\s*(.*?)\s*</think>\s*", re.DOTALL)
"""How stored responses hold reasoning, whatever markers the model has."""


@dataclass(frozen=True, slots=True)
class Row:
    """One example as token ids. The model sees prompt + answer and is trained on the answer."""

    id: str
    prompt: list[int]
    """The chat up to and including the assistant header."""
    answer: list[int]
    """The response and its end token; empty if the response is not trained on."""
    teacher_prompt: list[int]
    """The same chat with the teacher's user turn; empty if the method has no teacher."""
    rejected: list[int] = field(default_factory=list)
    """The rejected answer, if the method learns from preference pairs."""
    lead_start: int | None = None
    """If the answer has no reasoning, `prompt` ends with the template's empty think block, from this index on. Trained
    on, the block would teach the model to stop thinking on every question."""

    @property
    def generation_prompt(self) -> list[int]:
        """The prompt to sample from: it leaves the model free to think."""
        return self.prompt[: self.lead_start]

    @property
    def tokens(self) -> int:
        """Tokens of prompt and answer. A preference pair counts the prompt once with each answer."""
        return len(self.prompt) + len(self.answer) + (len(self.prompt) + len(self.rejected) if self.rejected else 0)


@dataclass(frozen=True, slots=True)
class Prepared:
    rows: list[Row]
    dropped: Counter[str]
    """Dropped rows by reason: too_long, empty_response, special_token, template_error, and teacher_too_long (the
    teacher's prompt leaves too little context for the answer)."""
    prompts: dict[str, str]
    """Verbatim, for the manifest: the chat template, and the first row's prompts as the model gets them."""
    ending: Ending
    thinking: int = 0
    """Rows that contain reasoning although the template's prompt closes the <think> block. Their training prompt
    differs from the inference prompt."""


@dataclass(frozen=True, slots=True)
class Ending:
    """How the chat template closes an assistant turn."""

    lead: str
    """Text between the header and a plain answer: an empty <think> block, or nothing."""
    token: str
    token_id: int
    """The end-of-turn token. The template may write a newline after it, which is never trained."""

    @property
    def thinks_first(self) -> bool:
        """Whether prompts end in an open <think> block, so that output without </think> is all reasoning."""
        return bool(ENDED.search(self.lead)) and not BEGUN.match(self.lead)

    def teach(self, model: Any) -> None:
        """Add this token to the model's end tokens, for rollouts and for the checkpoint."""
        ends = model.generation_config.eos_token_id
        known = ends if isinstance(ends, list) else [] if ends is None else [ends]
        if self.token_id not in known:
            model.generation_config.eos_token_id = [*known, self.token_id] if known else self.token_id


@dataclass(frozen=True, slots=True)
class Plan:
    """The rows of a training run and their order."""

    rows: list[Row]
    steps: int
    """Optimiser steps."""
    places: list[int]
    """The row of every training sample, in order: steps x batch_size indices into `rows`."""


def prepare(
    examples: Sequence[Example],
    tokenizer: Any,
    *,
    max_length: int,
    teacher_prompt: str | None = None,
    shown: Mapping[str, Mapping[str, Any]] | None = None,
    answered: bool = True,
) -> Prepared:
    """Return the trainable rows, in the order of `examples`.

    `teacher_prompt` is a template over an example's fields, or over `shown[id]`; it replaces the text of the last user
    turn. If `answered` is false, responses are ignored: a row needs none, a long one drops no row, and answers are
    empty. Prompt and answer are tokenised separately and concatenated, as at inference. Raises UserError if the first
    rows' trained tokens do not decode to the template's text, or if no row is left.
    """
    chat = Chat(tokenizer)
    dropped: Counter[str] = Counter()
    texts: list[tuple[str, str, str, str, str]] = []  # per row: id, prompt, answer, teacher's prompt, masked lead
    thinking, unfinished = 0, {example.id for example in examples if example.meta.get(UNFINISHED) is True}
    for example in examples:
        try:
            if answered and not example.response:
                raise RowError("empty_response")
            fields = shown[example.id] if shown else example.fields()
            teacher = teacher_messages(example, teacher_prompt, fields) if teacher_prompt else None
        except RowError as error:
            dropped[error.reason] += 1
            continue
        messages = example.with_template_kwargs(example.prompt)
        render_turn = chat.unfinished_turn if example.id in unfinished else chat.turn
        prompt, answer = render_turn(messages, example.response) if answered else (chat.prompt(messages), "")
        thinking += answered and chat.ends_thoughts and not _CLOSED.search(prompt)
        lead = chat.empty_block(answer, example.response)
        texts.append((example.id, prompt, answer.removeprefix(lead), chat.prompt(teacher) if teacher else "", lead))
    rows, end = [], chat.ending
    ids = (_ids(tokenizer, [text[place] for text in texts]) for place in (1, 2, 3, 4))
    for (name, *_), prompt_tokens, answer_tokens, teacher_tokens, lead_tokens in zip(texts, *ids, strict=True):
        if end.token_id in answer_tokens:
            dropped["special_token"] += 1  # the text contains the end token, which would end the answer early
        elif len(prompt_tokens) + len(lead_tokens) + len(answer_tokens) + 1 > max_length:
            dropped["too_long"] += 1
        else:
            trained, lead_start = (
                [*answer_tokens, end.token_id] if answered else [],
                len(prompt_tokens) if lead_tokens else None,
            )
            rows.append(Row(name, prompt_tokens + lead_tokens, trained, teacher_tokens, lead_start=lead_start))
    if not rows:
        why = ", ".join(f"{reason} {count}" for reason, count in dropped.items()) or "there were none"
        raise UserError(f"no rows to train on: {why}")
    if answered:
        _check(rows, {name: answer for name, _, answer, *_ in texts}, tokenizer, end)
    prompts = {"chat_template": str(tokenizer.chat_template), "first_prompt": texts[0][1]}
    if teacher_prompt:
        prompts |= {"teacher_prompt": teacher_prompt, "first_teacher_prompt": texts[0][3]}
    rows = [replace(row, answer=row.answer[:-1]) if row.id in unfinished else row for row in rows]
    return Prepared(rows, dropped, prompts, end, thinking)


def _ids(tokenizer: Any, texts: list[str]) -> list[list[int]]:
    return tokenizer(texts, add_special_tokens=False, verbose=False)["input_ids"] if texts else []


def prompt_ids(examples: Sequence[Example], tokenizer: Any, *, max_length: int) -> list[list[int]]:
    """Tokenise each chat up to and including the assistant header. Drops prompts that leave no token for an answer
    within `max_length`. Raises UserError if none is left."""
    chat = Chat(tokenizer)
    found = _ids(tokenizer, [chat.prompt(example.with_template_kwargs(example.prompt)) for example in examples])
    if not (short := [ids for ids in found if len(ids) < max_length]):
        raise UserError(f"no prompts to train with: of {len(found)} none is shorter than max_length {max_length}")
    return short


def teacher_messages(example: Example, template: str, fields: Mapping[str, Any]) -> list[Message]:
    """Return the example's chat with its question replaced by the template, rendered from `fields`; tool calls and
    results after it stay. Raises RowError if that fails."""
    content = render(template, fields)
    if find_question(example.prompt) is None:
        raise RowError("template_error", "the prompt has no user turn")
    return replace_question(example.prompt, content)


class Chat:
    """A tokenizer's chat template: renders prompts and the answers to train on.

    A tokenizer without a template gets the plain one, and is saved with it. Raises UserError if the template closes an
    answer without an end token.
    """

    def __init__(self, tokenizer: Any):
        if not tokenizer.chat_template:
            if tokenizer.eos_token is None:
                raise UserError("the model's tokenizer has neither a chat template nor an end token; use another model")
            begins = tokenizer("")["input_ids"][:1] == [tokenizer.bos_token_id]
            tokenizer.chat_template = ("{{ bos_token }}" if begins else "") + PLAIN
        self._tokenizer = tokenizer
        question = [{"role": "user", "content": "?"}]
        _, _, after = self._text([*question, {"role": "assistant", "content": _PROBE}]).rpartition(_PROBE)
        ids = tokenizer(after.strip(), add_special_tokens=False)["input_ids"]
        end = ids[0] if ids else tokenizer.eos_token_id
        added = getattr(tokenizer, "added_tokens_decoder", {})
        if end is None or end not in {tokenizer.eos_token_id, *tokenizer.all_special_ids, *added}:
            cure = "write {{ eos_token }} there"
            raise UserError(f"the chat template closes an answer with {after!r}, which is not an end token: {cure}")
        self.ending = Ending("", tokenizer.decode([end]), end)
        self._markers, self._missing_block = find_markers(tokenizer), ""
        lead = self.turn(question, _PROBE)[1].partition(_PROBE)[0]
        if self._markers and not lead.strip() and self._thinking_is_on(question):
            self._missing_block = self._block(self.prompt(question), "")
        self.ending = replace(self.ending, lead=self._missing_block or lead)
        self.ends_thoughts = bool(_CLOSED.search(self.prompt(question)))
        """Whether prompts close the <think> block, so that the model answers without reasoning."""

    def prompt(self, messages: list[Message]) -> str:
        """Render the chat up to and including the assistant header."""
        return self._text(messages, add_generation_prompt=True)

    def turn(self, messages: list[Message], response: str) -> tuple[str, str]:
        """Return the prompt and the response as the template renders it, without the end token."""
        prompt, markers = self.prompt(messages), self._markers
        if markers and markers.opening.strip() != "<think>" and (block := _BLOCK.match(response)):
            if prompt.rstrip().endswith(markers.closing.strip()):  # reasoning cannot follow a closed block
                prompt = prompt[: prompt.rindex(markers.opening.strip())]
            return prompt, self._block(prompt, block[1]) + response[block.end() :]
        if self._missing_block and not self._reasons(response):
            return prompt, self._missing_block + response
        whole = self._text([*messages, {"role": "assistant", "content": response}])
        if not whole.startswith(prompt) and "</think>" in response:
            prompt = _CLOSED.sub("", prompt)  # reasoning cannot follow a closed <think> block
        if whole.startswith(prompt):
            said = whole.removeprefix(prompt)
            return prompt, said[: said.rfind(self.ending.token)] if self.ending.token in said else said
        if not (opened := _OPEN.search(prompt)):
            return prompt, response
        said = response.lstrip().removeprefix("<think>")  # such templates drop reasoning from earlier turns
        if "</think>" in said:
            return prompt, said.removeprefix(opened[1])
        return prompt, f"{opened[1]}</think>\n\n{response}"

    def unfinished_turn(self, messages: list[Message], response: str) -> tuple[str, str]:
        """As `turn`, for a response that was cut off, whose reasoning a template would close."""
        prompt, markers = self.prompt(messages), self._markers
        if markers is None or markers.visible or not response.startswith("<think>"):
            return prompt, response
        if block := _BLOCK.match(response):
            return prompt, self._block(prompt, block[1]) + response[block.end() :]
        return prompt, self._block(prompt, response.removeprefix("<think>").lstrip()).removesuffix(markers.closing)

    def empty_block(self, answer: str, response: str) -> str:
        """Return the empty think block that `turn` put before the response, giving `answer`; "" if there is none."""
        lead = self.ending.lead
        is_block = self._markers is not None and self._markers.answer_start in lead
        return lead if is_block and answer.startswith(lead) and not self._reasons(response) else ""

    def _reasons(self, response: str) -> bool:
        return "</think>" in response or bool(self._markers and self._markers.answer_start in response)

    def _thinking_is_on(self, question: list[Message]) -> bool:
        """Whether the template has a switch for thinking that is on (Gemma 4, SmolLM3)."""
        return self.prompt(question) != self._text(question, add_generation_prompt=True, enable_thinking=False)

    def _block(self, prompt: str, reasoning: str) -> str:
        """Return the reasoning between the template's markers, as it follows this prompt."""
        assert self._markers is not None
        opened = prompt.rstrip().endswith(self._markers.opening.strip())
        return ("" if opened else self._markers.opening) + reasoning + self._markers.closing

    def _text(self, messages: list[Message], **options: Any) -> str:
        try:
            return str(render_chat(self._tokenizer, messages, tokenize=False, **options))
        except Exception as error:  # templates raise their own: "roles must alternate"
            raise UserError(f"the chat template refuses {[m['role'] for m in messages]}: {error}") from None


def _check(rows: list[Row], answers: dict[str, str], tokenizer: Any, end: Ending) -> None:
    """Check that the first rows' trained tokens decode to exactly the template's text."""
    for row in rows[:CHECKED]:
        trained = tokenizer.decode(row.answer, clean_up_tokenization_spaces=False)
        expected = answers[row.id] + end.token
        if unicodedata.normalize("NFC", trained) != unicodedata.normalize("NFC", expected):
            raise UserError(f"row {row.id}: the trained tokens decode to {trained!r}, not to {expected!r}")


def steps(rows: int, epochs: float, batch_size: int, max_steps: int | None) -> int:
    """Return the number of optimiser steps of a training run."""
    planned = math.ceil(round(rows * epochs / batch_size, 6))
    return planned if max_steps is None else min(planned, max_steps)


def plan(rows: list[Row], params: Any, seed: int) -> Plan:
    """Plan consecutive shuffled passes over `rows`."""
    total = steps(len(rows), params.epochs, params.batch_size, params.max_steps)
    return Plan(rows, total, order(len(rows), total * params.batch_size, seed))


def spread[Item](items: Sequence[Item], count: int) -> list[Item]:
    """Return up to `count` items at even distances: a file may be sorted."""
    count = min(count, len(items))
    return [items[index * len(items) // count] for index in range(count)]


def order(rows: int, count: int, seed: int) -> list[int]:
    """Return `count` indices into `rows` rows, as consecutive shuffled passes: every batch is full and all rows occur
    equally often, give or take one. The result depends only on the arguments, so a resumed run keeps its order, and
    methods with the same seed see the same rows at the same steps."""
    places: list[int] = []
    for epoch in range(math.ceil(count / rows)):
        one = list(range(rows))
        random.Random(f"{seed}/{epoch}").shuffle(one)
        places += one
    return places[:count]
