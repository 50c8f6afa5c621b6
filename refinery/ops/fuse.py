"""Fuse two answers: the facts of the reference, in the style of the model's own rewrite (RAFT Eq 4).

    y^ = Fusion(x, y, y_bar)   where the earlier filters passed;   y^ = y where they did not

`rule` selects the method. Rows that fell back earlier keep y: the graph passes them through without a request.

    rounds       a model merges the two. Several rounds are sampled one after another and judged; the round with the
                 best mean score is kept, and a round whose mean reaches `stop_at` ends the search
    concatenate  the rewrite's reasoning, cut before its own conclusion, and the reference's final answer after it
    pick         no new text: the best of the candidates, or of them and the reference, by similarity to a text, by
                 likelihood under a model (as GRAPE chooses among answers), or by judges
    template     a text put together from fields

concatenate and template use no model and no encoder.

A round counts only if it says what the reference says, by the check of faithfulness_filter (`verify`), and has its
answer, if a rule can tell (`check`). If no round does, the rewrite stays if it passes the same checks, and otherwise
the reference comes back. A text with a score of 0 is never delivered.

`preset: faithful`, the default, has the model correct the rewrite; `raft` is the paper's merge of two answers.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import Field, model_validator

from refinery.checks import Kind
from refinery.checks.faithfulness import CHECK_VERSION, Faithfulness, check_text
from refinery.errors import RowError
from refinery.ops import _rewrite_presets
from refinery.ops._auto import are_calculations, choose_result_rule, find_rule, require_rule
from refinery.ops._context import Context
from refinery.ops._cosines import cosines
from refinery.ops._judges import Judge, ModelJudge, Rule, judge_all
from refinery.ops._row import (
    Judgements,
    Threshold,
    WriterParams,
    answer_key,
    candidates_of,
    conversation,
    give_up,
    is_right,
    same_texts,
    settle,
    unable,
    with_preset,
    write,
)
from refinery.ops.faithfulness_filter import suggest_allow
from refinery.params import EncoderName, ModelName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.sentences import cut_sentences

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 4 + CHECK_VERSION
VARIABLES = ("rewrite", "candidate", "candidates", "reasoning", "final")
"""`rewrite` is the response that is to be fused; `candidate`, in a judge's prompt, the text to judge; `reasoning` and
`final`, in the `text` of rule concatenate, its two parts."""

THRESHOLDS: dict[str, Threshold | str] = {
    "min_score": Threshold("$.mean"),
    "stop_at": "the rounds after the one that reached it were never written",
}

PROMPT = """\
Below are a question and two answers to it. Merge them into one.

Question:
{{ question }}

First answer (its content is right):
{{ answer }}

Second answer (its style is right):
{{ rewrite }}

Take every fact, number and conclusion from the first answer; where the two disagree, the first one holds. Take \
wording, tone and layout from the second. Write only the merged answer, as a direct reply to the question that does \
not speak of these answers."""

BANNED = (*_rewrite_presets.BANNED, "first answer", "second answer", "merged answer", "both answers", "two answers")


FAITHFUL = """\
Correct a draft, so that it says exactly what the source says. Put in what it leaves out, take out what it adds, and \
mend what it gets wrong. Otherwise keep the draft's wording. Reply with the corrected draft only.

Question: Who runs the ferry to Holm?
Source: The crossing to Holm has been run by the Marsh family since 1962, they own 3 boats.
Draft: The Marsh family has run the ferry to Holm since 1926. It is a lovely trip.
Corrected draft: The Marsh family has run the ferry to Holm since 1962. They own 3 boats.

