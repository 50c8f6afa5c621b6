"""compare, attribute, view and the report name the same lost items, however often a model was evaluated."""

import pytest

from evals.compare.items import BASE, Arm, Run, read
from evals.compare.pairs import compare
from refinery.pipeline.attribute import changed_answers
from refinery.records import Sample, Score
from refinery.store.store import Store
from reports.gather.items import explorer
from reports.view import items as view


def evaluate(store, checkpoint, scores, higher_is_better, ids="q"):
    settings, evaluation = {"primary_metric": "m", "limit": len(scores)}, f"first {len(scores)}"
    store.add_scores([Score(checkpoint, "tides", "m", 0.5, 0, 1, len(scores), evaluation, higher_is_better, settings)])
    samples = [
        Sample(
            checkpoint, "tides", "m", f"{ids}{n}", value, f"Tide {n}?", "t", f"{checkpoint} {evaluation}", evaluation
        )
        for n, value in enumerate(scores)
    ]
    store.add_samples(samples)


@pytest.mark.parametrize("ids", ["q", "other ids "])
@pytest.mark.parametrize(("higher_is_better", "lost"), [(True, ["q0", "q2", "q5"]), (False, ["q1"])])
def test_every_command_finds_the_items_of_the_current_evaluation_once(tmp_path, higher_is_better, lost, ids):
    store, kinds = Store(tmp_path / "s.duckdb"), {"tides": "general"}
    for limit in (3, 6):
        evaluate(store, "b", [1, 0, 1, 1, 0, 1][:limit], higher_is_better)
        evaluate(store, "t", [0, 1, 0, 1, 0, 0.5][:limit], higher_is_better, ids)
    base, trained = Arm(BASE, [Run(store, "b")]), Arm("sft", [Run(store, "t", 0)])
    answers = ["b first 6", "t first 6"]

    assert compare(base, trained, kinds).lines[0].changes[0].lost == len(lost)

    attributed, _ = changed_answers(base, trained, "t", kinds)
    assert [[row["item"], row["before"], row["after"]] for row in attributed] == [[item, *answers] for item in lost]

    page = view.items(*(view.Checkpoint(store, name, "") for name in "bt"), {"change": "lost"})
    assert sorted(row["item"] for row in page["rows"]) == lost and page["total"] == len(lost)

    final = {"fingerprint": "t", "role": "final", "method": "sft", "seed": 0}
    report = explorer(store, read([base, trained], kinds).found, {"fingerprint": "b"}, {"sft": [final]})
    assert report.counts.rows[0][1] == f"{len(lost)} / {4 - len(lost)}"
    assert all(list(item.answers) == answers for item in report.sets[0].items)
