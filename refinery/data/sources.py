"""Turn the spec's `source` into Outcome rows: read, convert, assign ids and splits, or drop with a reason.

A source is streamed once and spooled to disk while it is needed, so that its rows do not fill memory. The data that ids
and splits depend on (earlier identical rows, all groups) takes about 50 bytes per row.
"""

import datetime
import decimal
import hashlib
import json
from array import array
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np

from refinery.data import Raw, files
from refinery.data.columns import CHAT_COLUMNS, of_row, shape
from refinery.data.columns import unreadable as unreadable_columns
from refinery.data.formats import documents
from refinery.data.formats.chats import LeftOut, is_empty
from refinery.data.hub import read_hub
from refinery.data.limits import bounded_rows
from refinery.data.pairs import with_prompt
from refinery.data.settings import SourceSpec, SplitSpec
from refinery.data.splits import Conversations, read_split_mark, without_held_out
from refinery.data.turns import convert_row, laid_open, open_nested
from refinery.errors import RowError, UserError, did_you_mean
from refinery.records import NOT_LEARNT, TEMPLATE_KWARGS, Example, Outcome, Spool, canonical, digest, file_digest
from refinery.templates import same

LAB_COLUMNS = ("question", "answer", "key", "case", "domain")
SHOWN = 5
"""Bad rows listed in an error message."""
VERSION = 5
"""Raise it when the same file is read as other rows. It is no part of a source's fingerprint, which digests the rows:
only sources whose rows come out differently are stored again."""
SPLITS = ("train", "validation", "test")


class BadRows(UserError):
    """A source that refuses bad rows has some."""

    problem: str
    """The message without its cure, which names keys that only a source has."""


def read_source(source: SourceSpec, *, list_choices: bool = True) -> list[Outcome]:
    with Reading(source, list_choices=list_choices) as reading:
        return list(reading.outcomes())


