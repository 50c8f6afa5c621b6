"""Runs the tests of tests/gpu/on_cuda.py and tests/gpu/on_mps.py, each file in one process on the stand-in GPU."""

import pytest

from tests.gpu.launch import ROOT, run_on_stand_in


@pytest.mark.slow
@pytest.mark.timeout(3000)
@pytest.mark.parametrize(("kind", "marks"), [("cuda", "not long"), ("mps", "not long"), ("cuda", "long")])
def test_on_the_stand_in(kind: str, marks: str) -> None:
    arguments = ["-m", "pytest", f"tests/gpu/on_{kind}.py", "--tb=short", "-p", "no:cacheprovider", "--timeout=1500"]
    arguments += ["-m", marks]
    output = run_on_stand_in(*arguments, cwd=ROOT, kind=kind, PRETEND_BITSANDBYTES="1" if kind == "cuda" else "")
    assert " passed" in output and " skipped" not in output
