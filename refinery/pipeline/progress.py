"""A run's progress as log lines. refinery/cli/progress.py draws the same progress in a terminal."""

from __future__ import annotations

import shutil
import sys
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from refinery.errors.terminal import printable, wrap_prose
from refinery.records import SOURCE

if TYPE_CHECKING:
    from pathlib import Path

    from refinery.graph.run import StepProgress, StepResult
    from refinery.spec.spec import Spec
    from reports.data import ReportData

LINE_SECONDS = 5.0
"""Seconds between two progress lines."""
SILENT_SECONDS = 30.0
"""After this long without a line, log what is running; the wait doubles for each further line."""
WINDOW_SECONDS = 20.0
"""Rates are averaged over this many recent seconds."""
SILENCE = 4.0
"""Report no rate once the elapsed time exceeds this multiple of the time span in which progress arrived."""


def seconds(value: float) -> str:
    """2 h 5 min, 3 min 20 s, 12 s, 0.4 s."""
    whole = round(value)
    if value < 3:
        return f"{value:.1f} s"
    if whole >= 3600:
        return f"{whole // 3600} h {whole % 3600 // 60} min"
    return f"{whole // 60} min {whole % 60} s" if whole >= 60 else f"{whole} s"


def tokens(value: float | None) -> str:
    """1.2M, 34k, 870; "unknown" for None."""
    if value is None:
        return "unknown"
    for size, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if value >= size:
            return f"{value / size:.3g}{letter}"
    return f"{value:.0f}"


@dataclass(slots=True)
class Task:
    """One running task. Rates cover the last WINDOW_SECONDS, or the entire task if it is younger."""

    name: str
    total: int = 0
    done: int = 0
    notes: list[str] = field(default_factory=list)
    unit: str = ""
    started: float = field(default_factory=time.monotonic)
    ended: float | None = None
    samples: deque[tuple[float, int, int]] = field(default_factory=deque)

    def note(self, done: int, total: int, spent: int = 0) -> None:
        now = time.monotonic()
        if done < self.done:  # a new task under the same name, such as the next benchmark
            self.started, self.ended = now, None
            self.samples.clear()
        self.done, self.total = done, total
        self.ended = (self.ended or now) if done >= total else None
        new = not self.samples or self.samples[-1][1:] != (done, spent)
        if new and (not self.samples or now - self.samples[-1][0] > 0.2 or done >= total):
            self.samples.append((now, done, spent))
        while len(self.samples) > 2 and now - self.samples[1][0] > WINDOW_SECONDS:
            self.samples.popleft()

    def rates(self) -> tuple[float, float]:
        """Return (rows, tokens) per second; 0 if unknown, as when only cached results came and then nothing."""
        if len(self.samples) < 2:
            return 0.0, 0.0
        (start, rows, spent), (last, *now) = self.samples[0], self.samples[-1]
        passed = (self.ended or time.monotonic()) - start
        passed = max(passed, last - start)
        if passed > SILENCE * (last - start):
            return 0.0, 0.0
        return ((now[0] - rows) / passed, (now[1] - spent) / passed) if passed > 0 else (0.0, 0.0)

    def pace(self) -> str:
        """ "38 rows/s, 1 min 40 s left"."""
        rows, _ = self.rates()
        words = [f"{_rate(rows)} {self.unit}/s"] if rows and self.unit else []
        if self.ended is not None:
            words.append(f"took {seconds(self.ended - self.started)}")
        elif rows and (left := self._seconds_left(rows)) > 0:
            words.append(f"{seconds(left)} left")
        return ", ".join(words)

    def _seconds_left(self, rate: float) -> float:
        if self.unit:
            return (self.total - self.done) / rate
        # A checkpoint or a step takes long, and the estimate must not rise while it is worked on.
        (start, before, _), (last, done, _) = self.samples[0], self.samples[-1]
        return (self.total - self.done) * (last - start) / (done - before) - (time.monotonic() - last)

    def words(self) -> str:
        """ "rewritten 60/100, 38 rows/s, 1 s left, 120 requests"."""
        count = f"{self.done:,}/{self.total:,}" if self.total else f"no {self.unit}" if self.unit else "nothing to do"
        return ", ".join([f"{self.name} {count}", *filter(None, [self.pace()]), *self.notes])


def _rate(value: float) -> str:
    return f"{value:.1f}" if value < 10 else f"{value:,.0f}"


def to_stderr(line: str) -> None:
    line = printable(line)
    print(
        wrap_prose(line, shutil.get_terminal_size().columns) if sys.stderr.isatty() else line,
        file=sys.stderr,
        flush=True,
    )


