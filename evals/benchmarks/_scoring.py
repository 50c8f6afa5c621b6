"""Scoring shared by several benchmarks: function calls, choice letters and pass@k.

Calls are compared by structure, never as text: refinery/checks/calls.py parses all common notations. The regular
expressions in published scorers lose nested JSON and merge the arguments of several calls; of 68 gold answers, one such
scorer failed 2 and hid the errors in 11.
"""

import math
import re
from collections import Counter
from collections.abc import Mapping
from typing import Any

from refinery.checks import calls, choice_letter
from refinery.checks.calls import Call

NOTHING = (("text", ""), ("constant", "None"), ("list", ()), ("map", ()))
"""Values equivalent to omitting the argument: "", null, [] and {}."""


def same(text: str, gold: str) -> bool:
    """The same calls in the same order: names, arguments and values equal, repeated ones included; the order of the
    arguments does not matter. A text without a call equals nothing."""
    found, wanted = calls.read(text), calls.read(gold)
    return found is not None and found == wanted


def similar(text: str, gold: str) -> bool:
    """The same calls in any order, arguments with an empty value counting as left out."""
    found, wanted = calls.read(text), calls.read(gold)
    return found is not None and wanted is not None and _loosely(found) == _loosely(wanted)


def named(text: str, gold: str) -> bool:
    """The same functions in the same order, whatever their arguments."""
    found, wanted = calls.read(text), calls.read(gold)
    return found is not None and wanted is not None and [name for name, _ in found] == [name for name, _ in wanted]


def parses(_: Mapping[str, Any], text: str) -> bool:
    """Whether a text holds a call at all."""
    return calls.read(text) is not None


def _loosely(found: tuple[Call, ...]) -> Counter[Call]:
    return Counter((name, tuple(pair for pair in arguments if pair[1] not in NOTHING)) for name, arguments in found)


# ---- which option an answer names: `tagged` requires the requested format, `settled` accepts any clear one


_TAG = re.compile(r"<answer>((?:(?!<answer>).)*?)</answer>", re.DOTALL)


def tagged(text: str, letters: str = "ABCD") -> str | None:
    """Return the letter in the last <answer>...</answer> if the tag holds nothing else; otherwise None. An opening tag
    is ignored if another one follows before the closing tag.

    "(B)", "B." and "B: text" in the tag are rejected, as the prompt says.
    """
    found = _TAG.findall(text)
    content = found[-1].strip() if found else ""
    return content if len(content) == 1 and content in letters else None


def settled(text: str, letters: str = "ABCD") -> str | None:
    """Return the single option that the text chooses, in any format (refinery/checks)."""
    return tagged(text, letters) or choice_letter(text, letters)


# ---- several answers to one item


def pass_at_k(n: int, right: int, k: int) -> float:
    """Unbiased estimate of the probability that one of k answers is correct, given c = `right` correct out of n: 1 -
    C(n - c, k) / C(n, k), Chen et al. 2021 (arXiv:2107.03374), equation 1. Computed as a product of c terms in log
    space, to avoid precision loss from large binomials and cancellation. Raises ValueError unless 1 <= k <= n and 0 <=
    c <= n."""
    if not 0 <= right <= n or not 1 <= k <= n:
        raise ValueError(f"pass@{k} of {n} answers, {right} right")
    if n - right < k:
        return 1.0
    return -math.expm1(math.fsum(math.log1p(-k / i) for i in range(n - right + 1, n + 1)))


def steps(n: int) -> list[int]:
    """The k that are reported for n answers: 1, 2, 4, ... and n itself."""
    return [*(k for k in (2**power for power in range(n.bit_length())) if k < n), n]
