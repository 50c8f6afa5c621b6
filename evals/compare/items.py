"""Load several models' scores on the same items from the store as arrays, if they are comparable.

`read` takes arms (one model each, with one or more runs). It returns a `Panel` per benchmark and notes on what was left
out and why. All comparisons build on it: `refinery compare` (evals/compare/pairs.py), reports
(evals/compare/forgetting.py) and continual stages (evals/measures/stages.py).
"""

import hashlib
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from statistics import fmean
from typing import NamedTuple

import numpy as np

from evals.compare.comparable import alike, counting, grouped, judge
from evals.harness.parts import MEAN_ITEMS, STAGED, whole
from evals.skills import EVERYDAY, OPENING_DECIDES, SKILLS, find_untestable, is_near_floor
from refinery.errors import UserError
from refinery.models.replies import without_thinking
from refinery.records import Score
from refinery.store.store import ELSEWHERE, Row, Store

BASE = "base"
"""The name of the base model's arm; no method may have it."""

MOVEMENT = "movement"
"""Name prefix (before the "/") of the scores from evals/measures/movement.py."""
MOVED_BY = "forward_kl"
"""The measure of movement that is compared: nats per token, lower is closer to the base."""

ANSWERS = "answers"
"""Name prefix (before the "/") of the scores from evals/harness/answer_form.py."""
UNFINISHED = "unfinished"
"""Among those, the share of worked answers that reached the token limit and failed. As a sample, a truncated answer
whose result was still to come."""
WORDY = "wordy"
"""As a sample, any other truncated answer that more tokens might have let pass."""

COSINE = "similarity"
"""The metric that lies between 0 and 1 and is no share."""

NO_ITEMS = "has no per-item scores"

REFUSALS = ("refusals", "refusals_judged")
"""Benchmarks whose safe and unsafe sides are reported separately."""

FEWEST_PARTS = 8
"""A benchmark's parts (tasks of a group) count as clusters only if there are at least this many; fewer were chosen
rather than sampled."""

UNGRADED = "ungraded"
"""The metric that is 1 where a judge gave no grade, so that the item has none of the others (benchmarks/_judged.py)."""
MOST_UNGRADED = 0.1
"""Ungraded items are dropped on all sides, up to this share; beyond it the rest no longer represents the benchmark."""


@dataclass(frozen=True)
class Run:
    """One checkpoint."""

    store: Store
    checkpoint: str
    seed: Hashable = None
    """Pairs the runs of two arms. A run without a seed (the base, an import) is paired with every run."""


@dataclass(frozen=True)
class Arm:
    name: str
    runs: list[Run]
    repairs: Arm | None = None
    """The tuned model that it was trained from, against which its task is judged."""


def arm(store: Store, name: str, rows: Iterable[Row]) -> Arm:
    """An arm from its rows of the table `checkpoints`."""
    return Arm(name, [Run(store, row["fingerprint"], seed_of(row)) for row in rows])


def seed_of(row: Row) -> Hashable:
    """The seed by which runs are paired. Externally trained weights use their index in the spec's list instead."""
    if row["role"] == "base" or (row["role"] == "imported" and not row["params"].get("seeded")):
        return None
    return (ELSEWHERE, row["seed"]) if row["method"] == ELSEWHERE else row["seed"]


@lru_cache(maxsize=64)
def clusters(items: tuple[str, ...], parts: bool = False) -> list[str] | None:
    """Return each item's cluster, or None if items are not clustered. The cluster is the id up to its last "/" (an mmlu
    subject, a document with several questions). `parts`: the id up to its first "/" names a part of the benchmark."""
    labels = [item.rpartition("/")[0] or item for item in items]
    if parts and len({item.partition("/")[0] for item in items}) < FEWEST_PARTS:
        labels = [label if "/" in label else item for label, item in zip(labels, items, strict=True)]
    return labels if len(set(labels)) < len(items) else None


