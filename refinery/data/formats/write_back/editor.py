"""Decide which texts of a row change: its answer and earlier turns, and the copies that a trainer may read instead."""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from refinery.data import Raw, columns
from refinery.data.formats.chats import parsed
from refinery.data.formats.write_back.json_text import patch_json, uses_escapes
from refinery.data.formats.write_back.splicing import Changes
from refinery.data.settings import SourceSpec
from refinery.data.sources import plain
from refinery.data.turns import (
    NOTHING,
    convert,
    laid_open,
    open_nested,
    replace_text,
    walk_texts,
    without_end,
    without_tools,
)
from refinery.errors import RowError, UserError
from refinery.records import Message
from refinery.templates import same

APART = "refined_answer"
"""The column of a new answer whose old one has no place of its own."""
ANSWER_COPIES = frozenset(map(same, (*columns.ANSWERS, *columns.OTHER_ANSWERS, "generation")))
ROW_COPIES = frozenset(map(same, (*columns.CHAT_COLUMNS, *columns.OTHER_CHATS, "text")))
"""Columns that trainers read. In another, such as `original` or `passage`, the old text may be meant to stay."""
TOKEN_COPIES = frozenset({"input_ids", "completion_ids", "token_ids", "chosen_input_ids", "chosen_ids"})
"""Columns that hold the answer as tokens. A trainer that finds one never looks at the text."""
MIN_QUOTED = 20
"""Characters. A shorter answer stands inside other texts by chance."""
BLANK_LINE = re.compile(r"\n[ \t\r]*\n")

Exchange = tuple[list[Message], str]
"""(prompt, answer)."""
UNREAD_TEXT = frozenset(
    f"{what}_left_out" for what in ("later_turns", "earlier_turns", "thoughts", "marked_text", "system")
)
"""Labels of a row that has text beside its prompt and answer, which a translation of these would miss."""
QUESTION_COPIES = frozenset(map(same, (*columns.PROMPTS, *columns.OTHER_PROMPTS)))


@dataclass(frozen=True, slots=True)
class NewTurns:
    """The new texts of a row of which more changes than the last answer."""

    turns: Mapping[int, Message]
    """By their index in the prompt."""
    answer: str
    all_or_none: bool
    """If one of them has no place in the file, the row stays as it is."""


class Removed:
    """In place of an answer: the row leaves the file."""


type NewTexts = str | NewTurns | Removed | None