class Reading:
    """A parsed source: one outcome per row, in order, "kept" with its Example or "dropped" with reason and location.

    The same content gives the same rows, ids and splits, wherever it is stored. Raises UserError if nothing can be
    read, if no row is left, or, with on_bad_row: refuse, if any row is bad. Close it, or use it in a `with`.
    """

    def __init__(self, source: SourceSpec, name: str = "source", key: str | None = None, *, list_choices: bool = True):
        """`key`: the source's `reading_key`, computed before reading so that a later edit gives a different key.
        `list_choices`: whether to list a question's choices in its prompt."""
        self.source, self.name, self.key, self.list_choices = source, name, key, list_choices
        self.rows = self.train_rows = 0
        templated = source.prompt is not None and source.answer is not None
        raws = map(open_nested if templated else laid_open, islice(read_raw_rows(source), source.limit))
        with ExitStack() as stack:
            converted = stack.enter_context(Spool())
            if templated or source.shipped:
                self._convert(converted, raws, ())
            else:  # the prompt and answer columns can be chosen only once all columns are known
                spool, columns = _spooled(raws)
                with spool:
                    if columns and (message := unreadable_columns(source, columns)):
                        raise UserError(f"{name}: {message}")
                    self._convert(converted, map(Raw._make, spool), tuple(columns))
            stack.pop_all()
        self._converted = converted

    def __enter__(self) -> Reading:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._converted.close()

    def _convert(self, converted: Spool, raws: Iterable[Raw], columns: tuple[str, ...]) -> None:
        contents, asked, groups, good, rest = bytearray(), bytearray(), bytearray(), bytearray(), hashlib.sha256()
        how, words = bytearray(), {"ok": 0}
        details, texts = array("I"), {"": 0}
        marks, conversations = bytearray(), Conversations(by_prompt=self.source.split.by_prompt)
        split = self.source.split
        by = self.source.split.by
        bad: list[Any] = []
        for raw in raws:
            left_out = LeftOut([raw.reason] if raw.reason and (columns or not raw.opened) else [])
            row = _converted(self.source, columns, raw, self.list_choices, left_out)
            told = left_out.labels
            if len(row) == 2:
                content = digest(["bad", raw.values if raw.values is not None else raw.detail])
                if len(bad) < SHOWN:
                    bad.append(row)
                conversations.skip()
            else:
                content = digest([row[0], row[1]])
                conversations.add(row[0], row[1])
            mark = read_split_mark(row[2]) if len(row) == 3 and split.as_marked else None
            marks.append(SPLITS.index(mark[1]) if mark else 0)
            details.append(texts.setdefault(_describe(left_out), len(texts)))
            converted.add(row)
            how.append(words.setdefault(told[0] if told else "ok", len(words)))
            contents += bytes.fromhex(content)
            asked += bytes.fromhex(digest(row[0], 16))
            if by is not None:
                groups += bytes.fromhex(digest(plain((raw.values or {})[by]))) if len(row) == 3 else bytes(16)
            good.append(len(row) == 3)
            rest.update(canonical(row[2] if len(row) == 3 else row[0]) + b"\n")
        self.rows = len(good)
        kept = np.frombuffer(good, dtype=bool)
        wrong = int((~kept).sum())
        if wrong and self.source.on_bad_row == "refuse":
            raise _refusal(self.name, bad, wrong, self.rows)
        if wrong == self.rows:
            shown = _shown(bad)
            raise UserError(f"{self.name}: no rows" if not wrong else f"{self.name}: all {wrong} rows are bad: {shown}")
        self._ids, first = _ids(contents)
        del contents
        marked = np.frombuffer(marks, dtype=np.uint8).copy()
        if marked[kept].all():  # a file of test rows alone: whoever names it means them
            marked[:] = 0
        shares = _without_marked(split, marked)
        self._splits = np.full(self.rows, 255, dtype=np.uint8)
        self._splits[kept] = marked[kept]
        if shares.train != 1.0:
            if by is None:
                for i in map(int, first):
                    groups += bytes.fromhex(digest(self._id(i)))
            keys, free = np.frombuffer(groups, dtype="S16"), kept & (marked == 0)
            for rows in conversations.find_groups() if by is None else ():
                keys[rows] = min(keys[rows])
            self._splits[free] = _assigned(keys[free], shares)
        train, prompts = self._splits == 0, np.frombuffer(asked, dtype=np.uint64)
        self._how = np.frombuffer(how, dtype=np.uint8).copy()
        held, trained = np.flatnonzero(kept & ~train), np.sort(prompts[train])  # np.isin makes several copies
        again = trained.searchsorted(prompts[held], "right") > trained.searchsorted(prompts[held])
        again |= conversations.find_inside(train)[held]
        self._words, self._details, self._detail_texts = list(words), details, list(texts)
        for code in (1, 2):
            self._count_as(f"marked_as_{SPLITS[code]}", np.flatnonzero(marked == code))
        self._count_as("asked_in_train", held[again])
        self.train_rows = int(train.sum())
        # prompts and answers are in the ids
        whole = [b"source 2\n", self._ids, self._splits.tobytes(), rest.digest()]
        self._fingerprint = hashlib.sha256(b"".join(whole)).hexdigest()[:32]

    def _count_as(self, reason: str, rows: np.ndarray) -> None:
        self._how[rows] = len(self._words)
        self._words.append(reason)

    def _id(self, row: int) -> str:
        """The row's id. It does not depend on other rows, except equal ones before it."""
        return self._ids[10 * row : 10 * row + 10].hex()

    def outcomes(self) -> Iterator[Outcome]:
        """Yield one outcome per row, in order. Can be called repeatedly."""
        for i, row in enumerate(self._converted):
            example_id = self._id(i)
            if len(row) == 2:
                yield Outcome(example_id, "dropped", row[0], None, {}, row[1])
                continue
            prompt, answer, meta = row
            split = SPLITS[self._splits[i]]
            example = Example(id=example_id, prompt=prompt, answer=answer, response=answer, split=split, meta=meta)
            yield Outcome(
                example_id, "kept", self._words[self._how[i]], example, {}, self._detail_texts[self._details[i]]
            )

    def fingerprint(self) -> str:
        """Return a digest of the rows, not of their origin. Moving a file, or writing a template that gives the same
        prompts, reruns no step."""
        return self._fingerprint


