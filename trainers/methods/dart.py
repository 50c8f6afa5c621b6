"""A mapper, trained by RL, that adapts demonstrations to the model that will learn from them (DART, arXiv:2605.26924).
It sees the question and a demonstration, and writes a version that the target is more likely to generate.

We have no access to the paper's reward, prompts and settings. The reward (equations in trainers/rl/reward_dart.py) and
the prompt are ours, based on its abstract; GRPO is as in trainers/rl/trainer.py.

    dart_public    what the abstract names: alignment with the target, and penalties for cheating
    dart_robust    half alignment, half learnability (RLT, arXiv:2506.08388), and all penalties

It goes under `rewriters:`, and steps that name its model run after it is trained. To make the data, use rewrite with
samples, check_answer with a fallback and select by likelihood; then train with sft. Watch reward/gate in the first
steps: if the untrained mapper rarely keeps the answer, there is little to learn from. After training towards the
target's own wording, a text's likelihood does not measure its quality: audit the output.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from pydantic import Field

from refinery.errors import UserError
from refinery.ops import _rewrite_presets
from refinery.params import Template, auto
from trainers.job import Run
from trainers.rl import penalties as texts
from trainers.rl import reward_dart as dart
from trainers.rl import rewriter as rewriting
from trainers.rl.params import RewriterParams, plan
from trainers.rl.rewriter import REWRITES, prepare, right, subjects
from trainers.setup import Conditions, Setup

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

__all__ = ["REWRITES", "Params", "build", "plan", "prepare"]

VERSION = 2
TEACHER = "the model before training"

SCALED = 512
"""Maximum rows whose original demonstrations set the scale of the alignment."""
OWN, ENOUGH = 256, 20
"""Maximum rows that the target answers itself, and minimum correct answers needed for the `easy` bound."""


class Params(RewriterParams):
    preset: Literal["dart_public", "dart_robust"] = "dart_public"
    """Reward weights; parameters given explicitly override them."""
    prompt: Template = _rewrite_presets.DART
    batch_size: int = Field(64, ge=1)
    max_steps: int | None = Field(200, ge=1)
    max_length: int = Field(4096, ge=8)
    max_completion_length: int = Field(2048, ge=1)
    epsilon_high: float | None = Field(0.28, gt=0)
    beta: float = Field(0.001, ge=0)
    alignment_weight: float = Field(0.5, ge=0)
    """w_A: the reward's weight of alignment with the target model. Below 1, a right rewrite earns more than a wrong
    one, however unlikely the model finds it."""
    learnability_weight: float = Field(0.0, ge=0)
    """w_L. Like leak_cost, it applies only if `check` finds a short answer in the rewrite and the reference."""
    leak_cost: float = auto(1.0, ge=0)
    """Penalty if the final answer appears in the first `leak_share` of the text, or after fewer than `min_reasoning`
    tokens. The answer is what `check` reads in the reference (its last number, last word, letter or box). Rows without
    such a short answer, or whose question already contains it, get no penalty. The manifest counts the former
    (rows_without_short_answer). If no row has a short answer, training is refused unless this and learnability_weight
    are 0. auto: 1 if the references show reasoning steps, else 0."""
    leak_share: float = Field(0.2, ge=0, lt=1)
    """The opening share of the text in which the final answer counts as leaked."""
    min_reasoning: int = Field(16, ge=0)
    """Tokens that must come before the final answer, or it counts as leaked."""
    length_cost: float = auto(0.5, ge=0)
    """Penalty for a length outside 0.4 to 1.6 times the original's; the full cost applies at 0.2 and 2.5 times.
    auto: 0.5 if the references show reasoning steps, else 0."""
    repetition_cost: float = Field(0.5, ge=0)
    """Penalty if more than a tenth of the 4-grams are repeated; the full cost applies at four tenths."""
    copy_cost: float = Field(0.0, ge=0)
    """Penalty for ROUGE-L with the original above 0.9. Copying is harmless: its alignment is 0."""
    meta_cost: float = Field(0.5, ge=0)
    """Penalty for a phrase from `banned` that is in neither the question nor the reference."""
    skip_cost: float = Field(0.0, ge=0)
    """Penalty if fewer than half of the original's numbers remain."""
    easy_cost: float = Field(0.0, ge=0)
    """Penalty if the rewrite is likelier than 95% of the target's own correct answers. Needs 20 correct answers among
    256 rows; otherwise the penalty is off, and the manifest records that (easy_bound)."""
    banned: tuple[str, ...] = _rewrite_presets.DART_BANNED

    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {
        "dart_public": {},
        "dart_robust": {
            "alignment_weight": 0.5,
            "learnability_weight": 0.5,
            **{f"{name}_cost": 0.5 for name in ("leak", "length", "repetition", "copy", "meta", "skip", "easy")},
        },
    }

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        chosen = super().choose_auto(rows)
        if rows.are_short or not (rows.is_worked_out or rows.reasons):  # no reasoning precedes them, or sets a length
            return chosen | {"leak_cost": 0.0, "length_cost": 0.0}
        return chosen | {"leak_cost": 1.0, "length_cost": 0.5}

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        if (setup := super().set_up(conditions)).refusal:
            return setup
        steps = cls.outline_rewriting(conditions, "dart")
        steps["likeliest"] = {"op": "select", "by": "likelihood", "model": "self"}
        reason = "DART: a mapper learns by RL to write right answers that the model finds likely."
        setup = replace(setup, steps=steps, reason=reason)
        return setup.warn({"its paper's reward is not public, so this one is built from the abstract": True})


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    return rewriting.build(run, _Judge)


