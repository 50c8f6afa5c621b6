"""Templates that turn columns of any type into the text of a prompt or an answer."""

import json
import re
from collections.abc import Mapping, Sequence
from string import ascii_uppercase
from typing import Any

from refinery.data.formats.chats import parsed
from refinery.templates import same, variable

Values = Sequence[Any]
"""One column of the first rows, without nulls."""

_RESERVED = {"true", "false", "none", "not", "if", "in", "is", "and", "or", "else", "for", "self", "loop", "range"}
_LETTERED = re.compile(r"\(?[A-Z][).:]")


def refer_to(column: str) -> str:
    """Return the expression for a column. Templates ignore the underscore that makes 1 or `in` a name."""
    name = variable(column)
    return name if name.isidentifier() and name.lower() not in _RESERVED else f"_{name}"


def refer_to_key(expression: str, key: str) -> str:
    return f"{expression}.{key}" if key.isidentifier() else f"{expression}[{json.dumps(key, ensure_ascii=False)}]"


def quote_text(text: str) -> str:
    """Return the template that renders exactly this text."""
    return re.sub(r"\{(?=[{%#])", "{{ '{' }}", text)


def write_text(expression: str, values: Values) -> str:
    """Lists of texts are joined; of an object that holds passages and their metadata, the passages are taken."""
    if values and all(isinstance(each, Mapping) for each in values):
        sizes = {key: sum(len(str(each.get(key, ""))) for each in values) for key in values[0]}
        key = max(sizes, key=lambda name: sizes[name], default="")
        inner = [each.get(key) for each in values]
        if key and sizes[key] > 0.6 * sum(sizes.values()) and all(map(is_texts, inner)):
            return write_text(refer_to_key(expression, key), inner)
    joined = ' | join("\\n")' if values and all(map(is_texts, values)) else ""
    return f"{{{{ {expression}{joined} }}}}"


def write_optional(expression: str, values: Values, *, leads: bool) -> str:
    """Return a paragraph that is left out of the rows that have none. `leads`: it stands before the question."""
    text = write_text(expression, values)
    paragraph = f"{text}\n\n" if leads else f"{{{{ '\\n\\n' }}}}{text}"  # Jinja drops a newline after a block tag
    return f"{{% if {expression} is defined and {expression} %}}{paragraph}{{% endif %}}"


def write_line(column: str, values: Values, *, is_optional: bool) -> str:
    """Return a column under its name. `is_optional`: a row may lack it, as a mail its subject."""
    expression = refer_to(column) + " | default('', true)" * is_optional
    return f"{quote_text(column.capitalize())}: {write_text(expression, values)}"


def are_lettered(listed: Values) -> bool:
    """Whether the choices in these lists bring their own letters."""
    texts = [text for each in listed if is_texts(each) for text in each]
    return bool(texts) and all(map(_LETTERED.match, texts))


def write_choices(columns: Sequence[str], first: Values) -> str | None:
    """Return the lines of a question's choices. `first`: the values of the first column. None if no template can list
    them, as for a list that a table stores as text."""
    if len(columns) > 1:
        lines = zip(ascii_uppercase, map(refer_to, columns), strict=False)
        return "\n" + "".join(f"\n{letter}. {{{{ {name} }}}}" for letter, name in lines)
    listed = refer_to(columns[0])
    if first and all(isinstance(each, Mapping) for each in first):
        listed += ".text" if "text" in first[0] else ".values()"
    elif not all(isinstance(each, list) for each in first):
        return None
    letter = "" if are_lettered(first) else f"{{{{ '{ascii_uppercase}'[loop.index0] }}}}. "
    return f"\n{{% for choice in {listed} %}}{{{{ '\\n' }}}}{letter}{{{{ choice }}}}{{% endfor %}}"


