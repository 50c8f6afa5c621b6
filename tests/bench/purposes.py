"""Each purpose of `refine` on 20 rows, through a server.

python -m tests.bench.purposes URL FOLDER    # the folder keeps the store, so a second run sends nothing

The rows are model-written. Each result has the delivered text, or null, and `is_right`, which is filled in by reading.
A label is kept while its text is the same.
"""

import json
import re
import sys
from contextlib import chdir
from pathlib import Path
from typing import Any

import refinery

RESULTS = Path(__file__).parent / "results" / "purposes.json"
FRIENDLY = "Friendly, at most three sentences."
RUNS: dict[str, dict[str, Any]] = {
    "`closer`": {},
    "`mend`": {"purpose": "mend"},
    "`shorten`": {"purpose": "shorten"},
    "`translate:German`": {"purpose": "translate:German"},
    f'`"{FRIENDLY}"`': {"purpose": FRIENDLY},
}
EXAMPLES = (8, 4, 17, 15, 12)
"""The row that the manual shows of each run."""
_SLIP = re.compile(r"\[([^|\]]*)\|([^|\]]*)\]")
"""[right|wrong] in a row: `mend` gets the wrong one."""


def spell(answer: str, *, with_slips: bool) -> str:
    return _SLIP.sub(r"\2" if with_slips else r"\1", answer)


def measure_run(url: str, rows: list[dict[str, str]], options: dict[str, Any], earlier: list[Any]) -> dict[str, Any]:
    given = [row | {"answer": spell(row["answer"], with_slips=options.get("purpose") == "mend")} for row in rows]
    name = "slips.jsonl" if options.get("purpose") == "mend" else "rows.jsonl"
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in given))
    refined: Any = refinery.refine(name, url, overrides=["models.self.timeout=1800"], **options)
    answers = [json.loads(line)["answer"] for line in refined.path.read_text("utf-8").splitlines()]
    labels = {each["text"]: each["is_right"] for each in earlier if each}
    results = [
        None if new == row["answer"] else {"text": new, "is_right": labels.get(new)}
        for row, new in zip(given, answers, strict=True)
    ]
    return {"not_refined": refined.reasons, "results": results}


def format_examples() -> str:
    """The lines of the examples in results/purposes.md. docs/refining.md shows the first two."""
    stored = json.loads(RESULTS.read_text("utf-8"))
    return "\n".join(
        f"| {name} | {spell(stored['rows'][row]['answer'], with_slips=name == '`mend`')} "
        f"| {run['results'][row]['text']} |"
        for (name, run), row in zip(stored["runs"].items(), EXAMPLES, strict=True)
    )


def format_purposes() -> str:
    """The lines of the first table in results/purposes.md."""
    lines = []
    for name, run in json.loads(RESULTS.read_text("utf-8"))["runs"].items():
        labels = [each["is_right"] for each in run["results"] if each]
        reasons = ", ".join(f"`{reason}` {count}" for reason, count in run["not_refined"].items())
        lines.append(f"| {name} | {len(labels)} | {sum(labels)} | {reasons} |")
    return "\n".join(lines)


if __name__ == "__main__":
    stored = json.loads(RESULTS.read_text("utf-8"))
    for name, options in RUNS.items():
        with chdir(sys.argv[2]):
            earlier = stored["runs"].get(name, {}).get("results", [])
            stored["runs"][name] = measure_run(sys.argv[1], stored["rows"], options, earlier)
        RESULTS.write_text(json.dumps(stored, indent=1, ensure_ascii=False) + "\n", "utf-8")
