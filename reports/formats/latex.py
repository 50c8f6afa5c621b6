"""A report's tables as LaTeX: one file to \\input, which needs the packages booktabs and graphicx.

Row texts and names are untrusted, so every special character in a cell is escaped. Characters outside pdflatex's usual
fonts are left to the document (utf8 input, or lualatex).
"""

import re
import textwrap
from collections.abc import Sequence

from reports.blocks import Block, Column, Mono, Span, Strong, Text, clean, plain, spans
from reports.formats.tables import Named, tables

_SMALL = (
    "alpha beta gamma delta epsilon zeta eta theta iota kappa lambda mu nu xi - pi rho varsigma sigma tau upsilon phi "
    "chi psi omega"
).split()
_CAPITAL = "- - Gamma Delta - - - Theta - - Lambda - - Xi - Pi - - Sigma - Upsilon Phi - Psi Omega".split()
_GREEK = {chr(first + n): rf"$\{name}$" for first, names in ((0x3B1, _SMALL), (0x391, _CAPITAL))
          for n, name in enumerate(names) if name != "-"}  # fmt: skip
"""Greek letter to its command; letters that look Latin have none."""

_SPECIAL = _GREEK | {
    "\\": r"\textbackslash{}", "{": r"\{", "}": r"\}", "$": r"\$", "&": r"\&", "#": r"\#", "%": r"\%", "_": r"\_",
    "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "<": r"\textless{}", ">": r"\textgreater{}",
    "|": r"\textbar{}", '"': r"\char34{}", "`": r"\textasciigrave{}", "--": "-{}-{}", "−": "$-$", "–": "--", "—": "---",
    "×": r"$\times$", "≤": r"$\leq$", "≥": r"$\geq$", "±": r"$\pm$", "→": r"$\rightarrow$", "∞": r"$\infty$",
    "…": r"\ldots{}", "’": "'", "“": "``", "”": "''", "²": r"\textsuperscript{2}",
}  # fmt: skip
_ANY = re.compile("|".join(map(re.escape, _SPECIAL)))
_FITTED = r"""\providecommand{\fitted}[1]{\sbox0{#1}%
  \ifdim\wd0>\linewidth\resizebox{\linewidth}{!}{\usebox0}\else\usebox0\fi}
"""
"""A table that is wider than the line is scaled down to it."""
TITLE = 12
"""Column titles up to this length never wrap; longer ones wrap if they are wider than their cells."""


def render(title: str, blocks: Sequence[Block]) -> str:
    """Every table of the report, each in its own float with its label."""
    head = f"% Tables of: {_one_line(title)}\n% Needs: \\usepackage{{booktabs,graphicx}}\n"
    return head + _FITTED + "\n" + "\n".join(_table(named) for named in tables(blocks))


def escape(text: str) -> str:
    """Escape plain text so that LaTeX prints it literally, on one line."""
    return _ANY.sub(lambda found: _SPECIAL[found[0]], _one_line(text))


def _one_line(text: str) -> str:
    return " ".join(clean(text).split())


def inline(text: Text) -> str:
    return "".join(_span(span) for span in spans(text))


def _span(span: Span) -> str:
    if isinstance(span, str):
        lead, tail = (" " if span[:1].isspace() else ""), (" " if span[-1:].isspace() and span.strip() else "")
        return lead + escape(span) + tail
    if isinstance(span, Mono):
        return rf"\texttt{{{escape(span.text)}}}"
    return rf"\textbf{{{escape(span.text)}}}" if isinstance(span, Strong) else escape(span.text)


def _table(named: Named) -> str:
    table = named.table
    align = "".join("r" if column.align == "right" else "l" for column in table.columns)
    below = [max((len(plain(row[n])) for row in table.rows), default=0) for n in range(len(table.columns))]
    lines = [" & ".join(map(_title, table.columns, below, strict=True)) + r" \\", r"\midrule"]
    lines += [" & ".join(_guarded(inline(cell)) for cell in row) + r" \\" for row in table.rows]
    body = "\n".join([rf"\begin{{tabular}}{{{align}}}", r"\toprule", *lines, r"\bottomrule", r"\end{tabular}"])
    caption = escape(": ".join(dict.fromkeys(filter(None, (named.section, named.title)))))
    note = f"\n\\par\\smallskip\\raggedright\\footnotesize {escape(table.note)}\\par" if table.note else ""
    return (
        f"\\begin{{table}}\n\\centering\\small\n\\caption{{{caption}}}\n\\label{{tab:{named.name}}}\n\\smallskip\n"
        f"\\fitted{{%\n{body}}}{note}\n"
        "\\end{table}\n"
    )


def _title(column: Column, below: int) -> str:
    broken = textwrap.wrap(column.title, max(TITLE, below), break_long_words=False)
    lines = [_guarded(escape(line)) for line in broken]
    text = r"\\".join(lines)
    return rf"\shortstack[{column.align[0]}]{{{text}}}" if len(lines) > 1 else text


def _guarded(cell: str) -> str:
    """Guard a leading bracket or star, which LaTeX would parse as an argument of the preceding rule or row end."""
    return f"{{}}{cell}" if cell.startswith(("[", "*")) else cell
