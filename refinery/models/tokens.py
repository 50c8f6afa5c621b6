"""Tokenize prompts, the same way for every backend, and count tokens."""

import json
import re
import threading
from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any

from jinja2 import TemplateError

from refinery.errors import RowError, UserError, one_line
from refinery.models.files import chat_template
from refinery.models.interface import Prompt, continues
from refinery.models.replies import ENDED, OPENED
from refinery.models.settings import ModelSpec
from refinery.models.weights import folder
from refinery.records import TEMPLATE_KWARGS, TOOLS, Message
from refinery.versions import needed_by

FIXED_DATE = date(2026, 1, 1)
_TODAY = re.compile(r"""strftime_now\(["']([^"']*)["']\)""")


def context_of(config: Any, *others: Any) -> int | None:
    """Return the smallest context length among these configs, or None if none sets one."""
    found = (getattr(each.get_text_config(), "max_position_embeddings", None) for each in (config, *others))
    return min(filter(None, found), default=None)


def _read(name: str, spec: ModelSpec) -> Any:
    with needed_by("a tokenizer"):
        from transformers import AutoTokenizer
    where = folder(name, spec.revision, fetch=True, weights=False)
    try:
        return AutoTokenizer.from_pretrained(str(where), trust_remote_code=spec.trust_remote_code)
    except (OSError, ValueError) as error:
        raise UserError(one_line(error)) from error


def load(name: str, spec: ModelSpec, place: str) -> Any:
    """Load the tokenizer of a folder or hub id. Raises UserError if it is not found."""
    try:
        found = _read(name, spec)
    except UserError as error:
        raise UserError(f"{place}: no tokenizer {name!r} (name it with tokenizer:): {error}") from error
    if not found.chat_template:
        raise UserError(f"{place}: the tokenizer of {name} has no chat template; use a chat model or add one")
    switch(found, spec.chat_template_kwargs, place)
    return found


def switch(tokenizer: Any, switches: Mapping[str, Any], place: str) -> None:
    """Set the switches of the tokenizer's chat template, for all later rendering and in saved copies. Raises UserError
    for a switch that the template does not know."""
    if switches and tokenizer.chat_template:
        template = tokenizer.get_chat_template()
        for mistake in chat_template.unknown(template, switches).values():
            raise UserError(f"{place}: {mistake} (chat_template_kwargs)")
        tokenizer.chat_template = chat_template.switched(template, switches)


MARK = "user-words-begin-here"
TOOLS_PROMPT = """You can call these functions:
{tools}

If one of them fits the request, reply with nothing but the call:
<tool_call>{{"name": "function_name", "arguments": {{"argument": "value"}}}}</tool_call>
If none fits, say so in words."""


def render_chat(tokenizer: Any, messages: list[Message], **options: Any) -> Any:
    """Render the messages with the tokenizer's chat template. If it accepts no system turn (Gemma's), the system text
    is prepended to the first user turn."""
    if has_template_kwargs(messages):
        messages, kwargs = _lift_template_kwargs(tokenizer, messages)
        options |= kwargs
    try:
        return tokenizer.apply_chat_template(messages, **options)
    except TemplateError:
        first, *others = messages
        if first["role"] != "system" or not others or others[0]["role"] != "user":
            raise
        told = {"role": "user", "content": f"{first['content']}\n\n{others[0]['content']}"}
        return tokenizer.apply_chat_template([told, *others[1:]], **options)


def has_template_kwargs(prompt: Prompt) -> bool:
    return not isinstance(prompt, str) and any(TEMPLATE_KWARGS in turn for turn in prompt)


def without_template_kwargs(messages: list[Message]) -> list[Message]:
    return [{key: text for key, text in turn.items() if key != TEMPLATE_KWARGS} for turn in messages]


def _lift_template_kwargs(tokenizer: Any, messages: list[Message]) -> tuple[list[Message], dict[str, Any]]:
    """A row lists its tools in the system turn. That list gives way to the template's own, if it writes one."""
    kwargs = json.loads(next(turn[TEMPLATE_KWARGS] for turn in messages if TEMPLATE_KWARGS in turn))
    tools, messages = kwargs.pop("tools", None), without_template_kwargs(messages)
    if not tools or not renders_tools(tokenizer, tools):
        return messages, kwargs
    first, *others = messages
    text = first["content"].partition(TOOLS)[0].strip() if first["role"] == "system" else first["content"]
    return [first | {"content": text}, *others] if text else others, kwargs | {"tools": tools}


def renders_tools(tokenizer: Any, tools: Sequence[Any]) -> bool:
    """Whether the chat template puts these tools into a prompt."""
    prompt = render_chat(tokenizer, [{"role": "user", "content": MARK}], tokenize=False, tools=list(tools))
    return all(tool["function"]["name"] in prompt for tool in tools)


def opens_thoughts(tokenizer: Any) -> bool:
    """Whether the chat template ends a prompt by opening a thinking block."""
    question: list[Message] = [{"role": "user", "content": MARK}]
    return bool(OPENED.search(str(render_chat(tokenizer, question, tokenize=False, add_generation_prompt=True))))


def skips_thoughts(tokenizer: Any) -> bool:
    """Whether the chat template ends a prompt by closing a thinking block, as `enable_thinking: false` has it do."""
    question: list[Message] = [{"role": "user", "content": MARK}]
    prompt = str(render_chat(tokenizer, question, tokenize=False, add_generation_prompt=True))
    return ENDED.search(prompt.rpartition(MARK)[2]) is not None


