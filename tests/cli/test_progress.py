"""What a run shows while it works: tokens, time left, downloads, and the bars of libraries."""

import io
import re
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from rich.console import Console
from tqdm import tqdm

from refinery.cli.printing import TextConsole
from refinery.cli.progress import Display
from refinery.models.local import meter
from refinery.models.quiet import late_bar
from refinery.pipeline.progress import Progress, describe_pace
from tests.tiny import tiny_model


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    now = [100.0]
    for module in ("refinery.pipeline.progress", "refinery.models.quiet"):
        monkeypatch.setattr(f"{module}.time", SimpleNamespace(monotonic=lambda: now[0]))
    return now


@pytest.fixture
def screen(monkeypatch: pytest.MonkeyPatch) -> io.StringIO:
    """What is written to a terminal on stderr."""
    written = io.StringIO()

    def open_console(**_: object) -> Console:
        console = TextConsole(100)
        console.file, console._force_terminal, console.is_interactive = written, True, True
        return console

    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("refinery.cli.progress.TextConsole", open_console)
    return written


def read_pace(progress: Progress) -> str:
    return describe_pace(progress.bars.tasks[-1])


def test_time_left_holds_steady_through_the_pauses_of_a_slow_training_run(clock: list[float]) -> None:
    """Steps of 10 seconds, and 40 more after every eighth: 15 on average."""
    progress = Progress(lambda line: None)
    progress.budgeted.add("train")
    for step in range(1, 121):
        clock[0] += 10 + 40 * (step % 8 == 0)
        progress.update("train", step, 150)
        if step > 16:
            (minutes, rest), *_ = re.findall(r"up to (\d+) min (\d+) s left", read_pace(progress))
            assert 60 * int(minutes) + int(rest) == pytest.approx(15 * (150 - step), rel=0.15)


def test_training_that_ends_before_its_budget_reports_its_whole_time(clock: list[float]) -> None:
    progress = Progress(lambda line: None)
    progress.budgeted.add("train")
    for step in range(55):
        progress.update("train", step, 450 if step < 43 else 54)
        clock[0] += 10
    assert read_pace(progress) == "took 9 min 0 s"


def test_the_wait_for_a_batch_counts_in_the_rate_of_its_rows(clock: list[float]) -> None:
    progress = Progress(lambda line: None)
    progress.requests("judging", 0, 60)
    clock[0] += 300
    assert read_pace(progress) == ""
    for done in range(1, 21):
        progress.requests("judging", done, 60)
    assert read_pace(progress) == "0.07 requests/s, 10 min 0 s left"


def test_a_task_that_begins_anew_counts_from_there(clock: list[float]) -> None:
    """One benchmark after the other goes under one name."""
    progress = Progress(lambda line: None)
    progress.update("validate", 400, 400)
    progress.update("validate", 1, 51)
    assert read_pace(progress) == ""
    clock[0] += 10
    progress.update("validate", 26, 51)
    assert read_pace(progress) == "10 s left" and len(progress.bars.tasks) == 1


def test_a_log_counts_tokens_and_has_a_line_every_half_minute_at_most(clock: list[float]) -> None:
    lines: list[tuple[float, str]] = []
    progress = Progress(lambda line: lines.append((clock[0] - 100, line)))
    with progress.during("evaluate"):
        progress.update("checkpoints", 0, 2, "base: essays 0/9")
        for second in range(1, 100):
            clock[0] = 100.0 + second
            meter.report_tokens(9)
            if second == 45:
                progress.note("a warning")
    meter.report_tokens(9)
    assert lines == [
        (30, "evaluate: checkpoints 0/2, 270 tokens, base: essays 0/9"),
        (45, "a warning"),
        (75, "evaluate: checkpoints 0/2, 675 tokens, base: essays 0/9"),
    ]
    assert read_pace(progress) == "891 tokens"


