"""Recognise programs, queries and shell commands, and compare them token by token. Nothing is run."""

import ast
import re
import textwrap
import warnings
from collections import Counter

from refinery.text.markdown import FENCED_CODE, strip_fence

_QUERY = (
    r"SELECT\s.{1,2000}?\sFROM\s|SELECT\s+\w+\(|WITH\s+(?:RECURSIVE\s+)?\w+\s+AS\s*\(|INSERT\s+INTO\s|UPDATE\s+\S+\s+SET\s"
    r"|DELETE\s+FROM\s|(?:CREATE|ALTER|DROP)\s+(?:TABLE|VIEW|INDEX|DATABASE|OR\s+REPLACE)\s|MATCH\s*\("
)
_ANY_CASE_QUERY = re.compile(_QUERY, re.DOTALL | re.IGNORECASE)
_OTHER_QUERY = re.compile(
    r"(?i:PREFIX\s+[\w-]*:\s*<|SELECT\s+(?:DISTINCT\s+)?[?(*][^{]{0,500}\{|(?:ASK|CONSTRUCT)\s*(?:WHERE\s*)?\{)"
    r"|(?:query|mutation|subscription)\b ?\w*\s*[({]|db\.\w+\.\w+\(|g\.[VE]\("
    r"|\w+\s*\|\s*(?:where|summarize|project)\s|(?:search )?index=\S"
)
"""SPARQL, GraphQL, MongoDB, Gremlin, Kusto and Splunk, whose names are case-sensitive."""
_TOOLS = (
    "ls cd cp mv rm mkdir rmdir chmod chown grep egrep sed awk tar ssh scp rsync curl wget git docker kubectl npm pip "
    "apt apt-get sudo ps du df wc ln xargs systemctl gzip unzip uname pwd whoami echo"
).split()
_SHELL_SIGN = re.compile(
    r"\s--?[A-Za-z][\w-]*(?:[\s=]|$)|\s\|\s*[a-z]|\$[({]|\s(?:>>?|&&)\s|\s(?:~|\.{0,2})/[\w*.]|\*\.\w"
)
_PROGRAM_NAME = re.compile(r"(?:\$ )?([a-z./][\w./-]*|[A-Z][a-z]+-[A-Z]\w+)(?:\s|$)")
_STATEMENT = re.compile(
    r"(?:def \w+\s*\(|class \w+\s*[:({]|import [\w.]+(?:$|;|,| as )|from [\w.]+ import |#include|#!/|@\w+$"
    r"|(?:function|func|fn)\b[\w ]*\(|(?:var|let|const) \w+\s*[=:;]|(?:public|private|static) \w.*[({]"
    r"|return\b(?!.*\w\.$)|(?:for|while|if|elif|with|except)\b.*[:{]$|(?:else|try):|(?:end|pass|break|continue|fi|done)$"
    r"|</?[A-Za-z!][^<>]*>|[A-Za-z_][\w.]*\(.*\);?$|.*[{}]$|.*[=()\[\]].*;$|[\w-]+: ?[^ ]+;$|[\])]+[;,]?$)"
)
_ASSIGNMENT = re.compile(r"[A-Za-z_$][\w.\[\], ]{0,40}?\s*(?:[-+*/|:]?=|<-)\s*\S")
BLOCK_END = "\n"
"""No other token is white space."""
_COMMENT = ("#", "//", "/*", "* ", "--")
_TOKEN = re.compile(r"""'[^'\n]*'|"[^"\n]*"|--?[A-Za-z][\w-]*|\w+|[<>=!]=|<>|&&|\|\||\S""")


def is_query(text: str) -> bool:
    """A sentence such as "Select a file from the menu." is none."""
    text = _unfenced(text)
    return _ANY_CASE_QUERY.match(text) is not None and not text.endswith((".", "!", "?"))


def is_any_query(text: str) -> bool:
    return is_query(text) or _OTHER_QUERY.match(_unfenced(text)) is not None


def is_code(text: str) -> bool:
    """Whether a text is a query, a command or a program, or mostly a fenced block."""
    if sum(len(fence["code"]) for fence in FENCED_CODE.finditer(text)) > len(text) / 2:
        return True
    text = _unfenced(text)
    is_loose_object = text.startswith(("{", "[{")) and text.endswith(("}", "}]")) and ":" in text
    return is_loose_object or is_query(text) or _is_command(text) or _is_program(text)


def holds_code(text: str) -> bool:
    """Whether any part of a text is code, also a word in backticks."""
    return "`" in text or is_code(text) or any(map(is_code, re.split(r"\n\s*\n|:\s*\n", text)))


def read_tokens(text: str) -> tuple[str, ...] | None:
    """Return the tokens of the text or its first fenced block, without a final semicolon. Case counts, except in a
    query outside its quoted texts. In Python, the end of a block is a token too."""
    fenced = FENCED_CODE.search(text)
    written = fenced["code"] if fenced else text
    code = _unfenced(written).rstrip("; \n")
    if is_query(code):
        return tuple(token if token[0] in "'\"" else token.casefold() for token in _TOKEN.findall(code))
    ends = _count_block_ends(code, textwrap.dedent(written.replace("\r\n", "\n")).strip("`\n"))
    lines = enumerate(code.split("\n"), 1)
    return (
        tuple(token for number, line in lines for token in [*_TOKEN.findall(line), *[BLOCK_END] * ends[number]]) or None
    )


def _count_block_ends(code: str, dedented: str) -> Counter[int]:
    """Count the blocks that end in each line; none if it is not Python. A function's body comes indented, and may have
    lost the indent of its first line."""
    for source in (dedented, code, "if 1: #\n    " + code, "if 1: #\n\t" + code):
        try:
            with warnings.catch_warnings(action="ignore"):
                tree = ast.parse(source)
        except SyntaxError, ValueError, RecursionError, MemoryError:
            continue
        is_wrapped = source.startswith("if 1: #\n")
        nodes = (node for node in ast.walk(tree) if node is not tree and not (is_wrapped and node is tree.body[0]))
        blocks = (getattr(node, name, None) for node in nodes for name in ("body", "orelse", "finalbody"))
        return Counter(block[-1].end_lineno - is_wrapped for block in blocks if block and isinstance(block, list))
    return Counter()


def _unfenced(text: str) -> str:
    return strip_fence(text).strip("`")


def _is_command(text: str) -> bool:
    name = _PROGRAM_NAME.match(text)
    if name is None or text.count("\n") > 2 or re.search(r"[a-z]{2}[.?!]$", text):
        return False
    return name[1] in _TOOLS or _SHELL_SIGN.search(text[:1000]) is not None


def _is_program(text: str) -> bool:
    """Assignments alone are no program: worked arithmetic has them too."""
    lines = [line[:300] for line in map(str.strip, text.splitlines()[:200]) if line and not line.startswith(_COMMENT)]
    statements = [line for line in lines if _STATEMENT.match(line) and not re.search(r"\\[a-z]{3}", line)]
    assignments = [line for line in lines if line not in statements and _ASSIGNMENT.match(line)]
    is_sure = bool(statements) or any(re.search(r"""\w\(|[\["']|\w_\w""", line) for line in assignments)
    return is_sure and len(statements) + len(assignments) >= len(lines) / 2