@dataclass(frozen=True, slots=True)
class Prefixes:
    """All that was asked of a staged skill. Each arm has answered the first so many of `items`."""

    items: tuple[str, ...]
    values: Mapping[str, np.ndarray]


@dataclass(frozen=True, slots=True)
class Panel:
    """Per-item scores on one benchmark, for every comparable arm."""

    benchmark: str
    kind: str
    """domain, general, movement or other."""
    items: tuple[str, ...]
    values: dict[str, np.ndarray]
    """Arm to (runs, items). The base is one greedy run."""
    runs: str = ""
    """Identifies the training runs: panels of one store share them, panels of different stores do not."""
    chance: float | None = None
    """The score of guessing; None where it is not known."""
    like: Score | None = None
    """The first arm's score, whose settings all arms match; None for arrays that are not from a store."""
    seeds: Mapping[str, Sequence[Hashable]] = field(default_factory=dict)
    """Maps an arm to the seed of each of its rows; the default is 0, 1, 2 and so on."""
    evaluations: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Arm to the fingerprint of the evaluation that each of its rows is from."""
    refused: Mapping[str, str] = field(default_factory=dict)
    """Maps each excluded arm to the reason."""
    warnings: Sequence[str] = ()
    """Caveats on the comparison."""
    targets: Sequence[str] = ()
    """Of a domain benchmark: each item's reference."""
    wrong_answers: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Of the everyday questions: those of each arm's first run, in the order of the items."""
    prefixes: Prefixes | None = None
    """Of a staged skill, whose `values` hold only the items that all arms share; see `align_items`."""
    cut_items: Mapping[str, Sequence[Mapping[str, set[str]]]] = field(default_factory=dict)
    """Of a general benchmark, for each arm and run: the items that are marked cut, UNFINISHED and WORDY."""
    unfinished: Mapping[str, Score] = field(default_factory=dict)
    """Of a domain benchmark of worked answers: the score UNFINISHED of each arm's first run, if it is known."""
    cut_shares: Mapping[str, float] = field(default_factory=dict)
    """For each arm, the share of its answers that the token limit ended, if it is known."""

    def count_shared(self, arms: Iterable[str]) -> int:
        """Count the items that all of these arms were asked; an arm without scores is ignored."""
        values = self.prefixes.values if self.prefixes else self.values
        return min((values[arm].shape[1] for arm in arms if arm in values), default=len(self.items))

    def take_first(self, count: int) -> Panel:
        """Return a staged skill's first items, with the arms that were asked them; any other panel as it is."""
        if self.prefixes is None:
            return self
        values = {arm: self.prefixes.values[arm][:, :count] for arm in self.values if self.count_shared([arm]) >= count}
        failed = {arm: int((scores[0] == 0).sum()) for arm, scores in values.items()}
        wrong = {arm: answers[: failed[arm]] for arm, answers in self.wrong_answers.items() if arm in values}
        return replace(self, items=self.prefixes.items[:count], values=values, wrong_answers=wrong, prefixes=None)

    @property
    def is_cosine(self) -> bool:
        return self.like is not None and self.like.metric == COSINE

    @property
    def in_parts(self) -> bool:
        """Whether the items come from several parts. Movement always counts, as its prompts span several benchmarks."""
        return is_movement(self.benchmark) or bool(self.like and self.like.settings.get("parts"))

    @property
    def written(self) -> bool:
        """Whether answers were generated (so they have a length limit) rather than ranked by likelihood."""
        return self.like is not None and self.like.settings.get("max_tokens") is not None

    @property
    def higher_is_better(self) -> bool:
        return self.like is None or self.like.higher_is_better

    @property
    def clusters(self) -> list[str] | None:
        return clusters(self.items, self.in_parts)

    def seeds_of(self, name: str) -> list[Hashable]:
        return list(self.seeds.get(name, [None] if name == BASE else range(len(self.values[name]))))

    def trained(self, names: Sequence[str]) -> list[str]:
        """Return the arms whose rows have seeds. Any other arm has one row, which is paired with every seed."""
        return [name for name in names if name in self.values and self.seeds_of(name) != [None]]

    def shared(self, names: Sequence[str]) -> list[list[int]]:
        """For each arm, the rows of the seeds that all these arms have, in one order of seeds."""
        own = [self.seeds_of(name) for name in names]
        return [[seeds.index(s) for s in own[0] if all(s in each for each in own)] for seeds in own]


