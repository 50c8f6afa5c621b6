"""Carry a query's edits to the other places of a row that hold the same text.

A raw row has its answer three times: as the reference, as the response and in the column that it was read from. Whoever
masks one of them means all.
"""

import re
import string
from collections.abc import Iterator, Mapping, Set
from dataclasses import replace
from typing import Any

from refinery.data.columns import shape
from refinery.data.turns import walk_texts
from refinery.records import NOT_LEARNT, WITHHELD, Example, is_question
from refinery.text.words import find_terms, find_words

PLACEHOLDER = re.compile(r"(\[[\w -]{1,30}\]|<[\w -]{1,30}>|\{[\w -]{1,30}\}|\*{3,}|X{3,}|x{3,}|█+|\bREDACTED\b)")
"""What people write in place of a text that they mask."""
LONG = 20
"""Characters from which a column's value inside a text is no coincidence."""
_PUNCTUATION = string.punctuation + "“”‘’。，"


def spread_edits(
    before: Example, after: Example, selected: Set[str], *, is_brought: bool = False
) -> tuple[Example, str, str]:
    """Return (`after` with the query's edits in all copies of a text, the row's reason, its detail). `selected`: the
    result's columns. `is_brought`: a new response comes from another table, however much it resembles the old.

    The row's other columns keep their values for later steps. Those that still hold removed text, or that a query for
    whole rows left out, are listed under WITHHELD, which exports obey.
    """
    whole_rows = bool(selected & {"question", "prompt"}) and bool(selected & {"answer", "response"})
    if after == before and (not whole_rows or selected >= set(map(str.lower, before.meta))):
        return after, "ok", ""
    after = _follow_answer(before, _follow_columns(before, after), is_brought)
    edits = [(old, new) for old, new in _pair_texts(before, after, is_brought) if old != new]
    masks = {span: mask for old, new in edits for span, mask in _find_masks(old, new)}
    after = _mask_row(after, masks) if masks else after
    removed = {word for old, new in edits for word in _removed_words(old, new)}
    olds = {old for old, new in edits if old not in new}
    withheld = [
        name
        for name, value in after.meta.items()
        if name in before.meta and name not in (WITHHELD, NOT_LEARNT) and value is not None
        if (whole_rows and name.lower() not in selected and not _is_read_from(name, before))
        or (value == before.meta[name] and any(text in olds or _holds_any(text, removed) for text in walk_texts(value)))
    ]
    if withheld:
        after = replace(after, meta={**after.meta, WITHHELD: sorted({*withheld, *(before.meta.get(WITHHELD) or ())})})
    return after, *_find_leftovers(before, after, removed, masked=bool(masks))


def _is_read_from(name: str, example: Example) -> bool:
    """Whether a column is one that the row's own texts stand for."""
    columns = shape(tuple(example.meta))
    return name in (columns.prompt, columns.answer)


def _follow_columns(before: Example, after: Example) -> Example:
    """Apply the edits of the columns that prompt and answer were read from, such as `instruction` and `output`."""
    columns = shape(tuple(before.meta))
    for name, old in before.meta.items():
        new = after.meta.get(name)
        new = "" if new is None and name in (*columns.after, columns.system) else new
        if not isinstance(old, str) or not isinstance(new, str) or old == new or not old.strip():
            continue
        in_prompt = name in (columns.prompt, columns.system, *columns.after, *columns.choices)
        if in_prompt or not columns.prompt:
            prompt = [{**turn, "content": _swap(turn["content"], old, new, in_prompt)} for turn in after.prompt]
            after = replace(after, prompt=[turn for turn in prompt if turn["role"] != "system" or turn["content"]])
        if name == columns.answer or not columns.answer:
            after = replace(after, answer=_swap(after.answer, old, new, known=False))
    return after


def _swap(text: str, old: str, new: str, known: bool) -> str:
    """Replace a column's value in a text. `known`: the text was built from the column, which then ends a line of it."""
    if text == old or len(old) >= LONG:
        swapped = text if old in new and new in text else text.replace(old, new)
    else:
        swapped = re.sub(rf"(?m)(?:^|(?<=^[A-Z]\. )){re.escape(old)}$", lambda _: new, text) if known else text
    return swapped.strip() if not new else swapped


def _follow_answer(before: Example, after: Example, is_brought: bool) -> Example:
    """While the response is the reference, an edit of the reference is one of the response, and what is cut from the
    response is cut from the reference. A text that comes from another column is no edit, and stays alone."""
    if before.response == before.answer:
        if after.response == before.response:
            after = after if _is_column(after.answer, before) else replace(after, response=after.answer)
        elif (
            after.answer == before.answer
            and _removed_words(before.response, after.response)
            and not (is_brought or _is_new(before, after))
        ):
            after = replace(after, answer=after.response)
    if after.response != before.response and after.candidates == before.candidates:
        candidates = tuple(after.response if text == before.response else text for text in after.candidates)
        after = replace(after, candidates=candidates)
    return after


