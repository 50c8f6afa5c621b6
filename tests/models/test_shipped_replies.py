"""The user's cache of what local weights answer to shipped prompts."""

import asyncio

import pytest

from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.models.cache import CachedModel
from refinery.models.interface import Sampling
from refinery.spec.auto.anchor_sets import ALL_SETS
from refinery.store.journal import Journal
from refinery.store.store import Store
from tests.models.test_cache import Counting, user

SHIPPED = user("hows a credit score worked out")


@pytest.fixture
def ask(tmp_path, monkeypatch):
    """Each call is a run in a folder of its own. Returns how many prompts reached the model, and the stored replies."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    folders = (tmp_path / str(number) for number in range(9))

    def run(prompts, identity="weights:1", max_tokens=16):
        model, store = Counting(), Store(next(folders) / "s.duckdb")
        model.identity = identity

        async def generate():
            cached = CachedModel(model, store, journal)
            await asyncio.gather(*(cached.generate(each, Sampling(max_tokens=max_tokens)) for each in prompts))
            await cached.close()

        with Journal(store) as journal:
            asyncio.run(generate())
        return len(model.asked), store.query("SELECT * EXCLUDE created_at FROM generations ORDER BY digest")

    return run


def test_a_run_in_another_folder_stores_the_anchors_without_asking(ask):
    names = [each.shipped for each in ALL_SETS]
    prompts = [each.example.prompt for name in names for each in read_source(SourceSpec(shipped=name))]
    asked, stored = ask(prompts)
    assert asked == len(stored) > 500
    assert ask(prompts) == (0, stored)


@pytest.mark.parametrize("change", [{"identity": "weights:2"}, {"max_tokens": 8}])
def test_other_weights_or_another_limit_are_asked(ask, change):
    ask([SHIPPED])
    assert ask([SHIPPED], **change)[0] == 1


def test_the_users_text_and_served_models_stay_out(ask, tmp_path):
    ask([user("What is our margin?"), [{"role": "system", "content": "You work for Acme."}, *SHIPPED]])
    ask([SHIPPED], identity="tuned")
    assert not (tmp_path / "cache").exists()


def test_a_damaged_entry_is_asked_again(ask, tmp_path):
    ask([SHIPPED])
    (entry,) = (tmp_path / "cache" / "refinery" / "anchors").iterdir()
    entry.write_text('["torn')
    assert [ask([SHIPPED])[0] for _ in range(2)] == [1, 0]
