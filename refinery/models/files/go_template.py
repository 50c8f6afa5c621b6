"""Translate a chat template into the Go template of Ollama, by rendering marker messages.

Most templates put fixed text around the turns. That text is read off two short chats and checked on longer ones; a
template that does more with plain turns has no translation.
"""

import re
from dataclasses import dataclass
from typing import Any

from jinja2 import TemplateError

from refinery.models.tokens import render_chat
from refinery.records import Message

MARK = re.compile(r"marker-\d+-rekram")


@dataclass(frozen=True, slots=True)
class Frame:
    """The text that a chat template puts around the turns' own."""

    opening: str
    """Before the first question of a chat without a system turn. It holds the template's default system prompt."""
    before_system: str
    after_system: str
    before_answer: str
    """Before an earlier answer."""
    after_answer: str
    closing: str
    """After the last question. It holds the empty think block of a model that answers at once."""

    def render(self, chat: list[Message]) -> str:
        around = {
            "system": (self.before_system, self.after_system),
            "assistant": (self.before_answer, self.after_answer),
        }
        turns = (turn["content"].join(around.get(turn["role"], ("", ""))) for turn in chat)
        return ("" if chat[0]["role"] == "system" else self.opening) + "".join(turns) + self.closing


def find_frame(tokenizer: Any) -> Frame | None:
    """Return None if fixed text around the turns does not give the template's prompts."""

    def mark(*roles: str) -> list[Message]:
        return [{"role": role, "content": f"marker-{number}-rekram"} for number, role in enumerate(roles)]

    def render(chat: list[Message]) -> str:
        text = str(render_chat(tokenizer, chat, tokenize=False, add_generation_prompt=True))
        return text.removeprefix(added_by_server)

    # llama.cpp puts BOS first where the tokenizer does, so a template must not give it again.
    added_by_server = tokenizer.bos_token if tokenizer.encode("a")[:1] == [tokenizer.bos_token_id] else ""
    rounds = ("user", "assistant") * 2
    try:
        opening, before_answer, after_answer, closing = MARK.split(render(mark("user", "assistant", "user")))
        before_system, after_system, _ = MARK.split(render(mark("system", "user")))
        frame = Frame(opening, before_system, after_system, before_answer, after_answer, closing)
        chats = mark("user"), mark("system", "user"), mark(*rounds, "user"), mark("system", *rounds, "user")
        return frame if all(frame.render(chat) == render(chat) for chat in chats) else None
    except TemplateError, ValueError:  # the latter if a marker is missing or repeated
        return None


def write_go_template(frame: Frame) -> str:
    """A last turn of the assistant is left open, as Ollama's own templates do."""
    opening, closing = _literal(frame.opening), _literal(frame.closing)
    system = _literal(frame.before_system) + "{{ .System }}" + _literal(frame.after_system)
    answer = _literal(frame.before_answer) + "{{ .Content }}" + _literal(frame.after_answer)
    return "\n".join(
        [
            "{{- if .System }}" + system,
            "{{- else }}" + opening,
            "{{- end }}",
            "{{- range $i, $_ := .Messages }}",
            "{{- $last := eq (len (slice $.Messages $i)) 1 }}",
            '{{- if eq .Role "assistant" }}{{ if $last }}'
            + closing
            + "{{ .Content }}{{ else }}"
            + answer
            + "{{ end }}",
            '{{- else if ne .Role "system" }}{{ .Content }}{{ if $last }}' + closing + "{{ end }}",
            "{{- end }}",
            "{{- end }}",
        ]
    )


def _literal(text: str) -> str:
    """As a Go string, so that neither braces, quotes nor line breaks in it mean anything to Go or to the Modelfile."""
    short = {"\n": "\\n", '"': '\\"', "\\": "\\\\"}
    escaped = "".join(short.get(each, each if each.isprintable() else f"\\U{ord(each):08x}") for each in text)
    return f'{{{{ "{escaped}" }}}}' if text else ""
