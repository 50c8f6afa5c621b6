"""Generate the answers to several benchmarks in one stream.

Each skill of the suite has a few dozen items. Alone, it ends on a few long answers, for which a model reads all its
weights at every token. The answers go to each benchmark's own resume file, from which lm-eval then scores them.
"""

import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from evals.harness.resume import Memory
from refinery.records import digest

KIND = "generate_until"


def answer_together(
    lm: Any, requests: Mapping[Path, Sequence[Any]], tick: Callable[[int, int], None] | None = None
) -> None:
    """`requests`: lm-eval's, by resume file. `tick` receives (requests done, total)."""
    with ExitStack() as stack:
        memories = {path: stack.enter_context(Memory(lm, path)) for path in requests}
        missing = [
            (memories[path], asked[index])
            for path, asked in requests.items()
            for index in memories[path].find_missing(KIND, asked)
        ]
        if missing:
            router = _Router(missing, sum(map(len, requests.values())), tick)
            lm.set_cache_hook(router)
            router.report_progress()
            lm.generate_until([request for _, request in missing])


class _Router:
    """lm-eval's cache hook. A benchmark is charged the time since the last answer of any, so that the times add up."""

    def __init__(self, missing: Sequence[tuple[Memory, Any]], total: int, tick: Callable[[int, int], None] | None):
        self._waiting: dict[str, deque[Memory]] = defaultdict(deque)
        for memory, request in missing:
            self._waiting[digest(list(request.args))].append(memory)
        self._done, self._total, self._tick, self._since = total - len(missing), total, tick, time.monotonic()

    def add_partial(self, kind: str, args: Iterable[Any], answer: Any) -> None:
        now = time.monotonic()
        self._waiting[digest(list(args))].popleft().save_answer(kind, args, answer, now - self._since)
        self._done, self._since = self._done + 1, now
        self.report_progress()

    def report_progress(self) -> None:
        if self._tick:
            self._tick(self._done, self._total)
