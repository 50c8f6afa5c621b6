"""A rewriter, trained by RL with a gate on the answer, whose texts are diverse and close to the target's own
distribution ("Patch the Distribution Mismatch", arXiv:2602.11220).

It sees the question and the expert's solution. The reward is the released code's, computed on entire groups (equations
and fixes in trainers/rl/reward_agent.py); GRPO with LoRA is as released. It goes under `rewriters:`. The paper's data
are its greedy rewrites, verified by their boxed answer, with the expert's solution as the fallback: use the rewrite
operation with preset agent, and check_answer with its fallback. Only a temperature above 0 shows the diversity it was
trained for; greedy rewrites do not.

    paper      groups of ten, and the question in the model's own chat template
    released   the published script: groups of five, two updates on each generation, "Problem: … Answer:" as plain text,
               and the loss averaged over all tokens, its framework's default

The rule compares final answers, using the last box with balanced braces; the released code takes the first box up to
its first closing brace, or the last number if there is no box. The judge sums the probabilities of all single-token
spellings of YES and NO. The judge is the small model itself and can be gamed: watch reward/answer and reward/reason
separately.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field

from refinery.checks.forms import CALCULATIONS
from refinery.checks.worked.review import find_flaw
from refinery.errors import UserError
from refinery.models import tokens
from refinery.ops import _rewrite_presets
from refinery.params import EncoderName, Template, auto
from refinery.spec.auto.survey import Survey
from refinery.templates import render
from trainers.job import Run
from trainers.params import LoraParams, or_switch
from trainers.rl import rewriter as rewriting
from trainers.rl.params import RewriterParams, plan
from trainers.rl.reward_agent import How, Member, feasible, group_rewards
from trainers.rl.rewriter import REWRITES, Subject, prepare, right, subjects
from trainers.setup import Conditions, Setup

__all__ = ["REWRITES", "Params", "build", "plan", "prepare"]

VERSION = 2
TEACHER = "the model before training"
VARIABLES = ("reference", "candidate")
SMALLEST_JUDGE = 1e9
"""Parameters of the smallest model in the paper."""

JUDGE_PROMPT = """\
You check solutions. Below are a problem, the final answer that is known to be right, and a solution. Is the reasoning \
of the solution sound, and does it lead to that answer?

Problem:
{{ question }}

Known final answer:
{{ reference }}

Solution:
{{ candidate }}

