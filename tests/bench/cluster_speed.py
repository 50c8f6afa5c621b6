"""Rows refined on a Ray cluster, against a loopback server and with steps that ask no model.

    python -m tests.bench.cluster_speed [--rows 10000 100000] [--latency-ms 200] [--passes 3] [--table]
    python -m tests.bench.cluster_speed --scale [5000000]

The first compares one and two nodes with one process, against a server that waits: all of it runs on this machine, so
that the workers share its processor, and waiting is most of what they do. `--scale` measures what a row costs one
worker and the driver, against a server that answers at once and, with few rows and with as many as it names, without a
model; a million take 2 GB of disk. Every pass goes to results/cluster_speed.json; `--table` prints what it says, and
what a billion rows would take by it, and runs nothing.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import psutil

from refinery.graph.cluster.driver import MOST, SECONDS
from refinery.store.parts import TABLES
from refinery.store.store import Store
from tests.bench.cluster_tables import RESULTS, page
from tests.bench.peers.measure import Server, serving
from tests.bench.peers.rows import write_rows
from tests.ray_nodes import OFF, Nodes, ray_nodes

REWRITE = {"rewritten": {"op": "rewrite", "from": "source", "model": "writer", "banned": []}}
FILTERS = {
    "whole": {"op": "length_filter", "from": "source", "min": 5},
    "plain": {"op": "lexical_filter", "from": "whole", "banned": ["as an assistant"], "max_repetition": 0.9},
}
SPEC = {
    "name": "bench",
    "models": {"writer": {"backend": "openai", "model": "fake-model", "concurrency": 64}},
    "source": {"path": "rows.jsonl", "prompt": "{{ instruction }}", "answer": "{{ response }}", "split": {"train": 1}},
    "store": "bench.duckdb",
}
SCALE = ((REWRITE, 100_000), (FILTERS, 100_000))
"""Steps and rows of `--scale`, before its largest pass."""
WORDS = 30
"""Of a row of `--scale`."""


def measured(rows: Path, server: Server, nodes: Nodes | None, folder: Path, graph: Any = REWRITE) -> dict[str, Any]:
    """One run of a fresh process on an empty store."""
    spec = json.loads(json.dumps({**SPEC, "graph": graph}))
    spec["models"]["writer"]["base_url"] = server.base_url
    spec["source"]["path"] = str(rows)
    (folder / "bench.yaml").write_text(json.dumps(spec))
    server.get("reset")
    on = ["--on", nodes.address] if nodes else []
    command = [sys.executable, "-m", "refinery", "run", "bench.yaml", "--stage", "refine", *on]
    began, load = time.perf_counter(), os.getloadavg()[0]
    with (folder / "log").open("wb") as log:
        process = psutil.Popen(command, cwd=folder, stdout=log, stderr=log, env={**os.environ, **OFF})
        used, memory, workers = 0.0, 0, {}
        while process.poll() is None:
            with suppress(psutil.Error):
                used, memory = _cpu(process), max(memory, process.memory_info().rss)
            for worker in nodes.workers() if nodes else ():
                with suppress(psutil.Error):
                    workers[worker.pid] = _cpu(worker)
            time.sleep(0.2)
    assert process.wait() == 0, (folder / "log").read_text()
    wall, seen = time.perf_counter() - began, server.get("stats")
    store = Store(folder / "bench.duckdb")
    (stored,) = store.query("SELECT count(*) // count(DISTINCT step) AS n FROM outcomes WHERE split = 'train'")
    return {
        "steps": [step["op"] for step in graph.values()],
        "nodes": len(nodes.processes) if nodes else 0,
        "rows": stored["n"],
        "requests": seen["requests"],
        "wall": round(wall, 2),
        "window": round((seen["last"] or 0) - (seen["first"] or 0), 2),
        "peak_in_flight": seen["peak"],
        "driver_cpu": round(used, 2),
        "driver_mb": round(memory / 1e6),
        "worker_cpu": round(sum(workers.values()), 2),
        "source_mb": round(rows.stat().st_size / 1e6, 1),
        "store_mb": round(store.path.stat().st_size / 1e6, 1),
        "tables": sum(bool(store.count(name)) for name in TABLES),
        "part": {"rows": MOST, "seconds": SECONDS},
        "load": round(load, 2),
    }


def _cpu(process: psutil.Process) -> float:
    times = process.cpu_times()
    return times.user + times.system


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--rows", type=int, nargs="+", default=[10_000, 100_000])
    parser.add_argument("--nodes", type=int, nargs="+", default=[0, 1, 2])
    parser.add_argument("--latency-ms", type=int, default=200)
    parser.add_argument("--passes", type=int, default=1)
    parser.add_argument("--scale", type=int, nargs="?", const=5_000_000, default=0, help="rows of the largest pass")
    parser.add_argument("--table", action="store_true")
    args = parser.parse_args()
    found = json.loads(RESULTS.read_text()) if RESULTS.exists() else []
    wanted = [(REWRITE, count, nodes) for count in args.rows for _ in range(args.passes) for nodes in args.nodes]
    if args.scale:
        args.latency_ms, wanted = 0, [(graph, count, 1) for graph, count in (*SCALE, (FILTERS, args.scale))]
    if not args.table:
        again = [(bool(args.scale), args.latency_ms, count, nodes) for _, count, nodes in wanted]
        found = [e for e in found if (e["scale"], e["latency_ms"], e["rows"], e["nodes"]) not in again]
    for graph, count, nodes in () if args.table else wanted:
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            write_rows(folder / "rows.jsonl", count, *([WORDS] if args.scale else []))
            server = stack.enter_context(serving("--latency-ms", str(args.latency_ms)))
            cluster = stack.enter_context(ray_nodes(nodes, folder / "ray.log")) if nodes else None
            known = {"scale": bool(args.scale), "latency_ms": args.latency_ms, "words": WORDS if args.scale else 120}
            found.append({**known, **measured(folder / "rows.jsonl", server, cluster, folder, graph)})
        print(json.dumps(found[-1]), file=sys.stderr, flush=True)
        RESULTS.write_text(json.dumps(found, indent=1) + "\n")
    print(page(found))


if __name__ == "__main__":
    main()
