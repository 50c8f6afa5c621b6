"""Per-item values for lm-eval's perplexities and bits per byte, which are no means over items.

With item i's negative log-likelihood l_i and length w_i, the loss is r = sum(l) / sum(w), and the metric is f(r). The
item gets f(r) + f'(r) (l_i - r w_i) / mean(w). These values have the metric as their mean, and their variance is its
delta-method variance, so they can be paired like any other scores. One of them alone is not its item's perplexity.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from evals.compare.metrics import PERPLEXITIES

BITS = "bits_per_byte"


def linearise_perplexities(samples: Sequence[dict[str, Any]], reported: Mapping[str, Any]) -> None:
    """Replace the samples' log-likelihoods in place, if they give the figure that lm-eval `reported` for the task."""
    for metric in (*PERPLEXITIES, BITS):
        rows, figure = [row for row in samples if metric in row], reported.get(f"{metric},none")
        if not rows or not isinstance(figure, (int, float)):
            continue
        pairs = np.array([row[metric] if isinstance(row[metric], list) else (row[metric], 1) for row in rows], float)
        losses, lengths = -pairs[:, 0], pairs[:, 1]
        with np.errstate(all="ignore"):
            rate = losses.sum() / lengths.sum()
            value, slope = (rate / math.log(2), 1 / math.log(2)) if metric == BITS else (np.exp(rate), np.exp(rate))
        if math.isfinite(value) and math.isclose(value, figure, rel_tol=1e-6):
            for row, pull in zip(rows, slope * (losses - rate * lengths) / lengths.mean(), strict=True):
                row[metric] = float(figure + pull)
