"""Probe the source rows and the steps' prompts: ops run on source rows with a stub model that records its prompts."""

import asyncio
import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from refinery.errors import RowError, UserError
from refinery.graph.steps import readings, resolve
from refinery.models.interface import Likelihood, Prompt, Reply, Sampling
from refinery.ops._context import Context
from refinery.records import SOURCE, Example, Message
from refinery.spec.spec import Spec
from refinery.store.store import looked_at

ROWS = 32
"""The ops are tried on this many of the longest source rows."""
CHARACTERS = 4
"""Approximate characters per token, used if there is no tokenizer."""
AROUND = 8
"""Approximate tokens that a chat template adds per turn."""


@dataclass(frozen=True, slots=True)
class Longest:
    """The longest prompt that one model would get."""

    step: str
    op: str
    text: str
    turns: int
    max_tokens: int

    def tokens(self, place: Path | None) -> tuple[int, str]:
        """Return (tokens, "" or "about "), using the tokenizer in the folder `place` if there is one."""
        around = AROUND * self.turns
        if place is not None and (place / "tokenizer.json").exists():
            try:
                from tokenizers import Tokenizer

                return len(Tokenizer.from_file(str(place / "tokenizer.json")).encode(self.text).ids) + around, ""
            except ImportError:
                pass
        return len(self.text) // CHARACTERS + around, "about "


@dataclass(slots=True)
class Probed:
    """What `probe` found about the main source's train split and the steps' prompts."""

    rows: int = 0
    chats: dict[tuple[str, ...], tuple[int, list[Message]]] = field(default_factory=dict)
    """Maps a prompt's sequence of roles to (number of rows with it, one such prompt)."""
    longest: dict[str, Longest] = field(default_factory=dict)
    """Model name to its longest prompt."""
    wrong: str = ""
    """The error from resolving the steps, if any."""


def probe(spec: Spec) -> Probed:
    """Read the sources and try the steps on the longest rows. Raises UserError if a source cannot be read.

    A row's answer substitutes for the output of earlier steps. Table steps are skipped.
    """
    found = Probed()
    with looked_at(spec.store_path) as store, readings(spec, store) as read:
        prints = {name: each if isinstance(each, str) else each.fingerprint() for name, each in read.items()}
        main = read[SOURCE]
        outcomes = store.stream(main) if isinstance(main, str) else enumerate(main.outcomes())
        train = (each.example for _, each in outcomes if each.example is not None and each.example.split == "train")
        rows = heapq.nlargest(ROWS, _counted(train, found), key=_size)
    notes = _Notes(found.longest)
    try:
        steps = resolve(spec, prints)
    except UserError as error:
        found.wrong = str(error)
        return found
    for step in steps:
        if not step.is_table and not step.needs_all:
            asyncio.run(_try(step, rows, Context(step.name, spec.seed, notes), notes))
    return found


def _counted(examples: Iterable[Example], found: Probed) -> Iterator[Example]:
    for example in examples:
        found.rows += 1
        roles = tuple(turn["role"] for turn in example.prompt)
        count, prompt = found.chats.get(roles, (0, example.prompt))
        found.chats[roles] = count + 1, prompt
        yield example


def _size(example: Example) -> int:
    return len(example.answer) + sum(len(turn["content"]) for turn in example.prompt)


async def _try(step: Any, rows: list[Example], ctx: Context, notes: _Notes) -> None:
    notes.step, notes.op = step.name, step.op
    for example in rows:
        try:
            await step.module.apply(example, step.params, ctx)
        except RowError, UserError:
            continue


class _Notes:
    """A stub Provider that records the longest prompt per model name and replies with a middling grade."""

    def __init__(self, longest: dict[str, Longest]) -> None:
        self.step = self.op = ""
        self.longest = longest

    async def model(self, name: str) -> Any:
        return _Noting(name, self)

    async def embed(self, encoder: str, texts: list[str]) -> np.ndarray:
        return np.ones((len(texts), 4), dtype=np.float32) / 2

    async def entail(self, cross_encoder: str, pairs: list[tuple[str, str]]) -> np.ndarray:
        return np.tile([1.0, 0.0], (len(pairs), 1))

    async def count_tokens(self, model: str, texts: list[str]) -> list[int]:
        return [len(text) // CHARACTERS for text in texts]

    def note(self, name: str, prompt: Prompt, max_tokens: int) -> None:
        text = prompt if isinstance(prompt, str) else "\n".join(turn["content"] for turn in prompt)
        turns = 1 if isinstance(prompt, str) else len(prompt)
        if name not in self.longest or len(text) > len(self.longest[name].text):
            self.longest[name] = Longest(self.step, self.op, text, turns, max_tokens)


@dataclass(slots=True)
class _Noting:
    name: str
    notes: _Notes
    identity: str = "probe"

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        self.notes.note(self.name, prompt, sampling.max_tokens)
        return Reply("0.5", "stop", 0, 0)

    async def loglikelihood(self, messages: Prompt, continuation: str) -> Likelihood:
        prompt = [*messages, {"role": "assistant", "content": continuation}] if not isinstance(messages, str) else ""
        self.notes.note(self.name, prompt, 0)
        return Likelihood([-1.0])

    async def user_slot(self) -> str:
        return ""

    async def close(self) -> None:
        pass
