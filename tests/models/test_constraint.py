"""Constrained decoding against a regular expression, a scripted model, and transformers' plain forward pass."""

import itertools
import re

import numpy as np
import pytest
import torch
from transformers import AutoTokenizer, LlamaTokenizer

from refinery.errors import UserError
from refinery.models.cache import generation_digest
from refinery.models.interface import Sampling
from refinery.models.loading import load
from refinery.models.local import decoding
from refinery.models.local.batch import Batch
from refinery.models.local.constraint import Constraint, Matcher, Slot
from refinery.models.local.search import CREDIT_REWARD, MAX_REWARD, Search, Vocabulary, choose_reward
from refinery.models.settings import ModelSpec
from tests.families.tiny import make_family
from tests.models.server import saying
from tests.models.test_transformers import TEXTS, ask, prompt_ids, run, spec
from tests.tiny import tiny_model

CLINIC = Constraint(
    (Slot(("clinic",), room=1), Slot(("opens", "closes"), room=2), Slot(("at",), True), Slot(("9é€",))),
    ("the", "a", "is"),
)
PATTERN = re.compile(r"(?i)\s*((the|a|is)\s+)?clinic\s+((the|a|is)\s+){0,2}(opens|closes)\s+(at\s+)?9é€\s*")


def test_matcher_agrees_with_a_regular_expression():
    parts = ["", "The ", "a", "a a "], ["clinic ", "clinic", ""], ["", "is ", "is a ", "is a a ", "not "]
    parts += ["opens ", "Closes ", "open ", "at opens "], ["", "at ", "a "], ["9é€", "9é", "9é€ is"]
    texts = list(map("".join, itertools.product(*parts)))
    matched = [text for text in texts if Matcher(CLINIC).advance(text).is_complete]
    assert matched == list(filter(PATTERN.fullmatch, texts)) and len(matched) == 24
    assert Matcher(CLINIC).advance("clinic\n\n").states and not Matcher(CLINIC).advance("clinic\n\n ").states


# --- a model whose tokens are words

WORDS = ["", " contract", " that", " whose", " derives", " draws", " value"]


def search_words(costs, *, preferred=(), max_tokens=20, verb="derives", guide=None):
    """`costs`: of a word after a word. " value" is the favourite everywhere, and all others cost 20. `guide`: logits
    of words, under which all others have 0."""
    slots = (
        Slot(("contract",)),
        Slot(("that",), True),
        Slot((verb,), room=1, substitutes=preferred),
    )
    vocabulary = Vocabulary(
        lambda text: [WORDS.index(text)] if text in WORDS else [], lambda ids: "".join(WORDS[i] for i in ids), {0}
    )
    costs = {" contract": 0, " derives": 0, " draws": 0, " contract that": 2, " contract whose": 0} | costs
    search, tokens = Search(Constraint(slots, ("whose",)), vocabulary, max_tokens), ()
    while tokens is not None and tokens[-1:] != (0,):
        last = vocabulary.decode(tokens[-1:])
        logits = [[-costs.get(last + word, 20.0) for word in WORDS[:-1]] + [0.0]]
        tokens = search.step(torch.tensor(logits + ([[guide.get(word, 0) for word in WORDS]] if guide else [])))
    return tokens and vocabulary.decode(tokens).strip()


@pytest.mark.parametrize(
    ("costs", "keys", "expected"),
    [
        ({" whose derives": 1, " that derives": 0}, {}, "contract whose derives"),
        ({" whose derives": 9, " that derives": 0}, {}, "contract that derives"),
        ({" whose derives": 6, " that derives": 12}, {}, "contract that derives"),
        ({" whose derives": 1, " that derives": 0}, {"max_tokens": 0}, "contract that derives"),
        ({" that derives": 0, " that draws": 1}, {"preferred": ("draws",)}, "contract that draws"),
        ({" that derives": 0, " that draws": 9}, {"preferred": ("draws",)}, "contract that derives"),
        ({}, {"verb": "owes"}, None),
    ],
    ids=["greedy", "a dead end", "forced either way", "no budget", "preferred", "too unlikely", "cannot be spelt"],
)
def test_search_takes_the_cheapest_way(costs, keys, expected):
    assert search_words(costs, **keys) == expected


