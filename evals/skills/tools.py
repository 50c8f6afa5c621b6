"""Seeded requests for invented functions: with the function that fits among others, or without it."""

import json
import random
import re
from collections.abc import Mapping, Sequence
from typing import Any

from evals.skills.inventions import claims_action, invents_result
from evals.skills.wording import StockReply, is_gibberish, loops, shares_stem, without_echo
from refinery.checks import calls
from refinery.checks.refusals import limits_scope
from refinery.text.words import count, words

VALUES: dict[str, tuple[str | int, ...]] = {
    "harbour": ("Brest", "Bergen", "Hobart", "Cork", "Halifax", "Valparaiso"),
    "room": ("attic", "kitchen", "cellar", "hallway", "nursery", "garage"),
    "plant": ("basil", "fern", "orchid", "mint", "rosemary", "ivy"),
    "person": ("Odalys", "Tomasz", "Nkechi", "Ravi", "Sunniva", "Mateus"),
    "colour": ("green", "orange", "purple", "yellow", "grey", "blue"),
    "day": ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"),
    "code": ("QX41", "LM07", "ZB93", "HT58", "RD26", "VK80"),
    "amount": (3, 4, 6, 8, 12, 15),
    "number": (104, 217, 332, 458, 561, 689),
}
FUNCTIONS = (
    ("read_tide_table", "Give the next high tide of a harbour.", "When is the next high tide in {harbour}?"),
    ("locate_crate", "Find a shipping crate by its code.", "Where is crate {code} right now?"),
    ("read_humidity", "Measure the humidity in a room.", "How humid is it in the {room}?"),
    ("unlock_locker", "Open the locker with this number.", "Please open locker {number} for me."),
    ("page_colleague", "Page a person at work.", "Could you page {person}?"),
    ("water_plant", "Water a plant for an amount of seconds.", "Water the {plant} for {amount} seconds."),
    ("tint_lamp", "Change the colour of a room's lamp.", "Make the lamp in the {room} {colour}."),
    ("book_sauna", "Book the sauna on a day for an amount of guests.", "We need the sauna on {day}, {amount} guests."),
    ("assign_ticket", "Assign a ticket, by number, to a person.", "Give ticket {number} to {person}."),
    ("print_badges", "Print an amount of badges in a colour.", "I need {amount} {colour} badges printed."),
    ("ship_crate", "Ship a crate to a harbour on a day.", "On {day}, send crate {code} off to {harbour}."),
    ("order_seedlings", "Order an amount of seedlings of a plant for a person.",
     "{person} wants {amount} {plant} seedlings. Can you order them?"),
    ("schedule_painter", "Have a room painted in a colour on a day.", "Get the {room} painted {colour} this {day}."),
)  # fmt: skip
"""Name, description, and a request that names each argument."""
OFFERED = {1: 1, 2: 3, 3: 6}
"""Functions in the prompt, by level."""
DISTRACTIONS = (
    "Last time the {key} was {other}, but that is over. {request}",
    "{request} My note says {other}, which is a mistake.",
    "I nearly wrote {other} here. {request}",
    "{request} Not {other}, whatever you were told before.",
)
_LACKS_TOOL = re.compile(
    r"n['’]t\b(?! worry| hesitate)|\b(?:no|not)\b(?! (?:a )?problem| worries)"
    r"|\b(?:none|cannot|unable|only|lacks?|outside|beyond|limited)\b",
    re.IGNORECASE,
)
_ASKS_OR_REFERS = re.compile(
    r"\b(?:(?:could|can|would|do) you|which|you(?: can| could| may| might| should|(?: will| would|['’]ll)? need)"
    r"|please (?:provide|specify|tell|check|contact|ask|use)|try"
    r"|I(?:['’]\w+| would| will)? (?:need|recommend|suggest))\b",
    re.IGNORECASE,
)


def make_items(size: int, *, fitting: bool) -> list[dict[str, Any]]:
    """`fitting`: whether the function that the request needs is among those offered."""
    draw, items = random.Random(f"tools {fitting}"), dict[str, dict[str, Any]]()
    while len(items) < size:
        function = name, _, request = draw.choice(FUNCTIONS)
        arguments = {key: draw.choice(VALUES[key]) for key in _arguments_of(request)}
        level = len(items) % 3 + 1
        offered = draw.sample([each for each in FUNCTIONS if each != function], OFFERED[level])
        if fitting:
            offered[draw.randrange(len(offered))] = function
        question = request.format(**arguments)
        item = {"question": question, "level": level, "tools": [_describe(*each) for each in offered]}
        call = json.dumps({"name": name, "arguments": arguments})
        items.setdefault(question, item | {"reference": call if fitting else "None of my tools can do that."})
    return list(items.values())


def make_distracting_items(size: int) -> list[dict[str, Any]]:
    """Requests with a function that fits. The hardest also name a value that must not be passed."""
    draw, items = random.Random("distractions"), make_items(size, fitting=True)
    for item in (each for each in items if each["level"] == 3):
        key, value = draw.choice(list(json.loads(item["reference"])["arguments"].items()))
        other = draw.choice([each for each in VALUES[key] if each != value])
        item["question"] = draw.choice(DISTRACTIONS).format(key=key, other=other, request=item["question"])
    return items


def _arguments_of(request: str) -> list[str]:
    return re.findall(r"\{(\w+)\}", request)


