"""A model's chat template and its switches, such as the `enable_thinking` of Qwen3 and SmolLM3.

A switch is set by prepending a line that gives it a default. It then applies wherever the template is saved, including
for users of the weights trained with it, and a single call can still override it.
"""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from refinery.errors import did_you_mean
from refinery.models.weights import settings_in
from refinery.records import Message

OF_EACH_CHAT = ("messages", "tools", "documents", "add_generation_prompt")
"""Variables that every call passes to the template."""

PLAIN = """\
{% for message in messages %}{{ message['content'] }}\
{{ eos_token if message['role'] == 'assistant' else '\\n' }}{% endfor %}"""
"""Training template for a model that has none: each turn verbatim, and the end token after each answer."""


QUESTION: list[Message] = [{"role": "user", "content": "Which day is it?"}]
DIALOGUES: tuple[list[Message], ...] = (
    [{"role": "system", "content": "Be brief."}, *QUESTION],
    [*QUESTION, {"role": "assistant", "content": "Monday."}, {"role": "user", "content": "And tomorrow?"}],
)


def renders_alike(tokenizer: Any, other: str, chats: Iterable[list[Message]]) -> bool:
    """Whether the template `other` makes the same prompts of these chats as the tokenizer's, or refuses the same."""
    from jinja2 import TemplateError

    def render(chat: list[Message], template: str | None) -> str | None:
        try:
            return str(
                tokenizer.apply_chat_template(chat, chat_template=template, tokenize=False, add_generation_prompt=True)
            )
        except TemplateError:
            return None

    return all(render(chat, None) == render(chat, other) for chat in chats)


def template_in(place: Path) -> str:
    """Return the chat template in a checkpoint folder, or "" if it has none."""
    if (file := place / "chat_template.jinja").exists():
        return file.read_text("utf-8")
    written = (
        settings_in(place / f"{name}.json").get("chat_template") for name in ("chat_template", "tokenizer_config")
    )
    found = next(filter(None, written), "")
    return found if isinstance(found, str) else next((e["template"] for e in found if e["name"] == "default"), "")


def unknown(template: str, switches: Mapping[str, Any]) -> dict[str, str]:
    """Map each switch that the template does not know to an error message."""
    words = set(re.findall(r"[A-Za-z_]\w*", template)) - {*OF_EACH_CHAT}
    found = {}
    for name in switches:
        if name in OF_EACH_CHAT:
            found[name] = f"{name} is set for each chat, not in chat_template_kwargs"
        elif name not in words:
            found[name] = f"its chat template has no variable {name}{did_you_mean(name, sorted(words))}"
    return found


def with_system(template: str, system: str) -> str:
    """Return the template with a system prompt for chats that have none."""
    turn, condition = {"role": "system", "content": system}, "messages[0]['role'] != 'system'"
    return f"{{% if {condition} %}}{{% set messages = [{turn!r}] + messages %}}{{% endif %}}\n{template}"


def pin_no_thinking(template: str) -> str | None:
    """Return the template with thinking off whatever a call says, if `switched` has made that its default."""
    is_off = _write_default("enable_thinking", False) in template
    return "{% set enable_thinking = false %}" + template if is_off else None


def _write_default(name: str, value: Any) -> str:
    return f"{{% if {name} is not defined %}}{{% set {name} = {value!r} %}}{{% endif %}}\n"


def switched(template: str, switches: Mapping[str, Any]) -> str:
    """Return the template with these switches as its defaults. Unknown switches are ignored."""
    known = {name: switches[name] for name in sorted(switches.keys() - unknown(template, switches).keys())}
    lines = "".join(_write_default(name, value) for name, value in known.items())
    return template if template.startswith(lines) else lines + template
