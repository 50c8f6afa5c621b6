"""Render a comparison of two arms as blocks: for a terminal, a notebook and `print`."""

import math
from collections.abc import Sequence
from dataclasses import replace

from evals.compare import results
from evals.compare.comparable import grouped
from evals.compare.results import Line
from evals.stats import odds_ratio
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Heading, Paragraph, Table
from reports.data import VALIDATION
from reports.formats import html, terminal
from reports.sentences import describe_model

APART = {
    "nats": "Forward KL from the base model, nats per token; lower is closer to the base",
    "bits": "Loss on given answers, bits per byte; lower is better",
    "perplexity": "Perplexity; lower is better",
    "cosine": "Similarity to the references, a cosine",
    "": "Scores on scales of their own",
}
"""Units other than points, each with the caption of its table."""
UNTESTED = "measured without a standard error"
CURE = "pass --accept SETTING to compare anyway"
HOW_TO_READ = """p: paired test of B - A. Holm-adjusted over the benchmarks shown, so it can be
above 0.05 where the interval excludes 0; means are not adjusted.
MDE: minimum detectable effect at 80% power, shown where p is above 0.05.
Bonferroni-corrected over benchmarks, so conservative.
lost, gained: items on which B scores lower, higher than A; mean over seeds."""
OTHER_TESTS = """odds: gained / lost. McNemar p: exact test, the largest p of all pairs of runs.
flips p: sign-flip permutation test. h: Cohen's h; 0.2 is small.
These two p-values are not adjusted and ignore the variance between seeds."""


class Compared(results.Compared):
    """Paired differences of two arms. Displays as tables in a notebook and when printed."""

    def __str__(self) -> str:
        return terminal.text([*self.blocks(), *verdict_blocks([self])])

    def _repr_html_(self) -> str:
        return html.Page().sections([*self.blocks(), *verdict_blocks([self])])

    def blocks(self, explained: bool = True, *, all_tests: bool = False) -> list[Block]:
        """`explained`: with a legend of the columns. `all_tests`: with two more tests and effect sizes."""
        found: list[Block] = [Paragraph(f"A {self.first}\nB {self.second}", "lead")]
        asked = [line for line in self.lines if line.changes and line.kind != "movement"]
        every = [*self.lines, *self.means.values()]
        if lines := [line for line in every if line.unit == "pp"]:
            runs = self.lines[0].runs
            paired = f"{runs} pairs of runs" if runs > 1 else "one pair of runs, so no variance of seeds"
            found.append(Paragraph(f"B - A in points, 95% intervals; {paired}"))
        found += [Table.of([_difference(line) for line in lines])] if lines else []
        found += (
            [
                Table.of(
                    [
                        _changes(line) | (_other_tests(line) if all_tests else self._quote_outcome(line))
                        for line in asked
                    ]
                )
            ]
            if asked
            else []
        )
        for unit, words in APART.items():
            if apart := [line for line in every if line.unit == unit]:
                found += [Paragraph(words), Table.of([_in_unit(line) for line in apart])]
        if self.lines and explained:
            found.append(Paragraph(f"{HOW_TO_READ}\n{OTHER_TESTS}" if all_tests else HOW_TO_READ, "note"))
        return [*found, *self._cautions()]

    def verdict(self) -> str:
        """Word the verdict, and for benchmarks that are neither domain nor general what the tables' p shows. Distance
        from the base is neither good nor bad, so it is left out."""
        outcomes = self.outcomes
        judged = {*(outcomes.task.benchmarks if outcomes and outcomes.task else ())}
        judged |= {skill.name.partition("/")[0] for skill in (outcomes.skills if outcomes else ())}
        others: dict[str, list[str]] = {"better": [], "worse": [], "not significantly different": [], UNTESTED: []}
        for line in self.lines:
            is_judged = not line.beside and not judged.isdisjoint([line.name, line.name.partition("/")[0]])
            if line.kind != "movement" and not is_judged:
                others[_judge(line)].append(f"{line.name} ({_describe_change(line)})")
        sentences = [describe_model(replace(outcomes, not_compared=()))] if outcomes else []
        if clauses := [f"{outcome} on {', '.join(names)}" for outcome, names in others.items() if names]:
            sentences.append(f"Compared with {self.first}, {self.second} is {' and '.join(clauses)}.")
        if filtered := dict.fromkeys(line.beside for line in self.lines if line.beside and "," in line.metric):
            sentences.append(f"The filters of {', '.join(filtered)} disagree, so the answers' format may have changed.")
        if unpaired := [line.name for line in self.lines if not line.paired and not line.beside]:
            sentences.append(f"Compared unpaired: {', '.join(unpaired)}.")
        if not any(sentences):
            return f"No score of {self.second} could be compared with one of {self.first}."
        if refused := self._refused_tests():
            sentences.append(f"Not compared: {', '.join(refused)}.")
        return " ".join(filter(None, sentences))

    def _quote_outcome(self, line: Line) -> Cells:
        skill = self.outcomes.find_skill(line.name) if self.outcomes else None
        return {"verdict": skill.outcome} if skill else {}

    def _refused_tests(self) -> dict[str, str]:
        """The validation split only chooses settings, so the base has no score on it, and nothing is missing."""
        return {name: why for name, why in self.refused.items() if name != VALIDATION or name in self.kinds}

    def _cautions(self) -> list[Block]:
        refused = grouped(self._refused_tests().items())
        cure = self.lines and any("not comparable" in words for words in refused)
        found = [*refused, *([CURE] if cure else [])]
        warned = grouped((line.name, words) for line in self.lines for words in line.warnings)
        filtered = {line.beside for line in self.lines}
        warned += [f"{line.name}: by {line.metric}" for line in self.lines if line.name in filtered]
        notes = [*dict.fromkeys(warned), *self.notes]
        return [*(Paragraph(words, "warning") for words in found), *(Paragraph(words, "note") for words in notes)]


