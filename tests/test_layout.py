"""The shape of the tree: who may import whom, which files are light, and that one-file additions stay one file."""

import ast
import re
import subprocess
import sys
import tomllib
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

from refinery.checks import LIBRARIES
from refinery.data.public.samples import SAMPLES
from refinery.versions import DISTRIBUTION, EXTRAS, versions
from tests.long import LONG

ROOT = Path(__file__).parent.parent
PACKAGES = ("refinery", "trainers", "evals", "reports")
ORDER = (
    "records errors files templates params versions lab text",
    "anchors store",
    "data models",
    "checks",
    "spec",
    "ops",
    "graph",
    "diagnostics plan",
    "trainers evals",
    "reports",
    "pipeline",
    "recipe",
    "cli __main__ __init__",
)
"""Who may import whom: each what stands in its own line or above it."""
LEVEL = {name: level for level, line in enumerate(ORDER) for name in line.split()}
PLUGINS = ("refinery/ops", "trainers/methods", "evals/benchmarks", "reports/sections")
"""Folders of one-file additions, which grow. Their private files must not."""
HEAVY = {"torch", "transformers", "trl", "peft", "lm_eval", "datasets", "sentence_transformers", "faiss", "matplotlib",
         "pyarrow", "scipy", "ray"}  # fmt: skip


def module_of(path: Path) -> str:
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


SOURCES = {module_of(path): path for package in PACKAGES for path in (ROOT / package).rglob("*.py")}


@cache
def modules_in(path: Path) -> frozenset[str]:
    """Every module that a file imports anywhere: in functions and for types too."""
    found = set()
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names = {f"{node.module}.{alias.name}" for alias in node.names}
            found |= names & set(SOURCES) or {node.module}
    return frozenset(found)


def imports(path: Path) -> set[str]:
    return {module.split(".")[0] for module in modules_in(path)}


def part_of(module: str) -> str:
    first, _, rest = module.partition(".")
    return (rest.split(".")[0] or "__init__") if first == "refinery" else first


def test_no_file_imports_itself_by_way_of_others() -> None:
    graph = {module: modules_in(path) & set(SOURCES) - {module} for module, path in SOURCES.items()}
    TopologicalSorter(graph).prepare()  # raises CycleError, which names the circle


def test_packages_import_one_way() -> None:
    wrong = [
        f"{module} imports {other}"
        for module, path in SOURCES.items()
        for other in modules_in(path) & set(SOURCES)
        if LEVEL[part_of(other)] > LEVEL[part_of(module)]
    ]
    assert not wrong, "\n".join(wrong)


def test_folders_can_be_taken_in_at_a_glance() -> None:
    for folder in {path.parent for path in SOURCES.values()}:
        name, entries = str(folder.relative_to(ROOT)), {each.name for each in folder.iterdir()}
        entries = {each for each in entries if name not in PLUGINS or each.startswith("_")}
        entries -= {"__pycache__", "__main__.py", "py.typed"}
        assert len(entries) <= 22, f"{name} has {len(entries)} entries"


def test_the_faithfulness_check_has_one_way_in() -> None:
    package = "refinery.checks.faithfulness"
    outside = (path for module, path in SOURCES.items() if not module.startswith(package))
    assert not [path for path in outside if any(each.startswith(f"{package}.") for each in modules_in(path))]


TEXT_RULES = {
    "sentences": r"\(\?<=\[\.!\?|\[\.!\?…?\]\+?\(\?=\\s|import sentencex|from sentencex",
    "words": r"""\(r"(?:\\s\*\+?)?(?:\(\?:)?\\[wS]\+(?:\|\\S\)?)?"[,)]""",
    "stems": r"word\[:\w+\]|word\.removesuffix\(.s.\)|snowballstemmer",
    "list marks": r"\[-\*\+?•|\\d(?:\+|\{1,\d\})\[\.\)|markdown_it",
    "negation": r"no\|not\|never\||\\W\*\((?:\?:)?yes\|no",
}
"""How copies have been spelt."""
WITHIN_PHRASES = {
    "sentences": {"refinery.checks.texts"},  # an option's letter after a full stop
    "list marks": {"refinery.checks.refusals", "refinery.ops.questions"},  # "anyway: 1." and "2. Question:"
}


@pytest.mark.parametrize("job", TEXT_RULES)
def test_text_is_read_in_one_place(job: str) -> None:
    found = {module for module, path in SOURCES.items() if re.search(TEXT_RULES[job], path.read_text("utf-8"))}
    found -= WITHIN_PHRASES.get(job, set())
    assert found and all(module.startswith("refinery.text") for module in found), found


