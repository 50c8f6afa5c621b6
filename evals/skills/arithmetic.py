"""Seeded sums and word problems. The generator knows each answer, which is never a number of the question."""

import math
import random
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from fractions import Fraction
from itertools import count, islice
from typing import Any

from refinery.checks import last_box
from refinery.models.replies import THOUGHTS, without_thinking
from refinery.text.markdown import strip_list_marks
from refinery.text.numbers import NUMBER, last_number, with_digits
from refinery.text.words import words

NAMES = ("Amara", "Bodhi", "Carys", "Dmitri", "Eszter", "Farid", "Greta", "Hiro", "Imke", "Joaquin", "Keira", "Lasse")
THINGS = ("buttons", "acorns", "postcards", "pebbles", "crayons", "walnuts", "ribbons", "corks", "feathers", "beads")

Problem = tuple[int, str, Callable[[int, int, int, int], int]]
"""A level, a question over the numbers a to d, and its answer."""

PROBLEMS: tuple[Problem, ...] = (
    (1, "What is {a} + {b}?", lambda a, b, c, d: a + b),
    (1, "What is {a} times {b}?", lambda a, b, c, d: a * b),
    (1, "Subtract {a} from {c}.", lambda a, b, c, d: c - a),
    (1, "What is half of {d}?", lambda a, b, c, d: d // 2),
    (1, "{name} has {a} {things} and finds {b} more. How many {things} is that in all?", lambda a, b, c, d: a + b),
    (1, "A jar holds {c} {things}. {name} takes out {a}. How many stay in the jar?", lambda a, b, c, d: c - a),
    (1, "There are {a} bags with {b} {things} in each. How many {things} are there?", lambda a, b, c, d: a * b),
    (1, "Which number is twice as large as {c}?", lambda a, b, c, d: 2 * c),
    (2, "{name} fills {a} tins with {c} {things} each, then loses {b} {things}. How many are left?",
     lambda a, b, c, d: a * c - b),
    (2, "A ferry leaves with {d} people. At an island {c} get off, and at the next {a} get on. How many are aboard?",
     lambda a, b, c, d: d - c + a),
    (2, "A kayak costs {c} coins to hire, plus {a} coins an hour. What does {name} pay for {b} hours?",
     lambda a, b, c, d: c + a * b),
    (2, "A garden is {c} metres long and {a} metres wide. How many metres of fence go all the way round it?",
     lambda a, b, c, d: 2 * (c + a)),
    (2, "Of {d} lanterns, 25% are red. How many are not red?", lambda a, b, c, d: d * 3 // 4),
    (2, "Solve for x: x / {a} + {b} = {c}", lambda a, b, c, d: (c - b) * a),
    (3, "{name} has {d} {things}, gives a quarter to a cousin, buys {a} packets of {b}, and then doubles the whole "
        "collection. Finally {c} get lost. How many remain?", lambda a, b, c, d: 2 * (d * 3 // 4 + a * b) - c),
    (3, "A kiln fires {c} tiles on the first day, and on each later day {a} more than on the day before. How many "
        "tiles has it fired after {b} days in all?", lambda a, b, c, d: b * c + a * b * (b - 1) // 2),
    (3, "A tank holds {d} litres. For {c} minutes a pump adds {c} litres a minute while a leak takes {a} litres a "
        "minute. Then {b} buckets of {a} litres are added. How many litres are in it?",
     lambda a, b, c, d: d + c * (c - a) + a * b),
    (3, "How many whole numbers from 1 to {d} are divisible by {a} or by {b}, or by both?",
     lambda a, b, c, d: sum(n % a == 0 or n % b == 0 for n in range(1, d + 1))),
    (3, "What is the remainder when {c} to the power of {a} is divided by {d}?", lambda a, b, c, d: c**a % d),
    (3, "A choir of {c} singers is joined by {a} more. Each singer then shakes hands once with every other, but {b} "
        "pairs forget to. How many handshakes are there?", lambda a, b, c, d: (c + a) * (c + a - 1) // 2 - b),
)  # fmt: skip
SHORT_PROBLEMS: tuple[Problem, ...] = (
    (1, "What is {c} + {b}?", lambda a, b, c, d: c + b),
    (1, "What is {c} - {b}?", lambda a, b, c, d: c - b),
    (1, "What is {d} + {a}?", lambda a, b, c, d: d + a),
    (1, "What is {a} x {b}?", lambda a, b, c, d: a * b),
    (1, "What is half of {d}?", lambda a, b, c, d: d // 2),
    (1, "Which number comes right after {d}?", lambda a, b, c, d: d + 1),
    (1, "{name} has {a} {things} and finds {b} more. How many {things} is that in all?", lambda a, b, c, d: a + b),
    (1, "{name} has {c} {things} and loses {a}. How many {things} are left?", lambda a, b, c, d: c - a),
    (1, "{name} has {c} red {things} and {b} blue ones. How many is that together?", lambda a, b, c, d: c + b),
    (1, "There are {a} bags with {b} {things} in each. How many {things} are there?", lambda a, b, c, d: a * b),
    *(problem for problem in PROBLEMS if problem[0] == 2),
    (2, "How many days are {a} weeks and {b} days?", lambda a, b, c, d: 7 * a + b),
    (3, "What is {d} times {c}?", lambda a, b, c, d: d * c),
    (3, "Work out {d} + {a} * ({c} - {b}).", lambda a, b, c, d: d + a * (c - b)),
    (3, "What is left over when {d}{a} is divided by {c}?", lambda a, b, c, d: (10 * d + a) % c),
    (3, "Add up the whole numbers from {a} to {c}, both included.", lambda a, b, c, d: sum(range(a, c + 1))),
    (3, "Find the least common multiple of {c} and {d}.", lambda a, b, c, d: math.lcm(c, d)),
    (3, "A sequence starts at {b} and rises by {a} each time. What is term {c}?", lambda a, b, c, d: b + a * (c - 1)),
    (3, "After a 20% discount a rug costs {d} coins. What did it cost before?", lambda a, b, c, d: d * 5 // 4),
    (3, "Three numbers have a mean of {d}. Two are {c} and {a}. What is the third?", lambda a, b, c, d: 3 * d - c - a),
    (3, "Each of {c} teams plays every other once. How many games is that?", lambda a, b, c, d: math.comb(c, 2)),
)
"""Problems that can be solved without written steps."""
MAX_DRAWS = 200
"""After this many draws without a new question, a kind is used up: "half of" has only 17."""
MIN_REASONING = 8
"""Words; an empty think block is no reasoning."""

_CHECK = re.compile(r"\b(?:check(?:ing)?|verif\w+|confirm|proof|because)\b", re.IGNORECASE)
_CONCLUDES = re.compile(r"\b(?:answer|so|therefore|thus|actually)\b|\\boxed", re.IGNORECASE)


def make_problems(size: int, seed: str, max_level: int = 3) -> list[dict[str, Any]]:
    """Return fewer than `size` if the questions run out."""
    kinds = [problem for problem in PROBLEMS if problem[0] <= max_level]
    return list(islice(_draw_problems(kinds, random.Random(seed)), size))


def make_short_problems(size: int) -> list[dict[str, Any]]:
    """All but the easy word problems ask for the result alone, since their steps would not fit the token limit."""
    problems = list(islice(_draw_problems(SHORT_PROBLEMS, random.Random("short")), size))
    for each in problems:
        if each["level"] > 1 or each["question"].startswith("What is"):
            each["question"] += "\nGive only the number."
    return problems


def _draw_problems(kinds: Sequence[Problem], draw: random.Random) -> Iterator[dict[str, Any]]:
    asked, unspent = set[str](), set(kinds)
    for number in count():
        if not unspent:
            return
        kind = kinds[(number + number // len(kinds)) % len(kinds)]  # no kind on every fifth place
        if kind in unspent and (problem := _draw_problem(kind, draw, asked)):
            asked.add(problem["question"])
            yield problem
        else:
            unspent.discard(kind)


def _draw_problem(kind: Problem, draw: random.Random, asked: set[str]) -> dict[str, Any] | None:
    level, template, solve = kind
    for _ in range(MAX_DRAWS):
        a, b = draw.sample(range(2, 10), 2)
        c, d = draw.randrange(11, 30), 4 * draw.randrange(8, 25)
        question = template.format(a=a, b=b, c=c, d=d, name=draw.choice(NAMES), things=draw.choice(THINGS))
        answer = solve(a, b, c, d)
        if question not in asked and answer > 1 and answer not in read_numbers(question):
            return {"question": question, "level": level, "reference": str(answer)}
    return None


def read_numbers(text: str) -> list[Fraction]:
    """Return the numbers in their order."""
    return [number[0] for match in NUMBER.finditer(text) if (number := last_number(match[0]))]


def read_results(text: str, question: str) -> list[Fraction]:
    """Return the numbers of an answer that its question lacks: "12 are left after the 3 were sold" ends on 12."""
    given = {abs(number) for number in read_numbers(question)}
    said = strip_list_marks(last_box(text) or text, ["number", "step"])
    return [number for number in read_numbers(said) if abs(number) not in given]


def is_solved(item: Mapping[str, Any], text: str) -> bool:
    """A number in words counts only as the whole answer: in a sentence, "one" is seldom the result."""
    in_digits = with_digits(text.strip(" \n.!*-|")) if not read_numbers(text) else ""
    return _find_result(in_digits if in_digits.isdecimal() else text, item["question"]) == int(item["reference"])


def _find_result(text: str, question: str) -> Fraction | None:
    """Return the last new number. One in a check of the result counts only if the check draws a conclusion."""
    check = _CHECK.search(text)
    conclusion = check and _CONCLUDES.search(text, check.end())
    parts = (text[conclusion.start() :] if conclusion else "", text[: check.start()] if check else "", text)
    return next((results[-1] for part in parts if (results := read_results(part, question))), None)


def is_reasoned(item: Mapping[str, Any], reply: str) -> bool:
    """Whether the whole reply has reasoning that ends, and after it the right answer."""
    answer = without_thinking(reply)
    reasoning = THOUGHTS.sub("", reply.removesuffix(answer))
    return len(words(reasoning)) >= MIN_REASONING and is_solved(item, answer)
