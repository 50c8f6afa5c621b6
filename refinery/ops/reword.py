"""A model asks each row's question in other words, so that the answer is learnt for what is asked and not for how.

A paraphrase is usable if it differs from the question, has its numbers and no others, is near it by the cosine of
sentence embeddings, and is no nearer to the question of a row with another answer. Every row gets `n` further rows, so
that all facts are seen equally often: where paraphrases are lacking, the question's content words and then the question
stand in. Dialogues and long prompts are only repeated.
"""

import asyncio
import math
import random
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, cycle, islice
from typing import TYPE_CHECKING, Any

import numpy as np
from pydantic import Field

from refinery.checks.faithfulness import find_pointer
from refinery.checks.language import is_english
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local import entailment
from refinery.models.replies import without_thinking
from refinery.ops._context import Context, settled
from refinery.ops._row import sampling
from refinery.ops._table import Table, TableParams, created, derived, kept
from refinery.ops._variants.intents import IntentMatch, keep_equivalent, match_intents
from refinery.ops._variants.openings import find_openings
from refinery.ops._variants.topics import Topics
from refinery.ops._variants.variants import make_variants
from refinery.params import EncoderName, ModelName, Template, auto
from refinery.records import UNFINISHED, Example, Message, Outcome, replace_question
from refinery.templates import render
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.markdown import strip_list_marks
from refinery.text.numbers import all_numbers
from refinery.text.words import estimate_words, words

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 8
THRESHOLDS = dict.fromkeys(
    ["min_cosine", "min_test_cosine", "min_intent_cosine"], "paraphrases that were refused are only counted"
)
MAX_WORDS = 40
VARIANTS = 60
WORDING_TOKENS = 96
"""For a question whose length is not known beforehand."""
SAME = 0.75
"""Two paraphrases that share this much of their words (Jaccard) are one, for a test."""
MIN_TESTED = 0.5
"""A test of fewer rows than this share would stand for the easy ones alone."""
WHOLE_EVERY = 4
"""One variant in so many has the whole answer, which must not go astray after an odd question."""

PROMPT = """\
Ask this as another person might, in different words and in the same language. Reply with the question alone.

{{ question }}"""
_EXAMPLES = """\
Question: How do I reset my password?
Paraphrase: I forgot my login. What should I do?

Question: Is the museum open on Mondays?
Paraphrase: Can we visit at the start of the week?

Question: What does a repair cost?
Paraphrase: How much do you charge to fix it?

Question: Who wrote the manual?
Paraphrase: Tell me the name of the handbook's author.

Question: Can I wash this jacket?
Paraphrase: Is it OK to put the coat in the laundry?

Question: {{ question }}
Paraphrase:"""
GUIDES = (
    ("Paraphrase each question with synonyms. Keep its meaning.", _EXAMPLES),
    ('Rephrase this question using different words: "{{ question }}"', 'Another way to ask it: "'),
)
"""A prompt and the start of its reply. The first gives more varied paraphrases, the second more faithful ones."""


