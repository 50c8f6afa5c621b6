"""A model generates new rows: data to rehearse what it knows when the original training data are unavailable.

magpie      an instruction-tuned model is given its chat template up to where the user's words begin, and writes those
            itself; then it answers them (Xu et al., arXiv:2406.08464).
rehearsal   Self-Synthesized Rehearsal (Huang et al., arXiv:2403.01244, section 3): a model generates instances
            from example rows shown in varying pairs and orders; the latest model answers them. They are picked from
            k-means clusters of their embeddings, in proportion to cluster size, those nearest to the centre first.

Texts that are empty, truncated, too short, or near an existing one are refused and counted. Only the picked questions
are answered, unlike in SSR's own code, which answers all instances and then picks.
"""

import bisect
import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

import numpy as np
from pydantic import Field, model_validator

from refinery.errors import RowError, UserError
from refinery.models.interface import Reply
from refinery.models.replies import Thinking, said
from refinery.ops._context import Context
from refinery.ops._cosines import refuse_unread
from refinery.ops._draw import uniform
from refinery.ops._table import Table, TableParams, created, derived_id, dropped, kept
from refinery.ops._vectors import SLACK, by_clusters
from refinery.params import EncoderName, ModelName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.words import count

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 2
VARIABLES = ("demonstrations",)
"""They are rows as templates see them, each with question, answer, response and its columns."""
THRESHOLDS = {"min_cosine": "questions that were refused are only counted"}

PROMPT = """\
Below are instances of the same task.

{% for row in demonstrations %}
Input: {{ row.question }}
Output: {{ row.response }}

{% endfor %}
Input:"""


class Params(TableParams):
    kind: Literal["magpie", "rehearsal"] = "magpie"
    """How questions are generated."""
    n: int = Field(ge=1)
    """Rows to generate; there are fewer if max_tries runs out."""
    model: ModelName = "self"
    """Generates the questions. For magpie, a served model must name its tokenizer, which has the chat template."""
    answer_model: ModelName | None = None
    """Answers the questions; for rehearsal, use the latest model. Defaults to `model`."""
    max_tries: int | None = Field(None, ge=1)
    """Maximum questions requested; four per row by default."""
    prompt: Template = PROMPT
    """With rehearsal: the text that the model continues, without a chat template."""
    shots: int = Field(2, ge=1, le=8)
    """With rehearsal: rows shown in the prompt."""
    stop: tuple[str, ...] = ("\nInput:", "\nOutput:", "Output:")
    """With rehearsal: the stop texts that end a generated question."""
    pool: float = Field(2.0, ge=1)
    """With rehearsal: questions to pick from, for each row."""
    clusters: int = Field(20, ge=1)
    """With rehearsal: number of k-means clusters used to pick questions."""
    min_words: int = Field(3, ge=1)
    """Minimum words in a question."""
    min_cosine: float | None = Field(0.95, gt=0, le=1)
    """A question this similar to an earlier one or to an input row's is refused; null refuses only equal ones."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""
    temperature: float = Field(1.0, gt=0)
    """Temperature for questions."""
    top_p: float = Field(0.95, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    repetition_penalty: float = Field(1.0, gt=0, le=2)
    """For questions: above 1, tokens of the prompt and of the question so far are less likely. SSR uses 1.2."""
    question_tokens: int = Field(256, ge=1)
    """Maximum tokens in a question; a truncated one is refused."""
    answer_temperature: float = Field(0.0, ge=0)
    """Temperature for answers."""
    max_tokens: int = Field(1024, ge=1)
    """Maximum tokens in an answer; a truncated one is refused."""
    thinking: Thinking = "drop"
    """What to do with a reasoning model's `<think>` block before an answer: keep makes it part of the response."""
    keep_rows: bool = False
    """Pass the input rows on along with the generated ones."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return {} if self.min_cosine is None else {"encoder": rows.question_encoder}

    @model_validator(mode="after")
    def _fits_kind(self) -> Params:
        own = ("prompt", "shots", "stop", "pool", "clusters")
        self.refuse_unused(self.kind != "rehearsal", "without kind: rehearsal", *own)
        self.refuse_unused(self.min_cosine is None, "without min_cosine", "encoder")
        if self.kind == "rehearsal" and self.min_cosine is None:
            raise ValueError("rehearsal clusters embeddings, so `min_cosine` cannot be null")
        return self


# -- two ways to generate a question; a try's number is also its sample index ------------------------------------------


@dataclass(frozen=True, slots=True)
class Magpie:
    """The model completes the chat template from the start of the user's turn (Xu et al., arXiv:2406.08464)."""

    ctx: Context
    model: str
    sampling: Mapping[str, Any]
    """temperature, top_p, top_k, repetition_penalty, max_tokens."""

    async def write(self, attempt: int) -> Reply:
        slot = await self.ctx.user_slot(self.model)
        return await self.ctx.complete(self.model, slot, sample=attempt, **self.sampling)

    def parents(self, attempt: int) -> tuple[str, ...]:
        return ()