def test_each_engine_is_imported_in_its_one_place() -> None:
    where: dict[str, set[str]] = {"duckdb": set(), "lm_eval": set()}
    for path in SOURCES.values():
        for engine in imports(path) & set(where):
            where[engine].add(str(path.relative_to(ROOT)))
    assert {file for file in where["duckdb"] if not file.startswith("refinery/store/")} <= {
        "refinery/data/parquet.py",
        "refinery/data/sql.py",
        "refinery/data/tables.py",
    }
    assert all(file.startswith("evals/harness/") for file in where["lm_eval"])


def test_every_file_that_a_text_names_is_there() -> None:
    """Docstrings, comments and pages say `package/file.py`."""
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    texts = [ROOT / name for name in listed if name.endswith((".py", ".md", ".yaml", ".toml"))]
    named = re.compile(r"(?<![\w./-])(?:refinery|trainers|evals|reports|specs|tests)/[\w/.-]*\.(?:py|md|yaml|jsonl?)\b")
    gone = [
        f"{path.relative_to(ROOT)}: {name}"
        for path in texts
        if path.is_file()
        for name in named.findall(path.read_text("utf-8"))
        if not (ROOT / name).exists() and name.removeprefix("specs/") not in SAMPLES
    ]
    assert not gone, "\n".join(gone)


def test_the_third_tier_names_tests_that_exist() -> None:
    for entry in LONG:
        file, _, name = entry.partition("[")[0].partition("::")
        assert f"def {name}" in (ROOT / file).read_text("utf-8"), entry


def test_help_and_validate_import_nothing_heavy() -> None:
    code = (
        "import sys; from refinery.spec import load_spec; from pathlib import Path; import refinery.cli;"
        "load_spec(Path('specs/lab.yaml')); print(*{m.split('.')[0] for m in sys.modules})"
    )
    out = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert not HEAVY & set(out.split())


@pytest.mark.parametrize("folder", ["refinery/ops", "refinery/diagnostics", "trainers/methods"])
def test_every_one_file_addition_has_a_test(folder: str) -> None:
    tests = "\n".join(p.read_text("utf-8") for p in (ROOT / "tests").rglob("test_*.py"))
    for path in (ROOT / folder).glob("[a-z]*.py"):
        assert path.stem in tests, f"no test names {path.stem}"


def test_what_is_said_to_be_installed_is_ours_and_there() -> None:
    """`refinery` on the package index is another project: whoever follows a message must not get that."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert project["name"] == DISTRIBUTION and versions()["refinery"] == project["version"]
    files = [
        path
        for kind in ("py", "yaml", "md")
        for p in (*PACKAGES, "specs", "docs")
        for path in (ROOT / p).rglob(f"*.{kind}")
    ]
    text = "\n".join(path.read_text("utf-8") for path in files)
    assert not re.findall(r'pip install "?refinery[\w-]*(?:\[[\w,]+\])?(?:"|$)', text, re.MULTILINE)
    named = re.findall(r"""install_command\(["']([\w,]+)|pip install "\.\[([\w,]+)\]""", text)
    extras = {extra for pair in named for extra in "".join(pair).split(",")}
    assert len(extras) > 5 and extras <= set(project["optional-dependencies"])


TOLD = tuple(
    f"refinery.{part}" for part in ("checks", "data", "diagnostics", "models", "ops._context", "ops._row", "spec")
)
"""Parts of refinery whose libraries the doctor knows by what a spec names: a rule, a model, an encoder, a source."""


def reached(path: Path, seen: set[Path]) -> set[str]:
    """The optional libraries that a file, or what it is made of, imports."""
    seen.add(path)
    found = imports(path) & set(EXTRAS)
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("refinery"):
            for name in (str(node.module), *(f"{node.module}.{alias.name}" for alias in node.names)):
                part = (ROOT / name.replace(".", "/")).with_suffix(".py")
                if part.exists() and part not in seen and not name.startswith(TOLD):
                    found |= reached(part, seen)
    return found


@pytest.mark.parametrize("folder", ["refinery/ops", "refinery/checks", "trainers/methods"])
def test_what_needs_a_library_says_so_before_a_run(folder: str) -> None:
    """`refinery doctor` goes by an op's and a method's `libraries`, and by LIBRARIES of the checks."""
    for path in (ROOT / folder).glob("[a-z]*.py"):
        said = path.read_text("utf-8").partition("def libraries(")[2].partition("\n\n")[0]
        missing = {name for name in reached(path, set()) - set(LIBRARIES.values()) if f'"{name}"' not in said}
        assert not missing, f"{path.relative_to(ROOT)} needs {missing}"
