"""What presets send must never move: stored replies are found by their request, and users have paid for them."""

from types import SimpleNamespace

import pytest

from refinery.records import digest
from refinery.spec import catalog

OWN = "{{ question }} {{ answer }}"
REQUESTS = [
    ("rewrite", {"prompt": OWN}, "5780b6ca"),
    ("rewrite", {"preset": "faithful"}, "aaf35874"),
    ("rewrite", {"preset": "faithful", "prompt": OWN}, "56965515"),
    ("rewrite", {"preset": "raft"}, "d3ebe676"),
    ("rewrite", {"preset": "sdft2024_using"}, "87a20cd0"),
    ("rewrite", {"preset": "sdft2024_refer"}, "f0a117c0"),
    ("rewrite", {"preset": "sdft2024_gsm8k"}, "d94390d3"),
    ("rewrite", {"preset": "agent"}, "c3812e97"),
    ("rewrite", {"preset": "paraphrase"}, "dade4bf3"),
    ("rewrite", {"preset": "dart"}, "5a7a6676"),
    ("rewrite", {"preset": "closer", "samples": 2}, "d68f408b"),
    ("rewrite", {"preset": "mend"}, "565d5a5e"),
    ("rewrite", {"preset": "shorten", "samples": 2}, "16bf5eac"),
    ("rewrite", {"preset": "sentence"}, "3b8f32ea"),
    ("rewrite", {"preset": "worked"}, "45f2a6c5"),
    ("fuse", {"prompt": OWN, "check": "last_word", "verify": None}, "08a22e84"),
    ("fuse", {"preset": "raft", "check": "last_word", "verify": None}, "ebf9bde5"),
    ("fuse", {"preset": "faithful"}, "61bd0349"),
    ("demonstrate", {"show_answer": True, "check": "last_word"}, "c723a7b9"),
    ("self_first", {"preset": "s3ft", "check": "last_word"}, "a0eeafcb"),
    ("self_first", {"preset": "mind_the_gap", "check": "last_word"}, "004ef435"),
]
"""The digests are of what release 0.4.0 sent: for closer, mend, shorten, sentence and worked, from the specs that its
commands wrote."""


@pytest.mark.parametrize(("op", "keys", "pinned"), REQUESTS, ids=str)
def test_requests_are_those_that_stores_hold(fake, row, run, op, keys, pinned):
    ctx = fake(lambda *_: "Surely it is in Lyon.", entailments=lambda *_: (0.0, 1.0))
    run(catalog.module(catalog.OPS, op), row(response="Nice, I think."), ctx, **keys)
    assert digest(ctx.requests, 8) == pinned


def test_a_step_counts_how_its_check_reads_as_part_of_its_version():
    """Where a rule reads otherwise than it did, its steps run again, and no others."""
    for op, key in (("fuse", "check"), ("check_answer", "kind")):
        module = catalog.module(catalog.OPS, op)
        rules = ("last_word", "number")
        found = {rule: catalog.version(op, module.Params(**{key: rule})) - module.VERSION for rule in rules}
        assert found == {"last_word": 0, "number": 3}
    assert catalog.version("mix", SimpleNamespace(kind="number")) == 1
