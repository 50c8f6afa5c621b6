"""The few types that flow through Refinery: `Example` in, `Outcome` per step, `Score` and `Sample` per checkpoint.

Their JSON and digests too, and a place on disk for more rows than memory holds.
"""

import hashlib
import json
import math
import pickle
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, is_dataclass, replace
from pathlib import Path
from typing import Any, Literal

import orjson

Message = dict[str, str]
"""One chat turn: {"role": "system" | "user" | "assistant", "content": text}."""

SOURCE = "source"
"""What `from:` and `data:` of a spec call the rows as they were read."""

TOOL_RESULT = "<tool_response>"
"""Begins a user turn that holds what a tool gave back (refinery/data/turns.py)."""

Action = Literal["kept", "changed", "fell_back", "dropped", "created"]


_canonical = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=True, default=str).encode


def canonical(value: Any) -> bytes:
    """JSON with sorted keys and no spaces, in ASCII; what JSON lacks as its `str`.

    Digests hang on these bytes, so that none may ever change. orjson writes the same in a fifth of the time where
    `_same_for_orjson` holds and no character needs a \\u that it would not write.
    """
    if _same_for_orjson(value):
        try:
            found = orjson.dumps(value, option=orjson.OPT_SORT_KEYS)
        except TypeError:  # half of a surrogate pair, an integer over 64 bits, too deep
            return _canonical(value).encode("ascii")
        if found.isascii() and b"\x7f" not in found:
            return found
    return _canonical(value).encode("ascii")


def _same_for_orjson(value: Any) -> bool:
    """Plain types alone, keys of text, and no float that is written with an exponent."""
    kind = type(value)
    if kind is str or kind is bool or kind is int or value is None:
        return True
    if kind is dict:
        for key in value:
            if type(key) is not str:
                return False
        value = value.values()
    elif kind is not list and kind is not tuple:
        return kind is float and (value == 0 or 1e-4 <= abs(value) < 1e16)
    for each in value:
        if type(each) is not str and not _same_for_orjson(each):
            return False
    return True


def digest(value: Any, length: int = 32) -> str:
    """Hex SHA-256 prefix of the canonical JSON of `value`, so that equal means equal."""
    return hashlib.sha256(canonical(value)).hexdigest()[:length]


def file_digest(path: Path) -> str:
    """Hex SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def from_json(text: str) -> Any:
    """As json.loads has it, in a fifth of its time."""
    try:
        return exact(text, orjson.loads(text))
    except orjson.JSONDecodeError:
        return json.loads(text)


def exact(text: str | bytes, found: Any) -> Any:
    """What orjson made of a JSON text, but integers of more than 64 bits, of which it makes floats, as they stand."""
    return json.loads(text) if _has_huge(found) else found


def _has_huge(value: Any) -> bool:
    kind = type(value)
    if kind is not dict and kind is not list:
        return kind is float and abs(value) >= 2.0**63
    for each in value.values() if kind is dict else value:
        if type(each) is not str and _has_huge(each):
            return True
    return False


def differences(old: Mapping[str, Any], new: Mapping[str, Any], path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """(dotted key, old value, new value) of everything that differs in nested mappings, in the order of the new one;
    None where there is no value."""
    for key in dict.fromkeys([*new, *old]):
        before, after = old.get(key), new.get(key)
        if isinstance(before, Mapping) and isinstance(after, Mapping):
            yield from differences(before, after, f"{path}{key}.")
        elif before != after:
            yield f"{path}{key}", before, after


def as_json(value: Any) -> str:
    """JSON text; NaN and infinities, which JSON lacks, become null."""
    return json_bytes(value).decode("utf-8")


def json_bytes(value: Any, how: int = 0) -> bytes:
    """JSON in UTF-8, NaN and infinities as null, a dataclass as an object; `how`: options of orjson. UnicodeEncodeError
    for text that is not valid Unicode."""
    try:
        return orjson.dumps(value, default=_plain, option=orjson.OPT_NON_STR_KEYS | how)
    except TypeError:  # an integer over 64 bits, or half of a surrogate pair
        return json.dumps(_finite(value), ensure_ascii=False, allow_nan=False, default=str).encode("utf-8")


def _plain(value: Any) -> Any:
    return value.item() if hasattr(value, "item") else str(value)


def _finite(value: Any) -> Any:
    if isinstance(value, float):
        return value if math.isfinite(value) else None
    if is_dataclass(value):
        value = {each.name: getattr(value, each.name) for each in fields(value)}
    if isinstance(value, Mapping):
        return {key: _finite(item) for key, item in value.items()}
    return [_finite(item) for item in value] if isinstance(value, list | tuple) else value


@dataclass(frozen=True, slots=True)
class Example:
    """One training item. Its id survives every row step, so any two steps can be joined row by row."""

    id: str
    prompt: list[Message]
    """Chat messages without the final answer."""
    answer: str
    """The reference answer, never changed by a step."""
    response: str
    """The supervision as it stands: what a method trained on this step would learn to say."""
    candidates: tuple[str, ...] = ()
    """Several samples for `response`: a filter drops those that fail, and the best of the rest becomes `response`."""
    fell_back: bool = False
    """True once a step has given up and put `answer` (back) into `response`: later row steps pass the row through."""
    split: str = "train"
    """"train", "validation" or "test": the graph refines the train split, the others are for choosing and testing."""
    parents: tuple[str, ...] = ()
    meta: dict[str, Any] = field(default_factory=dict)
    """The source row's columns, for templates, grouping and checks."""

    def __reduce__(self) -> tuple[Any, ...]:
        """For pickle, which carries rows to a cluster: a frozen dataclass's own way is several times slower."""
        return type(self), tuple([getattr(self, name) for name in self.__match_args__])

    def with_response(self, response: str, candidates: tuple[str, ...] = ()) -> "Example":
        return replace(self, response=response, candidates=candidates)

    def fall_back(self) -> "Example":
        return replace(self, response=self.answer, candidates=(), fell_back=True)

    @property
    def question(self) -> str:
        """The last turn in which the user says something, as text."""
        said = (m["content"] for m in reversed(self.prompt) if m["role"] == "user")
        return next((text for text in said if not text.startswith(TOOL_RESULT)), "")

    def fields(self) -> dict[str, Any]:
        """What a prompt template may name: the source columns, then question, answer, response, candidates and id over
        them."""
        own = {"question": self.question, "answer": self.answer, "response": self.response, "id": self.id}
        return {**self.meta, **own, "candidates": list(self.candidates)}


