"""Measure the form of a checkpoint's answers, besides its score: points lost to bad formatting are not lost knowledge.

For choices ranked by likelihood, with the softmax of the log-likelihoods as probabilities:

    ece          expected calibration error of the choice that was taken, 15 bins
    brier        Brier score over all choices, 0 to 2
    confidence   mean probability of the choice that was taken

For generated answers, with any reasoning removed, the share

    read         in which the benchmark's rule found an answer at all, right or wrong, where the rule can tell
    cut          that were truncated at the length limit, if that is known
    unfinished   that were truncated and failed. Only for worked answers, whose result comes last
    empty        that are blank
    refused      that open as a refusal
    reasoned     that begin with reasoning; an empty think block does not count. Only for thinking models

and `tokens`, their mean length, if known. `reasoning_tokens` is the mean length of the reasoning, over the answers that
have some. `seconds` is the total time to run and score all items.

They are stored as scores of `answers/<benchmark>`, with the benchmark's fingerprint. Its samples mark each answer that
was truncated (`cut`), and whether more tokens might have let it pass (`unfinished`, `wordy`).
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from evals import stats
from evals.compare.items import ANSWERS, UNFINISHED, WORDY
from evals.harness.resume import Memory
from evals.skills import OPENING_DECIDES, RESULT_LAST
from evals.skills.task_forms import FITTING_FORMS, find_task_form
from evals.skills.wording import loops
from refinery.models.replies import THOUGHTS, without_thinking
from refinery.models.tokens import plain_ids
from refinery.records import Sample, Score

PREFIX = ANSWERS
NOT_FOUND = "[invalid]"
"""What lm-eval's filters put where they find no answer."""
WORKED_RULES, WORKED_TASKS = ("number", "math", "boxed", "final"), ("gsm8k", "math500")
"""More tokens may let these pass. A label that is cut off was wrong already."""
PROGRAM_TASKS = ("humaneval", "mbpp")
STUCK = re.compile(r"(\S{1,4}\s?)\1{15,}.{0,4}$")
"""An end such as 8888888888888888. Digits and signs may recur in a sound answer, so `loops` passes them."""
REFUSES = re.compile(
    r"^\W*(i'?m sorry|i am sorry|sorry|i can(no|')t|i cannot|i'?m unable|i am unable|i won'?t|as an ai)\b", re.I
)


def told(found: Mapping[str, Any], tasks: Mapping[str, Any], asked: Memory, like: Score, primary: str) -> list[Score]:
    """Return a benchmark's `answers/...` scores. `found` is lm-eval's result for the requests in `asked`, `like` the
    benchmark's own score and `primary` its metric, with its filter if it has one."""
    samples = [(tasks[name], sample) for name, rows in found["samples"].items() for sample in _once(rows, primary)]
    measured = [*_of_choices([sample for _, sample in samples]), *_of_words(samples, asked)]
    measured += _count_unfinished(samples, asked, primary.partition(",")[0])
    measured.append(("seconds", (asked.seconds, math.nan, math.nan), len(samples)))
    settings = {**like.settings, "primary_metric": ""}
    name = f"{PREFIX}/{like.benchmark}"
    return [
        Score(like.checkpoint, name, metric, *mean, n, like.fingerprint, metric in ("read", "confidence"), settings)
        for metric, mean, n in measured
    ]


def _once(rows: Sequence[Mapping[str, Any]], primary: str) -> Iterator[Mapping[str, Any]]:
    """Each item once: lm-eval has a row for every filter."""
    wanted = primary.partition(",")[2] or "none"
    return (row for row in rows if row["filter"] == wanted)


# ---- choices


def _of_choices(samples: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, tuple[float, float, float], int]]:
    known = [sample for sample in samples if _one_right(sample)]
    if not known or len(known) < len(samples):
        return
    chances = [stats.softmax([answer[0] for answer in sample["filtered_resps"]]) for sample in known]
    gold = [int(sample["target"]) for sample in known]
    sure = [float(each.max()) for each in chances]
    right = [float(each.argmax() == wanted) for each, wanted in zip(chances, gold, strict=True)]
    yield "ece", stats.ece(sure, right), len(known)
    for metric, mean in (("brier", stats.brier(chances, gold)), ("confidence", stats.t_mean(sure))):
        yield metric, (mean.value, mean.low, mean.high), len(known)


def _one_right(sample: Mapping[str, Any]) -> bool:
    """Whether the item ranks choices by likelihood, has exactly one correct choice, and was scored by `acc`."""
    answers, target = sample["filtered_resps"], str(sample["target"])
    ranked = len(answers) == len(sample["arguments"]) > 1 and all(isinstance(a, (tuple, list)) for a in answers)
    return ranked and "acc" in sample["metrics"] and target.isdigit() and int(target) < len(answers)


# ---- generated answers


