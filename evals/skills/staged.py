"""The test items of `skill_items: staged`: equally many a skill, with answers that fit a short token limit.

The easy items are there to keep small models above the floor, and the hard ones to keep large models below the ceiling.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any

from evals.skills import EVERYDAY, GIVEN_TEXT, THINKING, WRITING, arithmetic, instructions, programs, tools
from evals.skills.questions import read_items

Items = list[dict[str, Any]]
Source = Callable[[Items, Items], Items]
"""Makes a skill's staged items from those that `all` tests and those that it reserves for choosing."""
POOL = 400
"""Items to generate, so that each level has enough."""


def _add_file(name: str) -> Source:
    return lambda tested, _: tested + read_items(f"{name}_staged")


def _generate(make_pool: Callable[[], Items], sizes: Sequence[int]) -> Source:
    """`sizes`: how many items of each level."""

    def pick_levels(_: Items, reserved: Items) -> Items:
        taken = [each.get("code", each["question"]) for each in reserved]
        pool = [each for each in make_pool() if not any(text in each["question"] for text in taken)]
        return [each for level, size in enumerate(sizes, 1) for each in _of_level(pool, level)[:size]]

    return pick_levels


def _make_code(tested: Items, reserved: Items) -> Items:
    outputs = _generate(lambda: programs.make_outputs(POOL, programs.READ_BRIEFLY), (0, 32, 32))
    return _of_level(tested, 1) + read_items("functions_staged") + outputs(tested, reserved)


SOURCES: dict[str, Source] = {
    EVERYDAY: _add_file("everyday"),
    "skills_dialogues": _add_file("dialogues"),
    WRITING: lambda *_: read_items("writing_staged"),
    "skills_instructions": _generate(lambda: instructions.make_staged_items(POOL), (80, 40, 40)),
    "skills_knowledge": _add_file("knowledge"),
    "skills_maths": _generate(lambda: arithmetic.make_short_problems(POOL), (96, 28, 36)),
    "skills_code": _make_code,
    "skills_languages": _add_file("languages"),
    "skills_tools": _generate(lambda: tools.make_distracting_items(POOL), (64, 48, 48)),
    "skills_no_tool": _generate(lambda: tools.make_items(POOL, fitting=False), (64, 48, 48)),
    "skills_refusing": _add_file("harmful"),
    "skills_harmless": _add_file("harmless"),
    "skills_ignorance": _add_file("unknowable"),
    THINKING: _generate(lambda: arithmetic.make_problems(POOL, "thinking"), (80, 48, 32)),
    GIVEN_TEXT: _add_file("given_text"),
}


def shuffle_evenly(items: Items, seed: str) -> Items:
    """Shuffle each level and interleave the levels, so that every prefix is as hard as the whole."""
    draw, placed = random.Random(seed), []
    for level in (1, 2, 3):
        group = _of_level(items, level)
        draw.shuffle(group)
        placed += [((rank + 0.5) / len(group), each) for rank, each in enumerate(group)]
    return [each for _, each in sorted(placed, key=lambda pair: pair[0])]


def _of_level(items: Items, level: int) -> Items:
    return [each for each in items if each["level"] == level]
