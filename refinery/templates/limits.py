"""Bound the time and the text of one rendering. Jinja's sandbox guards Python's objects, but lets a template loop for
hours or ask for a string of a terabyte."""

import functools
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from typing import Any

from jinja2 import nodes
from jinja2.runtime import Context
from jinja2.sandbox import ImmutableSandboxedEnvironment
from jinja2.visitor import NodeTransformer

SECONDS = 5.0
"""CPU time for one row."""
CHARACTERS = 256_000_000
"""Of a rendered text or a value on the way to it: four times the longest row."""
ITEM = 32
"""Characters that an item of a list counts for."""
BITS = 100_000
"""Of an integer: arithmetic on larger ones cannot be interrupted."""
UNTIMED = 0.05
"""Seconds before the CPU clock is first read, which takes longer than most renderings."""


class OverLimit(Exception):
    """A template exceeds a limit. It would do so for every row, so this ends the run."""


class Budget:
    """What one rendering has used."""

    __slots__ = ("characters", "cpu", "timed_from")

    def __init__(self) -> None:
        self.characters, self.timed_from = 0, time.monotonic() + UNTIMED
        self.cpu: float | None = None


BUDGET: ContextVar[Budget | None] = ContextVar("budget", default=None)
"""None while Jinja compiles a template and evaluates its constants."""


def spend(characters: int = 0) -> None:
    """Count written text, and raise OverLimit if the rendering has used up its text or its time."""
    if (budget := BUDGET.get()) is None:
        return
    budget.characters += characters
    _check_size(budget.characters)
    if (now := time.monotonic()) > budget.timed_from:
        budget.timed_from = now + UNTIMED
        budget.cpu = time.thread_time() if budget.cpu is None else budget.cpu
        if time.thread_time() - budget.cpu > SECONDS:
            raise OverLimit(f"takes too long: more than the limit of {SECONDS:g} s for one row")


def _check_size(characters: float) -> None:
    if characters > CHARACTERS:
        raise OverLimit(f"makes a text that is too long: more than the limit of {CHARACTERS:,} characters")


def _size(value: Any) -> int:
    """Estimate a value's length as text; a list counts with the strings directly in it."""
    if isinstance(value, list | tuple):
        return sum(ITEM + (len(item) if isinstance(item, str | list | tuple) else 0) for item in value)
    return len(value) if isinstance(value, str) else 0


def _check_growth(name: str, subject: Any, arguments: Sequence[Any]) -> None:
    """Raise OverLimit if the filter or string method of this name would return too much."""
    number = max((abs(each) for each in arguments if isinstance(each, int)), default=0)
    texts = [each for each in arguments if isinstance(each, str)]
    text = subject if isinstance(subject, str) else ""
    if name in ("center", "ljust", "rjust", "zfill"):
        _check_size(number)
    elif name in ("batch", "slice"):
        _check_size(ITEM * number)
    elif name in ("indent", "expandtabs", "tojson"):
        _check_size((1 + text.count("\n") + text.count("\t")) * max([number, *map(len, texts)]))
    elif name == "round" and number > BITS:
        raise OverLimit(f"makes a number that is too large: more than {BITS:,} bits")
    elif name == "replace" and len(texts) == 2 and not number:
        _check_size(text.count(texts[0]) * len(texts[1]))
    elif name == "join":
        items, separator = (subject, "".join(texts[:1])) if not isinstance(subject, str) else (arguments[:1], text)
        items = items[0] if isinstance(subject, str) and items else items
        _check_size(_size(items) + len(separator) * (len(items) if isinstance(items, Sequence) else 0))
    elif name == "format":
        widths = [float(digits) for digits in re.findall(r"(?:%|\{[^{}:]{0,99}:)[^\w{}%]{0,4}(\d+)", text)]
        _check_size(sum(widths) + number * bool(re.search(r"%[-+ #0.]{0,4}\*|:[^{}]{0,9}\{", text)))


def _bounded_filter(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
    first = int(hasattr(function, "jinja_pass_arg"))  # such a filter gets the environment or context before its value

    @functools.wraps(function)
    def bounded(*args: Any, **kwargs: Any) -> Any:
        spend()
        _check_growth(name, args[first], [*args[first + 1 :], *kwargs.values()])
        return function(*args, **kwargs)

    return bounded


def _loop(items: Iterable[Any], literal_characters: int) -> Iterator[Any]:
    for item in items:
        spend(literal_characters)
        yield item


def _concatenate(parts: Sequence[Any]) -> str:
    _check_size(sum(map(_size, parts)))
    return "".join(map(str, parts))


class _Metering(NodeTransformer):
    """Routes loops and ~ through filters that count, as the sandbox has no hook for either."""

    def visit_For(self, node: nodes.For) -> nodes.Node:
        literal = sum(len(each.data) for each in node.find_all(nodes.TemplateData))
        self.generic_visit(node)
        node.iter = nodes.Filter(node.iter, "(loop)", [nodes.Const(min(literal, CHARACTERS // 1000))], [], None, None)
        return node

    def visit_Concat(self, node: nodes.Concat) -> nodes.Node:
        self.generic_visit(node)
        return nodes.Filter(nodes.List(node.nodes), "(concatenate)", [], [], None, None)


class BoundedEnvironment(ImmutableSandboxedEnvironment):
    """A sandbox whose templates raise OverLimit, if they are compiled from `metered` and rendered with a BUDGET."""

    intercepted_binops = frozenset(("*", "**", "+", "%"))

    def __init__(self, **options: Any):
        super().__init__(**options, optimized=False)  # else constants are evaluated when a template is validated
        self.filters = {name: _bounded_filter(name, function) for name, function in self.filters.items()}
        self.filters |= {"(loop)": _loop, "(concatenate)": _concatenate}

    def metered(self, source: str) -> nodes.Template:
        tree = self.parse(source)
        _Metering().visit(tree)
        return tree.set_environment(self).set_lineno(1)  # type: ignore[return-value]

    def call(self, context: Context, function: Any, /, *args: Any, **kwargs: Any) -> Any:  # type: ignore[override]
        spend()
        method = getattr(function, "__wrapped__", function)  # the sandbox wraps str.format
        if isinstance(text := getattr(method, "__self__", None), str):
            _check_growth(method.__name__, text, [*args, *kwargs.values()])
        return super().call(context, function, *args, **kwargs)

    def call_binop(self, context: Context, operator: str, left: Any, right: Any) -> Any:
        spend()
        if isinstance(left, int) and isinstance(right, int):
            power = operator == "**" and abs(left) > 1
            if (left.bit_length() * right if power else left.bit_length() + right.bit_length()) > BITS:
                raise OverLimit(f"makes a number that is too large: more than {BITS:,} bits")
        elif operator == "*":
            count, repeated = (left, right) if isinstance(left, int) else (right, left)
            _check_size(_size(repeated) * count if isinstance(count, int) else 0)
        elif operator == "+":
            _check_size(_size(left) + _size(right))
        elif operator == "%":
            values = right.values() if isinstance(right, Mapping) else right if isinstance(right, tuple) else [right]
            _check_growth("format", left, list(values))
        return super().call_binop(context, operator, left, right)