Reply with one word, YES or NO."""

Written = tuple[Subject, str, bool]
"""A row, its rewrite, and whether the rewrite finished without truncation."""

PLAIN = "Problem:\n{{ question }}\n\nAnswer:\n"


class Params(RewriterParams):
    preset: Literal["paper", "released"] | None = None
    """Both have the paper's learning rate and `judge` in place of `auto`. Keys that are given override the preset."""
    prompt: Template = _rewrite_presets.AGENT
    batch_size: int = Field(512, ge=1)
    num_generations: int = Field(10, ge=2)
    loss_type: Literal["dapo", "grpo", "bnpo", "dr_grpo", "cispo", "sapo", "luspo", "vespo"] = "grpo"
    beta: float = Field(0.001, ge=0)
    max_length: int = Field(6144, ge=8)
    max_completion_length: int = Field(4096, ge=1)
    lora: LoraParams | None = Field(LoraParams(rank=64, alpha=32, dropout=0.0), json_schema_extra=or_switch)
    """As released; false trains every weight."""
    alignment_weight: float = Field(0.35, ge=0)
    """λ_dist: the reward's weight of alignment with the target model."""
    diversity_weight: float = Field(0.5, ge=0)
    """λ_div: the reward's weight of diversity among a row's rewrites."""
    gate: Literal["hard", "soft", "none"] = "hard"
    """hard: only rewrites that keep the answer get a reward."""
    answer_share: float = Field(0.5, ge=0)
    """Soft gate: the reward for a correct answer."""
    reason_share: float = Field(0.5, ge=0)
    """Soft gate: the reward for sound reasoning."""
    alignment: Literal["sigmoid", "rank", "raw"] = "sigmoid"
    """Normalise the likelihood within the group (sigmoid is the paper's), or use the raw mean log-likelihood."""
    spread: Literal["none", "rank", "minmax", "zscore"] = "none"
    """How diversity is scaled within the group. Unscaled (none, the paper's) it has almost no effect: the most
    different of ten members gains a few hundredths."""
    qa_style: Literal["chat", "plain"] = "chat"
    """The prefix for scoring a rewrite's likelihood: the question in the model's chat template, or as plain text."""
    encoder: EncoderName | None = None
    """The embedding model that measures diversity. None uses the mean of the target's last hidden states, as released.
    The paper names an embedding model."""
    judge: bool | Literal["if_large"] = auto("if_large")
    """Let the target itself judge the reasoning of rewrites whose answer is right; if_large: if it has 1B parameters or
    more. For calculations, rules check the steps in any case: else the bare result would earn the full reward.
    auto: if_large where the answers are worked out, else false."""
    judge_prompt: Template = JUDGE_PROMPT
    """Template over an example's fields, `reference` and `candidate`; must ask for YES or NO."""
    judge_unknown: Literal["strict", "lenient"] = "strict"
    """What to do if YES or NO has no single-token spelling: refuse to train, or treat all reasoning as sound."""

    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {
        "paper": {"learning_rate": 3e-6, "judge": True},
        "released": {
            "learning_rate": 3e-6,
            "judge": True,
            "num_generations": 5,
            "batch_size": 252,
            "steps_per_generation": 2,
            "qa_style": "plain",
            "loss_type": "dapo",
        },
    }

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        has_reasoning = rows.is_worked_out or rows.reasons
        return super().choose_auto(rows) | {"judge": "if_large" if has_reasoning else False}

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        if (setup := super().set_up(conditions)).refusal:
            return setup
        if not conditions.are_worked and "rewrite" not in conditions.prompts:  # its own prompt asks for mathematics
            conditions = replace(conditions, prompts={"rewrite": _rewrite_presets.PROMPT})
        reason = "The rewriting agent: an adapter learns by RL to write right answers that are likely and varied."
        setup = replace(setup, steps=cls.outline_rewriting(conditions, "agent"), reason=reason)
        by_rules = conditions.rule in CALCULATIONS
        instead = "rules check the reasoning steps" if by_rules else "only final answers are checked"
        unjudged = f"a model under 1B cannot judge reasoning, so {instead}"
        setup = setup.add(**conditions.replace_prompt("rewrite"))
        return setup.warn({unjudged: conditions.are_worked and conditions.parameters < SMALLEST_JUDGE})


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    return rewriting.build(run, _Judge)


def yes_and_no(tokenizer: Any) -> tuple[list[int], list[int]]:
    """Return the ids of all single-token spellings of YES and NO."""
    found: list[list[int]] = []
    for word in ("yes", "no"):
        forms = [space + form for space in ("", " ") for form in (word.upper(), word.capitalize(), word)]
        ids = [tokenizer(form, add_special_tokens=False)["input_ids"] for form in forms]
        found.append(sorted({one[0] for one in ids if len(one) == 1}))
    return found[0], found[1]


