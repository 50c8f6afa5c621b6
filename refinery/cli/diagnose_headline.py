"""The default output of `refinery diagnose`: the quick measures, where the data moved, and then the most important
other measures, bad ones first; for a matrix, a table of its points.

A measure is bad if its whole 95% interval lies on the wrong side of a bound, good if it lies on the right side, and
otherwise open. The bounds are conventions, loose enough that a bad measure is worth reading rows for.
"""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from rich.console import Console
from rich.text import Text

from refinery.cli.printing import console, fields, print_wide_table
from refinery.diagnostics import REFINED_ONLY, describe_scale, meaning
from refinery.diagnostics._groups import Grouping
from refinery.diagnostics.faithfulness import describe_sample
from refinery.pipeline.diagnose import Measured
from refinery.store.store import Row
from reports import numbers as table
from reports.versions import MEASURED, PointMeasures, tabulate_groups, tabulate_points

WIDTH = 80
VALUE, COUNT = 24, 8
MOST = 10
"""Measures shown; each takes two lines."""
LABEL = 30
"""Longer labels of points are listed above their table."""

State = Literal["bad", "open", "good"]


@dataclass(frozen=True, slots=True)
class Bounds:
    """One measure, and the bounds beyond which it looks bad."""

    name: str
    bad: str
    """Message shown if it looks bad."""
    good: str
    below: float | None = None
    above: float | None = None
    than: str = ""
    """A measure that `above` is added to."""

    def state(self, row: Row, others: Mapping[str, Row]) -> State:
        """A measure without an interval is taken at its value."""
        low = row["value"] if row["low"] is None else row["low"]
        high = row["value"] if row["high"] is None else row["high"]
        above = self.above
        if above is not None and self.than:
            other = others.get(self.than, {}).get("value")
            above = None if other is None else above + other
        if (self.below is not None and high < self.below) or (above is not None and low > above):
            return "bad"
        fine = (self.below is None or low >= self.below) and (above is None or high <= above)
        return "good" if fine else "open"


FAITHFULNESS = (
    Bounds("sample_wrong", "A person found wrong rows in a random sample.", "", above=0),
    Bounds("graded_low", "Answers that their judges failed are delivered.", "", above=0),
    Bounds("doubtful", "Numbers, names or negation differ from the reference's.", "", above=0),
    Bounds("not_entailed", "Sentences were added, dropped or contradicted; some will be false alarms.", "", above=0),
    Bounds("grade", "", ""),
    Bounds("checked", "", ""),
)
"""They come first. One doubtful row is enough for a flag."""
ALWAYS = ("fell_back", "cosine_mean", "mmd2", "human_wins", "model_wins")
"""Shown however many others there are."""
GROUPS, GROUPINGS = 5, 3
"""Shown unless all are asked for."""
DOUBTS = 2
"""Doubtful sentences shown."""

QUICK = (
    Bounds("words_ratio", "Responses differ in length.", "Responses have about the same length.", below=0.6, above=1.6),
    Bounds("identical", "Most answers are as they were.", "Most answers were rewritten.", above=0.5),
    Bounds("rouge_l", "", "1 same words in the same order, 0 none in common."),
)
"""The first screen."""

LOOKS = (
    Bounds(
        "answer_change",
        "Refining broke right answers: add a check_answer.",
        "It broke no more right answers than it mended.",
        below=0,
    ),
    Bounds("answer_refined", "Wrong answers are taught: add a check_answer.", "What is taught is right.", below=0.9),
    Bounds(
        "false_accepts",
        "Wrong answers pass the filter: raise its threshold.",
        "Few of those let through are wrong.",
        above=0.1,
    ),
    Bounds(
        "false_rejects",
        "The filter rejects right answers: lower its threshold.",
        "Few of those rejected were right.",
        above=0.3,
    ),
    Bounds("fell_back", "Many rows fell back to the reference.", "Few rows fell back.", above=0.3),
    Bounds("numbers_kept", "Numbers were dropped or changed.", "Nearly all numbers are kept.", below=0.9),
    Bounds("numbers_made_up", "Many numbers are not in the reference.", "Few numbers are made up.", above=0.2),
    Bounds("names_made_up", "Many names are not in the reference.", "Few names are made up.", above=0.2),
    Bounds(
        "cosine_mean", "The meaning moved far.", "The subject is the same; a cosine sees no changed fact.", below=0.7
    ),
    Bounds("mmd2", "", "Embedding divergence: 0 if both sets of answers are spread alike."),
    Bounds(
        "openings_refined",
        "Answers begin alike: a template.",
        "Answers begin no more alike than references.",
        above=0.1,
        than="openings_raw",
    ),
    Bounds(
        "compression_change",
        "Answers repeat each other more.",
        "Answers repeat each other no more than before.",
        above=0,
    ),
    Bounds(
        "refusals_change", "There are more apologies and refusals.", "There are no more apologies or refusals.", above=0
    ),
    Bounds("courtesy_change", "More answers open with a courtesy.", "No more answers open with a courtesy.", above=0),
    Bounds(
        "nll_change",
        "Responses are further from what the model would say.",
        "Responses are more natural to the model.",
        above=0,
    ),
    Bounds(
        "own_cosine_change",
        "Refining moved away from the model's own answers.",
        "Refining moved towards the model's own answers.",
        below=0,
    ),
    Bounds("human_wins", "People prefer the references.", "People prefer the responses.", below=0.5),
    Bounds("model_wins", "Judges prefer the references.", "Judges prefer the responses.", below=0.5),
)