Question: {{ question }}
Source: {{ answer }}
Draft: {{ rewrite }}
Corrected draft:"""

PRESETS: dict[str, dict[str, Any]] = {
    "raft": {"prompt": PROMPT},
    "faithful": {
        "prompt": FAITHFUL,
        "banned": (*BANNED, "corrected draft", "the draft", "the source says"),
        "temperature": 0.3,
        "rounds": 2,
        "judges": ("answer_agreement",),
    },
}

CONCATENATE = "{{ reasoning }}\n\n{{ final }}"

AGREEING = ("answer_agreement", "answer_and_likelihood")
"""The programs that compare a text with the reference."""

_WRITING = (
    *("rounds", "stop_at", "prompt", "system", "prefill", "temperature", "top_p", "top_k", "max_tokens"),
    *("banned", "banned_starts", "thinking", "preset"),
)
"""Parameters of the only rule that generates text."""


class Params(WriterParams):
    preset: Literal["faithful", "raft"] | None = None
    """A prompt with its judges; keys that are set explicitly override it. Default: faithful, unless the step has its
    own `prompt`."""
    rule: Literal["rounds", "concatenate", "pick", "template"] = "rounds"
    """How the two answers are fused."""
    text: Template | None = None
    """The output of the rules concatenate and template; for concatenate the default is the reasoning, an empty line,
    then the final answer."""
    cut: Literal["line", "sentence", "nothing"] = "line"
    """What concatenate removes from the end of the rewrite, to drop the rewrite's own conclusion."""
    by: Literal["similarity", "likelihood", "judge"] = "likelihood"
    """How pick ranks texts: cosine to `against`, geometric mean of the token probabilities, mean score of `judges`."""
    among: Literal["candidates", "reference_and_candidates"] = "candidates"
    """What pick chooses from. Ties go to the earlier text; the reference comes first."""
    against: Template = "{{ answer }}"
    """The text that pick by similarity compares with."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""
    most: Annotated[int, Field(ge=1, le=64)] = 8
    """pick considers only this many of a row's first candidates."""
    prompt: Template = FAITHFUL
    banned: tuple[str, ...] = BANNED
    rounds: int = Field(3, ge=1, le=64)
    """Fusions sampled at most."""
    judges: tuple[Judge, ...] = auto(("answer_and_likelihood",), min_length=1)
    """Programs by name, models as {model: name, prompt: template}. The paper uses several models. auto:
    answer_and_likelihood, or answer_agreement if the model gives no likelihoods."""
    judge_model: ModelName | None = None
    """The model whose likelihood the programs use; defaults to the fusing model."""
    stop_at: float = Field(0.8, ge=0, le=1)
    """Mean judge score at which no further round is sampled."""
    min_score: float | None = Field(None, ge=0, le=1)
    """Below this score the response stays unfused, with the reason below_min_score."""
    check: Kind | None = auto(None)
    """A text whose answer is wrong by this rule scores 0. auto: the rule that suits `of` in the source's rows, and none
    for prose."""
    of: Template = "{{ answer }}"
    """What `check` compares an answer with. concatenate requires it: only the final answer."""
    verify: Faithfulness | None = auto(Faithfulness())
    """Check the facts of each round, and of a rewrite that stays, against the reference; null does not. auto: with the
    defaults, and `worked` for calculations. The lab's rows have `check` alone, since no cross-encoder knows their
    words."""

    @model_validator(mode="before")
    @classmethod
    def _preset(cls, data: Any) -> Any:
        if isinstance(data, dict) and data.get("rule", "rounds") != "rounds":
            return {"verify": None, **data}
        return with_preset(data, PRESETS, "faithful")

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        if self.rule == "pick" and self.by == "similarity":
            return {"encoder": rows.encoder}
        if not self.is_judged:
            return {}
        scorer = rows.models.get(self.judge_model or self.model)
        judges = ["answer_and_likelihood" if scorer is None or scorer.scores_text else "answer_agreement"]
        verify = _choose_verify(rows) if "verify" in self.list_open_keys() else self.verify
        check: str | None = self.check
        if "check" in self.list_open_keys():
            check = _choose_check(rows, self, is_verified=verify is not None)
        return {"judges": judges, "check": check, "verify": verify}

    @property
    def is_judged(self) -> bool:
        return self.rule == "rounds" or (self.rule == "pick" and self.by == "judge")

    @property
    def refuses_leaks(self) -> bool:
        return self.rule == "rounds" and set(BANNED) <= set(self.banned)

    @model_validator(mode="after")
    def _fits_rule(self) -> Params:
        if self.rule == "template" and self.text is None:
            raise ValueError("`rule: template` needs `text`, the template of the response")
        if self.rule == "concatenate" and "of" not in self.model_fields_set:
            raise ValueError(
                '`rule: concatenate` needs `of`, the final answer alone: a column, of: "{{ key }}", or the end of '
                "the reference, of: \"{{ answer.split('####') | last }}\""
            )
        if self.by == "similarity" and self.among != "candidates" and self.against == "{{ answer }}":
            raise ValueError("the reference is always closest to itself: set `against` to another text")
        return self

    @model_validator(mode="after")
    def _used_by_rule(self) -> Params:
        rule, by = self.rule, self.by if self.rule == "pick" else None
        judged = self.is_judged
        asking = "without rule: rounds, or pick and by: judge"
        self.refuse_unused(rule != "rounds", "without rule: rounds", *_WRITING)
        self.refuse_unused(rule != "pick", "without rule: pick", "by", "among", "most")
        self.refuse_unused(by != "similarity", "without rule: pick and by: similarity", "against", "encoder")
        self.refuse_unused(rule not in ("rounds", "pick"), "without rule: rounds or pick", "min_score")
        self.refuse_unused(not judged, asking, "judges", "check")
        self.refuse_unused(not judged and by != "likelihood", f"{asking} or likelihood", "model", "judge_model")
        self.refuse_unused(not judged and rule != "concatenate", f"{asking}, or concatenate", "of")
        if rule != "rounds" and self.verify is not None:
            raise ValueError("verify has no effect without rule: rounds")
        self.refuse_unused(rule != "concatenate", "without rule: concatenate", "cut")
        self.refuse_unused(rule in ("rounds", "pick"), "without rule: concatenate or template", "text")
        return self