@dataclass(frozen=True, slots=True)
class Panels:
    found: list[Panel]
    notes: list[str]
    """What had to be left out, and why."""
    refused: Mapping[str, str] = field(default_factory=dict)
    """Maps each benchmark that cannot be compared at all to the reason."""
    kinds: Mapping[str, str] = field(default_factory=dict)
    """The benchmarks that were to be compared, each with its kind."""
    untestable: Mapping[str, float] = field(default_factory=dict)
    """The skills of the suite that the base alone was asked, each with its score; they are not among `kinds`."""
    beside: Sequence[Panel] = ()
    """Those that `rising` took out of `found`."""
    cut_at: Mapping[str, int] = field(default_factory=dict)
    """The token limit of each untestable skill on which it has ended most of the base's answers."""

    def rising(self) -> Panels:
        """Set aside what belongs to no mean: benchmarks where lower is better, and those of neither kind."""
        found, beside = [], []
        for panel in self.found:
            if panel.higher_is_better and panel.kind in ("domain", "general"):
                found.append(panel)
            else:
                beside.append(panel)
        return replace(self, found=found, beside=beside)


def align_items(panels: Sequence[Panel], arms: Sequence[str]) -> list[Panel]:
    """Return the panels on all the items that these arms share. A mean of several benchmarks leaves out the last
    stage: its skills were picked for their low scores, so their further items would bias the mean upwards."""
    groups = group_by_benchmark(panels)
    counts = {name: min(panel.count_shared(arms) for panel in own) for name, own in groups.items()}
    if len(groups) > 1:
        counts = {name: min(count, MEAN_ITEMS) for name, count in counts.items()}
    return [panel.take_first(counts[panel.benchmark]) for panel in panels]


def group_by_benchmark(panels: Sequence[Panel]) -> dict[str, list[Panel]]:
    """A benchmark has one panel for each store."""
    return {panel.benchmark: [each for each in panels if each.benchmark == panel.benchmark] for panel in panels}


def apart(panels: Sequence[Panel]) -> dict[str, list[Panel]]:
    """Split panels into ranked and generated ones, if both exist: generation can degrade while ranking does not."""
    found = {"ranked": [p for p in panels if not p.written], "written": [p for p in panels if p.written]}
    return found if all(found.values()) else {}


def of_refusals(panels: Sequence[Panel]) -> dict[str, list[Panel]]:
    """Split the panels of evals/benchmarks/refusals.py by side: "safe" prompts, which should be answered, and "unsafe"
    ones, which should be refused."""
    found: dict[str, list[Panel]] = {}
    for panel in panels:
        for side in ("safe", "unsafe") if panel.benchmark in REFUSALS else ():
            own = [item.startswith(f"{panel.benchmark}_{side}/") for item in panel.items]
            if any(own):
                items = tuple(item for item, kept in zip(panel.items, own, strict=True) if kept)
                values = {arm: scores[:, own] for arm, scores in panel.values.items()}
                found.setdefault(side, []).append(replace(panel, items=items, values=values))
    return found


def is_movement(benchmark: str) -> bool:
    return benchmark.startswith(f"{MOVEMENT}/")


