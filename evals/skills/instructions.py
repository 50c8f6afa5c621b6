"""Seeded requests with one to three constraints that a rule can check. The answer must also be on its subject."""

import random
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from evals.skills.wording import StockReply, loops, mentions, without_echo
from refinery.checks.words import count

SUBJECTS = (
    "penguins", "volcanoes", "violins", "glaciers", "camels", "submarines", "tulips", "comets", "windmills", "otters",
    "deserts", "castles", "mushrooms", "tractors", "dolphins", "pyramids", "balloons", "spiders", "waterfalls", "owls",
    "telescopes", "bridges", "cactuses", "squirrels", "drums",
)  # fmt: skip
ALL_SUBJECTS = (
    *SUBJECTS, "lanterns", "beavers", "trumpets", "canyons", "parrots", "magnets", "pumpkins", "turtles", "rockets",
    "islands", "candles", "lizards", "tunnels", "lemons", "hammocks", "swans", "fossils", "canoes", "meadows", "robots",
    "walnuts", "kites", "llamas", "fountains", "clocks",
)  # fmt: skip
STEMS = {"cactuses": "cact"}
"""Where the first five letters miss a form: "cacti"."""
ASKS = ("Say something about {}.", "Describe {} briefly.", "Give me a short note on {}.", "What are {} like? Be brief.")
WORDS = ("amazing", "ancient", "quiet", "famous", "strong", "gentle", "curious", "unusual")
OPENINGS = ("Actually", "Indeed", "Honestly", "Well")


@dataclass(frozen=True)
class Constraint:
    part: str
    """Of the answer; two constraints on one part could contradict each other."""
    wording: str
    values: tuple[str, ...]
    is_met: Callable[[str, str], bool]
    """Of the answer and the value."""
    is_easy: bool = False


def _count_lines(pattern: str) -> Callable[[str, str], bool]:
    return lambda text, n: len(re.findall(pattern, text, re.MULTILINE)) == int(n)


CONSTRAINTS = {
    "include": Constraint("words", 'Use the word "{}".', WORDS, mentions, is_easy=True),
    "begin": Constraint(
        "layout", 'Begin your reply with "{}".', OPENINGS, lambda text, word: mentions(text.split()[0], word), True
    ),
    "short": Constraint("length", "Use at most {} words.", ("25", "40"), lambda text, n: count(text) <= int(n), True),
    "sentence": Constraint(
        "layout", "Write exactly one sentence.", ("",), lambda text, _: not re.search(r"[.!?]\W*\s\w", text), True
    ),
    "numbered": Constraint(
        "layout", "Make it a numbered list of exactly {} short points.", ("2", "3"), _count_lines(r"^\W*\d+[.)]"), True
    ),
    "bullets": Constraint(
        "layout", "Make it exactly {} short bullet points.", ("2", "3", "4"), _count_lines(r"^\s*[-*•]\s")
    ),
    "lower": Constraint("case", "Use no capital letters.", ("",), lambda text, _: text.islower()),
    "upper": Constraint("case", "Write in capital letters only.", ("",), lambda text, _: text.isupper()),
    "commas": Constraint("marks", "Do not use any comma.", ("",), lambda text, _: "," not in text),
    "avoid": Constraint(
        "words", 'Avoid the word "{}".', ("the", "and", "are"), lambda text, word: not mentions(text, word)
    ),
    "twice": Constraint(
        "words", 'Use the word "{}" at least twice.', WORDS, lambda text, word: text.lower().count(word) > 1
    ),
    "end": Constraint(
        "ending",
        'Make "{}" your very last word.',
        ("indeed", "forever", "today"),
        lambda text, word: mentions(text.split()[-1], word),
    ),
}
MIN_WORDS = 4


def make_items(size: int, subjects: Sequence[str] = SUBJECTS) -> list[dict[str, Any]]:
    """Two in five items have one easy constraint; the others have two or three of any kind."""
    draw, items = random.Random("instructions"), dict[str, dict[str, Any]]()
    easy = [name for name, constraint in CONSTRAINTS.items() if constraint.is_easy]
    while len(items) < size:
        level, subject = (1, 2, 1, 3, 2, 1, 3)[len(items) % 7], subjects[len(items) % len(subjects)]
        names = draw.sample(easy if level == 1 else list(CONSTRAINTS), level)
        if len({CONSTRAINTS[name].part for name in names}) < level:
            continue
        values = {name: draw.choice(CONSTRAINTS[name].values) for name in names}
        demands = [CONSTRAINTS[name].wording.format(value) for name, value in values.items()]
        question = " ".join([draw.choice(ASKS).format(subject), *demands])
        items[question] = {"question": question, "level": level, "subject": subject, "constraints": values}
    return list(items.values())


def is_followed(item: Mapping[str, Any], text: str) -> bool:
    said, stem = without_echo(text, item["question"]), STEMS.get(item["subject"], item["subject"][:-1][:5])
    if isinstance(text, StockReply) or count(said) < MIN_WORDS or loops(said) or not mentions(said, f"{stem}*"):
        return False
    return all(CONSTRAINTS[name].is_met(said, value) for name, value in item["constraints"].items())


_UNMENDABLE = ("begin", "short", "sentence", "commas", "avoid")
"""Constraints that, once broken, stay so whatever follows."""


def is_broken(item: Mapping[str, Any], said: str) -> bool:
    """Of the beginning of an answer."""
    fixed = ((name, value) for name, value in item["constraints"].items() if name in _UNMENDABLE)
    return count(said) >= MIN_WORDS and not all(CONSTRAINTS[name].is_met(said, value) for name, value in fixed)