def _describe(left_out: LeftOut) -> str:
    """Return a kept row's detail: its labels, with the keys that were left out."""
    if not left_out.labels:
        return ""
    keys = f" ({', '.join(left_out.keys)})".encode("utf-8", "replace").decode("utf-8") if left_out.keys else ""
    return ", ".join(label + keys * (label == "keys_left_out") for label in left_out.labels)


def _without_marked(split: SplitSpec, marked: np.ndarray) -> SplitSpec:
    """Return the shares for the rows that are not marked as held out: a split that has marked rows gets no others."""
    if not marked.any():
        return split
    validation, test = (0.0 if code in marked else share for code, share in ((1, split.validation), (2, split.test)))
    return SplitSpec(validation=validation, test=test, seed=split.seed)


def train_files(source: SourceSpec) -> tuple[list[Path], list[str]]:
    """Return (the files that `source.path` stands for, without held-out ones; notes on these)."""
    path = Path(source.path or "")
    if source.path is None or files.is_saved(path.expanduser()):
        return [], []
    every = files.files_of(path, source.layout)[0]
    return without_held_out(every, source.path) if source.holds_out and source.layout != "passages" else (every, [])


def _held_out_files(source: SourceSpec) -> bool:
    kept, notes = train_files(source)
    return bool(notes) and len(kept) < len(files.files_of(Path(source.path or ""))[0])


def reading_key(source: SourceSpec) -> str | None:
    """Return a digest of the source's files and settings: equal keys give equal rows. None for a hub source, whose
    content is unknown until it is read."""
    named = [source.path] if source.path else list(source.sql.tables.values()) if source.sql else []
    named += [str(_shipped_file(source.shipped))] if source.shipped else []
    named += [source.validation_path] if source.validation_path else []
    read = [files.files_of(Path(name), source.layout)[0] for name in named]
    if source.hub is not None or not all(read) or any(files.is_saved(Path(name)) for name in named):
        return None
    found = [file_digest(file) for each in read for file in each]
    found += [file.name for file in train_files(source)[0]] if _held_out_files(source) else []
    if source.layout == "passages":  # a file's name is a column
        found += [str(documents.VERSION), *(documents.spell_name(file) for each in read for file in each)]
    return digest({"version": VERSION, "files": found, "settings": source.model_dump(mode="json")})


def _spooled(raws: Iterable[Raw]) -> tuple[Spool, list[str]]:
    """Spool all rows to disk; return the spool and all column names."""
    spool, columns = Spool(), dict[str, None]()
    try:
        for raw in raws:
            columns.update(dict.fromkeys(raw.values or ()))
            spool.add(tuple(raw))
    except BaseException:
        spool.close()
        raise
    return spool, list(columns)


def peek(source: SourceSpec, spec: Path | None = None) -> tuple[list[str] | None, list[tuple[tuple[str, ...], str]]]:
    """Return (columns, mistakes) as far as known without reading the whole source; columns is None if unknown.

    A mistake is (path below `source`, message). `spec` is the file that the source is written in.
    """
    if source.lab is not None:
        from refinery.lab import CALIBRATION, DOMAINS

        known = [*DOMAINS, *CALIBRATION]
        hint = did_you_mean(source.lab, known) or f" (there are: {', '.join(known)})"
        if source.lab in known:
            return list(LAB_COLUMNS), []
        return list(LAB_COLUMNS), [(("lab",), f'the lab has no domain "{source.lab}"{hint}')]
    if source.path is not None:
        if message := files.unreadable(Path(source.path), spec, source.layout):
            return None, [(("path",), message)]
        if source.validation_path and (message := files.unreadable(Path(source.validation_path), spec, source.layout)):
            return None, [(("validation_path",), message)]
        try:
            return files.columns(Path(source.path), source.layout) or None, []
        except UserError as error:
            return None, [(("path",), str(error))]
    if source.sql is not None:
        tables = source.sql.tables
        found = [(("sql", "tables", name), files.unreadable(Path(file), spec)) for name, file in tables.items()]
        return None, [(path, message) for path, message in found if message]
    return None, []


