"""Tell reasoning from the answer: in a model's reply, and in the rows of a data set, which use marks of their own."""

import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from typing import Any, Literal

from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.text.markdown import CODE

Thinking = Literal["drop", "keep"]


TAGS = "(think|thinking|thought|reasoning)"
BEGUN = re.compile(rf"\s*[<\[]{TAGS}[>\]]", re.IGNORECASE)
ENDED = re.compile(rf"[<\[]/{TAGS}[>\]](?!\s*<answer>)", re.IGNORECASE)
"""Does not match before an <answer> tag: in that case the prompt asked for both parts."""


MARKERS = (
    ("<|channel|>analysis<|message|>", "<|end|><|start|>assistant<|channel|>final<|message|>"),  # gpt-oss
    ("<|channel>thought\n", "<channel|>"),  # Gemma 4
    ("<seed:think>", "</seed:think>"),
    ("<|START_THINKING|>", "<|END_THINKING|>"),  # Command A
    ("◁think▷", "◁/think▷"),  # Kimi
    ("[THINK]", "[/THINK]"),  # Magistral
    ("<think>\n", "\n</think>\n\n"),
)
"""What opens and closes reasoning, for chat templates that do not render it (refinery/models/local/reasoning.py)."""

_OPENINGS = "|".join(re.escape(opening.strip()) for opening, _ in MARKERS)

THOUGHTS = re.compile(rf"[<\[]/?{TAGS}[>\]]|{_OPENINGS}|<\|channel\|?>|[.']reasoning_content", re.IGNORECASE)
"""Matches the signs of reasoning anywhere: in a thinking model's chat template, or in generated text."""


OPENED = re.compile(rf"(?:[<\[]{TAGS}[>\]]|{_OPENINGS})\s*$", re.IGNORECASE)
"""Matches an opening tag at the end of a prompt: the reply then starts with thinking."""


_WORKING = r"[a-z_]{0,20}(?:think|thought|reason|scratch|analy|reflect|rationale|work|plan|steps|cot)[a-z_]{0,20}"
_PAIRS = "|".join(f"{re.escape(opening.strip())}.*?{re.escape(closing.strip())}" for opening, closing in MARKERS)
_OWN_BLOCKS = re.compile(
    rf"(?:\s*(?>[<\[](?P<tag>{_WORKING})[>\]].*?[<\[]/(?P=tag)[>\]]|{_PAIRS}"
    rf"|<\|?(?:begin|start)_(?P<name>{_WORKING})\|?>.*?<\|?end_(?P=name)\|?>))+",
    re.IGNORECASE | re.DOTALL,
)
"""Such as <scratchpad> or <|begin_of_thought|>."""
_ANY_MARK = re.compile(r"[<\[]/[\w -]{1,30}[>\]]|<\|\w+\|>|<(?:end|stop)_\w+>")
_HEADED = re.compile(
    r"\A[\s#*]*(?:thinking|thoughts?|reasoning|(?:thought|thinking) process|chain of thought|scratchpad)[* ]*[:\n]"
    r".*?^[#* ]*(?:final )?(?:answer|response|reply|solution)[* ]*[:\n]",
    re.IGNORECASE | re.DOTALL | re.MULTILINE,
)
_ANSWER = "(?:final[_ ]?)?(?:answer|solution)|output|result|response"
ANSWER_TAG = re.compile(
    rf"(?:[<\[](?:{_ANSWER})[>\]]|<\|begin_of_solution\|>)(?P<answer>(?:(?![<\[]/?[a-z_]{{3,}}[>\]]|<\|).)*+)"
    rf"(?:[<\[]/(?:{_ANSWER})[>\]]|<\|end_of_solution\|>)",
    re.IGNORECASE | re.DOTALL,
)
"""Tags around a final answer that holds no other tags."""

QUOTES = {"`": "`", '"': '"', "'": "'", "“": "”", "‘": "’", "(": ")", "「": "」"}
REASONING_KEYS = ("reasoning_content", "reasoning")
"""Where servers put the reasoning that they have taken out of a message's content."""


