"""The manual keeps its word: its links, commands and options exist, its spec is valid, its figures are the stored ones.
tests/cli/test_tutorial.py runs the tutorial."""

import re
import subprocess
from pathlib import Path

import pytest

from refinery import cli
from refinery.checks import agrees
from refinery.spec import load_spec
from tests.bench import (
    against_release,
    aims,
    families,
    forgetting_tables,
    one_command,
    own_trainer,
    retrieval,
    step_cost,
    write_back,
)
from tests.bench.forgetting_scores import load_runs

ROOT = Path(__file__).parent.parent
MEASURED = ROOT / "tests" / "bench" / "results"
README = (ROOT / "README.md").read_text("utf-8")
TRACKED = subprocess.run(["git", "ls-files", "*.md"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
PAGES = [name for name in TRACKED.split() if "golden" not in name]
MANUAL = [name for name in PAGES if not name.startswith(("tests/", "docs/reference/"))]


def read_prose(page: Path) -> str:
    return re.sub(r"```.*?```", "", page.read_text("utf-8"), flags=re.DOTALL)


def list_anchors(page: Path) -> set[str]:
    """As GitHub makes them."""
    titles = re.findall(r"^#+ (.*)$", read_prose(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("name", PAGES)
def test_links_lead_to_files_and_headings(name: str) -> None:
    page = ROOT / name
    for path, anchor in set(re.findall(r"\]\(([^)#:\s]*)(?:#([^)]+))?\)", read_prose(page))):
        target = page.parent / path if path else page
        assert target.exists(), path
        assert not anchor or anchor in list_anchors(target), f"{path}#{anchor}"


def test_readme_links_every_page_of_the_manual() -> None:
    assert not [
        path.name
        for path in (ROOT / "docs").glob("*.*")
        if f"(docs/{path.name})" not in README and path.suffix != ".png"
    ]


@pytest.mark.parametrize("name", MANUAL)
def test_commands_and_options_exist(name: str) -> None:
    text = (ROOT / name).read_text("utf-8")
    for verb, arguments in re.findall(r"(?:^ {4}|^|`)refinery ([a-z]+)\b([^`#\n]*)", text, re.MULTILINE):
        assert verb in cli.COMMANDS
        known = {flag for option in cli.command(verb).params for flag in (*option.opts, *option.secondary_opts)}
        assert set(re.findall(r" (--[a-z-]+)", arguments)) <= {*known, "--help", "--plugin"}, verb + arguments


def test_the_number_check_of_worked_solutions_does_what_is_said() -> None:
    assert "kind: number}" in (ROOT / "docs" / "specs.md").read_text("utf-8")
    reference = "He ate 8 of 50.\n50 - 8 = <<50-8=42>>42\n#### 42"
    for answer, right in (("50 - 8 = 42, so 42 apples in all.", True), ("#### 42", True), ("It is 41.", False)):
        assert agrees("number", answer, reference) == right


def test_readmes_spec_is_valid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data.jsonl").write_text('{"question": "2 + 2?", "answer": "4"}\n')
    (shown,) = re.findall(r"```yaml\n(.*?)```", README, re.DOTALL)
    (tmp_path / "spec.yaml").write_text(shown)
    assert list(load_spec(tmp_path / "spec.yaml").graph)[:3] == ["rewritten", "close", "fused"]


@pytest.mark.slow
def test_the_real_models_tables_and_answers_are_those_of_the_stored_scores() -> None:
    for page in (path.read_text("utf-8") for path in forgetting_tables.PAGES):
        assert forgetting_tables.MARKED.search(page)
        assert forgetting_tables.fill_tables(page) == page, "python -m tests.bench.forgetting --tables"
    page = forgetting_tables.PAGE.read_text("utf-8")
    assert families.MARKED.search(page) and families.fill_table(page) == page, "python -m tests.bench.families --tables"
    assert aims.MARKED.search(page) and aims.fill_table(page) == page, "python -m tests.bench.aims --tables"
    assert retrieval.MARKED.search(page) and retrieval.fill_table(page) == page, "python -m tests.bench.retrieval"
    runs = [run for run in load_runs("topics") if run["seed"] == 0]
    answers, shown = {run["method"]: run.get("answer") for run in runs}, " ".join(README.split())
    for method in ("sft", "anchored"):
        assert f"`{' '.join(answers[method].split())[:60]}" in shown


def test_the_one_commands_times_are_those_that_were_stored() -> None:
    page = (ROOT / "docs" / "benchmarks.md").read_text("utf-8") + (MEASURED / "speed.md").read_text("utf-8")
    assert all(table in page for table in (*one_command.format_tables(), one_command.format_forecasts()))
    assert against_release.format_table() in page


@pytest.mark.parametrize(
    ("bench", "page"),
    [(own_trainer, "own_trainer.md"), (step_cost, "speed.md"), (write_back, "speed.md")],
)
def test_a_benchs_table_is_that_of_its_stored_results(bench, page: str) -> None:
    assert bench.format_table() in (MEASURED / page).read_text("utf-8")


def test_the_trials_tables_are_those_of_their_stored_scores() -> None:
    from tests.bench import development  # it imports torch, which no other test here needs

    tables, page = development.format_tables(), (MEASURED / "development.md").read_text("utf-8")
    assert len(tables) == 3 and all(table in page for table in tables)


def test_make_targets_exist() -> None:
    for target in re.findall(r"^    make ([\w-]+)", README + (ROOT / "CONTRIBUTING.md").read_text("utf-8"), re.M):
        subprocess.run(["make", "--dry-run", target], cwd=ROOT, check=True, capture_output=True)


def test_ci_calls_the_test_command() -> None:
    assert "make test\n" in (ROOT / ".ci" / "run").read_text("utf-8")


def test_vllms_environment_gets_the_torchvision_of_its_torch() -> None:
    """By torchvision's table, 0.28 goes with torch 2.13; any other would replace that torch."""
    torch = re.search(r" torch==2\.(\d+)", (ROOT / "Makefile").read_text("utf-8"))
    vision = re.search(r"torchvision==0\.(\d+)", (ROOT / "Makefile").read_text("utf-8"))
    assert torch and vision and int(vision[1]) == int(torch[1]) + 15
