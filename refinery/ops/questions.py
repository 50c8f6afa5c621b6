"""A model turns articles into question-answer pairs.

There are two kinds of question. One sentence of the article answers a direct question; an indirect one needs several
sentences or an inference, or describes its subject in other words. A model trained only on direct questions learns the
sentences, but not what follows from them.

The model is first asked for JSON, which is parsed strictly. If that fails, it is asked again for lines "Q: ..." and "A:
...", which small models can also produce.
"""

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from pydantic import Field, model_validator

from refinery.checks.faithfulness import is_lead_in, split_statements
from refinery.checks.formats import parse_json
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.replies import without_thinking
from refinery.ops._context import Context, settled
from refinery.ops._row import sampling, with_preset
from refinery.ops._table import Table, TableParams, created, derived_id, dropped, kept
from refinery.params import ModelName, Template
from refinery.records import Example, Message, Outcome
from refinery.templates import render
from refinery.text.markdown import find_list_marks
from refinery.text.words import words

VERSION = 4
VARIABLES = ("article", "n", "kind", "task", "form")
"""`article` is the text, `n` how many pairs, `kind` direct or indirect, `task` the instruction for that kind, `form`
the output format."""
THRESHOLDS = {"max_overlap": "questions that were refused are only counted"}

Kind = Literal["direct", "indirect"]

TASKS: dict[Kind, str] = {
    "direct": "Each question is about one fact, number, name or step that the text states, and is answered by it.",
    "indirect": (
        "Each question needs more than one sentence of the text: a comparison, a cause, a consequence, a case to which "
        "the text applies, or its matter described in other words. The answer still follows from the text alone."
    ),
}
JSON_FORM = """\
Reply with JSON alone: {"pairs": [{"question": "...", "answer": "..."}]}"""
LINES_FORM = """\
Write each pair as two lines, and nothing else:
Q: the question
A: the answer"""
PROMPT = """\
Read this text:

{{ article }}

Write {{ n }} questions about it, each with its answer. {{ task }} Every question must make sense to someone who does \
not have the text: name what it is about, and do not speak of "the text" or "the article". Answer in full sentences. \
Write in the language of the text.

{{ form }}"""
PRESETS: dict[str, dict[str, Any]] = {
    "uncovered": {
        "prompt": PROMPT.replace("{{ article }}", "{{ text }}\n\nAsk only about this part of it:\n\n{{ article }}"),
        "text": "{{ uncovered }}",
        "kinds": ("direct",),
    },
}
SCHEMA = {
    "type": "object",
    "properties": {
        "pairs": {
            "type": "array",
            "items": {
                "type": "object",
                "properties": {"question": {"type": "string"}, "answer": {"type": "string"}},
                "required": ["question", "answer"],
                "additionalProperties": False,
            },
        }
    },
    "required": ["pairs"],
    "additionalProperties": False,
}


