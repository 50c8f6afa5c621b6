"""Save a running benchmark's answers as they arrive, so that an interrupted one can resume.

lm-eval has its own cache, but its keys do not identify the weights, and it reads pickles. This one is a JSON lines file
per checkpoint and fingerprint, deleted once the benchmark is in the store.
"""

import json
import math
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import IO, Any

from refinery.models.local.meter import listening
from refinery.records import digest

About = tuple[bool | None, int | None]
"""(truncated at the length limit, token count) of a generated answer; None where the model does not report it."""


class Memory:
    """An lm-eval model that replays the answers saved in `path` and sends the other requests to `lm`. `tick` receives
    (requests done, total). Use it as a context manager; everything except the three request types is delegated to
    `lm`."""

    def __init__(self, lm: Any, path: Path, tick: Callable[[int, int], None] | None = None):
        self._lm, self._path, self._tick = lm, path, tick
        self._known: dict[str, list[Any]] = {}
        self._about: dict[tuple[str, str], About] = {}
        self._done = self._total = 0
        self._ended = 0
        """Answers that have ended in a running batch; lm-eval hands them over only when all of it has."""
        self.seconds = 0.0
        """Time spent on the benchmark so far over all runs, without work lost to an interruption; NaN if not
        recorded."""
        self._file: IO[str] | None = None

    def __enter__(self) -> Memory:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._file = self._path.open("a+", encoding="utf-8")
        self._file.seek(0)
        whole, _, rest = self._file.read().rpartition("\n")
        for line in whole.splitlines():
            fields: list[Any] = [*json.loads(line), None, None, None]
            key, answer, cut, tokens, seconds = fields[:5]
            self._known.setdefault(key, []).append(tuple(answer) if isinstance(answer, list) else answer)
            if isinstance(answer, str):
                self._about[key, answer] = cut, tokens
            self.seconds += math.nan if seconds is None else seconds
        if rest:  # stopped in the middle of a line
            self._file.truncate(len((whole + "\n").encode()) if whole else 0)
        self._lm.set_cache_hook(self)
        self._since = time.monotonic()
        return self

    def __exit__(self, *_: object) -> None:
        self._lap()
        if self._file:
            self._file.close()
        self._lm.set_cache_hook(_Nothing())

    def __getattr__(self, name: str) -> Any:
        return getattr(self._lm, name)

    def generate_until(self, requests: Sequence[Any]) -> list[str]:
        return self._answers("generate_until", requests)

    def loglikelihood(self, requests: Sequence[Any]) -> list[tuple[float, bool]]:
        return self._answers("loglikelihood", requests)

    def loglikelihood_rolling(self, requests: Sequence[Any]) -> list[float]:
        return self._answers("loglikelihood_rolling", requests)

    def find_missing(self, kind: str, requests: Sequence[Any]) -> list[int]:
        """Return the indices of the requests without a saved answer."""
        return [index for index, answer in enumerate(self._replay(kind, requests)) if answer is None]

    def copy_missing(self, source: Memory, kind: str, requests: Sequence[Any]) -> None:
        """Save the answers to these requests that only `source` has, each with an equal share of its time."""
        answers, seconds = source._replay(kind, requests), source.seconds / (sum(map(len, source._known.values())) or 1)
        for index in self.find_missing(kind, requests):
            if (answer := answers[index]) is not None:
                self.save_answer(
                    kind, requests[index].args, answer, seconds, source.about(requests[index].args, answer)
                )

    def _replay(self, kind: str, requests: Sequence[Any]) -> list[Any]:
        """Identical requests (several samples of one prompt) each get their own answer: the n-th gets the n-th saved,
        or None."""
        saved = {key: iter(answers) for key, answers in self._known.items()}
        return [next(saved.get(_key(kind, request.args), iter(())), None) for request in requests]

    def _answers(self, kind: str, requests: Sequence[Any]) -> list[Any]:
        answers = self._replay(kind, requests)
        missing = [index for index, answer in enumerate(answers) if answer is None]
        self._total, self._done = self._total + len(requests), self._done + len(requests) - len(missing)
        if missing:
            if self._tick:  # the first batch may take minutes
                self._tick(self._done, self._total)
            with listening(self._count_ended):
                found = getattr(self._lm, kind)([requests[number] for number in missing])
            for number, answer in zip(missing, found, strict=True):
                answers[number] = answer
        return answers

    def about(self, args: Iterable[Any], answer: str) -> About:
        """Return (truncated, token count) for a generated answer."""
        return self._about.get((_key("generate_until", args), str(answer)), (None, None))

    def add_partial(self, kind: str, args: Iterable[Any], answer: Any) -> None:
        """lm-eval's cache hook: called with each answer as it comes."""
        self.save_answer(kind, args, answer, self._lap())

    def save_answer(
        self, kind: str, args: Iterable[Any], answer: Any, seconds: float, about: About | None = None
    ) -> None:
        """`about`: of an answer that the model did not just give."""
        assert self._file is not None
        key = _key(kind, args)
        if about is None and kind == "generate_until" and (tell := getattr(self._lm, "about", None)):
            self._about[key, answer] = about = tell(answer)
        about = about or (None, None)
        self._file.write(json.dumps([key, answer, *about, round(seconds, 3)], default=float) + "\n")
        self._file.flush()
        self._done, self._ended = self._done + 1, max(self._ended - 1, 0)
        self._report_progress()

    def _count_ended(self, tokens: int, ended: int) -> None:
        if ended:
            self._ended += ended
            self._report_progress()

    def _report_progress(self) -> None:
        if self._tick:
            done = self._done + self._ended
            self._tick(done, max(self._total, done))

    def _lap(self) -> float:
        """Seconds since the last call."""
        now = time.monotonic()
        took, self._since = now - self._since, now
        self.seconds += took
        return took


class _Nothing:
    def add_partial(self, *_: Any) -> None: ...


def _key(kind: str, args: Iterable[Any]) -> str:
    return digest([kind, list(args)])