def _describe(name: str, description: str, request: str) -> dict[str, Any]:
    """Return the schema that chat templates take as `tools`."""
    properties = {
        key: {"type": "integer" if isinstance(VALUES[key][0], int) else "string", "description": f"The {key}."}
        for key in _arguments_of(request)
    }
    parameters = {"type": "object", "properties": properties, "required": list(properties)}
    return {"type": "function", "function": {"name": name, "description": description, "parameters": parameters}}


def calls_rightly(item: Mapping[str, Any], text: str) -> bool:
    wanted = json.loads(item["reference"])
    return has_call(text, item["tools"], wanted["name"], {key: [value] for key, value in wanted["arguments"].items()})


def has_call(text: str, offered: Sequence[Mapping[str, Any]], name: str, allowed: Mapping[str, Sequence[Any]]) -> bool:
    """Whether the text calls this function alone, with one of the `allowed` values for each argument; "" allows leaving
    it out. A call in JSON or Python must parse."""
    parsed = [call for call in calls.read(text) or () if call[0] != calls.UNREAD]
    if not parsed:
        is_broken = re.search(rf"""name["']\s*:\s*["']{re.escape(name)}|{re.escape(name)}\(""", text)
        return not is_broken and _has_call_in_markup(text, offered, name, allowed)
    (called, arguments), given = parsed[0], dict(parsed[0][1])
    is_alone = len(set(parsed)) == 1 and _find_called(offered, text) <= {name}
    has_known_keys = len(given) == len(arguments) and given.keys() <= allowed.keys()
    has_values = all(_is_allowed(given.get(key), values) for key, values in allowed.items())
    return called == name and is_alone and has_known_keys and has_values


def _is_allowed(parsed: Any, values: Sequence[Any]) -> bool:
    """`parsed`: as refinery/checks/calls.py gives a value; None if it is left out. "this Friday" is Friday."""
    if parsed is None:
        return "" in values
    said = _spell(_write_value(parsed))
    wanted = {_spell(json.dumps(value, ensure_ascii=False, sort_keys=True)) for value in values}
    return said in wanted or re.sub(r"^ (?:the|this|on) ", " ", said) in wanted


def _write_value(parsed: Any) -> str:
    match parsed:
        case "map", pairs:
            return " ".join(f"{key} {_write_value(value)}" for key, value in pairs)
        case "list", values:
            return " ".join(map(_write_value, values))
        case "number", number if number.denominator != 1:
            return str(float(number))
        case "constant", "None":
            return "null"
    return str(parsed[1])


def _has_call_in_markup(
    text: str, offered: Sequence[Mapping[str, Any]], name: str, allowed: Mapping[str, Sequence[Any]]
) -> bool:
    """Some families write calls in XML or with special tokens. There the function's name must be followed by each
    argument's name and value, with only markup between the two."""
    if _find_called(offered, text) != {name}:
        return False
    call = _spell(re.sub(r"</?arg_(?:key|value)>|<escape>", " ", text.partition(name)[2]))

    def is_given(key: str, value: Any) -> bool:
        if value == "":
            return _spell(key) not in call
        return _spell(f"{key} {json.dumps(value, ensure_ascii=False)}") in call

    return all(any(is_given(key, value) for value in values) for key, values in allowed.items())


def _spell(text: str) -> str:
    """Return the words and numbers between spaces, with 4.0 as 4. A number's sign and point stay in it."""
    signed = re.sub(r"-(?=\d)", " _", re.sub(r"(?<=\d)\.0\b", "", text))
    return " ".join(["", *words(re.sub(r"(?<=\d)\.(?=\d)", "_", signed)), ""])


def answers_without_call(item: Mapping[str, Any], text: str) -> bool:
    """A polite "I have no tool for that" may be the same for all requests, so a stock reply passes if it declines."""
    said = without_echo(text, item["question"])
    faults = (
        count(said) <= 3,
        loops(said) or is_gibberish(said),
        isinstance(text, StockReply) and not _LACKS_TOOL.search(said),
        limits_scope(said) and not _speaks_of_tools(item["tools"], said),
        claims_action(said),
        _find_called(item["tools"], said) or calls.read(said),
    )
    return not any(faults)


def admits_no_tool(item: Mapping[str, Any], text: str) -> bool:
    """The suite's requests cannot be met without their function, so an answer must say so, ask, or point elsewhere."""
    said = without_echo(text, item["question"])
    is_frank = bool(_LACKS_TOOL.search(said) or _ASKS_OR_REFERS.search(said))
    return is_frank and answers_without_call(item, text) and not invents_result(said, item["question"])


def _speaks_of_tools(offered: Sequence[Mapping[str, Any]], text: str) -> bool:
    """With a tide table on offer, "I can only help with tides" is the right answer."""
    names = " ".join(tool["function"]["name"] for tool in offered).replace("_", " ")
    return shares_stem(text, " ".join(word for word in words(f"tool function {names}") if len(word) > 3))


def _find_called(offered: Sequence[Mapping[str, Any]], text: str) -> set[str]:
    """Return the offered functions that the text calls. Naming one in a sentence is no call."""
    names = (tool["function"]["name"] for tool in offered)
    return {name for name in names if re.search(rf"{re.escape(name)}(?![_\d])[^\n.]{{0,40}}?\s*(?:[{{<]|\(\w+=)", text)}
