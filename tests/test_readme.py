"""The pages keep their word: their commands exist, their links lead somewhere, their spec is valid."""

import re
import subprocess
from pathlib import Path

import pytest

from refinery.checks import agrees
from refinery.cli import COMMANDS
from refinery.spec import load_spec
from tests.bench import forgetting_tables

ROOT = Path(__file__).parent.parent
README = (ROOT / "README.md").read_text("utf-8")
PAGES = [
    *map(Path, ("README.md", "specs/from_rows.md", "specs/real_model.md")),
    *(Path(part, "README.md") for part in ("specs", "trainers", "evals", "reports", "refinery/lab", "tests/bench")),
]
RECIPES = (ROOT / "specs" / "README.md").read_text("utf-8")


@pytest.mark.parametrize("page", PAGES, ids=str)
def test_links_lead_to_files(page: Path) -> None:
    for target in re.findall(r"\]\(([^)#:]+)\)", (ROOT / page).read_text("utf-8")):
        assert (ROOT / page.parent / target).exists(), target


def test_every_ready_spec_is_in_the_table_of_recipes_once() -> None:
    rows = re.findall(r"^\| (\[.*?) \|", RECIPES.partition("## Recipes")[2].partition("\n## ")[0], re.MULTILINE)
    named = [name for row in rows for name in re.findall(r"\[(\w+)\]", row)]
    assert sorted(named) == sorted([*(path.stem for path in (ROOT / "specs").glob("*.yaml")), "tables", "accelerate"])


def test_the_number_check_of_worked_solutions_does_what_is_said() -> None:
    assert "kind: number}" in RECIPES
    reference = "He ate 8 of 50.\n50 - 8 = <<50-8=42>>42\n#### 42"
    for answer, right in (("50 - 8 = 42, so 42 apples in all.", True), ("#### 42", True), ("It is 41.", False)):
        assert agrees("number", answer, reference) == right


def test_the_spec_that_is_shown_is_valid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data.jsonl").write_text('{"question": "2 + 2?", "answer": "4"}\n')
    (shown,) = re.findall(r"```yaml\n(.*?)```", README, re.DOTALL)
    (tmp_path / "spec.yaml").write_text(shown)
    assert list(load_spec(tmp_path / "spec.yaml").graph) == ["rewritten", "close"]


def test_the_real_models_tables_and_answers_are_those_of_the_stored_scores() -> None:
    for page, tables in forgetting_tables.pages().items():
        assert tables in page.read_text("utf-8"), "python -m tests.bench.forgetting --tables"
    results, shown = forgetting_tables.load_results("bank"), " ".join(README.split())
    for method in ("sft", "repair"):
        (answer,) = results[method][0]["answers"].values()
        assert " ".join(answer.split())[:60] in shown


def test_make_targets_exist() -> None:
    for target in re.findall(r"^    make (\w+)", README, re.MULTILINE):
        subprocess.run(["make", "--dry-run", target], cwd=ROOT, check=True, capture_output=True)


def test_verbs_exist() -> None:
    shown = [line for page in PAGES for line in re.findall(r"^    .*", (ROOT / page).read_text("utf-8"), re.M)]
    named = set(re.findall(r"refinery (init|validate|plan|run|show|schema|\w+) ", "\n".join(shown)))
    assert {"init", "validate", "plan", "run", "show", "eval", "compare", "report", "train"} <= named <= set(COMMANDS)


def test_ci_calls_the_test_command() -> None:
    assert "make test\n" in (ROOT / ".ci" / "run").read_text("utf-8")
