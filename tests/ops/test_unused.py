"""A parameter that was written and does nothing under the others is refused by every op, in one line."""

from typing import Any

import pytest

from refinery.spec.catalog import OPS, module

UNUSED = [
    (
        "fuse",
        {"rule": "template", "text": "x", "judges": ["likelihood"], "check": "exact"},
        "judges and check have no eff",
    ),
    (
        "fuse",
        {"rule": "template", "text": "x", "min_score": 0.3},
        "min_score has no effect without rule: rounds or pick",
    ),
    (
        "fuse",
        {"rule": "concatenate", "of": "x", "judge_model": "a"},
        "judge_model has no effect without rule: rounds, or pick and",
    ),
    ("fuse", {"rule": "pick", "rounds": 2, "banned": []}, "rounds and banned have no effect without rule: rounds"),
    (
        "fuse",
        {"rule": "pick", "judges": ["likelihood"]},
        "judges has no effect without rule: rounds, or pick and by: judge",
    ),
    ("fuse", {"rule": "pick", "of": "x"}, "of has no effect"),
    ("fuse", {"rule": "pick", "encoder": "a/b"}, "encoder has no effect without rule: pick and by: similarity"),
    ("check_answer", {"kind": "json_schema", "json_schema": {}, "of": "x"}, "of has no effect with kind: json_schema"),
    ("select", {"by": "length", "against": "x"}, "against has no effect on by: length without prefer: nearest"),
    ("judge", {"fallback": "drop"}, "fallback has no effect without min_score"),
    ("length_filter", {"min": 3, "against": "x"}, "against has no effect without min_ratio or max_ratio"),
    ("lexical_filter", {"max_repetition": 0.5, "against": "x"}, "against has no effect without min_rouge_l"),
    (
        "lexical_filter",
        {"required": ["x"], "refusals": False, "unless_given": False},
        "unless_given has no effect where nothing is banned",
    ),
    ("deduplicate", {"min_cosine": None, "encoder": "a/b"}, "encoder has no effect without min_cosine"),
    ("deduplicate", {"against_of": "x"}, "against_of has no effect without against"),
    ("export", {"to": "x", "license": "mit"}, "license has no effect without format: hf"),
    ("export", {"to": "x", "format": "hf", "private": False}, "private has no effect without push_to_hub"),
    ("mix", {"short": "take_all"}, "short has no effect without share"),
    ("mix", {"share": 0.2, "replacement": True, "short": "take_all"}, "short has no effect with replacement"),
    ("sample", {"n": 3, "groups": "equal"}, "groups has no effect without by"),
    ("self_first", {"min_score": 0.3}, "min_score has no effect without judge"),
    ("self_first", {"judge": {"model": "a"}, "check": "number"}, "check has no effect beside judge"),
    ("self_first", {"guided_prompt": "x"}, "guided_prompt has no effect without guided among the stages"),
    ("self_first", {"stages": ["self"], "banned": []}, "banned has no effect without guided or paraphrase"),
    ("synthesize", {"n": 3, "clusters": 2, "pool": 3}, "pool and clusters have no effect without kind: rehearsal"),
]


@pytest.mark.parametrize(("op", "params", "message"), UNUSED, ids=str)
def test_what_does_nothing_is_refused(op: str, params: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        module(OPS, op).Params(**params)


def test_what_is_written_as_it_is_by_itself_may_stand() -> None:
    """As in a spec with every default filled in."""
    params = module(OPS, "fuse").Params
    assert params(**params(rule="template", text="x").model_dump()).text == "x"
