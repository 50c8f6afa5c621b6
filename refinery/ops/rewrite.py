"""A model answers each question again in its own words, guided by the reference answer (RAFT Eq 1).

    y~ ~ p_theta0( . | x, y)

With the original model as the writer, the texts are close to its own distribution, so training on them changes it less.
The reference keeps them correct, which the model alone might not be. Lexical leaks ("the reference answer says ...")
are refused by a list of phrases, following the acceptance rules of self-distillation (Yang et al., 2024).
Unless `banned` replaces that list, a text that speaks to the reference in other words ("I agree") is refused too. So
is a refusal, unless the reference is one. Whether the facts stayed is for a later step: faithfulness_filter, or fuse.
Without one, the texts are not trained on, nor written to `output`, unless a paper's preset wrote them or the spec has
`allow_unchecked: true`. An export that names the step writes them.

`preset` selects a prompting method. It sets the prompt, the banned phrases, and the paper's system prompt,
prefill and temperature; a key that is set explicitly overrides it. All wording is ours. The papers' presets rewrite
every row, without a trial.

    closer           the default: a paraphrase after four examples, so that a writer adds and drops less
    faithful         the same, but lists become sentences, which needs `keeps_layout: []` in a later check; one sample
    mend             spelling, grammar and punctuation are corrected, greedily
    shorten          about half the length, which needs `allow: [dropped]` in a later check
    sentence         a reference of a few words becomes one sentence
    worked           a calculation is solved again, step by step, with the reference in view
    raft             RAFT (arXiv:2606.00147) Eq 1; its prompt is not public
    sdft2024_using   self-distillation (arXiv:2402.13669) of instruction data: the reference as a guide
    sdft2024_refer   the same for tool calls, where the reference is referred to
    sdft2024_gsm8k   the same for worked arithmetic: its own system prompt, and a prefilled start of the answer
    agent            the rewriting agent (arXiv:2602.11220) with its own setup: greedy, the answer in a box at the
                     end. Put check_answer with kind: boxed after it; the paper allows texts of 8192 tokens
    paraphrase       the reference in other words (S3FT, arXiv:2502.08130), with no freedom in what it says
    dart             a demonstration adapted to the model that will learn from it (DART, arXiv:2605.26924, whose prompt
                     is not public), prompted like the mapper that method dart trains: four samples to choose from

The sdft2024 presets ban the phrases of the paper's own acceptance test, as whole words, unless the question or the
reference contains them. The paper's test of the task's answer is a separate step: check_answer.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from pydantic import model_validator

from refinery import lab
from refinery.checks import agrees, forms, language, programs
from refinery.checks.faithfulness import Leeway, Texts, find_changed_layout, read_texts, restore_choice
from refinery.checks.refusals import declines
from refinery.checks.worked.closing import restore_form
from refinery.checks.worked.review import has_own_reasoning, read_result
from refinery.errors import RowError
from refinery.models.replies import may_hold_reasoning
from refinery.ops._context import Context
from refinery.ops._copy_edit import write_copy_edit
from refinery.ops._rewrite_presets import BANNED, FAITHFUL_IN_LAYOUT, PAPERS, PRESETS, Preset
from refinery.ops._row import (
    WriterParams,
    conversation,
    give_up,
    refusals,
    same_texts,
    settle,
    with_preset,
    write_all,
)
from refinery.ops._table import Table
from refinery.ops._trial import Trial, run_trial
from refinery.ops.language_filter import changes_language
from refinery.params import Template, auto
from refinery.records import Example, Outcome
from refinery.text.markdown import CODE

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 13
UNFIT = ("refusal", "wrong_language", "changed_layout")
"""Reasons for which a text is rejected as a filter would reject it: they are no failures of the step."""


class Params(WriterParams):
    preset: Preset | None = None
    """A prompting method; keys that are set explicitly override it. Default: closer, unless the step has its own
    `prompt`."""
    prompt: Template = auto(FAITHFUL_IN_LAYOUT)
    """auto: the preset's. Under closer, the lab's models get the short one that they were trained on."""
    banned: tuple[str, ...] = BANNED
    samples: int = auto(1, ge=1, le=64)
    """Candidates for each row, with sample indices 0 to samples - 1. The usable ones become `candidates`. auto: 2
    for the presets closer and shorten, unless the temperature is 0 or only an export follows; else 1."""
    only_prose: bool = True
    """A row keeps its answer, as not_prose, if that holds reasoning, tags, a call or JSON, is mostly code, or is a
    translation. Code in backticks or a fence must stay as it is."""
    keep_language: bool = True
    """A text in another language than its reference is refused. By default not if `prompt` asks for a translation or
    names a language."""
    keep_option: bool = True
    """If the question has lettered options and a text names none, the reference's goes before it: "B. Holly."."""
    keep_form: bool = True
    """A text that ends in the reference's number gets its closing "#### 72", box or tags."""
    trial: Trial | None = auto(None)
    """Rewrite 16 rows first. If hardly any rewrite passes the filters that follow, no more are requested, and every row
    keeps its answer as trial_failed. null turns it off. auto: if a filter follows, and the spec trains or its source
    has over 100 rows."""
    copy_edit: bool = False
    """One more candidate, after the samples: under a built-in prompt the writer mends the reference's spelling and
    grammar and makes full sentences of it, greedily."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        writer = rows.models.get(self.model)
        is_lab = writer is not None and writer.model in lab.MODELS and writer.backend != "openai"
        return {"prompt": lab.PROMPTS["rewrite"]} if is_lab else {}

    @model_validator(mode="before")
    @classmethod
    def _preset(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        if language.may_change_language(f"{data.get('system')}\n{data.get('prompt')}"):
            data = {"keep_language": False, **data}
        return with_preset(data, PRESETS, "closer")

    @property
    def needs_check(self) -> bool:
        """A paper's preset is followed by what the paper has, which may be no check."""
        return self.preset not in PAPERS

    @property
    def refuses_leaks(self) -> bool:
        return set(BANNED) <= set(self.banned)


