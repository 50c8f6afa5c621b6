"""The rules of free writing on answers of a small model (SmolLM2-135M-Instruct) and on some that are written well."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from evals.benchmarks import free_writing
from evals.benchmarks.free_writing import DEFECTS, defects
from evals.harness import score as harness
from evals.skills.wording import StockReply
from refinery.store.store import Store
from tests.tiny import tiny_model

STORY = (
    "Once upon a time, in a small, seaside town, there lived a lighthouse keeper named James. He was a kind and gentle "
    "soul who had spent his life at sea, guiding ships to safety. One stormy night, a storm rolled in, and the "
    "lighthouse keeper was caught in its tempestuous winds. As the storm raged on, James was lost in the darkness, his "
    "flashlight casting eerie shadows on the rocky shore. The wind howled and howled, and the waves crashed against"
)
SONG = """The road goes on for miles and miles,
I count the trucks and dream of home.
The night is long, the rain is cold,
The radio hums a song of old.

Oh take me home to where you are,
Oh take me home, it is so far.

The coffee's black, the moon is white,
I write your name on foggy glass.
A hundred towns go sleeping by,
And every one will let me pass.

Oh take me home to where you are,
Oh take me home, it is so far."""
NAMES = "Here are eight good names for a black cat:\n\n1. **Mia**\n" + "\n".join(f"{n}. **Luna**" for n in range(2, 9))
CAT = "小猫是一位猫，" + "他的父母是一个独自的猫，" * 9
PLANTS = """1. **Choosing the Right Plants**: Select plants that are suitable for your climate.

2. **Watering**: Water your houseplants thoroughly, but avoid overwatering."""
BICYCLE = '```json\n{\n  "colour": "red",\n  "gears": 4,\n  "price": 100\n}\n```'
FRUITS = """| Fruit | Colour | Taste |
| --- | --- | --- |
| Banana | Yellow | Sweet, slightly sour |
| Apple | Red | Sour, slightly sweet |"""
NO_POEM = "I am ready to provide you with a beautiful poem. Please share the poem with me, and I will create one."


@pytest.mark.parametrize(
    ("wants", "answer", "found"),
    [
        ({"words": 60}, STORY, []),  # the limit of tokens broke it off
        ({"words": 60}, STORY[:95], ["length"]),
        ({"words": 1}, "", ["length"]),
        ({"lines": 8}, SONG, []),  # a chorus may return
        ({"lines": 8}, "I've been drivin' for hours,\n" * 9, ["loops"]),
        ({"items": 5}, NAMES, ["loops"]),
        ({"most": 40}, "A soothing rain that weaves,\n" * 20, ["loops", "length"]),
        ({"language": "zh"}, CAT, ["loops"]),
        ({"language": "mr"}, "पाऊस पडतो आहे, झाडे हिरवी झाली आहेत, मन आनंदी", []),
        ({"language": "mr"}, "पा" * 40, ["loops"]),
        ({"words": 30}, f"{STORY}\n\nYours sincerely,\n{'_' * 40}", []),
        ({"headings": 2}, PLANTS, []),
        ({"headings": 2}, STORY, ["format"]),
        ({"items": 2}, PLANTS, []),
        ({"words": 2}, 'bakery.slogan(name="Sweet Dreams", length=5)', ["format"]),
        ({"paragraphs": 2}, STORY, ["format"]),
        ({"keys": ["colour", "gears"]}, BICYCLE, []),
        ({"keys": ["colour", "size"]}, BICYCLE, ["format"]),
        ({"rows": 3}, FRUITS, []),
        ({"rows": 3}, "Banana: yellow, sweet\nApple: red, sour\nPear: green, sweet", ["format"]),
        ({"lines": 3, "language": "it"}, NO_POEM, ["format", "language"]),
        ({"words": 7, "language": "es"}, "Lunes, martes, miércoles, jueves, viernes, sábado y domingo.", []),
        ({"about": "lighthouse*|bottle*"}, STORY, []),
        ({"about": "hedgehog*"}, STORY, ["subject"]),
        ({"items": 2}, "- qzkvt wxrpl hgfdn\n- bnmkj tzrpq xkcvb", ["language"]),
        ({"words": 30}, StockReply(STORY), ["stock"]),
    ],
)
def test_defects_are_those_that_a_reader_sees(wants: dict[str, Any], answer: str, found: list[str]) -> None:
    assert defects(wants, answer) == found


def test_every_prompt_says_what_its_answer_must_have() -> None:
    prompts = yaml.safe_load(free_writing.PROMPTS.read_text("utf-8"))
    known = {"ask", "about", "words", "most", "language", *free_writing.LINES, "keys"}
    assert all(len(each) > 1 and each.keys() <= known for each in prompts)
    assert len({each["ask"] for each in prompts}) == len(prompts)
    spoken = [each["language"] for each in prompts if "language" in each]
    assert {*spoken} <= {*free_writing.SPOKEN} and 0.15 < len(spoken) / len(prompts) < 0.3
    assert all(defects(each, each["ask"]) for each in prompts)  # asked back is not answered


def test_a_checkpoint_is_scored_with_each_defect_beside_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from evals.harness.inprocess import InProcess

    def write(_: InProcess, requests: Sequence[Any]) -> list[str]:
        assert {request.args[1]["max_gen_toks"] for request in requests} == {256}
        return [STORY if "lighthouse" in request.args[0] else "no " * 30 for request in requests]

    monkeypatch.setattr(InProcess, "generate_until", write)
    store = Store(tmp_path / "store.duckdb")
    scores = harness.evaluate("c", str(tiny_model()), ["free_writing"], store=store)
    found = {score.metric: score for score in scores}
    n = found["whole"].n
    assert [*found] == ["whole", *DEFECTS] and found["whole"].settings["primary_metric"] == "whole"
    assert (found["whole"].value, found["loops"].value) == pytest.approx((1 / n, 1 - 1 / n))
    assert [score.higher_is_better for score in scores] == [True, *[False] * len(DEFECTS)]