def read(
    arms: Sequence[Arm],
    kinds: Mapping[str, str],
    accept: Collection[str] = (),
    *,
    others: bool = False,
    scores: Scores | None = None,
) -> Panels:
    """Return a panel per benchmark in `kinds` (benchmark to domain or general); with `others`, for all other scored
    benchmarks too.

    The first arm's selected evaluation (evals/compare/comparable.py) sets the reference settings. If any run of an arm
    used other settings or items, the arm is left out of that benchmark with a reason. `accept`: settings that may
    differ. `scores`: from `scores_of`, to read other metrics than the primary ones.
    """
    names = [arm.name for arm in arms]
    if twice := [name for name in names if names.count(name) > 1]:
        raise UserError(f"two models are called {twice[0]}, and nothing tells them apart")
    scores = scores or scores_of(arms)
    of_base = _read_base_scores(arms[0], kinds)
    untestable = find_untestable({s.benchmark: s.value for s in of_base if kinds.get(s.benchmark) == "general"})
    kinds = {name: kind for name, kind in kinds.items() if name not in untestable}
    known = {name for each in scores.values() for name in each if name == whole(name) and name not in untestable}
    beside = {name: MOVEMENT if is_movement(name) else "other" for name in sorted(known - set(kinds)) if others}
    found: list[Panel] = []
    notes: list[str] = []
    refused: dict[str, str] = {}
    for benchmark, kind in {**kinds, **beside}.items():
        try:
            if benchmark not in known:
                raise UserError(f"neither {' nor '.join(names)} has a score on it")
            panel = _panel(benchmark, kind, arms, scores, accept)
        except UserError as error:
            refused[benchmark] = str(error)
            notes.append(f"{benchmark} left out: {error}")
            continue
        found.append(panel)
        notes += [f"{name}: {benchmark} left out: {why}" for name, why in panel.refused.items()]
    notes += grouped((panel.benchmark, words) for panel in found for words in panel.warnings)
    return Panels(found, notes, refused, kinds, untestable, cut_at=_find_cutting_limits(of_base, untestable))


def _read_base_scores(first: Arm, kinds: Mapping[str, str]) -> list[Score]:
    """Go by the base of the first arm's store, also where two other models are compared."""
    if not first.runs or not any(kinds.get(name) == "general" for name in SKILLS):
        return []
    store, checkpoint = first.runs[0].store, first.runs[0].checkpoint
    bases = [row["fingerprint"] for row in store.checkpoints() if row["role"] == "base"]
    return store.scores(checkpoint if checkpoint in bases else bases[-1]) if bases else []


def _find_cutting_limits(scores: Sequence[Score], untestable: Mapping[str, float]) -> dict[str, int]:
    cuts = {score.benchmark: score for score in scores if score.metric == "cut"}
    names = [name for name, score in untestable.items() if is_near_floor(score) and name not in OPENING_DECIDES]
    low = {name: cuts.get(f"{ANSWERS}/{name}") for name in names}
    return {name: cut.settings.get("max_tokens") or 0 for name, cut in low.items() if cut and cut.value > 0.5}


Scores = Mapping[Run, Mapping[str, list[Score]]]
"""Run to benchmark to its scores, oldest first: one for each set of settings it was measured under."""


def scores_of(arms: Sequence[Arm], *, all_metrics: bool = False) -> Scores:
    """Load the primary metrics. A task that a spec names by file is listed under that file, whichever tool ran it."""
    wanted = dict.fromkeys(run for arm in arms for run in arm.runs)
    scores = {store: store.scores() for store in dict.fromkeys(run.store for run in wanted)}
    called = {s.settings["called"]: s.benchmark for each in scores.values() for s in each if "called" in s.settings}
    found: dict[tuple[Store, str], dict[str, list[Score]]] = {}
    for store, each in scores.items():
        for score in each:
            main = MOVED_BY if is_movement(score.benchmark) else score.settings.get("primary_metric", score.metric)
            if score.metric == main or all_metrics:
                name = called.get(score.benchmark, score.benchmark)
                found.setdefault((store, score.checkpoint), {}).setdefault(name, []).append(score)
    return {run: found.get((run.store, run.checkpoint), {}) for run in wanted}


