"""Use the model's own answer if it is right, else one closer to the reference, and the reference as a last resort.

Stages are tried in order, and the first one with an accepted text gives the response:

    self        the model answers without the reference
    guided      it answers again after reading the reference, and explains it in its own way
    paraphrase  it restates the reference in other words

A row on which no stage is accepted takes the fallback, which is the reference. Presets are the published orders (their
prompts are ours):

    s3ft                      self, paraphrase; 1 sample      S3FT (arXiv:2502.08130)
    mind_the_gap              self, guided; 4 samples         Mind the Gap (arXiv:2509.15157), which uses a check; its
                                                              number of samples is not public
    selective_self_rehearsal  self; 1 sample                  Selective Self-Rehearsal (arXiv:2409.04787)

The first and the last of these papers use a model as judge, as `judge` does here. Without one, a text is accepted if
`check` finds its answer right, which costs nothing and cannot be swayed by persuasive wording.
"""

import asyncio
from typing import Any, Literal

from pydantic import Field, model_validator

from refinery.checks import Kind
from refinery.errors import RowError
from refinery.ops import _judges, rewrite
from refinery.ops._context import Context
from refinery.ops._judges import ModelJudge, judge_all
from refinery.ops._row import (
    JUDGE_CHANGES,
    WRITER_CHANGES,
    Fallback,
    WriterParams,
    answer_key,
    conversation,
    give_up,
    is_right,
    same_texts,
    settle,
    unable,
    with_preset,
    write_all,
)
from refinery.params import Template
from refinery.records import Example, Outcome

VERSION = 2
CHANGES = {2: f"{WRITER_CHANGES}; {JUDGE_CHANGES}"}
VARIABLES = ("candidate",)
"""In the judge's prompt: the text to judge."""
THRESHOLDS = {"min_score": "the stages after an accepted text were never run"}

Stage = Literal["self", "guided", "paraphrase"]
PROMPTS: dict[Stage, str] = {"self": "prompt", "guided": "guided_prompt", "paraphrase": "paraphrase_prompt"}
"""Maps each stage to the parameter that holds its prompt."""

GUIDED = """\
Below are a question and an answer to it that is known to be right.

Question:
{{ question }}

Known answer:
{{ answer }}

Read the known answer until you see why it holds. Then answer the question afresh, the way you would explain it \
yourself, and come to the same conclusion. Write as if you had not been shown it."""

PRESETS: dict[str, dict[str, Any]] = {
    "s3ft": {"stages": ("self", "paraphrase"), "samples": 1},
    "mind_the_gap": {"stages": ("self", "guided"), "samples": 4},
    "selective_self_rehearsal": {"stages": ("self",), "samples": 1},
}


class Params(WriterParams):
    preset: Literal["s3ft", "mind_the_gap", "selective_self_rehearsal"] = "s3ft"
    """A published order of stages; keys that are set explicitly override it."""
    stages: tuple[Stage, ...] = Field(("self", "paraphrase"), min_length=1)
    """The stages, in the order in which they are tried."""
    samples: int = Field(1, ge=1, le=64)
    """Texts sampled in each stage that is reached, with sample indices 0 to samples - 1."""
    prompt: Template = "{{ question }}"
    """The prompt of the stage self."""
    guided_prompt: Template = GUIDED
    """The prompt of the stage guided."""
    paraphrase_prompt: Template = rewrite.PARAPHRASE
    """The prompt of the stage paraphrase."""
    banned: tuple[str, ...] = rewrite.BANNED
    """Banned phrases; not applied in the stage self, which sees no reference."""
    check: Kind = "last_word"
    of: Template = "{{ answer }}"
    """What an answer must agree with: a column that holds the bare answer, or the whole reference text."""
    judge: ModelJudge | None = None
    """Replaces `check`: a text passes with a grade of at least `min_score`."""
    min_score: float = Field(0.5, ge=0, le=1)
    """The lowest grade at which the judge accepts a text."""
    fallback: Fallback = "answer"

    @model_validator(mode="before")
    @classmethod
    def _preset(cls, data: Any) -> Any:
        return with_preset(data, PRESETS, "s3ft")

    @model_validator(mode="after")
    def _consistent(self) -> "Params":
        if len(set(self.stages)) < len(self.stages):
            raise ValueError("a stage is listed twice in `stages`")
        for stage, name in PROMPTS.items():
            self.refuse_unused(stage not in self.stages, f"without {stage} among the stages", name)
        self.refuse_unused(self.stages == ("self",), "without guided or paraphrase among the stages", "banned")
        self.refuse_unused(self.judge is None, "without judge", "min_score")
        self.refuse_unused(self.judge is not None, "beside judge", "check", "of")
        return self


