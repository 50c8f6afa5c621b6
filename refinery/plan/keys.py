"""Which variable a spec's API keys come from, and that one provider's key does not reach another."""

import os
import re
from pathlib import Path
from urllib.parse import urlsplit

import yaml

from refinery.errors import UserError
from refinery.spec.spec import Spec
from refinery.spec.yaml import read_text

SHARED_KEY = "OPENAI_API_KEY"
"""The variable in which people keep the key of any provider."""
OPENAI_HOST = "api.openai.com"


def is_local(host: str) -> bool:
    return urlsplit(f"//{host}").hostname in ("localhost", "127.0.0.1", "::1")


def read_key_variables(path: Path) -> dict[str, str]:
    """Map each model name to the environment variable in its api_key."""
    try:
        written = yaml.safe_load(read_text(path))["models"]
        found = {name: re.match(r"\$\{(\w+)", str(model.get("api_key") or "")) for name, model in written.items()}
        return {name: match[1] for name, match in found.items() if match}
    except UserError, yaml.YAMLError, KeyError, TypeError, AttributeError:
        return {}


def refuse_shared_key(spec: Spec) -> None:
    """Raise UserError if two models at different hosts would get SHARED_KEY. The replicas of one model may share it."""
    key = os.environ.get(SHARED_KEY)
    if not key or spec._file is None:
        return
    hosts: dict[str, set[str]] = {}
    for name, variable in read_key_variables(spec._file).items():
        model = spec.models.get(name)
        if variable == SHARED_KEY and model and model.api_key and model.api_key.get_secret_value() == key:
            hosts[name] = {urlsplit(url).netloc.rpartition("@")[2].lower() for url in model.urls}
    for first, first_hosts in hosts.items():
        for second, second_hosts in hosts.items():
            if first_hosts and second_hosts and first_hosts.isdisjoint(second_hosts):
                problem = f"models {first} and {second} would send ${SHARED_KEY} to different hosts"
                raise UserError(f"{spec._file}: {problem}; name another variable in the `api_key` of one")