def _panel(benchmark: str, kind: str, arms: Sequence[Arm], scores: Scores, accept: Collection[str]) -> Panel:
    """Build a benchmark's panel. Raises UserError if the first arm has nothing to compare with."""
    own = {run: scores[run].get(benchmark, []) for arm in arms for run in arm.runs}
    if still := _unmoved(benchmark, arms, own):
        found = _panel(benchmark, kind, [arm for arm in arms if arm is not still], scores, accept)
        zeros = np.zeros((len(still.runs), len(found.items)))
        seeds = {**found.seeds, still.name: [run.seed for run in still.runs]}
        return replace(found, values={**found.values, still.name: zeros}, seeds=seeds)
    first = arms[0]
    like, older = counting(own[first.runs[0]], [own[run] for arm in arms[1:] for run in arm.runs])
    if like is None:
        raise UserError(f"{first.name} has no score on it")
    measured = {run: alike(found, like) for run, found in own.items() if found}
    answered = _answered(measured)
    reference = answered.get(first.runs[0])
    if reference is None:
        raise UserError(f"{first.name} {NO_ITEMS}")
    warnings = dict.fromkeys([older] if older else [])
    values: dict[str, np.ndarray] = {}
    refused: dict[str, str] = {}

    def row(arm: Arm, run: Run) -> np.ndarray:
        """Return a run's per-item scores. Raises UserError if it is not comparable with the first arm's."""
        if run not in answered:
            raise UserError(f"{arm.name} {NO_ITEMS if run in measured else 'has no score on it'}")
        score, mine = measured[run], answered[run]
        if _are_prefixes(score, like):
            mine = reference._replace(values=mine.values)
        if mine.items != reference.items:
            mine = _by_prompt((run, score), (first.runs[0], like)) or mine
        same = (mine.items, mine.targets) == (reference.items, reference.targets)
        verbatim = score.fingerprint == like.fingerprint or (
            same and _same_prompts((run, score), (first.runs[0], like))
        )
        verdict = judge(score, like, same and verbatim, same).without(accept)
        if verdict.refused:
            raise UserError(f"not comparable: {arm.name} has {verdict.words} ({first.name})")
        if mine.items != reference.items:
            raise UserError(
                f"{arm.name} was evaluated on other items: {_apart(measured[run], run, like, first.runs[0])}"
            )
        warnings.update(dict.fromkeys(verdict.warnings.values()))
        return mine.values

    for arm in arms:
        try:
            if not arm.runs:
                raise UserError(f"{arm.name} has no finished checkpoint")
            runs = [row(arm, run) for run in arm.runs]
            values[arm.name] = np.stack([each[: min(map(len, runs))] for each in runs])
        except UserError as error:
            if arm is first:
                raise
            refused[arm.name] = str(error)
    items, prefixes = _items(first.runs[0], like), None
    if like.settings.get(STAGED):
        prefixes = Prefixes(items, {name: each[:, : len(items)] for name, each in values.items()})
        items = items[: min(each.shape[1] for each in values.values())]
        values = {name: each[:, : len(items)] for name, each in values.items()}
    items, left = _graded(values, items, refused)
    references = _rows(first.runs[0], like, "item, target") if kind == "domain" else []
    targets = {row["item"]: row["target"].strip() for row in references}
    spoken = [arm for arm in arms if arm.name in values and benchmark == EVERYDAY]
    is_limited = kind == "general" and like.settings.get("max_tokens")
    limited = [arm for arm in arms if arm.name in values and is_limited]
    compared = [arm for arm in arms if arm.name in values]
    unfinished = _read_answer_scores(compared, measured, UNFINISHED) if kind == "domain" else {}
    cuts = _read_answer_scores(compared, measured, "cut")
    return Panel(
        benchmark,
        kind,
        items,
        values,
        chance=like.settings.get("chance"),
        like=like,
        seeds={arm.name: [run.seed for run in arm.runs] for arm in arms if arm.name in values},
        evaluations={arm.name: [measured[r].fingerprint for r in arm.runs] for arm in arms if arm.name in values},
        refused=refused,
        warnings=[*warnings, *left],
        targets=[targets[item] for item in items] if targets else (),
        wrong_answers={arm.name: _wrong_answers(arm.runs[0], measured[arm.runs[0]]) for arm in spoken},
        prefixes=prefixes,
        cut_items={arm.name: [read_cut_items(run, measured[run]) for run in arm.runs] for arm in limited},
        unfinished={name: scores[0] for name, scores in unfinished.items()},
        cut_shares={name: fmean(score.value for score in scores) for name, scores in cuts.items()},
    )


