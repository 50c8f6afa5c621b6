"""A lexical constraint on a reply: phrases that must come in order, each in one of several wordings."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain, repeat
from typing import NamedTuple, Self

from refinery.text.grammar import ARTICLES, list_words

SEARCH_VERSION = 9
"""Of the rules that choose a text within a constraint. Stored replies of another are not reused."""
MAX_SPACES = 2
SENTENCE_ENDS = (". ", "! ", "? ", ": ", "; ", "* ", ".\n", ":\n", "\n\n")
"""What follows one of these does not depend on how the words before it were put."""
VERBATIM_PHRASES = 3
FILLER_CREDIT = 0.3
UNREWARDED = list_words("prepositions", "directions") - {"of"} | {"either", "which"}
"""Fillers that can shift the meaning, so the model must prefer them of itself."""
_RUNS_ON = re.compile(r"(?:[\w.,]\w|[,;:][,;:.]| -\d)\Z")
"""Two phrases must not make a third, such as "atypical", 12 or -8."""


class Slot(NamedTuple):
    wordings: tuple[str, ...]
    """The first ones of all slots make the original text. A word's first letter may change its case."""
    is_optional: bool = False
    room: int = 0
    """How many fillers may stand before it."""
    fillers: tuple[str, ...] = ()
    """Beyond those of the constraint."""
    substitutes: tuple[str, ...] = ()
    """Further wordings, which earn a credit of 1 for leaving the original."""
    is_joined: bool = False
    """The original has no space before it."""
    banned: tuple[str, ...] = ()
    """The constraint's fillers that may not stand before it."""
    is_fenced: bool = False
    """Only its own fillers may stand before it."""


class Constraint(NamedTuple):
    slots: tuple[Slot, ...]
    fillers: tuple[str, ...] = ()
    guide: str = ""
    """A second prompt, as a user's message, under which the reply should be likely too."""


class State(NamedTuple):
    """One way to read a text: "a" may be a filler, or begin "asset"."""

    slot: int = 0
    """The next one."""
    fillers: int = 0
    """Since the last slot."""
    rest: str = ""
    """Of the phrase that is begun."""
    progress: int = 0
    """The required slots that are begun."""
    credit: float = 0.0
    verbatim: int = VERBATIM_PHRASES
    """How many of the last phrases are the original's."""
    is_intact: bool = True
    """This sentence is the original's so far, but for added articles and commas, and words of the same form."""


