"""Sampling settings as request fields, under the names that a service accepts.

Every setting is sent, even at its neutral value, because servers fill in missing ones: vLLM and SGLang from the model's
generation_config.json, llama.cpp and Ollama from their own defaults. If a service rejects a field by name, the field is
sent under its alternative name, or omitted, for as long as the model is open. Ollama's /v1 ignores `top_k`, `min_p` and
the repetition penalty without an error: there the Modelfile sets them.
"""

import json
import logging
import re
from typing import Any

from refinery.models.interface import Sampling

NEUTRAL = {"top_p": 1.0, "top_k": -1, "min_p": 0.0, "repetition_penalty": 1.0}
"""Values at which a setting changes nothing, so that a request can do without it."""
OTHER_NAMES = {"max_tokens": "max_completion_tokens", "seed": "random_seed"}
REFUSED = re.compile(
    r"(not|n't|cannot|no longer) (be |both |currently )*(support|permit|allow|accept|specif|combin|available|a valid)|"
    r"un(supported|known|recogni[sz]ed|expected|available)|deprecated|forbidden|cannot find|only the default|"
    r"invalid (schema|param|field|argument|key|property)",
    re.IGNORECASE,
)
ONE_OF_THEM = re.compile(r"\bboth\b|only one|same time|together", re.IGNORECASE)


class Fields:
    """The fields of a request body other than the prompt."""

    def __init__(self, place: str, extra: dict[str, Any]):
        """`place`: the model's path in the spec, for messages. `extra`: the entry's extra_body, which overrides
        everything else."""
        self.place, self.extra = place, extra
        self._names: dict[str, str] = {}
        """Maps each rejected field to the name it is sent under, or to "" if it is omitted."""
        self._strict = True
        """Whether schemas are sent as strict. OpenAI allows that only for closed objects with all keys required."""
        self._untold = False
        self._made: dict[tuple[str, Sampling, bool], str] = {}

    def written(self, model: str, sampling: Sampling, seed: int | None, chat: bool) -> str:
        """Return the fields as JSON, without braces. Raw completions omit the chat template's switches."""
        if (model, sampling, chat) not in self._made:
            fields = {"model": model, **self._settings(sampling), **self.extra}
            gone = () if chat else ("chat_template_kwargs",)
            kept = {name: value for name, value in fields.items() if name and value is not None and name not in gone}
            self._made[model, sampling, chat] = json.dumps(kept)[1:-1]
        name = "" if "seed" in self.extra else self._names.get("seed", "seed")
        drawn = f'"{name}":{seed},' if name and seed is not None else ""
        return drawn + self._made[model, sampling, chat]

    def _settings(self, sampling: Sampling) -> dict[str, Any]:
        found: dict[str, Any] = {
            "max_tokens": sampling.max_tokens,
            "temperature": sampling.temperature,
            "top_p": sampling.top_p,
            "top_k": sampling.top_k or -1,
            "min_p": 0.0,
            "repetition_penalty": sampling.repetition_penalty,
        }
        if sampling.repetition_penalty != 1:
            found["repeat_penalty"] = sampling.repetition_penalty  # as llama.cpp and LM Studio call it
        if sampling.stop:
            found["stop"] = list(sampling.stop)
        if sampling.schema is not None:
            answer = {"name": "answer", "schema": sampling.schema, "strict": self._strict}
            found["response_format"] = {"type": "json_schema", "json_schema": answer}
        return {self._names.get(name, name): value for name, value in found.items()}

    def refused(self, words: str, sampling: Sampling) -> None:
        """Learn from a rejected request's error text which fields the service does not accept."""
        sent = {**self._settings(sampling), self._names.get("seed", "seed"): 0}
        named = [name for name in sent if name and re.search(rf"\b{name.replace('_', '.')}\b", words, re.IGNORECASE)]
        if not REFUSED.search(words):
            named = [name for name in named if sent[name] == NEUTRAL.get(name)]
        for name in named[1:] if len(named) > 1 and ONE_OF_THEM.search(words) else named:
            self._without(name)
        self._made.clear()

    def _without(self, name: str) -> None:
        field = next((field for field, other in self._names.items() if other == name), name)
        if name == "response_format" and self._strict:
            self._strict = False
        elif field == name and field in OTHER_NAMES:
            self._names[field] = OTHER_NAMES[field]
        elif field != "max_tokens":  # without a limit an answer may cost anything
            self._names[field] = ""
        self._untold = True

    def accepted(self) -> None:
        """Call after a successful answer: warn once about the fields that the service does not accept."""
        if not self._untold:
            return
        self._untold = False
        gone = [field for field, name in self._names.items() if not name]
        gone += [] if self._strict or "response_format" in gone else ["strict schemas"]
        takes = [f"{name} in place of {field}" for field, name in self._names.items() if name]
        takes += [f"no {', '.join(gone)} (left to its own defaults)"] if gone else []
        logging.getLogger("refinery").warning(f"{self.place}: the service takes {', and '.join(takes)}")