class Rehearsal:
    """Shows rows in varying pairs and orders. Each row has a fixed random number; a try draws numbers and shows the
    next row above each, so rows added later change few prompts."""

    def __init__(
        self, ctx: Context, model: str, sampling: Mapping[str, Any], rows: list[Example], shots: int, prompt: str
    ):
        self.ctx, self.model, self.sampling, self.prompt = ctx, model, sampling, prompt
        self.rows = sorted(rows, key=lambda row: uniform(ctx.seed, row.id))
        self.places = [uniform(ctx.seed, row.id) for row in self.rows]
        self.shots = min(shots, len(rows))

    def shown(self, attempt: int) -> list[Example]:
        found: dict[str, Example] = {}
        for number in itertools.count():
            if len(found) == self.shots:
                break
            place = bisect.bisect(self.places, uniform(self.ctx.seed, f"{attempt}/{number}")) % len(self.rows)
            found.setdefault(self.rows[place].id, self.rows[place])
        return list(found.values())

    async def write(self, attempt: int) -> Reply:
        prompt = render(self.prompt, {"demonstrations": [row.standalone_fields() for row in self.shown(attempt)]})
        return await self.ctx.complete(self.model, prompt, sample=attempt, **self.sampling)

    def parents(self, attempt: int) -> tuple[str, ...]:
        return tuple(row.id for row in self.shown(attempt))


@dataclass(slots=True)
class _Search:
    """Questions found so far, and what was refused."""

    known: set[str]
    vectors: list[np.ndarray] = field(default_factory=list)
    """Vectors that new questions must not be near."""
    questions: list[_Question] = field(default_factory=list)
    refused: Counter[str] = field(default_factory=Counter)
    tries: int = 0
    transient: RowError | None = None


@dataclass(frozen=True, slots=True)
class _Question:
    text: str
    attempt: int
    parents: tuple[str, ...]
    vector: np.ndarray | None
    cosine: float | None
    """Cosine to the nearest earlier question or input row."""