class _Judge:
    """The reward of trainers/rl/reward_dart.py for groups of rollouts."""

    def __init__(self, run: Run, target: Any):
        self.run, self.target, self.params = run, target, run.job.params
        self.subjects = subjects(run, target)
        p = self.params
        costs = {name: getattr(p, f"{name}_cost") for name in dart.PENALTIES if getattr(p, f"{name}_cost")}
        self.weights = dart.Weights(p.alignment_weight, p.learnability_weight, costs)
        self._count_answers()
        self.originals: dict[int, float | None] = {}
        self.scale: float | None = None
        self.bound: float | None = None

    def _count_answers(self) -> None:
        """Count rows without a short answer. Raises UserError if no row has one and a reward term needs it."""
        p = self.params
        blind = sum(texts.final_places(p.check, subject.reference, "") is None for subject in self.subjects)
        if blind == len(self.subjects) and (p.leak_cost or p.learnability_weight):
            raise UserError(
                f"{self.run.job.name}: check {p.check} reads no short answer in any reference, so that no leak can be "
                "seen; let `of` be a column with the bare answer, or set leak_cost: 0 and learnability_weight: 0"
            )
        if blind:
            self.run.notes["rows_without_short_answer"] = blind

    def __call__(self, groups: Sequence[Any]) -> Any:
        from trainers.rl.trainer import Judgement

        self._look_around()
        flat = [(g.place, text, whole) for g in groups for text, whole in zip(g.texts, g.whole, strict=True)]
        of = [self.subjects[place] for place, _, _ in flat]
        check = self.params.check
        gates = [right(check, text, whole, s.reference) for (_, text, whole), s in zip(flat, of, strict=True)]
        words = [self.target.words(text) for _, text, _ in flat]
        likely = self.target.mean_log_probs([(s.question, ids) for s, ids in zip(of, words, strict=True)])
        originals = self._originals([group.place for group in groups])
        learnt = self._learnabilities([text for _, text, _ in flat], of, gates)
        made = Judgement([], {name: [] for name in ("gate", "alignment", "learnability", *self.weights.costs)})
        rewards: list[float | None] = []
        assert self.scale is not None
        for i, (place, text, _) in enumerate(flat):
            penalties = self._penalties(text, words[i], likely[i], of[i])
            for name, value in penalties.items():
                made.told[name].append(value)
            gate, own, original = gates[i], likely[i], originals[place]
            if gate is None or (gate and (own is None or original is None)):
                rewards.append(None)
                continue
            made.told["gate"].append(float(gate))
            gain = 0.0
            if gate:
                gain = dart.alignment(own, original, self.scale)  # type: ignore[arg-type]
                made.told["alignment"].append(gain)
                made.told["learnability"] += [learnt[i]] if i in learnt else []
            rewards.append(dart.reward(gate, gain, learnt.get(i, 0.0), penalties, self.weights))
        size = self.params.num_generations
        made.rewards = [rewards[start : start + size] for start in range(0, len(rewards), size)]
        return made

    def _originals(self, places: Sequence[int]) -> dict[int, float | None]:
        """Return the cached ℓ(y|x) by row, computing it for new rows."""
        new = [place for place in dict.fromkeys(places) if place not in self.originals]
        pairs = [(self.subjects[place].question, self.subjects[place].original) for place in new]
        self.originals |= dict(zip(new, self.target.mean_log_probs(pairs), strict=True))
        return self.originals

    def _look_around(self) -> None:
        """Compute once: the scale of ℓ over the training rows, and the likelihood of the target's correct answers."""
        if self.scale is not None:
            return
        p = self.params
        rows = list(dict.fromkeys(self.run.places))
        known = self._originals(rows[:SCALED])
        self.scale = dart.robust_scale([value for place in rows[:SCALED] if (value := known[place]) is not None])
        if p.easy_cost:
            some = [self.subjects[place] for place in rows[:OWN]]
            limit = self.run.notes["rollout_limit"]
            said = self.target.says([s.question for s in some], limit, self.run.job.seed)
            good = [
                (s.question, self.target.words(text))
                for s, text in zip(some, said, strict=True)
                if right(p.check, text, True, s.reference)
            ]
            values = [value for value in self.target.mean_log_probs(good) if value is not None]
            self.bound = dart.percentile(values, 0.95) if len(values) >= ENOUGH else None
            self.run.notes["easy_bound"] = self.bound
        self.run.notes["alignment_scale"] = self.scale

    def _learnabilities(
        self, written: Sequence[str], of: Sequence[Any], gates: Sequence[bool | None]
    ) -> dict[int, float]:
        """Return L, by index into `written`, of the rewrites that pass the gate and contain the answer literally."""
        if not self.weights.learnability:
            return {}
        check = self.params.check
        asked, pairs = [], []
        for i, (text, subject, gate) in enumerate(zip(written, of, gates, strict=True)):
            spans = texts.final_places(check, subject.reference, text) if gate else None
            if not spans:
                continue
            start, end = spans[-1]
            reasoning = text[:start].rstrip()
            told, bare = text[len(reasoning) : end], text[start:end]
            after = (subject.question + self.target.words(reasoning), self.target.words(told))
            asked.append(i)
            pairs += [after, (subject.question, self.target.words(bare))]
        values = self.target.mean_log_probs(pairs)
        found = {}
        for number, i in enumerate(asked):
            after, before = values[2 * number], values[2 * number + 1]
            if after is not None and before is not None:
                found[i] = dart.learnability(after, before)
        return found

    def _penalties(self, text: str, words: list[int], likely: float | None, subject: Any) -> dict[str, float]:
        """Return, by name, the penalties that have a nonzero cost and apply to the row."""
        p = self.params
        given = f"{subject.example.question}\n{subject.example.answer}"
        found: dict[str, float] = {}
        for name in self.weights.costs:
            match name:
                case "leak":
                    spans = texts.answer_places(p.check, subject.reference, text, subject.example.question)
                    if spans is not None:
                        before = len(self.target.words(text[: spans[0][0]])) if spans else len(words)
                        found[name] = texts.leak(before, len(words), p.leak_share, p.min_reasoning) if spans else 0.0
                case "length":
                    found[name] = texts.length_ratio(len(words), len(subject.original), (0.4, 1.6), (0.2, 2.5))
                case "repetition":
                    found[name] = texts.repetition(words)
                case "copy":
                    found[name] = texts.copied(text, subject.example.response)
                case "meta":
                    found[name] = texts.mentions(text, p.banned, given)
                case "skip":
                    found[name] = texts.skipped(text, subject.example.response)
                case "easy":
                    found[name] = 0.0 if likely is None else dart.easy(likely, self.bound)
        return found
