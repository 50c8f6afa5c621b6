"""A run's progress as log lines. refinery/cli/progress.py draws the same progress in a terminal."""

from __future__ import annotations

import math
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
from refinery.models.local import meter
from refinery.models.quiet import watching_downloads
from refinery.records import EXPANDED, JOINED, ONLY_READ, SOURCE

if TYPE_CHECKING:
    from pathlib import Path

    from refinery.graph.run import StepProgress, StepResult
    from refinery.spec.spec import Spec
    from reports.data import ReportData

LINE_SECONDS = 30.0
"""Minimum seconds between any line and the next one about running work."""
SILENT_SECONDS = 30.0
"""After this long without a line, log what is running; the wait doubles for each further line."""
WINDOW_SECONDS = 20.0
"""Rates are averaged over this many recent seconds."""
WINDOW_STEPS = 64
"""And over this many steps of a run that ends by itself, since it pauses after every few to read its rows."""
SILENCE = 4.0
"""Report no rate once the elapsed time exceeds this multiple of the time span in which progress arrived."""
BURST_SECONDS = 1.0
"""A batch's rows end within this time, and its first row alone says nothing of the rate."""
ENDED_SHARE = 0.25
"""Share of the generated tokens that must be in finished answers before their length is estimated."""
MEGABYTES = "MB"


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
class Generation:
    """What a model in this process has generated for a task."""

    started: float
    """When the first tokens came."""
    done_before: int
    """The task's count at that time."""
    tokens: int = 0
    ended: int = 0
    """Finished answers."""
    ended_tokens: int = 0

    def rate(self) -> float:
        """Tokens per second; 0 in the first second."""
        return self.tokens / passed if (passed := time.monotonic() - self.started) >= 1 else 0.0

    def seconds_left(self, begun: int, total: int, in_flight: int) -> float:
        """Estimate from tokens, since a batch's answers advance together and end in a burst; 0 if unknown."""
        if not self.ended or self.ended_tokens < ENDED_SHARE * self.tokens or not (rate := self.rate()):
            return 0.0
        # Short answers end first: their mean is too low, and all tokens over the finished answers too high.
        length = math.sqrt(self.ended_tokens * self.tokens) / self.ended
        if begun == self.done_before:
            return 0.0
        answers_per_row = (self.ended + in_flight) / (begun - self.done_before)
        answers = self.ended + in_flight + (total - begun) * answers_per_row
        return max(answers * length - self.tokens, 0.0) / rate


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
    generation: Generation | None = None
    in_flight: int = 0
    may_end_early: bool = False
    begun: int = 0
    """Rows that were done or running at some time. A step on all rows counts none as done until its end."""

    def note(self, done: int, total: int, spent: int = 0, in_flight: int = 0) -> None:
        now = time.monotonic()
        if done < self.done:  # a new task under the same name, such as the next benchmark
            self.started, self.ended, self.generation, self.begun = now, None, None, 0
            self.samples.clear()
        self.done, self.total, self.in_flight = done, total, in_flight
        self.begun = min(max(self.begun, done + in_flight), total)
        self.ended = (self.ended or now) if done >= total else None
        new = not self.samples or self.samples[-1][1:] != (done, spent)
        if new and (not self.samples or now - self.samples[-1][0] > 0.2 or done >= total):
            self.samples.append((now, done, spent))
        fewest = WINDOW_STEPS if self.may_end_early else 2
        while len(self.samples) > fewest and now - self.samples[1][0] > WINDOW_SECONDS:
            self.samples.popleft()

    def rates(self) -> tuple[float, float]:
        """Return (rows, tokens) per second; 0 if unknown, as when only cached results came and then nothing."""
        if len(self.samples) < 2:
            return 0.0, 0.0
        (start, rows, spent), (last, *now) = self.samples[0], self.samples[-1]
        passed = (self.ended or time.monotonic()) - start
        passed = max(passed, last - start)
        is_burst_starting = now[0] - rows == 1 and self.in_flight > 1 and time.monotonic() - last < BURST_SECONDS
        if is_burst_starting or passed > SILENCE * (last - start):
            return 0.0, 0.0
        return ((now[0] - rows) / passed, (now[1] - spent) / passed) if passed > 0 else (0.0, 0.0)

    def pace(self) -> str:
        """ "38 rows/s, 1 min 40 s left"; while this process generates, "4,200 tokens, 85 tokens/s, 50 s left"."""
        rows, _ = self.rates()
        generated = [f"{self.generation.tokens:,} tokens"] if self.generation and self.ended is None else []
        if self.generation and generated and self.unit:
            rate, left = self.generation.rate(), self.generation.seconds_left(self.begun, self.total, self.in_flight)
            generated += [_format_rate(rate, "tokens")] if rate else []
            return ", ".join(generated + ([f"{seconds(left)} left"] if left else []))
        words = [_format_rate(rows, self.unit)] if rows and self.unit else generated
        if self.ended is not None:
            words.append(f"took {seconds(self.ended - self.started)}")
        elif rows and (left := self._seconds_left(rows)) > 0:
            words.append(f"{'up to ' * self.may_end_early}{seconds(left)} left")
        return ", ".join(words)

    def _seconds_left(self, rate: float) -> float:
        if self.unit:
            return (self.total - self.done) / rate
        # A checkpoint or a step takes long, and the estimate must not rise while it is worked on.
        (start, before, _), (last, done, _) = self.samples[0], self.samples[-1]
        return (self.total - self.done) * (last - start) / (done - before) - (time.monotonic() - last)

    def count(self) -> str:
        """ "60/100", or "60/100 MB" for a download."""
        return f"{self.done:,}/{self.total:,}" + (f" {MEGABYTES}" if self.unit == MEGABYTES else "")

    def words(self) -> str:
        """ "rewritten 60/100, 38 rows/s, 1 s left, 120 requests"."""
        count = self.count() if self.total else f"no {self.unit}" if self.unit else "nothing to do"
        return ", ".join([f"{self.name} {count}", *filter(None, [self.pace()]), *self.notes])


