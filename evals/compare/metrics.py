"""Which of a benchmark's metrics two models are compared on, and in which unit."""

from evals.compare.gates import unit_of
from evals.compare.items import COSINE, Scores

PERPLEXITIES = ("perplexity", "word_perplexity", "byte_perplexity")
UNITS = {COSINE: "cosine", "bits_per_byte": "bits", **dict.fromkeys(PERPLEXITIES, "perplexity")}


def find_unit(benchmark: str, metric: str) -> str:
    return UNITS.get(_strip_filter(metric)) or unit_of(benchmark)


def choose_metrics(primary: Scores, all_scores: Scores) -> Scores:
    """Return `primary`, but where imported runs share no primary metric of a benchmark, the first that all have."""
    chosen = {run: dict(by_benchmark) for run, by_benchmark in primary.items()}
    for benchmark in {name for by_benchmark in primary.values() for name in by_benchmark}:
        is_imported = any(s.settings.get("imported") for each in primary.values() for s in each.get(benchmark, ()))
        if is_imported and not _list_shared(benchmark, primary) and (shared := _list_shared(benchmark, all_scores)):
            for run, scores in _select_metric(benchmark, shared[0], all_scores).items():
                chosen[run].update(scores)
    return chosen


def list_other_metrics(benchmark: str, metric: str, all_scores: Scores) -> dict[str, Scores]:
    """Map to their scores the metrics that may tell another story: its other filters, and beside a perplexity `acc`."""
    wanted = "acc" if metric in PERPLEXITIES else _strip_filter(metric)
    others = [name for name in _list_shared(benchmark, all_scores) if name != metric and _strip_filter(name) == wanted]
    return {name: _select_metric(benchmark, name, all_scores) for name in others}


def _list_shared(benchmark: str, scores: Scores) -> list[str]:
    metrics = [[score.metric for score in each.get(benchmark, ())] for each in scores.values()]
    return [name for name in dict.fromkeys(metrics[0]) if all(name in own for own in metrics)]


def _select_metric(benchmark: str, metric: str, scores: Scores) -> Scores:
    return {run: {benchmark: [s for s in each[benchmark] if s.metric == metric]} for run, each in scores.items()}


def _strip_filter(metric: str) -> str:
    return metric.partition(",")[0]
