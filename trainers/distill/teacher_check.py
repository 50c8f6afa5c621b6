"""Check on a few training rows, before training, whether a teacher with extra context has anything to teach.

Along the student's rollouts, such a method learns what the model would generate given that context. If this is no
better than its plain answer, no amount of training helps (SDFT, arXiv 2601.19897, finds the method worse than plain
fine-tuning below 7B for this reason). Measured on the weights before training:

    teacher_accuracy   share of greedy answers to the teacher's prompt that pass the check; without one,
                       that have the reference's key facts or, if it is long, a cosine of 0.8 with it
    student_accuracy   the same for the student's prompt
    lift               their difference, with Agresti and Min's interval for paired shares (2005)
    copied             share of the teacher's answers that repeat what it was shown (ROUGE-L of COPIED or more)
    rouge_l            mean ROUGE-L of the teacher's answer and what it was shown
    kl                 KL(teacher || student) in nats per token along the student's rollouts at temperature 1

A separate teacher (`teacher: {model: ...}`) generates the teacher's answers. A served teacher has no kl.

A measurement is keyed by weights, rows, prompt and check, so methods with the same teacher share it. Light: torch is
imported only to measure.
"""

import contextlib
import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import Any

import numpy as np

from refinery import templates
from refinery.checks.forms import SHORT_WORDS
from refinery.diagnostics._numbers import Interval, Row, mean_row, ratio_row, row, share_row
from refinery.errors import RowError
from refinery.models.local.reasoning import decode_reply
from refinery.models.replies import THOUGHTS, without_thinking
from refinery.models.tokens import switch
from refinery.records import Example, digest
from refinery.spec import catalog
from refinery.spec.sections import GateSpec, SelectSpec
from refinery.store.store import Store
from refinery.text.words import estimate_words, rouge_l, words
from trainers.distill.params import OtherModel
from trainers.job import TrainJob, rows_digest
from trainers.params import TrainParams
from trainers.steering.marks import Marker, choose_prose_marking

FAMILY = "gate"
LEFT_OUT = "left out"
"""Begins the error of a cell that this check kept from being trained."""
VERSION = 1
COPIED = 0.9
"""Minimum ROUGE-L for an answer to count as a copy."""


@dataclass(frozen=True)
class Question:
    """What to measure for one training job."""

    job: TrainJob
    settings: GateSpec
    select: SelectSpec

    @property
    def params(self) -> Any:
        return self.job.params

    @property
    def limit(self) -> int:
        """Maximum tokens of an answer."""
        return min(self.settings.max_tokens, getattr(self.params, "max_completion_length", self.settings.max_tokens))

    def sample(self) -> list[Example]:
        """Return the rows to evaluate, chosen by the digest of their ids so that appending rows changes few."""
        rows = sorted(self.job.examples, key=lambda example: digest(["gate", example.id]))
        return rows[: self.settings.rows]

    def choose_marking(self) -> str:
        """Nobody repeats a paragraph, so the default rule would count a copy alone as right."""
        if (end_by := getattr(self.params, "end_by", "loss")) != "loss":
            return end_by
        references, is_chosen = (
            [_read_reference(each, None) for each in self.sample()],
            self.select.model_fields_set & {"check", "of"},
        )
        if is_chosen or not references or median(map(estimate_words, references)) <= SHORT_WORDS:
            return self.select.check
        return choose_prose_marking(references)

    def fingerprint(self) -> str:
        shuffled = self.params.teacher_shuffle
        return digest(
            {
                "version": VERSION,
                "base": self.job.base_identity,
                "rows": rows_digest(self.job.examples if shuffled else self.sample()),
                "teacher_prompt": self.params.teacher_prompt,
                "shuffled": self.job.seed if shuffled else None,
                "max_length": self.params.max_length,
                "limit": self.limit,
                "select": [self.choose_marking(), self.select.of],
            }
            | (
                {"references": "without reasoning"}
                if any(THOUGHTS.search(each.answer) for each in self.sample())
                else {}
            )
            | ({"teacher": self.job.teacher_identity} if self.job.teacher_identity else {})
            | ({"switches": dict(switches)} if (switches := self.job.chat_template_kwargs) else {})
        )


def applies(method: str, params: TrainParams) -> bool:
    """Whether the method's teacher gets extra context that is known before the rollouts."""
    variables = catalog.method(method).VARIABLES
    return getattr(params, "teacher_prompt", None) is not None and not variables


