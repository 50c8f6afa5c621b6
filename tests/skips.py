"""With REFINERY_STRICT_SKIPS=1, which .ci/run sets, a skip that is not listed here fails the run."""

import os
import platform
from collections import Counter

import pytest

NO_DATA = "REFINERY_DATA is not set"
ALLOWED = {
    NO_DATA: "there is no copy of the public data; with one, every missing file fails",
    "make test-zero runs it": "DeepSpeed is installed apart, and .ci/run calls that target too",
    "make test-trackers runs it": "so are the run trackers",
    "needs vllm": "vLLM needs an environment of its own; the weekly workflow runs `make test-vllm`",
    "no right to mount": "a container may forbid it",
    "no sandbox can be made here": "a kernel may forbid user namespaces",
    "needs root": "hosted runners are not root",
    "no Python that everybody may run": "Python may be installed in root's home",
    "needs an x86 CPU": "oneDNN's kernels exist only there",
    "needs a CPU with bfloat16": "many have none",
    "only glibc's heap is trimmed": "other C libraries have no such call",
    "no pdflatex": "TeX is too large to install for one test",
}
"""Maps the start of a skip's reason to why CI may pass without the test."""
if platform.machine() != "x86_64":
    ALLOWED |= {
        f"{program} is not installed": "conda-forge may have no build for this CPU"
        for program in ("MinIO", "llama.cpp", "Ollama")
    }


class SkipCheck:
    """A plug-in for the main process, to which xdist sends the reports of its workers."""

    def __init__(self) -> None:
        self.allowed: dict[str, str] = {}
        self.unlisted: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if not report.skipped:
            return
        reason = getattr(report, "wasxfail", None)
        reason = report.longrepr[2].removeprefix("Skipped: ") if reason is None else f"xfail {reason}"
        if listed := next(filter(reason.startswith, ALLOWED), None):
            self.allowed[report.nodeid] = listed
        else:
            self.unlisted[report.nodeid] = reason

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.unlisted and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for listed, count in Counter(self.allowed.values()).items():
            terminalreporter.line(f"{count} skipped: {listed} ({ALLOWED[listed]})")
        for name, reason in self.unlisted.items():
            terminalreporter.line(f"FAILED {name} - skipped, and tests/skips.py does not list: {reason}", red=True)


def pytest_configure(config: pytest.Config) -> None:
    if os.environ.get("REFINERY_STRICT_SKIPS") == "1" and not hasattr(config, "workerinput"):
        config.pluginmanager.register(SkipCheck())
