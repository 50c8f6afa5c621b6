"""Seeded requests with one to three constraints that a rule can check. The answer must also be on its subject."""

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from evals.skills.wording import StockReply, loops, mentions, shares_stem, without_echo
from refinery.text.markdown import ListStyle, find_list_marks, strip_list_marks
from refinery.text.sentences import is_finished, split_sentences
from refinery.text.words import count, words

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
OTHER_FORMS = {"cactuses": "cactus cacti", "volcanoes": "volcanic", "glaciers": "glacial"}
"""Those that have another stem."""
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


def _count_items(style: ListStyle) -> Callable[[str, str], bool]:
    return lambda text, n: len(find_list_marks(text, [style])) == int(n)


def _is_one_sentence(text: str, _: str) -> bool:
    """A title or "Here it is:" on a line above is none."""
    return not any(map(is_finished, split_sentences(text)[:-1]))


CONSTRAINTS = {
    "include": Constraint("words", 'Use the word "{}".', WORDS, mentions, is_easy=True),
    "begin": Constraint(
        "layout", 'Begin your reply with "{}".', OPENINGS, lambda text, word: mentions(text.split()[0], word), True
    ),
    "short": Constraint("length", "Use at most {} words.", ("25", "40"), lambda text, n: count(text) <= int(n), True),
    "sentence": Constraint("layout", "Write exactly one sentence.", ("",), _is_one_sentence, True),
    "numbered": Constraint(
        "layout",
        "Make it a numbered list of exactly {} short points.",
        ("2", "3"),
        _count_items("number"),
        True,
    ),
    "bullets": Constraint("layout", "Make it exactly {} short bullet points.", ("2", "3", "4"), _count_items("bullet")),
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
PLAIN_ASKS = (
    ("sentence", "Describe {subject} in a single sentence."),
    ("include", 'Write a sentence about {subject} that has the word "{value}" in it.'),
    ("numbered", "Give a numbered list of {value} short facts on {subject}."),
    ("short", "Write a line about {subject}, of {value} words at most."),
    ("begin", 'Write a sentence on {subject} that starts with "{value}".'),
    ("bullets", "List {value} brief facts about {subject}, each after a dash."),
    ("include", 'Use "{value}" and "{subject}" together in a sentence.'),
)
"""Requests that have their one constraint built in. A small model overlooks one that follows the request."""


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


def make_staged_items(size: int) -> list[dict[str, Any]]:
    """Level 1 has a constraint built in, level 2 has one added, and level 3 has two or three."""
    draw, plain = random.Random("plain"), []
    for number in range(len(PLAIN_ASKS) * len(ALL_SUBJECTS)):
        (name, ask), subject = PLAIN_ASKS[number % len(PLAIN_ASKS)], ALL_SUBJECTS[number % len(ALL_SUBJECTS)]
        value = draw.choice(CONSTRAINTS[name].values)
        question = ask.format(subject=subject, value=value)
        plain.append({"question": question, "level": 1, "subject": subject, "constraints": {name: value}})
    return plain + [each | {"level": min(each["level"] + 1, 3)} for each in make_items(size, ALL_SUBJECTS)]


def is_followed(item: Mapping[str, Any], text: str) -> bool:
    said = without_echo(text, item["question"])
    if isinstance(text, StockReply) or count(said) < MIN_WORDS or loops(said):
        return False
    return _is_about(item["subject"], said) and all(_meets(said, *each) for each in item["constraints"].items())


def _is_about(subject: str, said: str) -> bool:
    """An answer that opens with "they" has taken up the subject too."""
    is_named = shares_stem(said, f"{subject} {OTHER_FORMS.get(subject, '')}")
    return is_named or not {"they", "these", "their"}.isdisjoint(words(said)[:3])


def _meets(said: str, name: str, value: str) -> bool:
    """A list's marks are no words and end no sentence."""
    return CONSTRAINTS[name].is_met(said if name in ("numbered", "bullets") else strip_list_marks(said), value)


_UNMENDABLE = ("begin", "short", "sentence", "commas", "avoid")
"""Constraints that, once broken, stay so whatever follows."""


def is_broken(item: Mapping[str, Any], said: str) -> bool:
    """Of the beginning of an answer."""
    fixed = ((name, value) for name, value in item["constraints"].items() if name in _UNMENDABLE)
    return count(said) >= MIN_WORDS and not all(_meets(said, name, value) for name, value in fixed)
