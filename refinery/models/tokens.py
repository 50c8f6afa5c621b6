"""Token ids of what a model is asked, the same for every backend, and how many tokens a text has."""

import threading
from collections.abc import Mapping, Sequence
from typing import Any

from jinja2 import TemplateError

from refinery.errors import RowError, UserError, one_line
from refinery.models.files import chat_template
from refinery.models.interface import Prompt, continues
from refinery.models.replies import OPENED
from refinery.models.settings import ModelSpec
from refinery.models.weights import folder
from refinery.records import Message
from refinery.versions import needed_by


def context_of(config: Any, *others: Any) -> int | None:
    """Tokens of prompt and answer together that models of these configurations take; None where none names a limit."""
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
    """The tokenizer of a folder or hub id. UserError where it is not found."""
    try:
        found = _read(name, spec)
    except UserError as error:
        raise UserError(f"{place}: no tokenizer {name!r} (name it with tokenizer:): {error}") from error
    if not found.chat_template:
        raise UserError(f"{place}: the tokenizer of {name} has no chat template; use a chat model or add one")
    switch(found, spec.chat_template_kwargs, place)
    return found


def switch(tokenizer: Any, switches: Mapping[str, Any], place: str) -> None:
    """Set the switches of the tokenizer's chat template, for all that it writes from now on and where it is saved.
    UserError for one that the template does not know."""
    if switches and tokenizer.chat_template:
        template = tokenizer.get_chat_template()
        for mistake in chat_template.unknown(template, switches).values():
            raise UserError(f"{place}: {mistake} (chat_template_kwargs)")
        tokenizer.chat_template = chat_template.switched(template, switches)


MARK = "user-words-begin-here"


def render_chat(tokenizer: Any, messages: list[Message], **options: Any) -> Any:
    """The messages in the tokenizer's chat template. Where it takes no system turn, as Gemma's, that text stands before
    the first user's words."""
    try:
        return tokenizer.apply_chat_template(messages, **options)
    except TemplateError:
        first, *others = messages
        if first["role"] != "system" or not others or others[0]["role"] != "user":
            raise
        told = {"role": "user", "content": f"{first['content']}\n\n{others[0]['content']}"}
        return tokenizer.apply_chat_template([told, *others[1:]], **options)


def opens_thoughts(tokenizer: Any) -> bool:
    """Whether a prompt in its chat template ends where thoughts begin."""
    question: list[Message] = [{"role": "user", "content": MARK}]
    return bool(OPENED.search(str(render_chat(tokenizer, question, tokenize=False, add_generation_prompt=True))))


def prompt_ids(tokenizer: Any, prompt: Prompt, options: dict[str, Any]) -> list[int]:
    """Ids of chat messages in the tokenizer's template, ready for the assistant's words; of a last assistant turn,
    up to its last word; of a raw text, with the special tokens that the tokenizer puts around text unless it begins
    with them. `options` go to the template. RowError bad_request where the template refuses the conversation: two user
    turns in a row."""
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
            tokenizer_kwargs={"verbose": False},  # whether a prompt is too long is said where it is asked
            **options,
        )
    except (TemplateError, ValueError) as error:
        raise RowError("bad_request", f"the chat template: {one_line(error)}") from None
    return list(found)


def continuation_ids(tokenizer: Any, text: str) -> list[int]:
    """Tokenized by itself: the boundary between a prompt and its continuation is also one between tokens."""
    return list(tokenizer(text, add_special_tokens=False)["input_ids"])


def plain_ids(tokenizer: Any, texts: Sequence[str]) -> list[list[int]]:
    """Ids of each text as it stands: no chat template, no special tokens. Half of a surrogate pair is read as "?"."""
    clean = [text.encode("utf-8", "replace").decode("utf-8") for text in texts]
    return tokenizer(clean, add_special_tokens=False, truncation=False, verbose=False)["input_ids"] if clean else []


def end_tokens(model: Any, tokenizer: Any) -> set[int]:
    """The tokens that end an answer: those of the generation settings, the tokenizer's, and the one with which the chat
    template closes an assistant's turn."""
    declared = getattr(model.generation_config, "eos_token_id", None)
    ends = {*(declared if isinstance(declared, list) else [declared]), tokenizer.eos_token_id, turn_end(tokenizer)}
    return ends - {None}


def turn_end(tokenizer: Any) -> int | None:
    """None where the template closes the turn with plain text, or there is none."""
    chat = [{"role": "user", "content": MARK}, {"role": "assistant", "content": MARK}]
    try:
        text = str(tokenizer.apply_chat_template(chat, tokenize=False))
    except (TemplateError, ValueError):
        return None
    after = continuation_ids(tokenizer, text.rpartition(MARK)[2].strip())
    known = {*tokenizer.all_special_ids, *getattr(tokenizer, "added_tokens_decoder", ())}
    return after[0] if after and after[0] in known else None


def user_slot(tokenizer: Any, options: dict[str, Any], place: str) -> str:
    """The chat template's text up to where the words of a first user turn begin."""
    message = {"role": "user", "content": MARK}
    text = tokenizer.apply_chat_template([message], tokenize=False, add_generation_prompt=False, **options)
    before, mark, _ = str(text).partition(MARK)
    if not mark:
        raise UserError(
            f"{place}: its chat template does not show the user's words, so nothing can stand in their place"
        )
    return before


class TokenCounter:
    """Counts for one entry of `models:`. The tokenizer is read with the first text.

    A served model's tokenizer is the one that its entry names, else it is looked for under the model's name, as a
    folder or hub id, which is how vLLM serves it by default. UserError where it is not found or transformers is not
    installed.
    """

    def __init__(self, spec: ModelSpec, name: str):
        self.spec, self.name = spec, name
        self._lock = threading.Lock()
        self._tokenizer: Any = None

    def count(self, texts: Sequence[str]) -> list[int]:
        """Tokens of each text as it stands: no chat template, no special tokens. Safe to call from several threads."""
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
