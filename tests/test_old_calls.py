"""Released calls whose successors take other parameters give what they gave."""

import asyncio
import io
import json
import os
from concurrent.futures import Future
from pathlib import Path
from threading import Event
from types import SimpleNamespace
from typing import Any

import duckdb
import pytest
from pydantic import BaseModel
from rich.console import Console

from refinery.errors import UserError
from refinery.graph.steps import resolve
from refinery.spec import load_spec
from refinery.spec.spec import EvaluateSpec
from refinery.store.store import Store
from tests.faulty import Faulty
from tests.test_old_names import ROWS, old
from tests.tiny import tiny_model

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    Path("rows.json").write_text(json.dumps(ROWS))
    Path("spec.yaml").write_text(
        "model: lab\nsource: {path: rows.json, split: {train: 1}}\n"
        "graph: {few: {op: sample, from: source, n: 2}}\ntrain: null\nevaluate: null"
    )
    return Path("spec.yaml")


def test_a_run_and_the_commands_that_read_it(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def printed(name: str, *given: Any) -> Any:
        old(f"refinery.cli.{name}")(*given)
        return json.loads(capsys.readouterr().out)

    one = ["graph.few.n=1"]
    spec = load_spec(path, one)
    old("refinery.cli.run.run_stages")(spec, path, ("refine",), one)
    store = Store(spec.store_path)
    assert len(store.examples(fingerprint=store.last_step("few")["fingerprint"])) == 1
    assert printed("status.status", path, True, one)["run"]["status"] == "complete"
    assert printed("status.runs", path, True) == printed("reading.runs", path, [], True)
    assert (
        printed("show.show", (path, one), "few", "", old("refinery.looking.Wanted")("dropped"), 3, True)["total"] == 1
    )
    old("refinery.cli.export.export")(path, "few", Path("out.jsonl"), "jsonl", "train", "mit", "", False, one)
    assert len(Path("out.jsonl").read_text().splitlines()) == 1

    said = io.StringIO()
    with old("refinery.cli.progress.Progress")(Console(file=said), "train") as progress:
        progress.update("[rows]", 2, 2)
        assert old("refinery.cli.run.train")(spec, store, "", progress) == []
    assert said.getvalue().startswith("train: [rows] 2/2") and "nothing to train" in said.getvalue()

    stored, new = {row["name"]: row for row in store.last_steps()}, load_spec(path)
    sources = {"source": stored["source"]["fingerprint"]}
    for more in ((), (stored,)):
        found = old("refinery.differing.difference")(
            spec, new, old("refinery.differing.prints")(spec, sources), sources, *more
        )
        assert [(each.what, each.how) for each in found.steps] == [("stands", ""), ("runs", "directly")]
    (step,) = resolve(new, sources)
    assert old("refinery.reasons.why_step")(step, store, []) == ["n: 1 -> 2"]
    assert old("refinery.reasons.why_source")("source", new, store) == ["its rows changed"]
    assert old("refinery.dryrun.DryRun")(new, store, Path("dry")).run(step).rows == 2

    database = old("refinery.database.Database")
    assert database(store.path, read_only=True, engine=duckdb.connect()).query("SELECT name FROM runs") == [
        {"name": "spec"}
    ]
    assert isinstance(store, database) and not isinstance(store, type("Own", (database,), {}))
    data = old("reports.gather.gather")(store, spec)
    assert data.rows and data.sweeps == []


def test_parts_of_a_spec(path: Path) -> None:
    class Params(BaseModel):
        n: int = 1

    draft = old("refinery.spec_load.build")(old("refinery.yamlpos.parse")(path.read_text(), "spec.yaml"), "spec")
    old("refinery.spec_checks.check_template")(draft, ("model",), "{{ b }}", known=["a"])
    assert old("refinery.spec_load.validated_params")(draft, Params, {"n": "x"}, ("graph", "few"), {}) == Params()
    first, second = draft.document.problems
    assert 'uses "b"' in first.message and second.place.line == 3
    assert old("refinery.problems.Place")("spec.yaml", 1, 8, "model: lab") == first.place
    assert old("refinery.problems.Place")("spec.yaml", 3, 1, text="a: b").text == "a: b"
    assert old("refinery.spec_checks.unknown")("step", "x", []) == 'there is no step "x" (there are none)'
    assert old("refinery.structured.check_schema")(schema={"type": "string"}) == {"type": "string"}

    written, to = draft.document.data, Path("eval.yaml")
    assert old("refinery.cli.eval_spec.checked")(written, to, ["seed=3"]).seed == 3
    old("refinery.cli.eval_spec.write")(old("refinery.cli.eval_spec.overridden")(written, ["seed=4"]), to, False)
    assert load_spec(to).seed == 4


def test_parts_of_a_store() -> None:
    with duckdb.connect() as connection:
        old("refinery.migrations.pending")(connection)[0](connection)
        assert "fingerprint" in connection.table("steps").columns
    written, begin = Future[None](), Event()
    written.set_result(None)
    old("refinery.arrivals.Arrival")(None, written, begin).wait()
    assert begin.is_set()


def test_servers() -> None:
    body = json.dumps({"model": "m", "messages": [{"role": "user", "content": "One?"}]}).encode()

    async def ask(url: str) -> None:
        servers = old("refinery.models.servers.Servers")([url], "models.m", model="m", key="secret", retries=0)
        assert (await servers.ask("/chat/completions", body, json.loads))["choices"]
        assert servers.refusal(429, "slower", "2").wait == 2 and servers.clean("a secret") == "a ***"
        assert isinstance(servers.refusal(401, ""), UserError)
        await servers.close()
        wire = old("refinery.models.wire.Wire")([url], key="", timeout=20)
        address = old("refinery.models.servers.Server")(url + "/", 4).url("/chat/completions")
        assert (await wire.post(address, body)).status == 200
        await wire.close()

    with Faulty() as server:
        asyncio.run(ask(server.url))


@pytest.mark.parametrize(
    ("name", "data", "label"),
    [
        ("plots_data.lengths", [[1, 2], [2, 1], [0, 1, 2], "words"], "supervision, words"),
        ("plots_diagnostics.histograms", [{"raw": [1, 2]}, [0, 1, 2], "nats"], "nats"),
        ("plots_diagnostics.points", [[[0, 0, 1, 1]]], "first principal axis"),
        ("plots_diagnostics.sweep", [[(0, 100), (0.5, 40)], 0.5, "cosine"], "0.5: 40%"),
    ],
)
def test_charts(name: str, data: list[Any], label: str) -> None:
    chart = old(f"reports.{name}")("own", "Title", "What", *data)
    assert label in chart.wide and label in chart.narrow
    assert chart == old("reports.blocks.Chart")(chart.wide, chart.narrow)


def test_parts_of_a_report() -> None:
    bins = {"edges": [0, 1, 2], "counts": [1, 2]}
    row = {"n": 3, "value": 0.5, "low": 0.25, "high": 0.75, "detail": {"histogram": {"raw": bins, "refined": bins}}}
    (figure,) = old("reports.diagnostic_figures.figures")("own", {"words_ratio": row}, False)
    (same,) = old("reports.diagnostic_figures.lengths")("own", {"words_ratio": row}, "rows")
    assert figure.title == same.title == "Length of references and responses"
    gate = old("refinery.diagnostics._gates.Gate")(
        "close", "op", "", "", "min_cosine", "", 0.5, [(0.2, "a"), (0.8, "b")]
    )
    assert "of 2 rows pass at 0.5" in old("reports.diagnostic_figures.sweep")("own", gate).description
    assert old("refinery.cli.diagnose.Swept")(gate, [], []).plain()["rows"] == 2
    assert old("refinery.cli.diagnose.Compared")("raw", "close", 3, 0, 0, 0, [], []).plain()["pairs"] == 3
    assert old("reports.sections.sensitivity.span_of")(score=SimpleNamespace(**row)).arms == [[25], [25]]
    assert old("refinery.cli.diagnose_headline.Look")("family", "name", "", "", 0.9).state(row, {}) == "bad"
    with pytest.raises(UserError, match="nobody"):
        old("reports.papers.tables")("nobody", [])
    page = old("reports.html.Page")()
    assert 'id="own"' in page.block(old("reports.text.Heading")("Own", 2))
    assert '<a href="#own">Own</a>' in page.contents()


@pytest.mark.slow
def test_training_and_evaluating(path: Path) -> None:
    Path("rows.json").write_text(json.dumps([{"prompt": f"say {n}", "answer": f"{n}"} for n in range(12)]))
    short, few = "max_steps: 1, batch_size: 2", "num_generations: 2, max_completion_length: 2"
    path.write_text(
        f"model: {tiny_model()}\nsource: {{path: rows.json, split: {{train: 0.5, test: 0.5}}}}\ngraph: {{}}\n"
        f"rewriters: {{writer: {{method: dart, check: last_word, {few}, {short}}}}}\n"
        f"train: {{seeds: [0], methods: {{sft: {{method: sft, data: source, {short}}}}}}}\n"
        "evaluate: {domain: [heldout], general: [], max_tokens: 2}"
    )
    spec = load_spec(path)
    store, progress = Store(spec.store_path), old("refinery.cli.progress.Progress")(Console(quiet=True), "train")
    run = store, store.start_run("spec", "", "", {}), progress
    planned = old("refinery.cli.train_plan.PlannedCells")(spec, store).rows("source", "train")
    assert planned and not store.last_steps()
    old("refinery.cli.rewriters.train_rewriters")(spec, *run)
    assert old("refinery.cli.training.train_all")(spec, *run) == []
    assert old("refinery.cli.scoring.evaluate_final")(spec.point, *run) == []
    made = {row["role"]: row["fingerprint"] for row in store.checkpoints()}
    assert set(made) == {"rewriter", "base", "final"} and store.scores(made["final"])
    assert list(old("reports.gather_models.metrics")(store, made["final"])["loss"]) == [1]
    assert list(old("refinery.checkup_models.model_findings")(spec, path, {}))

    training, cells = (
        old("refinery.cli.training.Training")(spec.point, *run),
        old("refinery.cli.cells.Cells")(spec, store),
    )
    training.run()
    training.give_up("enough")
    assert [row["checkpoint"] for row in training.rows] == [made["final"], ""]
    (job,) = cells.final("sft", 0, {}).jobs
    assert (job.examples, job.base_identity, list(cells.tuning("sft"))) == (planned, cells.base(), [])
    assert not old("trainers.gate.applies")(job)
    assert old("trainers.trackers.tracking")(job, Path("own")) == {"report_to": []}
    with old("trainers.trackers.tracked")(
        SimpleNamespace(params=SimpleNamespace(report_to=["tensorboard"])), Path("own")
    ):
        assert os.environ["TENSORBOARD_LOGGING_DIR"] == "own/tensorboard"

    other = spec.model_copy(update={"checkpoints": {"far": [str(tiny_model())]}})
    (far,), failed = old("refinery.cli.elsewhere.record_elsewhere")(other, *run[:2], made["base"], print)
    assert store.checkpoint(far)["name"] == "far" and not failed
    told: dict[str, Any] = {}
    task = SimpleNamespace(OUTPUT_TYPE="generate_until", own_limit=0, set_config=told.update)
    old("evals.fitting.limit_answers")({"own": task}, SimpleNamespace(context=20), EvaluateSpec())
    assert told["value"] == {"max_gen_toks": 10}


@pytest.mark.slow
def test_sampling_and_distilling(tmp_path: Path) -> None:
    import torch
    from trl import DistillationConfig

    from refinery.models.loading import load

    model, tokenizer = load(str(tiny_model()), "float32", device="cpu")
    prompts, ends, how = [[5, 6], [5, 6], [7, 8], [9, 10]], list(range(1, 100)), {"temperature": 0.8, "top_k": 50}
    torch.manual_seed(0)
    found = old("trainers.sampling.sample")(model, prompts, old("trainers.sampling.Manner")(8, ends, 0, **how))
    torch.manual_seed(0)
    theirs = model.generate(
        torch.tensor(prompts), do_sample=True, max_new_tokens=8, eos_token_id=ends, pad_token_id=0, **how
    )
    assert found == [[token for token in row[2:] if token] for row in theirs.tolist()]
    assert len(set(map(len, found))) > 1
    lay = old("trainers.layout.lay")
    assert [len(lay([[5] * 20] * 2, [[6], [7]], [0, 0], together, 64).lines) for together in (False, True)] == [2, 1]

    args = DistillationConfig(
        str(tmp_path),
        max_steps=1,
        per_device_train_batch_size=1,
        max_completion_length=3,
        logging_steps=1,
        use_cpu=True,
        bf16=False,
        save_strategy="no",
        report_to=[],
    )
    settings = old("trainers.distill.Settings")(
        old("trainers.divergences.Divergence")(), True, rollouts=2, by_tokens=True
    )
    shared = {"settings": settings, "teacher": old("trainers.teachers.Teacher")("live"), "args": args}
    shared |= {"model": model, "processing_class": tokenizer}
    rows = [{"prompt": [5, 6], "answer": [7], "teacher_prompt": [8, 5, 6]}]
    assert len(old("trainers.rollouts.Rollouts")(train_dataset=range(1), **shared)._rollouts(rows)[0]) == 2
    balancer = old("trainers.balance.Balancer")(fixed=0.5)
    trainer = old("trainers.distill.ConditionedDistillation")(rows=rows, balancer=balancer, **shared)
    trainer.places = [0]
    trainer.add_callback(watch := old("trainers.loop.Watch")(None, "", [3], None, None, False))
    trainer.train()
    (step,) = watch.recent
    assert step["kl_loss"] > 0 and step["loss"] == pytest.approx(step["sft_loss"] + step["kl_loss"] / 2, rel=1e-3)