def _format_rate(per_second: float, unit: str) -> str:
    """0.02 rows/s, 3.5 rows/s, 1,200 tokens/s: slow work must not look as if it stood still."""
    digits = ".1g" if per_second < 0.1 else ".1f" if per_second < 10 else ",.0f"
    return f"{per_second:{digits}} {unit}/s"


def to_stderr(line: str) -> None:
    line = printable(line)
    print(
        wrap_prose(line, shutil.get_terminal_size().columns) if sys.stderr.isatty() else line,
        file=sys.stderr,
        flush=True,
    )


class Progress:
    """Receives progress updates at any rate and logs them: one line per finished task, and one on running work every
    half minute. `say` takes a line."""

    lines = True
    """False if running tasks are shown in another way, or not at all."""

    def __init__(self, say: Callable[[str], None] = to_stderr):
        self.say = say
        self.stage = ""
        self.doing = ""
        """The current activity, until a task reports it: "reading the rows of fused"."""
        self.tasks: dict[str, Task] = {}
        self.budgeted: set[str] = set()
        """Names of the tasks whose total is a budget."""
        self.lock = threading.Lock()
        self._heard = self._last_line = time.monotonic()
        self._said = ""
        self._current: Task | None = None
        """The task that reported last, downloads aside: generated tokens count for it."""

    @contextmanager
    def during(self, stage: str) -> Iterator[None]:
        """Attribute all progress within the block to this stage."""
        self.stage, self.doing, self.tasks, self._heard = stage, "", {}, time.monotonic()
        self._current, over = None, threading.Event()
        threading.Thread(target=self._break_silence, args=[over], name="progress", daemon=True).start()
        try:
            with meter.listening(self._count_tokens), watching_downloads(self._download):
                yield
        finally:
            over.set()

    def update(self, name: str, done: int, total: int, note: str = "") -> None:
        """`name` has finished `done` of `total`."""
        self._note(name, done, total, [note] if note else [])

    def requests(self, name: str, done: int, total: int, note: str = "") -> None:
        """`update` for a task that counts requests to a model."""
        self._note(name, done, total, [note] if note else [], unit="requests")

    def step(self, step: StepProgress) -> None:
        """Report the progress of a graph step; the callback for run_graph."""
        usage, self.doing = step.usage, ""  # the sources have been read
        spent = usage.prompt_tokens + usage.completion_tokens
        notes = [_fates(step.counts), _usage(step)]
        self._note(step.name, step.done, step.total, notes, spent, unit="rows", in_flight=usage.in_flight)

    def note(self, text: str) -> None:
        """Log a permanent line."""
        self._heard = time.monotonic()
        self.say(text)

    def report(self, spec: Spec, data: Sequence[ReportData], files: Sequence[tuple[str, Path]]) -> None:
        """Announce the report written from `data`; `files` holds (format, file) pairs."""
        from reports.formats import terminal
        from reports.sections.methods import close_on_methods
        from reports.verdict import close_on_chosen

        for kind, path in files:
            self.note(f"{kind} report: {path}")
        for compared in filter(None, map(close_on_methods, data)):
            self.note(terminal.text(compared))
        for closing in filter(None, map(close_on_chosen, data)):
            self.note(str(closing))

    def _download(self, name: str, done: int, total: int) -> None:
        name, whole = f"downloading {name.rpartition('/')[2]}", math.ceil(total / 1e6)
        self._note(name, whole if done >= total else int(done / 1e6), whole, [], unit=MEGABYTES)
        if done >= total:  # its long name would crowd the other tasks' lines
            with self.lock:
                self.tasks.pop(name, None)

    def _count_tokens(self, count: int, ended_lengths: Sequence[int]) -> None:
        with self.lock:
            if (task := self._current) is None or task.ended is not None:
                return
            generation = task.generation = task.generation or Generation(time.monotonic(), task.done)
            generation.tokens += count
            generation.ended += len(ended_lengths)
            generation.ended_tokens += sum(ended_lengths)
        self._log(task)

    def _note(
        self, name: str, done: int, total: int, notes: list[str], spent: int = 0, unit: str = "", in_flight: int = 0
    ) -> None:
        with self.lock:
            task = self.tasks.setdefault(name, Task(name, unit=unit, may_end_early=name in self.budgeted))
            was_done = task.ended is not None
            task.note(done, total, spent, in_flight)
            task.notes = [note for note in notes if note]
            self._current = self._current if unit == MEGABYTES else task
            if spent and task.notes and not task.generation and (speed := task.rates()[1]):
                task.notes[-1] += f", {_format_rate(speed, 'tokens')}"
        self._log(task, just_ended=done >= total and not was_done)

    def _log(self, task: Task, just_ended: bool = False) -> None:
        now = time.monotonic()
        if self.lines and (just_ended or now - max(self._last_line, self._heard) >= LINE_SECONDS):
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
                self._last_line = time.monotonic()
                self.say(f"{self.stage}: still at {'; '.join(under_way) or self.doing or 'work'} ({seconds(silent)})")


def _fates(counts: Counter[tuple[str, str]]) -> str:
    """ "3 kept, 40 changed, 2 dropped"."""
    by_action: Counter[str] = Counter()
    for (action, reason), n in counts.items():
        if reason != ONLY_READ:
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


def _describe_fate(action: str, reason: str) -> str:
    if (action, reason) == ("dropped", EXPANDED):  # nothing was lost
        return "replaced by their questions"
    if (action, reason) == ("dropped", JOINED):
        return "put back into their dialogues"
    return action.replace("_", " ") + ("" if reason == "ok" else f" ({reason})")


def describe(result: StepResult) -> str:
    """One finished step in words: rows by action and reason."""
    counts = dict(result.counts)
    rows = result.rows - counts.pop(("dropped", ONLY_READ), 0)
    parts = [f"{n:,} {_describe_fate(action, reason)}" for (action, reason), n in counts.items()]
    ran = "read" if result.op == SOURCE else f"{min(result.ran, rows):,} of {rows:,} rows run"
    if result.usage.cached:
        ran += f" ({result.usage.sent:,} new requests, {result.usage.cached:,} from the store)"
    state = ran if result.ran else "up to date"
    return f"{rows:,} rows: {', '.join(parts)}; {state}" if parts else "no rows"
