"""What a written spec needs to know of the model. Downloads its small files, and no weights."""

import math
from dataclasses import dataclass, field, replace
from typing import Any

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models import weights
from refinery.models.local.devices import Machine
from refinery.models.quiet import quiet
from refinery.models.replies import THOUGHTS
from refinery.models.tokens import context_of, switch
from refinery.recipe.rows import Rows
from refinery.records import Example
from refinery.spec.auto.training import LENGTHS, choose_batch_size, round_up
from refinery.spec.spec import Spec
from refinery.templates import render
from trainers import data
from trainers.memory.inference import Inference
from trainers.methods.cpt import TEXT_TOKENS
from trainers.setup import Tier

LARGE_WRITER = 1e9
"""Parameters from which writing a text takes longer than checking it with the large cross-encoder. Below them, a
model's wordings of a question teach little."""
TOKENISED = 500
"""Rows whose lengths stand for all."""
SOLUTION_TOKENS: dict[Tier, int] = {"lab": 128, "cpu": 512, "gpu": 1024}
"""The least limit where a model works its answer out. Its own solutions are far longer than most references, and a base
that is cut off would seem to be beaten."""
REASONING_TOKENS = 1024
"""Added to every token limit for a model that always reasons before it answers."""


@dataclass(frozen=True)
class BaseShapes:
    """The model to train, without its weights."""

    name: str
    tokenizer: Any
    skeleton: Any
    chat_template_kwargs: dict[str, Any]


@dataclass(frozen=True)
class Settings:
    machine: Machine
    tier: Tier
    parameters: int
    chat_template_kwargs: dict[str, Any]
    reasons: bool
    """Whether the model may write reasoning before its answers."""
    reasoning_tokens: int
    """To add to a token limit."""
    batch_size: int
    """The user's, or what `auto` will be."""
    is_batch_size_given: bool
    context: int
    """The most tokens that a row may have."""
    longest_row: int
    answer_tokens: int
    """Token limit of an answer to a domain prompt."""
    rewrite_tokens: int
    """Token limit of a rewrite, which is often much longer than its reference."""
    too_long: int
    """Rows with more than `context` tokens, estimated from a sample."""
    rows: data.Prepared = field(repr=False)
    """A sample and the longest rows, tokenised."""
    lora: Any = None
    """The value of `lora` with which training fits. It and the following are set by fit.py."""
    inference: Inference = field(default_factory=Inference)
    vllm_context: int | None = None
    """None: the model generates and is scored in this process."""

    def keep_reasoning(self) -> dict[str, str]:
        """Return keys for a `generate` step. Answers without their reasoning would teach the model to skip it."""
        return {"thinking": "keep"} if self.reasons else {}


def load_base(spec: Spec) -> BaseShapes:
    """Raises UserError if the spec's model is not found, or is no chat model."""
    place = weights.folder(spec.model, spec.revision, fetch=True, weights=False)
    if wrong := weights.no_writer(spec.model):
        raise UserError(f"--model {wrong}")
    whole_path = str(place and place.absolute())  # a folder's bare name may be a word of the message too
    try:
        tokenizer, skeleton = spec.model_ref.at(whole_path).load_shapes()
    except UserError as error:
        if "trust_remote_code" in str(error.__cause__):
            cure = "read it, and if you trust it add `--set trust_remote_code=true`"
            raise UserError(f"model {spec.model} brings its own Python code; {cure}") from error
        raise UserError(str(error).replace(whole_path, spec.model)) from error
    if not tokenizer.chat_template:
        cure = "name an instruction-tuned model (often ...-Instruct)"
        raise UserError(f"model {spec.model} has no chat template; {cure}")
    return BaseShapes(spec.model, tokenizer, skeleton, spec.chat_template_kwargs)