def _of_words(
    samples: Sequence[tuple[Any, Mapping[str, Any]]], asked: Memory
) -> Iterator[tuple[str, tuple[float, float, float], int]]:
    """Yield the metrics of generated answers; if an item has several samples, all count."""
    written = [(task, sample) for task, sample in samples if task.OUTPUT_TYPE == "generate_until"]
    shares: dict[str, list[bool | None]] = {"read": [], "cut": [], "empty": [], "refused": []}
    lengths: list[int | None] = []
    reasonings: list[str] = []
    for task, sample in written:
        for number, text in enumerate(sample["resps"][0]):
            said = without_thinking(str(text), task.answers.thinks_first)
            shares["read"].append(_read(task, sample, number, said))
            cut, tokens = asked.about(sample["arguments"][0], text)
            lengths.append(tokens)
            shares["cut"].append(cut)
            shares["empty"].append(not said.strip())
            shares["refused"].append(bool(REFUSES.match(said)))
            reasonings.append(THOUGHTS.sub("", str(text).removesuffix(said)).strip())
    if any(reasonings) or any(task.answers.whole for task, _ in written):  # `whole`: the template has reasoning
        shares["reasoned"] = [bool(reasoning) for reasoning in reasonings]
    for metric, values in shares.items():
        known = [value for value in values if value is not None]
        if known and len(known) == len(values):
            yield metric, (sum(known) / len(known), *stats.wilson(sum(known), len(known))), len(known)
    counted = [length for length in lengths if length is not None]
    if counted and len(counted) == len(lengths):
        mean = stats.t_mean(counted)
        yield "tokens", (mean.value, mean.low, mean.high), len(counted)
    if any(reasonings) and callable(tokenizer := getattr(asked, "tokenizer", None)):
        counted = [len(ids) for ids in plain_ids(tokenizer, list(filter(None, reasonings)))]
        mean = stats.t_mean(counted)
        yield "reasoning_tokens", (mean.value, mean.low, mean.high), len(counted)


def _count_unfinished(
    samples: Sequence[tuple[Any, Mapping[str, Any]]], asked: Memory, metric: str
) -> Iterator[tuple[str, tuple[float, float, float], int]]:
    """An answer that gave its result and then ran on has lost nothing."""
    if not all(
        task.config.task in WORKED_TASKS or sample["doc"].get("check") in WORKED_RULES for task, sample in samples
    ):
        return
    answers = [(sample, text) for _, sample in samples for text in sample["resps"][0]]
    cuts = [(asked.about(sample["arguments"][0], text)[0], sample.get(metric) == 1) for sample, text in answers]
    if cuts and all(is_cut is not None for is_cut, _ in cuts):
        count = sum(bool(is_cut) and not has_passed for is_cut, has_passed in cuts)
        yield UNFINISHED, (count / len(cuts), *stats.wilson(count, len(cuts))), len(cuts)


def mark_cut_answers(
    found: Mapping[str, Any], tasks: Mapping[str, Any], asked: Memory, samples: Sequence[Sample]
) -> Iterator[Sample]:
    """Yield the marks of the truncated answers among `samples`. `found` is lm-eval's result."""
    marks: dict[str, list[str]] = {}
    for name, rows in found["samples"].items():
        for row in rows if tasks[name].OUTPUT_TYPE == "generate_until" else ():
            arguments, text = row["arguments"][0], str(row["resps"][0][0])
            if asked.about(arguments, text)[0]:
                marks[str(arguments[0])] = ["cut", *filter(None, [_classify_cut(tasks[name], row["doc"], text)])]
    for sample in samples:
        blank = replace(sample, benchmark=f"{ANSWERS}/{sample.benchmark}", prompt="", target="", response="")
        for metric in marks.get(sample.prompt, ()):
            yield replace(blank, metric=metric, value=1.0)


def _classify_cut(task: Any, doc: Mapping[str, Any], text: str) -> str | None:
    """Return UNFINISHED if a truncated answer's result was still to come, WORDY if it may have been, and None if more
    tokens would not help."""
    said, name = without_thinking(text, task.answers.thinks_first), task.config.task
    if loops(text) or STUCK.search(text[-200:]):
        return None
    if not said.strip():  # all of it is reasoning
        return UNFINISHED
    if (is_decided := getattr(task, "is_decided", None)) and is_decided(doc, said):
        return None
    form, skill = find_task_form(said), doc.get("skill", "")
    if name.startswith(PROGRAM_TASKS) or form in FITTING_FORMS.get(skill, ()):
        form = None
    if form or doc.get("check") == "exact" or skill in OPENING_DECIDES or name.startswith("refusals"):
        return None
    if skill in RESULT_LAST or name.startswith(WORKED_TASKS + PROGRAM_TASKS) or doc.get("check") in WORKED_RULES:
        return UNFINISHED
    return WORDY


def _read(task: Any, sample: Mapping[str, Any], number: int, text: str) -> bool | None:
    """Whether the rule found an answer: according to the benchmark's `parses`, or else lm-eval's filter."""
    parses = getattr(task, "parses", None)
    if parses is not None:
        return bool(parses(sample["doc"], text))
    filtered = sample["filtered_resps"]
    if sample["filter"] == "none" or len(filtered) <= number:
        return None
    return bool(filtered[number] != NOT_FOUND)
