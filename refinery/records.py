"""The few types that flow through Refinery: `Example` in, `Outcome` per step, `Score` and `Sample` per checkpoint.

Also their JSON and digests, and a disk spool for rows that do not fit in memory.
"""

import hashlib
import json
import math
import pickle
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass, replace
from pathlib import Path
from typing import Any, Literal

import orjson

Message = dict[str, str]
"""One chat turn: {"role": "system" | "user" | "assistant", "content": text}."""

SOURCE = "source"
"""The name of the unprocessed source rows in a spec's `from:` and `data:`."""

REVIEW = "review"
"""The operation that applies a person's decisions."""

DECISIONS_SUFFIX = ".decisions.jsonl"
"""Of the file beside a spec that has a person's decisions on its rows."""

UNFINISHED = "response_unfinished"
"""The column that is true where the token limit ended the response. Trainers add no end token to it."""

TOOL_RESULT = "<tool_response>"
"""Prefix of a user turn that holds a tool's result (refinery/data/formats/chats.py)."""

TOOLS = "Tools that you can call:"
"""Precedes a row's list of tools, at the end of its system turn."""

OWN_PREFIX = "refinery_"
"""Begins the names of the columns that Refinery adds to a row."""

NOT_LEARNT = "refinery_not_learnt"
"""A row's column that numbers the assistant turns of its prompt, from 0, that are marked as not to be trained on."""

TURN, SPLIT_TURNS = "refinery_turn", "refinery_split_turns"
"""Columns between `split_turns` and `join_turns`: the index of the turn that a row was made of, and in the dialogue's
own row all those indices."""

TEMPLATE_KWARGS = "refinery_template_kwargs"
"""A row's column with variables for the chat template, as JSON: `tools`, `enable_thinking`. On the way to the template
it is a key of the prompt's last turn."""

WITHHELD = "refinery_withheld"
"""A row's column that lists those of its columns that exports leave out, because a step removed text that they hold."""

JOINED, EXPANDED, ONLY_READ = "joined", "expanded", "only_read"
PASSED_ON = (JOINED, EXPANDED, ONLY_READ)
"""Reasons for which a row ends at a step although nothing is lost: a turn goes back into its dialogue, a passage gives
way to its questions, or a query only looks the row up."""

Action = Literal["kept", "changed", "fell_back", "dropped", "created"]


_canonical = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=True, default=str).encode


def canonical(value: Any) -> bytes:
    """Return ASCII JSON with sorted keys and no spaces; non-JSON types are written as their `str`.

    Digests depend on these bytes, so they must never change. orjson gives the same bytes in a fifth of the time if
    `_same_for_orjson` holds and no character needs a \\u escape that orjson would not write.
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
    """Whether `value` has only plain types, string keys, and no float that is written with an exponent."""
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
    """Hex SHA-256 prefix of the canonical JSON of `value`; equal values have equal digests."""
    return hashlib.sha256(canonical(value)).hexdigest()[:length]


def file_digest(path: Path) -> str:
    """Hex SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def from_json(text: str) -> Any:
    """Parse like json.loads, in a fifth of the time."""
    try:
        return exact(text, orjson.loads(text))
    except orjson.JSONDecodeError:
        return json.loads(text)


def exact(text: str | bytes, found: Any) -> Any:
    """Return orjson's result `found`, or reparse `text` if orjson may have turned integers over 64 bits into floats."""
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
    """Yield (dotted key, old value, new value) for each difference between nested mappings, in the order of `new`. A
    missing value is None."""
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
    """Return UTF-8 JSON, with NaN and infinities as null and dataclasses as objects. `how` holds orjson options. Raises
    UnicodeEncodeError if a text is not valid Unicode."""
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


def is_question(turn: Message) -> bool:
    """Whether the user wrote the turn: tools' results have the role "user" too."""
    return turn["role"] == "user" and not turn["content"].startswith(TOOL_RESULT)


