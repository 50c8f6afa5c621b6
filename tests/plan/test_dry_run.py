"""What a plan counts: rows of operations that read in another thread, and requests that hang on unknown answers."""

from pathlib import Path

import pytest

from refinery.plan.plan import plan
from refinery.spec.load import load_spec
from refinery.store.store import looked_at


@pytest.mark.timeout(60)
def test_operations_that_read_in_a_thread_do_not_wait_for_the_plan(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("spec.yaml").write_text("""
source: {lab: clinic, limit: 20}
graph:
  short: {op: length_filter, from: source, max: 500}
  few: {op: sql, from: short, query: "SELECT * FROM short LIMIT 3"}
  last: {op: length_filter, from: few, max: 500}
  out: {op: export, from: last, to: out.jsonl}
""")
    spec = load_spec("spec.yaml")
    with looked_at(spec.store_path) as store:
        steps = {step.name: step for step in plan(spec, store)}
    assert steps["last"].rows == steps["out"].rows == 3 and not Path("out.jsonl").exists()


def test_what_judges_are_asked_hangs_on_how_many_candidates_there_are(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("spec.yaml").write_text("""
source: {lab: clinic, limit: 10, split: {train: 1.0}}
graph:
  once: {op: rewrite, from: source, samples: 1}
  one: {op: judge, from: once}
  drafts: {op: rewrite, from: source, samples: 3}
  close: {op: semantic_filter, from: drafts}
  graded: {op: judge, from: close, judges: [self]}
  few: {op: judge, from: close, most: 2}
  right: {op: check_answer, from: close, kind: judge, model: self}
  best: {op: select, from: close, by: judge, judges: [{model: self}]}
  picked: {op: fuse, from: close, rule: pick, by: judge, judges: [{model: self}]}
  both: {op: join, from: [once, drafts]}
  all: {op: judge, from: both}
""")
    spec = load_spec("spec.yaml")
    with looked_at(spec.store_path) as store:
        most = {step.name: step.requests for step in plan(spec, store)}
    # of the three drafts the first is what `once` asks for
    assert most == dict(source=0, once=10, one=10, drafts=20, close=0, graded=30, few=20, right=30, best=30, picked=30,
                        both=0, all=40)  # fmt: skip
