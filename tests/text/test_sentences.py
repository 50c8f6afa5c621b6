"""Where sentences end."""

import random

import pytest

from refinery.text.sentences import cut_sentences, keep_whole_sentences, split_sentences


@pytest.mark.parametrize(
    "sentences",
    [
        ["Add 2 and 3.", "The answer came from Dr. Lee."],
        ["Ask Prof. Lee about Fig. 3.", "Das ist z. B. ein Haus."],
        ["It takes approx. 5 minutes, e.g. on foot.", "It costs 4.50."],
        ["We use ASP.NET and torch.Tensor.", "See example.org/a.b?x=1."],
        ['"It is late.', 'Go home."', "**It rains.**", "(So it does.)", "It is so.[1]", "Well!"],
        ['"Why?" she asked.', "It's the boys' toy."],
        ["We sell phones.", "iPhones weigh 2 lbs. or less.", "La vitamine C\u00a0."],
        ["i am sorry.", "i cannot do it."],
        ["यह घर है।", "هل أنت هنا؟", "Yes"],
    ],
)
def test_sentences_are_found_again(sentences):
    assert split_sentences(" ".join(sentences)) == sentences


def test_a_script_without_spaces_needs_none():
    assert split_sentences("你好。“今天好吗？”是的！") == ["你好。", "“今天好吗？”", "是的！"]


def test_a_line_ends_a_sentence_and_a_list_mark_does_not():
    text = "Pack\r\n\r\n1. Boots. Two of them\n  - a map\n---"
    assert cut_sentences(text) == ["Pack\r\n\r\n", "1. Boots. ", "Two of them\n", "  - a map\n", "---"]
    assert split_sentences(text) == ["Pack", "Boots.", "Two of them", "a map"]


def test_the_pieces_add_up_and_part_no_word():
    draw, parts = random.Random(0), [*"aA1.!?\"'()*- \n\r\t…é🙂\u00a0\u2028\ud83d", ". ", "Dr. ", "The ", "1. "]
    for _ in range(2000):
        text = "".join(draw.choices(parts, k=draw.randrange(20)))
        pieces = cut_sentences(text)
        assert "".join(pieces) == text and all(pieces) and all(each[-1].isspace() for each in pieces[:-1])


@pytest.mark.parametrize(
    ("text", "whole"),
    [
        ("Rest for a week. Then see Dr. Lee and the", "Rest for a week."),
        ("Do this.\n1. Rest\n2. See a", "Do this."),
        ('He said "Go." Then he', 'He said "Go."'),
        ("It ends in 2024. Then the", "It ends in 2024."),
        ("Das ist gut. Am 3. Mai kam er und", "Das ist gut."),
        ("It is 3.", "It is 3."),
        ("休息一周。然后", "休息一周。"),
        ("See Dr. Lee and the", ""),
        ("It is whole!", "It is whole!"),
    ],
)
def test_an_unfinished_end_is_cut(text, whole):
    assert keep_whole_sentences(text) == whole
