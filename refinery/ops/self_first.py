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
    worked                    self, guided; 1 sample          ours, for calculations: it sets `worked` and `trial`

S3FT and Selective Self-Rehearsal use a model as judge, as `judge` does here. Without one, a text is accepted if
`check` finds its answer right, which costs nothing and cannot be swayed by persuasive wording.

With `worked`, a solution is rejected for these reasons:

    none_accepted        it has another result, or reached the token limit
    false_equation       it states false arithmetic, in signs, LaTeX, English words or a calculator note
    lost_working         it has no reasoning steps from the row's numbers, where the reference has some
    unsupported_result   its reasoning steps do not lead to its result
    other_result         it marks another result than the one that it ends with
    other_unit           it gives the result in minutes for hours, or in trays for rolls
    lost_unit            it never names the reference's unit
    other_language       it is English for a row that is not
    other_marks          it brings reasoning tags into a row that has none
    speaks_to_reference  it is guided, and mentions the reference
    copied               it is guided, and repeats the reference
    judged_unfaithful    it is guided, and `guided_judge` finds a step unsound

A model that has seen the result can reach it by nonsense. So with `worked`, the stages that show the reference are run
only if `guided_judge` passes a trial on solutions, or under `unchecked: pass`.

Units are English, and none is converted. Equations are worked out exactly, apart from rounding at the last decimal. One
with an unknown, a time of day or a conversion of units is not judged. A row keeps its answer as has_reasoning if that
has `<think>`, `<scratchpad>`, `<|begin_of_thought|>`, other such tags, or a heading "Thinking".
"""

import asyncio
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Literal

from pydantic import Field, model_validator

from refinery.checks import Kind
from refinery.checks.faithfulness import (
    CHECK_VERSION,
    MIN_JUDGE_RIGHT,
    Faithfulness,
    ask_judge,
    find_leak,
    has_judge,
    read_texts,
    score_judge,
)
from refinery.checks.worked import review
from refinery.checks.worked.closing import restore_form
from refinery.checks.worked.equations import strip_calculator_notes
from refinery.errors import RowError
from refinery.models.replies import without_thinking
from refinery.ops._auto import are_calculations, choose_result_rule, require_rule
from refinery.ops._context import Context, settled
from refinery.ops._judges import ModelJudge, judge_all
from refinery.ops._rewrite_presets import BANNED, PARAPHRASE, WORKED, WORKED_BANNED
from refinery.ops._row import (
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
from refinery.ops._solving import CUT_OFF, SolvingTrial, TrialResult, try_solving
from refinery.ops._table import Table
from refinery.ops.faithfulness_filter import describe_score
from refinery.params import ModelName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 3 + CHECK_VERSION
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

UNGUIDED = "no solution is written with the reference in view (`unchecked: pass` accepts such solutions unread)"

_ECHO = re.compile(r"\A.*?^[#* ]*Problem[* ]*:.*?^[#* ]*Solution[* ]*:[* ]*\s*", re.DOTALL | re.MULTILINE)
"""A small model imitates the prompt's layout, and writes the problem out again."""

PRESETS: dict[str, dict[str, Any]] = {
    "s3ft": {"stages": ("self", "paraphrase"), "samples": 1},
    "mind_the_gap": {"stages": ("self", "guided"), "samples": 4},
    "selective_self_rehearsal": {"stages": ("self",), "samples": 1},
    "worked": {
        "stages": ("self", "guided"),
        "samples": 1,
        "worked": True,
        "guided_prompt": WORKED,
        "banned": WORKED_BANNED,
        "trial": {},
    },
}
_OF_GUIDED = {"guided_prompt", "banned"}
"""What a preset sets for that stage, which the user may leave out."""