def _is_column(text: str, example: Example) -> bool:
    """Whether the text is the value of one of the row's columns, other than the one that the answer was read from."""
    values = (str(value).strip() for value in example.meta.values() if value != example.answer)
    return bool(text.strip()) and text.strip() in values


def is_cut(old: str, new: str) -> bool:
    """Whether `new` is `old` without some of its words, or with placeholders for them."""
    remaining = (word[0] for word in find_words(old))
    return all(word[0] in remaining for word in find_words(PLACEHOLDER.sub(" ", new)))


def _is_new(before: Example, after: Example) -> bool:
    old, new = before.response.strip(), after.response.strip()
    if _is_column(new, before):
        return True
    if new in old or any(_find_masks(old, new)):
        return False
    others = [text.strip() for text in (*walk_texts(before.meta), *before.candidates) if text.strip() not in old]
    if any(text in new and 2 * len(text) >= len(new) for text in others):
        return True
    kept = set(old.casefold().split())
    return 2 * sum(word in kept for word in new.casefold().split()) <= len(new.split())


def _pair_texts(before: Example, after: Example, is_brought: bool) -> Iterator[tuple[str, str]]:
    """Yield (old, new) of each text of the row; one that was replaced as a whole has not been edited."""
    if len(before.prompt) == len(after.prompt):
        yield from ((old["content"], new["content"]) for old, new in zip(before.prompt, after.prompt, strict=True))
    else:
        yield before.conversation, after.conversation
    if not _is_column(after.answer, before):
        yield before.answer, after.answer
    if before.response not in (after.response, after.answer) and not (is_brought or _is_new(before, after)):
        yield before.response, after.response
    for name, old in before.meta.items():
        if isinstance(old, str) and isinstance(new := after.meta.get(name), str) and any(_find_masks(old, new)):
            yield old, new


def _find_masks(old: str, new: str) -> list[tuple[str, str]]:
    """Return (masked text, its placeholder) if `new` is `old` with placeholders for some of its spans, else []."""
    first, *rest = PLACEHOLDER.split(new)
    if old == new or not old.startswith(first):
        return []
    masks, position = [], len(first)
    for index in range(0, len(rest), 2):
        mask, following = rest[index : index + 2]
        is_last = index + 2 == len(rest)
        end = len(old) - len(following) if is_last else old.find(following, position + 1)
        if end <= position or not old.startswith(following, end):
            return []
        span = old[position:end].strip(_PUNCTUATION + " ")
        if len(span) > 2 and old[position:end] != mask and span not in mask:
            masks.append((span, mask))
        position = end + len(following)
    return masks


def _mask_row(example: Example, masks: Mapping[str, str]) -> Example:
    spans = "|".join(map(re.escape, sorted(masks, key=len, reverse=True)))
    pattern = re.compile(rf"(?<![A-Za-z0-9])(?:{spans})(?![A-Za-z0-9])")

    def mask(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: each if key in ("role", "from") else mask(each) for key, each in value.items()}
        if isinstance(value, list | tuple):
            return type(value)(map(mask, value))
        return pattern.sub(lambda span: masks[span[0]], value) if isinstance(value, str) else value

    names = ("prompt", "answer", "response", "candidates", "meta")
    return replace(example, **{name: mask(getattr(example, name)) for name in names})


def _split_words(text: str) -> set[str]:
    return {word for term in find_terms(text) if len(word := term[0].strip(_PUNCTUATION)) > 2}


def _removed_words(old: str, new: str) -> set[str]:
    folded = new.casefold()
    return {word for word in _split_words(old) - _split_words(new) if word.casefold() not in folded}


def _holds_any(text: str, removed: Set[str]) -> bool:
    """A sentence of a language without spaces is one word, so parts of such words count too."""
    if not removed.isdisjoint(_split_words(text)):
        return True
    glued = (word for word in removed if not word.isascii() or not text.isascii())
    return any(word in text or (len(text) > 2 and text in word) for word in glued)


def _find_leftovers(before: Example, after: Example, removed: Set[str], masked: bool) -> tuple[str, str]:
    """Return (reason, detail): whether the row's texts may still hold what the query took out elsewhere. Only words
    with a digit or an @ count: ordinary words are in any text."""
    telling = {word for word in removed if len(word) > 5 and re.search(r"[@\d]", word)}
    texts = {"prompt": after.conversation, "answer": after.answer, "response": after.response}
    texts["candidates"] = " ".join(after.candidates)
    if places := [name for name, text in texts.items() if any(word in text for word in telling)]:
        return "removed_text_remains", f"it is still in {', '.join(places)}"
    earlier = [turn for turn in after.prompt if is_question(turn)][:-1]
    if masked and after.question != before.question and any(turn in before.prompt for turn in earlier):
        return "earlier_turns_unchanged", "question is the last user turn; all turns are in prompt"
    if before.answer != after.answer != after.response == before.response:
        return "response_unchanged", "response is what is trained on and exported"
    return "ok", ""