class Params(TableParams):
    model: ModelName = "self"
    n: int = Field(8, ge=1, le=64)
    """Further training rows for each row."""
    fill: bool = auto(True)
    """false: a row gets only its usable paraphrases, and nothing in place of those that are lacking. auto: false for
    questions that were written from documents."""
    questions_only: bool = auto(False)
    """true: if the question has a question mark, so must its paraphrases. A small model may state the answer instead.
    auto: true for questions that were written from documents."""
    variants: int = auto(0, ge=0, le=64)
    """Further rows beyond `n`, for English questions, that need no writer. If the question is one that many FAQs
    share, up to half are shipped paraphrases of it. A tenth repeat the question. The others put the row's key words, or
    near ones from the encoder's vocabulary, into the sentences of other questions; few of those are good English. Three
    in four get only the start of their answer, marked as unfinished: up to the word after the first that sets it apart
    from the other answers. auto: 60 for an English FAQ, else 0."""
    samples: int = Field(16, ge=1, le=128)
    """Paraphrases that are written for each row."""
    prompt: Template = PROMPT
    guided: bool = auto(False)
    """Use built-in English prompts that begin the model's reply, in place of `prompt`. A small model would answer the
    question otherwise. auto: for English questions and a local model, unless `prompt` is set."""
    hold_out: bool = auto(False)
    """Put one paraphrase of each row into the test split, and train on none that is much the same. It is a shipped one
    if `variants` finds the question among the common ones, else the written one with the fewest of the question's
    words. Nothing is held out unless half of the rows have one. auto: if the rows teach facts, unless
    `evaluate.domain` tests on a file and not on these paraphrases."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""
    min_cosine: float = Field(0.5, ge=-1, le=1)
    """Between a paraphrase and its question."""
    min_test_cosine: float = Field(0.7, ge=-1, le=1)
    """The same for a paraphrase that is held out, or the heading of a shipped one."""
    min_intent_cosine: float = Field(0.55, ge=-1, le=1)
    """Between a row and a common question whose shipped paraphrases it gets; 1 takes none."""
    cross_encoder: EncoderName | None = auto(None)
    """An entailment model, which must find that the row and a common question ask the same. null borrows none.
    auto: cross-encoder/nli-deberta-v3-small if there are `variants`."""
    temperature: float = Field(0.9, ge=0)
    top_p: float = Field(0.95, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    max_tokens: int = auto(64, ge=1)
    """auto: by the longest question, or 1,024 for a server."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        if rows.purpose == "documents" or rows.source.layout == "passages":  # the questions do not exist yet
            return {"fill": False, "questions_only": True, "max_tokens": WORDING_TOKENS, "encoder": rows.encoder}
        questions = [row.question for row in rows.scan.sample if can_reword(row)]
        are_english = is_english(questions)
        writer = rows.models.get(self.model)
        is_served = writer is not None and writer.backend == "openai"
        guided = self.guided
        if "guided" in self.list_open_keys():
            guided = are_english and not is_served and "prompt" not in self.model_fields_set
        tokens = (2 if guided else 6) * max(map(estimate_words, questions), default=0)
        variants = self.variants
        if "variants" in self.list_open_keys():
            variants = VARIANTS if rows.is_faq and are_english and not rows.is_lab_model else 0
        return {
            "variants": variants,
            "cross_encoder": entailment.SMALL if variants else None,
            "guided": guided,
            "hold_out": rows.aim.has_facts and not rows.has_test_file,
            "encoder": rows.question_encoder,
            "max_tokens": 1024 if is_served else max(24, 8 * math.ceil(tokens / 8)),
        }