class Editor:
    """Hands out the changes of a source's rows, and counts them."""

    def __init__(self, source: SourceSpec, answers: Iterable[NewTexts]):
        self.source, self._answers = source, iter(answers)
        self.is_removed = False
        """Of the row that was edited last."""
        self.rows = self.apart = 0
        self.unplaced_rows = self.unplaced_turns = 0
        self.unreadable = 0
        self.first_unreadable = ""
        self.renewed, self.stale = Counter[str](), Counter[str]()
        """Rows by the column that held a second copy of the answer."""
        self.renewed_turns, self.stale_turns = Counter[str](), Counter[str]()
        """The same for earlier turns."""

    def edit_row(self, raw: Raw, fixed: Collection[str] = ()) -> Changes:
        """Call it once for each row, in order. `fixed`: columns that cannot take a new text in this row."""
        answer = next(self._answers, None)
        self.is_removed = isinstance(answer, Removed)
        if raw.values is None:
            self.unreadable += 1
            self.first_unreadable = self.first_unreadable or raw.place
            return {}
        self.rows += 1
        if answer is None or isinstance(answer, Removed):
            return {}
        row = plain(raw.values)
        if isinstance(answer, NewTurns):
            changes = self._edit_turns(row, answer, fixed)
        else:
            changes = self._edit_answer(row, row, answer, fixed)
        if changes:
            refuse_tokens(raw)
        return changes

    def _edit_answer(self, given: dict[str, Any], row: dict[str, Any], answer: str, fixed: Collection[str]) -> Changes:
        """`row`: the `given` one, which may have new earlier turns by now."""
        old = _read_exchange(self.source, row)
        if old and old[1].strip() == answer.strip():
            return _find_changes(given, row)
        changed = old and _place_answer(self.source, row, old, answer, fixed)
        if not old or not changed:
            self.apart += 1
            return {**_find_changes(given, row), APART: answer}
        own = [name for name in row if changed[name] is not row[name]]  # a thought or later turn there is no copy
        return _find_changes(given, self._renew_copies(changed, old, answer, [*fixed, *own]))

    def _edit_turns(self, given: dict[str, Any], new: NewTurns, fixed: Collection[str]) -> Changes:
        row, placed = given, list[int]()
        for index, turn in new.turns.items():
            if changed := _place_turn(self.source, row, index, without_tools(turn), fixed):
                row = changed
                placed.append(index)
        exchange = _read_exchange(self.source, given)
        unplaced = new.turns.keys() - placed
        keeps_old_question = exchange and len(exchange[0]) - 1 in unplaced
        is_incomplete = new.all_or_none and (unplaced or not _can_complete(self.source, row, new, fixed))
        if keeps_old_question or is_incomplete:
            self.unplaced_rows += 1
            return {}
        self.unplaced_turns += len(unplaced)
        if old := exchange:
            texts = [(without_tools(old[0][index]), without_tools(new.turns[index])) for index in placed]
            others = [name for name in row if row[name] is given[name]]
            row = row | {name: self._renew_turn_copies(name, row[name], old, texts, fixed) for name in others}
        return self._edit_answer(given, row, new.answer, fixed)

    def _renew_turn_copies(
        self, name: str, value: Any, old: Exchange, texts: Sequence[tuple[str, str]], fixed: Collection[str]
    ) -> Any:
        """Return the value of a column that the source does not read these turns from. `texts`: each old and new."""
        is_row_copy = same(name) in ROW_COPIES and _is_trained_copy(name, value, old)
        renewed, is_stale = value, False
        for before, after in texts:
            places = sum(text.count(before) for text in walk_texts(parsed(renewed)))
            is_question_copy = same(name) in QUESTION_COPIES and _has_text(value, before)
            if places == 1 and name not in fixed and (is_row_copy or is_question_copy):
                renewed = next(_substitute(renewed, before, after), renewed)
            elif places and (is_row_copy or len(before) >= MIN_QUOTED):
                is_stale = True
        self.renewed_turns[name] += renewed is not value
        self.stale_turns[name] += is_stale
        return renewed

    def _renew_copies(self, row: dict[str, Any], old: Exchange, answer: str, fixed: Collection[str]) -> dict[str, Any]:
        for name, value in list(row.items()):
            renewed = _replace_in_column(self.source, row, name, old[1].strip(), answer.strip(), (old[0], answer))
            if renewed and name not in fixed and _is_trained_copy(name, value, old):
                row = renewed
                self.renewed[name] += 1
            elif renewed and (len(old[1]) >= MIN_QUOTED or _has_text(value, old[1])):
                self.stale[name] += 1
        return row


def refuse_tokens(raw: Raw) -> None:
    """Only the tokenizer and template that made them could renew them, and neither is known."""
    for name, value in (raw.values or {}).items():
        if name in TOKEN_COPIES and value not in (None, "", []):
            problem = f"the column {name} would keep the old answer as tokens, and a trainer would learn that"
            cure = "remove the columns of tokens, and tokenize the refined file again"
            raise UserError(f"{raw.place}: {problem}; {cure}")


def replace_answer(source: SourceSpec, row: dict[str, Any], answer: str) -> dict[str, Any] | None:
    """Return the row with `answer` where its old one stood; None if it stood in no one place."""
    old = _read_exchange(source, row)
    return old and _place_answer(source, row, old, answer)


def _read_exchange(source: SourceSpec, row: dict[str, Any], labels: list[str] | None = None) -> Exchange | None:
    is_templated = source.prompt is not None and source.answer is not None
    opened = (open_nested if is_templated else laid_open)(Raw("", row)).values or {}
    try:
        return convert(source, () if is_templated else tuple(opened), opened, told=labels)
    except RowError:
        return None


def _place_answer(
    source: SourceSpec, row: dict[str, Any], old: Exchange, answer: str, fixed: Collection[str] = ()
) -> dict[str, Any] | None:
    shape = columns.shape(tuple(row))
    likely, has_templates = shape.answer or "", source.prompt or source.answer or source.system
    if row.get(likely) is old[1] and not (shape.chat or has_templates or likely in fixed):  # saves a third of the time
        return {**row, likely: answer}
    for name in sorted(row, key=lambda name: name != likely):
        if name not in fixed and (changed := _replace_in_column(source, row, name, old[1], answer, (old[0], answer))):
            return changed
    return None