def needs_all(params: Params) -> bool:
    return params.trial is not None


async def prepare(tables: Sequence[Table], params: Params, ctx: Context) -> str | None:
    """Return why the trial failed, or None."""
    assert params.trial is not None
    rows = (row for row in tables[0] if not row.fell_back and not _keeps_wording(row, params))
    return await run_trial(params.trial, rows, lambda row: _rewrite(row, params, ctx), ctx)


def _keeps_wording(example: Example, params: Params) -> bool:
    answer = example.answer
    if not params.only_prose:
        return False
    if forms.find_form(answer) in ("calls", "json") or language.asks_translation(example.question):
        return True
    if _is_mostly_code(answer) or programs.holds_code(CODE.sub("it", answer)):  # unmarked code cannot be guarded
        return True
    if params.keep_form and read_result(answer):  # tags around the result come back
        return has_own_reasoning(answer)
    return may_hold_reasoning(answer)


def _is_mostly_code(answer: str) -> bool:
    return sum(map(len, CODE.findall(answer))) > len(answer) / 2 or programs.is_code(answer)


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The first usable sample becomes the response, all usable ones the candidates.

    scores: `valid`, and `refused` with the count of each reason if samples were refused. If no sample is usable, the
    row fails with the first sample's reason, or falls back as refusal, wrong_language or changed_layout.
    A transient failure of any sample fails the row too: on retry the row gets
    all its samples, the answered ones from the store.
    """
    if _keeps_wording(example, params):
        return give_up(example, "answer", "not_prose")
    if params.trial and ctx.prepared:
        return give_up(example, "answer", "trial_failed", detail=ctx.prepared)
    return await _rewrite(example, params, ctx)


async def _rewrite(example: Example, params: Params, ctx: Context) -> Outcome:
    messages = conversation(example, params.prompt, params.system, example.fields())
    # A row's second requests queue behind all rows' first ones, so the fewer go first and rows finish early.
    edits = [await write_copy_edit(example, params, ctx)] if params.copy_edit else []
    samples = await write_all(example, params, ctx, messages, range(params.samples)) + edits
    samples = [_refuse_unfit(example, sample, params) for sample in samples]
    texts = _list_usable(example, samples, params)
    scores = {"valid": len(texts), "refused": refusals(samples)}
    if texts:
        return settle(example, texts[0], texts, scores)
    failure = next(sample for sample in samples if isinstance(sample, RowError))
    if failure.reason not in UNFIT:
        raise failure
    return give_up(example, params.on_error, failure.reason, scores, failure.detail)


def _refuse_unfit(example: Example, sample: str | RowError, params: Params) -> str | RowError:
    if isinstance(sample, RowError):
        return sample
    texts = read_texts(example, sample)
    if declines(texts.response) and not declines(texts.reference):
        return RowError("refusal", sample[:80])
    if params.keep_language and changes_language(texts.response, texts.reference):
        return RowError("wrong_language", sample[:80])
    if params.only_prose and find_changed_layout(texts, ["code"], Leeway(may_drop=params.preset == "shorten")):
        return RowError("changed_layout", "code")
    return sample


def _list_usable(example: Example, samples: Sequence[str | RowError], params: Params) -> list[str]:
    texts = [sample for sample in samples if isinstance(sample, str)]
    if params.keep_form and read_result(example.answer):
        texts = [
            restore_form(each, example.answer) if agrees("number", each, example.answer) else each for each in texts
        ]
    if not params.keep_option:
        return texts
    return [restore_choice(Texts(example.answer, text, example.question)) for text in texts]


def advice(params: Params, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run if the trial failed, if texts reached their limit, or if most rows were left out."""
    counts = Counter[str]()
    for outcome in outcomes:
        if outcome.reason == "trial_failed":
            cure = _find_cure(outcome.detail)
            return f"{outcome.detail}, so rewriting stopped and all rows keep their answers; to rewrite them, {cure}"
        counts[outcome.reason] += 1
    rows = counts.total()
    if counts["cut_off"]:
        return f"{counts['cut_off']:,} of {rows:,} rows used up `max_tokens` ({params.max_tokens:,}); raise it"
    if counts["not_prose"] > rows / 2:
        return f"{counts['not_prose']:,} of {rows:,} answers are no prose, and stay; `only_prose: false` rewrites them"
    if counts["wrong_language"] > rows / 2:
        return f"{counts['wrong_language']:,} of {rows:,} rows changed language; `keep_language: false` allows that"
    return None


def _find_cure(trial_result: str) -> str:
    """The commonest reason stands first in the brackets."""
    if "(cut_off" in trial_result:
        return "raise `max_tokens`"
    if "(judge_cut_off" in trial_result:
        return "raise `judge_max_tokens` of the filter"
    return "name a stronger `model` or another `prompt`, loosen the filters, or set `trial: null`"


def requests(params: Params) -> int:
    """Requests for each row, at most."""
    return params.samples + params.copy_edit


def unchecked(params: Params) -> list[str]:
    """Return the warnings to show if no later step checks the answers."""
    return ["no later step checks that the facts have stayed: add `op: faithfulness_filter`"]


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return same_texts(params, params.samples)
