"""Terminal display of a run: live progress and the final summary.

A terminal shows a bar for each step and download. A model in this process also counts its tokens. Piped output has a
line for each finished task, and at most one every 30 s for running work.
"""

from __future__ import annotations

import io
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING, TextIO, cast

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from refinery.cli.interrupt import ending_with, prompt_exit
from refinery.cli.printing import TextConsole, console, print_wide_table
from refinery.errors.terminal import printable, wrap_prose
from refinery.models.files.asking import describe_asking
from refinery.pipeline import progress

if TYPE_CHECKING:
    from refinery.spec.spec import Spec
    from refinery.store.store import Row
    from reports.data import ReportData
    from reports.verdict import Closing


_ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


class _LibraryOutput(io.TextIOBase):
    """Stands in for stderr under a live display. Finished lines are printed above it. A line that a library redraws,
    as tqdm does its bar, is kept in `bar` for the display to draw."""

    def __init__(self, console: Console, stream: TextIO):
        self.rich_proxied_file = stream
        """By this name, rich's consoles write to the real stream."""
        self._console, self._line, self._redrawn = console, "", False

    @property
    def bar(self) -> str:
        return self._line.strip() if self._redrawn else ""

    def write(self, text: str) -> int:
        for part in re.split(r"(\r?\n|\r)", _ESCAPES.sub("", text)):
            if part == "\r":
                self._line, self._redrawn = "", True
            elif part.endswith("\n"):
                self.end_line()
            else:
                self._line += part
        return len(text)

    def end_line(self) -> None:
        line, is_bar = self._line, self._redrawn and "%|" in self._line
        self._line, self._redrawn = "", False
        if line.strip() and not is_bar:  # nested bars move between their rows by line ends
            _print_prose(self._console, line)

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self.rich_proxied_file.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self.rich_proxied_file.encoding


@contextmanager
def _live(console: Console, draw: Callable[[], RenderableType], per_second: int) -> Iterator[None]:
    """Keep `draw()` at the foot of a terminal for the block, and leave nothing of it."""
    if not console.is_terminal:
        yield
        return
    libraries = _LibraryOutput(console, sys.stderr)

    def draw_all() -> RenderableType:
        bar = [Text(libraries.bar, style="dim", overflow="ellipsis", no_wrap=True)] if libraries.bar else []
        return Group(draw(), *bar)

    with (
        Live(
            console=console,
            get_renderable=draw_all,
            refresh_per_second=per_second,
            transient=True,
            redirect_stderr=False,
        ) as live,
        redirect_stderr(cast(TextIO, libraries)),
    ):
        live.refresh()
        try:
            yield
        finally:
            libraries.end_line()


@contextmanager
def spinner(activity: str) -> Iterator[None]:
    """Show `activity` in a terminal. Print results after the block: they would share the spinner's line."""
    turning = Spinner("dots", Text(activity))
    with _live(TextConsole(stderr=True), lambda: turning, per_second=12):
        yield


