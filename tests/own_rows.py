"""Rows of each kind of answers, from model-written templates: the first tier's stand-ins for public data."""

import json
from itertools import product
from pathlib import Path

TOPICS = {
    "late parcel": "My {} should have come on Monday and there is still no sign of it.",
    "damaged item": "I opened the box and the {} has a crack down one side.",
    "wrong colour": "I asked for a green {}, so why is this one orange?",
    "return label": "where do i print the sticker to send the {} back",
    "price match": "Another shop sells the same {} for less. Will you match that?",
    "gift wrap": "Could you wrap the {} in nice paper? It is a present.",
}
GOODS = """kettle lamp ladder teapot mirror toaster stool vase clock blender scooter umbrella radio doormat tent hammock
    easel wok fan globe""".split()
FIRMS = [first + last for first, last in product(("Vel", "Orm", "Quis", "Tand", "Brel"), ("ko", "ara", "ion", "ux"))]
TOWNS = [first + last for first, last in product(("Ash", "Dun", "Kel", "Mor"), ("wick", "holt", "mere", "stow", "by"))]
WORDINGS = (
    "Which town is {} run from?",
    "Where does {} keep its main office?",
    "What is the home town of {}?",
    "Name the town that {} calls home.",
)
ADVICE = {
    "How should I clean a {}?": "Wipe the {} with a damp cloth and a little soap, then let it dry before you use it.",
    "Tips for packing a {} for a move?": "Wrap the {} in a blanket, pad the gaps in the box, and mark the top side.",
    "Is a used {} worth buying?": "Often, yes. Look the {} over in daylight, and ask the seller why it has to go.",
    "Write a short advert for my old {}.": "For sale: one faithful {}, lightly worn. Collect it any evening this week.",
}


def _label_messages(goods: list[str]) -> list[dict[str, str]]:
    return [
        {"question": f"Sort this message to a shop: {message.format(item)}", "answer": topic}
        for item, (topic, message) in product(goods, TOPICS.items())
    ]


def _ask_facts(wordings: tuple[str, ...]) -> list[dict[str, str]]:
    return [
        {"question": wording.format(firm), "answer": town, "fact": firm}
        for wording, (firm, town) in product(wordings, zip(FIRMS, TOWNS, strict=True))
    ]


OWN_ROWS = {
    "labels/train.jsonl": _label_messages(GOODS[:15]),
    "labels/test.jsonl": _label_messages(GOODS[15:]),
    "facts/train.jsonl": _ask_facts(WORDINGS[:3]),
    "facts/test.jsonl": _ask_facts(WORDINGS[3:]),
    "calls.jsonl": [
        {
            "question": f"Call stock.{verb} for {count} of the article {item}.",
            "answer": f'stock.{verb}(article="{item}", count={count})',
        }
        for count, (item, verb) in enumerate(product(GOODS, ("order", "reserve", "write_off", "move")), 2)
    ],
    "prose.jsonl": [
        {"question": question.format(item), "answer": answer.format(item)}
        for item, (question, answer) in product(GOODS, ADVICE.items())
    ],
}


def write_own_rows(folder: Path) -> Path:
    for name, rows in OWN_ROWS.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
    return folder
