"""MkDocs hooks. The site has the repository's layout, so that every link works both there and on a code host."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

from refinery.cli.reference import anchor

ROOT = Path(__file__).parents[2]
_LINK = re.compile(r"\]\(([^)#:\s]+)[#)]")
_CODE_SPAN = re.compile(r"`[^`]*`")


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs["toc"]["slugify"] = lambda title, _: anchor(title)


def on_files(files: Files, config: MkDocsConfig) -> None:
    """A page of the manual must be in the navigation; other files are there because a page links to them."""
    for path in _follow_links(ROOT / "README.md", set()):
        name = path.relative_to(ROOT).as_posix()
        inclusion = InclusionLevel.INCLUDED if name.startswith("docs/") else InclusionLevel.NOT_IN_NAV
        files.append(File(name, str(ROOT), config.site_dir, config.use_directory_urls, inclusion=inclusion))


def on_page_markdown(markdown: str, **_: object) -> str:
    """In a table's code spans GitHub needs a bar escaped, and Python-Markdown would show the backslash."""

    def unescape(row: re.Match[str]) -> str:
        return _CODE_SPAN.sub(lambda span: span[0].replace("\\|", "|"), row[0])

    return re.sub(r"^\|.*", unescape, markdown, flags=re.MULTILINE)


def _follow_links(path: Path, seen: set[Path]) -> Iterator[Path]:
    if path in seen or not path.is_file():
        return
    seen.add(path)
    yield path
    for target in _LINK.findall(path.read_text("utf-8")) if path.suffix == ".md" else ():
        yield from _follow_links(Path(os.path.normpath(path.parent / target)), seen)
