"""The verdict on one method: two sentences, three answers before and after, and what to try next."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

from evals.compare.items import BASE
from evals.compare.results import Comparison, Effect, MethodResult
from refinery.spec.sections import TrainSpec
from reports import numbers
from reports.blocks import Item, clean, shorten
from reports.data import VALIDATION, ReportData, is_primary
from reports.gather.items import pick_before_and_after
from trainers.named_paths import CHOSEN, read_delivered

SHOWN = 160
"""Characters of a prompt or an answer in a terminal."""
MARKS = {0.0: "(wrong)", 1.0: "(right)"}
SMALL = 0.05
"""A significant drop of general skill below this size is called small."""
DOUBTFUL = 0.1
"""A drop of general skill from this size is not called kept, even if its interval includes 0."""
MOST = 0.75
"""To have kept most general skill: this share of the base's score, and surely of the baseline's loss recovered."""


@dataclass(frozen=True)
class Verdict:
    arms: list[str]
    """The base, the baseline if it is another method, and the method that is judged."""
    folder: Path | None
    """Holds the chosen weights; None if the spec chose none."""
    domain: str
    general: str
    """One sentence each."""
    advice: list[str]
    """What to try next, if something fell short."""
    items: list[Item]

    @property
    def method(self) -> str:
        return self.arms[-1]

    def __str__(self) -> str:
        lines, width = [], max(map(len, self.arms))
        for item in self.items:
            answers = zip(self.arms, item.values, item.answers, strict=True)
            lines += [
                f"> {_one_line(item.prompt)}",
                *(f"  {arm:{width}} {MARKS.get(value, '')} {_one_line(text)}" for arm, value, text in answers),
                "",
            ]
        weights = [f"The weights of {self.method} are in {clean(str(self.folder))}"] if self.folder else []
        return "\n".join([*lines, self.domain, self.general, *self.advice, *weights])


def judge_chosen(data: ReportData) -> Verdict | None:
    """Judge the weights that `train.select.among` chose; None unless there are such, and they are evaluated."""
    spec = data.spec
    folder = spec.point_folder / CHOSEN
    delivered = read_delivered(folder) if spec.train and spec.train.select.among else None
    if delivered is None or data.comparison is None:
        return None
    finals = {row["fingerprint"]: name for name, rows in data.checkpoints.items() for row in rows}
    chosen = data.comparison.methods.get(finals.get(delivered["fingerprint"], ""))
    return _judge(data, data.comparison, chosen, folder) if chosen else None


def judge_best(data: ReportData) -> Verdict | None:
    """Judge the method that keeps most general skill among those that match the best domain score; if only one side
    was measured, the best on that side. None if no method has a mean."""
    if (comparison := data.comparison) is None:
        return None
    means = {name: method.general_mean for name, method in comparison.methods.items()}
    scores = {name: mean.score.value for name, mean in means.items() if mean}
    best = comparison.best_general or comparison.best_domain or max(scores, key=scores.__getitem__, default="")
    return _judge(data, comparison, comparison.methods[best], None) if best else None


def _judge(data: ReportData, comparison: Comparison, method: MethodResult, folder: Path | None) -> Verdict:
    baseline = comparison.methods.get(comparison.baseline) if method.name != comparison.baseline else None
    arms = [BASE, *([baseline.name] if baseline else []), method.name]
    repairs = folder is not None and comparison.baseline in data.spec.checkpoints
    sentences = _describe_domain(data, method, baseline, repairs=repairs), _describe_general(method, baseline)
    advice = list(_advise(data, method, repairs=repairs)) if folder else []
    items = pick_before_and_after(data.store, data.panels, {arm: data.arms[arm] for arm in arms})
    return Verdict(arms, folder, *sentences, advice, items)


def has_lost(effect: Effect | None) -> bool:
    """Whether the drop is significant and at least SMALL, or at least DOUBTFUL."""
    if effect is None:
        return False
    return effect.vs_base.value <= -(SMALL if effect.vs_base.high < 0 else DOUBTFUL)


def _keeps_most(effect: Effect) -> bool:
    share = effect.damage_recovered
    return share.estimable and share.low >= MOST and effect.score.value >= MOST * effect.base.value


def _against(effect: Effect, baseline: MethodResult | None, other: Effect | None, *, percent: bool = True) -> str:
    """ "93%, against 3% for the base and 95% for sft"."""

    def show(value: float) -> str:
        return numbers.percent(value, 0) if percent else numbers.fixed(value, 2)

    also = f" and {show(other.score.value)} for {baseline.name}" if baseline and other else ""
    return f"{show(effect.score.value)}, against {show(effect.base.value)} for the base{also}"


def _describe_domain(data: ReportData, chosen: MethodResult, baseline: MethodResult | None, *, repairs: bool) -> str:
    if (effect := chosen.domain_mean) is None:
        if repairs:
            return f"{chosen.name} could not be checked on the domain, since no rows were given."
        return f"{chosen.name} has no domain score."
    other, items = baseline.domain_mean if baseline else None, numbers.count(effect.score.n_items)
    metrics = {panel.like.metric for panel in data.panels if panel.kind == "domain" and panel.like}
    if metrics == {"similarity"}:
        losses = _describe_losses(data, [chosen.name, BASE, *([baseline.name] if baseline else [])])
        figures = _against(effect, baseline, other, percent=False)
        return f"On {items} test rows the similarity of {chosen.name}'s answers to the references is {figures}{losses}."
    verb = "learnt the task" if effect.vs_base.low > 0 else "shows no significant gain on the task"
    verb = "got worse at the task" if effect.vs_base.high < 0 else verb
    rows = "training rows, as a recall test," if list(chosen.domain) == ["recall"] else "test rows"
    if repairs and baseline and other:  # it was learnt before
        verb = "lost some of the task" if effect.vs_baseline.high < 0 else "shows no significant loss on the task"
        rows = "rows, which the fine-tuning may have seen," if "heldout" in chosen.domain else rows
    subject = f"The {chosen.name} model" if repairs else chosen.name
    return f"{subject} {verb}: on {items} {rows} it scores {_against(effect, baseline, other)}."


def _describe_losses(data: ReportData, arms: list[str]) -> str:
    """The comparison leaves out what is better when lower, so the held-out loss is read from the scores."""
    shown = []
    for arm in arms:
        checkpoint = data.arms[arm][0]["fingerprint"]
        own = [
            data.scores.get((checkpoint, name), ())
            for name in (data.spec.evaluate.domain if data.spec.evaluate else ())
        ]
        losses = [score for scores in own for score in scores if is_primary(score) and score.metric == "bits_per_byte"]
        if not losses:
            return ""
        shown.append(numbers.fixed(losses[-1].value, 2))
    return f"; its held-out loss is {shown[0]} bits per byte, against {' and '.join(shown[1:])}"


def _describe_general(chosen: MethodResult, baseline: MethodResult | None) -> str:
    if (effect := chosen.general_mean) is None:
        return "General skill was not measured."
    verb = "shows no loss of general skill"
    if has_lost(effect) and baseline and _keeps_most(effect):
        verb = "kept most of its general skill, but not all"
    elif has_lost(effect):
        verb = "lost general skill" if effect.vs_base.high < 0 else "may have lost general skill"
    elif effect.vs_base.high < 0:
        verb = "kept nearly all of its general skill"
    elif effect.within_margin:
        verb = "kept its general skill"
    elif effect.vs_base.value <= -SMALL:
        verb = "may have lost a little general skill, but there are too few items to tell"
    tested = next(iter(chosen.general)) if len(chosen.general) == 1 else f"{len(chosen.general)} benchmarks"
    figures = _against(effect, baseline, baseline.general_mean if baseline else None)
    share, recovered = effect.damage_recovered, ""
    if baseline and share.estimable and share.value > 0:
        recovered = f", so it recovers {numbers.ratio_interval(share)} of {baseline.name}'s loss"
    return f"It {verb}: on {numbers.count(effect.score.n_items)} items of {tested} it scores {figures}{recovered}."


def _advise(data: ReportData, chosen: MethodResult, *, repairs: bool) -> Iterator[str]:
    assert data.comparison is not None and data.spec.train is not None
    methods, file = data.comparison.methods, data.spec._file or "the spec"
    if chosen.general_mean and has_lost(chosen.general_mean):
        kept = [name for name in data.trained if name in methods and not has_lost(methods[name].general_mean)]
        if kept:
            link = data.spec.store_path.parent / "models" / f"{kept[0]}-seed{data.spec.train.seeds[0]}"
            yield f"{kept[0]} shows no loss of general skill, but was not chosen on validation; it is in {link}."
        else:
            cure = "raise max_steps and the number of general prompts" if repairs else "halve learning_rate"
            also = "".join(islice(_stronger_anchors(data.spec.train), 1))
            lead = (
                "There is room to keep more." if _keeps_most(chosen.general_mean) else "No recipe kept general skill."
            )
            yield f"{lead} Next, in {file}: {cure}{also}."
    gain = chosen.domain_mean
    if gain is None and repairs:
        yield "Try it on your task before you use it, or repair again with --rows."
    elif gain is not None and repairs and gain.vs_baseline.high < 0:
        yield f"To hold more of the task, halve mu of the method repaired in {file}, or bring more rows."
    elif gain is not None and gain.vs_base.high < 0:
        yield f"Look at the wrong answers with `refinery view {file}`; if the check is right, halve learning_rate."
    elif gain is not None and gain.vs_base.low <= 0 and not repairs:
        yield f"To see a gain, bring more rows or double epochs in {file}; `refinery view` shows the wrong answers."
    elif _was_still_learning(data, chosen.name):
        yield f"Its validation score was still rising: more epochs in {file} may teach it more."


def _stronger_anchors(train: TrainSpec) -> Iterator[str]:
    for name, method in train.methods.items():
        if method.method == "lwf":
            params: Any = method.params
            kl_rows = 2 * (params.kl_rows or params.batch_size)
            yield f", or give the method {name} `kl_rows: {kl_rows}, mu: {2 * params.mu:g}`"


def _was_still_learning(data: ReportData, method: str) -> bool:
    """Whether the whole training is clearly better than its earlier stops, and has room to improve."""
    stops = {
        trial.params.get("stop_after"): trial.scores[VALIDATION] for trial in data.trials if trial.method == method
    }
    last = stops.pop(1, None)
    if last is None or not stops or not last.higher_is_better:
        return False
    return max(score.value for score in stops.values()) + 0.1 <= last.value < 0.8


def _one_line(text: str) -> str:
    short, left = shorten(" ".join(clean(text).split()), SHOWN)
    return f"{short} …" if left else short or "(nothing)"
