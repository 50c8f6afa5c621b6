"""A writer or judge as a command's options name it, and its entry under `models`."""

import os
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Self

from refinery.errors import UserError
from refinery.models import weights
from refinery.models.files.chat_template import template_in
from refinery.plan.doctor_models import list_served_models
from refinery.recipe.outline import Block, Entry, Variable

REASONING_ROOM = 25_000
"""What OpenAI advises to start with."""


@dataclass(frozen=True)
class ModelOptions:
    """A further model: local weights, or with `url` a name at an OpenAI-compatible server."""

    model: str | None = None
    url: str | None = None

    @property
    def is_address(self) -> bool:
        """Whether the model is named by its server's URL."""
        return (self.model or "").startswith(("http://", "https://"))

    def find_at_server(self, option: str) -> Self:
        """Return a model that is named by a URL under its name there. Raises UserError unless it is the only one."""
        if not (self.is_address and (url := self.model)):
            return self
        cure = f"name the model: --{option} NAME --{option}-url {url}"
        try:
            names = [str(each.get("id")) for each in list_served_models(url, os.environ.get("OPENAI_API_KEY", ""))]
        except (OSError, ValueError) as error:
            problem = f"lists no models ({getattr(error, 'reason', error)})"
            raise UserError(
                f"--{option} {url}: {problem}; start the server, give its URL up to /v1, or {cure}"
            ) from None
        if len(names) != 1:
            raise UserError(f"--{option} {url}: it has {len(names)} models ({', '.join(names[:5]) or 'none'}); {cure}")
        return replace(self, model=names[0], url=url)

    def check_url(self, option: str) -> None:
        if self.is_address and self.url:
            raise UserError(
                f"--{option} is a URL, and so is --{option}-url; give --{option} the model's name at that server"
            )
        if self.url and not self.model:
            raise UserError(f"--{option}-url needs --{option}, the model's name at that server")
        if {"@", "?"} & set((self.model if self.is_address else self.url) or ""):
            raise UserError(f"--{option}-url is written into the spec, so it takes no credentials; set OPENAI_API_KEY")

    def outline_entry(self, name: str) -> Block:
        """Return a part of `models`."""
        if self.url:
            server = {"base_url": self.url, "api_key": Variable("OPENAI_API_KEY"), "reasoning_tokens": REASONING_ROOM}
            return Block({name: {"backend": "openai", "model": self.model, **server}})
        if self.can_skip_thinking:
            direct = {"model": self.model, "chat_template_kwargs": {"enable_thinking": False}}
            return Block({name: Entry(direct, "reasoning would use up the tokens for its answer")})
        return Block({name: {"model": self.model}} if self.model else {})

    @cached_property
    def can_skip_thinking(self) -> bool:
        """Whether a local model's chat template has that switch."""
        try:
            place = weights.folder(self.model, fetch=True, weights=False) if self.model else None
        except UserError:  # the spec may be meant for another machine, and its run reports a missing model
            return False
        return place is not None and "enable_thinking" in template_in(place)
