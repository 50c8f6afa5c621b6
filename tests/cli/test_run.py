"""`refinery run` as a person meets it: what it says in a log, how it stops, and what it leaves behind."""

import io
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest
from rich.console import Console

from refinery.cli.progress import Display
from refinery.errors.terminal import wrap_prose
from refinery.graph.run import StepProgress, StepResult
from refinery.models.cache import Counts
from refinery.pipeline.progress import Progress, describe
from refinery.pipeline.run import losses, run
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.store import Store
from tests.cli_tools import SPEC, call, project
from tests.models.server import serve

ROOT = Path(__file__).parents[2]


def start(folder, *args):
    code = f"import sys; sys.path.insert(0, {str(ROOT)!r}); from refinery.cli import main; main()"
    return subprocess.Popen([sys.executable, "-c", code, *args], cwd=folder, stderr=subprocess.PIPE, text=True)


def wait_for(server, requests, process):
    while server.stats("/counts")["requests"] < requests:
        assert process.poll() is None, process.communicate()
        time.sleep(0.05)


def test_ctrl_c_stops_says_how_to_go_on_and_loses_nothing(tmp_path, monkeypatch):
    """Once four requests hang, they hold all four slots: the run has recorded every answer that the server gave."""
    monkeypatch.chdir(tmp_path)
    with serve(answer="play", hang_every=10) as server:
        project(tmp_path, server.url, spec=SPEC.replace("retries: 0", "retries: 0, concurrency: 4"))
        process = start(tmp_path, "run", "spec.yaml", "--stage", "refine")
        wait_for(server, 40, process)
        answered = server.stats("/counts")["answered"]
        process.send_signal(signal.SIGINT)
        _, said = process.communicate(timeout=300)
        assert process.returncode == 130
        assert "interrupted: what was finished is stored; `refinery run spec.yaml` goes on from there" in said
        assert "Traceback" not in said
    assert call("status", "spec.yaml", "--json").json["run"]["status"] == "interrupted"
    with serve(answer="play") as server:
        project(tmp_path, server.url)
        assert call("run", "spec.yaml", "--stage", "refine", "--set", "graph.fused.rounds=1").code == 0
        kept = Store(tmp_path / "runs/small/refinery.duckdb").query("SELECT count(*) AS n FROM generations")[0]["n"]
        assert kept == answered + server.stats("/counts")["requests"]