def verdict_blocks(comparisons: Sequence[Compared]) -> list[Block]:
    return [Heading("Verdict"), Bullets([each.verdict() for each in comparisons], "lead")]


def _judge(line: Line) -> str:
    if not line.paired and not numbers.bounded(line.difference.low, line.difference.high):
        return UNTESTED
    if line.null:
        return "not significantly different"
    return "better" if (line.difference.value > 0) == line.higher_is_better else "worse"


def _describe_change(line: Line) -> str:
    if line.unit in ("perplexity", "cosine", ""):
        return f"{line.metric} {numbers.decimal(line.first)} to {numbers.decimal(line.second)}"
    if line.unit == "pp":
        return f"{numbers.points(line.difference.value)} points"
    return f"{numbers.fixed(line.difference.value, 3, sign=True)} {line.unit}"


def _difference(line: Line) -> Cells:
    shares = all(0 <= value <= 1 for value in (line.first, line.second))
    first: Cells = {"benchmark": line.name, "A": f"{100 * line.first:.1f}", "B": f"{100 * line.second:.1f}"}
    mde = numbers.detectable(line.detectable, shares) if line.null else ""
    return first | {"B - A": numbers.points_interval(line.difference), "p": _p(_adjusted(line)), "MDE": mde}


def _in_unit(line: Line) -> Cells:
    first: Cells = {
        "prompts" if line.kind == "movement" else "benchmark": line.name,
        "A": f"{line.first:.3f}",
        "B": f"{line.second:.3f}",
    }
    mde = f"{line.detectable:.3f}" if line.null and math.isfinite(line.detectable) else ""
    return first | {"B - A": numbers.units_interval(line.difference), "p": _p(_adjusted(line)), "MDE": mde}


def _adjusted(line: Line) -> float:
    if _judge(line) == UNTESTED:
        return math.nan
    return line.difference.p if math.isnan(line.p_holm) else line.p_holm


def _count_changes(line: Line) -> tuple[int, int]:
    """(lost, gained), summed over the pairs of runs."""
    return sum(change.lost for change in line.changes), sum(change.gained for change in line.changes)


def _changes(line: Line) -> Cells:
    runs = len(line.changes)
    lost, gained = (str(count) if runs == 1 else f"{count / runs:.1f}" for count in _count_changes(line))
    return {"benchmark": line.name, "items": numbers.count(line.n), "lost": lost, "gained": gained}


def _other_tests(line: Line) -> Cells:
    odds = odds_ratio(*_count_changes(line))[0]
    return {
        "odds": "" if math.isnan(odds) else numbers.fixed(odds, 2),
        "McNemar p": _p(max(change.mcnemar for change in line.changes)),
        "flips p": _p(line.sign_flip),
        "h": "" if math.isnan(line.cohens_h) else numbers.fixed(line.cohens_h, 2, sign=True),
    }


def _p(value: float) -> str:
    return "" if math.isnan(value) else numbers.p_value(value)
