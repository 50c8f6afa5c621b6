"""Keep the prompts of the first step that the rows of the second do not cover, and give each a fixed reply.

With general prompts and replies that decline, the result teaches a model its scope, or tests it. A row of the second
step that declines covers nothing.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from pydantic import Field

from refinery.checks.manner import is_declining
from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, changed, dropped
from refinery.ops._vectors import nearest
from refinery.params import EncoderName, auto
from refinery.records import Outcome

VERSION = 1
VARIABLES: tuple[str, ...] = ()
READS = (2, 2)
THRESHOLDS = {"max_cosine": "the rows of the second step have no score"}


class Params(TableParams):
    replies: tuple[str, ...] = Field(min_length=1)
    """They become the prompts' answers, in turn."""
    max_cosine: float = Field(0.45, ge=-1, le=1)
    """A prompt that is nearer than this to a row's question is on its topic."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: by the language of the second step's questions."""

    def name_surveyed(self, reads: Sequence[str]) -> str:
        return reads[-1]

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        return {"encoder": rows.question_encoder}


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """scores: `cosine` to the nearest question, null if there is none. Reasons: ok, on_topic, and reference_set for the
    rows of the second step."""
    prompts, rows = map(list, tables)
    questions = [row.question for row in rows if not is_declining(row.answer, params.replies)]
    cosines: list[float | None] = [None] * len(prompts)
    if prompts and questions:
        asked = await ctx.embed(params.encoder, [row.question for row in prompts])
        cosines = [round(float(each), 6) for each in nearest(asked, await ctx.embed(params.encoder, questions))[1]]
    outcomes = {row.id: dropped(row, "reference_set") for row in rows}
    for number, (row, cosine) in enumerate(zip(prompts, cosines, strict=True)):
        reply, scores = params.replies[number % len(params.replies)], {"cosine": cosine}
        if cosine is not None and cosine > params.max_cosine:
            outcomes[row.id] = dropped(row, "on_topic", scores)
        else:
            outcomes[row.id] = changed(replace(row, answer=reply, response=reply), scores=scores)
    return outcomes.values()


def libraries(params: Params) -> list[str]:
    return ["faiss"]
