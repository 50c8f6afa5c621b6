"""A model asks each row's question in other words, so that the answer is learnt for what is asked and not for how.

A wording is usable if it differs from the question, has its numbers and no others, is near it by the cosine of sentence
embeddings, and is no nearer to the question of a row with another answer. Every row gets `n` further rows, so that all
facts are seen equally often: where wordings are lacking, the question's content words and then the question stand in.
Dialogues and long prompts are only repeated.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, cycle, islice

import numpy as np
from pydantic import Field

from refinery.checks.names import FUNCTION_WORDS
from refinery.checks.numbers import all_numbers
from refinery.checks.words import estimate_words, words
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.replies import without_thinking
from refinery.ops._context import Context, settled
from refinery.ops._openings import find_openings
from refinery.ops._row import sampling
from refinery.ops._table import Table, TableParams, created, derived, kept
from refinery.ops._variants import Topics, make_variants, swap_key_words
from refinery.params import EncoderName, ModelName, Template
from refinery.records import UNFINISHED, Example, Message, Outcome, replace_question
from refinery.templates import render

VERSION = 3
CHANGES = {
    2: "variants also use words that are near the whole row",
    3: "variants have words of other rows in them, and most only the start of their answer",
}
THRESHOLDS = dict.fromkeys(["min_cosine", "min_test_cosine"], "wordings that were refused are only counted")
MAX_WORDS = 40
SAME = 0.75
"""Two wordings that share this much of their words (Jaccard) are one, for a test."""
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
"""A prompt and the start of its reply. The first gives more varied wordings, the second more faithful ones."""


class Params(TableParams):
    model: ModelName = "self"
    n: int = Field(8, ge=1, le=64)
    """Further training rows for each row."""
    variants: int = Field(0, ge=0, le=64)
    """Further rows beyond `n`, for English questions, that no model writes: words are swapped for near ones from the
    encoder's vocabulary, the key words are put into another row's question, or words near the whole row into a
    statement. Few are good English. One is used if it is nearest to its own row. Three in four get only the start of
    their answer, marked as unfinished: up to the word after the first that sets it apart from the other answers."""
    samples: int = Field(16, ge=1, le=128)
    """Wordings that are written for each row."""
    prompt: Template = PROMPT
    guided: bool = False
    """Use built-in English prompts that begin the model's reply, in place of `prompt`. A small model would answer the
    question otherwise."""
    hold_out: bool = False
    """Put one wording of each row into the test split, the one with the fewest of the question's words, and train on
    none that is much the same. Nothing is held out unless half of the rows have one."""
    swap_key_word: bool = False
    """In an English wording that is held out, replace the key word by a near one that the row is not trained with. A
    small model's wordings are otherwise much easier than people's."""
    encoder: EncoderName = "all-MiniLM-L6-v2"
    min_cosine: float = Field(0.5, ge=-1, le=1)
    """Between a wording and its question."""
    min_test_cosine: float = Field(0.7, ge=-1, le=1)
    """The same for a wording that is held out."""
    temperature: float = Field(0.9, ge=0)
    top_p: float = Field(0.95, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    max_tokens: int = Field(64, ge=1)


@dataclass(frozen=True)
class _Wordings:
    cosines: dict[str, float]
    """Of the usable ones, with the fewest of the question's words first."""
    refused: Counter[str]


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Each row stays, and its new rows follow it.

    scores of a row: `usable` (wordings) and `refused` (count of each reason: cut_off, same_words, other_numbers,
    below_threshold, other_question). Reasons of a row: ok, no_wording, not_a_question, and request failures. Reasons of
    a created row: reworded and held_out, both with `cosine`, varied and repeated.
    """
    rows = list(tables[0])
    vectors = await ctx.embed(params.encoder, [row.question for row in rows]) if rows else np.empty(0)

    async def reword(index: int) -> _Wordings:
        return await _check_wordings(await _write_wordings(rows[index], params, ctx), index, rows, vectors, params, ctx)

    asked = [index for index, row in enumerate(rows) if can_reword(row)]
    results = dict(zip(asked, await ctx.map(reword, asked), strict=True))
    tests = {index: _pick_test(rows[index], each, params) for index, each in results.items()}
    tests = tests if sum(map(bool, tests.values())) >= MIN_TESTED * len(rows) else {}
    variants: dict[int, list[str]] = {}
    held_out = {index: (test, _list_usable(results[index])[test]) for index, test in tests.items() if test}
    swaps_tests = params.swap_key_word and bool(held_out)
    if results and (params.variants or swaps_tests):
        topics = await Topics.embed(rows, params.encoder, ctx)
        variants = await _vary_questions(topics, results, tests, params) if params.variants else {}
        held_out = await _swap_tests(topics, results, variants, held_out, vectors) if swaps_tests else held_out
    openings = find_openings(row.response for row in rows) if variants else {}

    def expand(index: int) -> Iterator[Outcome]:
        row, wordings = rows[index], results.get(index, RowError("not_a_question"))
        varied, size = variants.get(index, []), params.n + params.variants
        yield from _expand_row(row, wordings, tests.get(index, ""), size - len(varied))
        for number, text in enumerate(varied, size - len(varied)):
            answered = _cut_response(row, openings[row.response]) if number % WHOLE_EVERY else row
            yield created(_ask_as(answered, text, number), "varied", {})
        if index in held_out:
            text, cosine = held_out[index]
            yield created(_ask_as(row, text, size, "test"), "held_out", {"cosine": cosine})

    return chain.from_iterable(map(expand, range(len(rows))))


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
    return "" if reply.finish_reason == "length" else re.sub(r"^(?:1[.)]|[-•]) ", "", line).strip('"“”* ')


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
        }
        if fault := next((name for name, holds in faults.items() if holds), None):
            refused[fault] += 1
        else:
            usable[text] = round(float(cosines[index]), 6)
    return _Wordings(usable, refused)


def _measure_overlap(first: str, second: str) -> float:
    one, other = set(words(first)), set(words(second))
    return len(one & other) / max(1, len(one | other))


def _list_usable(wordings: _Wordings | RowError) -> dict[str, float]:
    return {} if isinstance(wordings, RowError) else wordings.cosines


def _list_faithful(wordings: _Wordings | RowError, params: Params) -> list[str]:
    return [text for text, cosine in _list_usable(wordings).items() if cosine >= params.min_test_cosine]


def _pick_test(row: Example, wordings: _Wordings | RowError, params: Params) -> str:
    faithful = _list_faithful(wordings, params) if params.hold_out else []
    return next((text for text in faithful if _measure_overlap(text, row.question) < SAME), "")


async def _vary_questions(
    topics: Topics, results: Mapping[int, _Wordings | RowError], tests: Mapping[int, str], params: Params
) -> dict[int, list[str]]:
    """No variant starts from a held-out wording, or comes near one."""

    def is_unlike_test(index: int, text: str) -> bool:
        return _measure_overlap(text, tests.get(index, "")) < SAME

    def list_sources(index: int) -> list[str]:
        unlike = (text for text in _list_faithful(results[index], params) if is_unlike_test(index, text))
        return [topics.rows[index].question, *unlike]

    return await make_variants(
        topics, {index: list_sources(index) for index in results}, is_unlike_test, params.variants
    )


async def _swap_tests(
    topics: Topics,
    results: Mapping[int, _Wordings | RowError],
    variants: Mapping[int, Sequence[str]],
    held_out: Mapping[int, tuple[str, float]],
    vectors: np.ndarray,
) -> dict[int, tuple[str, float]]:
    """Return each test with another key word, and its cosine with the question."""
    asked = {index: text for index, (text, _) in held_out.items()}
    trained = {i: [topics.rows[i].question, *_list_usable(results[i]), *variants.get(i, [])] for i in asked}
    swapped = await swap_key_words(topics, asked, trained)
    embedded = zip(swapped.items(), await topics.embed_texts([*swapped.values()]), strict=True)
    return {index: (text, round(float(vector @ vectors[index]), 6)) for (index, text), vector in embedded}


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