class Params(WriterParams):
    preset: Literal["s3ft", "mind_the_gap", "selective_self_rehearsal", "worked"] = auto("s3ft")
    """An order of stages; keys that are set explicitly override it. auto: worked for calculations, else s3ft."""
    stages: tuple[Stage, ...] = Field(("self", "paraphrase"), min_length=1)
    """The stages, in the order in which they are tried."""
    samples: int = Field(1, ge=1, le=64)
    """Texts sampled in each stage that is reached, with sample indices 0 to samples - 1."""
    prompt: Template = "{{ question }}"
    """The prompt of the stage self."""
    guided_prompt: Template = GUIDED
    """The prompt of the stage guided."""
    paraphrase_prompt: Template = PARAPHRASE
    """The prompt of the stage paraphrase."""
    banned: tuple[str, ...] = BANNED
    """Banned phrases; not applied in the stage self, which sees no reference."""
    check: Kind = auto("exact")
    """The rule that tells a right answer. auto: the one that suits `of` in the source's rows."""
    of: Template = "{{ answer }}"
    """What an answer must agree with: a column that holds the bare answer, or the whole reference text."""
    judge: ModelJudge | None = None
    """Replaces `check`: a text passes with a grade of at least `min_score`."""
    min_score: float = Field(0.5, ge=0, le=1)
    """The lowest grade at which the judge accepts a text."""
    fallback: Fallback = "answer"
    worked: bool = False
    """A right answer is not enough: a text must show its steps if the reference does, have no false equation, lead to
    its result, and keep the unit and the language. It gets the reference's closing "#### 72", box or tags. A row with
    reasoning in marks keeps its answer, as has_reasoning."""
    guided_judge: ModelName | None = auto(None)
    """With `worked`: the model that reads each solution that was written with the reference in view. It must first get
    18 of 20 known solutions right. auto: the writer, if a server runs it."""
    unchecked: Literal["reject", "pass"] = "reject"
    """With `worked`, where no such judge has passed: reject leaves those stages out, and pass accepts their solutions
    by the rules alone."""
    trial: SolvingTrial | None = None
    """Try the first stage on 32 rows. If hardly any is accepted, no more is requested, and every row keeps its answer
    as trial_failed. Else the token limit is twice the longest of these texts, or what the longest reference needs, and
    at most `max_tokens`."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        preset = self.preset
        if "preset" in self.list_open_keys() and are_calculations(rows):
            preset = "s3ft" if "paraphrase_prompt" in self.model_fields_set else "worked"
        chosen: dict[str, Any] = {"preset": preset}
        writer = rows.models.get(self.model)
        if (self.worked or preset == "worked") and writer and writer.backend == "openai":
            chosen["guided_judge"] = self.model
        if self.judge or "check" not in self.list_open_keys():
            return chosen
        if preset == "worked" and self.of == "{{ answer }}" and are_calculations(rows):
            return chosen | {"check": choose_result_rule(rows)}
        cure = "name a `judge`, or set `of` to a column with the bare answer"
        return chosen | {"check": require_rule(rows, self.of, cure)}

    @property
    def judging(self) -> Faithfulness:
        """How `guided_judge` reads a solution."""
        return Faithfulness(judge=self.guided_judge, worked="number", guided=True)

    def list_stages(self, *, is_judged: bool) -> list[Stage]:
        may_guide = is_judged or not self.worked or self.unchecked == "pass"
        return [stage for stage in self.stages if stage == "self" or may_guide]

    @model_validator(mode="before")
    @classmethod
    def _preset(cls, data: Any) -> Any:
        stages = data.get("stages") if isinstance(data, dict) else None
        if not isinstance(stages, list | tuple) or "guided" in stages:
            return with_preset(data, PRESETS)
        unguided = {name: {key: keys[key] for key in keys.keys() - _OF_GUIDED} for name, keys in PRESETS.items()}
        return with_preset(data, unguided)

    @model_validator(mode="after")
    def _consistent(self) -> Params:
        if len(set(self.stages)) < len(self.stages):
            raise ValueError("a stage is listed twice in `stages`")
        for stage, name in PROMPTS.items():
            self.refuse_unused(stage not in self.stages, f"without {stage} among the stages", name)
        self.refuse_unused(self.stages == ("self",), "without guided or paraphrase among the stages", "banned")
        is_known = "preset" not in self.list_open_keys()
        self.refuse_unused(is_known and not self.worked, "without worked", "guided_judge", "unchecked")
        self.refuse_unused(self.judge is None, "without judge", "min_score")
        self.refuse_unused(self.judge is not None, "beside judge", "check", "of")
        return self


def needs_all(params: Params) -> bool:
    return params.trial is not None


async def prepare(tables: Sequence[Table], params: Params, ctx: Context) -> TrialResult:
    assert params.trial is not None

    async def solve(row: Example, ctx: Context) -> bool | None:
        try:
            entry, _ = await _run_stage(row, params.stages[0], await _read_key(row, params), params, ctx)
        except RowError:  # of the row or the server
            return None
        return any(entry["accepted"])

    def list_rows() -> Iterable[Example]:
        return (row for row in tables[0] if not row.fell_back and not _keeps_reasoning(row, params))

    return await try_solving(params.trial, list_rows, solve, params.model, params.max_tokens, ctx)


def _keeps_reasoning(example: Example, params: Params) -> bool:
    return params.worked and review.has_own_reasoning(example.answer)


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The first accepted text of the first stage that has one becomes the response, its accepted ones the candidates.

    scores: `stage` (the one that won, or None), `winner` (its sample index), and `stages`, for each stage reached:
    `stage`, `accepted` (per sample: True, False, or None if the text was unusable or the judge could not decide),
    `grades` if a judge gave them, `unknown` (sample to reason), and with `worked` `flaws` (sample to the reason for
    which a right answer was refused); `trial` holds its counts. The outcome's reason is the winning stage; if nothing
    was accepted, the last flaw or else none_accepted; the first failure's reason if there was no usable text;
    no_judge_score if no text could be judged; or unreadable_reference. Flaws: false_equation, lost_working,
    unsupported_result, other_result, other_unit, lost_unit, other_language, other_marks, speaks_to_reference, copied,
    judged_unfaithful. `judge_trial` is the number of known solutions that `guided_judge` got right.
    """
    if _keeps_reasoning(example, params):
        return give_up(example, "answer", "has_reasoning")
    trial: TrialResult | None = ctx.prepared if params.trial else None
    log: list[dict[str, Any]] = []
    scores: dict[str, Any] = {"stage": None, "winner": None, "stages": log}
    scores |= {"trial": trial.as_scores()} if trial else {}
    if trial and trial.is_stopped:
        return give_up(example, "answer", "trial_failed", scores)
    if trial and example.id not in trial.ids:
        params = params.model_copy(update={"max_tokens": trial.max_tokens})
    key = await _read_key(example, params)
    if params.guided_judge and params.stages != ("self",):
        scores["judge_trial"] = await score_judge(params.judging, ctx)
    stages = params.list_stages(is_judged=scores.get("judge_trial", 0) >= MIN_JUDGE_RIGHT)
    if not stages:
        return give_up(example, "answer", "unchecked", scores)
    for stage in stages:
        entry, accepted = await _run_stage(example, stage, key, params, ctx)
        log.append(entry)
        if accepted:
            scores |= {"stage": stage, "winner": entry["accepted"].index(True)}
            return settle(example, accepted[0], accepted, scores, stage)
    return _nothing(example, params, scores)


