"""How many rows are held out, where the spec does not say."""

from typing import Any

from refinery.data.settings import SplitSpec
from refinery.spec.auto.survey import Survey

VALIDATION_SHARE, MAX_VALIDATION = 0.1, 200
TEST_SHARE, MAX_TEST = 0.15, 500
"""They stop growing where more rows would only cost time."""


def choose_split(rows: Survey, *, has_test: bool) -> dict[str, Any]:
    items = rows.scan.answers if rows.has_turns else rows.count
    shares = {"validation": min(VALIDATION_SHARE, MAX_VALIDATION / items)}
    if has_test:
        shares["test"] = min(TEST_SHARE, MAX_TEST / items)
    shares = {name: float(f"{share:.2g}") for name, share in shares.items()}
    given = rows.source.split
    if given.by:
        return shares
    counts = rows.count_splits(SplitSpec.model_validate({**shares, "by_prompt": True, "seed": given.seed}))
    is_each_filled = all(counts[name] for name in ("train", *shares))
    return {**shares, "by_prompt": is_each_filled or not rows.repeats_prompts}