class _Judge:
    """The reward of trainers/rl/reward_agent.py for groups of rollouts."""

    def __init__(self, run: Run, target: Any):
        p = run.job.params
        self.params, self.target, self.subjects = p, target, subjects(run, target)
        names = ("alignment_weight", "diversity_weight", "gate", "answer_share", "reason_share", "alignment", "spread")
        self.how = How(**{name: getattr(p, name) for name in names})
        self.yes, self.no = yes_and_no(run.tokenizer)
        wants_judge = run.model.num_parameters() >= SMALLEST_JUDGE if p.judge == "if_large" else p.judge
        self.judging = wants_judge and bool(self.yes and self.no)
        run.notes["judged"] = self.judging
        if wants_judge and not self.judging and p.judge_unknown == "strict":
            raise UserError(
                f"{run.job.name}: the vocabulary has no single token for YES or NO, so the target cannot judge; set "
                "judge: false, or judge_unknown: lenient"
            )
        self.encoder: Any = None
        if p.encoder is not None:
            from refinery.models.encoder import Encoder

            self.encoder = Encoder(p.encoder)

    def __call__(self, groups: Sequence[Any]) -> Any:
        from trainers.rl.trainer import Judgement

        flat = [
            (self.subjects[g.place], text, whole) for g in groups for text, whole in zip(g.texts, g.whole, strict=True)
        ]
        answers = [right(self.params.check, text, whole, subject.reference) for subject, text, whole in flat]
        reasons = self._reasons(flat, answers)
        members = list(map(Member, answers, reasons, self._nlls(flat, answers, reasons), strict=True))
        made = Judgement([], {name: [] for name in ("answer", "reason", "feasible", "nll", "dist", "div")})
        start = 0
        for group in groups:
            own = members[start : start + len(group.texts)]
            start += len(own)
            chosen = feasible(own, self.how)
            parts = group_rewards(own, self._distances([group.texts[i] for i in chosen]), self.how)
            made.rewards.append([part.reward for part in parts])
            made.told["answer"] += [float(m.answer) for m in own if m.answer is not None]
            made.told["reason"] += [float(m.reason) for m in own if m.answer and m.reason is not None]
            made.told["feasible"] += [float(i in chosen) for i in range(len(own))]
            made.told["nll"] += [nll for i in chosen if (nll := own[i].nll) is not None]
            made.told["dist"] += [part.dist for part in parts if part.dist is not None]
            made.told["div"] += [part.div for part in parts if part.div is not None]
        return made

    def _reasons(self, flat: Sequence[Written], answers: Sequence[bool | None]) -> list[bool | None]:
        """Return v_rea. Judges rewrites with a correct answer, or all under the soft gate; unjudged ones are True."""
        found: list[bool | None] = [True] * len(flat)
        judged = [i for i, answer in enumerate(answers) if self.how.gate == "soft" or answer]
        for i in judged if self.params.check in CALCULATIONS else ():
            subject, text, _ = flat[i]
            found[i] = find_flaw(text, subject.example.answer, subject.example.conversation) is None
        wanted = [i for i in judged if self.judging and found[i]]
        probs = self.target.next_probs([self._asked(flat[i][0], flat[i][1]) for i in wanted], [*self.yes, *self.no])
        for i, row in zip(wanted, probs, strict=True):
            found[i] = sum(row[: len(self.yes)]) >= sum(row[len(self.yes) :])
        return found

    def _asked(self, subject: Subject, text: str) -> list[int]:
        """Return the judge's prompt, as a chat or as plain text according to `qa_style`."""
        fields = {**subject.example.fields(), "reference": subject.reference, "candidate": text}
        words = render(self.params.judge_prompt, fields)
        return self._prefix([{"role": "user", "content": words}], words)

    def _prefix(self, messages: list[dict[str, str]], words: str) -> list[int]:
        if self.params.qa_style == "chat":
            return list(self.target.chat(messages))
        return tokens.prompt_ids(self.target.tokenizer, words, {})

    def _nlls(
        self, flat: Sequence[Written], answers: Sequence[bool | None], reasons: Sequence[bool | None]
    ) -> list[float | None]:
        """Return ℓ of the compared rewrites: those that pass the hard gate or, with other gates, all non-empty ones."""
        found: list[float | None] = [None] * len(flat)
        wanted = [i for i in range(len(flat)) if self.how.gate != "hard" or (answers[i] and reasons[i])]
        pairs = []
        for subject, text, _ in (flat[i] for i in wanted):
            prefix = self._prefix(subject.example.prompt, render(PLAIN, subject.example.fields()))
            pairs.append((prefix, self.target.words(text)))
        for i, value in zip(wanted, self.target.mean_log_probs(pairs), strict=True):
            found[i] = None if value is None else -value
        return found

    def _distances(self, texts: Sequence[str]) -> list[list[float]]:
        """(1 - cos)/2 of each pair."""
        if len(texts) < 2:
            return [[0.0] * len(texts) for _ in texts]
        if self.encoder is not None:
            vectors = self.encoder.encode(texts).astype("float64")
        else:
            vectors = self.target.vectors([self.target.words(text) for text in texts]).numpy()
        distances = (1 - vectors @ vectors.T) / 2
        return [[0.0 if i == j else float(value) for j, value in enumerate(row)] for i, row in enumerate(distances)]
