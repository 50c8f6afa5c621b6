"""The page of tests/bench/coverage.py, from the counts of its cells."""

import math
from collections.abc import Iterable
from typing import Any

USUAL = (0.92, 0.99)
MOST_WRONG = 0.06
FAMILY = (2, 4)
"""Methods and benchmarks of a family of tests."""


def page(found: dict[str, Any], command: str) -> str:
    by_kind = {kind: [e for e in found.values() if e["kind"] == kind] for kind in TABLES}
    seconds = sum(entry["seconds"] for entry in found.values())
    lines = ["# Coverage of the intervals", "", *HEAD, "", f"    {command}", ""]
    lines += [
        f"{seconds / 60:.0f} minutes of one core. Figures in brackets are what chance alone may move a share by.",
        "",
    ]
    for kind, title, words in SECTIONS:
        lines += [f"## {title}", "", words, "", *TABLES[kind](by_kind[kind]), ""]
    return "\n".join([*lines, *outside(found)])


def outside(found: dict[str, Any]) -> list[str]:
    """The cells that are named, and why."""
    odd = [name for name, e in found.items() if e["kind"] != "family" and not within(e)]
    wrong = [n for n, e in found.items() if e["kind"] == "family" and 1 - e["sums"]["held"] / e["worlds"] > MOST_WRONG]
    lines = ["## Cells with coverage outside 92 to 99%", ""]
    lines += [
        f"- {name}: {share(found[name]['sums']['held'], found[name]['worlds'])}. {why(found[name])}" for name in odd
    ]
    lines += [f"- {name}: wrong in {share(found[name]['worlds'] - found[name]['sums']['held'], found[name]['worlds'])}"
              for name in wrong]  # fmt: skip
    return [*lines, *([] if odd or wrong else ["None."]), ""]


def within(entry: dict[str, Any]) -> bool:
    return USUAL[0] <= entry["sums"]["held"] / entry["worlds"] <= USUAL[1]


def why(entry: dict[str, Any]) -> str:
    if entry["seeds"] == 1:
        return "One seed shows nothing of how seeds differ."
    if entry["sums"].get("unbounded", 0) > 0.1 * entry["worlds"]:
        return (
            f"{100 * entry['sums']['unbounded'] / entry['worlds']:.0f}% of the sets are unbounded and hold any ratio."
        )
    if entry["sums"]["held"] / entry["worlds"] > USUAL[1]:
        return "Wider than need be: training runs differ little here, which so few seeds cannot show."
    return "Too narrow."


HEAD = [
    "Simulated experiments whose truth is known: items differ in difficulty, seeds in skill (spread, a standard",
    "deviation on the probit scale), answers also take luck; scores are 0 or 1. The functions are those that every",
    "report calls (evals/stats), with their defaults. Made by",
]

SECTIONS = (
    (
        "difference",
        "Two methods",
        "70% against 60%, both trained with as many seeds. Nominal coverage is 95%. It does not apply to cells "
        "with one seed, whose interval speaks of items alone, as every table that shows one says: with a large spread "
        "between seeds it holds far less than it promises, and nothing that looks at one training could know.",
    ),
    (
        "base",
        "A method and its base",
        "60%, against one greedy run of the base at 70%. The base's luck on an item is the same beside every training, "
        "so that t over the seeds alone, which takes the items for given, promises too much here.",
    ),
    (
        "sequence",
        "Tasks learnt one after the other",
        "Two tasks of 300 items that no stage changes, against one greedy run of the base: last accuracy, backward and "
        "forward transfer.",
    ),
    (
        "documents",
        "Questions on few documents",
        "Two methods, three seeds, 280 questions; each method is better on other documents, some of which have five "
        "times the questions of others. Where one or two documents have nearly all questions there is no interval, "
        "which holds every difference.",
    ),
    (
        "ratio",
        "Share of damage recovered",
        'Fieller\'s set for half of the damage recovered, 541 items. An unbounded set (printed as "not estimable") '
        "holds every ratio, the true one too.",
    ),
    (
        "family",
        "Families of tests without any difference",
        f"{FAMILY[0]} methods on {FAMILY[1]} benchmarks against the base, 300 items, none different: how often one at "
        "least is called different. The nominal rate is 5%.",
    ),
)


def share(count: float, n: int) -> str:
    p = count / n
    return f"{100 * p:.1f} [±{196 * math.sqrt(p * (1 - p) / n):.1f}]"


def table(columns: list[str], rows: Iterable[list[Any]]) -> list[str]:
    lines = ["| " + " | ".join(columns) + " |", "| " + " | ".join(["---:"] * len(columns)) + " |"]
    return lines + ["| " + " | ".join(map(str, row)) + " |" for row in rows]


def differences(entries: list[dict[str, Any]]) -> list[str]:
    columns = ["seeds", "items", "spread", "worlds", "holds, %", "mean width, pp", "difference found, %"]
    columns += ["t over seeds alone holds, %", "its width, pp"]

    def row(e: dict[str, Any]) -> list[Any]:
        n, sums = e["worlds"], e["sums"]
        alone = [share(sums["held_by_seeds"], n), f"{100 * sums['width_by_seeds'] / n:.1f}"]
        alone = alone if e["seeds"] > 1 else ["", ""]
        about = [e["seeds"], e["n"], e["spread"], n, share(sums["held"], n), f"{100 * sums['width'] / n:.1f}"]
        return [*about, f"{100 * sums['found'] / n:.0f}", *alone]

    return table(columns, map(row, entries))


def ratios(entries: list[dict[str, Any]]) -> list[str]:
    rows = (
        [e["seeds"], e["spread"], f"{100 * e['damage']:.0f}", e["worlds"], share(e["sums"]["held"], e["worlds"]),
         f"{100 * e['sums']['unbounded'] / e['worlds']:.0f}"]
        for e in entries
    )  # fmt: skip
    return table(["seeds", "spread", "damage, pp", "worlds", "holds, %", "not estimable, %"], rows)


def families(entries: list[dict[str, Any]]) -> list[str]:
    rows = (
        [e["seeds"], e["spread"], e["worlds"], share(e["worlds"] - e["sums"]["held"], e["worlds"]),
         share(e["sums"]["uncorrected"], e["worlds"]), f"{100 * e['sums']['single'] / e['worlds']:.2f}"]
        for e in entries
    )  # fmt: skip
    return table(["seeds", "spread", "families", "wrong with Holm, %", "without, %", "a single test, %"], rows)


def sequences(entries: list[dict[str, Any]]) -> list[str]:
    rows = (
        [e["of"].replace("_", " "), e["seeds"], e["spread"], e["worlds"], share(e["sums"]["held"], e["worlds"]),
         share(e["sums"]["held_by_seeds"], e["worlds"])]
        for e in entries
    )  # fmt: skip
    return table(["measure", "seeds", "spread", "worlds", "holds, %", "t over seeds alone holds, %"], rows)


def few_documents(entries: list[dict[str, Any]]) -> list[str]:
    rows = (
        [e["documents"], e["worlds"], share(e["sums"]["held"], e["worlds"]),
         f"{100 * e['sums']['unbounded'] / e['worlds']:.0f}", share(e["sums"]["held_by_items"], e["worlds"])]
        for e in entries
    )  # fmt: skip
    return table(["documents", "worlds", "holds, %", "no interval, %", "without clusters, %"], rows)


TABLES = {
    "difference": differences,
    "base": differences,
    "sequence": sequences,
    "documents": few_documents,
    "ratio": ratios,
    "family": families,
}
