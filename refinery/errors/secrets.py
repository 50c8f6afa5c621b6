"""Keep credentials out of messages, the terminal and the store.

A credential is remembered where it enters (the spec, a model's settings, the environment) and masked wherever text
leaves. Rows and prompts may merely look like credentials, so only remembered values are masked in them (`mask_known`);
messages and other tools' settings are also searched by pattern (`mask_secrets`).
"""

import base64
import json
import os
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from urllib.parse import quote, unquote

MASK = "***"
REDACTED = "REDACTED"
"""The mask in stored specs, where YAML would read a leading * as an alias."""
PREFIX = 16
"""Characters by which a long credential is recognized if a message cuts it short."""

_NAME = (
    r"(?:(?:api|access|secret|private|account|subscription)[_-]?key|(?:access|auth|api|bearer|hf|hub|session)[_-]?token"
    r"|password|passwd|secret|authorization)"
)
_SECRET_KEY = re.compile(rf"(?i)(?:[\w-]*{_NAME}|-*token)")
_SECRET_VARIABLE = re.compile(rf"(?i)\w*(?:{_NAME}|token)")
_USERINFO = re.compile(r"""(?<=://)(?:([^\s:/\[]{0,200}):(?!\d+[/?])([^\s"']{1,2000})|([^\s:/@]{1,2000}))(?=@)""")
_QUERY = re.compile(
    rf"(?i)([?&](?:[\w-]{{0,40}}(?:{_NAME}|token|signature)|key|code|sig|auth)=)([^\s&#\"']*[^\s&#\"',;)])"
)
_ASSIGNED = re.compile(
    rf"""(?i)((?:(?:{_NAME}|\btoken|_key|\bkey)["']?\s*[:=]|--[\w-]{{0,20}}(?:key|token)["',\s]{{1,4}}|\bbearer\s)\s*["']?"""
    r"""(?:(?:bearer|basic)\s+)?)([\w.~+/=-]{8,})"""
)
_BRANDED = re.compile(r"\b(?:sk-|hf_|gsk_|xai-|nvapi-|ghp_|AIza)(?=[\w-]{0,80}[A-Z0-9])[\w-]{20,}")
"""Keys that their issuers mark with a prefix."""

_known: dict[str, str] = {}
"""Maps each spelling of a credential to its mask, in which {} stands for the credential itself."""
_variables: dict[str, str] = {}
"""Maps a credential to the environment variable that a spec took it from."""


def is_distinctive(text: str) -> bool:
    """Whether a value can be masked wherever it occurs. Local servers are given keys like "ollama" or "anything"."""
    mixed = any(map(str.isdigit, text)) and any(map(str.isalpha, text))
    return len(text) >= 12 or (len(text) >= 8 and mixed)


def remember_secret(secret: str) -> None:
    """Mask this value from now on, also percent-encoded or escaped as in JSON."""
    secret = secret.strip()
    if is_distinctive(secret):
        escaped = json.dumps(secret)[1:-1]
        spellings = [secret, unquote(secret), quote(secret, safe=""), escaped, escaped.replace("/", "\\/")]
        _known.update(dict.fromkeys(spellings, "{}"))


def url_secrets(url: str) -> Iterator[str]:
    """Yield the credentials in an address: a password, its form in a Basic header, and keys in the query."""
    for user, password, token in _USERINFO.findall(url):
        yield from {password or token, unquote(password or token)}
        yield base64.b64encode(unquote(f"{user or token}:{password}").encode("utf-8", "replace")).decode()
    yield from (value for _, value in _QUERY.findall(url))


def remember_url(url: str) -> None:
    """Remember an address's credentials. Short ones are masked only together with the characters around them."""
    for secret in url_secrets(url):
        remember_secret(secret)
    _known.update({f":{password}@": ":{}@" for _, password, _ in _USERINFO.findall(url) if password})
    _known.update({name + value: name + "{}" for name, value in _QUERY.findall(url)})


def remember_variable(name: str, value: str) -> None:
    """Note that a spec reads this environment variable, and remember its value if its name marks a credential."""
    _variables[value.strip()] = name
    if (_SECRET_VARIABLE.fullmatch(name) or name.endswith("KEY")) and _is_opaque(value):
        remember_secret(value)


def remember_environment() -> None:
    """Remember the credentials that libraries read by themselves: HF_TOKEN, AWS_SECRET_ACCESS_KEY, HTTPS_PROXY."""
    for name, value in os.environ.items():
        if _SECRET_VARIABLE.fullmatch(name) and _is_opaque(value):
            remember_secret(value)
        elif name.upper().endswith(("_PROXY", "_URL", "_ENDPOINT", "_URI")):
            remember_url(value)


