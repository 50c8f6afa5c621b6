"""A judge's trial does not hide the rows' own requests from the plan."""

from refinery.plan.plan import plan
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.models.server import saying
from tests.review.ferry import PORTS, SPEC, SPOILT, refine, reword, write_rows


def test_the_rows_behind_a_judges_trial_are_counted(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_rows()
    with saying(reword) as url:
        refine(url)
    spec = load_spec(SPEC)
    (checking,) = [step for step in plan(spec, Store(spec.store_path)) if step.name == "faithful"]
    assert checking.requests - checking.at_least >= len(PORTS) - len(SPOILT)
