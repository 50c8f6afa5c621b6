"""How long `refinery view` takes on a large store: until the first rows stand on the page, and until a filter has them.

    python -m tests.bench.view_speed [--rows 100000] [--times 9]

A real store of made-up rows that passed four steps and cost a training something, in a real browser that has not seen
the page before. Beside the seconds that somebody waits stand those of the server's processor, which other work on the
machine does not change.
"""

import argparse
import asyncio
import json
import tempfile
import time
from pathlib import Path
from statistics import median

from refinery.pipeline.view import view
from refinery.store.store import Store
from tests.reports.test_browser import Tab, tab

STEPS = {"source": "source", "rewritten": "rewrite", "close": "semantic_filter", "fused": "fuse"}
WANTED = {"first rows": 1.0, "filter by reason": 0.3, "filter by score": 0.3, "filter by cost": 0.3}
"""Seconds, medians on 100,000 rows."""

_EXAMPLES = """
    INSERT INTO examples SELECT md5(i::VARCHAR),
        to_json([{'role': 'user', 'content': 'Question ' || i || repeat(': what follows from this premise', 6)}]),
        'answer ' || i || repeat(' because of that', 8), 'train', [], '{}' FROM range(?) r(i)
"""
_STEP = "INSERT INTO steps VALUES ($1, '', $2, $3, 1, $4, $5, '{}', 'complete', make_timestamp($6), make_timestamp($6))"
_OUTCOMES = """
    INSERT INTO outcomes BY NAME
    SELECT $1 AS step, i AS position, left(md5('id' || i), 20) AS example_id, '' AS detail, false AS transient,
           CASE WHEN low THEN 'fell_back' WHEN $2 = 0 THEN 'kept' ELSE 'changed' END AS action,
           CASE WHEN low THEN 'below_threshold' ELSE 'ok' END AS reason, md5(i::VARCHAR) AS body, [] AS candidates,
           CASE WHEN $2 = 2 THEN to_json({'cosine': c, 'cosines': [c, c - 0.1], 'min_cosine': 0.8})
                ELSE '{}' END AS scores,
           'said at step ' || $2 || ' of ' || i || repeat(' as it were', 8) AS response, low AS fell_back,
           'train' AS split, false AS as_given
    FROM (SELECT i, 0.5 + hash(i) % 5000 / 10000 AS c, $2 = 2 AND c < 0.8 AS low FROM range($3) r(i))
"""
_COSTS = """
    INSERT INTO costs BY NAME
    SELECT 'trained' AS checkpoint, true AS learnt, $1 AS step, left(md5('id' || i), 20) AS example_id, i + 1 AS place,
           0.5 - i / $2 AS cost, 0.1 AS error, 200 AS items, 0 AS gain, 1 AS loss, '[]' AS near FROM range($2) r(i)
"""


def fill(store: Store, rows: int) -> None:
    with store.together() as connection:
        connection.execute(_EXAMPLES, [rows])
        for number, (name, op) in enumerate(STEPS.items()):
            params = '{"min_cosine": 0.8, "encoder": "all-MiniLM-L6-v2"}' if name == "close" else "{}"
            reads = [str(number - 1) * 32] if number else []
            connection.execute(_STEP, [str(number) * 32, name, op, params, reads, number])
            connection.execute("INSERT INTO names VALUES (?, ?)", [name, str(number) * 32])
            connection.execute(_OUTCOMES, [str(number) * 32, number, rows])
        connection.execute(_COSTS, ["0" * 32, rows])
    store.start_checkpoint("trained", "", "sft", "sft", {}, 0, "", "", "", "final")
    store.finish_checkpoint("trained", {})


FILTERS = {
    "filter by reason": "go({action: 'fell_back', reason: 'below_threshold'})",
    "filter by score": """go({action: '', reason: '', bounds: '[{"path": "$.\\\\"cosine\\\\"", "low": 0.7}]'})""",
    "filter by cost": """go({bounds: '[{"path": "cost trained", "low": 0.2}]'})""",
}
"""What the page does when somebody chooses them."""


async def until(page: Tab, script: str) -> None:
    """Looked at by the page itself, at every frame."""
    waiting = (
        f"new Promise(done => {{ const look = () => ({script}) ? done(1) : requestAnimationFrame(look); look(); }})"
    )
    found = await page.call("Runtime.evaluate", expression=waiting, awaitPromise=True)
    assert "exceptionDetails" not in found, found


Clocks = tuple[float, float]
"""Seconds: by the clock, and of this process's processor, which is the server's."""


def now() -> Clocks:
    return time.perf_counter(), time.process_time()


def since(began: Clocks) -> Clocks:
    wall, processor = now()
    return wall - began[0], processor - began[1]


async def look(address: str, profile: Path) -> dict[str, Clocks]:
    counted = "document.querySelector('#rows .count').textContent"
    async with tab(profile) as page:
        await page.call("Page.enable")
        began = now()
        await page.call("Page.navigate", url=f"{address}#step=close")
        await page.wait_for("Page.domContentEventFired")
        await until(page, "document.querySelector('#rows .found button')")
        found = {"first rows": since(began)}
        await until(page, "document.querySelector('#rows [name=filter]').options.length > 1")
        for name, change in FILTERS.items():
            await asyncio.sleep(1)  # else the histogram of the last filter counts as this one's time
            began = now()
            await until(page, f"(window.before = {counted}, {change}, true)")
            await until(page, f"{counted} !== window.before")
            found[name] = since(began)
    return found


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--times", type=int, default=9)
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        store = Store(Path(folder) / "s.duckdb")
        fill(store, asked.rows)
        page = view(store)
        looks = [asyncio.run(look(page.address, Path(folder) / f"profile{n}")) for n in range(asked.times)]
        page.close()
    for name, limit in WANTED.items():
        walls, processors = (sorted(each[name][kind] for each in looks) for kind in (0, 1))
        said = f"{median(walls):.2f} ({walls[0]:.2f} to {walls[-1]:.2f}), wanted {limit}"
        print(json.dumps({"what": name, "seconds": said, "of processor": round(median(processors), 3)}))


if __name__ == "__main__":
    main()