def _choose_verify(rows: Survey) -> dict[str, Any] | None:
    if rows.source.lab and rows.find_rule():
        return None
    return {"worked": choose_result_rule(rows)} if are_calculations(rows) else {}


def _choose_check(rows: Survey, params: Params, *, is_verified: bool) -> str | None:
    is_whole_answer = params.of == "{{ answer }}"
    if is_whole_answer and are_calculations(rows):
        return choose_result_rule(rows)
    if not is_verified and any(judge in AGREEING for judge in params.judges):
        cure = "leave `verify` on" if params.rule == "rounds" else "name a model under `judges`"
        return require_rule(rows, params.of, cure)
    rule = find_rule(rows, params.of)
    return None if rule == "own_kind" else rule  # it would want the prose among mixed answers word for word


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    match params.rule:
        case "rounds":
            return await _rounds(example, params, ctx)
        case "pick":
            return await _pick(example, params, ctx)
        case "concatenate":
            return _concatenate(example, params)
        case "template":
            return _written(example, render(params.text or "", _fields(example)), {})


def _fields(example: Example) -> dict[str, Any]:
    return {**example.fields(), "rewrite": example.response}


# --- rounds


async def _rounds(example: Example, params: Params, ctx: Context) -> Outcome:
    """The best-judged fusion becomes the response.

    scores: `rounds` (per round: its failure's reason, or every judge's score, the reasons for unknown scores, and the
    mean), `chosen` (the round), `mean` (its score), `stop_at`, `min_score`. A round that `verify` rejects has its
    `doubt`, and `checked_by` says what read the response. Reasons if no round is chosen: kept_rewrite, or
    below_min_score, for a rewrite that stays; scored_zero, disagrees and those of `faithfulness_filter` for one that
    does not. Without `verify`: no_judge_score if no judge scored any round, and the first round's failure if no round
    gave a text.
    """
    fields = _fields(example)
    messages = conversation(example, params.prompt, params.system, fields)
    rule = await _rule(params, fields)
    log: list[dict[str, Any]] = []
    texts: list[str] = []
    why = ""
    failure: RowError | None = None
    for number in range(params.rounds):
        try:
            texts.append(await write(example, params, ctx, messages, number))
        except RowError as error:
            if error.transient:
                raise
            failure = failure or error
            texts.append("")
            log.append({"failed": error.reason, "mean": None})
            continue
        verified = await _verify(example, texts[-1], params.verify, ctx) if params.verify else {}
        if "failed" in verified:
            log.append({**verified, "mean": None})
            continue
        verdict = await judge_all(params.judges, example, texts[-1], ctx, rule)
        mean = 0.0 if await _disagrees(texts[-1], rule) else verdict.mean
        log.append({**verified, "judges": verdict.scores, "mean": mean})
        log[-1] |= {"unknown": verdict.unknown} if verdict.unknown else {}
        why = why or verdict.why
        if mean and mean >= params.stop_at:
            break
    if failure and not any(texts) and not params.verify:
        raise failure
    best = _best(example, params, texts, [e["mean"] for e in log], {"rounds": log, "stop_at": params.stop_at}, why)
    if best.scores["chosen"] is not None:
        chosen = log[best.scores["chosen"]]
        read_by = {key: chosen[key] for key in ("checked_by", "entailment") if key in chosen}
        return replace(best, scores=best.scores | read_by)
    if best.reason == "scored_zero" or (best.reason == "no_judge_score" and not params.verify):
        return best
    return await _keep_rewrite(example, params, rule, ctx, best)


