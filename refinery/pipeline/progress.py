"""A run's progress as log lines. refinery/cli/progress.py draws the same progress in a terminal."""

from __future__ import annotations

import math
import shutil
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

from rich.progress import Progress as Bars
from rich.progress import Task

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


def describe_count(task: Task) -> str:
    """ "60/100", or "60/100 MB" for a download."""
    return f"{task.completed:,}/{task.total:,}" + (f" {MEGABYTES}" if task.fields["unit"] == MEGABYTES else "")


def describe_pace(task: Task) -> str:
    """ "38 rows/s, 1 min 40 s left", after the tokens that this process has generated for it."""
    words = []
    if task.fields["tokens"] and not task.finished:
        words.append(f"{task.fields['tokens']:,} tokens")
    if task.speed and task.fields["unit"]:
        words.append(_format_rate(task.speed, task.fields["unit"]))
    if task.finished_time is not None:
        words.append(f"took {seconds(task.finished_time)}")
    elif task.time_remaining:
        words.append(f"{'up to ' * task.fields['may_end_early']}{seconds(task.time_remaining)} left")
    return ", ".join(words)


def _describe_task(task: Task) -> str:
    """ "rewritten 60/100, 38 rows/s, 1 s left, 120 requests"."""
    unit = task.fields["unit"]
    count = describe_count(task) if task.total else f"no {unit}" if unit else "nothing to do"
    return ", ".join(filter(None, [f"{task.description} {count}", describe_pace(task), *task.fields["notes"]]))


def _format_rate(per_second: float, unit: str) -> str:
    """0.02 rows/s, 3.5 rows/s, 1,200 rows/s: slow work must not look as if it stood still."""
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
        self.bars = Bars(speed_estimate_period=math.inf, get_time=time.monotonic, disable=True)
        """It counts, and estimates the time left. No period limits that, since one batch may take very long."""
        self.budgeted: set[str] = set()
        """Names of the tasks whose total is a budget."""
        self._lock = threading.Lock()
        self._heard = self._last_line = time.monotonic()
        self._said = ""
        self._current: Task | None = None
        """The task that reported last, downloads aside: generated tokens count for it."""

    @contextmanager
    def during(self, stage: str) -> Iterator[None]:
        """Attribute all progress within the block to this stage."""
        self.stage, self.doing, self._heard = stage, "", time.monotonic()
        for task_id in self.bars.task_ids:
            self.bars.remove_task(task_id)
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
        self.doing = ""  # the sources have been read
        notes, is_stored = [_fates(step.counts), _usage(step)], bool(step.usage.cached and not step.usage.sent)
        self._note(step.name, step.done, step.total, notes, unit="rows", is_stored=is_stored)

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
        task = self._note(name, whole if done >= total else int(done / 1e6), whole, [], unit=MEGABYTES)
        if done >= total:  # its long name would crowd the other tasks' lines
            self.bars.remove_task(task.id)

    def _count_tokens(self, count: int, ended: int) -> None:
        if (task := self._current) and not task.finished:
            task.fields["tokens"] += count
            self._log(task)

    def _note(
        self, name: str, done: int, total: int, notes: list[str], unit: str = "", *, is_stored: bool = False
    ) -> Task:
        """`is_stored`: the store had all that is done, so it says nothing of the rate."""
        with self._lock:
            task = next((each for each in self.bars.tasks if each.description == name), None)
            if task and not task.finished and name in self.budgeted:
                task.total = total  # the same training, whose end is now known
            if task is None or done < task.completed or total != task.total:  # such as the next benchmark
                task = self._begin_task(name, done, total, unit, task)
            elif is_stored and task.completed < done < total:
                task = self._begin_task(name, done, total, unit, task)
            was_finished = task.finished
            if done > task.completed or done >= total:
                self.bars.advance(task.id, done - task.completed)
            task.fields["notes"] = list(filter(None, notes))
            self._current = self._current if unit == MEGABYTES else task
        self._log(task, just_ended=task.finished and not was_finished)
        return task

    def _begin_task(self, name: str, done: int, total: int, unit: str, earlier: Task | None) -> Task:
        if earlier:
            self.bars.remove_task(earlier.id)
        task_id = self.bars.add_task(
            name, total=total, completed=done, unit=unit, notes=[], tokens=0, may_end_early=name in self.budgeted
        )
        if done < total:
            self.bars.advance(task_id, 0)  # so that the wait for the first rows counts in their rate
        return self.bars.tasks[-1]

    def _log(self, task: Task, just_ended: bool = False) -> None:
        now = time.monotonic()
        if self.lines and (just_ended or now - max(self._last_line, self._heard) >= LINE_SECONDS):
            self._last_line = now
            if (words := f"{self.stage}: {_describe_task(task)}") != self._said:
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
                under_way = [_describe_task(task) for task in self.bars.tasks if not task.finished]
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
