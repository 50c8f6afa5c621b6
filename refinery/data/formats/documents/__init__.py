"""Read documents as passages: Markdown, text, HTML, Word, and PDFs that have text. No link in them is followed.

markup.py     Markdown, text and Word become HTML, and HTML becomes blocks
pdf.py        a PDF's lines become HTML, by their size, font and place
passages.py   blocks become passages

    format    its structure comes from                                 left out
    Markdown  its marks and HTML; a title in the front matter
    HTML      its tags; <main> alone, if there is one                  navigation, footers, scripts, hidden elements
    Word      styles; a monospaced paragraph is code                   headers, footers, comments, deleted text
    PDF       font sizes, bullets, gaps and ruled lines                running heads, page numbers
    text      blank lines, and Markdown's headings, lists and tables

In a document without headings, a short line without a full stop is taken for one. A table, a list or code stays with
the line that announces it. In a PDF a footnote becomes a paragraph, and a compound that is divided at its hyphen loses
the hyphen.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from pathlib import Path

from refinery.data import Raw, limits
from refinery.data.content import readable
from refinery.data.formats.documents import markup, pdf
from refinery.data.formats.documents.passages import Block, Unreadable, cut_passages
from refinery.errors import UserError, one_line
from refinery.versions import NotInstalled

VERSION = 1
"""Raise it when the same file gives other passages."""
PASSAGE_WORDS = 150
UNREADABLE = "unreadable_document"
"""The reason of the bad row that stands for a file, or for its scanned pages."""
MARKDOWN, TEXT = (".md", ".markdown", ".mdx"), (".txt", ".text")
CONVERTERS: dict[str, Callable[[Path], str]] = {
    **dict.fromkeys(MARKDOWN, markup.convert_markdown),
    **dict.fromkeys(TEXT, markup.convert_text),
    **dict.fromkeys((".html", ".htm", ".xhtml"), markup.read_text),
    ".docx": markup.convert_word,
    ".pdf": pdf.convert_pdf,
}
OTHERS = (".doc", ".odt", ".rtf", ".pages", ".epub", ".ppt", ".pptx", ".odp", ".rst", ".adoc", ".tex")
"""Documents that are only named, each with a cure."""


def is_document(file: Path) -> bool:
    """Word keeps a ~$ file beside a document that is open."""
    return file.suffix.lower() in (*CONVERTERS, *OTHERS) and not file.name.startswith("~$")


def read_passages(documents: Sequence[Path], max_words: int) -> Iterator[Raw]:
    """Yield each passage, and a bad row for each file that gives none. Raises UserError if no file gives any."""
    causes = []
    for file in documents:
        with readable(file):
            status = file.stat()
        blocks = _read_blocks(file.absolute(), status.st_size, status.st_mtime_ns, status.st_ctime_ns)
        passages = [] if isinstance(blocks, str) else list(cut_passages(blocks, file.stem, max_words))
        unread = [blocks] if isinstance(blocks, str) else [block.text for block in blocks if block.kind == "unread"]
        if not passages:
            unread = unread or ["it has no text, or only headings"]
            causes.append(f"{file}: {unread[0]}")
        yield from (Raw(str(file), None, UNREADABLE, str(file), cause=cause) for cause in unread)
        for number, (heading, passage) in enumerate(passages, 1):
            values = {"file": str(file), "heading": heading, "passage": passage, "text": f"{heading}\n\n{passage}"}
            yield Raw(f"{file}, passage {number}", values)
    if len(causes) == len(documents):
        raise UserError("; ".join(causes[:5]) + f"; and {len(causes) - 5:,} more files" * (len(causes) > 5))


@lru_cache(maxsize=4096)
def _read_blocks(file: Path, size: int, *times: int) -> list[Block] | str:
    """Return the blocks, or why there are none. A command reads its source several times, and a PDF is slow."""
    if (convert := CONVERTERS.get(file.suffix.lower())) is None:
        return f"{file.suffix} files are not read; save it as .docx, PDF, HTML, Markdown or text"
    if size > limits.PROSE_FILE_BYTES:
        return f"too large: more than the limit of {limits.megabytes(limits.PROSE_FILE_BYTES)}; split it"
    try:
        return markup.read_blocks(convert(file))
    except (Unreadable, NotInstalled) as error:
        return str(error)
    except UserError as error:
        return str(error).removeprefix(str(file)).lstrip(": ")
    except Exception as error:  # the parsers raise errors of any type on a damaged file
        return f"it is broken ({one_line(error, 80)}); save it again"
