"""tests/skips.py, in pytest runs of their own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.public_data import find_public_file
from tests.skips import ALLOWED, NO_DATA

pytestmark = pytest.mark.slow

LISTED = "import pytest\ndef test_passes(): pass\ndef test_listed(): pytest.skip('no pdflatex')\n"
UNLISTED = {
    "test_call.py": "import pytest\ndef test_it(): pytest.skip('too late')\n",
    "test_mark.py": "import pytest\n@pytest.mark.skipif(True, reason='no chromium')\ndef test_it(): pass\n",
    "test_module.py": "import pytest\npytest.importorskip('no_such_library')\n",
    "test_xfail.py": "import pytest\n@pytest.mark.xfail\ndef test_it(): raise ValueError\n",
}


def run_pytest(folder: Path, files: dict[str, str], *options: str, strict: str = "1") -> tuple[int, str]:
    for name, text in {"test_listed.py": LISTED, **files}.items():
        (folder / name).write_text(text)
    variables = {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "tests.skips", "-p", "xdist.plugin", *options]
    environment = os.environ | variables | {"REFINERY_STRICT_SKIPS": strict}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    return done.returncode, done.stdout


@pytest.mark.parametrize("processes", ["0", "2"])
def test_an_unlisted_skip_fails_the_run_and_is_named_once(tmp_path: Path, processes: str) -> None:
    code, output = run_pytest(tmp_path, UNLISTED, "--numprocesses", processes)
    named = [line.split()[1].partition("::")[0] for line in output.splitlines() if line.startswith("FAILED")]
    assert code == 1 and sorted(named) == sorted(UNLISTED) and "too late" in output


def test_a_listed_skip_passes_with_its_reason(tmp_path: Path) -> None:
    code, output = run_pytest(tmp_path, {})
    assert code == 0 and f"1 skipped: no pdflatex ({ALLOWED['no pdflatex']})" in output


def test_any_skip_passes_outside_ci(tmp_path: Path) -> None:
    assert run_pytest(tmp_path, UNLISTED, strict="")[0] == 0


def test_missing_data_is_listed_only_without_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("REFINERY_DATA", raising=False)
    with pytest.raises(pytest.skip.Exception, match=NO_DATA):
        find_public_file("gsm8k/test.jsonl")
    monkeypatch.setenv("REFINERY_DATA", str(tmp_path))
    with pytest.raises(pytest.skip.Exception) as skipped:
        find_public_file("gsm8k/test.jsonl")
    assert not skipped.value.msg.startswith(tuple(ALLOWED))
