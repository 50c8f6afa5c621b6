"""`rewrite` with `by_sentence`."""

import pytest

from refinery.ops import rewrite
from tests.ops.test_copy_edit import CUT_OFF
from tests.ops.test_faithfulness_filter import EXAM

GARDEN, CAFE = "The garden always shuts at dusk.", "The cafe serves warm soup daily."
WHOLE = "B. All in one."


@pytest.fixture
def write(run, row, fake):
    """Gives the further texts, and why any was refused. By default the writer shouts."""

    def go(answer, question="What is there?", reword=str.upper, whole=WHOLE):
        def reply(model, chat, sample):
            _, found, draft = chat[-1]["content"].rpartition("Draft: ")
            return reword(draft.removesuffix("\nRewrite:")) if found else whole

        ctx = fake(reply)
        outcome = run(rewrite, row(answer, answer, question), ctx, by_sentence=1)
        assert len(ctx.requests) <= rewrite.requests(rewrite.Params(by_sentence=1))
        assert whole in (CUT_OFF, outcome.example.candidates[0])
        return [each for each in outcome.example.candidates if each != whole], outcome.scores["refused"]

    return go


@pytest.mark.parametrize("layout", ["{} {}", "{}\n\n{}", "1. {}\n2. {}", "- {}\n- {}"])
def test_the_layout_stays(write, layout):
    assert write(layout.format(GARDEN, CAFE)) == ([layout.format(GARDEN, CAFE).upper()], {})


@pytest.mark.parametrize(
    "fragment",
    [
        "Too short to stand.",
        "The price (for a whole day out).",
        "A line that breaks off in the",
        "and one that goes on from it.",
        "Found in most gardens of the north.",
        "Directly number of guests that can be seated.",
        "Should be kept out of the rain.",
        "Lowers the cost of a whole day.",
        "Ref: Marlow, Gardens of the North, page 12.",
        "A bracket (that is never closed at all.",
    ],
)
def test_a_fragment_is_not_sent(write, fragment):
    assert write(f"{GARDEN}\n{fragment}") == ([f"{GARDEN.upper()}\n{fragment}"], {})
    assert write(f"Notes\n{fragment}") == ([], {"no_sentence": 1})


def test_a_paragraph_needs_no_last_full_stop_and_keeps_its_option(write):
    assert write(f"B. Holly. {GARDEN[:-1]}", EXAM["question"])[0] == [f"B. Holly. {GARDEN[:-1].upper()}"]


def test_a_sentence_stays_if_its_rewrite_is_refused(write):
    assert write(f"{GARDEN} {CAFE}", reword={GARDEN: CUT_OFF, CAFE: "Soup."}.get) == ([f"{GARDEN} Soup."], {})
    assert write(GARDEN, reword=lambda _: CUT_OFF) == ([], {"cut_off": 1})


def test_the_writer_may_not_guess_what_a_pronoun_stands_for(write):
    sentence = "If it is wet, stay inside today."
    assert write(sentence, reword=lambda text: text.replace("it", "the dog"))[0] == [sentence]


def test_of_a_long_answer_the_longest_sentences_are_sent(write):
    long = " ".join(f"The bus from stop {number} leaves at dawn." for number in range(24))
    assert write(f"{GARDEN} {long}")[0] == [f"{GARDEN} {long.upper()}"]


def test_a_calculation_is_not_sent(write):
    assert write(f"{GARDEN}\n3 * 4 = 12\n#### 12") == ([], {"no_sentence": 1})


def test_an_abbreviation_ends_no_sentence(write):
    sentence = "The walk to the garden takes approx. 5 minutes."
    assert write(sentence)[0] == [sentence.upper()]


@pytest.mark.parametrize("whole", ["You get a torch.Tensor of floats.", CUT_OFF])
def test_a_dotted_name_stays_whole(write, whole):
    sentence = "The layer always gives back a torch.Tensor of floats."
    assert write(sentence, whole=whole)[0] == [sentence.upper()]


def test_sentences_that_have_run_together_are_parted(write):
    assert write(GARDEN + CAFE)[0] == [f"{GARDEN} {CAFE}".upper()]