def handed_digest(examples: Iterable[Example]) -> str:
    """Of the rows that a step hands on, in order."""
    return digest([[e.id, e.prompt, e.response, e.split] for e in examples])


@dataclass(frozen=True, slots=True)
class Outcome:
    """What one step did to one example. `example` is the example after the step, None when it was dropped."""

    example_id: str
    action: Action
    reason: str
    """A fixed snake_case word, counted in the funnel: "ok", "below_threshold", "server_error"."""
    example: Example | None
    scores: dict[str, Any] = field(default_factory=dict)
    """Every number that decided the outcome: {"cosine": 0.83, "cosines": [0.83, 0.79]}."""
    detail: str = ""
    transient: bool = False
    """True where running the same step again may succeed; such rows are asked again by the next run."""
    failed: bool = field(default=False, compare=False)
    """The row could not be processed, which `limits.failed` counts; of a row that was decided against False. Not
    stored."""


@dataclass(frozen=True, slots=True)
class Score:
    """One metric of one checkpoint on one benchmark: a mean over `n` items with its 95% interval."""

    checkpoint: str
    benchmark: str
    metric: str
    value: float
    low: float
    high: float
    n: int
    fingerprint: str
    """Digest of everything that must be equal for two scores to be comparable (see evals/harness/score.py)."""
    higher_is_better: bool = True
    settings: dict[str, Any] = field(default_factory=dict)
    """What the fingerprint digests, readable."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One benchmark item as one checkpoint answered it; `item` joins the same item across checkpoints."""

    checkpoint: str
    benchmark: str
    metric: str
    item: str
    value: float
    prompt: str
    target: str
    response: str
    fingerprint: str


class Spool:
    """Rows kept on disk for a while, in order, a hundred at a time, in a file that has no name."""

    CHUNK = 100

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile()
        self._waiting: list[Any] = []
        self._turn = threading.Lock()

    def __enter__(self) -> "Spool":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._file.close()

    def add(self, row: Any) -> None:
        self._waiting.append(row)
        if len(self._waiting) == self.CHUNK:
            self._write()

    def _write(self) -> None:
        self._file.seek(0, 2)
        pickle.dump(self._waiting, self._file, protocol=pickle.HIGHEST_PROTOCOL)
        self._waiting = []

    def __iter__(self) -> Iterator[Any]:
        """May be gone through several times at once, in several threads, when all rows are added."""
        at = 0
        while True:
            with self._turn:
                if self._waiting:
                    self._write()
                self._file.seek(at)
                try:
                    chunk = pickle.load(self._file)
                except EOFError:
                    return
                at = self._file.tell()
            yield from chunk
