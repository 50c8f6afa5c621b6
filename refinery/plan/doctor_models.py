"""The `refinery doctor` checks of models, servers and encoders: are they available, and do the prompts fit?

API keys are only reported as present or missing. Each hint names the steps affected.
"""

import base64
import os
import re
import time
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from importlib.util import find_spec
from pathlib import Path
from types import MappingProxyType
from typing import Any, Literal, NoReturn
from urllib.parse import unquote, urlsplit

import jinja2
from jinja2.sandbox import ImmutableSandboxedEnvironment

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models.files.chat_template import template_in
from refinery.models.files.gguf import is_gguf
from refinery.models.http import LONGEST_BODY, load_json
from refinery.models.local.devices import default_device
from refinery.models.refusals import VERSIONED
from refinery.models.servers import address
from refinery.models.settings import ModelSpec, program
from refinery.models.weights import folder, resolve, settings_in, weight_files, without_weights
from refinery.plan.keys import read_key_variables, refuse_shared_key
from refinery.plan.longest_prompts import Longest, Probed
from refinery.records import Message
from refinery.spec.spec import Spec, asking
from refinery.versions import install_command

Level = Literal["ok", "warn", "fail"]
Chats = Mapping[tuple[str, ...], tuple[int, list[Message]]]
"""Same form as Probed.chats."""
FOLD = (
    "write the system text into the user's turn, for example source: {prompt: \"{{ messages[0].content }} "
    '{{ messages[1].content }}", answer: "{{ messages[2].content }}"}'
)
SECONDS = 5.0
"""Timeout for a server's list of models."""


@dataclass(frozen=True, slots=True)
class Finding:
    level: Level
    what: str
    message: str
    cure: str = ""


def model_findings(spec: Spec, path: Path, probed: Probed) -> Iterator[Finding]:
    """Check the models that steps use, each with its longest prompt, then the model that is trained and evaluated."""
    refuse_shared_key(spec)
    keys = read_key_variables(path)
    asked = asking(spec, "model")
    for method, each in spec.train.methods.items() if spec.train else ():
        teacher = getattr(getattr(each.params, "teacher", None), "model", "")
        if spec.served_teacher(teacher):
            asked.setdefault(teacher, []).append(f"the teacher of {method}")
    for name, steps in asked.items():
        model, what, longest = spec.models[name], f"models.{name}", probed.longest.get(name)
        if model.backend == "openai":
            yield from _with_steps(server_findings(what, model, keys.get(name), longest), steps)
        else:
            yield from _with_steps(_local(what, model, longest), steps)
    if stages := [key for key in ("train", "evaluate") if getattr(spec, key)]:
        base = ModelSpec(model=spec.model, revision=spec.revision, device=spec.device)
        yield from _with_steps(_local("model", base, None, probed.chats if spec.train else {}), stages)


def _with_steps(findings: Iterable[Finding], steps: list[str]) -> Iterator[Finding]:
    """Append "needed by <steps>" to each hint that names none of them, or to the message if there is no hint."""
    for each in findings:
        needed = f"needed by {', '.join(steps)}"
        if each.level == "ok" or any(step in each.cure for step in steps):
            yield each
        elif each.cure:
            yield replace(each, cure=f"{each.cure}; {needed}")
        else:
            yield replace(each, message=f"{each.message}; {needed}")


def in_bytes(size: float) -> str:
    return f"{size / 1e9:.1f} GB" if size >= 1e9 else f"{size / 1e6:.1f} MB"


def server_findings(
    what: str, model: ModelSpec, variable: str | None = None, longest: Longest | None = None
) -> Iterator[Finding]:
    key = model.api_key.get_secret_value() if model.api_key else ""
    if variable and os.environ.get(variable):
        yield Finding("ok", what, f"the key {variable} is in the environment")
    elif variable:
        yield Finding("warn", what, f"no key: {variable} is not in the environment", f"export {variable}=...")
    told: int | None = None
    for url in model.urls:
        listed, found = _server(what, model, url, key, variable)
        yield found
        own = next((each.get("max_model_len") for each in listed if each.get("id") == model.model), None)
        told = own if isinstance(own, int) else told
    yield from _context(what, model.max_context or told, longest, "its server does not tell: set max_context")


