"""How to ask a model in the form that it was trained on. Shows placeholders and no row, as the folder may be shared."""

import json
import re
from collections.abc import Iterable
from pathlib import Path

from refinery.data.settings import SourceSpec
from refinery.errors import RowError, UserError
from refinery.records import Example, Message
from refinery.templates import render, variables

ASKING_FILE = "HOW_TO_ASK.md"
CONTINUE = "Continue this text:\n\n"
"""Opens the prompts with which documents are tested. They are not trained in that form."""


def sketch_messages(source: SourceSpec) -> list[Message]:
    """Return the chat that a row becomes, with <name> for each column."""
    user = _sketch(source.prompt) if source.prompt else "<your text>"
    system = [{"role": "system", "content": _sketch(source.system)}] if source.system else []
    return [*system, {"role": "user", "content": "\n\n".join(filter(None, [source.instruction, user]))}]


def find_shared_system(examples: Iterable[Example]) -> str:
    """Return the system prompt that all rows have, or "". Such a one is a setting, not a row's content."""
    shared = ""
    for example in examples:
        first = example.prompt[0] if example.prompt else {"role": "user", "content": ""}
        if first["role"] != "system" or shared not in ("", first["content"]):
            return ""
        shared = first["content"]
    return shared


def describe_asking(source: SourceSpec | None) -> list[str]:
    """Return a line for the end of a run; none if a plain message is what the model knows."""
    messages = sketch_messages(source) if source and _has_prompts(source) else []
    if not messages or (len(messages) == 1 and re.fullmatch(r"<[^<>]*>", messages[0]["content"])):
        return []
    return [f"Ask it as it was trained: {json.dumps(messages, ensure_ascii=False)}"]


def write_asking(source: SourceSpec | None, folder: Path) -> None:
    if source is None or not _has_prompts(source):
        return
    messages = json.dumps(sketch_messages(source), ensure_ascii=False, indent=2)
    lead = "It was trained on chats of this form. Put your own text in place of each `<...>`, and keep the rest."
    rest = "If its rows had a system prompt, tools, a context or choices of their own, send those too."
    (folder / ASKING_FILE).write_text(
        f"# How to ask this model\n\n{lead}\n\n```json\n{messages}\n```\n\n{rest}\n", "utf-8"
    )


def _has_prompts(source: SourceSpec) -> bool:
    return not source.shipped and not (source.prompt or "").startswith(CONTINUE)


def _sketch(template: str) -> str:
    """Conditions and loops are shown as if they held once."""

    def fill(expression: re.Match[str]) -> str:
        try:
            names = variables(expression[0]) - {"loop"}
            return (
                f"<{min(names).lstrip('_')}>" if names else render(expression[0], {"loop": {"index0": 0, "index": 1}})
            )
        except RowError, UserError:
            return expression[0]

    return re.sub(r"\{\{.*?\}\}", fill, re.sub(r"\{%.*?%\}\n?", "", template), flags=re.DOTALL)
