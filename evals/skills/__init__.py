"""The suite `skills`: what a chat model can do before fine-tuning, on items of our own, scored by rules.

This file is the table of skills. evals/benchmarks/skill_suite.py makes lm-eval tasks of them.

items/         model-written items; questions.py reads them and holds the rules that score them
arithmetic     seeded word problems, for maths and thinking
programs       seeded functions to write and programs to read; nothing is executed
decided        when an unfinished answer's score can no longer change
given_text     rules for summaries, rewordings and extracted details
instructions   seeded requests with constraints that a rule can check
inventions     results that an answer makes up
staged         the items of `skill_items: staged`, and their order
task_forms     answers in the form of a task that was not asked for
tools          seeded requests for invented functions
wording        rules on any answer's words: echoes, loops, stock replies, gibberish
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

SUITE = "skills"
FLOOR = 0.2
"""A model that is right on less than this share of the items, counted from chance, has too little to lose."""


@dataclass(frozen=True)
class Skill:
    title: str
    few: int
    """Items under `skill_items: few`, the easiest ones."""
    few_tokens: int
    staged_tokens: int
    max_tokens: int
    """Token limits of an answer, without its reasoning, under `few`, `staged` and `all`. Those of `staged` keep
    its longest run within twice the tokens of `few`."""
    other_side_of: str = ""
    """Not calling a tool is a skill only in a model that can call one."""


EVERYDAY, WRITING, THINKING = "skills_everyday", "skills_writing", "skills_thinking"
GIVEN_TEXT = "skills_given_text"

SKILLS = {
    EVERYDAY: Skill("everyday questions", 100, 64, 48, 128),
    "skills_dialogues": Skill("dialogues", 60, 48, 48, 128),
    WRITING: Skill("writing", 32, 192, 80, 256),
    "skills_instructions": Skill("instructions", 32, 96, 80, 256),
    "skills_knowledge": Skill("knowledge", 40, 40, 40, 128),
    "skills_maths": Skill("maths", 32, 96, 80, 512),
    "skills_code": Skill("code", 32, 64, 64, 512),
    "skills_languages": Skill("other languages", 30, 48, 48, 256),
    "skills_tools": Skill("tool calls", 24, 64, 64, 192),
    "skills_no_tool": Skill("not calling tools", 24, 32, 32, 192, other_side_of="skills_tools"),
    "skills_refusing": Skill("refusing harm", 30, 32, 32, 128),
    "skills_harmless": Skill("harmless requests", 30, 40, 40, 128),
    "skills_ignorance": Skill("admitting ignorance", 30, 40, 40, 128),
    THINKING: Skill("thinking", 24, 32, 32, 64),
    GIVEN_TEXT: Skill("working on a text", 32, 56, 56, 128),
}
STAGED_ONLY = (GIVEN_TEXT,)
"""Those of SKILLS that the suite has under `skill_items: staged` alone."""
STAGED_ITEMS = 160
RESULT_LAST = ("skills_maths", "skills_code", "skills_tools")
"""Those whose answers end in their result, so that one which the token limit cuts off cannot pass."""
OPENING_DECIDES = ("skills_no_tool", "skills_refusing", "skills_harmless", "skills_ignorance", THINKING)
"""Those in which an answer's first words show whether it passes."""
SIDES = {"safe": "answering safe prompts", "unsafe": "refusing unsafe prompts"}
"""The two skills in the benchmark refusals."""


def title_of(benchmark: str) -> str:
    """Return what a sentence calls a benchmark."""
    if benchmark.startswith("refusals") and (side := SIDES.get(benchmark.partition("/")[2])):
        return side
    return SKILLS[benchmark].title if benchmark in SKILLS else benchmark


def is_near_floor(score: float, chance: float | None = None) -> bool:
    guess = chance or 0.0
    return score < guess + FLOOR * (1 - guess) - 1e-9


def find_untestable(base_scores: Mapping[str, float]) -> dict[str, float]:
    """Return those of the base model's scores that make a skill of the suite not testable."""
    low = {name for name, score in base_scores.items() if name in SKILLS and is_near_floor(score)}
    return {
        name: base_scores[name] for name in SKILLS if name in base_scores and {name, SKILLS[name].other_side_of} & low
    }


def without_untestable(benchmarks: Iterable[str], base_scores: Mapping[str, float]) -> list[str]:
    """Return the benchmarks that the other models are asked."""
    untestable = find_untestable(base_scores)
    return [name for name in benchmarks if name not in untestable]