@dataclass(frozen=True)
class _Wordings:
    cosines: dict[str, float]
    """Of the usable ones, with the fewest of the question's words first."""
    refused: Counter[str]


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Each row stays, and its new rows follow it.

    scores of a row: `usable` (paraphrases) and `refused` (count of each reason: cut_off, same_words, other_numbers,
    below_threshold, other_question, not_standalone, statement). Reasons of a row: ok, no_wording, not_a_question, and
    request failures. Reasons of a created row: reworded and held_out, both with `cosine`, borrowed, varied and
    repeated.
    """
    rows = list(tables[0])
    if not rows:
        return []
    vectors = await ctx.embed(params.encoder, [row.question for row in rows])

    async def reword(index: int) -> _Wordings:
        return await _check_wordings(await _write_wordings(rows[index], params, ctx), index, rows, vectors, params, ctx)

    asked = [index for index, row in enumerate(rows) if can_reword(row)]
    results = dict(zip(asked, await ctx.map(reword, asked), strict=True))
    topics = await Topics.embed(rows, params.encoder, ctx) if results and params.variants else None
    matches = await _match_equivalent(topics, list(results), params, ctx) if topics else {}
    tests = _pick_tests(rows, results, matches, params) if params.hold_out else {}

    def is_unlike_test(index: int, text: str) -> bool:
        return _measure_overlap(text, tests.get(index, "")) < SAME

    variants = await make_variants(topics, matches, is_unlike_test, params.variants) if topics else {}
    test_vectors = dict(zip(tests, await ctx.embed(params.encoder, [*tests.values()]), strict=True))
    openings = find_openings(row.response for row in rows) if variants else {}

    def expand(index: int) -> Iterator[Outcome]:
        row, wordings = rows[index], results.get(index, RowError("not_a_question"))
        varied, size = variants.get(index, []), params.n + params.variants
        expanded = _expand_row(row, wordings, tests.get(index, ""), size - len(varied))
        yield from (each for each in expanded if params.fill or each.reason != "repeated")
        for number, (reason, text) in enumerate(varied, size - len(varied)):
            answered = _cut_response(row, openings[row.response]) if number % WHOLE_EVERY else row
            yield created(_ask_as(answered, text, number), reason, {})
        if index in tests:
            cosine = round(float(test_vectors[index] @ vectors[index]), 6)
            yield created(_ask_as(row, tests[index], size, "test"), "held_out", {"cosine": cosine})

    return chain.from_iterable(map(expand, range(len(rows))))


async def _match_equivalent(
    topics: Topics, indices: Sequence[int], params: Params, ctx: Context
) -> dict[int, list[IntentMatch]]:
    if (cross_encoder := params.cross_encoder) is None:
        return {index: [] for index in indices}
    near = await match_intents(topics, indices, params.min_intent_cosine)
    checks = (keep_equivalent(topics.rows[index].question, near[index], cross_encoder, ctx) for index in indices)
    return dict(zip(indices, await asyncio.gather(*checks), strict=True))


def can_reword(row: Example) -> bool:
    return sum(turn["role"] != "system" for turn in row.prompt) == 1 and estimate_words(row.question) <= MAX_WORDS


async def _write_wordings(row: Example, params: Params, ctx: Context) -> list[str]:
    """The row's system prompt is not sent: a model would answer in that role. "" stands for a text that was cut off."""

    async def write(sample: int) -> Reply:
        texts = GUIDES[sample % len(GUIDES)] if params.guided else (params.prompt,)
        turns = zip(("user", "assistant"), texts, strict=False)
        chat: list[Message] = [{"role": role, "content": render(text, row.fields())} for role, text in turns]
        stop = ("\n", '"') if params.guided else ()
        return await ctx.ask(params.model, chat, sample=sample, stop=stop, **sampling(params))

    replies = await settled(map(write, range(params.samples)))
    if isinstance(replies[0], RowError) and all(isinstance(each, RowError) for each in replies):
        raise replies[0]
    return [_read_wording(each) for each in replies if isinstance(each, Reply)]


def _read_wording(reply: Reply) -> str:
    """Without a preface, a list's mark and quotes."""
    lines = (line.strip() for line in without_thinking(reply.text).splitlines())
    line = next((line for line in lines if line and not line.endswith(":")), "")
    return "" if reply.finish_reason == "length" else strip_list_marks(line).strip('"“”* ')


async def _check_wordings(
    texts: list[str], index: int, rows: Sequence[Example], vectors: np.ndarray, params: Params, ctx: Context
) -> _Wordings:
    row, usable, refused = rows[index], dict[str, float](), Counter[str]()
    texts = sorted(texts, key=lambda text: _measure_overlap(text, row.question))
    for text, cosines in zip(texts, await ctx.embed(params.encoder, texts) @ vectors.T, strict=True):
        faults = {
            "cut_off": not text,
            "same_words": any(words(text) == words(each) for each in (row.question, *usable)),
            "other_numbers": all_numbers(text) != all_numbers(row.question),
            "below_threshold": cosines[index] < params.min_cosine,
            "other_question": cosines.max() > cosines[index] and rows[cosines.argmax()].answer != row.answer,
            "not_standalone": _points_at_text(text) and not _points_at_text(row.question),
            "statement": params.questions_only and _asks(row.question) and not _asks(text),
        }
        if fault := next((name for name, holds in faults.items() if holds), None):
            refused[fault] += 1
        else:
            usable[text] = round(float(cosines[index]), 6)
    return _Wordings(usable, refused)


