"""A file of operations, methods, benchmarks or sections that lacks something says what."""

import importlib
import sys
from pathlib import Path

import pytest

from refinery.errors import UserError
from refinery.spec import catalog

RENDER = "def render(data): return []"
PARAMS = "from refinery.params import OpParams\nclass Params(OpParams): pass\nVERSION = 1\n"
APPLY = PARAMS + "async def apply(example, params, ctx): ..."


@pytest.mark.parametrize(
    ("package", "text", "missing"),
    [
        (catalog.OPS, APPLY, ""),
        (catalog.OPS, APPLY.replace("apply", "apply_all"), ""),
        (catalog.OPS, APPLY.replace("VERSION = 1", ""), "VERSION = 1"),
        (catalog.OPS, APPLY.replace("class Params", "class Settings"), "class Params(OpParams)"),
        (catalog.OPS, APPLY.replace("Params(OpParams)", "Params"), "class Params(OpParams)"),
        (catalog.OPS, APPLY.replace("apply", "run"), "async def apply(example, params, ctx)"),
        (catalog.METHODS, PARAMS, "def build(run)"),
        (catalog.BENCHMARKS, "def names(): return ['x']", "def task(name"),
        (catalog.SECTIONS, RENDER, ""),
        (catalog.SECTIONS, RENDER.replace("render", "show"), "def render(data)"),
    ],
)
def test_one_line_names_the_file_and_what_it_lacks(
    package: str, text: str, missing: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "added_here.py").write_text(text)
    folder = importlib.import_module(package)
    monkeypatch.setattr(folder, "__path__", [*folder.__path__, str(tmp_path)])
    try:
        if not missing:
            assert catalog.module(package, "added_here")
            return
        with pytest.raises(UserError) as caught:
            catalog.module(package, "added_here")
        assert f"added_here.py does not define {missing}" in str(caught.value) and "\n" not in str(caught.value)
    finally:
        sys.modules.pop(f"{package}.added_here", None)


@pytest.fixture
def added(tmp_path, monkeypatch):
    """The file of an operation `added_here`."""
    folder = importlib.import_module(catalog.OPS)
    monkeypatch.setattr(folder, "__path__", [*folder.__path__, str(tmp_path)])
    yield tmp_path / "added_here.py"
    sys.modules.pop(f"{catalog.OPS}.added_here", None)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("VERSION = 1\nclass Params(RowParams): ...", ":2: NameError: name 'RowParams' is not"),
        ("VERSION = 1\nasync def apply(example, params: Params, ctx): ...", " does not define class Params"),
        ("VERSION = 1\n\ndef apply(example)\n", ":3: SyntaxError: expected ':'"),
    ],
)
def test_a_slip_in_the_file_itself_is_one_line_with_its_place(added, text, said):
    added.write_text(text)
    with pytest.raises(UserError) as caught:
        catalog.module(catalog.OPS, "added_here")
    assert str(caught.value).startswith(f"{added}{said}") and "\n" not in str(caught.value)
