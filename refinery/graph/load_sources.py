"""Load sources into the store: a thread writes them while the first step already sends requests for their rows.

A source is fully read and given ids before any request, so that a bad row is not found after half the run is paid for.
Writing takes longer, but runs in the background: a step that starts from scratch takes the rows directly from the
reader, and any other step waits until its inputs are stored.
"""

import asyncio
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from threading import Event

from refinery.data.sources import VERSION, Reading
from refinery.graph.results import BEAT, Callback, StepProgress
from refinery.graph.steps import is_complete, readings
from refinery.records import SOURCE, Example
from refinery.spec.spec import Spec
from refinery.store.outcomes import batches
from refinery.store.store import Store

HELD = 0.25
"""Maximum seconds that other users of the store wait while a source is written."""
PAUSE = 0.001
"""Seconds for which the store is released between transactions, so that waiting users get a turn."""
AHEAD = 1000
"""Rows that a step takes before the writing begins, so that its first requests need not wait for the store."""


@dataclass(slots=True)
class Arrival:
    """A source that was not in the store yet."""

    reading: Reading
    begin: Event
    """Set when writing may begin."""
    written: Future[None] = field(init=False)
    rows_written: int = 0

    @property
    def rows(self) -> int:
        """Number of train rows, which enter the graph."""
        return self.reading.train_rows

    def wait(self) -> None:
        """Wait until the source is stored; re-raises any write error."""
        self.begin.set()
        self.written.result()

    def train(self) -> Iterator[tuple[int, Example]]:
        """Yield (position, example) for the train rows, as `Store.stream` would once they are stored."""
        for position, outcome in enumerate(self.reading.outcomes()):
            if position and position % AHEAD == 0:
                self.begin.set()
                if self.written.done():
                    self.written.result()  # raise write errors early
            if outcome.example is not None and outcome.example.split == "train":
                yield position, outcome.example
        self.begin.set()


@dataclass(frozen=True, slots=True)
class Arrivals:
    """A run's sources."""

    fingerprints: Mapping[str, str]
    """Source name in the spec to fingerprint."""
    coming: Mapping[str, Arrival]
    """The sources that were not in the store yet, by fingerprint."""

    def wait(self, fingerprints: Iterable[str]) -> None:
        """Wait until these sources are stored."""
        for fingerprint in fingerprints:
            if fingerprint in self.coming:
                self.coming[fingerprint].wait()

    async def stored(self, fingerprints: Iterable[str], progress: Callback) -> None:
        """Wait until these sources are stored, and report progress: for a million rows, storing takes longer than a
        step that sends no requests."""
        for arrival in [self.coming[each] for each in fingerprints if each in self.coming]:
            arrival.begin.set()
            written = asyncio.wrap_future(arrival.written)
            while not (await asyncio.wait([written], timeout=BEAT))[0]:
                name, total = arrival.reading.name, arrival.reading.rows
                progress(StepProgress(f"storing {name}", SOURCE, total, arrival.rows_written))
            await written


@contextmanager
def arriving(
    spec: Spec, store: Store, run_id: str, known: Mapping[str, str] | None = None, *, ahead: bool = True
) -> Iterator[Arrivals]:
    """Read all sources and start storing each as a step, with all rows of all splits, bad ones included. If the block
    raises, unstored rows are left for the next run. Without `ahead`, everything is stored before the block begins, so
    that steps see only what the store keeps (a preview's store keeps few rows)."""
    begin, stop = Event(), Event()
    with ExitStack() as stack:
        read = stack.enter_context(readings(spec, store, known))
        writer = stack.enter_context(ThreadPoolExecutor(1, "sources"))
        stack.callback(begin.set)
        stack.callback(stop.set)
        found, coming = {}, {}
        for name, each in read.items():
            fingerprint = found[name] = each if isinstance(each, str) else each.fingerprint()
            if not isinstance(each, str) and fingerprint not in coming and not is_complete(store, fingerprint):
                params = spec.all_sources[name].model_dump(mode="json")
                store.start_step(fingerprint, run_id, name, SOURCE, VERSION, params, [], {})
                arrival = coming[fingerprint] = Arrival(each, begin)
                arrival.written = writer.submit(_write, store, fingerprint, arrival, stop)
            store.name_step(name, fingerprint)
            if not isinstance(each, str) and each.key:
                store.add_reading(each.key, fingerprint)  # used only once the rows are complete
        arrivals = Arrivals(found, coming)
        arrivals.wait(() if ahead else coming)
        yield arrivals if ahead else Arrivals(found, {})
        arrivals.wait(coming)


def _write(store: Store, fingerprint: str, arrival: Arrival, stop: Event) -> None:
    """Store a source in few transactions; for many rows this takes half the time of one transaction per batch."""
    arrival.begin.wait()
    new = not store.funnel(fingerprint)  # else a run was killed while it wrote them
    coming = batches(enumerate(arrival.reading.outcomes()))
    batch = next(coming, None)
    while batch and not stop.is_set():
        until = time.monotonic() + HELD
        with store.together():
            while batch and time.monotonic() < until and not stop.is_set():
                store.add_outcomes(fingerprint, batch, new=new)
                arrival.rows_written += len(batch)
                batch = next(coming, None)
        time.sleep(PAUSE)
    if not batch:
        store.finish_step(fingerprint)