class Display(progress.Progress):
    """Progress on stderr. If that is not a terminal, prints plain lines, or nothing if `lines` is false."""

    def __init__(self, lines: bool = True):
        self.console: Console = TextConsole(stderr=True)
        super().__init__(lambda line: _print_prose(self.console, line))
        self.lines = lines and not self.console.is_terminal
        self._shown = ExitStack()

    @contextmanager
    def during(self, stage: str) -> Iterator[None]:
        with super().during(stage):
            self._shown.enter_context(_live(self.console, self._draw, per_second=4))
            try:
                yield
            finally:
                self.end()

    def end(self) -> None:
        """Stop the live display, which would garble output on stdout."""
        self._shown.close()

    def report(self, spec: Spec, data: Sequence[ReportData], files: Sequence[tuple[str, Path]]) -> None:
        self.end()
        show_report(spec, data, files)

    def _draw(self) -> RenderableType:
        """Draw one line per task, plus details of the running one."""
        grid = Table.grid(padding=(0, 2, 0, 0), expand=True)
        grid.add_column(overflow="ellipsis", no_wrap=True, max_width=self.console.width * 2 // 5)
        grid.add_column(no_wrap=True)
        grid.add_column(no_wrap=True)
        grid.add_column(overflow="ellipsis", no_wrap=True, ratio=1)
        below: list[Text] = []
        for task in self.bars.tasks[-12:]:
            bar = ProgressBar(total=task.total or 1, completed=task.completed, width=16)
            count, pace = progress.describe_count(task), progress.describe_pace(task)
            grid.add_row(Text(task.description), bar, Text(count), Text(pace))
            if not task.finished:
                below = [Text(f"  {note}", "dim", overflow="ellipsis", no_wrap=True) for note in task.fields["notes"]]
        if not below and self.doing:
            below = [Text(self.doing, style="dim")]
        return Group(grid, *below)


def _print_prose(out: Console, text: str, style: str = "") -> None:
    """A terminal would break a long line inside a word or a number; a log keeps it whole."""
    out.print(
        wrap_prose(printable(text), out.width) if out.is_terminal else text, style=style, markup=False, soft_wrap=True
    )


# ---- the final summary


def show_report(spec: Spec, data: Sequence[ReportData], files: Sequence[tuple[str, Path]]) -> None:
    """Print what changed and what was forgotten, then caveats, the report files, and any verdict."""
    from reports.blocks import Paragraph
    from reports.formats import terminal
    from reports.sections.methods import close_on_methods
    from reports.verdict import close_on_best, close_on_chosen

    out = console()
    closing = None
    if not spec.matrix:
        is_one_evaluation = spec.train is None and len(spec.compared) == 1
        closing = close_on_best(data[0]) if is_one_evaluation else close_on_chosen(data[0])
        _show_comparison(out, data[0], briefly=closing is not None or bool(spec.report.comparisons))
    for kind, path in files:
        out.print(f"{kind} report: {path}", soft_wrap=True)
    if spec.matrix:
        _show_matrix(out, spec)
    elif compared := close_on_methods(data[0]):
        terminal.draw(out, [Paragraph(""), *compared])
    if closing:
        _show_closing(out, closing)
        for line in describe_asking(spec.source if closing.folder else None):
            out.print(printable(line), markup=False, highlight=False, soft_wrap=True)


def _show_closing(out: Console, closing: Closing) -> None:
    from reports.formats import terminal

    for line in ["", *closing.example_lines()]:
        _print_prose(out, line)
    terminal.draw(out, closing.table_blocks())
    out.print()
    for lines, style in (
        (closing.findings, "bold"),
        (closing.advice, "yellow"),
        (closing.weights_lines(), ""),
    ):
        for line in lines:
            _print_prose(out, line, style)


def _show_comparison(out: Console, data: ReportData, *, briefly: bool) -> None:
    """`briefly`: a verdict follows with its own table. Weights from elsewhere keep their line of means, which scripts
    read, and which alone shows the candidate of a repair that was not chosen."""
    from reports.blocks import Paragraph
    from reports.formats import terminal
    from reports.sections.summary import list_notes, tabulate_means
    from reports.sentences import describe_models

    notes = list_notes(data)
    if data.comparison is not None:
        if not briefly or data.spec.checkpoints:
            means = tabulate_means(data.comparison, narrow=True)
            terminal.draw_boxed(out, means)
            terminal.draw(out, [Paragraph(means.note, "note")])
        if not briefly:
            for said in describe_models(data.comparison.verdicts.values()):
                _print_prose(out, said, "bold")
    elif data.base and data.spec.evaluate and not data.spec.compared:
        notes.append(f"only the base was scored: `{data.spec.command('status')}` shows its scores")
    for note in notes:
        _print_prose(out, f"note: {note}", "yellow")


def _show_matrix(out: Console, spec: Spec) -> None:
    """For each point and method the mean over seeds of every benchmark's primary metric."""
    from refinery.pipeline.report import MATRIX, cell_scores
    from refinery.spec.spec import shown
    from refinery.store.store import Store

    store = Store(spec.store_path, read_only=True)
    rows = cell_scores(spec, store)
    benchmarks = list(dict.fromkeys(row["benchmark"] for row in rows))
    lines = []
    cells: dict[tuple[str, str], list[Row]] = {}
    for row in rows:
        cells.setdefault((row["point"], row["method"]), []).append(row)
    for (_, method), some in cells.items():
        keys = [shown(some[0]["keys"].get(key, "")) for key in spec.matrix]
        values = {name: [row["value"] for row in some if row["benchmark"] == name] for name in benchmarks}
        means = [f"{fmean(each):.3f}" if each else "" for each in values.values()]
        lines.append([*keys, method, str(len({row["seed"] for row in some})), *means])
    if rows:
        print_wide_table(out, [*spec.matrix, "method", "seeds", *benchmarks], lines, labels=len(spec.matrix) + 1)
    else:
        out.print("no scores yet")
    if spec.evaluate and spec.evaluate.skill_items == "staged":
        out.print(
            f"a skill's scores may be on more items or fewer: `{spec.command('compare')}` pairs them", markup=False
        )
    if failed := sum(row["status"] == "failed" for row in store.cells()):
        out.print(f"{failed} cells failed: `{spec.command('train')}` retries them", markup=False)
    out.print(f"every score: {spec.store_path.parent / MATRIX}", soft_wrap=True)


@contextmanager
def measuring(command: str) -> Iterator[None]:
    """Show the progress of measures, and stop promptly on a signal."""
    from refinery.diagnostics import listening

    display, stopped = Display(), "interrupted: the embeddings and measures so far are stored"

    def report(what: str, done: int, total: int) -> None:
        if total:
            display.update(what, done, total)
        else:
            display.doing = what

    with ending_with(stopped), prompt_exit(stopped), display.during(command), listening(report):
        yield
