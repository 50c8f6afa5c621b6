"""Random and grouped selection for `sample`, `split` and `mix`. Each row's draw depends on its own id."""

import re
from collections.abc import Hashable, Iterable, Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator

from refinery.errors import RowError
from refinery.ops._table import share_order
from refinery.params import Marker
from refinery.records import Example, digest
from refinery.templates import render


def _as_template(value: Any) -> Any:
    """ "topic" -> "{{ topic }}"; anything else is unchanged."""
    return f"{{{{ {value} }}}}" if isinstance(value, str) and re.fullmatch(r"[A-Za-z_]\w*", value) else value


Column = Annotated[str, BeforeValidator(_as_template), Marker("template")]
"""A column's name, or a template over a row's fields: `topic`, `{{ question | length > 200 }}`."""


def uniform(seed: int, example_id: str, draw: int = 0) -> float:
    """Return a number in (0, 1) that depends only on the arguments, in every run. Each `draw` gives another one."""
    rank = share_order(seed, digest([draw, example_id]) if draw else example_id)
    return (int(rank[:13], 16) + 0.5) / 16**13


def number(template: str, example: Example) -> float:
    """Render the template for the row as a number. Raises RowError("not_a_number") unless it is a finite one."""
    text = render(template, example.fields())
    try:
        value = float(text)
    except ValueError:
        value = float("nan")
    if value != value or value in (float("inf"), float("-inf")):
        raise RowError("not_a_number", text[:80])
    return value


def numbers(template: str, examples: Iterable[Example]) -> tuple[dict[str, float], dict[str, RowError]]:
    """Return (`number` of each row, error of each row that has none), both by id."""
    found: dict[str, float] = {}
    failures: dict[str, RowError] = {}
    for example in examples:
        try:
            found[example.id] = number(template, example)
        except RowError as error:
            failures[example.id] = error
    return found, failures


def in_proportion[Group: Hashable](total: int, sizes: Mapping[Group, int]) -> dict[Group, int]:
    """Allocate `total` to groups in proportion to their sizes, rounding by largest remainder (Hamilton's method). No
    group gets more than its size."""
    whole = sum(sizes.values())
    total = min(total, whole)
    exact = {group: total * size / whole for group, size in sizes.items()} if whole else dict.fromkeys(sizes, 0.0)
    result = {group: int(share) for group, share in exact.items()}
    by_remainder = sorted(sizes, key=lambda group: (result[group] - exact[group], str(group)))
    for group in by_remainder[: total - sum(result.values())]:
        result[group] += 1
    return result


def in_equal_parts[Group: Hashable](total: int, sizes: Mapping[Group, int]) -> dict[Group, int]:
    """Allocate `total` equally to groups; larger groups make up what a small one lacks."""
    result = dict.fromkeys(sizes, 0)
    left = min(total, sum(sizes.values()))
    open_groups = sorted(sizes, key=str)
    while left:
        open_groups = [group for group in open_groups if result[group] < sizes[group]]
        each = max(1, left // len(open_groups))
        for group in open_groups:
            more = min(each, sizes[group] - result[group], left)
            result[group] += more
            left -= more
    return result
