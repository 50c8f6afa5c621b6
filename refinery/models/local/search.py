"""Constrained decoding that backs out of dead ends, by best-first search.

Greedy decoding under a constraint begins "a contract whose", and is then made to go on with "derives". Here a token
costs what its logit lacks to the model's favourite, and the cheapest text so far is extended. All of a row's branches
share its row of the KV cache, in which a token sees only its ancestors. So a step costs what a greedy one does.
"""

import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import cache

import torch

from refinery.models.local.constraint import Constraint, Matcher
from refinery.text.words import common_subsequence, words

TOP_K = 40
SLOT_REWARD = 1.0
"""In nats, for each required slot, so that texts of different lengths compare."""
CREDIT_REWARD, ARREARS_REWARD, MAX_REWARD = 2.5, 1.75, 5.5
"""A model that is held to a text falls into copying it. So credit for leaving it is rewarded, and the more, the
more words the text has yet to change."""
CHANGED_SHARE, LEAD_WORDS = 0.15, 30
"""Of the original's words so far and the next few. More would raise the loss."""
SUBSTITUTE_WEIGHT = 0.45
"""Of the cost of a substitute, which is mostly that of not copying."""
GUIDE_WEIGHT, MAX_GUIDE_GAIN = 1.0, 2.5
"""A token also costs what its loss under the guide exceeds that of the model's favourite."""
SURPRISE, SURPRISE_WEIGHT = 3.5, 0.1
"""A cost beyond this weighs little, if the token is the original's: it only keeps the model from straying."""
FORCED, FORCED_VERBATIM = 5.0, 9.0
"""The cost from which a token breaks the sentence that the model had in mind: after its own words, and after some of
the original's. In a sentence that is built as the original's, none does."""
REVISIT_COST = 4.0
PATIENCE = 24
"""Steps without progress. Then the search returns to where the sentence was still built as the original's."""
MAX_FRONTIER = 64
MAX_DISCARDED = 1
"""Tokens that may be taken back, for each that the reply may have; then the rest is copied. It bounds the time."""


@dataclass(frozen=True, slots=True)
class Hypothesis:
    matcher: Matcher
    tokens: tuple[int, ...] = ()
    columns: tuple[int, ...] = ()
    """Of its tokens that are in the cache, counted from the last `commit`."""
    cost: float = 0.0
    is_forced: bool = False
    pending: tuple[int, ...] = ()
    """The further tokens of a character, which the matcher has read already."""

    @property
    def score(self) -> float:
        return SLOT_REWARD * self.matcher.prospect - self.cost


@dataclass(frozen=True, slots=True)
class Vocabulary:
    encode: Callable[[str], list[int]]
    decode: Callable[[tuple[int, ...]], str]
    """As the tokens read in the middle of a text."""
    ends: Collection[int]