def locate_rows(source: SourceSpec, numbers: Collection[int]) -> dict[int, str]:
    """Return the file and line of these rows, which are counted from 0."""
    raws = islice(read_raw_rows(source), max(numbers, default=-1) + 1)
    return {number: raw.place for number, raw in enumerate(raws) if number in numbers}


def _shipped_file(name: str) -> Path:
    return Path(__file__).parent / "prompts" / f"{name}.jsonl"


def read_raw_rows(source: SourceSpec) -> Iterator[Raw]:
    """Yield the rows as their file has them, one for each outcome of a `Reading`, and those past its `limit`."""
    if source.path is not None:
        read = partial(files.read_path, layout=source.layout, passage_words=source.passage_words)
        for path in train_files(source)[0] if _held_out_files(source) else [Path(source.path)]:
            yield from read(path)
        for raw in read(Path(source.validation_path)) if source.validation_path else ():
            yield raw._replace(values=raw.values and {"refinery_split": "validation", **raw.values})
    elif source.shipped:
        yield from files.read_path(_shipped_file(source.shipped))
    elif source.hub is not None:
        hub = source.hub
        yield from bounded_rows(read_hub(hub.id, hub.config, hub.split, hub.revision))
    elif source.sql is not None:
        from refinery.data import sql

        yield from sql.source_rows(source)
    elif source.lab is not None:
        from refinery.lab import source_rows

        for number, values in enumerate(source_rows(source.lab), 1):
            yield Raw(f"lab {source.lab}, row {number}", values)


# -- rows -------------------------------------------------------------------------------------------------------------


def _converted(
    source: SourceSpec, columns: tuple[str, ...], raw: Raw, list_choices: bool, left_out: LeftOut
) -> tuple[Any, ...]:
    """Return (prompt, answer, meta), or (reason, detail with location) for a bad row. Adds to `left_out`."""
    try:
        if raw.values is None:
            raise RowError(raw.reason, raw.cause or raw.detail)
        values = {name: value if type(value) is str else plain(value) for name, value in raw.values.items()}
        if source.shipped:  # most are prompts alone, whose answer stays empty until a step writes one
            unanswered = source.model_copy(update={"answer": "?"})
            prompt = convert_row(unanswered, columns, values).prompt
            kwargs = {name: values[name] for name in ("tools", "enable_thinking") if name in values}
            meta = values | ({TEMPLATE_KWARGS: json.dumps(kwargs)} if kwargs else {})
            return prompt, values.get("answer", ""), meta
        by = source.split.by
        if by is not None and values.get(by) is None:
            raise RowError("missing_column", by)
        columns = columns and of_row(columns, tuple(values))
        if columns and source.prompt is None and source.answer is None:
            chat = shape(columns).chat
            values = with_prompt(values, chat) if chat and same(chat) == "chosen" else values
        row = convert_row(source, columns, values, list_choices=list_choices)
    except RowError as error:
        detail = f"{raw.place}: {error.detail}" if error.detail else raw.place
        return error.reason, detail.encode("utf-8", "replace").decode("utf-8")
    left_out.labels += row.left_out.labels
    left_out.keys += row.left_out.keys
    chat = (columns and shape(columns).chat) or ""
    chat_value = values.get(chat)
    for name in filter(None, (*CHAT_COLUMNS, chat)):
        value = values.pop(name, None)
        if chat and not is_empty(value) and value != chat_value and name not in raw.opened:
            left_out.add_key(name)
    if row.unlearnt:
        values[NOT_LEARNT] = row.unlearnt
    return row.prompt, row.answer, values


def sample_left_out(source: SourceSpec, raws: Iterable[Raw]) -> LeftOut:
    """Return what reading these rows of a source leaves out."""
    total = LeftOut()
    for raw in map(laid_open, raws):
        left_out = LeftOut()
        _converted(source, tuple(raw.values or ()), raw, True, left_out)
        for label in left_out.labels:
            total.add(label)
        for key in left_out.keys:
            total.add_key(key)
    return total