async def _disagrees(text: str, rule: Rule) -> bool:
    return rule.kind is not None and await is_right(rule.kind, text, rule.reference) is False


async def _verify(example: Example, text: str, verify: Faithfulness, ctx: Context) -> dict[str, Any]:
    """Return the scores of one text: `checked_by`, `entailment`, and `failed` with the reason if it does not pass."""
    if text.split() == example.answer.split():  # it would undo a good rewrite
        return {"failed": "copied_reference"}
    try:
        checked = await check_text(example, text, verify, ctx)
    except RowError as error:
        if error.transient:
            raise
        return {"failed": error.reason}
    scores: dict[str, Any] = {"checked_by": checked.by, "entailment": checked.entailment}
    scores |= {"doubt": asdict(checked.doubt)} if checked.doubt else {}
    return scores | ({"failed": reason} if (reason := checked.find_reason(verify.unchecked)) else {})


async def _keep_rewrite(example: Example, params: Params, rule: Rule, ctx: Context, unfused: Outcome) -> Outcome:
    """No round was chosen. The rewrite stays if it passes the checks of a round."""
    scores = unfused.scores
    if params.verify:
        scores = scores | await _verify(example, example.response, params.verify, ctx)
    if reason := scores.pop("failed", None):
        return give_up(example, "answer", reason, scores)
    if await _disagrees(example.response, rule):
        return give_up(example, "answer", "disagrees", scores)
    reason = "below_min_score" if unfused.reason == "below_min_score" else "kept_rewrite"
    return settle(example, example.response, (), scores, reason)


async def _rule(params: Params, fields: dict[str, Any]) -> Rule:
    """Raises RowError unreadable_reference if the reference has nothing for `check` to compare: it would mark every
    text wrong."""
    key = await answer_key(params.check, params.of, fields) if params.check else ""
    return Rule(params.check, key, params.judge_model or params.model)


def _best(
    example: Example, params: Params, texts: list[str], values: list[float | None], scores: dict[str, Any], why: str
) -> Outcome:
    """The first text with the highest value becomes the response; `scores` gets `chosen`, `mean` and `min_score`. `why`
    explains an unknown value."""
    known = [number for number, value in enumerate(values) if value is not None]
    scores |= {"chosen": None, "mean": None}
    if not known:
        return unable(example, params.on_error, "no_judge_score", scores, why)
    best = max(known, key=lambda number: values[number] or 0.0)
    scores |= {"mean": values[best], "min_score": params.min_score}
    highest = values[best] or 0.0
    is_too_low = params.min_score is not None and highest < params.min_score
    if highest == 0 or is_too_low:
        if any(values[number] == 0 and texts[number] == example.response for number in known):
            return give_up(example, "answer", "scored_zero", scores)
        reason = "below_min_score" if is_too_low else "kept_rewrite"
        return settle(example, example.response, example.candidates, scores, reason)
    picked = params.rule == "pick" and params.among == "reference_and_candidates" and best == 0
    scores["chosen"] = best
    return settle(example, texts[best], (), scores, "picked_reference" if picked else "ok")


# --- pick


async def _pick(example: Example, params: Params, ctx: Context) -> Outcome:
    """The best existing text becomes the response.

    scores: `by`, `picks` (every text's score in order, None if unknown), `chosen` (index; the reference, if included,
    is 0), `mean` (its score), `min_score`; `unknown` for judges that gave no score. Reasons: no_judge_score if no score
    is known, below_min_score (response unchanged), scored_zero (the reference comes back), and picked_reference.
    """
    texts = list(candidates_of(example)[: params.most])
    texts = [example.answer, *texts] if params.among == "reference_and_candidates" else texts
    values, unknown, why = await _values(example, params, ctx, texts)
    scores: dict[str, Any] = {"by": params.by, "picks": values, **({"unknown": unknown} if unknown else {})}
    return _best(example, params, texts, values, scores, why)


