"""A worker, a node or the driver of a run on two Ray nodes is killed at a random moment, again and again.

    python -m tests.bench.cluster_kills [--kills 20] [--table]

Each kill has a run of its own, which goes on (a killed driver by the same command) until its rows are there: those of a
run that nobody disturbed, each with one outcome. No more may be asked again than a worker has in flight. Every kill is
a line of results/cluster_kills.json; those that stand there are not done again. `--table` prints what it says and runs
nothing.
"""

import argparse
import json
import random
import statistics
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.cluster.test_cluster import PLAYING, ROWS, run, stands, start, wait_for
from tests.graph.test_kill import CONCURRENCY, asked, project, rows_of
from tests.models.server import serve
from tests.ray_nodes import Nodes, ray_nodes

RESULTS = Path(__file__).parent / "results" / "cluster_kills.json"
WORKERS = {"worker": 1, "node": 1, "driver": 2}
"""What may be killed, and how many workers die with it."""
LATE = 0.5
"""Seconds after a request, at most: then a kill also hits the time between two requests."""


def undisturbed(folder: Path) -> tuple[Counter[str], dict[str, Any]]:
    """What a run in one process asks, and its rows by step."""
    with serve(**PLAYING) as server:
        path = project(folder / "calm", server.url, ROWS)
        run(path)
        return asked(server), rows_of(path)


def killed(number: int, nodes: Nodes, folder: Path, calm: tuple[Counter[str], dict[str, Any]]) -> dict[str, Any]:
    """One run with one kill."""
    chance, expected = random.Random(number), calm[0].total()
    what, moment, late = chance.choice([*WORKERS]), chance.randrange(expected), LATE * chance.random()
    if nodes.processes[1].poll() is not None:  # the last kill's
        nodes.processes[1] = nodes.start(1)
    with serve(**PLAYING) as server:
        path = project(folder / f"killed{number}", server.url, ROWS)
        process = start(path, nodes.address)
        assert wait_for(server, moment, process)
        time.sleep(late)
        if what == "driver":
            process.kill()
        elif what == "node":
            nodes.kill_node(1)
        else:
            while process.poll() is None and not nodes.kill_one(chance):  # none is up yet
                time.sleep(0.05)
        _, said = process.communicate(timeout=600)
        if what == "driver":
            said = run(path, nodes.address)
        assert process.returncode == (-9 if what == "driver" else 0), said
        found = asked(server)
    again = found.total() - expected
    assert found.keys() == calm[0].keys() and rows_of(path) == calm[1] and stands(path)
    assert again <= WORKERS[what] * CONCURRENCY, f"{again} asked again"
    return {"kill": number, "killed": what, "after": moment, "again": again}


def page(found: list[dict[str, Any]]) -> str:
    """The kills as a Markdown table."""
    lines = ["| killed | times | requests asked again, on average | at most | may be in flight |"]
    lines.append("| --- |" + " ---: |" * 4)
    for what, workers in WORKERS.items():
        if again := [each["again"] for each in found if each["killed"] == what]:
            cells = what, len(again), f"{statistics.mean(again):.0f}", max(again), workers * CONCURRENCY
            lines.append(f"| {' | '.join(map(str, cells))} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--table", action="store_true")
    args = parser.parse_args()
    found = json.loads(RESULTS.read_text()) if RESULTS.exists() else []
    left = {*range(args.kills)} - {each["kill"] for each in found}
    with ExitStack() as stack:
        if left and not args.table:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            calm = undisturbed(folder)
            nodes = stack.enter_context(ray_nodes(2, folder / "ray.log"))
            for number in sorted(left):
                found.append(killed(number, nodes, folder, calm))
                print(json.dumps(found[-1]), file=sys.stderr, flush=True)
                RESULTS.write_text("[\n" + ",\n".join(map(json.dumps, found)) + "\n]\n")
    print(page(found))


if __name__ == "__main__":
    main()