async def _read_key(example: Example, params: Params) -> str:
    if params.worked and params.check == "number" and review.read_result(render(params.of, example.fields())) is None:
        raise RowError("unreadable_reference", "its result is not one number; `check: math` compares formulas")
    return await answer_key(params.check, params.of, example.fields()) if params.judge is None else ""


async def _run_stage(
    example: Example, stage: Stage, key: str, params: Params, ctx: Context
) -> tuple[dict[str, Any], list[str]]:
    """Return the stage's entry in the scores, and its accepted texts."""
    fields = example.fields()
    if params.worked:  # a model would imitate the notes
        fields["answer"] = strip_calculator_notes(example.answer)
    messages = conversation(example, getattr(params, PROMPTS[stage]), params.system, fields)
    banned = () if stage == "self" else params.banned
    texts = await write_all(example, params, ctx, messages, range(params.samples), banned=banned)
    entry = {"stage": stage, **await _accepted(example, texts, key, params, ctx)}
    right = {number: str(texts[number]) for number, verdict in enumerate(entry["accepted"]) if verdict}
    if not params.worked:
        return entry, list(right.values())
    right = {number: _ECHO.sub("", text) if stage != "self" else text for number, text in right.items()}
    for number, text in right.items():
        flaw = _find_flaw(without_thinking(text), example, stage)
        if not flaw and stage != "self":
            flaw = await _judge_steps(example, text, params.judging, ctx)
        if flaw:
            entry["accepted"][number] = False
            entry.setdefault("flaws", {})[str(number)] = flaw
    return entry, [restore_form(text, example.answer) for number, text in right.items() if entry["accepted"][number]]


