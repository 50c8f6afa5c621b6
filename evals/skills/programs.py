"""Seeded Python: small functions to write, checked by their syntax tree, and programs whose output is to be told."""

import ast
import random
import re
import warnings
from collections.abc import Callable, Mapping
from typing import Any

from evals.skills.arithmetic import read_numbers, read_results

FUNCTIONS = (
    ("add_up(a, b)", "the sum of a and b", "a + b", r"\+|sum\("),
    ("take_away(a, b)", "a minus b", "a - b", r"a - b"),
    ("times(a, b)", "the product of a and b", "a * b", r"a \* b|b \* a"),
    ("triple(n)", "three times n", "3 * n", r"3 \* n|n \* 3|n \+ n \+ n"),
    ("cube(n)", "n to the power of three", "n ** 3", r"\*\* 3|n \* n \* n|pow\(n, 3"),
    ("halve(n)", "half of n", "n / 2", r"/ 2|0\.5"),
    ("is_odd(n)", "whether n is odd", "n % 2 == 1", r"% 2 (?:== 1|!= 0|> 0)|& 1|bool\(n % 2"),
    ("is_negative(n)", "whether n is below zero", "n < 0", r"n < 0|0 > n"),
    ("larger(a, b)", "the larger of a and b", "max(a, b)", r"max\(|[<>]"),
    ("smallest(values)", "the smallest number in the list", "min(values)", r"min\(|<|sort"),
    ("total(values)", "the sum of the list", "sum(values)", r"sum\(|\+"),
    ("average(values)", "the mean of the list", "sum(values) / len(values)", r"/ |mean\("),
    ("first(values)", "the first element of the list", "values[0]", r"\[0\]|next\("),
    ("last(values)", "the last element of the list", "values[-1]", r"\[-1\]|- 1\]"),
    ("how_many(values)", "the number of elements in the list", "len(values)", r"len\(|\+= 1"),
    ("in_order(values)", "the list sorted from low to high", "sorted(values)", r"sort(?!.*reverse=True)"),
    ("shout(text)", "the text in upper case", "text.upper()", r"\.upper\("),
    ("whisper(text)", "the text in lower case", "text.lower()", r"\.lower\(|\.casefold\("),
    ("trim(text)", "the text without spaces at its start and end", "text.strip()", r"strip\("),
    ("count_words(text)", "the number of words in the text", "len(text.split())", r"split\(|findall\("),
    ("is_empty(text)", "whether the text has no characters", "not text", r"not text|== 0|== ''"),
    ("to_minutes(hours)", "that many hours in minutes", "hours * 60", r"\* 60|60 \*"),
    ("rectangle_area(width, height)", "the area", "width * height", r"width \* height|height \* width"),
    ("distance(a, b)", "the absolute difference of a and b", "abs(a - b)", r"abs\(|[<>]"),
    ("remainder(a, b)", "what is left when a is divided by b", "a % b", r"a % b|divmod\("),
    ("negate(n)", "n with the opposite sign", "-n", r"-n|-1"),
    ("successor(n)", "the whole number that follows n", "n + 1", r"n \+=? 1|1 \+ n"),
    ("has(values, wanted)", "whether wanted is in the list", "wanted in values",
     r"(?:return|if) wanted in values(?! else)|=="),
    ("positives(values)", "a list of the numbers above zero", "[v for v in values if v > 0]", r"> 0|0 <"),
    ("unique(values)", "the set of the list's elements", "set(values)", r"set\(|not in"),
    ("hyphenate(parts)", "the strings of the list joined by hyphens", "'-'.join(parts)", r"'-'\.join"),
    ("keys_of(mapping)", "a list of the dictionary's keys", "list(mapping)", r"\.keys\(|list\(mapping|in mapping"),
    ("repeat(text, n)", "the text n times in a row", "text * n", r"text \* n|n \* text|range\(n"),
    ("swap(a, b)", "a tuple of b and a, in that order", "(b, a)", r"\(b, a\)"),
    ("to_cents(euros)", "that many euros in cents", "euros * 100", r"\* 100|100 \*"),
    ("square_perimeter(side)", "the perimeter of the square", "4 * side", r"4 \* side|side \* 4"),
    ("is_adult(age)", "whether age is 18 or more", "age >= 18", r">= 18|> 17|< 18|18 <="),
    ("initial(name)", "the first letter of the name", "name[0]", r"\[0\]|\[:1\]"),
    ("ends_with_dot(text)", "whether the text ends with a full stop", "text.endswith('.')",
     r"(?:endswith\(|== )'\.'(?! )"),
    ("longest(texts)", "the longest string in the list", "max(texts, key=len)", r"len"),
)  # fmt: skip
"""Signature, what it returns, one right expression, and a pattern that any right body has once `ast` has printed it."""

