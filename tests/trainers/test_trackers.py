"""Scores, changes and the report reach the run that has the training curve. Each is read back by the tracker's own
client, which `make test-trackers` installs."""

import json
from importlib.util import find_spec
from pathlib import Path

import pytest

from refinery.store.store import Store
from tests.cli_tools import call

TRACKERS = ["mlflow", "tensorboard", "wandb", "trackio"]
SPEC = {
    "name": "tracked",
    "model": "lab",
    "source": {"lab": "clinic", "limit": 60},
    "train": {"defaults": {"max_steps": 4, "learning_rate": 3e-3}, "methods": {"mine": {"method": "sft"}}},
    "evaluate": {"domain": ["heldout"], "general": ["lab_choice"], "limit": 20, "movement": 0},
}
pytestmark = pytest.mark.skipif(not all(map(find_spec, TRACKERS)), reason="make test-trackers runs it")


@pytest.fixture(autouse=True)
def local_trackers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, value in {
        "MLFLOW_TRACKING_URI": f"sqlite:///{tmp_path}/mlflow.db",
        "MLFLOW_DISABLE_TELEMETRY": "true",
        "NETRC": str(tmp_path / "netrc"),
        "TRACKIO_DIR": str(tmp_path / "trackio"),
        "WANDB_ERROR_REPORTING": "false",
    }.items():
        monkeypatch.setenv(name, value)
    for name in ("WANDB_MODE", "WANDB_API_KEY"):
        monkeypatch.delenv(name, raising=False)
    Path("spec.yaml").write_text(json.dumps(SPEC))


def read_stored(folder, name):
    sql = """SELECT c.name, avg(s.value) AS score FROM samples s JOIN checkpoints c ON s.checkpoint = c.fingerprint
             WHERE s.benchmark = 'lab_choice' AND s.metric = 'acc' GROUP BY ALL"""
    scores = {row["name"]: row["score"] for row in Store(folder / "refinery.duckdb", read_only=True).query(sql)}
    return {"score/lab_choice": scores[name], "change/lab_choice": scores[name] - scores["base"]}


def read_mlflow(run):
    import mlflow

    client = mlflow.MlflowClient()
    (found,) = client.search_runs(["0"], f"attributes.run_name = '{run.name}'")
    return found.data.metrics, "report.html" in [each.path for each in client.list_artifacts(found.info.run_id)]


def read_tensorboard(run):
    from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

    events = EventAccumulator(str(run)).Reload()
    values = {tag: events.Scalars(tag)[-1].value for tag in events.Tags()["scalars"]}
    return values, b"## Verdict" in events.Tensors("report/text_summary")[-1].tensor_proto.string_val[0]


def read_wandb(run):
    """Offline, each time that a run is opened leaves a log of records under its id."""
    from wandb.proto.wandb_internal_pb2 import Record

    values, names = {}, set()
    logs = sorted(Path("wandb").glob(f"offline-run-*/run-{(run / 'wandb-id.txt').read_text()}.wandb"))
    for record in (Record.FromString(data) for log in logs for data in read_leveldb_log(log.read_bytes())):
        names.add(record.run.display_name)
        for item in (*record.history.item, *record.summary.update):
            values[item.key or item.nested_key[0]] = json.loads(item.value_json)
    assert names == {"", run.name}
    return values, any(b"Verdict" in page.read_bytes() for page in logs[-1].parent.rglob("*.html"))


def read_leveldb_log(log):
    """After a header of 7 bytes: chunks with a checksum, a length and a type, within blocks of 32 KiB."""
    position, record = 7, b""
    while position + 7 <= len(log):
        if (left := 32768 - position % 32768) < 7:
            position += left
            continue
        length, kind = int.from_bytes(log[position + 4 : position + 6], "little"), log[position + 6]
        record += log[position + 7 : position + 7 + length]
        position += 7 + length
        if kind in (1, 4):  # whole, or the last part
            yield record
            record = b""


def read_trackio(run):
    from trackio.sqlite_storage import SQLiteStorage

    assert SQLiteStorage.get_runs("refinery").count(run.name) == 1
    values = {key: value for log in SQLiteStorage.get_logs("refinery", run.name) for key, value in log.items()}
    return values, "## Verdict" in json.dumps(values["report"])


READERS = [read_mlflow, read_tensorboard, read_wandb, read_trackio]


def check_runs(folder, name, *, has_curve):
    (run,) = (folder / "trackers").glob(f"{name}-seed0-*")
    expected = read_stored(folder, name)
    for read in READERS:
        values, has_report = read(run)
        assert {key: values[key] for key in expected} == pytest.approx(expected, abs=1e-6), read
        assert values["change_low/lab_choice"] < values["change/lab_choice"] < values["change_high/lab_choice"]
        assert has_report and any(key.removeprefix("train/") == "loss" for key in values) == has_curve, read


def test_run_and_eval_send_their_results_to_every_tracker():
    done = call("run", "spec.yaml", "--set", f"train.defaults.report_to={json.dumps(TRACKERS)}")
    assert done.code == 0 and "report_to" not in done.err, done.err
    check_runs(Path("runs/tracked"), "mine", has_curve=True)
    options = [word for tracker in TRACKERS for word in ("--report-to", tracker)]
    weights = "theirs=runs/tracked/models/mine-seed0"
    done = call("eval", weights, "--base", "lab", "--general", "lab_choice", "--limit", "20", *options)
    assert done.code == 0 and "report_to" not in done.err, done.err
    check_runs(Path("runs/theirs"), "theirs", has_curve=False)


@pytest.mark.parametrize("broken", ["start_run", "log_metrics"], ids=["at the start", "in training"])
def test_a_tracker_that_fails_costs_no_result_and_spares_the_others(monkeypatch, broken):
    import mlflow

    def refuse(*_, **__):
        raise ConnectionError("https://me:secret123@tracker.example is down")

    monkeypatch.setattr(mlflow, broken, refuse)
    done = call("run", "spec.yaml", "--set", "train.defaults.report_to=[mlflow, tensorboard]")
    assert done.code == 0 and done.err.count("report_to: mlflow failed") == 1 and "secret123" not in done.err
    (run,) = Path("runs/tracked/trackers").iterdir()
    assert {"train/loss", "score/lab_choice"} < read_tensorboard(run)[0].keys()
