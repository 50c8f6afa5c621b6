"""A budget is the run's: a worker in a dead one's place has what that left of it."""

import asyncio
import contextlib
import gc

import pytest

from refinery.graph.cluster.worker import Place, Worker
from refinery.graph.rows import Task
from refinery.graph.steps import resolve
from refinery.records import Example
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.models.server import serve

SPEC = """
name: priced
models:
  writer:
    backend: openai
    model: writer
    base_url: "{url}"
    concurrency: 4
    price: {{input: 1000, output: 0}}
    budget: 1
source: {{lab: clinic}}
graph: {{written: {{op: generate, from: source, model: writer}}}}
"""
"""The stand-in server counts 10 tokens for every prompt, so that an answer costs a cent."""
AT_ONCE = 4


def rows(first, last):
    asked = [(n, [{"role": "user", "content": f"q{n}"}]) for n in range(first, last)]
    return [(n, Example(f"e{n}", prompt, f"a{n}", f"a{n}")) for n, prompt in asked]


@pytest.fixture
def priced(tmp_path, monkeypatch):
    """(the stand-in server, `work(worker, name, rows)` as a driver has it done)."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # a worker takes it away, and sets the next
    collects = gc.get_threshold()
    with serve(answer="echo", latency=0.005) as server:
        (tmp_path / "spec.yaml").write_text(SPEC.format(url=server.url))
        spec, store = load_spec(tmp_path / "spec.yaml"), Store(tmp_path / "s.duckdb")
        (step,) = resolve(spec, {"source": "any"})
        place = Place(tmp_path / "parts", tmp_path / "parts" / "known.duckdb", store.path)
        place.folder.mkdir()
        store.copy_answers(place.known, [])

        async def work(worker, name, part):
            task = asyncio.get_running_loop().create_future()
            task.set_result(Task(step, 0, AT_ONCE, spec.limits, spec.models, {}, None))
            return await worker.work([task], place, name, part)

        yield server, work
    gc.set_threshold(*collects)


def test_what_a_dead_worker_spent_is_spent(priced, tmp_path):
    server, work = priced

    async def until(requests):
        while server.stats("/counts")["answered"] < requests:
            await asyncio.sleep(0.01)

    async def run():
        first = await work(dying := Worker(tmp_path, "one"), "a", rows(0, 30))
        part = asyncio.create_task(work(dying, "b", rows(30, 300)))
        await until(60)
        part.cancel()  # as a killed process would end, with its answers in its journal
        with contextlib.suppress(asyncio.CancelledError):
            await part
        asked = server.stats("/counts")["answered"]
        second = await work(Worker(tmp_path, "one"), "b", rows(30, 300))
        third = await work(Worker(tmp_path, "two"), "c", rows(300, 310))
        return first, asked, second, third

    first, asked, second, third = asyncio.run(run())
    assert first.error == "" and first.usage["writer"].cost == pytest.approx(0.3)
    assert second.spent == "writer" and second.error
    assert 60 <= asked < 100 <= server.stats("/counts")["answered"] - 10 <= 100 + 2 * AT_ONCE
    told = first.usage["writer"].cost + second.usage["writer"].cost
    assert 1 <= told <= 1 + AT_ONCE / 100, "the driver hears of what the dead worker had not told"
    assert third.error == "", "another worker has a share of its own"


def test_nothing_is_asked_where_nothing_is_left(priced, tmp_path):
    server, work = priced

    async def run():
        await work(Worker(tmp_path, "one"), "a", rows(0, 200))
        before = server.stats("/counts")["requests"]
        found = await work(Worker(tmp_path, "one"), "b", rows(200, 210))
        return found, server.stats("/counts")["requests"] - before

    found, asked = asyncio.run(run())
    assert found.spent == "writer" and asked == 0