def show_glance(found: Measured) -> None:
    out = console(WIDTH)
    facts = table.counted(found.pairs, "pair")
    facts += f", {found.fell_back:,} fell back" if found.fell_back else ""
    facts += f", {found.mixed_in:,} rows mixed in left out" if found.mixed_in else ""
    out.print(Text(f"{found.raw} → {found.refined}", style="bold"), Text(facts, style="dim"))
    for look, row, state in _seen(found, QUICK):
        _line(out, look, row, state)


def show_headline(found: Measured, others: Sequence[tuple[str, str]]) -> None:
    """Print what follows `show_glance`. `others`: comparisons that --full shows besides."""
    out = console(WIDTH)
    is_in_doubt, lines = _show_faithfulness(out, found)
    seen = sorted(_seen(found, LOOKS), key=lambda one: ("bad", "open", "good").index(one[2]))
    ahead = False
    optional = [one for one in seen if one[0].name not in ALWAYS]
    most = MOST - (len(seen) - len(optional))
    hidden = optional[min(most, max(most - lines // 2, sum(state == "bad" for *_, state in optional))) :]
    seen = [one for one in seen if one not in hidden]
    for look, row, state in seen:
        if state == "bad" and not ahead:
            out.print(Text("\nAlso look at" if is_in_doubt else "\nLook at these first", style="bold red"))
            ahead = True
        elif state != "bad" and (ahead or row is seen[0][1]):
            out.print(Text("\nThe rest" if ahead or is_in_doubt else "\nNo measure is flagged", style="bold"))
            ahead = False
        _line(out, look, row, state)
    if not seen:
        out.print("no rows to measure" if not found.pairs else "nothing could be measured")
    _foot(out, found, others)


def show_groups(groupings: Sequence[Grouping], *, all_groups: bool) -> None:
    out = console(WIDTH)
    for grouping in groupings if all_groups else groupings[:GROUPINGS]:
        shown = grouping.groups if all_groups else grouping.groups[:GROUPS]
        part = f", {len(shown)} of {len(grouping.groups)}" if len(shown) < len(grouping.groups) else ""
        out.print(Text(f"\nWhere it moved most, by {grouping.by}{part}", style="bold"))
        title, *lines = tabulate_groups(shown)
        for name, rows, *cells in (title, *lines):
            label = Text(name)
            label.truncate(WIDTH - 57, overflow="ellipsis", pad=True)
            numbers = f"{rows:>6}{cells[0]:>19}{cells[1]:>17}{cells[2]:>15}"
            out.print(label + Text(numbers), style="dim" if rows == title[1] else "")
    if groupings and not all_groups:
        out.print(Text(f"    --by NAME shows all of one: {', '.join(each.by for each in groupings)}", style="dim"))


def _show_faithfulness(out: Console, found: Measured) -> tuple[bool, int]:
    """Returns whether any row is in doubt, and how many lines were printed."""
    seen = list(_seen(found, FAITHFULNESS))
    if seen:
        out.print(Text("\nAre the answers still true?", style="bold"))
    for look, row, _ in seen:
        _line(out, look, row, "bad" if look.bad and row["value"] else "open")
    doubts = [each for _, row, _ in seen for each in row["detail"].get("doubts", [])]
    lines = []
    for doubt in list({each["id"]: each for each in doubts}.values())[:DOUBTS]:
        lines += [f"  {textwrap.shorten(doubt['id'] + ' ' + doubt['question'], WIDTH - 2, placeholder=' …')}"]
        for text in (f"reference: {doubt['reference']}", doubt["text"]):
            lines += textwrap.wrap(
                text, WIDTH, initial_indent="    ", subsequent_indent="      ", max_lines=2, placeholder=" …"
            )
    for line in lines:
        out.print(Text(line))
    return any(look.bad and row["value"] for look, row, _ in seen), 2 * (len(seen) + bool(seen)) + len(lines)


def show_points(step: str, points: Sequence[PointMeasures], notes: Sequence[str] = ()) -> None:
    """Print the table that compares the points of a matrix."""
    out = console()
    out.print(Text(f"{step} at {len(points)} points of the matrix", style="bold"))
    lines = tabulate_points(points)
    if max(len(line[1]) for line in lines) > LABEL:
        out.print(fields([(number, label) for number, label, *_ in lines[1:]], indent=0), "")
        print_measures(out, [[number, *cells] for number, _, *cells in lines], labels=1)
    else:
        print_measures(out, lines, labels=2)
    for line in (MEASURED, *(f"note: {note}" for note in notes), "--point N shows one point."):
        out.print(Text(line, style="dim"))


def print_measures(out: Console, lines: Sequence[Sequence[str]], labels: int) -> None:
    """Print titles and lines, in which each value after the labels is followed by its n. The two stay together when a
    narrow terminal splits the table."""
    joined = [list(line[:labels]) for line in lines]
    for column in range(labels, len(lines[0]), 2):
        width = max(len(line[column + 1]) for line in lines)
        for cells, line in zip(joined, lines, strict=True):
            cells.append(f"{line[column]}  {line[column + 1]:>{width}}")
    print_wide_table(out, joined[0], joined[1:], labels)


def _seen(found: Measured, looks: Sequence[Bounds]) -> Iterator[tuple[Bounds, Row, State]]:
    """Yield the measures to show, one per gate; if some rows fell back, over the refined rows only."""
    rows = {row["name"]: row for row in found.rows}
    for look in looks:
        for name in sorted(rows):
            if name.endswith(REFINED_ONLY) or name.split(":")[0] != look.name:
                continue
            only = rows.get(name + REFINED_ONLY) if found.fell_back and look.name != "identical" else None
            row = only or rows[name]
            is_nothing = row["value"] == 0 and (row["family"] == "style" or look.name == "fell_back")
            if row["value"] is not None and not is_nothing:
                yield look, row, look.state(row, rows)


def _line(out: Console, look: Bounds, row: Row, state: State) -> None:
    label, how = meaning(row["family"], row["name"]) or (row["name"], "")
    gate = row["name"].removesuffix(REFINED_ONLY).partition(":")[2]
    label = f"{label}: {gate}" if gate else label
    head = "! " if state == "bad" else "  "
    room = WIDTH - VALUE - COUNT - len(head)
    label = label if len(label) < room else label[: room - 2] + "…"
    ends = f" [{_number(row['low'])}, {_number(row['high'])}]" if row["low"] is not None else ""
    value = _number(row["value"])
    if look.name == "mmd2" and "p" in row["detail"]:
        value, ends = table.fixed(row["value"], 3), f" ({table.p_said(row['detail']['p'])})"
    values = f"{value + ends:>{VALUE}}{'n ' + format(row['n'], ','):>{COUNT}}"
    out.print(Text(f"{head}{label:<{room}}{values}", style="red" if state == "bad" else ""))
    said = {"bad": look.bad, "good": look.good, "open": how}[state]
    if look.name == "sample_wrong":
        said = describe_sample(row)
    elif state == "bad" and row["family"] == "style":  # two decimals may hide the change
        said = f"{said.removesuffix('.')}: {round(row['value'] * row['n']):,} more."
    for line in textwrap.wrap(f"{said} {describe_scale(row)}", WIDTH - 4):
        out.print(Text(f"    {line}", style="dim"))


def _number(value: float) -> str:
    return table.fixed(value, 2 if abs(value) < 100 else 0)


def _foot(out: Console, found: Measured, others: Sequence[tuple[str, str]]) -> None:
    out.print()
    for note in found.notes:
        lines = textwrap.wrap(f"note: {note}", WIDTH, max_lines=2, placeholder=" …")
        out.print(Text("\n".join(lines), style="dim"))
    rest = f", and {', '.join(f'{raw} → {refined}' for raw, refined in others)}" if others else ""
    said = "Intervals are 95%; a measure is flagged if its interval is past a rule of thumb."
    said += f" --full shows all measures{rest}; --json has them exactly."
    out.print(Text(said, style="dim"))