def known(question: Question, store: Store) -> list[Row]:
    """Return the rows of an earlier measurement, or an empty list."""
    return store.diagnostics(question.job.data_fingerprint, question.fingerprint())


def measured(question: Question, store: Store) -> list[Row]:
    """Return the stored measurement; measure first if there is none. Raises UserError if the rows are unusable."""
    if found := known(question, store):
        return found
    rows = measure(question)
    store.add_diagnostics(question.job.data_fingerprint, rows, question.fingerprint())
    return known(question, store)


def measure(question: Question) -> list[Row]:
    """Measure the metrics listed above, each with its n and, if it has one, its 95% interval."""
    from refinery.models.local.head import check_head
    from trainers.distill.build import prepare
    from trainers.teachers import other_model
    from trainers.watch.base_model import ended, sample

    job, params = question.job, question.params
    model, tokenizer = job.start.load()
    switch(tokenizer, job.chat_template_kwargs, f"model {job.model}")
    prepared = prepare(job, tokenizer, question.sample())
    check_head(model, prepared.rows[0].prompt + prepared.rows[0].answer)
    prepared.ending.teach(model)
    prompts, conditioned = [r.generation_prompt for r in prepared.rows], [r.teacher_prompt for r in prepared.rows]

    answers = partial(sample, tokenizer=tokenizer, limit=question.limit, name="gate")

    def written(one: Any, asked: list[list[int]]) -> list[tuple[str, bool]]:
        ids = answers(one, prompts=asked, temperature=0)
        texts = [decode_reply(tokenizer, each) for each in ids]
        return list(zip(texts, ended(model, tokenizer, ids), strict=True))

    teaching = model
    if isinstance(params.teacher, OtherModel):
        teaching = None if job.teacher_server else other_model(params.teacher, model, "auto")
    if teaching is not None:
        prepared.ending.teach(teaching)
    teacher = _served(job, conditioned, question.limit) if teaching is None else written(teaching, conditioned)
    student = written(model, prompts)
    apart = []
    if teaching is not None:
        rollouts = answers(model, prompts=prompts, temperature=1)
        rows = [row for row in zip(prompts, conditioned, rollouts, strict=True) if row[2]]
        divergences, lengths = _divergences((model, teaching), rows, tokenizer.pad_token_id)
        apart = [ratio_row(FAMILY, "kl", divergences, lengths, tokens=int(lengths.sum()))]
    by_id = {example.id: example for example in job.examples}
    examples = [by_id[r.id] for r in prepared.rows]
    said, alone = (
        [without_thinking(text.strip(), prepared.ending.thinks_first).strip() for text, _ in side]
        for side in (teacher, student)
    )
    about = {"base": job.base_identity, "teacher_prompt": params.teacher_prompt, "shuffled": params.teacher_shuffle}
    about |= {"check": question.choose_marking(), "first_teacher": said[0], "first_student": alone[0]}
    sides = {"teacher_cut": teacher, "student_cut": student}
    cut = {name: 1 - sum(whole for _, whole in side) / len(side) for name, side in sides.items()}
    return [
        *_accuracy(question, examples, said, alone, about | cut),
        *([] if params.teacher_shuffle else _copies(params.teacher_prompt, examples, said)),
        *apart,
    ]


def _served(job: TrainJob, prompts: list[list[int]], limit: int) -> list[tuple[str, bool]]:
    from trainers.distill.served_teacher import ServedTeacher

    with contextlib.closing(ServedTeacher(job)) as teacher:
        return teacher.answers(prompts, limit)


def _divergences(
    models: tuple[Any, Any], rows: Sequence[tuple[list[int], ...]], pad: int | None
) -> tuple[np.ndarray, np.ndarray]:
    """Return each rollout's Σ_t KL(teacher with context || student without) and its length. `models`: student, teacher.
    `rows`: the student's prompt, the teacher's, and the rollout."""
    import torch

    from refinery.models.local.head import head_of
    from refinery.models.local.packing import states
    from trainers.teachers import evaluating
    from trainers.watch.base_model import BATCH, both_kl

    student, teacher = models
    sums, lengths = [], []
    with torch.no_grad(), evaluating(student), evaluating(teacher):
        for start in range(0, len(rows), BATCH):
            some = rows[start : start + BATCH]
            without, _ = states(student, [(prompt, z) for prompt, _, z in some], pad)
            shown, _ = states(teacher, [(prompt, z) for _, prompt, z in some], pad)
            forward, _ = both_kl(without, head_of(student), shown, head_of(teacher))
            sizes = [len(z) for _, _, z in some]
            sums += [float(part.sum()) for part in forward.split(sizes)]
            lengths += sizes
    return np.array(sums), np.array(lengths, dtype=np.float64)