def mistakes(params: Params, reads: Sequence[str], models: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    model = models[params.model]
    if params.kind == "magpie" and model.backend == "openai" and not model.tokenizer:
        yield "model", f"magpie needs the server's chat template: set `tokenizer` under models.{params.model}"


def most_rows(params: Params, rows: int) -> int:
    return params.n + rows * params.keep_rows


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """The input rows (dropped with the reason demonstration, unless they are kept), then the generated rows.

    scores of a generated row: `try` (its attempt number), `cosine` to the nearest earlier question and `min_cosine`,
    `cluster` and `distance` to its centre (rehearsal). The first row also has the whole step's `tries` and `refused`
    (count by reason: empty_response, cut_off, too_short, repeated, near_duplicate, template_error, request failures).
    If a server failed, the first input row is dropped as transient, so that the next run tries again.
    """
    (table,) = tables
    if params.kind == "rehearsal" and not len(table):
        raise UserError("synthesize: rehearsal needs rows to show")
    search = await _start(table, params, ctx)
    limit = params.max_tries or 4 * params.n
    writer = _writer(table, params, ctx)
    made: list[tuple[_Question, str, dict[str, Any]]] = []
    asked = 0
    while len(made) < params.n and search.transient is None:
        more = params.n - len(made) if asked or params.kind == "magpie" else round(params.pool * params.n)
        await _gather(writer, search, asked + more, limit, params, ctx)
        order = _pick(search.questions[asked:], params, ctx.seed)
        asked = len(search.questions)
        if not order:
            break
        made += await _answer(order, params.n - len(made), search, params, ctx)
    if search.transient is not None and not len(table):
        raise UserError(f"synthesize: {search.transient} (and there is no row to try again with)")
    if not made and search.transient is None:
        refused = ", ".join(f"{reason} {count}" for reason, count in search.refused.most_common())
        raise UserError(f"synthesize: none of {search.tries} tries gave a usable row ({refused or 'no reply'})")
    return _outcomes(table, made, search, params)


def _writer(table: Table, params: Params, ctx: Context) -> Magpie | Rehearsal:
    sampling = {name: getattr(params, name) for name in ("temperature", "top_p", "top_k", "repetition_penalty")}
    sampling |= {"max_tokens": params.question_tokens}
    if params.kind == "magpie":
        return Magpie(ctx, params.model, sampling)
    return Rehearsal(ctx, params.model, {**sampling, "stop": params.stop}, list(table), params.shots, params.prompt)


def _outcomes(
    table: Table, made: list[tuple[_Question, str, dict[str, Any]]], search: _Search, params: Params
) -> Iterator[Outcome]:
    failure = search.transient
    for example in table:
        if failure is not None:
            yield dropped(example, failure.reason, detail=failure.detail, transient=True)
            failure = None
        else:
            yield kept(example) if params.keep_rows else dropped(example, "demonstration")
    total: dict[str, Any] = {"tries": search.tries, "refused": dict(search.refused)}
    for question, answer, scores in made:
        row = Example(
            id=derived_id("synthesize", params.kind, question.attempt, question.text, answer),
            prompt=[{"role": "user", "content": question.text}],
            answer=answer,
            response=answer,
            parents=question.parents,
            meta={"synthesized": params.kind},
        )
        own = {"try": question.attempt, "cosine": question.cosine, "min_cosine": params.min_cosine}
        yield created(row, scores={**own, **scores, **total})
        total = {}


# -- questions --------------------------------------------------------------------------------------------------------


async def _start(table: Table, params: Params, ctx: Context) -> _Search:
    search = _Search(known=set())
    texts: list[str] = []
    for example in table:
        search.known.add(_normal(example.conversation))
        texts.append(example.conversation)
    if params.min_cosine is not None:
        for start in range(0, len(texts), 1024):
            part = texts[start : start + 1024]
            search.vectors.append(await ctx.embed(params.encoder, part))
            refuse_unread("synthesize", params.encoder, part, search.vectors[-1])
    return search


async def _gather(
    writer: Magpie | Rehearsal, search: _Search, wanted: int, limit: int, params: Params, ctx: Context
) -> None:
    """Generate until there are `wanted` questions or no tries are left. Replies are judged in the order of their tries,
    so that equal replies give equal rows."""
    while len(search.questions) < wanted and search.tries < limit and search.transient is None:
        count = min(wanted - len(search.questions), limit - search.tries)
        tries = range(search.tries, search.tries + count)
        search.tries += count
        replies = await ctx.map(writer.write, tries)
        texts = [reply if isinstance(reply, RowError) else _usable(reply, params) for reply in replies]
        embed = params.min_cosine is not None
        good = [text for text in texts if isinstance(text, str)]
        vectors = iter(await ctx.embed(params.encoder, good) if embed and good else itertools.repeat(None))
        for attempt, text in zip(tries, texts, strict=True):
            if isinstance(text, RowError):
                search.refused[text.reason] += 1
                search.transient = search.transient or (text if text.transient else None)
                continue
            _accept(text, attempt, next(vectors), writer.parents(attempt), search, params)


def _accept(
    text: str, attempt: int, vector: np.ndarray | None, parents: tuple[str, ...], search: _Search, params: Params
) -> None:
    if _normal(text) in search.known:
        search.refused["repeated"] += 1
        return
    cosine = None
    if vector is not None and params.min_cosine is not None:
        cosine = max((round(float((part @ vector).max()), 6) for part in search.vectors if len(part)), default=None)
        if cosine is not None and cosine >= params.min_cosine - SLACK:
            search.refused["near_duplicate"] += 1
            return
        _remember(search.vectors, vector)
    search.known.add(_normal(text))
    search.questions.append(_Question(text, attempt, parents, vector, cosine))


def _remember(vectors: list[np.ndarray], vector: np.ndarray) -> None:
    """Keep vectors in blocks of up to 256, so that a comparison with thousands of them is a few matrix products."""
    if vectors and len(vectors[-1]) < 256:
        vectors[-1] = np.concatenate([vectors[-1], vector[None]])
    else:
        vectors.append(vector[None])


def _usable(reply: Reply, params: Params) -> str | RowError:
    try:
        text = said(reply).strip()
    except RowError as error:
        return error
    return text if count(text) >= params.min_words else RowError("too_short", text[:80])


def _normal(text: str) -> str:
    return " ".join(text.casefold().split())


# -- picking and answering ---------------------------------------------------------------------------------------------


def _pick(questions: list[_Question], params: Params, seed: int) -> list[tuple[_Question, dict[str, Any]]]:
    """The questions in the order in which they are to be answered: as they came (magpie) or by clusters (rehearsal)."""
    if params.kind == "magpie" or not questions:
        return [(question, {}) for question in questions]
    vectors = np.stack([np.asarray(question.vector, dtype=np.float32) for question in questions])
    order = by_clusters(vectors, params.clusters, params.n, seed)
    return [(questions[place], {"cluster": each, "distance": round(far, 6)}) for place, each, far in order]


async def _answer(
    order: list[tuple[_Question, dict[str, Any]]], wanted: int, search: _Search, params: Params, ctx: Context
) -> list[tuple[_Question, str, dict[str, Any]]]:
    """Answer questions in this order, until `wanted` of them have a usable answer."""
    made: list[tuple[_Question, str, dict[str, Any]]] = []
    waiting = list(order)
    while len(made) < wanted and waiting and search.transient is None:
        part, waiting = waiting[: wanted - len(made)], waiting[wanted - len(made) :]

        async def ask(item: tuple[_Question, dict[str, Any]]) -> str:
            reply = await ctx.ask(
                params.answer_model or params.model,
                [{"role": "user", "content": item[0].text}],
                temperature=params.answer_temperature,
                max_tokens=params.max_tokens,
                **({"reasoning": True} if params.thinking == "keep" else {}),
            )
            return said(reply, params.thinking).strip()

        for (question, scores), answer in zip(part, await ctx.map(ask, part), strict=True):
            if isinstance(answer, RowError):
                search.refused[answer.reason] += 1
                search.transient = search.transient or (answer if answer.transient else None)
            else:
                made.append((question, answer, scores))
    return made


def requests_in_all(params: Params) -> int:
    """Requests of the whole step, at most."""
    return 2 * (params.max_tries or 4 * params.n)


def libraries(params: Params) -> list[str]:
    return ["faiss"] if params.kind == "rehearsal" else []


def columns(params: Params) -> list[str]:
    """Return the columns that the step adds."""
    return ["synthesized"]


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return [
        f"requests at most {params.max_tries or 4 * params.n} questions; the result may have fewer than {params.n} rows"
    ]