def _ids(contents: bytes | bytearray) -> tuple[bytes, np.ndarray]:
    """Return (ids, index of the first row identical to each row). An id is 10 bytes: a digest of the row's content and
    its number among identical rows."""
    keys = np.frombuffer(contents, dtype="S16")
    order = np.argsort(keys, kind="stable").astype(np.uint32)
    keys, places = keys[order], np.arange(len(keys), dtype=np.uint32)
    starts = np.maximum.accumulate(places * np.append(True, keys[1:] != keys[:-1]))
    del keys
    number, first = np.empty_like(order), np.empty_like(order)
    number[order], first[order] = places - starts + 1, order[starts]
    found = bytearray()
    for row, count in enumerate(number.data):
        named = f'["{contents[16 * row : 16 * row + 16].hex()}",{count}]'  # as records.canonical writes it
        found += hashlib.sha256(named.encode("ascii")).digest()[:10]
    return bytes(found), first


def plain(value: Any) -> Any:
    """Make a value JSON-compatible: dates become text, decimals numbers, bytes their UTF-8 text or their length."""
    if isinstance(value, str):
        return value
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, decimal.Decimal):
        return int(value) if value == value.to_integral_value() else float(value)
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, bytes | bytearray):
        with suppress(UnicodeDecodeError):  # old Parquet files store text as bytes
            return value.decode("utf-8")
        return {"bytes": len(value)}
    if isinstance(value, float) and (value != value or value in (float("inf"), float("-inf"))):
        return None
    return value if isinstance(value, int | float | None) else str(value)


def _refusal(name: str, bad: list[Any], wrong: int, total: int) -> BadRows:
    rest = f"; and {wrong - SHOWN} more" if wrong > SHOWN else ""
    cure = "fix them, or leave them out with on_bad_row: drop"
    if any(reason == "missing_column" for reason, _ in bad):  # the columns may have been inferred from other rows
        cure += """, or name the columns to read: prompt: "{{ column }}" and answer: "{{ column }}\""""
    problem = f"{name}: {wrong} of {total} rows are bad: {_shown(bad)}{rest}"
    error = BadRows(f"{problem} ({cure})")
    error.problem = problem
    return error


def _shown(bad: Iterable[Any]) -> str:
    return "; ".join(f"{reason} at {detail}" for reason, detail in bad)


# -- splits -----------------------------------------------------------------------------------------------------------


def assign(groups: Sequence[Any], split: SplitSpec) -> dict[str, str]:
    """Map the digest of each group's value to its split.

    Groups are sorted by a hash of (seed, value) and fill train, validation and test in that order. A group goes to the
    split that contains its midpoint, so the shares are exact to half a group at each of the two boundaries.
    """
    names = [digest(group) for group in groups]
    codes = _assigned(np.frombuffer(b"".join(map(bytes.fromhex, names)), dtype="S16"), split) if names else ()
    return {name: SPLITS[code] for name, code in zip(names, codes, strict=True)}


def _assigned(groups: np.ndarray, split: SplitSpec) -> np.ndarray:
    """Return each row's index into SPLITS, shape (n,), given the (n,) digests of the rows' groups."""
    distinct, sizes = np.unique(groups, return_counts=True)
    ranks = bytearray()
    for key in distinct.view("V16"):
        ranks += bytes.fromhex(digest([split.seed or 0, key.tobytes().hex()]))
    order = np.argsort(np.frombuffer(ranks, dtype="S16"), kind="stable")
    del ranks
    middle = np.cumsum(sizes[order]) - sizes[order] / 2
    train, validation = split.train or 0.0, split.validation or 0.0
    middle = middle / len(groups)
    codes = np.empty(len(distinct), dtype=np.uint8)
    codes[order] = np.where(middle < train, 0, np.where(middle < train + validation, 1, 2))
    return codes[np.searchsorted(distinct, groups)]
