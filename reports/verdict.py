"""The verdict on the weights that `train.select.among` chose: two sentences, three answers, and what to try next."""

import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from evals.compare.items import BASE, Panel
from evals.compare.results import Effect, MethodResult
from refinery.checks.answer_kinds import shared_prefix
from reports import numbers
from reports.blocks import clean, shorten
from reports.data import VALIDATION, ReportData, is_primary
from trainers.named_paths import CHOSEN, read_delivered

ANSWERS = 3
SHOWN = 160
"""Characters of a prompt or an answer in a terminal."""
SMALL = 0.05
"""A significant drop of general skill below this size is called small."""
DOUBTFUL = 0.1
"""A drop of general skill from this size is not called kept, even if its interval includes 0."""


@dataclass(frozen=True)
class Answered:
    """One test item, with the answers of the base, the baseline and the chosen weights, by model."""

    prompt: str
    answers: dict[str, str]


@dataclass(frozen=True)
class Verdict:
    method: str
    folder: Path
    """Holds the chosen weights."""
    domain: str
    general: str
    """One sentence each."""
    advice: list[str]
    """What to try next, if something fell short."""
    items: list[Answered]

    def __str__(self) -> str:
        lines = []
        for item in self.items:
            width = max(map(len, item.answers))
            lines += [f"> {_one_line(item.prompt)}"]
            lines += [*(f"  {name:{width}}  {_one_line(text)}" for name, text in item.answers.items()), ""]
        lines += [self.domain, self.general, *self.advice]
        return "\n".join([*lines, f"The weights of {self.method} are in {clean(str(self.folder))}"])


def judge_chosen(data: ReportData) -> Verdict | None:
    """Return None unless the spec chooses a method, and that is trained and evaluated."""
    spec = data.spec
    folder = spec.store_path.parent / (f"points/{spec.point.folder}" if spec.point.keys else "") / CHOSEN
    delivered = read_delivered(folder) if spec.train and spec.train.select.among else None
    if delivered is None or data.comparison is None:
        return None
    finals = {row["fingerprint"]: name for name, rows in data.checkpoints.items() for row in rows}
    chosen = data.comparison.methods.get(finals.get(delivered["fingerprint"], ""))
    if chosen is None:
        return None
    baseline = data.comparison.methods.get(data.comparison.baseline)
    baseline = None if baseline is chosen else baseline
    arms = [BASE, *([baseline.name] if baseline else []), chosen.name]
    sentences = _describe_domain(data, chosen, baseline), _describe_general(chosen, baseline)
    return Verdict(chosen.name, folder, *sentences, list(_advise(data, chosen)), _pick_items(data, arms))


def has_lost(effect: Effect | None) -> bool:
    """Whether the drop is significant and at least SMALL, or at least DOUBTFUL."""
    if effect is None:
        return False
    return effect.vs_base.value <= -(SMALL if effect.vs_base.high < 0 else DOUBTFUL)


def _against(effect: Effect, baseline: MethodResult | None, other: Effect | None, *, percent: bool = True) -> str:
    """ "93%, against 3% for the base and 95% for sft"."""

    def show(value: float) -> str:
        return numbers.percent(value, 0) if percent else numbers.fixed(value, 2)

    also = f" and {show(other.score.value)} for {baseline.name}" if baseline and other else ""
    return f"{show(effect.score.value)}, against {show(effect.base.value)} for the base{also}"


def _describe_domain(data: ReportData, chosen: MethodResult, baseline: MethodResult | None) -> str:
    if (effect := chosen.domain_mean) is None:
        return f"{chosen.name} could not be checked on the domain, since no rows were given."
    other, items = baseline.domain_mean if baseline else None, numbers.count(effect.score.n_items)
    metrics = {panel.like.metric for panel in data.panels if panel.kind == "domain" and panel.like}
    if metrics == {"similarity"}:
        losses = _describe_losses(data, [chosen.name, BASE, *([baseline.name] if baseline else [])])
        figures = _against(effect, baseline, other, percent=False)
        return f"On {items} test rows the similarity of {chosen.name}'s answers to the references is {figures}{losses}."
    verb = "learnt the task" if effect.vs_base.low > 0 else "shows no sure gain on the task"
    verb = "got worse at the task" if effect.vs_base.high < 0 else verb
    rows = "training rows, asked again," if list(chosen.domain) == ["recall"] else "test rows"
    if baseline and other and baseline.name in data.spec.checkpoints:  # it was learnt before
        verb = "lost some of the task" if effect.vs_baseline.high < 0 else "shows no sure loss on the task"
        rows = f"rows that {baseline.name} may have been trained on" if "heldout" in chosen.domain else rows
    return f"{chosen.name} {verb}: on {items} {rows} it scores {_against(effect, baseline, other)}."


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
    if has_lost(effect):
        verb = "lost general skill" if effect.vs_base.high < 0 else "may have lost general skill"
    elif effect.vs_base.high < 0:
        verb = "kept nearly all of its general skill"
    elif effect.within_margin:
        verb = "kept its general skill"
    elif effect.vs_base.value <= -SMALL:
        verb = "may have lost a little general skill, which so few items cannot tell"
    tested = next(iter(chosen.general)) if len(chosen.general) == 1 else f"{len(chosen.general)} benchmarks"
    figures = _against(effect, baseline, baseline.general_mean if baseline else None)
    share = effect.damage_recovered
    recovered = f", so it recovers {numbers.ratio_interval(share)} of that loss" if baseline and share.estimable else ""
    return f"It {verb}: on {numbers.count(effect.score.n_items)} items of {tested} it scores {figures}{recovered}."