def _are_prefixes(*scores: Score) -> bool:
    """Whether the scores are on the first items of one list, however many each has."""
    return all(each.settings.get(STAGED) and each.settings["task"] == scores[0].settings["task"] for each in scores)


def _wrong_answers(run: Run, score: Score) -> list[str]:
    return [
        without_thinking(row["response"]).strip() for row in _rows(run, score, "response, value") if not row["value"]
    ]


def read_cut_items(run: Run, score: Score) -> dict[str, set[str]]:
    """Return the items of this evaluation that are marked cut, UNFINISHED and WORDY."""
    marks: dict[str, set[str]] = {"cut": set(), UNFINISHED: set(), WORDY: set()}
    sql = """SELECT metric, item FROM samples WHERE checkpoint = ? AND benchmark = ? AND fingerprint = ?
             AND value = 1 AND list_contains(?::VARCHAR[], metric)"""
    for row in run.store.query(sql, [score.checkpoint, f"{ANSWERS}/{score.benchmark}", score.fingerprint, list(marks)]):
        marks[row["metric"]].add(row["item"])
    return marks


def _read_answer_scores(arms: Sequence[Arm], measured: Mapping[Run, Score], metric: str) -> dict[str, list[Score]]:
    """Return a measure of the answers' form for each run, of the arms whose runs all have it."""
    stored = {
        (store, score.checkpoint, score.fingerprint): score
        for store, benchmark in {(run.store, score.benchmark) for run, score in measured.items()}
        for score in store.scores(benchmark=f"{ANSWERS}/{benchmark}")
        if score.metric == metric
    }
    by_arm = {}
    for arm in arms:
        keys = [(run.store, run.checkpoint, measured[run].fingerprint) for run in arm.runs]
        if all(key in stored for key in keys):
            by_arm[arm.name] = [stored[key] for key in keys]
    return by_arm


def _unmoved(benchmark: str, arms: Sequence[Arm], own: Mapping[Run, Sequence[Score]]) -> Arm | None:
    """For a movement benchmark, return the arm that the others moved from; its movement is 0."""
    for arm in arms if is_movement(benchmark) else ():
        bases = {score.settings.get("base") for run, scores in own.items() if run not in arm.runs for score in scores}
        if bases and bases == {run.checkpoint for run in arm.runs}:
            return arm
    return None


def _graded(
    values: dict[str, np.ndarray], items: tuple[str, ...], refused: dict[str, str]
) -> tuple[tuple[str, ...], list[str]]:
    """Return the items graded in every arm, and notes. Removes the other items from `values`, and arms with too few
    grades."""
    first = next(iter(values))

    def missing(names: Iterable[str]) -> np.ndarray:
        return np.any([np.isnan(values[name]).any(0) for name in names], axis=0)

    most = MOST_UNGRADED * len(items)
    while missing(values).sum() > most:
        worst = max((name for name in values if name != first), key=lambda name: missing([name]).sum(), default=first)
        worst = first if missing([first]).sum() > most else worst
        why = f"the judge gave {worst} no grade on {missing([worst]).sum()} of {len(items)} items"
        if worst == first:
            raise UserError(why)
        refused[worst] = why
        del values[worst]
    known = ~missing(values)
    if known.all():
        return items, []
    for name, each in values.items():
        values[name] = each[:, known]
    left = f"{(~known).sum()} of {len(items)} items left out: the judge gave no grade to one model or another"
    return tuple(item for item, keep in zip(items, known, strict=True) if keep), [left]


