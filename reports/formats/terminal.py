"""Renders blocks in a terminal."""

from collections.abc import Sequence
from io import StringIO

from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text as RichText

from reports.blocks import Block, Bullets, Details, Heading, Paragraph, See, Table, Text, plain, spans
from reports.formats import markdown

WIDE = 80
"""Maximum width of a table in the terminal, in characters."""

STYLES = {"lead": "bold", "note": "dim", "warning": "yellow"}


def draw(out: Console, blocks: Sequence[Block]) -> None:
    """Print the blocks; tables have no borders and a blank line around them."""
    for number, one in enumerate(blocks):
        if number and (isinstance(one, Table) or isinstance(blocks[number - 1], Table)):
            out.print()
        match one:
            case Table():
                borderless = RichTable(header_style="bold", box=None, pad_edge=False, padding=(0, 2, 0, 0))
                out.print(_fill(borderless, one))
            case Heading():
                out.print(RichText(one.text, style="bold"), soft_wrap=True)
            case Paragraph():
                whole = one.kind in ("lead", "warning")  # not hard-wrapped: names and commands must be copyable
                out.print(RichText(_without_links(one.text), style=STYLES.get(one.kind, "")), soft_wrap=whole)
            case Bullets():
                for item in one.items:
                    out.print(RichText(f"- {_without_links(item)}", style=STYLES.get(one.kind, "")))
            case Details():
                draw(out, one.blocks)
            case _:
                out.print(RichText(markdown.block(one)))


def draw_boxed(out: Console, table: Table) -> None:
    """Print a table with borders, at which a script can split its cells."""
    out.print(_fill(RichTable(header_style="bold"), table))


def text(blocks: Sequence[Block]) -> str:
    """Render the blocks as plain text, 80 columns wide."""
    out = Console(file=StringIO(), width=WIDE)
    draw(out, blocks)
    return out.file.getvalue().rstrip("\n")  # type: ignore[attr-defined]


def _fill(drawn: RichTable, one: Table) -> RichTable:
    """Numbers never wrap: a figure stays on one line with its interval."""
    for column in one.columns:
        drawn.add_column(column.title, justify=column.align, no_wrap=column.align == "right", overflow="fold")
    for row in one.rows:
        drawn.add_row(*(RichText(plain(cell)) for cell in row))
    return drawn


def _without_links(text: Text) -> str:
    """Return the text without its " (section)" references, since the terminal does not show those sections."""
    words = "".join("\0" if isinstance(span, See) else plain(span) for span in spans(text))
    return words.replace(" (\0)", "").replace("\0", "")