@dataclass(frozen=True, slots=True)
class Matcher:
    """Where a text stands in a constraint. It has no `states` if the text has broken it."""

    constraint: Constraint
    states: frozenset[State] = frozenset([State()])
    text: str = ""

    def advance(self, text: str) -> Self:
        states, tail = self.states, self.text[-MAX_SPACES:]
        for character in text:
            if tail in SENTENCE_ENDS and not character.isspace():
                states = frozenset(map(self._begin_sentence, states))
            states = _keep_least_credit(new for state in states for new in self._read_character(state, character, tail))
            tail = (tail + character)[-MAX_SPACES:]
        return type(self)(self.constraint, states, self.text + text)

    @property
    def progress(self) -> int:
        """Under the reading that has come least far."""
        return min(state.progress for state in self.states)

    @property
    def prospect(self) -> int:
        """The progress, and the slot that the last words lead up to. Or "It is ripe" would never be tried beside
        "Ripe"."""
        return min(state.progress + self._is_leading_up(state) for state in self.states)

    @property
    def credit(self) -> float:
        return min(state.credit for state in self.states)

    @property
    def is_intact(self) -> bool:
        """Whether the whole sentence is the original's so far."""
        return any(state.is_intact and state.verbatim > 1 for state in self.states)

    @property
    def is_verbatim(self) -> bool:
        """Whether the text ends as the original goes."""
        return any(state.verbatim == VERBATIM_PHRASES for state in self.states)

    @property
    def is_complete(self) -> bool:
        return any(not state.rest and not self._find_required(state) for state in self.states)

    def list_continuations(self) -> list[str]:
        """Return texts of which at least one leads on, unless the text is complete."""
        texts = {state.rest for state in self.states}
        for state in (state for state in self.states if not state.rest):
            for slot in self._list_reachable(state):
                wording = self.constraint.slots[slot].wordings[0]
                texts |= {wording, f" {wording}"}
        return sorted(filter(None, texts))

    def _begin_sentence(self, state: State) -> State:
        """Not after a full stop that the model has put into one of the original's."""
        return state if state.fillers else state._replace(verbatim=VERBATIM_PHRASES, is_intact=True)

    def _is_leading_up(self, state: State) -> bool:
        is_after_optional = state.slot > 0 and self.constraint.slots[state.slot - 1].is_optional
        return bool(state.fillers) or is_after_optional or (self.text.endswith(" ") and not state.rest)

    def _find_required(self, state: State) -> Slot | None:
        reachable = (self.constraint.slots[slot] for slot in self._list_reachable(state))
        return next((slot for slot in reachable if not slot.is_optional), None)

    def _list_reachable(self, state: State) -> Iterator[int]:
        for slot in range(state.slot, len(self.constraint.slots)):
            yield slot
            if not self.constraint.slots[slot].is_optional:
                return

    def _read_character(self, state: State, character: str, tail: str) -> Iterator[State]:
        if state.rest:
            is_recased = not tail[-1:].isalnum() and character == state.rest[0].swapcase()
            begun = [state] if character == state.rest[0] or is_recased else []
        else:
            begun = list(self._begin_phrases(state, character.lower(), runs_on=bool(_RUNS_ON.search(tail + character))))
            if character == "-" and not tail[-1:].strip():  # a list of the model's own may group the wrong items
                begun = [each for each in begun if not each.fillers]
            if character.isspace() and not (len(tail) == MAX_SPACES and tail.isspace()):
                yield state._replace(verbatim=0) if tail[-1:].isspace() and character == " " else state
        for each in begun:
            yield each._replace(rest=each.rest[1:])

    def _begin_phrases(self, state: State, initial: str, *, runs_on: bool) -> Iterator[State]:
        """A substitute earns nothing after a skipped word, or its reward would pay for that loss."""
        for index in self._list_reachable(state):
            slot, is_next = self.constraint.slots[index], index == state.slot
            if runs_on and not (slot.is_joined and is_next and not state.fillers):
                continue
            before = state if is_next else state._replace(slot=index, verbatim=0, is_intact=False)
            wordings = chain(zip(slot.wordings, repeat(0.0)), zip(slot.substitutes, repeat(float(is_next))))
            yield from (_begin_wording(before, slot, *each) for each in wordings if each[0][0].lower() == initial)
            if state.fillers < slot.room and not runs_on:
                yield from (_begin_filler(before, slot, each) for each in self._list_fillers(state, slot, initial))

    def _list_fillers(self, state: State, slot: Slot, initial: str) -> Iterator[str]:
        """What can stand for the next slot is read as that, and not as a filler after which the slot is skipped."""
        due = self.constraint.slots[state.slot]
        banned = slot.banned + (due.wordings[0].lower(),) * due.is_optional
        fillers = _filter_by_initial((() if slot.is_fenced else self.constraint.fillers) + slot.fillers, initial)
        return (each for each in fillers if each.lower() not in banned and not each.startswith(due.substitutes))


@lru_cache(1024)
def _filter_by_initial(phrases: tuple[str, ...], initial: str) -> list[str]:
    return [each for each in phrases if each[0].lower() == initial]


def _begin_wording(state: State, slot: Slot, wording: str, credit: float) -> State:
    begun = state._replace(
        slot=state.slot + 1, fillers=0, rest=wording, progress=state.progress + (not slot.is_optional)
    )
    if wording == slot.wordings[0]:
        return begun._replace(verbatim=min(state.verbatim + 1, VERBATIM_PHRASES))
    is_intact = state.is_intact and _read_form(wording) == _read_form(slot.wordings[0])
    return begun._replace(credit=round(state.credit + credit, 2), verbatim=0, is_intact=is_intact)


@lru_cache(4096)
def _read_form(phrase: str) -> list[str]:
    """Its endings, gaps and marks. A phrase of the same form leaves the sentence built as it was."""
    return re.findall(r"(?:s|ed|ing|ly)\b|\W", phrase)


def _begin_filler(state: State, slot: Slot, filler: str) -> State:
    """Only the first in a gap earns credit, or the gap would fill up."""
    is_before_content = slot.wordings[0][0].isalnum() and not slot.is_optional
    is_slight = not state.fillers and (filler == "," or (filler in ARTICLES and is_before_content))
    is_rewarded = filler[0].isalpha() and filler not in UNREWARDED and not state.fillers
    credit = round(state.credit + FILLER_CREDIT * is_rewarded, 2)
    begun = state._replace(fillers=state.fillers + 1, rest=filler, credit=credit)
    return begun._replace(verbatim=int(is_slight), is_intact=state.is_intact and is_slight)


def _keep_least_credit(states: Iterable[State]) -> frozenset[State]:
    """Of readings that differ in nothing else, or their number would grow with the text."""
    by_rest = {state._replace(credit=0): state for state in sorted(states, key=lambda each: -each.credit)}
    return frozenset(by_rest.values())