@pytest.mark.parametrize(
    ("costs", "guide", "expected"),
    [
        ({" that draws": 1}, {" draws": -9}, "contract that derives"),
        ({" that draws": 9}, {" draws": 0}, "contract that derives"),
        ({" that draws": 9}, {" draws": 3}, "contract that draws"),
        ({" contract whose": 2}, {" whose": 9}, "contract that derives"),
        ({" contract whose": 0.2}, {" whose": 0}, "contract whose derives"),
        ({" contract whose": 0.2}, {" whose": -9}, "contract that derives"),
    ],
    ids=["against a substitute", "silent", "for a substitute", "not for a filler", "a filler", "against a filler"],
)
def test_the_guide_has_a_say(costs, guide, expected):
    costs = {" contract that": 0, " contract whose": 20, " that derives": 0, " whose derives": 0} | costs
    assert search_words(costs, preferred=("draws",), guide=guide) == expected


def test_a_substitute_earns_less_as_more_words_have_changed():
    matcher = Matcher(Constraint((Slot(("big",), substitutes=("large",)),) * 40))
    rewards = [choose_reward(matcher.advance("large " * n + "big " * (30 - n))) for n in (0, 5, 6, 9)]
    assert rewards[0] == MAX_REWARD > rewards[1] > rewards[2] == CREDIT_REWARD and rewards[3] == 0  # 6 is 15% of 40


@pytest.mark.parametrize(("text", "ahead"), [("clinic", 0), ("clinic ", 1), ("clinic is", 1), ("clinic opens at", 1)])
def test_words_that_lead_up_to_a_slot_get_its_reward_early(text, ahead):
    matcher = Matcher(CLINIC).advance(text)
    assert matcher.prospect == matcher.progress + ahead


def test_a_filler_is_tried_though_the_next_slot_is_as_likely():
    costs = {" contract derives": 0, " contract that": 20, " whose derives": 0}
    assert search_words(costs) == "contract whose derives"


def test_a_search_that_stalls_returns_to_the_original(monkeypatch):
    monkeypatch.setattr("refinery.models.local.search.PATIENCE", 1)
    assert search_words({" whose derives": 1, " that derives": 0}) == "contract that derives"


def test_a_typo_of_the_original_does_not_undo_the_edit_before_it():
    pieces = ["", " is", " auto", "gruit", "graft"]
    vocabulary = Vocabulary(
        lambda text: [i for i, piece in enumerate(pieces) if piece and text.startswith(piece)],
        lambda ids: "".join(pieces[i] for i in ids),
        {0},
    )
    favourites = {(): 1, (1,): 2, (2,): 4, (3,): 0}
    search, tokens = Search(Constraint((Slot(("autogruit",), room=1),), ("is",)), vocabulary, 20), ()
    while tokens[-1:] != (0,):
        tokens = search.step(20 * torch.eye(len(pieces))[None, favourites[tokens[-1:]]])
    assert vocabulary.decode(tokens) == " is autogruit"


# --- real passes


def decode_watched(model, monkeypatch, guides=([5, 6], [7], [8, 9, 5])):
    """Return how often the search went back. Each step's logits must be those of its text alone."""
    tokenizer, step, retreats = AutoTokenizer.from_pretrained(tiny_model()), Search.step, []
    sampling = Sampling(constraint=CLINIC)
    rows = [decoding.Row(0, prompt_ids(tokenizer, text), sampling, 60, np.zeros(60), 0) for text in TEXTS[:3]]
    for row, guide in zip(rows, guides, strict=True):
        row.guide = guide

    def watch(search, logits):
        row, before = next(row for row in rows if row.search is search), search.current.tokens
        for own, prompt in zip(logits, filter(None, [row.prompt, row.guide]), strict=decoder.joins):
            assert torch.allclose(own, model(torch.tensor([[*prompt, *before]])).logits[0, -1], atol=1e-3)
        tokens = step(search, logits)
        retreats.append(tokens[:-1] != before)
        return tokens

    monkeypatch.setattr(Search, "step", watch)
    decoder = decoding.Decoder(model, tokenizer)
    for row in rows:  # each joins a batch that is under way
        decoder.join([row])
        for _ in range(4):
            decoder.rows and decoder.step()
    while decoder.rows:
        decoder.step()
    assert all(row.finish == "stop" and PATTERN.fullmatch(tokenizer.decode(row.tokens)) for row in rows)
    return sum(retreats)