PROGRAMS: tuple[tuple[int, str, Callable[[int, int, int], int]], ...] = (
    (2, "x = {a}\ny = x * {b}\nprint(y + {c})", lambda a, b, c: a * b + c),
    (2, "values = [{a}, {c}, {b}]\nprint(max(values) - values[0])", lambda a, b, c: c - a),
    (2, "word = 'ab' * {a}\nprint(len(word) + {c})", lambda a, b, c: 2 * a + c),
    (2, "n = {c}\nif n % 2 == 0:\n    n += {a}\nelse:\n    n *= {b}\nprint(n)",
     lambda a, b, c: c * b if c % 2 else c + a),
    (2, "stock = {{'nails': {c}, 'bolts': {a}}}\nstock['nails'] += {b}\nprint(sum(stock.values()))",
     lambda a, b, c: a + b + c),
    (2, "def scale(n, by={a}):\n    return n * by\n\nprint(scale({c}) - scale({b}))", lambda a, b, c: (c - b) * a),
    (3, "total = 0\nfor i in range({a}, {c}, {b}):\n    if i % 3:\n        total += i\nprint(total)",
     lambda a, b, c: sum(i for i in range(a, c, b) if i % 3)),
    (3, "first = [{a}, {b}]\nsecond = first\nthird = first[:]\nsecond.append({c})\nthird += first\nprint(sum(third))",
     lambda a, b, c: 2 * (a + b) + c),
    (3, "def collect(n, seen=[]):\n    seen.append(n)\n    return sum(seen)\n\ncollect({a})\ncollect({b}, [])\n"
        "print(collect({c}))", lambda a, b, c: a + c),
    (3, "def walk(n):\n    return {a} if n < {b} else n + walk(n - {b})\n\nprint(walk({c}))",
     lambda a, b, c: a + sum(range(c, b - 1, -b))),
    (3, "adders = [lambda n: n + i for i in range({a})]\nprint(sum(f({c}) for f in adders))",
     lambda a, b, c: a * (c + a - 1)),
    (3, "squares = [n * n for n in range({c})]\nprint(sum(squares[-{a}::{b}]))",
     lambda a, b, c: sum(n * n for n in range(c - a, c, b))),
)  # fmt: skip
READ = "What does this Python program print? End your reply with the output.\n\n```python\n{code}\n```"
READ_BRIEFLY = "```python\n{code}\n```\n\nWhich number is printed? Do not explain."


def make_items(programs: int) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = [
        {
            "question": f"Write a Python function {signature} that returns {result}.",
            "level": 1,
            "reference": f"def {signature}:\n    return {expression}",
            "signature": signature,
            "body": pattern,
        }
        for signature, result, expression, pattern in FUNCTIONS
    ]
    return items + make_outputs(programs, READ)


def make_outputs(size: int, request: str) -> list[dict[str, Any]]:
    draw, asked, items = random.Random("programs"), set[str](), []
    while len(asked) < size:
        level, template, output = PROGRAMS[len(asked) % len(PROGRAMS)]
        (a, b), c = draw.sample(range(2, 10), 2), draw.randrange(11, 30)
        code, answer = template.format(a=a, b=b, c=c), output(a, b, c)
        if code not in asked and answer > 1 and answer not in read_numbers(code):
            asked.add(code)
            items.append(
                {"question": request.format(code=code), "level": level, "reference": str(answer), "code": code}
            )
    return items


def is_right(item: Mapping[str, Any], text: str) -> bool:
    """An output may stand before its explanation or after it."""
    if "signature" in item:
        return _defines(text, item["signature"], item["body"])
    without_functions = re.sub(r"(?m)^def .*(?:\n[ \t].*)*", "", text)
    results = read_results(without_functions, item["question"])
    return int(item["reference"]) in results[:1] + results[-1:]


def has_ended_function(item: Mapping[str, Any], text: str) -> bool:
    """Whether an unindented line follows the function, so that `is_right` reads nothing further."""
    source = _find_function(text, item["signature"].partition("(")[0]) if "signature" in item else None
    return source is not None and bool(text[source.end() :].strip())


def _find_function(text: str, name: str) -> re.Match[str] | None:
    return re.search(rf"\bdef {name}\(.*(?:\n(?:[ \t].*|$))*", text, re.MULTILINE)


def _defines(text: str, signature: str, pattern: str) -> bool:
    """Whether the text defines this function, which returns something and has the pattern in its body."""
    name, _, arguments = signature.rstrip(")").partition("(")
    source = _find_function(text, name)
    lines = source[0].splitlines() if source else []
    for end in range(len(lines), 0, -1):  # the token limit may have cut the last lines
        try:
            with warnings.catch_warnings(action="ignore"):
                function = ast.parse("\n".join(lines[:end])).body[0]
        except SyntaxError, ValueError, RecursionError:
            continue
        assert isinstance(function, ast.FunctionDef)
        body = "\n".join(map(ast.unparse, function.body[ast.get_docstring(function) is not None :]))
        same_arguments = [each.arg for each in function.args.args] == arguments.split(", ")
        return same_arguments and "return " in body and re.search(pattern, body) is not None
    return False