def _accuracy(
    question: Question, examples: Sequence[Example], teacher: list[str], student: list[str], about: dict[str, Any]
) -> list[Row]:
    """Return accuracies and lift, over the rows that the check could decide."""
    references = [_read_reference(example, question.select.of) for example in examples]
    marker = Marker(question.choose_marking(), [example.question for example in examples], references)
    marks = zip(references, marker.mark(teacher), marker.mark(student), strict=True)
    pairs = [pair for reference, *pair in marks if reference and None not in pair]
    flags = np.array(pairs, dtype=bool).reshape(-1, 2)
    value, interval = paired_difference(flags[:, 0], flags[:, 1])
    return [
        share_row(FAMILY, "teacher_accuracy", flags[:, 0]),
        share_row(FAMILY, "student_accuracy", flags[:, 1]),
        row(FAMILY, "lift", value, len(flags), interval, **about),
    ]


def _read_reference(example: Example, template: str | None) -> str:
    with contextlib.suppress(RowError):
        return without_thinking(templates.render(template, example.fields()) if template else example.answer).strip()
    return ""


def paired_difference(first: np.ndarray, second: np.ndarray) -> tuple[float | None, Interval]:
    """Return the difference of two paired proportions and Agresti and Min's 95% interval: Wald's with half a row added
    to each of the four cells, so that its width is positive even if all rows agree."""
    n = len(first)
    if not n:
        return None, (None, None)
    up, down = int(np.sum(first & ~second)), int(np.sum(second & ~first))
    b, c, total = up + 0.5, down + 0.5, n + 2
    middle = (b - c) / total
    half = 1.959963985 * math.sqrt(b + c - (b - c) ** 2 / total) / total
    return (up - down) / n, (max(-1.0, middle - half), min(1.0, middle + half))


def _copies(template: str, examples: Sequence[Example], said: Sequence[str]) -> list[Row]:
    """Measure copying of the response or the answer, whichever the template shows; empty if it shows neither."""
    named = templates.variables(template)
    shown = "response" if "response" in named else "answer" if "answer" in named else None
    if shown is None:
        return []
    texts = [getattr(example, shown) for example in examples]
    likeness = np.array([rouge_l(words(a), words(b)) for a, b in zip(texts, said, strict=True)])
    told = likeness[~np.isnan(likeness)]
    return [share_row(FAMILY, "copied", told >= COPIED, shown=shown), mean_row(FAMILY, "rouge_l", told, shown=shown)]


def sentence(rows: Sequence[Row]) -> str:
    """ "92% [83, 97] right with context, 12% [6, 22] without: +80 points [69, 88], 64 rows; copies 3%; ..."."""
    by_name = {each["name"]: each for each in rows}
    if by_name["lift"]["value"] is None:
        words = "no row has a reference that the check can read, so the lift is unknown"
    else:
        with_, without, lift = (by_name[name] for name in ("teacher_accuracy", "student_accuracy", "lift"))
        words = f"{_share(with_)} right with context, {_share(without)} without: "
        words += f"{_signed(lift['value'])} points [{_signed(lift['low'])}, {_signed(lift['high'])}], {lift['n']} rows"
    if "copied" in by_name and by_name["copied"]["value"] is not None:
        words += f"; copies {by_name['copied']['value']:.0%}"
    apart = by_name["kl"]["value"] if "kl" in by_name else None
    return words + (f"; KL {apart:.3g} nats a token" if apart is not None else "")


def warning(rows: Sequence[Row], settings: GateSpec) -> str:
    """Return a warning if the lift is too small to teach, else an empty string."""
    lift = next(each for each in rows if each["name"] == "lift")
    if lift["value"] is None or lift["value"] >= settings.min_lift:
        return ""
    found, least = _signed(lift["value"]), 100 * settings.min_lift
    return f"context lifts the teacher by {found} points, less than {least:g}: too little to teach"


def _share(found: Row) -> str:
    return f"{found['value']:.0%} [{100 * found['low']:.0f}, {100 * found['high']:.0f}]"


def _signed(value: float) -> str:
    return f"{100 * value:+.0f}"