@pytest.mark.parametrize("fast_paths", [True, False])
def test_a_branch_sees_only_its_ancestors(monkeypatch, fast_paths):
    assert (decode_watched(load(str(tiny_model()), fast_paths=fast_paths)[0], monkeypatch) > 0) == fast_paths


@pytest.mark.slow
@pytest.mark.parametrize(
    ("family", "goes_back"), [("Qwen3", True), ("Granite 4", True), ("Gemma 3", False), ("Qwen3.5", False)]
)
def test_a_window_or_a_state_cannot_go_back(monkeypatch, tmp_path, family, goes_back):
    make_family(family, tmp_path)
    assert (decode_watched(load(str(tmp_path))[0], monkeypatch) > 0) == goes_back


def test_rows_with_and_without_a_guide_take_turns(monkeypatch):
    assert decode_watched(load(str(tiny_model()))[0], monkeypatch, guides=([], [7], [])) > 0


def test_backend_asks_the_guide_as_a_user(monkeypatch):
    joined, join = [], decoding.Decoder.join
    monkeypatch.setattr(decoding.Decoder, "join", lambda self, rows: joined.extend(rows) or join(self, rows))
    run(spec(), ask(TEXTS[:1], Sampling(max_tokens=2, constraint=CLINIC._replace(guide=TEXTS[1]))))
    assert joined[-1].guide == prompt_ids(AutoTokenizer.from_pretrained(tiny_model()), TEXTS[1])


def test_search_goes_on_after_running_out_of_memory(monkeypatch):
    model, step, calls = load(str(tiny_model()))[0], Batch.step, itertools.count()

    def fail_once(batch, *arguments):
        if next(calls) == 13:
            raise torch.OutOfMemoryError("out of memory")
        step(batch, *arguments)

    monkeypatch.setattr(Batch, "step", fail_once)
    assert decode_watched(model, monkeypatch) > 0 and next(calls) > 13


@pytest.mark.parametrize("style", ["bytes", "llama 2", "no line break"])
def test_words_that_the_model_never_proposes_are_spelt(monkeypatch, style):
    pieces = ["<unk>", "</s>", "<s>", "▁", *"abcinl5", *([] if style == "no line break" else ["\n"])]
    vocabulary = {piece: index for index, piece in enumerate(pieces)}
    model, tokenizer = load(str(tiny_model()))
    tokenizer = tokenizer if style == "bytes" else LlamaTokenizer(vocab=vocabulary, merges=[])
    monkeypatch.setattr("refinery.models.local.search.TOP_K", 0)
    constraint = Constraint((Slot(("clinic 5\n\nlab",)),))
    row = decoding.Row(0, [5, 6], Sampling(constraint=constraint), 40, np.zeros(40), 0)
    decoding.decode(model, tokenizer, [row])
    is_whole = tokenizer.decode(row.tokens).strip() == "clinic 5\n\nlab"
    assert (row.finish, is_whole) == (("length", False) if style == "no line break" else ("stop", True))


def test_backend_keeps_to_the_constraint_and_to_the_limit():
    (whole,), (cut,) = (run(spec(), ask(TEXTS[:1], Sampling(max_tokens=n, constraint=CLINIC))) for n in (60, 2))
    assert PATTERN.fullmatch(whole.text) and (whole.finish_reason, cut.finish_reason) == ("stop", "length")


def test_a_server_is_not_sent_a_request_without_its_constraint():
    with saying(lambda prompt: pytest.fail("a request was sent")) as url:
        (error,) = run(
            ModelSpec(backend="openai", model="m", base_url=url), ask(TEXTS[:1], Sampling(constraint=CLINIC))
        )
    assert isinstance(error, UserError) and "backend: transformers" in str(error)


def test_constraints_do_not_share_an_answer():
    constraints = None, CLINIC, CLINIC._replace(fillers=())
    assert len({generation_digest("m", "Hi", Sampling(constraint=each), 0) for each in constraints}) == 3
