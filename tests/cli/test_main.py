"""The command line as a person meets it: its output and its exit code, and what its process loads."""

import contextlib
import re
import resource
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from refinery.cli import COMMANDS
from refinery.versions import install_command
from tests.cli_tools import Done, call
from tests.public_data import is_public

ROOT = Path(__file__).parents[2]


def refinery(*args: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", "from refinery.cli import main; main()", *args]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=300)


def called(*args: str, cwd: Path) -> Done:
    with contextlib.chdir(cwd):
        return call(*args)


def test_help_answers_at_once(tmp_path: Path) -> None:
    """Seconds of processor, which other work on the machine does not lengthen."""
    refinery("--help", cwd=tmp_path)
    times = []
    for _ in range(3):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        done = refinery("--help", cwd=tmp_path)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        times.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
        assert done.returncode == 0
    verbs = (
        "init",
        "validate",
        "plan",
        "preview",
        "diff",
        "doctor",
        "run",
        "retry",
        "status",
        "runs",
        "show",
        "schema",
    )
    assert all(f"\n  {verb} " in done.stdout for verb in verbs)
    assert min(times) < 0.3
    heavy = "{'torch', 'duckdb', 'numpy', 'pydantic', 'pyreqwest', 'jinja2', 'refinery.spec.spec'}"
    code = f"import sys, refinery.cli; print(sorted({heavy} & set(sys.modules)))"
    found = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True)
    assert found.stdout.strip() == "[]"


def test_help_lists_every_command_with_a_whole_sentence_on_one_line() -> None:
    listed = call("--help").out.partition("Commands for every day:\n")[2]
    lines = dict(re.findall(r"(?m)^  ([a-z]+)  +(.*)$", listed))
    assert list(lines) == list(COMMANDS) and next(iter(lines)) == "run"
    assert all(text.endswith(".") and COMMANDS[name].startswith(text) for name, text in lines.items())


def test_the_version_is_the_projects() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert call("--version") == Done(0, f"refinery {project['version']}\n", "")


def test_mistakes_for_machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    spec = "source: {lab: clinic}\ngraph:\n  one: {op: rewrit, from: source}\n  two: {op: judge, from: ones}\n"
    Path("spec.yaml").write_text(spec)
    done = call("validate", "spec.yaml", "--json")
    assert (done.code, done.err, done.json["valid"]) == (2, "", False)
    first, second = done.json["mistakes"]
    assert first.keys() == {"file", "line", "column", "message"}
    assert (first["file"], first["line"], first["column"]) == ("spec.yaml", 3, 13) and '"rewrite"' in first["message"]
    assert (second["line"], second["column"]) == (4, 26)
    Path("spec.yaml").write_text(spec.replace("rewrit,", "rewrite,").replace("ones", "one"))
    done = call("validate", "spec.yaml", "--json")
    assert (done.code, done.json["valid"], done.json["mistakes"]) == (0, True, [])


def test_init_writes_a_spec_that_validates_and_refuses_to_overwrite(tmp_path: Path) -> None:
    assert called("init", "lab", cwd=tmp_path).code == 0
    done = called("validate", "lab.yaml", cwd=tmp_path)
    assert done.code == 0, done.err
    (tmp_path / "lab.yaml").write_text("name: mine\n")
    again = called("init", "lab", cwd=tmp_path)
    assert again.code == 2
    assert again.err.strip() == "error: lab.yaml exists and differs (use --force to overwrite it)"
    assert (tmp_path / "lab.yaml").read_text() == "name: mine\n"


def test_init_into_another_folder_says_where_to_run(tmp_path: Path) -> None:
    done = called("init", "quickstart", "--to", "a look", cwd=tmp_path)
    assert done.out.splitlines()[-1] == "next: cd 'a look' && refinery run quickstart.yaml"
    done = called("validate", "a look/quickstart.yaml", cwd=tmp_path)
    assert done.code == 2
    assert "there is one beside the spec: a look/lab_clinic.jsonl; run from there" in done.err
    assert called("validate", "quickstart.yaml", cwd=tmp_path / "a look").code == 0
    assert called("init", "quickstart", cwd=tmp_path).out.endswith("next: refinery run quickstart.yaml\n")


STARTERS = {path.stem for path in (ROOT / "specs").glob("*.yaml") if not is_public(path)} - {"alpaca", "lab_tuned"}


@pytest.mark.slow
def test_every_starter_validates_where_it_was_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for starter in STARTERS:
        assert call("init", starter).code == 0
        done = call("validate", f"{starter}.yaml")
        assert done.code == 0, done.err


def test_unknown_starter_and_stage_are_one_line(tmp_path: Path) -> None:
    done = called("init", "labb", cwd=tmp_path)
    assert (done.code, done.err.count("\n")) == (2, 1)
    assert 'did you mean "lab"?' in done.err
    assert 'did you mean "raft_qwen"?' in called("init", "rfat", cwd=tmp_path).err
    called("init", "lab", cwd=tmp_path)
    done = called("run", "lab.yaml", "--stage", "trian", cwd=tmp_path)
    assert (done.code, done.err.count("\n")) == (2, 1)
    assert 'did you mean "train"?' in done.err


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["run", "preview"])
def test_libraries_that_are_not_installed_are_one_line(tmp_path: Path, verb: str) -> None:
    """As after an install without extras: the first that is missing names them all."""
    assert called("init", "quickstart", cwd=tmp_path).code == 0
    hidden = "torch", "transformers", "sentence_transformers", "trl", "peft", "lm_eval"
    code = f"import sys; sys.modules |= dict.fromkeys({hidden}); sys.argv = {['refinery', verb, 'quickstart.yaml']}"
    command = [sys.executable, "-c", f"{code}; from refinery.cli import main; main()"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    assert done.returncode == 2 and "Traceback" not in done.stderr
    said = f"error: not installed: {', '.join(hidden)}: {install_command('train,embed,eval')} (for step "
    assert done.stderr.splitlines()[-1].startswith(said)
