"""lm-eval's results as people have them: without samples, with perplexities, with filters, under any name."""

import json
import math

import numpy as np
import pytest
from lm_eval.api.metrics import bits_per_byte, perplexity, weighted_perplexity
from statsmodels.stats.proportion import confint_proportions_2indep

from evals.foreign.store import read, write
from refinery.errors import UserError
from refinery.pipeline.compare import asked, compared
from refinery.pipeline.gates import gates_of, judge
from refinery.store.store import Store


def results(cells, rows=(), tasks=("quiz",), **more):
    metric, _, filtered_by = next(iter(cells)).partition(",")
    config = {"metric_list": [{"metric": metric}], "filter_list": [{"name": filtered_by}]}
    parts = {"results": cells, "configs": config, "versions": 1, "n-samples": {"effective": 200}}
    return {key: dict.fromkeys(tasks, part) for key, part in parts.items()} | more, rows


def share(value, **more):
    return results({"acc,none": value, "acc_stderr,none": math.sqrt(value * (1 - value) / 200)}, **more)


@pytest.fixture
def compare(tmp_path):
    def run(*sides, kinds=None, accept=()):
        store, names = Store(tmp_path / "scores.duckdb"), ("base", "my model:8b")
        for number, (name, (summary, rows)) in enumerate(zip(names, sides, strict=True)):
            (folder := tmp_path / str(number)).mkdir()
            (folder / "results_1.json").write_text(json.dumps(summary))
            texts = {"target": "", "resps": [[""]], "filtered_resps": [""]}
            lines = [
                {"doc_id": n, "doc": {"n": n}, "arguments": [[f"q{n}"]], **texts, **row} for n, row in enumerate(rows)
            ]
            if lines:
                (folder / "samples_quiz_1.jsonl").write_text("\n".join(map(json.dumps, lines)))
            write(store, read(folder), name)
        wanted = asked([str(store.path), *names])
        wanted.kinds = kinds or {}
        return compared(wanted, accept)[0]

    return run


def test_means_alone_get_an_unpaired_interval_a_verdict_and_gates(compare):
    found = compare(share(0.7), share(0.2), kinds={"quiz": "general"})
    change = found.find("quiz").difference
    assert (change.low, change.high) == pytest.approx(confint_proportions_2indep(40, 200, 140, 200, method="wald"))
    assert "It lost quiz (70% to 20%). Compared unpaired: quiz." in found.verdict()
    assert [gate.failed for gate in judge(gates_of(["lost", "general_mean < -2pp"], []), [found])[0]] == [True, True]


def test_means_of_other_settings_are_still_refused(compare):
    with pytest.raises(UserError, match="shots 5 instead of 0"):
        compare(*(share(0.5, **{"n-shot": {"quiz": shots}}) for shots in (0, 5)))


def test_a_group_without_a_score_pools_its_tasks(compare):
    group = {"tasks": ("a", "b"), "group_subtasks": {"both": ["a", "b"]}}
    line = compare(share(0.5, **group), share(0.5, **group)).find("both")
    assert (line.n, line.difference.se) == (400, pytest.approx(math.sqrt(2 * 0.25 / 400)))


@pytest.mark.parametrize(
    ("metric", "aggregate"),
    [("word_perplexity", weighted_perplexity), ("bits_per_byte", bits_per_byte), ("perplexity", perplexity)],
)
def test_perplexities_are_paired_with_the_error_of_a_bootstrap(compare, metric, aggregate):
    rng = np.random.default_rng(0)
    lengths, losses = rng.integers(20, 400, 200), rng.normal(2, 0.4, 200)
    sides = [losses, losses + rng.normal(0.05, 0.05, 200)]
    sides = [-side if metric == "perplexity" else np.stack([-side * lengths, lengths], 1) for side in sides]
    found = compare(*(results({f"{metric},none": aggregate(s)}, [{metric: x} for x in s.tolist()]) for s in sides))
    drawn = [aggregate(sides[1][some]) - aggregate(sides[0][some]) for some in rng.integers(0, 200, (400, 200))]
    (line,) = found.lines
    assert line.paired and (line.first, line.second) == pytest.approx(tuple(map(aggregate, sides)))
    assert line.difference.se == pytest.approx(np.std(drawn), rel=0.15)
    assert "worse on quiz" in found.verdict() and "points" not in str(found)


def test_a_perplexity_without_an_error_is_shown_and_not_judged(compare):
    found = compare(*(results({"word_perplexity,none": x, "word_perplexity_stderr,none": "N/A"}) for x in (9, 90)))
    assert "9.00 to 90.0" in found.verdict() and "significant" not in found.verdict() and "(no interval)" in str(found)
    with pytest.raises(UserError, match="no share"):
        judge(gates_of(["quiz > 2pp"], []), [found])


@pytest.mark.parametrize("has_samples", [True, False])
@pytest.mark.parametrize(("flexible", "names"), [(0.7, ["quiz", "quiz/flexible"]), (0.1, ["quiz"])])
def test_a_second_filter_is_shown_where_it_disagrees(compare, has_samples, flexible, names):
    def side(**shares):
        rows = [{"filter": name, "exact_match": float(n < 200 * x)} for name, x in shares.items() for n in range(200)]
        return results({f"exact_match,{name}": x for name, x in shares.items()}, rows if has_samples else ())

    found = compare(side(strict=0.7, flexible=0.7), side(strict=0.1, flexible=flexible))
    assert [line.name for line in found.lines] == names and ("disagree" in found.verdict()) == (len(names) == 2)


def test_files_whose_first_filters_differ_are_compared_on_one_that_both_have(compare):
    sides = results({"acc,strict": 0.1, "acc,flexible": 0.7}), results({"acc,flexible": 0.6})
    (line,) = compare(*sides, accept=["task_config", "task", "shots", "chat_template"]).lines
    assert (line.metric, line.first, line.second) == ("acc,flexible", 0.7, 0.6)
