"""Benchmarks of checkpoints that other processes score: the scores, samples and judge's replies of a run in one."""

import json
import os
import pickle
import random
import shutil
import subprocess
import sys
import time

import pytest

from evals.benchmarks.skill_suite import pick_staged_items
from refinery.lab import BASE, items
from refinery.pipeline.context import RunContext
from refinery.pipeline.evaluate import evaluate_final
from refinery.pipeline.progress import Progress
from refinery.spec.load import load_spec
from refinery.store.answers import GENERATION_KEYS
from refinery.store.store import Store
from tests.models.server import saying
from tests.ray_nodes import OFF, ray_nodes
from tests.tiny import tiny_model

pytest.importorskip("lm_eval")

SPEC = """
name: apart
model: lab
models: {{grader: {{backend: openai, model: any, base_url: "{url}"}}}}
checkpoints: {{same: ["{folder}/same"]}}
evaluate:
  limit: 3
  movement: 0
  own: {{graded: {{path: own.jsonl, prompt: "{{{{ question }}}}", answer: "{{{{ answer }}}}", check: judge}}}}
  domain: [graded]
  general: [lab_choice]
  judge: grader
store: store.duckdb
"""


class Pickled:
    """Stands for a cluster: all that a function is given and returns is pickled, and the last call ends first."""

    calls = 0

    def each(self, function, given, calls):
        sent = pickle.dumps((function, given))
        for number, call in reversed([*enumerate(calls)]):
            self.calls += 1
            work, there = pickle.loads(sent)
            yield number, pickle.loads(pickle.dumps(work(there, *pickle.loads(pickle.dumps(call)))))


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A spec that compares the base with a copy of it, and the requests that its judge had."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(BASE, "same")
    rows = [{"question": item["question"], "answer": item["target"]} for item in items("lab_facts")[:3]]
    (tmp_path / "own.jsonl").write_text("\n".join(map(json.dumps, rows)))
    asked = []
    with saying(lambda text: asked.append(text) or grade(text)) as url:
        (tmp_path / "spec.yaml").write_text(SPEC.format(url=url, folder=tmp_path))
        yield load_spec(tmp_path / "spec.yaml"), asked


def grade(text):
    return ["correct", "partly_correct"][len(text) % 2]


def evaluated(spec, store, cluster=None):
    said = []
    with store.run_lock():
        failed = evaluate_final(spec.points[0], RunContext(store, "run", Progress(said.append), cluster=cluster))
    return failed, said


@pytest.mark.slow
def test_scores_are_those_of_one_process(project, tmp_path):
    spec, asked = project
    here, there, cluster = Store(tmp_path / "here.duckdb"), Store(tmp_path / "there.duckdb"), Pickled()
    assert evaluated(spec, there, cluster)[0] == [] and cluster.calls == 4
    assert len(replies(there)) == len(set(asked)), "what the judge said elsewhere is kept"
    once = len(asked)
    here.replace("generations", replies(there), GENERATION_KEYS)
    assert evaluated(spec, here)[0] == [] and len(asked) == once
    assert told(there) == told(here) and there.samples() == here.samples()
    measured = {each.split()[0] for each in told(there)}
    assert measured == {"graded", "lab_choice", "answers/graded", "answers/lab_choice"}
    right = [grade(text) == "correct" for text in set(asked)]
    strict = [each.value for each in there.scores(benchmark="graded") if each.metric == "strict"]
    assert strict == [pytest.approx(sum(right) / len(right))] * 2
    assert not list(tmp_path.glob("*.scoring*")) and not (tmp_path / "evaluating").exists()


def told(store):
    """Every score as text, since NaN differs from itself, but for the seconds that it took."""
    return [f"{each.benchmark} {each}" for each in store.scores() if each.metric != "seconds"]


def replies(store):
    """Of the judge."""
    names = [row["digest"] for row in store.query("SELECT digest FROM generations")]
    return [row for rows in store.answers("generations", names, whole=True).values() for row in rows]


def test_weights_from_elsewhere_that_a_machine_lacks_leave_the_others_alone(project, tmp_path):
    class Lost(Pickled):
        def each(self, *given):
            (tmp_path / "same").rename(tmp_path / "away")
            yield from super().each(*given)

    store = Store(tmp_path / "store.duckdb")
    (line,), said = evaluated(project[0], store, Lost())
    assert line.startswith("same seed 0: machine ") and f"does not see {tmp_path}/same: weights must lie" in line
    assert f"failed: {line}" in said and len({each.checkpoint for each in store.scores()}) == 1


@pytest.mark.slow
def test_two_nodes_score_as_one_process_though_a_worker_dies(project, tmp_path):
    """The command itself; the first worker is killed at its first answers."""
    run = [sys.executable, "-m", "refinery", "run", "spec.yaml", "--stage", "evaluate", "--set"]
    here = subprocess.run([*run, "store=here.duckdb"], capture_output=True, text=True)
    assert here.returncode == 0, here.stderr
    with ray_nodes(2, tmp_path / "log") as nodes:
        there = [*run, "store=there.duckdb", "--on", nodes.address]
        process = subprocess.Popen(there, stderr=subprocess.PIPE, text=True, env={**os.environ, **OFF})
        while not [*tmp_path.glob("evaluating/*.jsonl")] and process.poll() is None:
            time.sleep(0.02)
        assert nodes.kill_one(random.Random(0))
        _, said = process.communicate(timeout=300)
    assert process.returncode == 0, said
    found = [Store(tmp_path / f"{name}.duckdb") for name in ("here", "there")]
    assert told(found[0]) == told(found[1]) != [] and found[0].samples() == found[1].samples()


@pytest.mark.slow
def test_a_later_stage_in_a_worker_builds_on_the_stored_answers(tmp_path, monkeypatch):
    known, asked = pick_staged_items("skills_knowledge"), []

    def answer(_, requests):
        asked.extend(requests)
        return [known[request.doc_id]["reference"] for request in requests]

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("evals.harness.inprocess.InProcess.generate_until", answer)
    settings = {"general": ["skills_knowledge"], "skill_items": "staged", "movement": 0}
    spec = {"model": str(tiny_model()), "checkpoints": {"same": [str(tiny_model())]}, "evaluate": settings}
    (tmp_path / "spec.yaml").write_text(json.dumps(spec))
    store = Store(tmp_path / "store.duckdb")
    evaluated(load_spec(tmp_path / "spec.yaml"), store, Pickled())
    assert [score.n for score in store.scores(benchmark="skills_knowledge")] == [64, 64] and len(asked) == 128
