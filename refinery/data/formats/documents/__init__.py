"""Read documents as passages. No link in them is followed, and nothing leaves the machine.

markup.py       Markdown, text and HTML files become HTML
office.py       so do Word files, slides, OpenDocument, EPUB and reStructuredText
pdf.py          and a PDF's lines, by their size, font and place
blocks.py       HTML becomes blocks
converting.py   runs these, and keeps the blocks of an unchanged file
passages.py     blocks become passages

    format    its structure comes from                                 left out, beside struck text
    Markdown  its marks and HTML; a title in the front matter          the imports of MDX
    HTML      its tags; <main> alone, if there is one                  navigation, footers, scripts, hidden elements
    Word      styles; a monospaced paragraph is code                   headers, footers, comments, hidden text, contents
    slides    each has its title as a heading                          hidden slides, the speaker's notes
    PDF       font sizes, bullets, gaps and ruled lines                running heads, page numbers
    text      blank lines, and Markdown's headings, lists and tables

In a document without headings, a short line without a full stop is taken for one. A table, a list or code stays with
the line that announces it. A footnote stands in brackets in place of its mark. In a PDF it becomes a paragraph, and a
compound that is divided at its hyphen loses the hyphen.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

from refinery.data import Raw
from refinery.data.formats.documents.converting import CONVERTERS, TEXT, VERSION, Reader
from refinery.data.formats.documents.passages import cut_passages
from refinery.errors import UserError

__all__ = ["CONVERTERS", "TEXT", "VERSION", "is_document", "read_passages", "spell_name"]

PASSAGE_WORDS = 150
UNREADABLE = "unreadable_document"
"""The reason of the bad row that stands for a file, or for its scanned pages."""
OTHERS = (".doc", ".rtf", ".pages", ".ppt", ".adoc", ".tex")
"""Documents that are only named, each with a cure."""


def is_document(file: Path) -> bool:
    """Word keeps a ~$ file beside a document that is open."""
    return file.suffix.lower() in (*CONVERTERS, *OTHERS) and not file.name.startswith("~$")


def spell_name(file: Path | str) -> str:
    """A name from an old archive may be no UTF-8, which no store or file of rows can hold."""
    return os.fsencode(file).decode("utf-8", "backslashreplace")


def read_passages(documents: Sequence[Path], max_words: int) -> Iterator[Raw]:
    """Yield each passage, and a bad row for each file that gives none. Raises UserError if no file gives any."""
    causes = []
    with closing(Reader()) as reader:
        for file in documents:
            blocks, name = reader.read(file), spell_name(file)
            if isinstance(blocks, str):
                passages, unread = [], [blocks]
            else:
                passages = list(cut_passages(blocks, spell_name(file.stem), max_words))
                unread = [block.text for block in blocks if block.kind == "unread"]
            if not passages:
                unread = unread or ["it has no text, or only headings"]
                causes.append(f"{name}: {unread[0]}")
            yield from (Raw(name, None, UNREADABLE, name, cause=cause) for cause in unread)
            for number, (heading, passage) in enumerate(passages, 1):
                values = {"file": name, "heading": heading, "passage": passage, "text": f"{heading}\n\n{passage}"}
                yield Raw(f"{name}, passage {number}", values)
    if len(causes) == len(documents):
        raise UserError("; ".join(causes[:5]) + f"; and {len(causes) - 5:,} more files" * (len(causes) > 5))