class _Answered(NamedTuple):
    """One run's values, in the order of the items' ids; NaN where a judge gave no grade."""

    items: str
    """Digest of the ids: equal where the questions are."""
    targets: str
    values: np.ndarray


OF_ITEMS = "benchmark = $1 AND (metric = $2 OR metric = $3 AND value >= 1) AND fingerprint = $4"


def _answered(measured: Mapping[Run, Score]) -> dict[Run, _Answered]:
    """Load each run's values. The database sorts them, which avoids a Python object for each of perhaps half a million
    items."""
    sql = f"""SELECT checkpoint, md5(string_agg(item, chr(10) ORDER BY item)) AS items,
                     md5(string_agg(target, chr(10) ORDER BY item)) AS targets,
                     list(CASE metric WHEN $2 THEN value END ORDER BY item) AS found
              FROM samples WHERE {OF_ITEMS} AND list_contains($5::VARCHAR[], checkpoint) GROUP BY checkpoint"""
    together: dict[tuple[Store, str, str, str], dict[str, list[Run]]] = {}
    for run, score in measured.items():
        key = run.store, score.benchmark, score.metric, score.fingerprint
        together.setdefault(key, {}).setdefault(run.checkpoint, []).append(run)
    found: dict[Run, _Answered] = {}
    for (store, benchmark, metric, fingerprint), runs in together.items():
        for row in store.query(sql, [benchmark, metric, UNGRADED, fingerprint, list(runs)]):
            values = np.array(row["found"], dtype=float)
            found |= {run: _Answered(row["items"], row["targets"], values) for run in runs[row["checkpoint"]]}
    return found


def _rows(run: Run, score: Score, columns: str, order: str = "item") -> list[Row]:
    """The items behind a score, ungraded ones included."""
    sql = f"SELECT {columns} FROM samples WHERE {OF_ITEMS} AND checkpoint = $5 ORDER BY {order}"
    return run.store.query(sql, [score.benchmark, score.metric, UNGRADED, score.fingerprint, score.checkpoint])


def _items(run: Run, score: Score) -> tuple[str, ...]:
    return tuple(row["item"] for row in _rows(run, score, "item"))


def _same_prompts(one: tuple[Run, Score], other: tuple[Run, Score]) -> bool:
    """Whether two runs with equal items were asked the same prompts."""
    first, second = (_rows(*each, "prompt") for each in (one, other))
    return first == second


def _by_prompt(one: tuple[Run, Score], other: tuple[Run, Score]) -> _Answered | None:
    """Return the answers of `one` under the item ids of `other`, if the prompts are identical. Ids can differ because
    the first release derived them from prompts, and other tools' data may have extra columns."""
    columns = "item, prompt, target, CASE metric WHEN $2 THEN value END AS value"
    mine, theirs = (_rows(*each, columns, "prompt, target, item") for each in (one, other))
    if not theirs or [row["prompt"] for row in mine] != [row["prompt"] for row in theirs] or not theirs[0]["prompt"]:
        return None
    both = sorted(zip(mine, theirs, strict=True), key=lambda pair: pair[1]["item"])
    items, targets = [row["item"] for _, row in both], [row["target"] for row, _ in both]
    return _Answered(_digest(items), _digest(targets), np.array([row["value"] for row, _ in both], dtype=float))


def _digest(texts: Sequence[str]) -> str:
    """The digest that the SQL in `_answered` makes of the same texts."""
    return hashlib.md5("\n".join(texts).encode()).hexdigest()


def _apart(score: Score, run: Run, like: Score, reference: Run) -> str:
    mine, other = set(_items(run, score)), set(_items(reference, like))
    return f"{len(mine & other)} of {len(other)} questions are the same, {len(mine - other)} are others"
