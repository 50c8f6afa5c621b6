"""The scores that a step recorded for a row, in words."""

from collections.abc import Iterator, Mapping
from typing import Any

from refinery.checks.faithfulness import KNOWN_PAIRS, Doubt

WORDS = {
    "checked_by": "checked by {}",
    "entailment": "its least supported sentence follows with probability {}",
    "doubt": "in doubt: {}",
    "doubts": "in doubt: {}",
    "weakest": "least supported: {}",
    "judge_trial": f"the judge got {{}} of {len(KNOWN_PAIRS)} known texts right",
    "valid": "usable drafts: {}",
    "mean": "mean grade {}",
    "stop_at": "a grade of {} ends the rounds",
    "min_score": "a grade of {} is needed",
    "line": "decided in line {}",
    "reasons": "{}",
}


def describe_scores(scores: Mapping[str, Any]) -> list[str]:
    """Return a phrase for each score that says something."""
    drafts = len(scores["reasons"]) if isinstance(scores.get("reasons"), list) else 0
    phrases = []
    for name, value in scores.items():
        if value in (None, [], {}, "") or _is_said_elsewhere(name, scores, drafts):
            continue
        if name == "winner" and isinstance(value, int):
            phrases.append(f"draft {value + 1} was taken")
        elif name == "chosen" and "rounds" in scores:
            phrases.append(f"round {value + 1} was taken")
        elif name == "rounds" and isinstance(value, list):
            phrases += [f"round {number}: {_word_round(each)}" for number, each in enumerate(value, 1)]
        elif words := _word_value(name, value, drafts):
            phrases.append(_name_score(name).format(words))
    return phrases


def _is_said_elsewhere(name: str, scores: Mapping[str, Any], drafts: int) -> bool:
    """The outcome itself says what became of a single draft, and `cosines` repeats its `cosine`."""
    if name in ("winner", "reasons"):
        return drafts == 1 or (name == "winner" and drafts == 0 and scores[name] == 0)
    return name.endswith("s") and name[:-1] in scores and scores[name] == [scores[name[:-1]]]


def _name_score(name: str) -> str:
    plain = name.replace("_", " ").replace("{", "{{").replace("}", "}}")
    if name in WORDS:
        return WORDS[name]
    if name.startswith("min_"):
        return f"{plain.removeprefix('min ')} of at least {{}} is needed"
    if name.startswith("max_"):
        return f"{plain.removeprefix('max ')} of at most {{}} is allowed"
    return f"{plain} {{}}"


def _word_value(name: str, value: Any, drafts: int) -> str:
    if not (isinstance(value, list) and len(value) == drafts > 1):
        return _word(name, value)
    words = [_word(name, each) or ("passed" if name == "reasons" else "") for each in value]
    if len(set(words)) == 1 and name != "reasons":
        return words[0]
    if name == "reasons":
        return ", ".join(f"draft {number}: {each}" for number, each in enumerate(words, 1))
    return ", ".join(f"{each} (draft {number})" for number, each in enumerate(words, 1) if each)


def _word(name: str, value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, float):
        return f"{value:.4g}"
    if isinstance(value, list):
        return ", ".join(filter(None, (_word(name, each) for each in value)))
    if isinstance(value, Mapping) and {"change", "sentence"} <= value.keys():
        return value["sentence"] if name == "weakest" else str(Doubt(**value))
    if isinstance(value, Mapping):
        return f"({'; '.join(describe_scores(value))})"
    return str(value).replace("_", " ") if name == "reasons" else str(value)


def _word_round(scores: Any) -> str:
    if not isinstance(scores, Mapping):
        return _word("", scores)
    rest = describe_scores({name: value for name, value in scores.items() if name != "judges"})
    return ", ".join([*_word_grades(scores.get("judges") or {}), *rest])


def _word_grades(grades: Mapping[str, Any]) -> Iterator[str]:
    for label, grade in grades.items():
        yield f"{label.partition(':')[2].replace('_', ' ') or label} gave {_word('', grade) or 'no grade'}"