def find_question(turns: Sequence[Message]) -> int | None:
    """Return the index of the last turn that the user wrote. Tool calls and their results may follow it."""
    return next((index for index in reversed(range(len(turns))) if is_question(turns[index])), None)


def replace_question(turns: Sequence[Message], text: str) -> list[Message]:
    """Copy the turns with `text` in place of the last one that the user wrote, or after them if there is none."""
    copies, index = [dict(turn) for turn in turns], find_question(turns)
    if index is None:
        return [*copies, {"role": "user", "content": text}]
    copies[index]["content"] = text
    return copies


def format_conversation(turns: Sequence[Message]) -> str:
    """Write a prompt as one text: a single turn as it is, several each after its speaker."""
    if len(turns) == 1:
        return turns[0]["content"]
    speakers = ("tool" if turn["role"] == "user" and not is_question(turn) else turn["role"] for turn in turns)
    return "\n\n".join(f"{speaker}: {turn['content']}" for speaker, turn in zip(speakers, turns, strict=True))


@dataclass(frozen=True, slots=True)
class Example:
    """One training item. Its id survives every row step, so any two steps can be joined row by row."""

    id: str
    prompt: list[Message]
    """Chat messages without the final answer."""
    answer: str
    """The reference answer, never changed by a step."""
    response: str
    """The current training target: what a method trained on this step would learn to generate."""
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
        """Fast pickling for sending rows to a cluster; a frozen dataclass's default is several times slower."""
        return type(self), tuple([getattr(self, name) for name in self.__match_args__])

    def with_response(self, response: str, candidates: tuple[str, ...] = ()) -> Example:
        return replace(self, response=response, candidates=candidates)

    def fall_back(self) -> Example:
        return replace(self, response=self.answer, candidates=(), fell_back=True)

    @property
    def question(self) -> str:
        """The text of the last user turn that is not a tool result."""
        index = find_question(self.prompt)
        return "" if index is None else self.prompt[index]["content"]

    @property
    def conversation(self) -> str:
        """The whole prompt as one text: the system turn, earlier turns, the question, tool calls and their results."""
        return format_conversation(self.prompt)

    @property
    def unlearnt_turns(self) -> set[int]:
        """Indices into `prompt` of the assistant turns that the source marks as not to be trained on."""
        numbers = self.meta.get(NOT_LEARNT) or ()
        answers = (index for index, turn in enumerate(self.prompt) if turn["role"] == "assistant")
        return {index for number, index in enumerate(answers) if number in numbers}

    def with_template_kwargs(self, turns: list[Message]) -> list[Message]:
        """Return a chat about this row, carrying the row's variables for the chat template if it has any."""
        kwargs = self.meta.get(TEMPLATE_KWARGS)
        return [*turns[:-1], turns[-1] | {TEMPLATE_KWARGS: kwargs}] if kwargs else turns

    def fields(self) -> dict[str, Any]:
        """Return the template variables: the source columns, overridden by question, answer, response, candidates and
        id."""
        own = {"question": self.question, "answer": self.answer, "response": self.response, "id": self.id}
        return {**self.meta, **own, "candidates": list(self.candidates)}

    def standalone_fields(self) -> dict[str, Any]:
        """Return `fields` for a text that is read without the row's other turns, such as a judge's prompt: there
        `question` is the whole conversation."""
        return {**self.fields(), "question": self.conversation}


def handed_digest(examples: Iterable[Example]) -> str:
    """Digest of the rows that a step passes on, in order."""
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
    """True if running the step again may succeed; the next run retries such rows."""
    failed: bool = field(default=False, compare=False)
    """True if the row could not be processed (counted by `limits.failed`), False if it was only rejected. Not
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
    """The fingerprint's inputs in readable form."""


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
    """Rows kept in order in an anonymous temporary file, written a hundred at a time."""

    CHUNK = 100

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile()
        self._waiting: list[Any] = []
        self._turn = threading.Lock()

    def __enter__(self) -> Spool:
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
        """Once all rows are added, several iterations may run at once, also from several threads."""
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
