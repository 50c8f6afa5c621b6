"""Offer functions to a model whose chat template only its server has.

A server may refuse `tools`, or accept them and leave them out of the prompt. So it is asked once with and without them.
"""

import asyncio
import logging
import re
from collections.abc import Sequence
from typing import Any

from refinery.errors import RowError
from refinery.models.interface import Reply, Sampling
from refinery.models.openai import OpenAIModel
from refinery.models.tokens import with_tools
from refinery.records import Message

GREETING: list[Message] = [{"role": "user", "content": "Hello."}]
NO_PARSER = "--tool-call-parser"
"""In vLLM's refusal. With `tool_choice: none` it still renders the tools, and returns a call as text."""
UNREADABLE_CALL = re.compile(
    r"failed to (parse (input|tool call)|call a function)|error parsing tool call|tool call validation", re.IGNORECASE
)
"""llama-server, Groq and Ollama answer with an error where the model has written a malformed call."""


class ServedTools:
    def __init__(self, model: OpenAIModel):
        self.model = model
        self._fields: asyncio.Future[dict[str, Any] | None] | None = None
        self._warnings: set[str] = set()

    async def generate(self, chat: list[Message], tools: Sequence[Any], sampling: Sampling, sample: int) -> Reply:
        self._fields = self._fields or asyncio.ensure_future(self._find_fields(tools))
        if (fields := await self._fields) is None:
            self._warn_once("the server puts no `tools` into a prompt, so functions are listed in a system turn")
            return await self.model.generate(with_tools(chat, tools), sampling, sample)
        try:
            return await self.model.generate_with(chat, {"tools": tools, **fields}, sampling)
        except RowError as error:
            if not UNREADABLE_CALL.search(error.detail):
                raise
            self._warn_once("the server cannot read some of the model's calls; they count as empty answers")
            return Reply("", "stop", 0, 0)

    async def _find_fields(self, tools: Sequence[Any], **fields: Any) -> dict[str, Any] | None:
        """Return what a request needs beside `tools` for them to reach the prompt; None if they do not."""
        try:
            tokens = await self.model.count_prompt_tokens(GREETING, {"tools": tools, **fields})
        except RowError as error:
            if UNREADABLE_CALL.search(error.detail):
                return fields
            if NO_PARSER in error.detail and not fields:
                return await self._find_fields(tools, tool_choice="none")
            if error.reason == "bad_request" or "tool" in error.detail.lower():  # llama-server refuses with HTTP 500
                return None
            raise
        return fields if not tokens or tokens > await self.model.count_prompt_tokens(GREETING, {}) else None

    def _warn_once(self, words: str) -> None:
        if words not in self._warnings:
            self._warnings.add(words)
            logging.getLogger("refinery").warning(f"{self.model.place}: {words}")
