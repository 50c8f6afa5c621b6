"""Compare two mathematical answers with the math-verify library, in a process that can be killed.

It treats these as equal, which may surprise: decimals that agree to six places (0.333333 and 1/3), a percentage and its
fraction or bare number (60% and 0.6 or 60), x = 5 and 5, sets in any order, 2 m and 2 (a unit may be missing, but not
another). Parts joined by commas, "and" or "or" are a set, all of which must be given.
"""

from importlib.util import find_spec

from refinery.checks import timed
from refinery.versions import NotInstalled, install_command


def same(candidate: str, reference: str) -> tuple[bool | None, dict[str, float | None], str]:
    """Return (whether the texts' last expressions are equal, no scores, the reason if unknown: timed_out, crashed)."""
    _installed()
    return timed.ask("math", candidate, reference)


def read(text: str) -> str | None:
    """Return the expression found, in sympy's notation; None if there is none or parsing timed out."""
    _installed()
    return timed.ask("read", text)[0]


def _installed() -> None:
    if find_spec("math_verify") is None:
        raise NotInstalled(f"check math needs math-verify: {install_command('checks')}")
