"""What cluster_speed.py measured, as Markdown tables, and what a billion rows would take by it."""

import statistics
from pathlib import Path
from typing import Any

RESULTS = Path(__file__).parent / "results" / "cluster_speed.json"
BILLION = 1_000_000_000


def page(found: list[dict[str, Any]]) -> str:
    """Of passes against a server that waits, and those of `--scale` behind them."""
    scaled = sorted((each for each in found if each["scale"]), key=lambda each: (not each["requests"], each["rows"]))
    tables = [compared([each for each in found if not each["scale"]])]
    return "\n\n".join([*tables, *([at_scale(scaled), billion(scaled)] if len(scaled) > 2 else [])])


def compared(found: list[dict[str, Any]]) -> str:
    """The table of one process, one worker and two."""
    heads = ["rows, server answers after", "refined by", "rows/s, first request to last", "of one worker"]
    heads += [
        "most in flight",
        "whole command, s",
        "command's own processor time a row, ms",
        "its memory, MB",
        "passes",
    ]
    lines = [f"| {' | '.join(heads)} |"]
    lines.append("| ---: | --- |" + " ---: |" * 7)
    names = {0: "one process, no cluster", 1: "one worker", 2: "two workers"}
    groups = sorted({(each["rows"], each["nodes"]) for each in found})
    middle = {
        group: {
            key: statistics.median(each[key] for each in found if (each["rows"], each["nodes"]) == group)
            for key in ("window", "peak_in_flight", "wall", "driver_cpu", "driver_mb")
        }
        for group in groups
    }
    for rows, nodes in groups:
        here, one = middle[rows, nodes], middle.get((rows, 1))
        ratio = f"{one['window'] / here['window']:.2f} x" if one else ""
        late = next(each["latency_ms"] for each in found if each["rows"] == rows)
        passes = sum((each["rows"], each["nodes"]) == (rows, nodes) for each in found)
        cells = [
            f"{rows:,}, {late:g} ms",
            names[nodes],
            f"{rows / here['window']:,.0f}",
            ratio,
            f"{here['peak_in_flight']:.0f}",
        ]
        cells += [f"{here['wall']:.1f}", f"{1000 * here['driver_cpu'] / rows:.2f}", f"{here['driver_mb']:.0f}"]
        lines.append(f"| {' | '.join([*cells, str(passes)])} |")
    return "\n".join(lines)


def at_scale(found: list[dict[str, Any]]) -> str:
    """What a row costs one worker and the driver."""
    heads = ["steps", "rows", "whole command, s", "driver's processor time a row, ms", "the worker's"]
    heads += ["driver's memory, MB"]
    lines = [f"| {' | '.join(heads)} |", "| --- |" + " ---: |" * 5]
    for each in found:
        steps, count = " and ".join(f"`{step}`" for step in each["steps"]), each["rows"]
        costs = (f"{1000 * each[key] / count:.2f}" for key in ("driver_cpu", "worker_cpu"))
        lines.append(f"| {steps} | {count:,} | {each['wall']:.0f} | {' | '.join(costs)} | {each['driver_mb']} |")
    return "\n".join(lines)


def billion(found: list[dict[str, Any]]) -> str:
    """What so many rows and one step that asks a model would take. `found`: a pass of such a step, then those of steps
    without a model by size, which tell how memory grows. Hours are those of the first pass, its start included."""
    asking, small, *_, large = found
    grows = (large["driver_mb"] - small["driver_mb"]) / (large["rows"] - small["rows"])
    driver, worker, part = asking["driver_cpu"] / asking["rows"], asking["worker_cpu"] / asking["rows"], asking["part"]
    times, parts = BILLION / asking["rows"], BILLION / part["rows"]
    memory = small["driver_mb"] + BILLION * grows
    lines = [
        ("rows as JSONL", f"{times * asking['source_mb'] / 1e6:.2f} TB", f"{asking['words']} words each"),
        ("store", f"{times * asking['store_mb'] / 1e6:.2f} TB", "one file with all answers and outcomes"),
        ("requests", f"{times * asking['requests']:,.0f}", "what is stored is not asked again"),
        ("parts", f"{parts:,.0f}", f"of {part['rows']:,} rows; smaller where those take over {part['seconds']:g} s"),
        ("files", f"{parts * asking['tables']:,.0f}", f"{asking['tables']} a part, gone when the store has them"),
        ("workers", f"{BILLION * worker / 3600:,.0f} h", "of a processor core, shared by all; the model's time apart"),
        ("driver", f"{BILLION * driver / 3600:,.0f} h", f"{1 / driver:,.0f} rows a second, whatever the workers do"),
        ("driver's memory", f"{memory / 1e3:,.1f} GB", f"{1e6 * grows:,.0f} MB for a million rows"),
    ]
    table = ["| | a billion rows | |", "| --- | ---: | --- |", *(f"| {' | '.join(line)} |" for line in lines)]
    return "\n".join(
        [*table, "", f"The next limit is the driver: {worker / driver:.1f} cores of workers keep it busy."]
    )