class Search:
    def __init__(self, constraint: Constraint, vocabulary: Vocabulary, max_tokens: int):
        self.vocabulary, self.max_discarded = vocabulary, MAX_DISCARDED * max_tokens
        self.current = Hypothesis(Matcher(constraint))
        self._frontier: list[Hypothesis] = []
        self._visited: set[object] = set()
        self._columns = self._furthest = self._stalled = 0

    def commit(self) -> None:
        """Give up the other branches, since the cache does not hold them or cannot hide this one."""
        self.current = replace(self.current, columns=())
        self._frontier, self._columns = [], 0

    def list_visible(self) -> list[bool]:
        """Return which of the cache's last columns the newest token sees."""
        ancestors = set(self.current.columns)
        return [column in ancestors for column in range(self._columns - 1)]

    def step(self, logits: torch.Tensor) -> tuple[int, ...] | None:
        """`logits`: (prompts, vocabulary) after the current text, under the prompt and then any guide. Return the next
        text, of which only the last token is not in the cache, or None if the tokenizer cannot spell what must follow.
        """
        ranked = sorted([*self._expand(logits.cpu()), *self._frontier], key=self._rank)
        if not ranked:
            return None
        safest = max(ranked, key=self._rate_safety)
        if self._stalled >= PATIENCE or self._columns - len(self.current.columns) >= self.max_discarded:
            ranked, self._furthest = [safest], -1
        chosen, *self._frontier = [each for place, each in enumerate(ranked) if place < MAX_FRONTIER or each is safest]
        self._visited.add(_name_state(chosen))
        self._stalled = 0 if chosen.matcher.progress > self._furthest else self._stalled + 1
        self._furthest = max(self._furthest, chosen.matcher.progress)
        self.current = replace(chosen, columns=(*chosen.columns, self._columns))
        self._columns += 1
        return chosen.tokens

    def _rank(self, hypothesis: Hypothesis) -> tuple[bool, float]:
        return hypothesis.is_forced, REVISIT_COST * (_name_state(hypothesis) in self._visited) - hypothesis.score

    def _rate_safety(self, hypothesis: Hypothesis) -> tuple[bool, bool, int]:
        return not hypothesis.is_forced, hypothesis.matcher.is_intact, hypothesis.matcher.progress

    def _expand(self, logits: torch.Tensor) -> Iterator[Hypothesis]:
        parent, costs = self.current, logits[0].max() - logits[0]
        losses = -logits[1:].log_softmax(-1).sum(0)  # all 0 without a guide
        allowed = list(self._list_allowed(costs + GUIDE_WEIGHT * losses))
        favourite = min((tokens[0] for tokens, _ in allowed), key=lambda token: float(costs[token]), default=0)
        reward = choose_reward(parent.matcher)
        for (token, *pending), matcher in allowed:
            cost, is_forced = _weigh_cost(float(costs[token]), parent.matcher, matcher, reward)
            cost += _weigh_loss(float(losses[token] - losses[favourite]), parent.matcher, matcher)
            tokens = (*parent.tokens, token)
            yield Hypothesis(matcher, tokens, parent.columns, parent.cost + cost, is_forced, tuple(pending))

    def _list_allowed(self, costs: torch.Tensor) -> Iterator[tuple[tuple[int, ...], Matcher]]:
        matcher, ends = self.current.matcher, self.vocabulary.ends
        if self.current.pending:
            yield self.current.pending, matcher
            return
        likely = [(token,) for token in costs.topk(min(TOP_K, len(costs)), largest=False).indices.tolist()]
        begin = cache(matcher.advance)  # the space and the first letter are dear to read, and tokens share them
        read_initial = cache(lambda start: begin(start[:1]).advance(start[1:]))
        for tokens in dict.fromkeys([*likely, *map(self._spell_start, matcher.list_continuations())]):
            text = self.vocabulary.decode(tokens)
            if text and tokens[0] not in ends and (advanced := read_initial(text[:2]).advance(text[2:])).states:
                yield tokens, advanced
        if matcher.is_complete:
            yield from (((end,), matcher) for end in sorted(ends))

    def _spell_start(self, text: str) -> tuple[int, ...]:
        """Return its first tokens that make whole characters."""
        tokens = tuple(self.vocabulary.encode(text))
        starts = (tokens[: end + 1] for end in range(len(tokens)))
        return next((start for start in starts if not self.vocabulary.decode(start).endswith("\ufffd")), tokens)


def choose_reward(matcher: Matcher) -> float:
    """For a credit of 1 at this point. Changed words are counted as ROUGE-L counts them."""
    original, place = [slot.wordings[0] for slot in matcher.constraint.slots], min(matcher.states).slot
    old, ahead, new = words(" ".join(original[:place])), words(" ".join(original[place:])), words(matcher.text)
    changed = (len(old) + len(new)) / 2 - common_subsequence(old, new)
    arrears = CHANGED_SHARE * (len(old) + min(len(ahead), LEAD_WORDS)) - changed
    return min(max(CREDIT_REWARD + ARREARS_REWARD * arrears, 0), MAX_REWARD)


def _weigh_cost(cost: float, before: Matcher, after: Matcher, credit_reward: float) -> tuple[float, bool]:
    """Return what the token costs the search, and whether it is forced."""
    if round(after.credit - before.credit) > 0:  # a filler earns less
        return SUBSTITUTE_WEIGHT * cost - credit_reward, SUBSTITUTE_WEIGHT * cost > FORCED
    if _goes_on_spelling(before, after):
        return min(cost, SURPRISE), False
    reward = credit_reward * (after.credit - before.credit)
    if not (after.is_intact or after.is_verbatim):
        return cost - reward, cost > FORCED
    if not (before.is_intact or after.is_verbatim):  # after an added article or comma
        return cost - reward, cost > FORCED_VERBATIM
    limit = math.inf if after.is_intact else FORCED_VERBATIM
    return min(cost, SURPRISE) + SURPRISE_WEIGHT * max(cost - SURPRISE, 0) - reward, cost > limit


def _goes_on_spelling(before: Matcher, after: Matcher) -> bool:
    """Whether the token is within a word of the original's. A typo surprises the model, but breaks no sentence."""
    text = after.text.removeprefix(before.text)
    begun = (state.rest for state in before.states if state.verbatim and not state.fillers)
    return text[:1].isalnum() and any(rest.startswith(text) for rest in begun)


def _weigh_loss(excess: float, before: Matcher, after: Matcher) -> float:
    """The guide does not know what must follow. So it may speak for a wording but not for a filler, which is always
    likelier than a content word, and it may not speak against the original."""
    is_original = after.is_intact or after.is_verbatim
    least = -MAX_GUIDE_GAIN if is_original or after.progress > before.progress else 0
    return GUIDE_WEIGHT * min(max(excess, least), 0 if is_original else math.inf)


def _name_state(hypothesis: Hypothesis) -> object:
    """Texts that agree in this go on alike, so a second is not worth extending."""
    return hypothesis.matcher.progress, hypothesis.tokens[-3:], hypothesis.matcher.is_intact