def version(params: Params) -> int:
    return _judges.version(VERSION, params)


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The first accepted text of the first stage that has one becomes the response, its accepted ones the candidates.

    scores: `stage` (the one that won, or None), `winner` (its sample index), and `stages`, for each stage reached:
    `stage`, `accepted` (per sample: True, False, or None if the text was unusable or the judge could not decide),
    `grades` if a judge gave them, and `unknown` (sample to reason). The outcome's reason is the winning stage;
    none_accepted if nothing was accepted; the first failure's reason if there was no usable text; no_judge_score if no
    text could be judged; or unreadable_reference.
    """
    fields = example.fields()
    key = await answer_key(params.check, params.of, fields) if params.judge is None else ""
    log: list[dict[str, Any]] = []
    for stage in params.stages:
        messages = conversation(example, getattr(params, PROMPTS[stage]), params.system, fields)
        banned = () if stage == "self" else params.banned
        texts = await write_all(example, params, ctx, messages, range(params.samples), banned=banned)
        entry = {"stage": stage, **await _accepted(example, texts, key, params, ctx)}
        log.append(entry)
        right = [number for number, verdict in enumerate(entry["accepted"]) if verdict]
        if right:
            scores = {"stage": stage, "winner": right[0], "stages": log}
            found = [str(texts[number]) for number in right]
            return settle(example, found[0], found, scores, stage)
    return _nothing(example, params, log)


async def _accepted(
    example: Example, texts: list[str | RowError], key: str, params: Params, ctx: Context
) -> dict[str, Any]:
    """Return the check's or the judge's verdict on each text."""
    failed = {str(number): text.reason for number, text in enumerate(texts) if isinstance(text, RowError)}
    if params.judge is None:
        right = [await is_right(params.check, text, key) if isinstance(text, str) else None for text in texts]
        failed |= {str(n): "unknown_verdict" for n, each in enumerate(right) if each is None and str(n) not in failed}
        return {"accepted": right, **({"unknown": failed} if failed else {})}
    grades = await asyncio.gather(*(_grade(example, text, params.judge, ctx) for text in texts))
    unknown = {**failed, **{str(n): why for n, (_, why) in enumerate(grades) if why}}
    accepted = [None if grade is None else grade >= params.min_score for grade, _ in grades]
    entry = {"accepted": accepted, "grades": [grade for grade, _ in grades]}
    return {**entry, "unknown": unknown} if unknown else entry


async def _grade(example: Example, text: str | RowError, judge: ModelJudge, ctx: Context) -> tuple[float | None, str]:
    """(the judge's grade, reason why there is none or "")."""
    if isinstance(text, RowError):
        return None, ""
    verdict = await judge_all((judge,), example, text, ctx)
    return verdict.mean, next(iter(verdict.unknown.values()), "")


def _nothing(example: Example, params: Params, log: list[dict[str, Any]]) -> Outcome:
    scores = {"stage": None, "winner": None, "stages": log}
    if any(verdict is False for entry in log for verdict in entry["accepted"]):
        return give_up(example, params.fallback, "none_accepted", scores)
    reason = next(iter(log[0].get("unknown", {}).values()), "none_accepted")
    return unable(example, params.on_error, "no_judge_score" if reason == "unparsable" else reason, scores)


def requests(params: Params) -> int:
    """Requests for each row, at most; a stage that is accepted skips the later ones."""
    return len(params.stages) * params.samples * (1 if params.judge is None else 2)


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    found = [f"tries {', then '.join(params.stages)}, then the reference", *same_texts(params, params.samples)]
    if params.judge is not None and params.judge.model == params.model:
        found.append("the writer judges its own texts; a judge of another family is fairer")
    return found