def _is_opaque(value: str) -> bool:
    """Whether a value is no path, address, sentence or special token of a tokenizer."""
    return not re.search(r"^[/~.<\[]|://|\s", value.strip())


def remember_settings(value: Any, key: str = "", in_model: bool = False) -> None:
    """Remember the credentials in a spec's data: in addresses, and under a model's keys that name one. Prompts and
    queries are not searched."""
    if isinstance(value, Mapping):
        for name, item in value.items():
            path = str(name).split(".")  # a matrix has dotted keys
            remember_settings(item, path[-1], in_model or path[0] == "models")
    elif isinstance(value, list | tuple):
        for before, item in zip(["", *value], value, strict=False):
            is_option = key == "args" and _SECRET_KEY.fullmatch(str(before))
            remember_settings(item, str(before) if is_option else key, in_model)
    elif isinstance(value, str):
        if in_model and _SECRET_KEY.fullmatch(key) and _is_opaque(bare := re.sub(r"(?i)^(bearer|basic)\s+", "", value)):
            remember_secret(bare)
        elif key == "args":
            for _, secret in _ASSIGNED.findall(value):
                remember_secret(secret)
        elif key.endswith(("url", "urls")) or key in ("output", "store", "path", "model", "source"):
            remember_url(value)


def mask_known(text: str, mask: str = MASK) -> str:
    """Mask the remembered credentials. An empty `mask` writes ${NAME} where the variable is known."""
    for secret in sorted(_known, key=len, reverse=True):
        form = _known[secret]
        start = secret[:PREFIX] if form == "{}" and len(secret) >= PREFIX + 8 else secret
        if start in text:
            before, _, after = form.partition("{}")
            name = _variables.get(secret.removeprefix(before).removesuffix(after))
            hidden = before + (mask or (f"${{{name}}}" if name else REDACTED)) + after
            first, *rest = text.split(start)
            tail = secret[len(start) :]
            text = hidden.join([first, *(_without_overlap(part, tail) for part in rest)])
    return text


def _without_overlap(text: str, other: str) -> str:
    """Remove the beginning that a text shares with another."""
    pairs = enumerate(zip(text, other, strict=False))
    return text[next((index for index, (ours, theirs) in pairs if ours != theirs), len(other)) :]


def mask_secrets(text: str, mask: str = MASK) -> str:
    """Mask the remembered credentials and whatever is written like one."""

    def in_address(match: re.Match[str]) -> str:
        if match[2]:
            return match[0] if match[2].startswith("${") else f"{match[1]}:{mask}"
        return mask if is_distinctive(match[3]) and not match[3].startswith("${") else match[0]

    def assigned(match: re.Match[str]) -> str:
        return match[1] + mask if is_distinctive(match[2]) and re.search(r"\d|[a-z][A-Z]", match[2]) else match[0]

    text = _USERINFO.sub(in_address, mask_known(text, mask))
    text = _QUERY.sub(lambda match: match[0] if match[2].startswith("${") else match[1] + mask, text)
    return _BRANDED.sub(mask, _ASSIGNED.sub(assigned, text))


def mask_spec(text: str) -> str:
    """Mask the text of a loaded spec for the store. Comments are searched by pattern, as old keys are left in them."""
    return re.sub(r"(?m)(?:^|\s)#.*", lambda line: mask_secrets(line[0], REDACTED), mask_known(text, REDACTED))


def mask_values(value: Any) -> Any:
    """Return plain data without the remembered credentials: each becomes ${NAME} or REDACTED."""
    return _map_strings(value, lambda key, text: mask_known(text, ""))


def mask_foreign(value: Any) -> Any:
    """Return another tool's settings without credentials, none of which was remembered."""

    def masked(key: str, text: str) -> str:
        text = re.sub(rf"(?i)((?:^|,)\s*(?:\w*{_NAME}|token)=)[^,]+", rf"\1{MASK}", text)  # lm-eval's model_args
        return MASK if _SECRET_KEY.fullmatch(key) else mask_secrets(text)

    return _map_strings(value, masked)


def _map_strings(value: Any, change: Callable[[str, str], str], key: str = "") -> Any:
    if isinstance(value, Mapping):
        return {name: _map_strings(item, change, str(name)) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_map_strings(item, change, key) for item in value]
    return change(key, value) if isinstance(value, str) else value