def _list_choices(row: Mapping[str, Any], columns: Sequence[str]) -> list[Any]:
    listed = [row.get(name) for name in columns] if len(columns) > 1 else parsed(row.get(columns[0]))
    if isinstance(listed, Mapping):
        listed = listed.get("text") or list(listed.values())
    return listed if isinstance(listed, list) else []


def write_letter(rows: Sequence[Mapping[str, Any]], answer: str, columns: Sequence[str]) -> str | None:
    """Return the letter for an answer that is a choice's number; None if it is none, or if it is unclear whether the
    numbers count from 0 or 1. `columns`: those of the choices."""
    rows, expression = [row for row in rows if row.get(answer) not in (None, "")], refer_to(answer)
    values, choices = [row[answer] for row in rows], [_list_choices(row, columns) for row in rows]
    keyed = [row.get(columns[0]) for row in rows]
    if rows and all(
        isinstance(each, Mapping) and v in each.get("label", ()) for each, v in zip(keyed, values, strict=True)
    ):
        return f"{{{{ '{ascii_uppercase}'[{refer_to(columns[0])}.label.index({expression})] }}}}"
    if not values or not all(re.fullmatch(r"\d\d?", str(each)) for each in values):
        return None
    if all(str(each) in map(str, listed) for each, listed in zip(values, choices, strict=True)):
        return None
    numbers, size = set(map(int, values)), max(map(len, choices))
    if max(numbers) > size or (0 in numbers) == (size in numbers):
        return None
    offset = "" if 0 in numbers else " - 1"
    return f"{{{{ '{ascii_uppercase}'[({expression} | int(99)){offset}] }}}}"


def write_answer(column: str, expression: str, values: Values, *, are_labels: bool) -> tuple[str, str | None]:
    """Return (the answer's template, that of all its references if it has several)."""
    if values and all(isinstance(each, bool) for each in values):
        return f"{{{{ {expression} | lower if {expression} is not none }}}}", None
    if values and all(isinstance(each, float) and each.is_integer() for each in values):
        return f"{{{{ {expression} | int if {expression} == {expression} | int else {expression} }}}}", None
    if values and all(isinstance(each, Mapping) and is_texts(each.get("text")) for each in values):  # SQuAD
        return f"{{{{ {expression}.text | first }}}}", f"{{{{ {expression}.text }}}}"
    if values and all(
        isinstance(each, Mapping) and "value" in each and is_texts(each.get("aliases")) for each in values
    ):
        return f"{{{{ {expression}.value }}}}", f"{{{{ [{expression}.value] + {expression}.aliases }}}}"  # TriviaQA
    spans = [span for each in values if isinstance(each, list) for span in each]
    if spans and all(isinstance(span, Mapping) and {"text", "answer_start"} <= set(span) for span in spans):
        return f"{{{{ {expression}[0].text }}}}", f"{{{{ {expression} | map(attribute='text') | list }}}}"
    if spans and all(map(is_texts, values)) and not are_labels and _are_references(column, values):
        return f"{{{{ {expression} | first }}}}", f"{{{{ {expression} }}}}"
    if spans and all(map(is_texts, values)) and same(column) == "solution":  # its steps
        return write_text(expression, values), None
    return f"{{{{ {expression} }}}}", None


def is_texts(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, str) for each in value)


def _are_references(column: str, lists: Values) -> bool:
    """Whether a list holds wordings of one answer, and not the parts of one: by its name, or since they are alike."""
    if re.search(r"answers|references|refs|aliases|corrections|targets|summaries|captions|solutions", same(column)):
        return True
    texts = [text for each in lists for text in each]
    is_single = same(column) in ("answer", "finalanswer", "solution") and all(lists) and len(texts) < 2 * len(lists)
    if is_single and len(set(texts)) > len(texts) / 2:
        return True  # mostly one, and of no closed set
    pairs = [(set(each[0].lower().split()), set(each[1].lower().split())) for each in lists if len(each) > 1]
    return sum(len(one & other) >= max(2, len(one | other) / 2) for one, other in pairs) >= len(pairs) / 2