class Progress:
    """Receives progress updates at any rate and logs them: one line per finished task, and one on running work every
    few seconds. `say` takes a line."""

    lines = True
    """False if running tasks are shown in another way, or not at all."""

    def __init__(self, say: Callable[[str], None] = to_stderr):
        self.say = say
        self.stage = ""
        self.doing = ""
        """The current activity, until a task reports it: "reading the rows of fused"."""
        self.tasks: dict[str, Task] = {}
        self.lock = threading.Lock()
        self._heard = self._last_line = time.monotonic()
        self._said = ""

    @contextmanager
    def during(self, stage: str) -> Iterator[None]:
        """Attribute all progress within the block to this stage."""
        self.stage, self.doing, self.tasks, self._heard = stage, "", {}, time.monotonic()
        over = threading.Event()
        threading.Thread(target=self._break_silence, args=[over], name="progress", daemon=True).start()
        try:
            yield
        finally:
            over.set()

    def update(self, name: str, done: int, total: int, note: str = "") -> None:
        """`name` has finished `done` of `total`."""
        self._note(name, done, total, [note] if note else [])

    def step(self, step: StepProgress) -> None:
        """Report the progress of a graph step; the callback for run_graph."""
        usage = step.usage
        spent = usage.prompt_tokens + usage.completion_tokens
        self._note(step.name, step.done, step.total, [_fates(step.counts), _usage(step)], spent, unit="rows")

    def note(self, text: str) -> None:
        """Log a permanent line."""
        self._heard = time.monotonic()
        self.say(text)

    def report(self, spec: Spec, data: Sequence[ReportData], files: Sequence[tuple[str, Path]]) -> None:
        """Announce the report written from `data`; `files` holds (format, file) pairs."""
        from reports.verdict import close_on_chosen

        for kind, path in files:
            self.note(f"{kind} report: {path}")
        for closing in filter(None, map(close_on_chosen, data)):
            self.note(str(closing))

    def _note(self, name: str, done: int, total: int, notes: list[str], spent: int = 0, unit: str = "") -> None:
        with self.lock:
            task = self.tasks.setdefault(name, Task(name, unit=unit))
            was_done = task.ended is not None
            task.note(done, total, spent)
            task.notes = [note for note in notes if note]
            if spent and task.notes and (speed := task.rates()[1]):
                task.notes[-1] += f", {tokens(speed)} tokens/s"
        now = time.monotonic()
        if self.lines and ((done >= total and not was_done) or now - self._last_line > LINE_SECONDS):
            self._last_line = now
            if (words := f"{self.stage}: {task.words()}") != self._said:
                self.note(words)
            self._said = words

    def _break_silence(self, over: threading.Event) -> None:
        patience, heard = SILENT_SECONDS, self._heard
        while self.lines and not over.wait(1):
            silent = time.monotonic() - self._heard
            if self._heard != heard:
                patience, heard = SILENT_SECONDS, self._heard
            elif silent > patience:
                while patience < silent:  # more than once if the machine has slept
                    patience *= 2
                with self.lock:
                    under_way = [task.words() for task in self.tasks.values() if task.ended is None]
                self.say(f"{self.stage}: still at {'; '.join(under_way) or self.doing or 'work'} ({seconds(silent)})")


def _fates(counts: Counter[tuple[str, str]]) -> str:
    """ "3 kept, 40 changed, 2 dropped"."""
    by_action: Counter[str] = Counter()
    for (action, _), n in counts.items():
        by_action[action] += n
    return ", ".join(f"{n:,} {action.replace('_', ' ')}" for action, n in by_action.items() if n)


def _usage(step: StepProgress) -> str:
    """ "120 requests, 30 from the store, 2 gave nothing usable, 64 in flight, 3 retried, $0.12"."""
    usage = step.usage
    words = []
    if usage.sent or usage.cached or usage.failed:
        words = [f"{usage.sent:,} requests", *([f"{usage.cached:,} from the store"] if usage.cached else [])]
    for name, word in (("failed", "gave nothing usable"), ("in_flight", "in flight"), ("retries", "retried")):
        if n := getattr(usage, name, 0):
            words.append(f"{n:,} {word}")
    if cost := getattr(usage, "cost", None):
        words.append(f"${cost:,.2f}")
    return ", ".join(words)


def describe(result: StepResult) -> str:
    """One finished step in words: rows by action and reason."""
    parts = [
        f"{n:,} {action.replace('_', ' ')}" + ("" if reason == "ok" else f" ({reason})")
        for (action, reason), n in result.counts.items()
    ]
    ran = "read" if result.op == SOURCE else f"{result.ran:,} of {result.rows:,} rows run"
    state = ran if result.ran else "up to date"
    return f"{result.rows:,} rows: {', '.join(parts)}; {state}" if parts else "no rows"
