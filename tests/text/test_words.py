"""Words, phrases and answers in languages that are written without spaces, and English as it always was."""

import random
import re

import pytest

from refinery.checks import agrees, value_of
from refinery.checks.phrases import begins, holds
from refinery.text.words import count, words

ENGLISH = "The well-known 3.5-litre engine (it's new!) costs $1,200 — 60% more. naïve_x “quoted”\tÜber\n\nend".split(
    " "
)


def test_where_there_are_spaces_words_are_what_they_always_were() -> None:
    chance = random.Random(1)
    for _ in range(300):
        text = " ".join(chance.choices(ENGLISH, k=chance.randint(0, 12)))
        assert words(text) == re.findall(r"\w+", text.lower())
        assert count(text) == len(text.split())
    assert count("Cast your vote! 🗳️ Your voice matters, so go.") == 9  # the emoji ends in a sign of its own


@pytest.mark.parametrize(
    "text, expected",
    [
        ("他买了三十五本书，花了80元。", "他 买 了 三十五 本 书 花 了 80 元"),
        ("ネコはWindows 11が好き。", "ネ コ は windows 11 が 好 き"),
        ("นกบินสูง", "น ก บิ น สู ง"),
        ("เขาไม่ไป", "เขา ไม่ ไป"),
        ("ປາແດງ", "ປາ ແດ ງ"),
        ("ខ្ញុំ", "ខ្ញុំ"),
        ("मेरी किताब", "मेरी किताब"),  # vowel signs belong to their word
        ("cafe\u0301 au lait", "cafe\u0301 au lait"),
    ],
)
def test_characters_with_their_signs(text: str, expected: str) -> None:
    assert words(text) == expected.split()
    assert count(text) == len(expected.split())


def test_marks_count_as_no_word_beside_characters() -> None:
    assert count("「雪」、と――彼は言った。") == 7
    assert count("雪 🙂 …") == 1


AGREE = [
    ("last_word", "最高的山是珠穆朗玛峰。", "珠穆朗玛峰"),
    ("last_word", "珠穆朗玛峰", "最高的山是珠穆朗玛峰。"),
    ("last_word", "正確答案是：綠色的。", "綠色"),
    ("last_word", "一番高い山は富士山です。", "富士山"),
    ("last_word", "それはネコだよ。", "ネコ"),
    ("last_word", "ภูเขาที่สูงที่สุดคือดอยอินทนนท์ครับ", "ดอยอินทนนท์"),
    ("last_word", "가장 높은 산은 백두산입니다.", "백두산"),
    ("last_word", "答えは－７です", "-7"),
    ("last_word", "Result:17", "17"),
    ("last_word", "Colour=blue.", "blue"),
    ("contains", "富士山は日本で一番高い。", "富士山"),
    ("contains", "เราเห็นดอยอินทนนท์เมื่อวาน", "ดอยอินทนนท์"),
    ("contains", "백두산이 가장 높습니다.", "백두산"),
    ("contains", "Result:17", "17"),
    ("contains", "a Berlin-born painter", "Berlin"),
    ("contains", "Berlin/Hamburg", "hamburg"),
    ("contains", "He is a 30-year-old.", "30"),
    ("contains", "It was Berlin.Later he moved.", "Berlin"),
    ("exact", "春眠\n不觉晓", "春眠不觉晓"),
    ("exact", "ดี มาก", "ดีมาก"),
]
DIFFER = [
    ("last_word", "最高的山是泰山。", "珠穆朗玛峰"),
    ("last_word", "不可能", "可能"),
    ("last_word", "ไม่ถูก", "ถูก"),
    ("last_word", "富士山ではない", "富士山"),
    ("last_word", "四十七", "七"),
    ("last_word", "答案：217。", "17"),
    ("last_word", "forty-seven", "seven"),
    ("last_word", "m/s", "km/s"),
    ("contains", "四十七个", "七"),
    ("contains", "forty-seven", "seven"),
    ("contains", "at 10:17", "17"),
    ("contains", "1,017 people", "017"),
    ("contains", "BERT-17", "17"),
    ("contains", "Berliner", "Berlin"),
    ("exact", "春眠", "春 雨"),
    ("exact", "New York", "NewYork"),
]


@pytest.mark.parametrize("kind, candidate, reference", AGREE)
def test_right_answers_agree(kind: str, candidate: str, reference: str) -> None:
    assert agrees(kind, candidate, reference), (value_of(kind, candidate), value_of(kind, reference))


@pytest.mark.parametrize("kind, candidate, reference", DIFFER)
def test_wrong_answers_differ(kind: str, candidate: str, reference: str) -> None:
    assert not agrees(kind, candidate, reference), (value_of(kind, candidate), value_of(kind, reference))


def test_phrases_stand_between_characters() -> None:
    assert holds("标准答案", "根据标准答案，应该是七。") and not holds("标准答案", "标准的答案")
    assert holds("known answer", "这就是known answer啊") and not holds("known answer", "这就是unknown answers")
    assert holds("참고 답변", "참고 답변에 따르면") and not holds("참고 답변", "비참고 답변")
    assert begins("当然", "  当然可以") and not begins("当然", "我当然可以")
    assert begins("Answer:", "Answer:42", r"\s*") and not begins("So", "Sofia")
