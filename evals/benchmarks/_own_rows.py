"""A user's rows as test items, for heldout.py and own.py: every turn, several references, and preference pairs.

With the defaults of `ItemsSpec` nothing here changes an item or a scoring function, so stored scores stay valid.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from evals.benchmarks._prose import measure_prose, score_similarity
from evals.benchmarks._tasks import Scored, Task, item, ranked, strip_reasoning, written
from refinery import templates
from refinery.checks import agrees, forms, key_facts
from refinery.checks.language import is_english
from refinery.data.pairs import rejected
from refinery.data.splits import normalise_prompt
from refinery.data.turns import every_turn
from refinery.errors import RowError, UserError
from refinery.records import Example
from refinery.spec.sections import EvaluateSpec, ItemsSpec


@dataclass(frozen=True)
class Asked:
    row: Example
    fields: dict[str, Any]
    """More fields of its item: `cluster`, and `others`, the further right answers."""


def list_asked(name: str, rows: Sequence[Example], options: ItemsSpec, measure: str) -> list[Asked]:
    """`measure`: a rule, or judge, similarity or loss."""
    asked = [
        Asked(each, {"cluster": row.id} if options.turns == "all" else {})
        for row in rows
        for each in (every_turn([row]) if options.turns == "all" else [row])
    ]
    if measure == "own_kind":  # prose has no rule, and is left to the loss
        asked = [each for each in asked if forms.find_form(strip_reasoning(each.row.answer)) != "prose"] or asked
    if measure == "loss" or not (options.references or options.merge_prompts):
        return asked
    groups: dict[object, list[Asked]] = {}
    for number, each in enumerate(asked):
        groups.setdefault(normalise_prompt(each.row.prompt) if options.merge_prompts else number, []).append(each)
    merged = []
    for first, *rest in groups.values():
        others = [strip_reasoning(each.row.answer) for each in rest]
        others += [text for each in (first, *rest) for text in _read_references(name, each.row, options)]
        merged.append(replace(first, fields=first.fields | {"others": list(dict.fromkeys(others))}))
    return merged


def _read_references(name: str, row: Example, options: ItemsSpec) -> list[str]:
    if options.references is None:
        return []
    try:
        listed = json.loads(templates.render(options.references, row.fields() | row.meta))
    except RowError, ValueError:
        listed = None
    if not isinstance(listed, list):
        cure = 'name a column that holds one, as in "{{ answers }}"'
        raise UserError(f"benchmark {name}: `references` gives no list for the row {row.question[:40]!r}; {cure}")
    return list(map(str, listed))


def build_item(asked: Asked, reference: str, measure: str) -> dict[str, Any]:
    """A judge is shown all references at once."""
    if measure == "judge":
        reference = "\n\nor, equally right:\n\n".join(dict.fromkeys([reference, *asked.fields.get("others", ())]))
    return item(asked.row.prompt, reference, asked=asked.row.conversation, **asked.fields)


def score_any(doc: Mapping[str, Any], text: str) -> dict[str, float]:
    return {"acc": float(any(agrees(doc["check"], text, each) for each in (doc["reference"], *doc["others"])))}


def check_key_facts(name: str, items: list[dict[str, Any]], settings: EvaluateSpec) -> Task:
    language = _find_language([f"{each['question']} {each['reference']}" for each in items])
    common = " ".join(sorted(key_facts.find_common_stems((each["reference"] for each in items), language)))
    items = [each | {"common": common, "language": language} for each in items]
    return written(name, items, score_key_facts, ("acc",), settings, metadata={"version": key_facts.VERSION})


def score_key_facts(doc: Mapping[str, Any], text: str) -> dict[str, float]:
    references, common = (doc["reference"], *doc.get("others", ())), set(doc["common"].split())
    mistakes = (key_facts.find_mistake(text, each, doc["question"], common, doc["language"]) for each in references)
    return {"acc": float(not all(mistakes))}


def _find_language(texts: Sequence[str]) -> str:
    if is_english(texts):
        return "en"
    import py3langid

    return py3langid.classify(" ".join(text[:500] for text in texts[:500]).encode("utf-8", "replace"))[0]


def score_nearest(doc: Mapping[str, Any], text: str) -> dict[str, float]:
    encoder, references = doc["named_encoder"] or doc["encoder"], (doc["reference"], *doc.get("others", ()))
    scores = (score_similarity({"encoder": encoder, "reference": each}, text) for each in references)
    return max(scores, key=lambda score: score["similarity"])


def measure_texts(
    name: str, measure: str, items: list[dict[str, Any]], options: ItemsSpec, settings: EvaluateSpec
) -> Task:
    """Like `measure_prose`, with the encoder that `options` names and the nearest of several references."""
    if measure != "similarity" or not (options.encoder or "others" in items[0]):
        return measure_prose(name, measure, items, settings)
    task = measure_prose(name, measure, [each | {"named_encoder": options.encoder or ""} for each in items], settings)
    return task | {"process_results": Scored(score_nearest, settings.samples.get(name, 1))}


def rank_pairs(name: str, rows: Sequence[Example], settings: EvaluateSpec) -> Task:
    """An item is right if its chosen answer is likelier per character than its rejected one. As in method dpo, a row
    without a pair does not count."""
    items = []
    for row in rows:
        try:
            choices = [row.answer, rejected(row)]
        except RowError:
            continue
        items.append({"question": row.conversation, "messages": row.prompt, "choices": choices, "gold": 0})
    if not items:
        raise UserError(f"benchmark {name}: no row has a rejected answer; add a column `rejected`")
    return ranked(name, items, settings, chat=True, primary="acc_norm")
