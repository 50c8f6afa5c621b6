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
        ("rewrite", {}, "9a4da0aae587712524d8794cec8ef4e5"),
        ("rewrite", WRITTEN, "eb5a6d6483788defd0546cc2add2a1e0"),
        ("fuse", {}, "6d52c478449eacde36118276d34f3686"),
        ("fuse", JUDGED, "bb4c9ceca911fd4b2a7a01769a2bf93f"),
    ],
)
def test_steps_without_presets_and_rules_keep_their_digests(op, params, pinned):
    assert fingerprint(op, **params) == pinned


@pytest.mark.parametrize(
    ("op", "params", "pinned"),
    [
        ("rewrite", {"preset": "raft"}, "9a4da0aae587712524d8794cec8ef4e5"),
        ("rewrite", {"preset": "sdft2024_using"}, "c0fa99dc644c74ce71d7776652638a9e"),
        ("rewrite", {"preset": "sdft2024_refer"}, "96fd57dfb349ecc70e7b5ab2701191d8"),
        ("rewrite", {"preset": "sdft2024_gsm8k"}, "33b66d53e8998c368a3696cf6194371c"),
        ("rewrite", {"preset": "agent"}, "c9f0c3ccb41dfbea90a243fbd2707b76"),
        ("rewrite", {"preset": "paraphrase"}, "d7167d421f62434152f66506b216b8b8"),
        ("fuse", {"rule": "rounds"}, "6d52c478449eacde36118276d34f3686"),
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
        module = catalog.module(catalog.OPS, op)
        rules = ("last_word", "number")
        found = {rule: catalog.version(op, module.Params(**{key: rule})) - module.VERSION for rule in rules}
        assert found == {"last_word": 0, "number": 3}
    assert catalog.version("mix", SimpleNamespace(kind="number")) == 1


def test_a_fusion_runs_again_after_a_change_of_the_rules_only_if_it_verifies(monkeypatch):
    fuse = catalog.module(catalog.OPS, "fuse")
    steps = fuse.Params(), fuse.Params(verify={})
    before = [catalog.version("fuse", params) for params in steps]
    monkeypatch.setattr(fuse, "CHECK_VERSION", fuse.CHECK_VERSION + 1)
    assert [catalog.version("fuse", params) != old for params, old in zip(steps, before, strict=True)] == [False, True]
