"""Whether a response says what its reference says, by a model's verdict."""

import difflib
import re
from collections.abc import Sequence
from typing import Any

from refinery.checks.faithfulness.records import STRICT, Doubt, Leeway, Texts
from refinery.checks.grades import parse_verdict
from refinery.checks.language import is_english
from refinery.errors import RowError
from refinery.records import Message
from refinery.text.courtesy import strip_courtesies
from refinery.text.markdown import find_list_marks
from refinery.text.sentences import split_sentences

PROMPT = """\
{ask} Other words {order}. {remarks}It does not if it {faults} or contradicts one. If it does, reply YES. If it does \
not, reply NO, and on the next line write {labels} or CONTRADICTED, a colon, and the sentence concerned.

{instruction}Question:
{question}

Reference:
{reference}

Response:
{response}

{doubts}{ask}"""
"""A small judge hangs on the wording: with two more faults in the list, SmolLM3-3B said NO to 48 of 50 pairs. So a
remark is added only where it applies, and a change is tried on the tuning part of tests/bench/faithfulness.py."""
SAYS_THE_SAME = "Does the response say what the reference says?"
STAYS_TRUE = "Does the response stay true to the reference?"
FOLLOWS = "Does the response follow the instruction and stay true to the reference?"
ANY_ORDER = "and another order do not matter"
IN_ORDER = "do not matter, but steps must keep their order"
SOUND_STEPS = (
    "It may take other steps, but a step that does not follow from the question is a contradiction, even if the result "
    "is right. "
)
DOUBTS = {
    "new_number": "Look at the number {} in the response. It is a fault unless the reference has that amount too.",
    "lost_number": "Look at the number {} in the reference. It is a fault unless the response has that amount too.",
    "new_name": 'Look at the word "{}" in the response. It is a fault if it names something new.',
    "lost_words": "The response lacks many of the reference's words. It is a fault if a claim has gone with them.",
}
"""None is a question, whose YES or NO would be taken for the verdict."""
_SEQUENCE = re.compile(r"\b(?:first|then|next|afterwards?|after that|before|finally|steps?)\b", re.IGNORECASE)
_HOW_TO = re.compile(r"\bhow (?:do|can|should|to|is|are)\b|\bwhat (?:do|should|now)\b", re.IGNORECASE)
_NAMED = re.compile(r"\b(added|dropped|contradicted|ignored)\b[*_ ]*:?(.*)", re.IGNORECASE | re.DOTALL)


def write_request(texts: Texts, leeway: Leeway = STRICT, doubts: Sequence[Doubt] = ()) -> list[Message]:
    """`doubts`: those of the rules, which the judge is to settle."""
    has_greeting = any(strip_courtesies(text, with_assent=True) != text for text in (texts.reference, texts.response))
    remarks = {
        "A greeting is no claim. ": has_greeting or leeway.instruction,
        "A false calculation is a contradiction. ": "=" in texts.response,
        SOUND_STEPS: leeway.is_solution,
        "The response is a translation. ": leeway.is_translation,
        "It may say more. ": leeway.may_add,
        "It may leave details out, but not the answer itself. ": leeway.may_drop,
        "What the instruction asks for is no fault. ": leeway.instruction,
    }
    faults = {
        ("IGNORED", "ignores the instruction"): leeway.instruction,
        ("ADDED", "adds a claim"): not leeway.may_add,
        ("DROPPED", "drops a condition of a claim" if leeway.may_drop else "drops a claim"): True,
    }
    labels, phrases = zip(*(fault for fault, counts in faults.items() if counts), strict=True)
    content = PROMPT.format(
        ask=FOLLOWS if leeway.instruction else STAYS_TRUE if leeway.may_add or leeway.may_drop else SAYS_THE_SAME,
        order=IN_ORDER if _may_have_steps(texts) else ANY_ORDER,
        remarks="".join(remark for remark, applies in remarks.items() if applies),
        faults=", ".join(phrases),
        labels=", ".join(labels),
        instruction=f"Instruction:\n{leeway.instruction}\n\n" if leeway.instruction else "",
        question=texts.prompt,
        reference=texts.reference,
        response=texts.response,
        doubts="".join(f"{DOUBTS[each.reason].format(each.detail)}\n\n" for each in doubts if each.reason in DOUBTS),
    )
    return [{"role": "user", "content": content}]


def _may_have_steps(texts: Texts) -> bool:
    has_signs = find_list_marks(texts.reference) or _SEQUENCE.search(texts.reference) or _HOW_TO.search(texts.request)
    return bool(has_signs) or not is_english([texts.question, texts.reference])


def read_verdict(text: str, texts: Texts) -> Doubt | None:
    """Raises RowError unless the judge's text says YES or NO."""
    named = _NAMED.search(text)
    verdict = parse_verdict(text[: named.start()] if named else text)
    if verdict is None:
        raise RowError("unknown_verdict", text[:80])
    if verdict:
        return None
    change: Any = named[1].lower() if named else "changed"
    if change == "ignored":
        return Doubt("ignores_instruction", "changed", "")
    sentences = split_sentences(texts.reference if change == "dropped" else texts.response)
    return Doubt("judged_unfaithful", change, _find_quoted(named[2] if named else "", sentences))


def _find_quoted(quote: str, sentences: Sequence[str]) -> str:
    """A judge seldom quotes to the letter."""
    quote = quote.strip(' \n*"“”')
    holding = [sentence for sentence in sentences if quote and (quote in sentence or sentence in quote)]
    return next(iter(holding or difflib.get_close_matches(quote, sentences, 1, 0.4)), "")
