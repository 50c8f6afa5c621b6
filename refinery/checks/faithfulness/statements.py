"""The statements of a text, each with the context that it needs to be read by itself."""

from collections.abc import Iterator
from dataclasses import dataclass

from refinery.text.markdown import find_list_marks, read_blocks, split_cells, strip_list_marks, strip_markdown
from refinery.text.sentences import cut_sentences, is_finished
from refinery.text.words import estimate_words, words

FRAGMENT_WORDS = 4
"""A heading or a reply such as "Yes." is no statement that could follow from anything."""


@dataclass(frozen=True, slots=True)
class Statement:
    sentence: str
    """As it stands in the text; of a table, the row with its columns' names."""
    context: str = ""
    """What goes before it: its list's lead-in, a heading or a short reply."""

    @property
    def wording(self) -> str:
        return strip_markdown(f"{self.context} {self.sentence}").strip()


def list_statements(text: str) -> list[Statement]:
    """A lead-in is read with each of its items, and an opening reply or a heading with the sentence after it."""
    pieces = split_statements(text)
    statements, lead_in, opening = list[Statement](), "", ""
    for place, piece in enumerate(pieces):
        is_item, is_last = bool(find_list_marks(piece)), place == len(pieces) - 1
        sentence = strip_list_marks(piece).strip()
        lead_in = lead_in if is_item else ""
        if not is_last and not is_item and is_lead_in(sentence) and find_list_marks(pieces[place + 1]):
            lead_in = sentence
        elif not is_last and not is_item and _is_opening(sentence, is_first=place == 0):
            opening = f"{opening} {sentence}".strip()
        else:
            statements.append(Statement(sentence, f"{opening} {lead_in}".strip()))
            opening = ""
    return statements


def _is_opening(sentence: str, *, is_first: bool) -> bool:
    """Words before a colon that announce no list may be the writer's own preamble, so they stand alone."""
    if estimate_words(sentence) > FRAGMENT_WORDS or is_lead_in(sentence):
        return False
    return is_first or not is_finished(sentence)


def is_lead_in(statement: str) -> bool:
    return statement.rstrip("*_").endswith((":", "："))


def split_statements(passage: str) -> list[str]:
    """Return its sentences and items. A piece of code is one, and so is a table's row, with its columns' names."""
    statements, end = list[str](), 0
    for block in read_blocks(passage, "table", "fence"):
        text = passage[block.start : block.end].strip()
        statements += cut_sentences(passage[end : block.start])
        statements += _word_rows(text) if block.kind == "table" else [text]
        end = block.end
    return [each.strip() for each in (*statements, *cut_sentences(passage[end:])) if words(each)]


def _word_rows(table: str) -> Iterator[str]:
    lines = (line.strip().removeprefix("|").removesuffix("|") for line in table.split("\n"))
    names, _, *rows = ([cell.strip(" ") for cell in split_cells(line)] for line in lines)
    for row in rows:
        yield "; ".join(f"{name}: {cell}" if name else cell for name, cell in zip(names, row, strict=False) if cell)
