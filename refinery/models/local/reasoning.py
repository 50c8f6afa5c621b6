"""Split generated token ids into reasoning and answer, before decoding drops the special tokens that mark them.

The markers come from the chat template. Reasoning between other markers than a visible <think> block is rewritten as
one, which is the form that the rest of Refinery reads (refinery/models/replies.py). Light: nothing here imports torch.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from jinja2 import TemplateError

from refinery.models.replies import ENDED, MARKERS, REASONING_KEYS, with_thinking
from refinery.models.tokens import opens_thoughts

QUESTION, REASONING, ANSWER = "probe-question", "probe-reasoning", "probe-answer"
TAG = re.compile(r"<[^<>]+>|\[[^\[\]]+\]|◁[^◁▷]+▷")


@dataclass(frozen=True)
class Markers:
    """How a chat template sets reasoning apart: opening + reasoning + closing + answer."""

    opening: str
    closing: str
    special: tuple[str, ...] = ()
    """The tokenizer's special tokens."""

    @cached_property
    def answer_start(self) -> str:
        """The end of `closing` that also precedes an answer without reasoning: <|channel|>final<|message|>."""
        return self.closing.strip().rpartition("assistant")[2]

    @cached_property
    def visible(self) -> bool:
        """Whether decoded text keeps the markers as tags that `without_thinking` knows."""
        return bool(ENDED.fullmatch(self.drop_special(self.closing).strip()))

    def drop_special(self, text: str) -> str:
        return self._special.sub("", text) if self.special else text

    @cached_property
    def _special(self) -> re.Pattern[str]:
        return re.compile("|".join(map(re.escape, sorted(self.special, key=len, reverse=True))))


def find_markers(tokenizer: Any) -> Markers | None:
    """Return the markers of the tokenizer's chat template, or None for a model that does not reason."""
    template, cached = tokenizer.chat_template, vars(tokenizer).get("_reasoning_markers")
    if cached is None or cached[0] != template:
        added = getattr(tokenizer, "added_tokens_decoder", {}).values()
        special = tuple({*tokenizer.all_special_tokens, *(token.content for token in added if token.special)})
        pair = _rendered_markers(tokenizer) or _known_markers(f"{template}{''.join(special)}") if template else None
        cached = vars(tokenizer)["_reasoning_markers"] = template, pair and Markers(*pair, special)
    return cached[1]  # type: ignore[no-any-return]


def hides_markers(tokenizer: Any) -> bool:
    """Whether plain decoding would leave reasoning and answer indistinguishable to `without_thinking`."""
    markers = find_markers(tokenizer)
    return markers is not None and not markers.visible


def _rendered_markers(tokenizer: Any) -> tuple[str, str] | None:
    """Read the markers off an assistant turn that has its reasoning in a field."""
    question = {"role": "user", "content": QUESTION}
    reply = {"role": "assistant", "content": ANSWER, **dict.fromkeys((*REASONING_KEYS, "thinking"), REASONING)}
    try:
        prompt = str(tokenizer.apply_chat_template([question], tokenize=False, add_generation_prompt=True))
        chat = str(tokenizer.apply_chat_template([question, reply], tokenize=False))
    except TemplateError, ValueError, TypeError:
        return None
    before, rendered, after = chat.partition(REASONING)
    closing, answered, _ = after.partition(ANSWER)
    tags = list(TAG.finditer(before))
    if not (rendered and answered and closing.strip() and tags):
        return None
    generated = before.removeprefix(prompt) if before.startswith(prompt) else ""
    return generated if generated.strip() else before[tags[-1].start() :], closing


def _known_markers(text: str) -> tuple[str, str] | None:
    for opening, closing in MARKERS:
        if TAG.findall(opening)[0] in text or closing.strip() in text:
            return opening, closing
    return None


def split_reasoning(tokenizer: Any, ids: Sequence[int]) -> tuple[str, str | None]:
    """Return (reasoning, answer) without markers and special tokens. The answer is None if the reasoning never ends."""
    markers = find_markers(tokenizer)
    if markers is None:
        return "", decode_plain(tokenizer, ids)
    text = str(tokenizer.decode(ids, skip_special_tokens=False, clean_up_tokenization_spaces=False))
    reasoning, closed, answer = text.partition(markers.answer_start)
    opened = reasoning.lstrip().startswith(markers.opening.strip())
    if not closed and not opened:
        return "", decode_plain(tokenizer, ids)
    reasoning = reasoning.strip().removeprefix(markers.opening.strip())
    reasoning = reasoning.removesuffix(markers.closing.strip().removesuffix(markers.answer_start))
    return markers.drop_special(reasoning).strip(), markers.drop_special(answer) if closed else None


def rewrite_reasoning(tokenizer: Any, ids: Sequence[int]) -> tuple[str, str]:
    """Return a reply's text in two parts: a <think> block in place of markers that decoding would lose, if it has any,
    and the rest."""
    markers = find_markers(tokenizer)
    if markers is None or markers.visible:
        return "", decode_plain(tokenizer, ids)
    reasoning, answer = split_reasoning(tokenizer, ids)
    if answer is None:
        return f"<think>\n{reasoning}", ""
    if not reasoning and opens_thoughts(tokenizer) and markers.answer_start in tokenizer.decode(ids):
        return "</think>\n\n", answer  # else the answer would count as reasoning
    return with_thinking(reasoning, ""), answer


def decode_reply(tokenizer: Any, ids: Sequence[int]) -> str:
    """Return the text of generated ids, with any reasoning in a form that `without_thinking` removes."""
    return "".join(rewrite_reasoning(tokenizer, ids))


def decode_plain(tokenizer: Any, ids: Sequence[int]) -> str:
    return str(tokenizer.decode(ids, skip_special_tokens=True, clean_up_tokenization_spaces=False))
