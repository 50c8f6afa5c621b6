"""What answers are rewritten for. A purpose is a prompt and what must hold; it becomes steps of the written spec."""

import json
import re
from dataclasses import dataclass, replace
from typing import Any, get_args

from refinery.checks.faithfulness import Part
from refinery.checks.language import LANGUAGES, asks_translation, find_named_language
from refinery.errors import UserError, did_you_mean
from refinery.ops._rewrite_presets import LAYOUT, TASK
from refinery.ops.language_filter import SURE_LANGUAGE
from refinery.recipe.outline import Entry, Lines
from refinery.text.words import words
from refinery.versions import install_command

SAME, ANY = "same", "any"
MAX_SHORTENED = 0.9

_NAMING_BLOCKS = r"list|bullet|step|table|paragraph|sentence|prose|line|layout|format|markdown|plain text|words"
NAMES_LAYOUT: dict[Part, str] = {
    "lists": _NAMING_BLOCKS,
    "tables": _NAMING_BLOCKS,
    "closing_line": r"clos|last|final|end\b|sign|source|####|format|layout",
}
"""An instruction with such a word may ask for another layout of that part."""
_TRANSLATE = re.compile(r"translate(?:\s*[:=]\s*(?P<named>.*)|(?:\s+(?:in)?to)?\s*(?P<word>\w*)\.?)", re.IGNORECASE)


@dataclass(frozen=True)
class RewritePurpose:
    """Under every purpose, nothing may be contradicted."""

    summary: str
    """What becomes of each answer, for the user."""
    preset: str
    """Of `rewrite`."""
    prompt: str | None = None
    """In place of the preset's."""
    allow: tuple[str, ...] = ()
    """Claims that may be "added" or "dropped"."""
    language: str = SAME
    """Or a code, or ANY if it changes to one that has none."""
    script: str | None = None
    """Of Chinese."""
    layout: tuple[Part, ...] = get_args(Part)
    must_differ: bool = False
    """A light edit is no use."""
    max_length: float | None = None
    """As a share of the reference's."""
    is_greedy: bool = False
    """There is one right text, so none is sampled."""
    instruction: str | None = None
    """For the judge."""
    lowers_loss: bool = False
    """The text is to be likelier under the model, so a local one searches for it, and may prefer the reference."""


CLOSER = RewritePurpose("is said in the model's own words", "closer", must_differ=True, lowers_loss=True)
IN_A_SENTENCE = RewritePurpose("is said in a full sentence", "sentence", lowers_loss=True)
"""What `run` does by default to answers of a few words."""
PURPOSES = {
    "closer": CLOSER,
    "mend": RewritePurpose("has its spelling and grammar mended", "mend", is_greedy=True),
    "shorten": RewritePurpose(
        "is shortened, and may lose details", "shorten", allow=("dropped",), max_length=MAX_SHORTENED
    ),
}
"""And translate:LANGUAGE."""


def choose_purpose(given: str | None, *, are_english: bool) -> RewritePurpose:
    """`given`: the value of --purpose. Raises UserError if it is empty, or lacks a language."""
    text = "closer" if given is None else given.strip()
    if not text:
        raise UserError(f"--purpose is empty; give one of {', '.join(PURPOSES)}, translate:LANGUAGE, or an instruction")
    if named := PURPOSES.get(text.lower()):
        return named
    if found := _TRANSLATE.fullmatch(text):
        if not (found["named"] or found["word"]):
            raise UserError("--purpose translate needs a language, as in --purpose translate:German")
        if found["named"] or _find_code(found["word"]):
            return _translate_into(found["named"] or found["word"])
    return _follow(text, are_english)


def _find_code(language: str) -> str | None:
    """Of "German", "de" or "Brazilian Portuguese"."""
    if language.lower() in LANGUAGES.values():
        return language.lower()
    return next(filter(None, map(LANGUAGES.get, reversed(words(language)))), None)


def _translate_into(language: str) -> RewritePurpose:
    name = next((name.title() for name, code in LANGUAGES.items() if code == language.lower()), language)
    task = f"Translate the text into {_quote(name)}. Add nothing and leave nothing out; digits stay digits.{LAYOUT}"
    code = _find_code(language) or ANY
    script = next((each for each in ("simplified", "traditional") if each in words(language)), None)
    purpose = RewritePurpose(f"is translated into {name}", "faithful", TASK.format(task=task), is_greedy=True)
    return replace(purpose, language=code, script=script if code == "zh" else None)


def _follow(instruction: str, are_english: bool) -> RewritePurpose:
    task = (
        "Rewrite the text by the instruction below. Unless it says otherwise, keep every fact, name and number,\n"
        f"the language and the layout, and add no fact.\n\nThe instruction:\n{_quote(instruction)}\n"
    )
    hint = did_you_mean(instruction, [*PURPOSES, "translate"]) if instruction.isalpha() else ""
    summary = f'is rewritten as "{" ".join(instruction.split())}"{hint} says'
    named = [part for part, names in NAMES_LAYOUT.items() if re.search(rf"(?i)(?<!\w)(?:{names})", instruction)]
    layout = tuple(part for part in get_args(Part) if part not in named)
    purpose = RewritePurpose(summary, "faithful", TASK.format(task=task), layout=layout, instruction=instruction)
    if not (code := find_named_language(instruction)):
        return replace(purpose, language=ANY if asks_translation(instruction) else SAME)
    return purpose if code == "en" and are_english else replace(purpose, language=code)


def _quote(text: str) -> str:
    """The user's words are text, and no template."""
    return f"{{{{ {json.dumps(text, ensure_ascii=False)} }}}}" if "{" in text else text


def outline_prompt(purpose: RewritePurpose, samples: int) -> dict[str, Any]:
    """Return the keys of a `rewrite`."""
    keys: dict[str, Any] = {"preset": purpose.preset}
    if purpose.prompt:
        keys["prompt"] = Entry(Lines(purpose.prompt))
    if not purpose.is_greedy:
        keys["samples"] = samples
    elif purpose.prompt:
        keys["temperature"] = 0
    if purpose.language != SAME or "closing_line" not in purpose.layout:
        keys["keep_form"] = False
    return keys


def outline_terms(purpose: RewritePurpose) -> dict[str, Any]:
    """Return the keys of a `faithfulness_filter`."""
    keys = {"allow": purpose.allow, "translation": purpose.language != SAME, "instruction": purpose.instruction}
    keys = {key: value for key, value in keys.items() if value}
    if purpose.layout != get_args(Part):
        keys["keeps_layout"] = purpose.layout
    return keys


def outline_form_filters(purpose: RewritePurpose) -> dict[str, dict[str, Any]]:
    """Return the steps that check length and language, by name and without `from`."""
    steps: dict[str, dict[str, Any]] = {}
    if purpose.max_length:
        steps["shorter"] = {"op": "length_filter", "unit": "characters", "max_ratio": purpose.max_length}
    if purpose.language not in (SAME, ANY):
        wanted: dict[str, Any] = {"languages": [purpose.language]}
        if purpose.script:
            wanted["script"] = purpose.script
        steps["in_language"] = {"op": "language_filter", **wanted, "min_confidence": SURE_LANGUAGE}
    return steps


def describe_purpose(purpose: RewritePurpose) -> str:
    sentence = f"Each answer {purpose.summary}."
    if purpose.language != SAME and "in_language" not in outline_form_filters(purpose):
        cure = "" if purpose.language == ANY else f" ({install_command('checks')} adds one)"
        sentence += f" No step checks which language it is then in{cure}."
    return sentence