def _place_turn(
    source: SourceSpec, row: dict[str, Any], index: int, text: str, fixed: Collection[str]
) -> dict[str, Any] | None:
    """Return the row with `text` in a turn of its prompt; None if the old one has no place of its own."""
    old = _read_exchange(source, row)
    if old is None or index >= len(old[0]):
        return None
    prompt, before = list(old[0]), without_tools(old[0][index])
    prompt[index] = replace_text(prompt[index], text)
    for name in row:
        if name not in fixed and (changed := _replace_in_column(source, row, name, before, text, (prompt, old[1]))):
            return changed
    cells = _share_out(row, text)
    read = _read_exchange(source, row | cells) if cells and cells.keys().isdisjoint(fixed) else None
    is_right = read and [turn["content"].split() for turn in read[0]] == [turn["content"].split() for turn in prompt]
    return row | cells if is_right else None


def _share_out(row: dict[str, Any], question: str) -> dict[str, str]:
    """Cut a new question into the columns that the old one was joined from, such as `instruction` and `input`. Each
    gets as many paragraphs as it had; nothing is returned if their number has changed."""
    shape, paragraphs = columns.shape(tuple(row)), BLANK_LINE.split(question)
    cells = {}
    for name in filter(None, (shape.prompt, *shape.after)):
        if isinstance(row[name], str) and row[name].strip().lower() not in ("", *NOTHING):
            count = len(BLANK_LINE.split(row[name].strip()))
            if count > len(paragraphs):
                return {}
            cells[name], paragraphs = "\n\n".join(paragraphs[:count]), paragraphs[count:]
    return {} if paragraphs else cells


def _can_complete(source: SourceSpec, row: dict[str, Any], new: NewTurns, fixed: Collection[str]) -> bool:
    """Whether the last answer has a place too, and no other text of the row would stay behind."""
    labels: list[str] = []
    old = _read_exchange(source, row, labels)
    has_new_question = any(turn["role"] != "assistant" for turn in new.turns.values())
    if old is None or (has_new_question and not UNREAD_TEXT.isdisjoint(labels)):
        return False
    return old[1].strip() == new.answer.strip() or _place_answer(source, row, old, new.answer, fixed) is not None


def _replace_in_column(
    source: SourceSpec, row: dict[str, Any], name: str, old: str, new: str, wanted: Exchange
) -> dict[str, Any] | None:
    """Each place that holds the old text is tried, until the source reads the row as `wanted`. So every shape of row
    that it knows works here, and a prompt that quotes the answer stays."""
    for value in _substitute(row[name], old, new):
        read = _read_exchange(source, changed := {**row, name: value})
        if read and read[0] == wanted[0] and read[1].strip() == without_end(wanted[1]).strip():
            return changed
    return None


def _substitute(value: Any, old: str, new: str) -> Iterator[Any]:
    """Yield `value` with `new` in each one place that holds `old`, the last first."""
    if isinstance(value, dict):
        for key in reversed(value):
            yield from ({**value, key: each} for each in _substitute(value[key], old, new))
    elif isinstance(value, list | tuple):
        for index in reversed(range(len(value))):
            for each in _substitute(value[index], old, new):
                yield type(value)([*value[:index], each, *value[index + 1 :]])
    elif isinstance(value, str):
        if (inner := parsed(value)) is not value:  # a cell may hold a whole chat, as JSON or as Python prints it
            yield from (_format_like(value, inner, each) for each in _substitute(inner, old, new))
        end = len(value)
        while (start := value.rfind(old, 0, end)) >= 0 and end:  # a whole chat in one text may repeat a turn
            yield value[:start] + new + value[start + len(old) :]
            end = start


def _format_like(text: str, old: Any, new: Any) -> str:
    try:
        json.loads(text)
    except ValueError:
        return repr(new)
    return patch_json(text, _find_changes(old, new), is_ascii=uses_escapes(text))


def _find_changes(old: Any, new: Any) -> Any:
    """`_substitute` copies only what lies on the way to a new text, so identity tells the rest."""
    if isinstance(new, str):
        return new
    keys = new if isinstance(new, dict) else range(len(new))
    return {key: _find_changes(old[key], new[key]) for key in keys if new[key] is not old[key]}


def _is_trained_copy(name: str, value: Any, old: Exchange) -> bool:
    """Whether a column is the answer once more, or the whole row once more. A `text` without the question may be the
    passage that the answer was taken from."""
    if same(name) in ANSWER_COPIES and _has_text(value, old[1]):
        return True
    lines = list(filter(None, map(str.strip, old[0][-1]["content"].splitlines())))
    texts = [text.replace(old[1].strip(), "") for text in walk_texts(parsed(value))]
    return same(name) in ROW_COPIES and any(line in text for line in lines for text in texts)


def _has_text(value: Any, text: str) -> bool:
    return any(without_end(each).strip() == text.strip() for each in walk_texts(parsed(value)))