def _find_flaw(text: str, example: Example, stage: Stage) -> str | None:
    if stage != "self" and find_leak(text, example.answer, example.conversation):
        return "speaks_to_reference"
    if flaw := review.find_flaw(text, example.answer, example.conversation):
        return flaw.reason
    return "copied" if stage != "self" and review.is_copy(restore_form(text, example.answer), example.answer) else None


async def _judge_steps(example: Example, text: str, judging: Faithfulness, ctx: Context) -> str | None:
    """Return why the judge does not pass a solution."""
    if not await has_judge(judging, ctx):
        return None
    (verdict,) = await settled([ask_judge(read_texts(example, text), judging, ctx)])
    return verdict.reason if verdict else None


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


def _nothing(example: Example, params: Params, scores: dict[str, Any]) -> Outcome:
    log = scores["stages"]
    if any(verdict is False for entry in log for verdict in entry["accepted"]):
        flaws = [flaw for entry in log for flaw in entry.get("flaws", {}).values()]
        return give_up(example, params.fallback, flaws[-1] if flaws else "none_accepted", scores)
    reason = next(iter(log[0].get("unknown", {}).values()), "none_accepted")
    return unable(example, params.on_error, "no_judge_score" if reason == "unparsable" else reason, scores)


def advice(params: Params, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run on what the trials showed."""
    reasons, trial, score = Counter[str](), None, None
    for outcome in outcomes:
        reasons[outcome.reason] += 1
        trial = outcome.scores.get("trial", trial)
        score = outcome.scores.get("judge_trial", score)
    notes = [_describe_solving(params, trial, reasons)] if trial and trial["rows"] else []
    if score is not None and params.list_stages(is_judged=score >= MIN_JUDGE_RIGHT) != list(params.stages):
        notes.append(f"{describe_score(params.judging, score)}, so {UNGUIDED}")
    return "; ".join(notes) or None


def _describe_solving(params: Params, trial: dict[str, int], reasons: Counter[str]) -> str:
    solved, rows, cut_off = trial["solved"], trial["rows"], trial["cut_off"]
    parts = [f"the model solved {solved} of the first {rows} rows ({solved / rows:.0%})"]
    if reasons["trial_failed"]:
        parts.append("so all rows keep their answers and no more was requested (`trial: null` goes on regardless)")
    if cut_off >= CUT_OFF * rows:
        parts.append(f"and {cut_off} used up `max_tokens` ({params.max_tokens:,}): raise it, and that of any test")
    return ", ".join(parts)


def requests(params: Params) -> int:
    """Requests for each row, at most; a stage that is accepted skips the later ones."""
    stages = params.list_stages(is_judged=params.guided_judge is not None)
    reviewed = [stage for stage in stages if stage != "self"] if params.guided_judge else []
    return params.samples * (len(stages) * (1 if params.judge is None else 2) + len(reviewed))


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    stages = params.list_stages(is_judged=params.guided_judge is not None)
    found = [f"tries {', then '.join([*stages, 'the reference'])}", *same_texts(params, params.samples)]
    if stages != list(params.stages):
        found.append(f"without a `guided_judge`, {UNGUIDED}")
    if params.judge is not None and params.judge.model == params.model:
        found.append("the writer judges its own texts; a judge of another family is fairer")
    return found
