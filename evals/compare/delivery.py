"""Which weights may go to the folder `model`. One rule serves the choice among candidates, and the final test."""

import math
from collections.abc import Mapping, Sequence

from evals.compare.outcomes import ModelVerdict, TaskResult
from refinery.spec.spec import Spec
from refinery.store.store import Row, Store
from trainers.named_paths import LINKS


def explain_withholding(store: Store, spec: Spec, verdicts: Mapping[str, ModelVerdict]) -> str:
    """Say why nothing may be delivered, and where the weights are; "" if the winner may. `verdicts`: of the final test.
    That can only withhold the winner: taking another in its place would be a choice on test items."""
    assert spec.train is not None
    candidates = store.choices(spec.point.id)
    winner = next((row for row in candidates if row["chosen"]), None)
    reason = ""
    if winner is None:
        reason = _explain_no_winner(candidates, spec.train.select.floor)
    elif spec.train.select.against_base:
        name, checkpoint = winner["method"], store.checkpoint(winner["checkpoint"])
        assert checkpoint is not None
        if fault := find_fault(name, verdicts, is_final=True) or find_excess_drift(checkpoint, verdicts.get(name)):
            reason = f"{name} {fault}"
    return reason and f"no model is delivered: {reason}; the checkpoints are in {spec.store_path.parent / LINKS}"


def find_fault(name: str, verdicts: Mapping[str, ModelVerdict], *, is_final: bool) -> str:
    """Say why this model may not be delivered, to follow its name; "" if it may. `is_final`: the verdicts are on the
    test items, and not on those for choosing."""
    verdict = verdicts.get(name)
    if verdict is None:
        return ""
    if verdict.task and verdict.task.outcome == "worse":
        fault = f"is worse than the base on the task ({_compare_scores(verdict.task)})"
        if is_final and (cut := verdict.doubtful_loss):
            fault += f", perhaps only since {cut.count} of its {cut.n_answers} answers were cut off"
            fault += f"; `evaluate.lengths.{cut.benchmark}: {3 * cut.max_tokens}` gives them room"
        return fault
    if not verdict.has_lost:
        return ""
    for rival, other in verdicts.items():
        if rival != verdict.tuned and _has_learnt(other) and _has_kept_skill(other, needs_proof=is_final):
            fault = f"lost general skill, while {rival} learnt the task and kept it"
            return f"{fault}; `train.select.among: [{rival}]` delivers that one" if is_final else fault
    return ""


def find_excess_drift(checkpoint: Row, verdict: ModelVerdict | None) -> str:
    """Say that a training run ended above its `max_drift`, to follow its name; else "". The limit guards general skill,
    so a test that shows this kept outweighs it."""
    manifest, limit = checkpoint["manifest"] or {}, checkpoint["params"].get("max_drift")
    drift = manifest.get("drift")
    if limit is None or drift is None or (verdict and _has_kept_skill(verdict, needs_proof=True)):
        return ""
    # A repair begins above the limit, and need only not get worse. Older manifests do not say where it began.
    first_drift = manifest.get("first_drift", math.inf if checkpoint["params"].get("init") else 0.0)
    if drift <= max(limit, first_drift):
        return ""
    fault = f"ended at a drift of {drift:.2g}, above its `max_drift` of {limit:g}, and no test shows its skills kept"
    return f"{fault}; lower `learning_rate`, or take it as it is with `train.select.against_base: false`"


def _has_learnt(verdict: ModelVerdict) -> bool:
    """A repair need only keep its task, and a similarity or a loss can show no more than that it improved."""
    if (task := verdict.task) is None:
        return False
    return task.outcome in ("learnt", "kept") or (task.outcome == "improved" and task.measure != "accuracy")


def _has_kept_skill(verdict: ModelVerdict, *, needs_proof: bool) -> bool:
    """The items for choosing are too few for a proof, so there a mean within the margin will do."""
    general = verdict.general
    if general is None or verdict.has_lost:
        return False
    if needs_proof:
        return general.outcome == "kept"
    return general.before - general.after <= verdict.margin


def _compare_scores(task: TaskResult) -> str:
    style = ".0%" if task.measure == "accuracy" else ".2f"
    return f"{task.after:{style}} against {task.before:{style}}"


def _explain_no_winner(candidates: Sequence[Row], floor: float | None) -> str:
    reasons = []
    for row in candidates:
        if floor is not None and row["general"] is not None and row["general"] < floor:
            reasons.append(f"{row['method']} changes general skill by {row['general']:+.3f}, below `select.floor`")
        elif len(candidates) > 1 and floor is not None:
            reasons.append(f"{row['method']} validates worse than the base, or lost skill that another kept")
        else:
            reasons.append(f"{row['method']} validates worse than the base")
    return ", and ".join(reasons)
