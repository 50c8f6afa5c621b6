"""A model's chat template and its switches, such as the `enable_thinking` of Qwen3 and SmolLM3.

A switch is set by prepending a line that gives it a default. It then applies wherever the template is saved, including
for users of the weights trained with it, and a single call can still override it.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from refinery.errors import did_you_mean
from refinery.models.weights import settings_in

OF_EACH_CHAT = ("messages", "tools", "documents", "add_generation_prompt")
"""Variables that every call passes to the template."""

PLAIN = """\
{% for message in messages %}{{ message['content'] }}\
{{ eos_token if message['role'] == 'assistant' else '\\n' }}{% endfor %}"""
"""Training template for a model that has none: each turn verbatim, and the end token after each answer."""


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


def switched(template: str, switches: Mapping[str, Any]) -> str:
    """Return the template with these switches as its defaults. Unknown switches are ignored."""
    known = {name: switches[name] for name in sorted(switches.keys() - unknown(template, switches).keys())}
    lines = "".join(
        f"{{% if {name} is not defined %}}{{% set {name} = {value!r} %}}{{% endif %}}\n"
        for name, value in known.items()
    )
    return template if template.startswith(lines) else lines + template