def _advise(data: ReportData, chosen: MethodResult) -> Iterator[str]:
    assert data.comparison is not None and data.spec.train is not None
    methods, file = data.comparison.methods, data.spec._file or "the spec"
    repairs = data.comparison.baseline in data.spec.checkpoints
    if has_lost(chosen.general_mean):
        kept = [name for name in data.trained if name in methods and not has_lost(methods[name].general_mean)]
        if kept:
            link = data.spec.store_path.parent / "models" / f"{kept[0]}-seed{data.spec.train.seeds[0]}"
            yield f"{kept[0]} shows no loss of general skill, but was not chosen on validation; it is in {link}."
        else:
            cure = "raise max_steps and the number of general prompts" if repairs else "halve learning_rate"
            anchored = any(method.method == "lwf" for method in data.spec.train.methods.values())
            also = ", or double kl_rows and mu" if anchored else ""
            yield f"No recipe kept general skill. Next, in {file}: {cure}{also}."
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


def _was_still_learning(data: ReportData, method: str) -> bool:
    """Whether the whole training is clearly better than its earlier stops, and has room to improve."""
    stops = {
        trial.params.get("stop_after"): trial.scores[VALIDATION] for trial in data.trials if trial.method == method
    }
    last = stops.pop(1, None)
    if last is None or not stops or not last.higher_is_better:
        return False
    return max(score.value for score in stops.values()) + 0.1 <= last.value < 0.8


def _pick_items(data: ReportData, arms: list[str]) -> list[Answered]:
    """One domain item that the base failed, then general items that the baseline lost. The chosen weights' own
    scores play no part, and ties go by digest, so the items are not picked to flatter them."""
    written = [panel for panel in data.panels if panel.written and all(arm in panel.values for arm in arms)]
    items = [item for panel in written if panel.kind == "domain" for item in _read_items(data, panel, arms)][:1]
    general = [panel for panel in written if panel.kind == "general"]
    if general:
        worst = min(general, key=lambda panel: panel.values[arms[1]].mean() - panel.values[BASE].mean())
        items += _read_items(data, worst, arms)
    return items[:ANSWERS]


def _read_items(data: ReportData, panel: Panel, arms: list[str]) -> list[Answered]:
    base = panel.values[BASE][0]
    control = panel.values[arms[1]][0] if len(arms) > 2 else base
    telling = -base if panel.kind == "domain" else base - control
    order = sorted(range(len(base)), key=lambda at: (-telling[at], hashlib.md5(panel.items[at].encode()).digest()))
    samples = {
        arm: {
            sample.item: sample
            for sample in data.store.samples(data.arms[arm][0]["fingerprint"], panel.benchmark)
            if sample.prompt and sample.fingerprint == panel.evaluations[arm][0]
        }
        for arm in arms
    }
    prompts = [sample.prompt for sample in samples[BASE].values()]
    names = [panel.items[at] for at in order[:ANSWERS] if all(panel.items[at] in own for own in samples.values())]
    return [
        Answered(
            _without_template(samples[BASE][name].prompt, prompts), {arm: samples[arm][name].response for arm in arms}
        )
        for name in names
    ]


def _without_template(prompt: str, prompts: list[str]) -> str:
    """Cut the chat markup that all prompts share, up to the last line break or special token in it."""
    if len(set(prompts)) < 2:
        return prompt
    head = re.match(r".*(?:\n|\|>|\[INST\])", shared_prefix(prompts), re.DOTALL)
    tail = re.search(r"(?:<|\[/INST\]|\n).*", shared_prefix([each[::-1] for each in prompts])[::-1], re.DOTALL)
    return prompt[head.end() if head else 0 : len(prompt) - (len(tail[0]) if tail else 0)].strip() or prompt


def _one_line(text: str) -> str:
    short, left = shorten(" ".join(clean(text).split()), SHOWN)
    return f"{short} …" if left else short or "(nothing)"