@pytest.mark.parametrize("options", [{}, {"repetition_penalty": 1.3}], ids=["our decoder", "lm-eval's"])
def test_scoring_reports_before_its_batch_ends(tmp_path: Path, options: dict[str, float]) -> None:
    from transformers import AutoModelForCausalLM, AutoTokenizer, GenerationConfig

    from evals.harness.inprocess import InProcess
    from evals.harness.resume import Memory

    model, tokenizer = AutoModelForCausalLM.from_pretrained(tiny_model()), AutoTokenizer.from_pretrained(tiny_model())
    model.generation_config = GenerationConfig(eos_token_id=tokenizer.eos_token_id)
    settings = {"until": [], "max_gen_toks": 6, "do_sample": False, "temperature": 0.0, **options}
    requests = [SimpleNamespace(args=(prompt, settings)) for prompt in ("a red", "the blue one", "green")]
    tokens: list[int] = []
    ticks: list[tuple[int, int]] = []
    saved = tmp_path / "answers.jsonl"
    lm = InProcess(pretrained=model, tokenizer=tokenizer, batch_size=4)
    with (
        meter.listening(lambda count, _: tokens.append(count)),
        Memory(lm, saved, lambda done, _: ticks.append((done, len(saved.read_text().splitlines())))) as memory,
    ):
        memory.generate_until(requests)
    assert tokens == [3] * 6
    assert ticks == ([(0, 0), (1, 1), (2, 2), (3, 3)] if options else [(0, 0), (3, 0), (3, 1), (3, 2), (3, 3)])


@pytest.mark.parametrize(("seconds", "files", "last"), [(31, 1, "40/40 MB"), (31, 0, "30/40 MB"), (0.1, 1, None)])
def test_a_download_is_a_task_unless_it_is_over_at_once(
    clock: list[float], capsys: pytest.CaptureFixture[str], seconds: float, files: int, last: str | None
) -> None:
    """With the three bars that the hub makes; no finished file stands for a download that failed."""
    lines: list[str] = []
    with Progress(lines.append).during("refine"):
        bar = late_bar("team/encoder")
        received, written, fetched = bar(unit="B", total=0), bar(unit="B", total=0), bar(total=1)
        received.total = written.total = 40_000_000
        for _ in range(3):
            clock[0] += seconds
            received.update(10_000_000)
            written.update(10_000_000)
        fetched.update(files)
        fetched.close()
    assert [line.split(",")[0] for line in lines[-1:]] == ([f"refine: downloading encoder {last}"] if last else [])
    assert capsys.readouterr().err == ""


def test_bars_of_libraries_are_drawn_in_the_display_and_their_lines_above_it(screen: io.StringIO) -> None:
    with Display().during("refine"):
        with tqdm(total=8, desc="outer", mininterval=0), tqdm(total=4, desc="shards", mininterval=0) as inner:
            inner.update(2)
            assert "2/4" in sys.stderr.bar  # type: ignore[union-attr]
        sys.stderr.write("a library's warning\nand a bell\a")
    shown = screen.getvalue()
    assert "a library's warning\n" in shown and "and a bell␇\n" in shown
    assert "␍" not in shown and "␛" not in shown


def test_the_spinner_is_gone_before_the_plan_is_printed(screen: io.StringIO, tmp_path: Path) -> None:
    from refinery.cli import train_plan
    from refinery.spec.load import load_spec

    (tmp_path / "a.yaml").write_text("source: {lab: clinic}\ntrain: {methods: {plain: {method: sft}}}\n")
    with mock.patch.multiple(train_plan, plan_jobs=lambda *_: ([], []), console=lambda: Console(file=screen)):
        train_plan.show_train_plan(load_spec(tmp_path / "a.yaml", [f"store={tmp_path}/a.duckdb"]))
    before = screen.getvalue().partition("training")[0]
    assert "reading rows" in before and "reading rows" not in before.rpartition("\x1b[2K")[2]
