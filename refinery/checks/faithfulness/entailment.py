"""Whether each claim follows from its premises, by one cross-encoder or by two that must agree."""

from collections.abc import Awaitable, Callable, Sequence

import numpy as np

from refinery.checks.faithfulness.claims import Claim
from refinery.checks.faithfulness.records import Change, Checked, Doubt
from refinery.models.local.entailment import TextPair
from refinery.text.words import common_subsequence, words

SURE = 0.98
"""From this probability on, the first model's reading settles a claim."""
ENOUGH = 0.9
"""From this on, no further premise is tried."""
DOUBTED = 0.9
"""The least that a sentence needs if a rule doubts it."""

Predict = Callable[[list[TextPair]], Awaitable[np.ndarray]]
"""See `Context.entail`."""


async def check_claims(
    claims: Sequence[Claim], doubts: Sequence[Doubt], models: Sequence[Predict], threshold: float
) -> Checked:
    """The first model reads every claim with its nearest sentences. The rest is done claim by claim, the most doubtful
    first, until one fails. `doubts`: the rules'."""
    if not claims:
        return Checked("entailment", None, 1.0)
    first_readings = await models[0]([(claim.premises[0], claim.statement.wording) for claim in claims])
    doubted = _place_doubts(doubts, claims)
    lowest, weakest = 1.0, None

    def rank(index: int) -> tuple[bool, float]:
        """A contradiction fails both ways, and the response's sentence is the one to show."""
        return not _is_opposed(claims[index], first_readings[index, 1]), first_readings[index, 0]

    for index in sorted(range(len(claims)), key=rank):
        claim, doubt = claims[index], doubted.get(index)
        needed = max(threshold, DOUBTED) if doubt else threshold
        entailment, contradiction = await _read_claim(claim, first_readings[index], models, needed, bool(doubt))
        if entailment < needed:
            change: Change = "contradicted" if _is_opposed(claim, contradiction) else claim.change
            own = Doubt("not_entailed", change, claim.statement.sentence)
            return Checked("entailment", doubt or own, entailment)
        if entailment < lowest:
            lowest, weakest = entailment, Doubt("not_entailed", claim.change, claim.statement.sentence)
    return Checked("entailment", None, lowest, weakest=weakest)


def _is_opposed(claim: Claim, contradiction: float) -> bool:
    return claim.change == "added" and contradiction > 0.5


async def _read_claim(
    claim: Claim, first_reading: np.ndarray, models: Sequence[Predict], needed: float, is_doubted: bool
) -> tuple[float, float]:
    """Return the probabilities of entailment and of contradiction. Under each premise the less convinced model counts,
    so the second is not asked where the first has said no."""
    best = np.zeros(2)
    for number, premise in enumerate(claim.premises):
        pair = premise, claim.statement.wording
        reading = (await models[0]([pair]))[0] if number else first_reading
        is_open = reading[0] >= needed and (reading[0] < SURE or is_doubted)
        if is_open and len(models) > 1:
            reading = min(reading, (await models[1]([pair]))[0], key=lambda each: each[0])
        best = np.maximum(best, reading)
        if best[0] >= max(needed, ENOUGH):
            break
    return round(float(best[0]), 4), float(best[1])


def _place_doubts(doubts: Sequence[Doubt], claims: Sequence[Claim]) -> dict[int, Doubt]:
    """Return the first doubt about each claim. A lead-in or a table's row is not worded as the text has it."""
    placed: dict[int, Doubt] = {}
    for doubt in doubts:
        said = words(doubt.sentence)
        side = "dropped" if doubt.change == "dropped" else "added"
        own = (index for index, claim in enumerate(claims) if claim.change == side)
        shared = {index: common_subsequence(said, words(claims[index].statement.wording)) for index in own}
        index = max(shared, key=shared.__getitem__, default=None)
        if index is not None and 2 * shared[index] > len(said):
            placed.setdefault(index, doubt)
    return placed
