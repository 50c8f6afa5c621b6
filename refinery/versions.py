"""Installed library versions, recorded with results, and the extra that provides each optional library."""

import json
import platform
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any
from urllib.parse import unquote, urlsplit

from refinery.errors import UserError

DISTRIBUTION = "refinery-llm"
"""Our distribution name: `refinery` on the package index is another project."""
LIBRARIES = (
    "torch", "transformers", "tokenizers", "trl", "peft", "accelerate", "lm-eval", "sentence-transformers", "duckdb",
    "numpy", "bitsandbytes",
)  # fmt: skip
"""The libraries that affect results."""

EXTRAS = {
    **dict.fromkeys(("torch", "transformers", "tokenizers", "safetensors", "trl", "peft", "accelerate"), "train"),
    **dict.fromkeys(("lm_eval", "matplotlib"), "eval"),
    **dict.fromkeys(("sentence_transformers", "faiss"), "embed"),
    **dict.fromkeys(("sklearn", "sacrebleu"), "diagnose"),
    **dict.fromkeys(("math_verify", "regex"), "checks"),
    **dict.fromkeys(("datasets", "huggingface_hub", "pandas"), "hub"),
    **dict.fromkeys(("mcp", "anyio"), "mcp"),
    **dict.fromkeys(("xberg", "pdf_oxide"), "documents"),
    "gguf": "gguf",
    "openai": "batch",
    **dict.fromkeys(("ray", "pyarrow"), "ray"),
    "bitsandbytes": "quantization",
}
"""Maps a module to the extra that installs it."""


@cache
def versions() -> dict[str, str]:
    """Return the versions of Python, Refinery and the installed LIBRARIES."""
    from importlib.metadata import PackageNotFoundError, version

    found = {"python": platform.python_version()}
    for name, distribution in (("refinery", DISTRIBUTION), *zip(LIBRARIES, LIBRARIES, strict=True)):
        try:
            found[name] = version(distribution)
        except PackageNotFoundError:
            continue
    return found


def install_command(extras: str) -> str:
    """Return the pip command that adds `extras` ("train,eval") from wherever this copy was installed. Our name is not
    on the package index, so a command with the bare name would find nothing, or somebody else's package."""
    origin = _read_origin()
    url = urlsplit(origin.get("url", ""))
    if url.scheme == "file" and "vcs_info" not in origin:
        editable = "-e " if origin.get("dir_info", {}).get("editable") else ""
        return f"pip install {editable}{_quote(f'{unquote(url.path)}[{extras}]')}"
    if not url.scheme:
        return f'pip install ".[{extras}]" in the folder of Refinery'
    address = origin["url"]  # pip records it without credentials
    if vcs := origin.get("vcs_info"):
        address = f"{vcs['vcs']}+{address}@{vcs['commit_id']}"
    return f"pip install {_quote(f'{DISTRIBUTION}[{extras}] @ {address}')}"


def upgrade_command(library: str) -> str:
    """Return the pip command that installs the newest release of a library within Refinery's range."""
    from importlib.metadata import distributions

    lines = (line for each in distributions(name=DISTRIBUTION) for line in each.requires or ())
    wanted = next((line.partition(";")[0] for line in lines if re.match(rf"{library}[<>=]", line)), library)
    return f"pip install --upgrade {_quote(wanted.strip())}"


def _quote(argument: str) -> str:
    return shlex.quote(argument) if set(argument) & set('"$`\\!') else f'"{argument}"'


def _read_origin() -> dict[str, Any]:
    """Return the installer's record of where this distribution came from (direct_url.json, PEP 610)."""
    from importlib.metadata import distributions

    # A checkout also holds an egg-info of this name, which has no such record.
    records = (each.read_text("direct_url.json") for each in distributions(name=DISTRIBUTION))
    return json.loads(next(filter(None, records), "{}"))


class NotInstalled(UserError):
    """An optional library is missing."""


@contextmanager
def needed_by(what: str) -> Iterator[None]:
    """Wrap the import of an optional library. Raises NotInstalled, naming the extra, if it is missing."""
    try:
        yield
    except ModuleNotFoundError as error:
        library = (error.name or "").partition(".")[0]
        if library not in EXTRAS:
            raise
        cure = install_command(EXTRAS[library])
        raise NotInstalled(f"{what} needs {library}, which is not installed: {cure}") from error
