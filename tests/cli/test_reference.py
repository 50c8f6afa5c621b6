"""The reference is what the code says, whole."""

import re
from pathlib import Path

import pytest

from refinery.cli import reference
from refinery.diagnostics import PACKAGE
from refinery.params import list_auto_fields
from refinery.spec import catalog
from refinery.spec.additions import RECORDS, hook_names
from refinery.spec.spec import Spec
from tests.tools.reference_pages import format_pages

ROOT = Path(__file__).parents[2]
REFERENCE = ROOT / "docs" / "reference"
TEXT = reference.markdown()


def test_the_committed_reference_is_current() -> None:
    committed = {path.name: path.read_text("utf-8") for path in REFERENCE.iterdir()}
    assert committed == format_pages(), "run `make generate`"


def test_the_pages_hold_every_table_of_the_whole() -> None:
    rows = [line for page in format_pages().values() for line in page.splitlines() if line.startswith("|")]
    assert rows == [line for line in TEXT.splitlines() if line.startswith("|")]


def section(heading: str) -> str:
    (text,) = re.findall(rf"^{re.escape(heading)}\n(.*?)(?=^##+ |\Z)", TEXT, re.MULTILINE | re.DOTALL)
    return text


def parameters(text: str) -> dict[str, list[str]]:
    """Key to its cells; a mapping's own parameters, which come behind, are left out."""
    rows: dict[str, list[str]] = {}
    for line in text.splitlines():
        if line.startswith("| `"):
            cells = re.split(r"(?<!\\)\|", line)
            rows.setdefault(cells[1].strip(" `"), cells)
    return rows


@pytest.mark.parametrize("package", [catalog.OPS, catalog.METHODS])
def test_every_parameter_is_there_with_its_default(package: str) -> None:
    """In the entry itself or, for a method, in the shared ones that it names, the nearest first."""
    for name in catalog.names(package):
        module, text = catalog.module(package, name), section(f"### {name}")
        named = re.findall(r"\[(\w+Params)\]", text)
        rows = [parameters(each) for each in (text, *(section(f"### {base}") for base in named))]
        for field, info in module.Params.model_fields.items():
            row = next((each[field] for each in rows if field in each), None)
            assert row, f"{name}.{field}"
            default = row[3].strip()
            if info.is_required():
                assert default == "required"
            elif field in list_auto_fields(module.Params):
                assert default == "`auto`"
            elif isinstance(info.default, bool | int | float):
                plain = default.strip("`").replace("true", "1").replace("false", "0")
                assert float(plain) == float(info.default), f"{name}.{field}"


def test_every_key_and_option_has_a_meaning_in_words() -> None:
    rows = [line for line in TEXT.replace(section("### Suites"), "").splitlines() if line.startswith("| `")]
    assert len(rows) > 1000
    assert not [row for row in rows if len(re.split(r"(?<!\\)\|", row)[-2].split()) < 2]


def test_a_term_keeps_the_alignment_of_its_further_lines() -> None:
    assert reference.prose("Kinds.\n\nfast  one\n      two\nEnd.") == "Kinds.\n\n    fast  one\n          two\nEnd."


def test_every_top_key_and_measure_is_there() -> None:
    whole = section("### the whole file")
    assert all(f"| `{info.alias or name}` |" in whole for name, info in Spec.model_fields.items())
    for family in catalog.names(PACKAGE):
        text = section(f"### {family} measures")
        assert all(f"| `{name}` |" in text for name in catalog.module(PACKAGE, family).MEANINGS)
    benchmarks = TEXT.partition("## Benchmarks\n")[2]
    assert all(f"`{name}`" in benchmarks for name in catalog.benchmarks())


def test_contents_lead_to_headings() -> None:
    outside = re.sub(r"^```.*?^```$", "", TEXT, flags=re.MULTILINE | re.DOTALL)
    headings = [reference.anchor(title) for title in re.findall(r"^##+ (.*)$", outside, re.MULTILINE)]
    assert len(set(headings)) == len(headings)
    named = set(re.findall(r"\]\(#([^)]+)\)", outside))
    assert named <= set(headings) and len(named) == len(headings)


def test_commands_exports_and_hooks_are_listed() -> None:
    assert "| `--stage` |" in section("### refinery run") and "| `SPEC` | required |" in section("### refinery plan")
    assert "| `compare(store, first, second='', *, accept=())` | Compare two" in section("### import refinery")
    for record in RECORDS.values():
        assert tuple(parameters(section(f"### {record.KIND} hooks"))) == hook_names(record)


def test_a_meaning_with_a_bar_or_a_tag_stays_in_its_cell() -> None:
    assert reference.grid(("a",), [("x | <b> `<c>`\n y",)])[-1] == r"| x \| \<b> `<c>` y |"
