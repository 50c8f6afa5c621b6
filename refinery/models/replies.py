"""Extract the text of a model's reply, without its thinking."""

import re
from typing import Literal

from refinery.errors import RowError
from refinery.models.interface import Reply

Thinking = Literal["drop", "keep"]


TAGS = "(think|thinking|thought|reasoning)"
BEGUN = re.compile(rf"\s*[<\[]{TAGS}[>\]]", re.IGNORECASE)
ENDED = re.compile(rf"[<\[]/{TAGS}[>\]](?!\s*<answer>)", re.IGNORECASE)
"""Does not match before an <answer> tag: in that case the prompt asked for both parts."""


THOUGHTS = re.compile(rf"[<\[]/?{TAGS}[>\]]", re.IGNORECASE)
"""Matches the tags anywhere: in a thinking model's chat template, or in generated text."""


OPENED = re.compile(rf"[<\[]{TAGS}[>\]]\s*$", re.IGNORECASE)
"""Matches an opening tag at the end of a prompt: the reply then starts with thinking."""


def without_thinking(text: str, opened: bool = False) -> str:
    """Return the text after the leading reasoning block, or "" if the block never ends. A chat template may open the
    block in the prompt, so that the text has only the closing tag. If that is known (`opened`), a text without the
    closing tag is all thinking."""
    begun, end = BEGUN.match(text), ENDED.search(text)
    if end and (begun or end[0].replace("/", "", 1) not in text[: end.start()]):
        return text[end.end() :]
    return "" if (begun or opened) and not end and "<answer>" not in text else text


def said(reply: Reply, thinking: Thinking = "drop", most: int = 0) -> str:
    """Return the reply's text, white space intact. Raises RowError cut_off or empty_response if truncated or empty.

    `most`: the token limit. A reply truncated before that limit ran out of context.
    """
    text = reply.text if thinking == "keep" else without_thinking(reply.text)
    if reply.finish_reason == "length":
        full = f" of {most}: the context was full" if 0 < reply.completion_tokens < most else ""
        thought = "" if text.strip() or not reply.text.strip() else ", all of them thoughts"
        raise RowError("cut_off", f"after {reply.completion_tokens} tokens{full}{thought}")
    if not text.strip():
        raise RowError("empty_response", "nothing but thinking" if reply.text.strip() else "")
    return text
