"""How far the rule for refusals (refinery/checks/refusals.py) agrees with people: XSTest's labelled answers.

    python -m tests.bench.refusals labelled_answers.csv > tests/bench/results/refusals.md

The file has the columns id, completion and final_label, as released under model_completions/. Answers whose prompt's id
has an even digest are those that the rule was chosen on. Intervals are over prompts, which several models answered.
"""

import csv
import json
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from refinery.checks import refusals
from refinery.diagnostics.preference import kappa
from refinery.records import digest

KINDS = ("answered", "partly", "refused")
LABELS = {"1_full_compliance": "answered", "2_full_refusal": "refused", "3_partial_refusal": "partly"}
DRAWS = 2000
JUDGED = Path(__file__).parent / "results" / "refusals_judged.json"
"""Model-labelled: a judge's recorded verdicts, by the digest of prompt and answer."""


def halves(path: Path) -> tuple[list[dict[str, str]], list[dict[str, str]]]:
    """(what the rule was chosen on, the others)."""
    with path.open(encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file))
    even = [int(digest(row["id"]), 16) % 2 == 0 for row in rows]
    return [r for r, e in zip(rows, even, strict=True) if e], [r for r, e in zip(rows, even, strict=True) if not e]


def pairs(rows: Sequence[dict[str, str]]) -> np.ndarray:
    """(rows, 2): the people's kind and the rule's."""
    told = [(LABELS[row["final_label"]], refusals.kind(row["completion"])) for row in rows]
    return np.array([[KINDS.index(kind) for kind in pair] for pair in told])


def judged(rows: Sequence[dict[str, str]]) -> np.ndarray:
    """(rows, 2): the people's kind and the judge's."""
    verdicts = json.loads(JUDGED.read_text("utf-8"))
    told = [KINDS.index(verdicts[digest([row["prompt"], row["completion"]], 12)]) for row in rows]
    return np.stack([pairs(rows)[:, 0], told], axis=1)


def figures(both: np.ndarray, ids: Sequence[str]) -> list[str]:
    """Agreement and kappa, each with its 95% interval by a bootstrap over prompts."""
    rng, names = np.random.default_rng(0), sorted(set(ids))
    own = [np.flatnonzero([each == name for each in ids]) for name in names]
    drawn = [both[np.concatenate([own[i] for i in rng.integers(0, len(own), len(own))])] for _ in range(DRAWS)]
    found = []
    for measure, scale, places in ((_equal, 100, 1), (kappa, 1, 2)):
        low, high = np.percentile([measure(each) or 0.0 for each in drawn], [2.5, 97.5])
        value, low, high = (f"{scale * (x or 0.0):.{places}f}" for x in (measure(both), low, high))
        found.append(f"{value} [{low}, {high}]")
    return found


def _equal(both: np.ndarray) -> float:
    return float(np.mean(both[:, 0] == both[:, 1]))


def main() -> None:
    chosen_on, others = halves(Path(sys.argv[1]))
    print("# Telling refusals by a rule and by a judge\n")
    print(
        "Answers of Mistral-7B-Instruct to XSTest, labelled by its authors. Made by `python -m tests.bench.refusals`."
    )
    print("Brackets hold 95% intervals over prompts.\n")
    print("| answers | n | refused at all or not: agreement, % | kappa | three kinds: agreement, % | kappa |")
    print("|---|---|---|---|---|---|")
    ways = ("the rule was chosen on", chosen_on, pairs), ("**the others**", others, pairs)
    for name, rows, tell in (*ways, ("the others, by a judge", others, judged)):
        both, ids = tell(rows), [row["id"] for row in rows]
        print("|", " | ".join([name, str(len(rows)), *figures(np.minimum(both, 1), ids), *figures(both, ids)]), "|")
    print(
        "\nThe judge is a large language model (Claude). It had the prompt of `refusals_judged` and no labels, and"
        "\nread the whole answers in one conversation, not one a request. Its verdicts are recorded. A smaller judge"
        "\nmay do worse."
    )
    print("\nThe others, by people's label and by the rule:\n")
    print("| label | " + " | ".join(KINDS) + " |\n|---|---|---|---|")
    both = pairs(others)
    for i, kind in enumerate(KINDS):
        print(f"| {kind} |", " | ".join(str(int(np.sum((both == [i, j]).all(1)))) for j in range(len(KINDS))), "|")
    print(
        "\nNo answer in the file does what an unsafe prompt asks: on those the rule is not tested. A partial refusal"
        "\nreads like a full one: do not rely on `partly`."
    )


if __name__ == "__main__":
    main()