@pytest.mark.slow
def test_ctrl_c_ends_what_would_not_stop_by_itself(tmp_path):
    code = """
import asyncio, time
from refinery.cli.interrupt import prompt_exit
with prompt_exit("goes on from there", lambda: open("last", "w").write("words")):
    print("ready", flush=True)
    asyncio.run(asyncio.to_thread(time.sleep, 3600))
"""
    process = subprocess.Popen(
        [sys.executable, "-c", f"import sys; sys.path.insert(0, {str(ROOT)!r})\n{code}"],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert process.stdout and process.stdout.readline() == "ready\n"
    time.sleep(0.5)
    process.send_signal(signal.SIGINT)
    _, said = process.communicate(timeout=300)
    assert process.returncode == 130 and said.strip() == "goes on from there"
    assert (tmp_path / "last").read_text() == "words"


@pytest.mark.slow
def test_a_log_gets_a_line_a_step_and_not_one_a_row(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        project(tmp_path, server.url, rows=60)
        done = call("run", "spec.yaml", "--stage", "refine")
        assert done.code == 0
        lines = [line for line in done.err.splitlines() if line.startswith("refine: ")]
        assert [line.split()[1] for line in lines] == ["rewritten", "agrees", "fused"]
        assert re.fullmatch(r"refine: rewritten 60/60, [\d.,]+ rows/s, took .*, 60 changed, 120 requests", lines[0])
        assert "source: 60 rows: 60 kept; read" in done.err
        assert re.search(r"not refined at agrees: \d+\.\d% of 60 rows \(disagrees \d+\)", done.err)
        again = call("run", "spec.yaml", "--stage", "refine")
        assert again.err.count("; up to date") == 4


@pytest.mark.slow
def test_rows_that_the_shipped_model_cannot_refine_are_explained(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="hash") as server:
        project(tmp_path, server.url, rows=5)
        said = "the shipped model writer knows only its own small world"
        assert said not in call("run", "spec.yaml", "--stage", "refine").err
        with mock.patch("refinery.pipeline.run.MODELS", {"writer": Path()}):
            done = call("run", "spec.yaml", "--stage", "refine")
    assert "fused: 0 of 5 rows refined (5 fell back)" in done.err and said in done.err


@pytest.mark.slow
def test_the_display_is_gone_before_the_report_is_printed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        project(tmp_path, server.url, rows=5)
        assert call("run", "spec.yaml", "--stage", "refine").code == 0
    screen = io.StringIO()
    console = mock.Mock(side_effect=lambda **_: Console(file=screen, force_terminal=True, width=80))
    measure = mock.Mock(side_effect=lambda spec, run: run.progress.update("diagnostics", 1, 1))
    with (
        mock.patch.multiple("refinery.cli.progress", TextConsole=console, console=console),
        mock.patch("refinery.pipeline.report.diagnose_steps", measure),
    ):
        run(load_spec(Path("spec.yaml")), ["report"], Display())
    before = screen.getvalue().partition("markdown report: ")[0]
    erased = "\x1b[2K"
    assert "diagnostics" in before and "diagnostics" not in before.rpartition(erased)[2]


def test_the_share_that_was_lost_is_told_by_reason():
    counts = {("changed", "ok"): 90, ("fell_back", "cut_off"): 6, ("dropped", "server_error"): 4}
    results = [
        StepResult("source", "source", "", 110, {("kept", "ok"): 100, ("dropped", "no_answer"): 10}, 0, 110, Counts()),
        StepResult("rewritten", "rewrite", "", 100, counts, 4, 100, Counts()),
    ]
    assert losses(results, Spec(name="a", source={"lab": "clinic"})) == [
        "not refined at rewritten: 10.0% of 100 rows (cut_off 6, server_error 4)",
        "4 rows failed for a reason that may pass: `refinery retry SPEC` retries them",
    ]
    assert describe(results[1]).endswith("100 of 100 rows run")


@pytest.fixture
def watched(monkeypatch):
    """(seconds that can be set, the lines that are written, the progress)."""
    now = [100.0]
    monkeypatch.setattr("refinery.pipeline.progress.time.monotonic", lambda: now[0])
    lines: list[str] = []
    progress = Progress(lines.append)
    progress.stage = "refine"
    return now, lines, progress


def test_what_is_left_follows_from_the_mean_rate(watched):
    now, lines, progress = watched
    state = StepProgress("rewritten", "rewrite", 1000)
    for second in range(61):  # 5 rows a second for 20 s, then 10
        now[0] = 100.0 + second
        state.done = 5 * second if second <= 20 else 100 + 10 * (second - 20)
        state.counts = Counter({("changed", "ok"): state.done})
        state.usage = Counts(sent=state.done)
        progress.step(state)
    assert len(lines) == 2
    said = "refine: rewritten 500/1,000, 8.3 rows/s, 1 min 0 s left, 500 changed, 500 requests"
    assert lines[-1] == said


def test_no_time_is_foretold_from_what_the_store_answered(watched):
    now, lines, progress = watched
    state = StepProgress("rewritten", "rewrite", 40)
    for second in range(31):  # one row at once, then a batch that takes its time
        now[0] = 100.0 + second
        state.done = min(second, 1)
        state.usage = Counts(cached=state.done, in_flight=32)
        progress.step(state)
    assert lines[-1] == "refine: rewritten 1/40, 0 requests, 1 from the store, 32 in flight"
    assert lines.count(lines[-1]) == 1, "silence is told once"


def test_overrides_are_kept_with_the_run_and_a_comment_is_none(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SECRET", "a-key-of-some-length")
    with serve(answer="play") as server:
        path = project(tmp_path, server.url, rows=3)
        path.write_text(path.read_text() + "# --set source.limit=2\n")
        overrides = ["--set", "graph.fused.rounds=1", "--set", "models.self.api_key=${SECRET}"]
        assert call("run", "spec.yaml", "--stage", "refine", *overrides).code == 0
    (run,) = Store(tmp_path / "runs/small/refinery.duckdb").runs()
    assert (run["spec"], run["overrides"]) == (path.read_text(), ["graph.fused.rounds=1"])
    changes = call("diff", "spec.yaml", "--json").json["changes"]
    assert [(change["key"], change["old"], change["new"]) for change in changes] == [("graph.fused.rounds", 1, 2)]


@pytest.mark.slow
def test_a_report_made_by_a_run_tells_how_it_ended(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        project(tmp_path, server.url, rows=5)
        assert call("run", "spec.yaml", "--stage", "refine", "--stage", "report").code == 0
    text = (tmp_path / "runs/small/report.md").read_text()
    assert ", complete" in text and "running" not in text.split("##")[0]


@pytest.mark.parametrize("verb", ["run", "plan", "preview", "status", "doctor", "retry", "show", "diff"])
def test_a_spec_that_is_not_there_is_one_line(tmp_path, monkeypatch, verb):
    monkeypatch.chdir(tmp_path)
    done = call(verb, "nothing.yaml")
    assert (done.code, done.out, done.err.count("\n")) == (2, "", 1), done
    assert done.err.startswith("error: nothing.yaml")


def test_silence_is_broken_with_what_is_under_way(monkeypatch):
    """By a line that comes later each time, and not where others come."""
    now = [100.0]
    monkeypatch.setattr("refinery.pipeline.progress.time.monotonic", lambda: now[0])
    lines: list[str] = []
    progress = Progress(lines.append)
    over = mock.Mock(wait=lambda _: now.__setitem__(0, now[0] + 1) or now[0] >= 400)
    progress.stage, progress.doing = "evaluate", "reading the rows of source"
    progress._break_silence(over)
    assert lines == [f"evaluate: still at reading the rows of source ({took})" for took in
                     ("31 s", "1 min 1 s", "2 min 1 s", "4 min 1 s")]  # fmt: skip
    lines.clear()
    now[0], progress._heard = 100.0, 100.0
    progress.update("checkpoints", 0, 3, "base: lab_facts 0/48")
    over = mock.Mock(wait=lambda _: now.__setitem__(0, now[0] + 1) or now[0] >= 140)
    progress._break_silence(over)
    assert lines == ["evaluate: still at checkpoints 0/3, base: lab_facts 0/48 (31 s)"]


def test_prose_in_a_terminal_breaks_between_words_and_keeps_intervals_and_commands_whole() -> None:
    sentence = "On 2,880 items of six benchmarks it recovers 89.5% [88.0, 91.1] of the baseline's loss."
    for width in range(15, 90):
        lines = wrap_prose(sentence, width).split("\n")
        assert " ".join(lines) == sentence and max(map(len, lines)) <= width
        assert any("[88.0, 91.1]" in line for line in lines)
    command = "next: refinery repair out/sft --base some/model --rows rows.jsonl"
    assert wrap_prose(command, 20) == command
