"""Replace what lm-eval's task modules would download on import, so that nothing is downloaded.

The HumanEval and MBPP modules load the hub's `code_eval` metric, which runs programs in a bare subprocess; they get one
that uses evals/sandbox. The IFEval module downloads nltk's punkt_tab; its rules use punkt_tab if it is installed
(`sentences`), and otherwise IFEval's own splitter.
"""

import contextlib
import copy
import io
import sys
import types
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from typing import Any, Literal

from refinery.errors import UserError

_DATASETS: ContextVar[dict[str, Any] | None] = ContextVar("datasets", default=None)


@contextlib.contextmanager
def keeping_datasets() -> Iterator[None]:
    """Within the block each benchmark's data are loaded once. mmlu alone makes 57 calls of several requests each, and
    the hub limits their rate."""
    token = _DATASETS.set({})
    try:
        yield
    finally:
        _DATASETS.reset(token)


@contextlib.contextmanager
def _loading_once() -> Iterator[None]:
    import datasets

    load, kept = datasets.load_dataset, _DATASETS.get()

    def load_once(*args: Any, **options: Any) -> Any:
        assert kept is not None
        if (key := repr([args, sorted(options.items())])) not in kept:
            kept[key] = load(*args, **options)
        return copy.copy(kept[key])  # a task may replace a split

    datasets.load_dataset = load if kept is None else load_once
    try:
        yield
    finally:
        datasets.load_dataset = load


@contextlib.contextmanager
def nothing_fetched(run_code: bool | Literal["unsandboxed"]) -> Iterator[None]:
    """Block these downloads and hide progress bars while tasks are loaded and run."""
    import evaluate
    from datasets.utils import are_progress_bars_disabled, disable_progress_bars, enable_progress_bars

    load, before = evaluate.load, CodeEval.run_code
    CodeEval.run_code = run_code
    evaluate.load = lambda path, *args, **options: CodeEval() if path == "code_eval" else load(path, *args, **options)
    shown = not are_progress_bars_disabled()
    disable_progress_bars()
    with _no_downloads(), _loading_once():
        try:
            yield
        finally:
            evaluate.load, CodeEval.run_code = load, before
            if shown:
                enable_progress_bars()


class CodeEval:
    """The interface of the hub's `code_eval`; the modules that load it keep it for as long as the process lives."""

    run_code: bool | Literal["unsandboxed"] = False
    LOADING = ("def add(a,b): return a*b", "assert add(2, 3)==5")
    """What the task modules run as they are imported, to see whether code may run."""

    def compute(
        self, references: Sequence[str], predictions: Sequence[Sequence[str]], k: Sequence[int] = (1, 10, 100), **_: Any
    ) -> tuple[dict[str, float], dict[str, Any]]:
        """({"pass@1": ...}, {}): a program passes if it and its test finish in three seconds without raising."""
        from evals import sandbox
        from evals.benchmarks._scoring import pass_at_k

        jobs = [(program, test) for test, each in zip(references, predictions, strict=True) for program in each]
        if jobs == [self.LOADING]:
            return {}, {}
        if not self.run_code:
            raise UserError("this benchmark runs code that the model writes: evaluate.run_code: true lets it")
        verdicts = iter(sandbox.run_all(jobs, isolated=self.run_code != "unsandboxed"))
        right = [[next(verdicts).passed for _ in each] for each in predictions]
        shares = {
            f"pass@{each}": sum(pass_at_k(len(some), sum(some), each) for some in right) / len(right)
            for each in k
            if all(len(some) >= each for some in right)
        }
        return shares, {}


@contextlib.contextmanager
def _no_downloads() -> Iterator[None]:
    try:
        import nltk
    except ImportError:
        yield
        return
    download, nltk.download = nltk.download, lambda *_, **__: False
    try:
        yield
    finally:
        nltk.download = download


@contextlib.contextmanager
def loading() -> Iterator[None]:
    """Wrap the import of task modules: suppress their output, then patch IFEval's rules."""
    with contextlib.redirect_stdout(io.StringIO()):
        yield
    if rules := sys.modules.get("lm_eval.tasks.ifeval.instructions_util"):
        settle(rules)


def settle(rules: Any) -> None:
    """Patch IFEval's rules to need no downloads and to be deterministic: its language detector is randomized."""
    import langdetect

    langdetect.DetectorFactory.seed = 0
    if sentences() == "rule" and not hasattr(rules, "settled"):
        from nltk import NLTKWordTokenizer

        words = NLTKWordTokenizer().tokenize
        rules.nltk = types.SimpleNamespace(**{**vars(rules.nltk), "word_tokenize": words})
        rules.count_sentences = lambda text: len(rules.split_into_sentences(text))
        rules.settled = True


def sentences() -> str:
    """How sentences are counted here: "punkt", or "rule" where punkt_tab is not installed."""
    try:
        import nltk

        nltk.data.find("tokenizers/punkt_tab")
    except ImportError, LookupError:
        return "rule"
    return "punkt"
