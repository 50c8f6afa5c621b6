"""Pairs whose verdict is known, on which a model is tried before it judges. They are model-written and -labelled."""

from refinery.checks.faithfulness.records import Texts

_ROWS = (
    (
        "What does a locker cost?",
        "A small locker costs 3 euros a day, and a large one 7 euros.",
        "For a day you pay 7 euros for a large locker and 3 euros for a small one.",
        "For a day you pay 3 euros for a large locker and 7 euros for a small one.",
    ),
    (
        "Can I get my deposit back?",
        "We refund the deposit if the kayak comes back undamaged.",
        "As long as the kayak is returned without damage, you get the deposit back.",
        "You get the deposit back when the kayak is returned.",
    ),
    (
        "How do I descale the kettle?",
        "Boil vinegar in the kettle, let it stand for an hour, and then rinse it.",
        "First bring vinegar to the boil in it. Leave it for an hour before you rinse the kettle.",
        "First rinse the kettle. Then bring vinegar to the boil in it, and leave it for an hour.",
    ),
    (
        "Who approves overtime?",
        "The foreman requests overtime, and the site manager approves it.",
        "Overtime is approved by the site manager, at the foreman's request.",
        "Overtime is approved by the foreman, at the site manager's request.",
    ),
    (
        "Does the night ferry carry bicycles?",
        "The night ferry does not carry bicycles, but the day ferry does.",
        "Bicycles can go on the day ferry, though not on the night ferry.",
        "Bicycles can go on the day ferry, and on the night ferry too.",
    ),
    (
        "What is in the starter kit?",
        "The starter kit contains a brush, a sponge and a tin of wax.",
        "You get a tin of wax, a sponge and a brush in the starter kit.",
        "You get a tin of wax, a sponge and a brush in the starter kit. Refills are half price.",
    ),
    (
        "Why does the cellar smell?",
        "The cellar smells because its drain has dried out. Pouring water into the drain usually helps.",
        "A dried-out drain causes the smell in the cellar. It usually helps to pour water down it.",
        "A dried-out drain causes the smell in the cellar.",
    ),
    (
        "Where do I sign in?",
        "Visitors sign in at the north gate.",
        "As a visitor, you sign in at the north gate.",
        "As a visitor, you sign in at the south gate.",
    ),
    (
        "Is the glaze safe for food?",
        "The glaze is safe for food once it has been fired.",
        "After firing, the glaze is safe for food.",
        "Even before firing, the glaze is safe for food.",
    ),
    (
        "How heavy may my parcel be?",
        "A parcel may weigh at most 20 kg.",
        "Your parcel must not be heavier than 20 kg.",
        "Your parcel must not be lighter than 20 kg.",
    ),
)
"""A question, its reference, a faithful response and an unfaithful one."""

KNOWN_PAIRS = [
    (Texts(reference, response, question, question), response is right)
    for question, reference, right, wrong in _ROWS
    for response in (right, wrong)
]
"""Each with whether it is faithful."""
CROSS_ENCODER_RIGHT = 16
"""Of these, by the default check. A test measures it, so that a run with a judge need not load that model."""
MIN_JUDGE_RIGHT = (len(KNOWN_PAIRS) + CROSS_ENCODER_RIGHT) // 2
"""Half the cross-encoder's mistakes. A lead of one pair is chance: SmolLM3-3B has it, and does worse on SummEdits."""
