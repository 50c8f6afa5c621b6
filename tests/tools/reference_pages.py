"""`python -m tests.tools.reference_pages FOLDER` writes the reference, a page for each chapter."""

import re
import sys
from pathlib import Path

from refinery.cli.reference import INTRODUCTION, MADE, anchor, join_lines, list_chapters, list_headings


def format_pages() -> dict[str, str]:
    """Map file names to the chapters and their index. They lie one folder below the pages that they link to."""
    pages, contents = {}, []
    for name, heading, blocks in list_chapters():
        titles = [line[4:] for line in list_headings(blocks) if line.startswith("### ")]
        links = ", ".join(f"[{title}]({name}.md#{anchor(title)})" for title in titles)
        contents += [f"## [{heading}]({name}.md)", "", links, ""]
        raised = [line[1:] if line.removeprefix("### ") in titles and line[0] == "#" else line for line in blocks]
        pages[f"{name}.md"] = _link_upwards(join_lines([f"# {heading}", "", MADE, "", *raised]))
    return {"README.md": join_lines(["# Reference", "", MADE, "", _link_upwards(INTRODUCTION), "", *contents]), **pages}


def _link_upwards(text: str) -> str:
    return re.sub(r"\]\((?=[\w./]+\.(?:md|json)[#)])", "](../", text)


if __name__ == "__main__":
    for name, text in format_pages().items():
        Path(sys.argv[1], name).write_text(text, "utf-8")