def render_prompt(tokenizer: Any, messages: list[Message], tools: Sequence[Any] = (), **options: Any) -> str:
    """Render a chat as text. `tools` go through the template, or into a system turn if the template ignores them."""
    if tools and renders_tools(tokenizer, tools):
        return str(render_chat(tokenizer, messages, tokenize=False, tools=list(tools), **options))
    return str(render_chat(tokenizer, with_tools(messages, tools), tokenize=False, **options))


def pin_date(tokenizer: Any) -> dict[str, str]:
    """Return the options with which a chat template writes FIXED_DATE for today's, so that scores of different days
    have the same prompts. transformers passes a template no function, so its text is changed."""
    template = tokenizer.chat_template
    if not isinstance(template, str) or "strftime_now" not in template:
        return {}
    return {"chat_template": _TODAY.sub(lambda call: json.dumps(FIXED_DATE.strftime(call[1])), template)}


def with_tools(messages: list[Message], tools: Sequence[Any]) -> list[Message]:
    """Return the chat after a system turn that offers the tools, if there are any."""
    offer = TOOLS_PROMPT.format(tools="\n".join(json.dumps(tool["function"], ensure_ascii=False) for tool in tools))
    return [{"role": "system", "content": offer}, *messages] if tools else messages


def prompt_ids(tokenizer: Any, prompt: Prompt, options: dict[str, Any]) -> list[int]:
    """Return the prompt's token ids. Chat messages are rendered with the template and `options`, ready for the
    assistant's reply; a final assistant turn is left open. A raw text gets the tokenizer's special tokens unless it
    already starts with BOS. Raises RowError bad_request if the template rejects the conversation, e.g. two user turns
    in a row."""
    if isinstance(prompt, str):
        begun = bool(tokenizer.bos_token) and prompt.startswith(tokenizer.bos_token)
        return list(tokenizer(prompt, add_special_tokens=not begun, verbose=False)["input_ids"])
    go_on = continues(prompt)
    if go_on and not prompt[-1]["content"].strip():
        prompt, go_on = prompt[:-1], False
    try:
        found = render_chat(
            tokenizer,
            prompt,
            add_generation_prompt=not go_on,
            continue_final_message=go_on,
            return_dict=False,
            tokenizer_kwargs={"verbose": False},  # the caller reports overlong prompts
            **options,
        )
    except (TemplateError, ValueError) as error:
        raise RowError("bad_request", f"the chat template: {one_line(error)}") from None
    return list(found)


def continuation_ids(tokenizer: Any, text: str) -> list[int]:
    """Tokenize a continuation separately, so that no token spans its boundary with the prompt."""
    return list(tokenizer(text, add_special_tokens=False)["input_ids"])


def plain_ids(tokenizer: Any, texts: Sequence[str]) -> list[list[int]]:
    """Return each text's ids, without chat template or special tokens. A lone surrogate is read as "?"."""
    clean = [text.encode("utf-8", "replace").decode("utf-8") for text in texts]
    return tokenizer(clean, add_special_tokens=False, truncation=False, verbose=False)["input_ids"] if clean else []


def end_tokens(model: Any, tokenizer: Any) -> set[int]:
    """The tokens that end an answer: those of the generation settings, the tokenizer's, and the one with which the chat
    template closes an assistant's turn."""
    declared = getattr(model.generation_config, "eos_token_id", None)
    ends = {*(declared if isinstance(declared, list) else [declared]), tokenizer.eos_token_id, turn_end(tokenizer)}
    return {token for token in ends if token is not None}


def turn_end(tokenizer: Any) -> int | None:
    """Return the token that closes an assistant turn; None if the template uses plain text, or there is none."""
    chat = [{"role": "user", "content": MARK}, {"role": "assistant", "content": MARK}]
    try:
        text = str(tokenizer.apply_chat_template(chat, tokenize=False))
    except TemplateError, ValueError:
        return None
    after = continuation_ids(tokenizer, text.rpartition(MARK)[2].strip())
    known = {*tokenizer.all_special_ids, *getattr(tokenizer, "added_tokens_decoder", ())}
    return after[0] if after and after[0] in known else None


def user_slot(tokenizer: Any, options: dict[str, Any], place: str) -> str:
    """Return the chat template's text before the content of the first user turn."""
    message = {"role": "user", "content": MARK}
    text = tokenizer.apply_chat_template([message], tokenize=False, add_generation_prompt=False, **options)
    before, mark, _ = str(text).partition(MARK)
    if not mark:
        raise UserError(
            f"{place}: its chat template does not render the user's message, so no user turn can be generated"
        )
    return before


class TokenCounter:
    """Counts tokens for one entry of `models:`. The tokenizer loads on first use.

    A served model uses the tokenizer that its entry names. Otherwise the model's name is tried as a folder or hub id,
    since vLLM serves a model under that name by default. Raises UserError if the tokenizer is not found or transformers
    is not installed.
    """

    def __init__(self, spec: ModelSpec, name: str):
        self.spec, self.name = spec, name
        self._lock = threading.Lock()
        self._tokenizer: Any = None

    def count(self, texts: Sequence[str]) -> list[int]:
        """Count each text's tokens, without chat template or special tokens. Safe to call from several threads."""
        with self._lock:
            if self._tokenizer is None:
                self._tokenizer = self._open()
            return [len(ids) for ids in plain_ids(self._tokenizer, texts)]

    def _open(self) -> Any:
        tokenizer = self.spec.tokenizer or self.spec.model
        try:
            return _read(tokenizer, self.spec)
        except UserError as error:
            why = f"models.{self.name}: the tokenizer of {tokenizer} cannot be read ({error})"
            raise UserError(f"{why}; count words instead, or name a local model") from None
