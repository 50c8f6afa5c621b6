"""A project with its own `reports`, `evals` or `trainers`. tests/test_plugins.py runs a whole spec in one."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[1]
SPEC = "source: {lab: clinic, limit: 10}\ngraph: {few: {op: sample, from: source, n: 4}}\n"
SCRIPT = """
import refinery
spec = refinery.load_spec("spec.yaml")
refinery.run(spec, ["refine"])
for call in (lambda: refinery.report(spec), lambda: refinery.run(spec), lambda: refinery.load_spec("trains.yaml")):
    try:
        call()
    except refinery.UserError as error:
        print(error)
import reports
print(reports.MINE)
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "spec.yaml").write_text(SPEC)
    (tmp_path / "trains.yaml").write_text(
        SPEC + "train: {methods: {sft: {method: sft}}}\nevaluate: {domain: [heldout]}"
    )
    add_files(tmp_path, "reports/__init__.py", "reports/data.py", "evals/__init__.py", "evals/benchmarks/__init__.py")
    return tmp_path


def add_files(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text("MINE = 'mine'")


def python(folder: Path, *arguments: str) -> str:
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(folder), str(ROOT)])}
    done = subprocess.run([sys.executable, *arguments], cwd=folder, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_api_does_what_it_can_and_names_the_hidden_package(project: Path) -> None:
    *errors, own = python(project, "-c", SCRIPT).splitlines()
    hidden = [f"{project / name} hides Refinery's package `{name}`" for name in ("reports", "reports", "evals")]
    assert [line.partition(": rename it")[0] for line in errors] == hidden and own == "mine"


@pytest.mark.parametrize("start", [("-m", "refinery"), ("-c", "from refinery.cli import main; main()")])
def test_the_command_uses_our_packages(project: Path, start: tuple[str, ...]) -> None:
    add_files(project, "trainers.py")
    assert '"valid": true' in python(project, *start, "validate", "trains.yaml", "--json")


def test_a_training_process_uses_our_packages(project: Path) -> None:
    """Started as accelerate does. It gets as far as reading its job."""
    add_files(project, "trainers/__init__.py")
    with pytest.raises(AssertionError, match=r"FileNotFoundError: .*job\.pickle"):
        python(project, "-u", "-m", "refinery.pipeline.training.parallel_worker", "nowhere")


def test_another_module_keeps_its_packages(project: Path) -> None:
    (project / "tool").mkdir()
    (project / "tool" / "__init__.py").write_text("import refinery")
    (project / "tool" / "__main__.py").write_text("import reports; print(reports.MINE)")
    assert python(project, "-m", "tool", "refinery") == "mine\n"


def test_a_folder_without_init_hides_nothing_in_an_editable_installation(tmp_path: Path) -> None:
    """There `refinery` is not on the import path, but found by a hook that comes after it."""
    (tmp_path / "reports").mkdir()
    code = f"""import sys
sys.path.insert(0, {str(ROOT)!r})
import refinery
sys.path[:] = [path for path in sys.path if path != {str(ROOT)!r}]
import reports.blocks"""
    python(tmp_path, "-c", code)
