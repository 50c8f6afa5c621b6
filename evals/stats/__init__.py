"""Pure statistics for comparing models: arrays in, numbers out, no I/O.

The question is always whether a difference would recur with other seeds and other items. One comparison is an array of
paired differences, one row per training seed, one column per test item, and both are samples. `crossed` resamples both
and accounts for the small number of seeds. Resampling only seeds gives about 60% coverage at a nominal 95%, so it is
not offered. The coverage of `crossed` is measured in tests/bench/results/coverage.md.

    means      one estimate: t, items in clusters; scores centred on chance
    crossing   a difference over seeds and items
    ratios     Fieller
    paired     two models on the same items: lost and gained, McNemar, sign flips, effect sizes
    deciding   Holm, non-inferiority, smallest detectable difference
    calibration  whether confidence matches accuracy: ECE, Brier
    sequences  tasks learnt one after the other
"""

# ruff: noqa: F401
from evals.stats.calibration import brier, ece, softmax
from evals.stats.crossing import DRAWS, Block, Moments, crossed, moments
from evals.stats.deciding import detectable, detectable_by, holm, noninferiority
from evals.stats.means import Mean, Ratio, Spread, by_cluster, centred, t_mean, too_few
from evals.stats.paired import Changes, changes, cohens_d, cohens_h, mcnemar, odds_ratio, sign_flip
from evals.stats.ratios import crossed_ratio, fieller
from evals.stats.sequences import Continual, continual, normalised
from refinery.diagnostics import wilson
