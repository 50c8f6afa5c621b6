"""The page's files. Its scripts, one for each view, are served as one and share their names."""

import re
from collections.abc import Sequence
from functools import cache
from importlib.resources import files

from reports.formats.html import colours

VIEWS = ("rows", "thresholds", "items", "map", "runs", "diagnostics", "changes", "review", "label")
SCRIPTS = ("elements", "place", "listing", *VIEWS, "main")


@cache
def read_file(name: str) -> str:
    return files(__package__).joinpath(name).read_text("utf-8")


def read_scripts(names: Sequence[str] = SCRIPTS) -> str:
    return "\n".join(['"use strict";', *(read_file(f"{name}.js") for name in names)])


def read_style() -> str:
    return colours() + read_file("view.css")


def read_section(view: str) -> str:
    section = re.search(rf'<main id="{view}".*?</main>', read_file("view.html"), re.DOTALL)
    assert section is not None
    return section[0]
