"""Curves of the task against general skill: their points, each of which is a piece of tests/bench/forgetting.py."""

from itertools import product
from statistics import fmean

from refinery.recipe.aims.comparing import RATE_MULTIPLES
from tests.bench.forgetting_scores import load_runs

WITHIN = 0.06
"""Validation scores that are this close count as equal: about one row in twenty."""


TITLES = {
    "rate_multiple": "{:g} × the rate",
    "stop_after": "{:.1%} of the budget",
    "coefficient": "{:.0%} of the update",
}


def name_points(method, **grid):
    """Return each setting of the grid by its name, such as sft_30_15 for 30% of the rate and 15% of the budget."""
    points = {}
    for values in product(*grid.values()):
        name = "_".join([method, *(f"{100 * value:.0f}" for value in values)])
        points[name] = {"method": method, **dict(zip(grid, values, strict=True))}
    return points


POINTS = {
    "topics": {
        **name_points("sft", rate_multiple=RATE_MULTIPLES, stop_after=[0.05, 0.15, 1]),
        **name_points("wise_ft", coefficient=[0.25, 0.5, 0.75]),
        **name_points("anchored", stop_after=[0.025, 0.05, 0.1]),
    },
    "music": {
        **name_points("sft", rate_multiple=RATE_MULTIPLES[1:], stop_after=[0.5, 1]),
        **name_points("wise_ft", coefficient=[0.5, 0.75]),
        **name_points("anchored", rate_multiple=[0.3]),
    },
    "new_facts": {
        **name_points("sft", stop_after=[0.05, 0.1, 0.2, 1]),
        **name_points("sdft", stop_after=[0.1, 0.25]),  # the domain "cities" has the whole budget
    },
}


def describe_point(keys):
    """Return its setting in words. A run that is not stopped has the default end."""
    changed = [TITLES[key].format(value) for key, value in keys.items() if key in TITLES and value != 1]
    return ", ".join(changed).replace(".0%", "%") or "default"


def choose_point(domain):
    """Return plain SFT's least drifted point among those with the best score on the held-out paraphrases."""
    runs = load_runs(domain, [name for name, keys in POINTS[domain].items() if keys["method"] == "sft"])
    scores = {run["method"]: fmean(map(int, run["scores"]["reworded"]["right"])) for run in runs}
    best = [run for run in runs if scores[run["method"]] >= max(scores.values()) - WITHIN]
    return min(best, key=lambda run: run["drift"])["method"]
