"""Render a comparison of two arms as blocks: for a terminal, a notebook and `print`."""

import math

from evals.compare import pairs
from evals.compare.comparable import grouped
from evals.compare.gates import unit_of
from evals.compare.pairs import Line
from evals.stats import odds_ratio
from reports import numbers
from reports.blocks import Block, Cells, Paragraph, Table
from reports.formats import html, terminal

APART = {
    "nats": "moved from the base, forward KL in nats a token: lower is nearer to the base",
    "bits": "likelihood of given answers, bits a byte: lower is likelier",
}
"""Units other than points, each with the caption of its table."""
CURE = "--accept SETTING compares all the same"
HOW_TO_READ = """p: adjusted (Holm) over all benchmarks shown; of means as it is. finds: where no
difference was found, the smallest true one that would be, in 4 cases of 5; of
benchmarks at 5% over their number, so that it is rather too large.
lost, gained: items on which A, B did better, a run. odds: gained for a lost.
McNemar p: the largest of all pairs of runs. flips p: sign flips of items.
h: Cohen's; 0.2 is small."""


class Compared(pairs.Compared):
    """Paired differences of two arms. Displays as tables in a notebook and when printed."""

    def __str__(self) -> str:
        return terminal.text(self.blocks())

    def _repr_html_(self) -> str:
        return html.Page().sections(self.blocks())

    def blocks(self, explained: bool = True) -> list[Block]:
        """`explained`: with a legend of the columns."""
        found: list[Block] = [Paragraph(f"A {self.first}\nB {self.second}", "lead")]
        asked = [line for line in self.lines if line.changes and line.kind != "movement"]
        lines = [*(line for line in self.lines if unit_of(line.name) == "pp"), *self.means.values()]
        if self.lines:
            runs = self.lines[0].runs
            paired = f"{runs} pairs of runs" if runs > 1 else "one pair of runs: intervals speak of items alone"
            found.append(Paragraph(f"B - A in points, 95% intervals; {paired}"))
        found += [Table.of([_difference(line) for line in lines])] if lines else []
        found += [Table.of([_changes(line) for line in asked])] if asked else []
        for unit, words in APART.items():
            if apart := [line for line in self.lines if unit_of(line.name) == unit]:
                found += [Paragraph(words), Table.of([_in_unit(line) for line in apart])]
        found += [Paragraph(HOW_TO_READ, "note")] if self.lines and explained else []
        return [*found, *self._cautions()]

    def _cautions(self) -> list[Block]:
        refused = grouped(self.refused.items())
        cure = self.lines and any("not comparable" in words for words in refused)
        found = [*refused, *([CURE] if cure else [])]
        warned = [f"{line.name}: {words}" for line in self.lines for words in line.warnings]
        notes = [*dict.fromkeys(warned), *self.notes]
        return [*(Paragraph(words, "warning") for words in found), *(Paragraph(words, "note") for words in notes)]


def _difference(line: Line) -> Cells:
    shares = all(0 <= value <= 1 for value in (line.first, line.second))
    first: Cells = {"benchmark": line.name, "A": f"{100 * line.first:.1f}", "B": f"{100 * line.second:.1f}"}
    finds = numbers.detectable(line.detectable, shares) if line.null else ""
    return first | {"B - A": numbers.points_interval(line.difference), "p": _p(_adjusted(line)), "finds": finds}


def _in_unit(line: Line) -> Cells:
    first: Cells = {"prompts": line.name, "A": f"{line.first:.3f}", "B": f"{line.second:.3f}"}
    finds = f"{line.detectable:.3f}" if line.null else ""
    return first | {"B - A": numbers.units_interval(line.difference), "p": _p(_adjusted(line)), "finds": finds}


def _adjusted(line: Line) -> float:
    return line.difference.p if math.isnan(line.p_holm) else line.p_holm


def _changes(line: Line) -> Cells:
    lost, gained = (sum(getattr(change, side) for change in line.changes) for side in ("lost", "gained"))
    runs = len(line.changes)
    odds = odds_ratio(lost, gained)[0]
    return {
        "benchmark": line.name,
        "items": numbers.count(line.n),
        "lost": str(lost) if runs == 1 else f"{lost / runs:.1f}",
        "gained": str(gained) if runs == 1 else f"{gained / runs:.1f}",
        "odds": "" if math.isnan(odds) else numbers.fixed(odds, 2),
        "McNemar p": _p(max(change.mcnemar for change in line.changes)),
        "flips p": _p(line.sign_flip),
        "h": "" if math.isnan(line.cohens_h) else numbers.fixed(line.cohens_h, 2, sign=True),
    }


def _p(value: float) -> str:
    return "" if math.isnan(value) else numbers.p_value(value)