class Params(TableParams):
    preset: Literal["uncovered"] | None = None
    """uncovered, after the operation of that name: direct questions about the sentences that it found, with their whole
    passage in view. Keys that are set explicitly override it."""
    model: ModelName = "self"
    text: Template = "{{ text if text is defined and text else answer }}"
    """The article: a column, or the row's answer if there is no column `text`."""
    kinds: tuple[Kind, ...] = Field(("direct", "indirect"), min_length=1)
    """Each kind gets its own request."""
    n: int = Field(10, ge=1, le=50)
    """Direct pairs requested, but no more than the article has sentences; and a third as many indirect ones."""
    prompt: Template = PROMPT
    form: Literal["json", "lines"] = "json"
    """json falls back to lines if a reply is not JSON; lines asks for lines from the start."""
    max_overlap: float = Field(0.8, gt=0, le=1)
    """If the word overlap (Jaccard) of two questions about an article exceeds this, the later one is dropped."""
    temperature: float = Field(0.7, ge=0)
    top_p: float = Field(0.9, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    max_tokens: int = Field(1024, ge=1)
    keep_articles: bool = False
    """Pass the articles on along with their questions."""

    @model_validator(mode="before")
    @classmethod
    def _preset(cls, data: Any) -> Any:
        return with_preset(data, PRESETS)


@dataclass(slots=True)
class _Found:
    """The result for one article."""

    pairs: list[tuple[Kind, str, str]] = field(default_factory=list)
    tally: dict[str, dict[str, Any]] = field(default_factory=dict)
    """Kind to counts: pairs, repeated, empty, form, or the reason why there are none."""


def most_rows(params: Params, rows: int) -> int:
    return rows * (sum(_count_pairs(params, kind, params.n) for kind in params.kinds) + params.keep_articles)


def _count_pairs(params: Params, kind: Kind, sentences: int) -> int:
    fitting = min(params.n, sentences) // (3 if kind == "indirect" else 1)
    return max(1, fitting)


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Each article's questions follow it (or replace it). Answer and response are the pair's answer; the article's
    columns are kept and `kind` is added.

    scores of an article, per kind: `form` (the format parsed), `pairs` (number kept), `repeated`, `empty`, or `failed`
    (why there are none). scores of a created row: `kind`, `overlap` (the largest with an earlier question of the
    article) and `max_overlap`. Reasons of articles: expanded, no_pairs, template_error, and request failures; an
    article with a transient failure gives no row until it is retried.
    """
    (table,) = tables

    async def expand(example: Example) -> _Found:
        return await _expand(example, params, ctx)

    results = await ctx.map(expand, table)
    return _outcomes(table, results, params)


def _outcomes(table: Table, results: list[_Found | RowError], params: Params) -> Iterator[Outcome]:
    for article, found in zip(table, results, strict=True):
        if isinstance(found, RowError):
            failed = dropped(article, found.reason, detail=found.detail, transient=found.transient)
            yield kept(article, found.reason) if params.keep_articles and not found.transient else failed
            continue
        reason = "expanded" if found.pairs else "no_pairs"
        made = list(_made(article, found, params))
        scores = {"kinds": found.tally}
        yield kept(article, reason, scores) if params.keep_articles else dropped(article, reason, scores)
        yield from made


def _made(article: Example, found: _Found, params: Params) -> Iterator[Outcome]:
    earlier: list[set[str]] = []
    said: set[tuple[str, str, str]] = set()
    for kind, question, answer in found.pairs:
        said_words = set(words(question))
        overlap = max((_jaccard(said_words, each) for each in earlier), default=0.0)
        if overlap > params.max_overlap or (kind, question, answer) in said:
            found.tally[kind]["repeated"] += 1
            found.tally[kind]["pairs"] -= 1
            continue
        earlier.append(said_words)
        said.add((kind, question, answer))
        row = Example(
            id=derived_id("questions", article.id, kind, question, answer),
            prompt=[{"role": "user", "content": question}],
            answer=answer,
            response=answer,
            parents=(article.id,),
            meta={**article.meta, "kind": kind},
        )
        yield created(row, scores={"kind": kind, "overlap": round(overlap, 6), "max_overlap": params.max_overlap})


def _jaccard(a: set[str], b: set[str]) -> float:
    return len(a & b) / len(a | b) if a | b else 1.0


async def _expand(example: Example, params: Params, ctx: Context) -> _Found:
    article = render(params.text, example.fields())
    if not article.strip():
        raise RowError("empty_article")
    sentences = len(split_statements(article))
    counts = {kind: _count_pairs(params, kind, sentences) for kind in params.kinds}
    replies = await settled(_ask(example, article, kind, counts[kind], params, ctx) for kind in params.kinds)
    failures = [reply for reply in replies if isinstance(reply, RowError)]
    if len(failures) == len(replies):
        raise failures[0]
    found = _Found()
    for kind, reply in zip(params.kinds, replies, strict=True):
        if isinstance(reply, RowError):
            found.tally[kind] = {"failed": reply.reason}
        else:
            form, pairs = reply
            whole = [(q.strip(), a.strip()) for q, a in pairs if q.strip() and a.strip()][: params.n]
            empty = sum(not (q.strip() and a.strip()) for q, a in pairs)
            found.tally[kind] = {"form": form, "pairs": len(whole), "repeated": 0, "empty": empty}
            found.pairs += [(kind, question, answer) for question, answer in whole]
    return found


async def _ask(
    example: Example, article: str, kind: Kind, n: int, params: Params, ctx: Context
) -> tuple[str, list[tuple[str, str]]]:
    """Return (the format that parsed, pairs). Raises RowError unreadable_reply, or the request's error."""
    for form in ("json", "lines") if params.form == "json" else ("lines",):
        fields = {**example.fields(), "article": article, "n": n, "kind": kind, "task": TASKS[kind]}
        fields["form"] = JSON_FORM if form == "json" else LINES_FORM
        messages: list[Message] = [{"role": "user", "content": render(params.prompt, fields)}]
        schema = SCHEMA if form == "json" else None
        reply = await ctx.ask(params.model, messages, **sampling(params), schema=schema)
        told = replace(reply, text=without_thinking(reply.text))
        pairs = from_json(told.text) if form == "json" else from_lines(told)
        if pairs is not None:
            return form, pairs
    raise RowError("unreadable_reply", reply.text[:200])


def from_json(text: str) -> list[tuple[str, str]] | None:
    """The pairs of {"pairs": [{"question", "answer"}]} or of the bare list; None for anything else."""
    try:
        value = parse_json(text)
    except ValueError:
        return None
    items = value.get("pairs") if isinstance(value, dict) else value
    if not isinstance(items, list):
        return None
    pairs = []
    for item in items:
        if not isinstance(item, dict) or set(item) != {"question", "answer"}:
            return None
        if not all(isinstance(part, str) for part in item.values()):
            return None
        pairs.append((item["question"], item["answer"]))
    return pairs


def from_lines(reply: Reply) -> list[tuple[str, str]] | None:
    """Parse each "Q:" and the "A:" after it, each up to the next marker, ignoring numbering and Markdown. Return None
    if there is no pair. The last pair of a truncated reply is left out."""
    mark = r"^[ \t>*_#\-]*(?:\d+[.)]?[ \t]*)?[*_]*({})(?:[ \t]*\d+)?[ \t]*[:.)][*_]*[ \t]*"
    pattern = re.compile(mark.format("Q|A|Question|Answer"), re.IGNORECASE | re.MULTILINE)
    marks = list(pattern.finditer(reply.text))
    ends = [*(mark.start() for mark in marks), len(reply.text)][1:]
    parts = [(m[1][0].upper(), reply.text[m.end() : end].strip()) for m, end in zip(marks, ends, strict=True)]
    if parts:
        parts[-1] = parts[-1][0], _drop_remark(parts[-1][1])
    both = itertools.pairwise(parts)
    pairs = [(question, answer) for (first, question), (second, answer) in both if (first, second) == ("Q", "A")]
    if reply.finish_reason == "length" and parts and parts[-1][0] == "A":
        pairs = pairs[:-1]
    return pairs or None


def _drop_remark(last: str) -> str:
    """No marker ends the last answer. A further paragraph is the writer's own, unless it is announced, or is a list,
    a table or code."""
    paragraphs = re.split(r"\n\s*\n", last)
    for index, (before, paragraph) in enumerate(itertools.pairwise(paragraphs), 1):
        is_block = find_list_marks(paragraph) or paragraph.lstrip().startswith(("|", "```"))
        is_in_code = "".join(paragraphs[:index]).count("```") % 2
        if not (is_block or is_in_code or is_lead_in(before.strip())):
            return "\n\n".join(paragraphs[:index])
    return last


def requests(params: Params) -> int:
    """Requests for each article, at most."""
    return len(params.kinds) * (2 if params.form == "json" else 1)


def columns(params: Params) -> list[str]:
    """Return the columns that the step adds."""
    return ["kind"]