async def _values(
    example: Example, params: Params, ctx: Context, texts: list[str]
) -> tuple[list[float | None], dict[str, str], str]:
    """Return (each text's score or None, the reasons for unknown scores by judge, the first such error in full)."""
    fields = _fields(example)
    if params.by == "similarity":
        return list(await cosines(ctx, params.encoder, render(params.against, fields), texts)), {}, ""
    judges: tuple[Judge, ...] = params.judges if params.by == "judge" else ("likelihood",)
    rule = await _rule(params, fields)
    verdicts = await asyncio.gather(*(judge_all(judges, example, text, ctx, rule) for text in texts))
    unknown = {f"{label} on {n}": reason for n, v in enumerate(verdicts) for label, reason in v.unknown.items()}
    values = [0.0 if await _disagrees(text, rule) else each.mean for text, each in zip(texts, verdicts, strict=True)]
    return values, unknown, next(filter(None, (v.why for v in verdicts)), "")


# --- rules without a model


def _concatenate(example: Example, params: Params) -> Outcome:
    """Join the rewrite, minus its conclusion, and the reference's final answer; no_reasoning if nothing is left."""
    reasoning = _cut(example.response, params.cut)
    if not reasoning:
        return unable(example, params.on_error, "no_reasoning", {"cut": params.cut})
    fields = _fields(example)
    final = render(params.of, fields).strip()
    if not final:
        raise RowError("empty_reference")
    text = render(params.text or CONCATENATE, {**fields, "reasoning": reasoning, "final": final})
    taken = len(example.response.strip()) - len(reasoning)
    return _written(example, text, {"cut": params.cut, "cut_characters": taken})


def _cut(text: str, what: str) -> str:
    """`text` without its last line that is not empty, or its last sentence."""
    text = text.strip()
    if what == "nothing":
        return text
    return (text.rpartition("\n")[0] if what == "line" else "".join(cut_sentences(text)[:-1])).strip()


def _written(example: Example, text: str, scores: dict[str, Any]) -> Outcome:
    if not text.strip():
        raise RowError("empty_response")
    return settle(example, text.strip(), (), scores)


# --- requests


def requests(params: Params) -> int:
    """Maximum requests per row. A round needs one text, one grade per model judge, and one score per program that uses
    likelihood; pick scores each text that it considers."""
    asking = sum(isinstance(judge, ModelJudge) or judge != "answer_agreement" for judge in params.judges)
    if params.rule == "pick":
        texts = params.most + (params.among == "reference_and_candidates")
        return texts * {"similarity": 0, "likelihood": 1, "judge": asking}[params.by]
    verifying = int(bool(params.verify and params.verify.judge))
    return params.rounds * (1 + asking + verifying) + verifying if params.rule == "rounds" else 0


def judgements(params: Params) -> Judgements | None:
    """Return the function that `pairs` uses to read the candidates' judgements, without the reference's."""
    first = int(params.among == "reference_and_candidates")
    return None if params.rule != "pick" else lambda scores: scores["picks"][first:]


def scored_by(params: Params) -> list[str]:
    """Models that must be able to score text: checked before anything runs."""
    likely = any(judge in ("likelihood", "answer_and_likelihood") for judge in params.judges)
    scoring = {"rounds": likely, "pick": params.by == "likelihood" or (params.by == "judge" and likely)}
    return [params.judge_model or params.model] if scoring.get(params.rule) else []


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    if params.rule in ("concatenate", "template"):
        return ["calls no model"]
    if params.rule == "pick":
        among = "candidates" if params.among == "candidates" else "candidates and the reference"
        return [f"picks by {params.by} among the first {params.most} {among}; writes no text"]
    found = same_texts(params, params.rounds, "rounds")
    models = {judge.model for judge in params.judges if isinstance(judge, ModelJudge)}
    if params.preset == "faithful":
        return found
    if not models:
        return [*found, "no model judges its rounds, only rules; the paper's fusion has several model judges"]
    if len(models) == 1:
        return [*found, f"one model judge ({models.pop()}); the paper's fusion has several"]
    return found


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return params.verify is not None or params.check is not None


def advice(params: Params, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run if most rows fell back for claims that `allow` would permit, or could not be read."""
    if params.verify is None:
        return None
    reasons, changes = Counter[str](), Counter[str]()
    for outcome in outcomes:
        reasons[outcome.reason] += 1
        if outcome.action == "fell_back" and "doubt" in outcome.scores:
            changes[outcome.scores["doubt"]["change"]] += 1
    rows = reasons.total() - reasons["fell_back_earlier"]
    notes = suggest_allow(params.verify, changes, rows, "verify: {{allow: [{}]}}")
    if unread := reasons["unchecked"]:
        notes.append(f"no model could read {unread:,} rows, which fell back; `verify: {{judge: NAME}}` reads them")
    return "; ".join(notes) or None
