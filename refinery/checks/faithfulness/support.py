"""A question and its answer against the passage that they were written from."""

from collections.abc import Sequence
from dataclasses import replace

from pydantic import model_validator

from refinery.checks.faithfulness.check import Models, check_texts
from refinery.checks.faithfulness.layout import Part
from refinery.checks.faithfulness.leaks import find_pointer
from refinery.checks.faithfulness.records import Checked, Doubt, Leeway, Texts
from refinery.checks.faithfulness.rules import find_changed_negation, find_new_name, find_new_number
from refinery.checks.faithfulness.settings import Faithfulness
from refinery.checks.faithfulness.statements import FRAGMENT_WORDS, is_lead_in
from refinery.text.sentences import is_finished
from refinery.text.stems import read_stems
from refinery.text.words import count, words

MIN_NEW_WORDS = 2
"""That a further sentence must explain of an answer, to count as its support."""


class Support(Faithfulness):
    """The check of a rewrite in one direction: an answer may leave out most of its passage, and add nothing."""

    keeps_layout: tuple[Part, ...] = ()

    @property
    def leeway(self) -> Leeway:
        return Leeway(may_drop=True, is_translation=self.translation, is_excerpt=True)

    @model_validator(mode="after")
    def _consistent(self) -> Support:
        unused = "allow", "keeps_layout", "instruction", "worked", "guided"
        self.refuse_unused(True, "on a passage", *unused)
        return self


def find_support(question: str, answer: str, statements: Sequence[str]) -> list[str]:
    """Return the statements that the answer is made of, in their order. What it adds to its question counts most."""
    stems, asked = {each: read_stems(each) for each in statements if not is_lead_in(each)}, read_stems(question)
    said, chosen = read_stems(answer), set[str]()
    while stems:
        best = max(stems, key=lambda each: 2 * len(stems[each] & said - asked) + len(stems[each] & asked))
        explained = stems.pop(best)
        if chosen and len(explained & said - asked) < min(MIN_NEW_WORDS, len(explained) or 1):
            break
        chosen.add(best)
        said, asked = said - explained, asked - explained
    return [each for each in dict.fromkeys(statements) if each in chosen]


async def check_support(
    question: str, answer: str, heading: str, statements: Sequence[str], params: Support, ctx: Models
) -> Checked:
    """Raises RowError as `check_text` does. The question is the writer's too, so unlike a user's it proves nothing:
    only a judge, which reads it as a question, may let the answer lean on it. `statements`: the passage's."""
    for text in (question, answer):
        if pointer := find_pointer(text, is_question=text is question):
            return Checked("rules", Doubt("not_standalone", "added", text, pointer))
    if not read_stems(answer):
        return Checked("rules", Doubt("bare_answer", "dropped", ""))
    if words(question) == words(answer):
        return Checked("rules", Doubt("repeats_question", "added", answer))
    is_fragment = count(answer) <= FRAGMENT_WORDS
    sentences = _join_items([heading, *statements])
    if is_fragment:  # it holds wherever its words stand, so only what its question is about may count
        shared = [len(read_stems(question) & read_stems(each) - read_stems(heading)) for each in sentences]
        sentences = [each for each, size in zip(sentences, shared, strict=True) if size == max(shared)]
    texts = Texts("\n".join(sentences), answer, question if is_fragment else heading, question)
    checked = await check_texts(texts, params, ctx)
    if checked.doubt or checked.by == "judge":
        return checked
    unasked = replace(texts, prompt="")
    doubt = find_new_number(unasked) or find_new_name(unasked)
    if checked.by == "rules":
        doubt = doubt or find_changed_negation(Texts(" ".join(find_support(question, answer, statements)), answer))
    return Checked("rules", doubt) if doubt else checked


def _join_items(statements: Sequence[str]) -> list[str]:
    """Return finished sentences. Bullets that are no sentences finish the line that announces them."""
    sentences, is_open = list[str](), False
    for statement in filter(None, statements):
        if is_open and statement.startswith("- ") and not is_finished(item := statement[2:]):
            sentences[-1] += f" {item}" if is_lead_in(sentences[-1]) else f", and {item}"
        else:
            sentences.append(statement)
            is_open = is_lead_in(statement)
    return [each if is_finished(each) or is_lead_in(each) else f"{each}." for each in sentences]
