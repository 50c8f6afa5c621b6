"""Digests that must never move: steps that people have run stand only while these do.

If a change of wording or of a default is meant, raise the op's VERSION and pin the new digests.
"""

from types import SimpleNamespace

import pytest

from refinery.spec import catalog
from refinery.spec.spec import Spec, fingerprints

MODELS = {name: {"model": name} for name in ("self", "other", "judge")}


def fingerprint(op, **params):
    """Of one step, its models going by their names."""
    params = catalog.module(catalog.OPS, op).Params(**params)
    graph = {"s": {"op": op, "from": "source", "params": params}}
    spec = Spec.model_validate({"name": "s", "source": {"lab": "clinic"}, "models": MODELS, "graph": graph})
    return fingerprints(spec, lambda model: model.model, "src")["s"]


WRITTEN = {"model": "other", "samples": 4, "prompt": "{{ question }} {{ answer }}", "system": "s", "banned": ("a",),
           "temperature": 0, "max_tokens": 96}  # fmt: skip
JUDGED = {"rounds": 5, "judges": ["likelihood", {"model": "judge"}], "judge_model": "other", "stop_at": 0.9,
          "min_score": 0.4, "check": "number", "of": "{{ key }}"}  # fmt: skip


@pytest.mark.parametrize(
    ("op", "params", "pinned"),
    [
        ("rewrite", {}, "a0cf60806b941f01a37d50d2447ecce7"),
        ("rewrite", WRITTEN, "eb5a6d6483788defd0546cc2add2a1e0"),
        ("fuse", {}, "e0d7fba9466dec92e7129123f661b7e4"),
        ("fuse", JUDGED, "9d814e1d933b7377185dbd2c1aacad7c"),
    ],
)
def test_steps_without_presets_and_rules_keep_their_digests(op, params, pinned):
    assert fingerprint(op, **params) == pinned


@pytest.mark.parametrize(
    ("op", "params", "pinned"),
    [
        ("rewrite", {"preset": "raft"}, "a0cf60806b941f01a37d50d2447ecce7"),
        ("rewrite", {"preset": "sdft2024_using"}, "c0fa99dc644c74ce71d7776652638a9e"),
        ("rewrite", {"preset": "sdft2024_refer"}, "96fd57dfb349ecc70e7b5ab2701191d8"),
        ("rewrite", {"preset": "sdft2024_gsm8k"}, "33b66d53e8998c368a3696cf6194371c"),
        ("rewrite", {"preset": "agent"}, "1661008f98a34ef9294df76286922e0a"),
        ("rewrite", {"preset": "paraphrase"}, "a946993ddd6ba3aedaa43eb8efe79f88"),
        ("fuse", {"rule": "rounds"}, "e0d7fba9466dec92e7129123f661b7e4"),
        ("fuse", {"rule": "concatenate", "of": "{{ answer }}"}, "05f0795904010e0b501b1e77392afb52"),
        ("fuse", {"rule": "pick"}, "3e0a8f8abf07cba754548843a0573fb6"),
        ("generate", {}, "72146d4cc233562718c9e51d4d8bf6f5"),
        ("judge", {}, "f0c1a1025b07272507768df488a94b48"),
        ("demonstrate", {}, "522703e0a014e3513bdf5ef69f67115b"),
        ("demonstrate", {"show_answer": True}, "7d8d01c8b1e68e24274fb662694f51da"),
        ("self_first", {}, "adb02dea9da151356f9a04a25ebf1044"),
        ("self_first", {"preset": "mind_the_gap"}, "e3eb539465b9e351860a0acbfc8e5583"),
        ("self_first", {"preset": "selective_self_rehearsal"}, "204a8958125abe51f391f744e4bbe877"),
    ],
    ids=str,
)
def test_what_presets_and_defaults_stand_for(op, params, pinned):
    assert fingerprint(op, **params) == pinned


def test_a_preset_is_what_it_fills_in():
    """The name alone would hide a change of wording."""
    assert fingerprint("rewrite", preset="agent") != fingerprint("rewrite", preset="agent", temperature=0.7)
    assert fingerprint("rewrite", preset="agent", prompt="{{ question }}") != fingerprint("rewrite", preset="agent")


def test_a_step_counts_how_its_check_reads_as_part_of_its_version():
    """Where a rule reads otherwise than it did, its steps run again, and no others."""
    for op, key in (("fuse", "check"), ("check_answer", "kind")):
        own = catalog.module(catalog.OPS, op).VERSION
        found = {rule: catalog.version(op, SimpleNamespace(**{key: rule})) - own for rule in ("last_word", "number")}
        assert found == {"last_word": 0, "number": 2}
    assert catalog.version("mix", SimpleNamespace(kind="number")) == 1