def _server(
    what: str, model: ModelSpec, url: str, key: str, variable: str | None
) -> tuple[list[dict[str, Any]], Finding]:
    """Return (the models that the server at `url` lists, a finding on whether it is usable)."""
    try:
        listed = list_served_models(url, key)
    except urllib.error.HTTPError as error:
        if error.code in (401, 403):
            cure = f"export {variable}=..." if variable else 'api_key: "${NAME}" names the variable that holds the key'
            return [], Finding("fail", what, f"{url} refuses the key (HTTP {error.code})", cure)
        cure = "" if VERSIONED.search(url) else "correct base_url (up to and including /v1)"
        return [], Finding("warn", what, f"{url} answers, but lists no models (HTTP {error.code})", cure)
    except ValueError as error:
        return [], Finding("warn", what, f"{url} answers, but {error}")
    except OSError as error:
        reason = getattr(error, "reason", error)
        cure = "start the server, or correct base_url (up to and including /v1)"
        return [], Finding("fail", what, f"{url} cannot be reached ({reason})", cure)
    names = [str(each.get("id")) for each in listed]
    if model.model in names:
        return listed, Finding("ok", what, f"{url} answers and lists {model.model}")
    shown = ", ".join(names[:5]) or "nothing"
    return listed, Finding("fail", what, f"{url} does not list {model.model}", f"it lists: {shown}")


def list_served_models(base_url: str, key: str) -> list[dict[str, Any]]:
    """Return the models from GET /models. Raises ValueError if the response is not a list of models."""
    headers = {"Authorization": f"Bearer {key}"} if key else {}
    if "@" in (parts := urlsplit(base_url)).netloc:  # urllib would take the password for a port
        login, _, host = parts.netloc.rpartition("@")
        basic = base64.b64encode(unquote(login if ":" in login else f"{login}:").encode()).decode()
        headers, base_url = {"Authorization": f"Basic {basic}"}, parts._replace(netloc=host).geturl()
    request = urllib.request.Request(address(base_url, "/models"), headers=headers)
    near = urlsplit(base_url).hostname in ("localhost", "127.0.0.1", "::1")
    opener = urllib.request.build_opener(*([urllib.request.ProxyHandler({})] if near else []))
    with opener.open(request, timeout=SECONDS) as response:
        data = load_json(response.read(LONGEST_BODY))
    if not isinstance(data, dict) or not isinstance(data.get("data"), list):
        raise ValueError("its answer is no list of models")
    return [each for each in data["data"] if isinstance(each, dict)]


