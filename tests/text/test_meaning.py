"""Stems, names, negation, and words with their offsets."""

import pytest
import snowballstemmer

from refinery.text import names
from refinery.text.negation import is_negated, read_yes_or_no
from refinery.text.stems import LANGUAGES, read_stems, stem_word
from refinery.text.words import cut_at_spaces, find_pieces, find_terms, find_words, words


def test_forms_share_a_stem_and_like_words_do_not():
    assert read_stems("The dogs were running") == read_stems("a dog runs")
    assert read_stems("station comment Austria").isdisjoint(read_stems("state come Australia"))


def test_each_language_has_its_stemmer():
    for code, name in LANGUAGES.items():
        assert stem_word("karten", code) == snowballstemmer.stemmer(name).stemWord("karten")
    assert (stem_word("karten", "de"), stem_word("karten", "sw")) == (stem_word("karte", "de"), "karten")


@pytest.mark.parametrize(
    ("text", "other", "missing"),
    [
        ("We ship to Indiana.", "We ship to India.", {"indiana"}),
        ("Ask the Millers.", "Ask for miller.", set()),
        ("It is Ghent's, and Paris-based.", "It is in Ghent and based in Paris.", set()),
        ('It is called "Comet".', "It is a train.", {"comet"}),
        ('It is "very fast".', "It is a train.", set()),
        ("We ship to the United States.", "We ship to the U.S.", set()),
        ("We ship to the UK.", "We ship to the United Kingdom.", set()),
        ("We ship to the UK.", "We ship to the United States.", {"uk"}),
        ("We fly to Saudi Arabia.", "We fly to South Africa.", {"saudi", "arabia"}),
        ("我们在Paris见面", "我们在Lyon见面", {"paris"}),
    ],
)
def test_missing_names(text, other, missing):
    assert names.find_missing(text, other) == missing


def test_negations():
    assert all(map(is_negated, ["Nobody may.", "It isn’t.", "We are unable to.", "Go nowhere"]))
    assert not is_negated("Note the north knot.")


@pytest.mark.parametrize(
    ("opening", "texts"),
    [
        (True, ["Yes we do", "**Yes**, we do", "True."]),
        (False, ["No", "No - never", "no, sorry", "False: it is"]),
        (None, ["No dogs", "No-shows pay", "Yesterday", "True love", "Nobody.", "I say yes."]),
    ],
)
def test_an_opening_yes_or_no(opening, texts):
    assert [read_yes_or_no(text) for text in texts] == [opening] * len(texts)


@pytest.mark.parametrize("text", ["It's GPT-4, x_1!", "Ünal’s café 🙂", "東京でGPT-4を使う", "यह घर है।", "สวัสดีครับ ok"])
def test_words_with_offsets_are_the_same_words(text):
    assert [text[slice(*word.span())].lower() for word in find_words(text)] == words(text)
    assert "".join(piece[0] for piece in find_pieces(text)) == "".join(text.split())
    assert "".join(cut_at_spaces(text)) == text


def test_joined_words_and_terms():
    assert [word[0] for word in find_words("It's well-known -- so'", "'-")] == ["It's", "well-known", "so"]
    terms = [term[0] for term in find_terms('(km/h), "C++"—e.g. -4.5 .NET.')]
    assert terms == ["(", "km/h", ")", ",", '"', "C++", '"', "—", "e.g.", "-4.5", ".NET", "."]