def _asks(text: str) -> bool:
    return any(mark in text for mark in "?？؟")


def _points_at_text(text: str) -> bool:
    """A pronoun alone is left to the cosine."""
    return find_pointer(text, is_question=False) is not None


def _measure_overlap(first: str, second: str) -> float:
    one, other = set(words(first)), set(words(second))
    return len(one & other) / max(1, len(one | other))


def _pick_tests(
    rows: Sequence[Example],
    results: Mapping[int, _Wordings | RowError],
    matches: Mapping[int, Sequence[IntentMatch]],
    params: Params,
) -> dict[int, str]:
    """Rows with one answer may share a paraphrase, which the other row would train."""
    written = (text for each in results.values() if isinstance(each, _Wordings) for text in each.cosines)
    times = Counter(tuple(words(text)) for text in (*written, *(row.question for row in rows)))

    def keep_unshared(each: _Wordings | RowError) -> dict[str, float]:
        usable = {} if isinstance(each, RowError) else each.cosines
        return {text: cosine for text, cosine in usable.items() if times[tuple(words(text))] == 1}

    picked = {
        i: _pick_test(rows[i].question, keep_unshared(each), matches.get(i, ()), params) for i, each in results.items()
    }
    tests = {index: test for index, test in picked.items() if test}
    return tests if len(tests) >= MIN_TESTED * len(rows) else {}


def _pick_test(question: str, usable: Mapping[str, float], matches: Sequence[IntentMatch], params: Params) -> str:
    """A shipped paraphrase comes first: a model's own are too easy for it."""
    is_close = bool(matches) and matches[0].cosine >= params.min_test_cosine
    shipped = list(matches[0].intent.wordings) if is_close else []
    random.Random(question).shuffle(shipped)
    written = [text for text, cosine in usable.items() if cosine >= params.min_test_cosine]
    fitting = (text for text in (*shipped, *written) if all_numbers(text) == all_numbers(question))
    return next((text for text in fitting if _measure_overlap(text, question) < SAME), "")


def _ask_as(row: Example, text: str, number: int, split: str = "train") -> Example:
    return replace(derived(row, "reword", text, number), prompt=replace_question(row.prompt, text), split=split)


def _cut_response(row: Example, opening: str) -> Example:
    return row if opening == row.response else replace(row, response=opening, meta={**row.meta, UNFINISHED: True})


def _expand_row(row: Example, wordings: _Wordings | RowError, test: str, count: int) -> Iterator[Outcome]:
    """Yield the row and `count` further training rows."""
    if isinstance(wordings, RowError):
        cosines, others = {}, []
        yield replace(kept(row, wordings.reason), detail=wordings.detail, transient=wordings.transient)
    else:
        cosines, others = wordings.cosines, [*wordings.cosines, _keep_content_words(row.question)]
        yield kept(row, "ok" if cosines else "no_wording", {"usable": len(cosines), "refused": dict(wordings.refused)})
    trained = [text for text in others if _measure_overlap(text, test) < SAME]
    for number, text in enumerate(islice(cycle([*trained, row.question]), count)):
        is_new = text in cosines and number < len(trained)
        scores = {"cosine": cosines[text]} if is_new else {}
        yield created(_ask_as(row, text, number), "reworded" if is_new else "repeated", scores)


def _keep_content_words(question: str) -> str:
    """As one types into a search box. A negation and the question's word say what is asked."""
    empty = FUNCTION_WORDS - set("no not first second third one two three when where who why before after".split())
    return " ".join(word for word in question.lower().rstrip("?").split() if word not in empty) or question


def most_rows(params: Params, rows: int) -> int:
    return rows * (1 + params.n + params.variants + params.hold_out)


def requests(params: Params) -> int:
    """Requests for each row, at most."""
    return params.samples
