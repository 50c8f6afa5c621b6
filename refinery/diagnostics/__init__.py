"""Measure how a step changed the answers, by comparing one side ("raw") with the other ("refined") row by row.

A family of measures is one file here. It defines `VERSION`, the tools it NEEDS, the optional tools it USES, the
LIBRARIES it uses from the extra `diagnose`, `MEANINGS` (measure name -> label, how to read it) and `measure(pairs,
<tools>) -> rows`. A row is a dict of family, name, value, n, low, high (a 95% interval, or None) and detail
(histograms, p values, notes). To add a family, add a file.

Tools: encoder (sentence vectors), tokenizer, own (the base model's unaided answers), likelihoods (of both sides under
the base model), reference (how answers are compared), gates (what filters decided), labels (who preferred what),
verdicts (what steps found of the delivered texts), entailment (a cross-encoder), sample (which rows of a random sample
a person found wrong).
"""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import Row, missing_extra, share_row
from refinery.diagnostics._numbers import wilson as wilson
from refinery.diagnostics._pairs import RAW, Pairs, read_pairs
from refinery.diagnostics._progress import listening as listening
from refinery.diagnostics._progress import tell as tell
from refinery.errors import UserError
from refinery.spec.catalog import module, names
from refinery.store.store import Store

PACKAGE = "refinery.diagnostics"
REFINED_ONLY = "@refined"
"""Suffix of a measure's name over the rows that did not fall back to their reference answer."""

TITLES = {
    "faithfulness": "Faithfulness",
    "embedding": "Meaning",
    "ngram": "Wording",
    "diversity": "Variety",
    "length": "Length",
    "style": "Style",
    "separability": "Told apart by a classifier",
    "likelihood": "Likelihood under the base model",
    "quality": "Right or wrong",
    "preference": "Preference",
}
"""Each family's title, in display order."""

GLANCED = 5000
"""Pairs whose words are counted for the first screen."""

AFTER_REFINE = ("embedding", "length", "ngram")
"""The families that a run computes automatically for every step; `refinery diagnose` computes all."""


def run(
    store: Store,
    fingerprint: str,
    *,
    against: str = RAW,
    families: Sequence[str] = AFTER_REFINE,
    pairs: Pairs | None = None,
    **tools: Any,
) -> list[Row]:
    """Measure the step stored under `fingerprint`, store the results and return all of the step's diagnostics.

    The raw side is each row's reference answer, or the response of the step `against` (a fingerprint) for rows that
    both steps have. Pass `pairs` if they are already loaded.

    Each measure is computed twice: over the step's train rows that were not dropped (detail "subset": "all"), and over
    those that also did not fall back to the reference answer ("subset": "refined", name ending in REFINED_ONLY), since
    rows that fell back are equal by construction and hide what rewriting did. A value is None if no row is left to
    measure. A family is skipped if a tool it needs is missing. Results already stored for the same rows, family version
    and tools are reused. Raises UserError if a step is not in the store.
    """
    for wanted in (fingerprint, *([against] if against != RAW else [])):
        if store.step(wanted) is None:
            raise UserError(f"the store {store.path} holds no step {wanted}")
    pairs = pairs or read_pairs(store, fingerprint, against)
    stored = {row["family"]: row["detail"].get("by") for row in store.diagnostics(fingerprint, against)}
    given = {name: tool for name, tool in tools.items() if tool is not None}
    for name in families:
        tell(f"the measures of {name}")
        family = module(PACKAGE, name)
        if not all(key in given for key in family.NEEDS):
            continue
        own = {key: given[key] for key in (*family.NEEDS, *family.USES) if key in given}
        by = {"version": family.VERSION, "rows": pairs.digest, **_identities(own)}
        by |= {"libraries": [each for each in family.LIBRARIES if not missing_extra(each)]} if family.LIBRARIES else {}
        if "reference" in family.USES:  # what was measured under a rule goes with the rule
            by.setdefault("reference", None)
        if not _stands(stored.get(name), by):
            store.add_diagnostics(fingerprint, _both_subsets(family.measure, pairs, own, by), against)
    return store.diagnostics(fingerprint, against)


def glance(pairs: Pairs) -> list[Row]:
    """Return a few measures of length and wording, as their families define them, within a second."""
    from refinery.diagnostics import length, ngram

    refined = pairs.refined_only()
    same = np.array([pair.raw == pair.refined for pair in pairs], dtype=bool)
    rows = [share_row("ngram", "identical", same), length.measure_word_ratio(refined.sample(GLANCED))]
    return [*rows, ngram.measure_rouge(refined.sample(GLANCED // 10))]


def all_families() -> list[str]:
    return names(PACKAGE)


def missing_libraries() -> list[str]:
    """Return a message for each library that measures need and that is not installed."""
    needed = {library for name in names(PACKAGE) for library in module(PACKAGE, name).LIBRARIES}
    return sorted(filter(None, map(missing_extra, needed)))


def meaning(family: str, name: str) -> tuple[str, str] | None:
    """Return (label, how to read it) for a headline measure; None for the others."""
    if family not in names(PACKAGE):
        return None
    known = module(PACKAGE, family).MEANINGS
    base = name.removesuffix(REFINED_ONLY)
    return known.get(base) or known.get(base.split(":")[0])


def describe_scale(row: Mapping[str, Any]) -> str:
    """Return what a measure without a natural scale can be held against; "" for another."""
    scales = {
        "halves": "two random halves of the references",
        "subjects": "halves on different subjects",
        "unrelated": "answers to different questions",
    }
    known = [f"{row['detail'][key]:.3f} for {words}" for key, words in scales.items() if key in row["detail"]]
    return f"Scale: {', '.join(known)}.".replace("-0.000", "0.000") if known else ""


def to_read(rows: Mapping[str, Mapping[str, Any]], family: str) -> tuple[list[str], list[str]]:
    """Return (the family's headline measures in MEANINGS order, the style measures omitted because neither side has the
    marker). `rows` is keyed by name."""
    order = {name: place for place, name in enumerate(module(PACKAGE, family).MEANINGS)}
    own = [name for name, row in rows.items() if row["family"] == family and not name.endswith(REFINED_ONLY)]
    known = sorted((n for n in own if meaning(family, n)), key=lambda name: (order[name.split(":")[0]], name))
    sides = {name: [f"{name.removesuffix('_change')}_{side}" for side in ("raw", "refined")] for name in known}
    absent = [name for name in known if family == "style" and not any(rows[side]["value"] for side in sides[name])]
    return [name for name in known if name not in absent], absent


def _both_subsets(measure: Any, pairs: Pairs, given: dict[str, Any], by: dict[str, Any]) -> list[Row]:
    everything = measure(pairs, **given)
    part = measure(pairs.refined_only(), **given) if pairs.fell_back else everything
    rows = []
    for subset, suffix, measured in (("all", "", everything), ("refined", REFINED_ONLY, part)):
        for row in measured:
            rows.append({**row, "name": row["name"] + suffix, "detail": {**row["detail"], "subset": subset, "by": by}})
    return rows


def _identities(given: dict[str, Any]) -> dict[str, str]:
    return {key: tool.identity if hasattr(tool, "identity") else str(tool.name_or_path) for key, tool in given.items()}


def _stands(stored: dict[str, Any] | None, by: dict[str, Any]) -> bool:
    """Whether the stored rows were made with everything that is given now."""
    return stored is not None and all(stored.get(key) == value for key, value in by.items())
