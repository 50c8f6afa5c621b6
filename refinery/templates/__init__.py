"""Prompt templates: sandboxed Jinja over the fields of one example.

A template cannot reach Python objects, files or the network, and renders the same text every time (no random
filter). An unknown variable is an error, never an empty string; a column whose value is null renders as nothing, a list
or an object as JSON. Column names ignore case, spaces and punctuation: {{ user_question }} is "User question".
As in chat templates, a block tag on its own line leaves no blank line, and one newline at the very end is dropped.
"""

import json
import re
import unicodedata
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from jinja2 import StrictUndefined, Template, TemplateSyntaxError, Undefined, meta, nodes

from refinery.errors import RowError, UserError
from refinery.templates.limits import BUDGET, BoundedEnvironment, Budget, OverLimit, spend

_places: dict[str, str] = {}
"""Maps a template to where a spec has it: "spec.yaml:4:11"."""


class _Environment(BoundedEnvironment):
    def getattr(self, obj: Any, attribute: str) -> Any:
        """Prefer a dict key to a method of the same name, so that a column called `values` gives the row's value."""
        return obj[attribute] if isinstance(obj, dict) and attribute in obj else super().getattr(obj, attribute)


def _written(value: Any) -> Any:
    """Return how a value is rendered: nothing for null, JSON for a list or an object, never Python's repr."""
    if value is None:
        return ""
    if isinstance(value, str | int | float | Undefined):
        return value
    if not isinstance(value, Iterable):
        raise TypeError(f"{type(value).__name__} is no text")
    return json.dumps(value if isinstance(value, dict) else list(value), ensure_ascii=False)


def _counted(value: Any) -> Any:
    text = _written(value)
    spend(len(text) if isinstance(text, str) else 1)
    return text


def _environment() -> _Environment:
    env = _Environment(
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        autoescape=False,
        finalize=_counted,
    )
    del env.globals["lipsum"], env.filters["random"]  # neither gives the same text twice
    return env


_ENV = _environment()


@lru_cache(maxsize=512)
def _compile(template: str) -> Template:
    try:
        return _ENV.from_string(_ENV.metered(template))
    except RecursionError, SyntaxError:  # Python's compiler takes 20 nested loops, and 100 levels of indentation
        raise UserError("template: nested too deeply") from None
    except TemplateSyntaxError as error:
        spaced = re.search(r"{{\s*(\w+(?: +\w+)+)\s*}}", template)
        hint = f' (the column "{spaced[1]}" is written {{{{ {variable(spaced[1])} }}}})' if spaced else ""
        raise UserError(f"template, line {error.lineno}: {error.message}{hint}") from None


@lru_cache(maxsize=10_000)
def same(name: str) -> str:
    """Normalize a name so that case, spaces and punctuation do not matter."""
    return re.sub(r"[\W_]+", "", unicodedata.normalize("NFKC", name).casefold()) or name


def variable(name: str) -> str:
    """Return a column's name as a template variable: User_question for "User question"."""
    return re.sub(r"\W+", "_", name.strip())


def missing(template: str, names: Iterable[str]) -> set[str]:
    """Return the required variables that match none of `names`. Raises UserError if the template is malformed."""
    lost = required(template).difference(names)
    return {name for name in lost if same(name) not in {same(each) for each in names}} if lost else set()


def render(template: str, fields: Mapping[str, Any]) -> str:
    """Fill `template` from `fields`. Raises RowError("template_error") if it fails on these fields (a missing variable,
    a wrong type), and UserError if the template is malformed, which `check` finds beforehand, or exceeds a
    limit."""
    parts = _plain(template)
    if parts is not None:
        try:
            return "".join([text if name is None else _text(fields[name]) for name, text in parts])
        except KeyError, TypeError:
            pass  # let Jinja report the error
    budget = BUDGET.set(Budget())
    try:
        if lost := variables(template).difference(fields):
            known = {same(name): value for name, value in fields.items()}
            fields = {**fields, **{name: known[same(name)] for name in lost if same(name) in known}}
        return _compile(template).render(fields)
    except OverLimit as error:
        which = f"{_places[template]}: the template" if template in _places else f"the template {template[:60]!r}"
        raise UserError(f"{which} {error}; check its loops and repetitions") from None
    except Exception as error:  # whatever the template's expressions raise is this row's failure
        raise RowError("template_error", f"{type(error).__name__}: {error}") from None
    finally:
        BUDGET.reset(budget)


def note_place(template: str, place: str) -> None:
    """Record where a template is written, for the message if it exceeds a limit."""
    _places[template] = place


def _text(value: Any) -> str:
    return value if isinstance(value, str) else str(_written(value))


@lru_cache(maxsize=512)
def _plain(template: str) -> tuple[tuple[str | None, str], ...] | None:
    """Split a template that only substitutes variables, as most do, into (variable, "") and (None, text) parts; joining
    them takes a tenth of Jinja's time. None for other templates. Raises UserError for a malformed one."""
    _compile(template)
    parts: list[tuple[str | None, str]] = []
    for node in _ENV.parse(template).body:
        if not isinstance(node, nodes.Output):
            return None
        for part in node.nodes:
            if isinstance(part, nodes.TemplateData):
                parts.append((None, part.data))
            elif isinstance(part, nodes.Name):
                parts.append((part.name, ""))
            else:
                return None
    return tuple(parts)


def check(template: str) -> str | None:
    """Return the template's syntax error, or None."""
    try:
        _compile(template)
    except UserError as error:
        return str(error)
    return None


@lru_cache(maxsize=512)
def variables(template: str) -> frozenset[str]:
    """Return every name the template looks up. Raises UserError if it is malformed."""
    _compile(template)
    return frozenset(meta.find_undeclared_variables(_ENV.metered(template)))


@lru_cache(maxsize=512)
def required(template: str) -> frozenset[str]:
    """Return the names that rendering needs: `variables` minus those guarded with `is defined` or `default(...)`.
    Raises UserError if the template is malformed."""
    _compile(template)
    tree = _ENV.metered(template)
    guarded = {
        node.node.name
        for node in tree.find_all((nodes.Filter, nodes.Test))
        if node.name in ("default", "d", "defined", "undefined") and isinstance(node.node, nodes.Name)
    }
    return frozenset(meta.find_undeclared_variables(tree)) - guarded