def without_thinking(text: str, opened: bool = False) -> str:
    """Return the text after the leading reasoning block, or "" if the block never ends. A chat template may open the
    block in the prompt, so that the text has only the closing tag. If that is known (`opened`), a text without the
    closing tag is all thinking. A tag that the text only mentions, in code, quotes or a sentence, closes nothing."""
    begun = BEGUN.match(text)
    thinks = bool(begun or opened)
    tags = [tag for tag in ENDED.finditer(text) if not _is_quoted(tag)]
    if begun:
        tags = [tag for tag in tags if tag[1].lower() == begun[1].lower()] or tags
    end = next(_outside_prose_and_code(tags, text), tags[0] if thinks and tags else None) if tags else None
    if end and (thinks or end[0].replace("/", "", 1) not in text[: end.start()]):
        return text[end.end() :]
    return "" if thinks and "<answer>" not in text else text


def split_reasoning(text: str) -> tuple[str, str]:
    """Return (the leading reasoning with its marks, what follows it); the first is "" unless there are both. Besides
    what `without_thinking` removes, this knows the marks of data sets, and reasoning before an <answer> tag."""
    blocks = _OWN_BLOCKS.match(text)
    said = text[blocks.end() :] if blocks else without_thinking(text)
    is_markup = blocks and said.lstrip().startswith("<") and not ANSWER_TAG.match(said.lstrip())
    said = without_thinking(text) if is_markup else said
    return (text[: len(text) - len(said)], said) if said.strip() else ("", text)


def read_answer(text: str) -> str:
    """Return what follows the reasoning or, if that ends in answer tags, what they hold."""
    said = split_reasoning(text)[1].strip()
    tag = ANSWER_TAG.search(said)
    is_final = tag and tag.end() == len(said) and not re.match(r"<\w", said[: tag.start()])
    return (tag and is_final and tag["answer"].strip()) or said


def may_hold_reasoning(text: str) -> bool:
    """Whether another text in its place could lose some: any tag may mark reasoning, anywhere, and so may headings."""
    return any(pattern.search(text) for pattern in (THOUGHTS, _ANY_MARK, _HEADED))


def _is_quoted(tag: re.Match[str]) -> bool:
    before, after = tag.string[max(tag.start() - 1, 0) : tag.start()], tag.string[tag.end() : tag.end() + 1]
    return QUOTES.get(before) == after


def _outside_prose_and_code(tags: list[re.Match[str]], text: str) -> Iterator[re.Match[str]]:
    """Yield the tags that are neither in code nor a word of a sentence."""
    edges = [edge for code in CODE.finditer(text) for edge in code.span()]
    for tag in tags:
        before, after = text[max(tag.start() - 2, 0) : tag.start()], text[tag.end() : tag.end() + 2]
        in_sentence = re.fullmatch(r"[\w,:] ", before) and after != "\n\n" and not re.match(r" ?[A-Z0-9]", after)
        goes_on = re.match(r" [a-z]|[.,;](?:\s|$)|[。，]", after) and not re.search(r"[.!?\n] ?$", before)
        if bisect_right(edges, tag.start()) % 2 == 0 and not in_sentence and not goes_on:
            yield tag


def with_thinking(reasoning: str, text: str) -> str:
    """Put reasoning that came apart from its answer before it, in the block that thinking models write."""
    if not reasoning.strip() or BEGUN.match(text):
        return text
    return f"<think>\n{reasoning.strip()}\n</think>\n\n{text.lstrip()}"


def read_reasoning(message: Mapping[str, Any]) -> str:
    """Return the reasoning of a server's message: a field beside its content, or the content's thinking blocks."""
    for key in REASONING_KEYS:
        if isinstance(message.get(key), str) and message[key].strip():
            return str(message[key])
    blocks = message["content"] if isinstance(message.get("content"), list) else []
    pieces = []
    for thinking in (block.get("thinking") or "" for block in blocks if block.get("type") == "thinking"):
        chunks = thinking if isinstance(thinking, list) else [thinking]
        pieces += [str(chunk.get("text") or "") if isinstance(chunk, dict) else str(chunk) for chunk in chunks]
    return "".join(pieces)


def said(reply: Reply, thinking: Thinking = "drop", most: int = 0) -> str:
    """Return the reply's text, white space intact. Raises RowError cut_off or empty_response if truncated or empty.

    `most`: the token limit. A reply truncated before that limit ran out of context.
    """
    text = reply.text if thinking == "keep" else without_thinking(reply.text)
    if reply.finish_reason == "length":
        full = f" of {most}: the context was full" if 0 < reply.completion_tokens < most else ""
        thought = "" if text.strip() or not reply.text.strip() else ", all of them reasoning"
        raise RowError("cut_off", f"after {reply.completion_tokens} tokens{full}{thought}")
    if not text.strip():
        raise RowError("empty_response", "nothing but thinking" if reply.text.strip() else "")
    return text