def choose_settings(
    base: BaseShapes, rows: Rows | None, machine: Machine, defaults: dict[str, Any], *, rewrites: bool
) -> Settings:
    """`defaults`: what the user has set of `train.defaults`. `rewrites`: the model learns rewritten answers."""
    tokenizer, parameters = base.tokenizer, base.skeleton.num_parameters()
    sample = _thin_out(rows.sample) if rows else [Example("", [{"role": "user", "content": "?"}], ".", ".")]
    template = tokenizer.get_chat_template()
    plain_rows = not any(THOUGHTS.search(row.answer) for row in sample)
    switches = {"enable_thinking": False} if "enable_thinking" in template and plain_rows else {}
    switches |= base.chat_template_kwargs
    switch(tokenizer, switches, f"model {base.name}")
    may_reason = switches.get("enable_thinking") is not False
    reasoning = REASONING_TOKENS if plain_rows and may_reason and data.Chat(tokenizer).ending.thinks_first else 0

    limit = defaults.get("max_length", LENGTHS[-1])
    context = min(context_of(base.skeleton.config) or limit, limit)
    lengths = _measure_rows(rows, sample, tokenizer, context)
    tier: Tier = "lab" if base.name in MODELS else "cpu" if machine.device == "cpu" else "gpu"
    least_tokens = 32 if rows and rows.kind == "facts" else 16
    least_tokens = SOLUTION_TOKENS[tier] if rows and rows.is_worked_out else least_tokens
    answer_tokens = max(least_tokens, round_up(1.25 * lengths.answer, 16)) + reasoning
    rewrite_tokens = max(answer_tokens, round_up(2.5 * lengths.answer + 32, 16) + reasoning)
    answer_tokens = rewrite_tokens if rewrites else answer_tokens

    prepared = lengths.prepared
    return Settings(
        machine=machine,
        tier=tier,
        parameters=parameters,
        chat_template_kwargs=switches,
        reasons=may_reason and THOUGHTS.search(template) is not None,
        reasoning_tokens=reasoning,
        batch_size=defaults.get("batch_size") or choose_batch_size(rows.count_in("train") if rows else 0),
        is_batch_size_given="batch_size" in defaults,
        context=context,
        longest_row=max(max(row.tokens, len(row.prompt) + answer_tokens) for row in prepared.rows),
        answer_tokens=min(answer_tokens, context // 2),
        rewrite_tokens=min(rewrite_tokens, context // 2),
        too_long=lengths.too_long,
        rows=prepared,
    )


@dataclass(frozen=True)
class _Lengths:
    prepared: data.Prepared
    answer: int
    """Tokens that 95% of the answers stay within."""
    too_long: int


def _thin_out(sample: list[Example]) -> list[Example]:
    """A file may be sorted, so its first rows will not do."""
    return sample[:: math.ceil(len(sample) / TOKENISED)]


def _measure_rows(rows: Rows | None, sample: list[Example], tokenizer: Any, context: int) -> _Lengths:
    """Raises UserError if no row fits the context."""
    longest = [replace(row, id=f"longest {row.id}") for row in rows.scan.longest] if rows else []
    try:
        prepared = data.prepare([*sample, *longest], tokenizer, max_length=context)
    except UserError as error:
        if not rows or "too_long" not in str(error):
            raise
        cure = "shorten them, or take a model with a longer context and `--set train.defaults.max_length=N`"
        raise UserError(f"{rows.path}: the rows are longer than {context:,} tokens; {cure}") from None
    fitting = [row for row in prepared.rows if not row.id.startswith("longest")] or prepared.rows
    answer = sorted(len(row.answer) for row in fitting)[len(fitting) * 95 // 100]
    if rows is None:
        return _Lengths(prepared, answer, 0)
    if rows.columns.document:
        length = min(context, TEXT_TOKENS)
        texts = [render(rows.columns.document, row.fields()) for row in sample]
        with quiet():  # the tokenizer warns of texts that are longer than the context
            sizes = [len(ids) + 1 for ids in tokenizer(texts)["input_ids"]]
        pieces = [data.Row("", [], [0] * min(size, length), []) for size in sizes]
        return _Lengths(replace(prepared, rows=pieces), answer, 0)
    share, longest_left_out = min(1, len(fitting) / len(sample)), len(longest) + len(fitting) - len(prepared.rows)
    too_long = max(round((1 - share) * rows.count), longest_left_out) if prepared.dropped["too_long"] else 0
    return _Lengths(prepared, answer, too_long)