def _local(
    what: str, model: ModelSpec, longest: Longest | None, chats: Chats = MappingProxyType({})
) -> Iterator[Finding]:
    """Check a local model. `chats`: the chats it is trained on."""
    if model.backend == "vllm" and program(model.command) is None:
        cure = f"{install_command('vllm')}, or name the program: command: PATH"
        yield Finding("fail", what, f"there is no program {model.command}", cure)
    if model.adapter is not None and not Path(model.adapter).is_dir():
        yield Finding("fail", what, f"there is no folder {model.adapter}", "adapter: names a folder written by peft")
    try:
        place = folder(model.model, model.revision)
    except UserError as error:
        yield Finding("fail", what, str(error), "name a folder with weights, a hub id, or lab")
        return
    if place is None and is_gguf(model.model):
        size = Path(model.model).expanduser().stat().st_size
        yield Finding("ok", what, f"{model.model} is here ({in_bytes(size)}); it is unpacked once, which takes minutes")
        return
    if place is None:
        yield Finding("warn", what, f"{model.model} is not on this machine: the run fetches it from the hub")
        return
    size = sum(file.stat().st_size for file in weight_files(place))
    if not size:
        yield Finding("fail", what, f"{place}: {without_weights(place)}", "save the weights as safetensors")
        return
    small = "; it knows only its own small world" if model.model in MODELS else ""
    yield Finding("ok", what, f"{model.model} is here ({in_bytes(size)}){small}")
    if size > 2e9 and model.device == "auto" and find_spec("torch") and default_device() == "cpu":
        yield Finding("warn", what, "no GPU found: a model of this size is slow on a CPU", "serve it elsewhere")
    if not (template := template_in(place)):
        cure = "take the instruction-tuned model, or put its chat_template.jinja into the folder"
        level: Level = "warn" if what == "model" else "fail"  # training and scoring work without one; steps do not
        yield Finding(level, what, f"{model.model} has no chat template", cure)
    elif refused := list(_refused(template, chats)):
        total = sum(rows for rows, _ in chats.values())
        for rows, roles, why in refused:
            said = f"its chat template refuses {rows:,} of {total:,} rows ({', '.join(roles)}): {why}"
            yield Finding("fail", what, said, FOLD if "system" in roles else "leave these rows out, or write them anew")
    else:
        yield Finding("ok", what, "its chat template is there" + (" and takes the rows" if chats else ""))
    limit = model.max_context or settings_in(place / "config.json").get("max_position_embeddings")
    yield from _context(what, limit, longest, "set max_context", place)


def _refused(template: str, chats: Chats) -> Iterator[tuple[int, tuple[str, ...], str]]:
    """Yield (row count, roles, reason) for each kind of chat that the template rejects. Renders like transformers
    without importing it, which takes seconds."""

    class Refused(Exception):
        pass

    def refuse(message: str) -> NoReturn:
        raise Refused(message)

    jinja = ImmutableSandboxedEnvironment(trim_blocks=True, lstrip_blocks=True, extensions=["jinja2.ext.loopcontrols"])
    jinja.globals |= {"raise_exception": refuse, "strftime_now": time.strftime, "bos_token": "", "eos_token": ""}
    for roles, (rows, prompt) in chats.items():
        try:
            text = re.sub(r"{%-?\s*(end)?generation\s*-?%}", "", template)
            jinja.from_string(text).render(messages=prompt, add_generation_prompt=True)
        except Refused as error:
            yield rows, roles, str(error)
        except jinja2.TemplateError, TypeError, ValueError:
            continue  # it needs features that this environment lacks; the run will show


def _context(
    what: str, limit: int | None, longest: Longest | None, cure: str, place: Path | None = None
) -> Iterator[Finding]:
    """Check the longest prompt against the context length. A row that does not fit fails alone, as prompt_too_long."""
    if longest is None:
        return
    tokens, about = longest.tokens(place)
    step = f"step {longest.step} ({longest.op})"
    said = f"longest prompt {about}{tokens:,} tokens (step {longest.step}) + {longest.max_tokens:,} for the answer"
    if limit is None:
        yield Finding("ok", what, f"{said}; context length unknown, {cure}")
        return
    said += f"; the context is {limit:,}"
    if tokens > limit:
        yield Finding("fail", what, said, f"shorten the prompt of {step}, or drop long rows before it")
    elif tokens + longest.max_tokens > limit:
        yield Finding("warn", what, said, f"lower max_tokens of {step}, or drop long rows before it")
    else:
        yield Finding("ok", what, said)


def encoder_findings(spec: Spec) -> Iterator[Finding]:
    for name, steps in asking(spec, "encoder").items():
        yield from _with_steps(_encoder(name), steps)


def _encoder(name: str) -> Iterator[Finding]:
    hub_id = name if "/" in name else f"sentence-transformers/{name}"
    if Path(resolve(name)).is_dir():
        yield Finding("ok", "encoder", f"{name} is here")
        return
    try:
        here = folder(hub_id)
    except UserError as error:
        yield Finding("fail", "encoder", str(error), "name a folder that holds one")
        return
    if here:
        yield Finding("ok", "encoder", f"{name} is here")
    else:
        yield Finding("warn", "encoder", f"{name} is not on this machine: the run fetches it from the hub")
