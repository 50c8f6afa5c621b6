"""The first rows of a file, and whether it has a header."""

import re
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from refinery.data import columns, files
from refinery.data.settings import Layout
from refinery.data.sources import plain
from refinery.data.turns import laid_open
from refinery.errors import UserError, did_you_mean
from refinery.recipe.columns import expressions as write
from refinery.recipe.options import RowOptions
from refinery.templates import same
from refinery.text.words import estimate_words

HEAD = 1000
"""Rows that the columns are chosen from."""
_INDEX = re.compile(r"|unnamed\W*\d+|index|idx|(?:.*[\W_])?(?:id|uuid|uid)", re.IGNORECASE)


class Head:
    """The first rows of a file. A nested key is a column too, named outer.inner."""

    def __init__(self, path: str, layout: Layout):
        self.path, self.layout = path, layout
        raws = list(map(laid_open, islice(files.read_path(Path(path), layout), HEAD)))
        self.lines = len(raws)
        """Bad rows too."""
        self.rows: list[dict[str, Any]] = [plain(raw.values) for raw in raws if raw.values]
        if not self.rows:
            first = f" ({raws[0].reason} at {raws[0].place}: {raws[0].cause or raws[0].detail})" if raws else ""
            raise UserError(f"{path}: there are no rows{first}; each needs a prompt and an answer")
        self.all_names = list(dict.fromkeys(name for row in self.rows for name in row))
        opened = {name for raw in raws for name in raw.opened}
        self.names = [name for name in self.all_names if not _INDEX.fullmatch(name) and name not in opened]
        if layout == "headerless":  # a separator at the end of each line adds an empty column
            self.names = [name for name in self.names if self.values(name)]
        self.nested = {
            f"{name}.{key}": (name, key)
            for name in self.names
            for value in (self.values(name)[:1])
            for key in (value if isinstance(value, Mapping) else ())
            if all(key in each for each in self.values(name)[:10] if isinstance(each, Mapping))
        }

    def values(self, name: str) -> list[Any]:
        if name in self.all_names:
            return [row[name] for row in self.rows if row.get(name) not in (None, "")]
        outer, key = self.nested[name]
        return [each[key] for each in self.values(outer) if isinstance(each, Mapping) and each.get(key) is not None]

    def refer_to(self, name: str) -> str:
        if name in self.all_names:
            return write.refer_to(name)
        return write.refer_to_key(write.refer_to(self.nested[name][0]), self.nested[name][1])

    def find(self, known: Iterable[str]) -> list[str]:
        """Return the columns with these names, in the order of `known`."""
        return [name for each in known for name in self.names if same(name) == each]

    def resolve(self, given: str, option: str) -> str:
        """Return the column that an option names, by its name or its number from 1."""
        known = [*self.all_names, *self.nested]
        if name := next((name for name in known if name and same(name) == same(given)), None):
            return name
        if given.isdecimal() and 1 <= int(given) <= len(self.all_names):
            return self.all_names[int(given) - 1]
        there = did_you_mean(given, known) or f"; there are: {list_names(known)}"
        raise UserError(f'{self.path}: {option}: no column "{given}"{there}')

    def is_closed(self, name: str) -> bool:
        """Whether a column's values are short and recur, as labels do."""
        texts = [str(each) for each in self.values(name)]
        return 0 < len(set(texts)) <= len(texts) / 4 and max(map(estimate_words, texts)) <= 12

    def measure(self, name: str) -> int:
        return sum(len(each) for each in self.values(name) if isinstance(each, str))

    def is_text(self, name: str) -> bool:
        return all(isinstance(each, str) for each in self.values(name)) and self.measure(name) > 0

    def quotes(self, name: str, other: str) -> bool:
        """Whether a column mostly holds the other's text, as one does that has the whole row rendered."""
        return sum(str(row.get(other)) in str(row.get(name)) for row in self.rows) > len(self.rows) / 2


def list_names(names: Sequence[str]) -> str:
    return textwrap.shorten(", ".join(name[:40] for name in names if name), 300, placeholder=" …")


def find_layout(path: str, options: RowOptions) -> Layout:
    is_text = re.search(r"\.(?:txt|md|text)(?:\.\w{2,3})?$", path, re.IGNORECASE) is not None
    if wrong := files.unreadable(Path(path)):
        if is_text and not files.unreadable(Path(path), layout="text"):
            return "text"
        raise UserError(wrong)
    if files.kind(Path(path)) != "table":
        return "auto"
    try:
        names = files.columns(Path(path))
    except UserError:  # such as a name that is there twice, which a row may well have
        names = []
    named = {same(each) for each in (options.prompt_column, options.answer_column) if each and not each.isdecimal()}
    if columns.is_header(names) or not named.isdisjoint(map(same, names)):
        return "auto"
    try:
        head = Head(path, "headerless")
    except UserError:
        return "auto"
    has_labels = any(head.is_closed(name) and not head.values(name)[0].startswith(" ") for name in head.names)
    is_spaced = sum(each.startswith(" ") for name in head.names[1:2] for each in head.values(name)) > len(head.rows) / 2
    filled = min((len(head.values(name)) for name in head.names[:2]), default=0)
    is_regular = len(head.names) > 1 and filled >= max(3, 0.9 * head.lines)
    if is_text and (is_spaced or not (has_labels or is_regular)) and not options.names_columns:
        return "text"  # prose has commas too
    return "headerless" if _begins_with_a_row(head) else "auto"


def _begins_with_a_row(head: Head) -> bool:
    """Names are short, are no numbers, and do not come again below."""
    first = head.rows[0]
    if list(first.values()) == [str(number) for number in range(len(first))]:  # as pandas names columns
        return False
    return any(
        head.values(name).count(cell) > 2 or estimate_words(cell) > 6 or re.fullmatch(r"-?[\d.]+|.* .* .*[.!?]", cell)
        for name, cell in first.items()
    )
