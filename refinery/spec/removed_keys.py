"""Keys and report sections that the specs of earlier releases may still have."""

REMOVED_KEYS = frozenset(
    [
        *"alignment_bound around_code checks_working fit_n judge_reads max_words short_references".split(),
        *"paraphrases word_encoder".split(),
        # the copies under `trial`
        *"check_answer faithfulness_filter grounding_filter lexical_filter semantic_filter".split(),
    ]
)
"""A spec with any of them is told in one line to remove them all. The spec of a stored run is read without them."""

REMOVED_SECTIONS = frozenset(["forecasts"])
"""Names under `report.sections`, which are treated like REMOVED_KEYS."""
