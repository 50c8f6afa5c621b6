"""Send each message to several models. Each answers greedily, as in evaluation, and sees its own earlier answers.

A model loses its oldest turns when its context is full. Models that do not fit the device together are loaded in turn
for each message.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from evals.harness.models import Weights
from refinery.errors import RowError, UserError
from refinery.models.files.chat_template import PLAIN
from refinery.models.local.devices import find_machine, free_memory, is_out_of_memory, release_memory
from refinery.models.local.reasoning import decode_reply, split_reasoning
from refinery.models.quiet import quiet
from refinery.models.tokens import end_tokens, prompt_ids
from refinery.records import Message
from trainers.memory.estimate import count_weight_bytes

RESIDENT_SHARE = 0.7
"""Of the device's memory, up to which all models stay loaded; the rest is for the cache and for loading."""


@dataclass(frozen=True, slots=True)
class Answer:
    text: str
    """With any reasoning."""
    note: str = ""
    """Why it is cut short or missing, or what the model did not see."""


class Conversation:
    def __init__(self, models: Mapping[str, Weights], system: str = "", max_tokens: int = 512):
        self.models, self.system, self.max_tokens = models, system, max_tokens
        self.all_fit = _fit_together(models)
        """Otherwise each model is loaded for each message."""
        self._loaded: dict[str, Any] = {}
        self._histories: dict[str, list[Message]] = {}

    def clear(self) -> None:
        self._histories.clear()

    def ask(self, message: str) -> dict[str, Answer]:
        """If it is interrupted, no model keeps the message."""
        answers, histories = {}, {}
        for name in self.models:
            chat: list[Message] = [*self._histories.get(name, []), {"role": "user", "content": message}]
            try:
                answers[name], said = self._answer(name, chat)
                histories[name] = [*chat, {"role": "assistant", "content": said}]
            except RowError as error:
                answers[name] = Answer("", f"no answer: {error.detail}")
            except RuntimeError as error:
                if not is_out_of_memory(error):
                    raise
                self.all_fit = False
                answers[name] = Answer("", "no answer: out of memory; from now on one model is loaded at a time")
        self._histories |= histories
        return answers

    def _answer(self, name: str, chat: list[Message]) -> tuple[Answer, str]:
        """Return the answer, and what of it stays in the history: reasoning does not."""
        import torch

        weights = self.models[name]
        prompt, dropped = self._fit_prompt(weights, chat)
        model, tokenizer = self._load(name), weights.tokenizer
        ends, input_ids = sorted(end_tokens(model, tokenizer)), torch.tensor([prompt], device=model.device)
        limit = min(self.max_tokens, weights.context - len(prompt))
        settings = {
            "max_new_tokens": limit,
            "do_sample": False,
            "eos_token_id": ends,
            "pad_token_id": min(ends, default=0),
        }
        with quiet():
            output = model.generate(input_ids, attention_mask=torch.ones_like(input_ids), **settings)
        ids = output[0, len(prompt) :].tolist()
        has_ended = ids[-1] in ends
        ids = ids[:-1] if has_ended else ids
        notes = [f"cut off at {limit} tokens"] * (not has_ended)
        notes += [f"the first {dropped} exchanges no longer fit its context"] * bool(dropped)
        return Answer(decode_reply(tokenizer, ids).strip(), "; ".join(notes)), (
            split_reasoning(tokenizer, ids)[1] or ""
        ).strip()

    def _fit_prompt(self, weights: Weights, chat: list[Message]) -> tuple[list[int], int]:
        """Return the prompt, and how many of the oldest exchanges were left out to make room for the answer."""
        system: list[Message] = [{"role": "system", "content": self.system}] if self.system else []
        begin = "{{ bos_token }}" * (weights.tokenizer.encode("a")[:1] == [weights.tokenizer.bos_token_id])
        options = {} if weights.chat_template else {"chat_template": begin + PLAIN}
        for first in range(0, len(chat), 2):
            prompt = prompt_ids(weights.tokenizer, [*system, *chat[first:]], options)
            if len(prompt) + min(self.max_tokens, weights.context // 4) <= weights.context:
                break
        if len(prompt) >= weights.context:
            raise RowError(
                "prompt_too_long", f"the message has {len(prompt)} tokens; its context holds {weights.context}"
            )
        return prompt, first // 2

    def _load(self, name: str) -> Any:
        if not self.all_fit and self._loaded.keys() - {name}:
            self._loaded.clear()
            release_memory()
        if name not in self._loaded:
            self._loaded[name] = self.models[name].weights()[0]
        return self._loaded[name]


def _fit_together(models: Mapping[str, Weights]) -> bool:
    needed = 0
    for weights in models.values():
        with suppress(OSError, ValueError, KeyError, UserError), quiet():  # loading will say what is wrong
            shapes = weights.model.at(weights.path).load_skeleton()
            needed += count_weight_bytes(shapes, 4 if weights.dtype == "float32" else 2, weights.bits)
    machine = find_machine()
    return needed <= RESIDENT_SHARE * (free_memory(machine.device) or machine.memory)
