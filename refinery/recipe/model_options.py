"""A writer or judge as a command's options name it, and its entry under `models`."""

import os
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Self
from urllib.parse import urlsplit

from refinery.errors import UserError
from refinery.models import weights
from refinery.models.files.chat_template import template_in
from refinery.plan.doctor_models import list_served_models
from refinery.plan.keys import OPENAI_HOST, SHARED_KEY, is_local
from refinery.recipe.outline import Block, Entry, Variable


@dataclass(frozen=True)
class ModelOptions:
    """A further model: local weights, or with `url` a name at an OpenAI-compatible server."""

    model: str | None = None
    url: str | None = None
    key_variable: str = SHARED_KEY
    """The environment variable with the server's API key; see `assign_keys`."""

    @property
    def host(self) -> str:
        """Of its server, with the port; empty for local weights."""
        return urlsplit((self.model if self.is_address else self.url) or "").netloc.lower()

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
            names = [str(each.get("id")) for each in list_served_models(url, os.environ.get(self.key_variable, ""))]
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
            cure = f"set {name_key_variable(option)}"
            raise UserError(f"--{option}-url is written into the spec, so it takes no credentials; {cure}")

    def outline_entry(self, name: str) -> Block:
        """Return a part of `models`."""
        if self.url:
            server = {"base_url": self.url, "api_key": Variable(self.key_variable)}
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


def name_key_variable(option: str) -> str:
    return f"REFINERY_{option.upper()}_API_KEY"


def assign_keys[Judge: ModelOptions](writer: ModelOptions, judge: Judge, option: str) -> tuple[ModelOptions, Judge]:
    """Give each of a command's servers the variable of its key, so that no key goes to two hosts. `option`: the one
    that names the writer, model or writer.

    A role takes its own variable if that is set. SHARED_KEY goes to one of the other hosts at most.
    """
    writer_variable, judge_variable = name_key_variable(option), name_key_variable("judge")
    is_one_server = judge.host == writer.host or (judge.model == writer.model and not judge.url)
    roles = {writer_variable: writer.host, judge_variable: judge.host}
    host = _choose_host([host for variable, host in roles.items() if host and not os.environ.get(variable)])
    if host == writer.host and not os.environ.get(writer_variable):
        writer_variable = SHARED_KEY
    if not os.environ.get(judge_variable):
        if is_one_server:
            judge_variable = writer_variable
        elif host == judge.host:
            judge_variable = SHARED_KEY
    return replace(writer, key_variable=writer_variable), replace(judge, key_variable=judge_variable)


def _choose_host(hosts: list[str]) -> str | None:
    """Return the host that SHARED_KEY must be meant for; None if it could be either of two."""
    if OPENAI_HOST in hosts:
        return OPENAI_HOST
    remote = {host for host in hosts if not is_local(host)}
    if len(remote) > 1:
        return None
    return next(iter(remote or hosts), None)
