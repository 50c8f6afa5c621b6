"""The spec's own held-out rows as a benchmark: `heldout` is its test split, `heldout_validation` the validation split.

Each row is sent as a chat, answered greedily, and checked by a rule from refinery/checks/ (`evaluate.check`). Prose has
no such rule. For it the test split is also `heldout_judged`, graded by `evaluate.judge`, and `heldout_similarity` and
`heldout_loss` (_prose.py); `train.select.by` chooses the same for the validation split. For preference pairs,
`heldout_preference` is the share whose chosen answer is likelier than the rejected one.
"""

from collections.abc import Sequence
from typing import Any

from evals.benchmarks._judged import Judge, Judged, chosen, judged
from evals.benchmarks._own_rows import build_item, list_asked, measure_texts, rank_pairs, score_any
from evals.benchmarks._tasks import Scored, finds, strip_reasoning
from evals.benchmarks._tasks import dataset as _dataset
from evals.benchmarks.knowledge import asks, read
from refinery import templates
from refinery.checks import READINGS, agrees
from refinery.errors import UserError
from refinery.records import Example
from refinery.spec.sections import EvaluateSpec, SelectSpec

PROSE = {"heldout_judged": "judge", "heldout_similarity": "similarity", "heldout_loss": "loss"}
PAIRS = "heldout_preference"
SPLITS = {"heldout": "test", "heldout_validation": "validation", PAIRS: "test", **dict.fromkeys(PROSE, "test")}
NEEDS_JUDGE = ("heldout_judged",)
RANKED = ("heldout_loss", PAIRS)


def names() -> Sequence[str]:
    return tuple(SPLITS)


def task(
    name: str,
    *,
    examples: Sequence[Example] | None = None,
    select: SelectSpec | None = None,
    settings: EvaluateSpec | None = None,
    judge: Judge | None = None,
    **_: Any,
) -> dict[str, Any]:
    """Build an lm-eval task from the `examples` of this split. Raises UserError if there are none.

    Validation uses at most `select.limit` rows; the test split is always evaluated in full.
    """
    split, select = SPLITS[name], select or SelectSpec()
    measure = select.by if split == "validation" else PROSE.get(name, "check")
    grader = chosen(name, judge) if measure == "judge" else None
    rows = [example for example in examples or [] if example.split == split]
    rows = rows[: select.limit] if split == "validation" else rows
    if not rows:
        raise UserError(f"benchmark {name}: the source has no {split} rows (source.split.{split})")
    settings = settings or EvaluateSpec()
    if name == PAIRS:
        return rank_pairs(name, rows, settings)
    if name == "heldout" and settings.check:
        select = select.model_copy(update={"check": settings.check})
    asked = list_asked(name, rows, settings, select.check if measure == "check" else measure)
    docs = [_doc(each.row, select, whole=measure == "loss") | each.fields for each in asked]
    if measure != "check":
        items = [build_item(each, doc["reference"], measure) for each, doc in zip(asked, docs, strict=True)]
        if grader is not None:
            return judged(name, items, Judged(grader, asks, read), ("strict", "lenient"), settings)
        return measure_texts(name, measure, items, settings, settings)
    return {
        "task": name,
        "output_type": "generate_until",
        "custom_dataset": lambda **_: {"test": _dataset(docs)},
        "test_split": "test",
        "doc_to_text": "question",
        "doc_to_target": "reference",
        "generation_kwargs": {"until": [], "do_sample": False},
        "process_results": Scored(score_any) if "others" in docs[0] else scored,
        "parses": finds(select.check),
        "metric_list": [{"metric": "acc", "aggregation": "mean", "higher_is_better": True}],
        "num_fewshot": 0,
        "metadata": {"version": READINGS.get(select.check, 1)},
    }


def scored(doc: dict[str, Any], responses: list[str]) -> dict[str, float]:
    """lm-eval's `process_results`."""
    return {"acc": float(agrees(doc["check"], responses[0], doc["reference"]))}


def _doc(example: Example, select: SelectSpec, *, whole: bool = False) -> dict[str, Any]:
    reference = example.answer if select.of is None else templates.render(select.of, example.fields())
    reference = strip_reasoning(reference) if not whole else reference
    return {"messages": example.prompt, "question": example.question, "reference": reference, "check": select.check}
