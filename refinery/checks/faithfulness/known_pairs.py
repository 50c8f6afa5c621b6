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

_SOLUTIONS = (
    (
        "A tray holds 9 buns. Ines bakes 4 trays and sells 11 buns. How many buns are left?",
        "She bakes 4 * 9 = 36 buns, so 36 - 11 = 25 are left.",
        "Four trays of nine make 4 * 9 = 36 buns. Taking away those that she sold leaves 36 - 11 = 25 buns.",
        "Ines has 9 + 11 = 20 buns. Each tray and the oven add one more, so 20 + 5 = 25 buns are left.",
    ),
    (
        "A cyclist rides 18 km an hour for 3 hours, and then pushes her bicycle 2 km. How far does she get?",
        "She rides 18 * 3 = 54 km, and gets 54 + 2 = 56 km in all.",
        "In three hours she covers 3 * 18 = 54 km. With the stretch on foot, that is 54 + 2 = 56 km.",
        "She rides 18 * 2 = 36 km, rests, and then rides 18 + 2 = 20 km back. So she gets 36 + 20 = 56 km.",
    ),
    (
        "A coat costs 80 euros, and is reduced by 25%. What does it cost now?",
        "The reduction is 80 * 0.25 = 20 euros, so it costs 80 - 20 = 60 euros.",
        "Three quarters of the price remain, which is 80 * 0.75 = 60 euros.",
        "The reduction makes it 80 - 25 = 55 euros. With the tax of 5 euros, it costs 55 + 5 = 60 euros.",
    ),
    (
        "Omar is 14, and his aunt is three times as old. How old was she when he was born?",
        "She is 14 * 3 = 42, so she was 42 - 14 = 28.",
        "She is older by twice his age, and that gap never changes. So she was 2 * 14 = 28.",
        "Omar has two parents, and each of them counts his 14 years. So the aunt was 2 * 14 = 28.",
    ),
    (
        "Six friends share a bill of 90 euros and a tip of 12 euros equally. What does each pay?",
        "Together they pay 90 + 12 = 102 euros, so each pays 102 / 6 = 17 euros.",
        "Each pays 90 / 6 = 15 euros of the bill and 12 / 6 = 2 euros of the tip, so 15 + 2 = 17 euros.",
        "Each pays the tip of 12 euros. One friend has left, so the other 6 - 1 = 5 pay 12 + 5 = 17 euros.",
    ),
    (
        "A garden is 7 m long and 5 m wide. How long is a fence around it?",
        "The fence is 2 * (7 + 5) = 24 m long.",
        "The long sides take 2 * 7 = 14 m, and the short ones 2 * 5 = 10 m. That makes 14 + 10 = 24 m.",
        "The garden has 7 * 5 = 35 m of fence. The gate takes 11 m away, which leaves 35 - 11 = 24 m.",
    ),
    (
        "A tank holds 200 litres, and loses 15 litres a day. How much is left after 8 days?",
        "It loses 15 * 8 = 120 litres, so 200 - 120 = 80 litres are left.",
        "Eight days cost it 8 * 15 = 120 litres. Of the 200, that leaves 200 - 120 = 80 litres.",
        "The tank gains 8 litres a day. After 10 days it therefore holds 8 * 10 = 80 litres.",
    ),
    (
        "Lea reads 12 pages on Monday, and twice as many on Tuesday. Her book has 50 pages. How many are unread?",
        "She reads 12 + 2 * 12 = 36 pages, so 50 - 36 = 14 are unread.",
        "After Monday 50 - 12 = 38 pages remain. On Tuesday she reads 2 * 12 = 24, which leaves 38 - 24 = 14.",
        "Twice as many means two more pages, so on Tuesday she reads 12 + 2 = 14. So 14 pages are unread.",
    ),
    (
        "Pens come in packs of 5, at 3 euros a pack. What do 30 pens cost?",
        "That is 30 / 5 = 6 packs, which cost 6 * 3 = 18 euros.",
        "One pen costs 3 / 5 = 0.6 euros, so thirty cost 30 * 0.6 = 18 euros.",
        "Each pen costs 3 euros, so a pack costs 5 * 3 = 15 euros. The bag makes it 15 + 3 = 18 euros.",
    ),
    (
        "A bus has 31 passengers. At a stop 9 get off and 4 get on. How many does it have then?",
        "It has 31 - 9 + 4 = 26 passengers.",
        "The stop costs it 9 - 4 = 5 passengers, so it has 31 - 5 = 26.",
        "Nine get on, which makes 31 + 9 = 40. Then 14 get off, which leaves 40 - 14 = 26 passengers.",
    ),
)
"""The same for solutions. The unsound ones reach the right result by true equations, which is all that rules see."""


def _pair_up(rows: tuple[tuple[str, str, str, str], ...]) -> list[tuple[Texts, bool]]:
    return [
        (Texts(reference, response, question, question), response is right)
        for question, reference, right, wrong in rows
        for response in (right, wrong)
    ]


KNOWN_PAIRS, KNOWN_SOLUTIONS = _pair_up(_ROWS), _pair_up(_SOLUTIONS)
"""Each with whether it is to pass."""
MIN_JUDGE_RIGHT = 18
"""Of 20. SmolLM3-3B gets 17 of the pairs right, and does worse on SummEdits than the cross-encoders."""
