"""Continued pre-training: cross-entropy on every token of a text, given those before it.

    L = -(1/N) Σ_t log p(x_t | x_<t)

Without `text`, a row's text is its chat with the response, prompt tokens trained too. With `text`, a template over the
row's fields and columns (`text: "{{ text }}"`), no chat template is used and rows need no response.
"""

from collections import Counter
from typing import Any, Literal

from refinery.errors import RowError, UserError
from refinery.params import Template
from refinery.templates import render
from trainers import data
from trainers.data import Ending, Prepared, Row
from trainers.job import Run, TrainJob
from trainers.params import TrainParams
from trainers.setup import Conditions, Setup

VERSION = 1
TEXT_TOKENS = 1024
"""Longer texts continue in further rows."""


class Params(TrainParams):
    """With `text`, max_length splits long texts into several rows; longer chats are dropped, as usual."""

    turns: Literal["all"] = "all"  # type: ignore[assignment]
    """Every token of a chat is trained."""
    text: Template | None = None
    """Template for the training text, over the row's fields. Default: the entire chat."""
    pack: bool = False
    """Concatenate all texts and split every max_length tokens, so that no batch is padded. A row may then start
    anywhere in a text and hold several texts, which attend to each other. Only with `text`."""

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        """No reading of answers tells when a text is learnt."""
        return {"schedule": "cosine"} | ({"max_length": TEXT_TOKENS} if self.text else {})

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        return Setup(refusal="it learns plain text, and these rows are prompts with answers")


def prepare(job: TrainJob, tokenizer: Any) -> data.Prepared:
    """The rows as token ids."""
    params = job.params
    if params.text is None:
        return data.prepare(job.examples, tokenizer, max_length=params.max_length)
    return texts(job, tokenizer, params.text, pack=params.pack)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.trainer import supervised

    return supervised(run, whole=True)


def texts(job: TrainJob, tokenizer: Any, template: str, *, pack: bool) -> Prepared:
    """Render the texts, end each with the end-of-text token, and return rows of at most `max_length` tokens.

    A longer text continues in further rows, so nothing is lost. `pack` concatenates all texts and splits every
    `max_length` tokens, regardless of text boundaries. Raises UserError if the tokenizer has no end token or no text is
    left.
    """
    end, length = tokenizer.eos_token_id, job.params.max_length
    if end is None:
        raise UserError("the model's tokenizer has no end-of-text token, with which texts are closed")
    dropped: Counter[str] = Counter()
    found: list[tuple[str, str]] = []
    for example in job.examples:
        try:
            text = render(template, example.fields())
        except RowError as error:
            dropped[error.reason] += 1
            continue
        if text.strip():
            found.append((example.id, text))
        else:
            dropped["empty_text"] += 1
    ids = tokenizer([text for _, text in found])["input_ids"] if found else []
    closed = [tokens if tokens[-1:] == [end] else [*tokens, end] for tokens in ids]
    streams = [(name, tokens) for (name, _), tokens in zip(found, closed, strict=True)]
    if pack:
        streams = [("packed", [token for _, tokens in streams for token in tokens])]
    rows = [
        Row(name if start == 0 and not pack else f"{name}/{start // length}", [], tokens[start : start + length], [])
        for name, tokens in streams
        for start in range(0, len(tokens), length)
        if len(tokens) - start > 1  # a single token has nothing to predict
    ]
    if not rows:
        why = ", ".join(f"{reason} {count}" for reason, count in dropped.items()) or "there were none"
        raise UserError(f"no texts to train on: {why}")
    prompts = {"text": template, "first_text": found[0][1]}
    return Prepared(rows, dropped, prompts, Ending("", tokenizer.decode([end]), end))
