"""Refinery installs packages named `trainers`, `evals` and `reports`, and many projects have their own of these names.

Refinery's processes import Refinery's. In somebody else's program the project's package comes first, as its author
expects, and what needs ours says so in one line.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from pathlib import Path

from refinery.errors import UserError

PACKAGES = ("trainers", "evals", "reports")
HOME = Path(__file__).parents[2]
"""The folder that holds all of Refinery's packages."""


class _Finder:
    """Finds our packages before a project's. Unless `claimed`, only before a folder without `__init__.py`: Python
    itself does so in a normal installation, but not in an editable one."""

    claimed = False

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in PACKAGES:
            return None
        other = None if self.claimed else PathFinder.find_spec(name)
        return None if other and other.origin else PathFinder.find_spec(name, [str(HOME)])


_finder = _Finder()


def install() -> None:
    """Called when `refinery` is imported. A process started as `python -m refinery...` is ours."""
    if _finder not in sys.meta_path:
        sys.meta_path.insert(0, _finder)  # type: ignore[arg-type]
    # While Python looks for the module of -m, that is argv[0], and orig_argv has the module's name in its place.
    if sys.argv[:1] == ["-m"] and len(sys.orig_argv) >= len(sys.argv):
        if sys.orig_argv[-len(sys.argv)].removeprefix("-m").partition(".")[0] == "refinery":
            claim_packages()


def claim_packages() -> None:
    """From now on the three names mean Refinery's packages in this process."""
    _finder.claimed = True


def find_shadow(package: str) -> str | None:
    """Return the path of the project's package or module that hides ours of this name, if there is one."""
    if package not in PACKAGES:
        return None
    spec = sys.modules[package].__spec__ if package in sys.modules else find_spec(package)
    if spec is None:
        return None
    path = Path(next(iter(spec.submodule_search_locations or ()), spec.origin or ""))
    return None if path == HOME / package or path.resolve() == (HOME / package).resolve() else str(path)


def refuse_shadowed(package: str) -> None:
    """Raise UserError if a project's package hides the top-level package of this name."""
    if path := find_shadow(package):
        raise UserError(
            f"{path} hides Refinery's package `{package}`: rename it, run this script from another folder, or use the "
            "`refinery` command, which works here"
        ) from None


@contextmanager
def explain_shadowing() -> Iterator[None]:
    """Turn an ImportError that a project's package causes into a UserError."""
    try:
        yield
    except ImportError as error:
        refuse_shadowed((error.name or "").partition(".")[0])
        raise
