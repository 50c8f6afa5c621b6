"""Maps our methods to rows of the papers' tables, and computes the values that a comparison lacks: leniently graded
knowledge, answer length, and the base's scores with the article in its prompt."""

from collections.abc import Collection, Mapping, Sequence

from evals.compare.items import ANSWERS, clusters
from refinery.store.store import Row
from reports import numbers
from reports.data import ReportData, behind
from reports.papers.published import RAFT_1, RAFT_2, Published

# ---- matching methods to rows


def arm(data: ReportData, name: str) -> str | None:
    """Return the papers' name for our method, based on its recipe and data; None if they have no equivalent."""
    if data.spec.train is None or name not in data.spec.train.methods:
        return None
    described = data.spec.train.methods[name]
    steps = behind(data.spec, described.data or data.spec.train.data)
    ops = {data.spec.graph[step].op for step in steps} & {"rewrite", "fuse", "generate", "self_first", "demonstrate"}
    fused, rewritten = "fuse" in ops, "rewrite" in ops
    match described.method:
        case "sft":
            return "Fused + SFT" if fused else "SDFT-2024" if rewritten else "SFT"
        case "raft":
            conditioned = described.params.model_dump().get("teacher_prompt", "") is not None
            return "RAFT" if fused and conditioned and not getattr(described.params, "teacher_shuffle", False) else None
        case "reinvoke" | "sdft" | "dft" | "cpt" if not ops:
            own = {"reinvoke": "SFT + re-invoke", "sdft": "SDFT-2026", "dft": "DFT", "cpt": "CPT"}
            return own[described.method]
    return {"opd": "On-policy", "fapm": "FAPM"}.get(described.method)


def row_of(published: Published, ours: str) -> str:
    """Return this table's name for our arm; the two papers use "SDFT" for different methods."""
    if published is RAFT_2:
        return {"SFT": "Raw + SFT"}.get(ours, ours)
    return "SDFT" if ours == ("SDFT-2024" if published is RAFT_1 else "SDFT-2026") else ours


# ---- figures

ORACLE = "Oracle RAG"

Figures = dict[str, dict[str, str]]
"""Row of a paper's table to column to our figure."""


def figures(data: ReportData, names: Mapping[str, str], columns: Collection[str]) -> Figures:
    """Return the extra values by row and column, omitting unknown ones. `names` maps rows to our methods."""
    if data.base is None:
        return {}
    arms = {"Base": [data.base], **{row: data.checkpoints[name] for row, name in names.items()}}
    found: Figures = {"Base": {}, ORACLE: {}, **{row: {} for row in names}}
    for row, runs in arms.items():
        if "Tokens" in columns:
            found[row]["Tokens"] = _tokens(data, runs)
        if "Lenient" in columns:
            found[row]["Lenient"] = _mean(data, "knowledge_direct", "lenient", runs)
    if "Lenient" in columns:
        direct, indirect = (_of_oracle(data, f"knowledge_{kind}") for kind in ("direct", "indirect"))
        asked = {"Strict": ("strict", direct), "Lenient": ("lenient", direct), "OOD": ("strict", indirect)}
        for column, (metric, items) in asked.items():
            found[ORACLE][column] = _mean(data, "knowledge_oracle", metric, [data.base], items)
    known = {row: {column: text for column, text in cells.items() if text} for row, cells in found.items()}
    return {row: cells for row, cells in known.items() if cells}


def _mean(
    data: ReportData, benchmark: str, metric: str, runs: Sequence[Row], only: Collection[str] | None = None
) -> str:
    """Format the mean over seeds and items, restricted to the items in `only` if given."""
    import numpy as np

    from evals import stats

    sql = """SELECT checkpoint, item, value FROM samples WHERE benchmark = ? AND metric = ? AND fingerprint = ?
             AND list_contains(?::VARCHAR[], checkpoint) ORDER BY checkpoint, item"""
    own: dict[str, dict[str, float]] = {}
    asked = [benchmark, metric, data.evaluation(benchmark), [run["fingerprint"] for run in runs]]
    for sample in data.store.query(sql, asked):
        if only is None or sample["item"] in only:
            own.setdefault(sample["checkpoint"], {})[sample["item"]] = sample["value"]
    if len(own) < len(runs) or len({tuple(each) for each in own.values()}) != 1:
        return ""
    values = np.array([list(each.values()) for each in own.values()])
    groups = clusters(tuple(next(iter(own.values()))))
    return numbers.score_interval(stats.crossed([stats.Block(values, clusters=groups)]))


def _of_oracle(data: ReportData, benchmark: str) -> set[str]:
    """Return the items of `knowledge_oracle`, which has all questions, whose question is also in `benchmark`."""
    from evals.benchmarks.knowledge import after_article

    assert data.base is not None
    sql = "SELECT item, prompt FROM samples WHERE checkpoint = ? AND benchmark = ? AND fingerprint = ? AND prompt <> ''"
    oracle, own = (
        data.store.query(sql, [data.base["fingerprint"], name, data.evaluation(name)])
        for name in ("knowledge_oracle", benchmark)
    )
    return {row["item"] for row in oracle if any(each["prompt"].endswith(after_article(row["prompt"])) for each in own)}


def _tokens(data: ReportData, runs: Sequence[Row]) -> str:
    """Format the mean answer length over the domain benchmarks, weighted equally."""
    lengths: list[float] = []
    for benchmark in [panel.benchmark for panel in data.panels if panel.kind == "domain"]:
        scores = [score for run in runs for score in data.store.scores(run["fingerprint"], f"{ANSWERS}/{benchmark}")]
        like = data.evaluation(benchmark)
        own = [score.value for score in scores if score.metric == "tokens" and score.fingerprint == like]
        if len(own) < len(runs):
            return ""
        lengths += own
    return numbers.decimal(sum(lengths) / len(lengths)) if lengths else ""
