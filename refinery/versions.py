"""Installed library versions, recorded with results, and the extra that provides each optional library."""

import platform
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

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
    **dict.fromkeys(("lm_eval", "scipy", "matplotlib"), "eval"),
    **dict.fromkeys(("sentence_transformers", "faiss"), "embed"),
    **dict.fromkeys(("sklearn", "sacrebleu"), "diagnose"),
    **dict.fromkeys(("math_verify", "regex", "py3langid"), "checks"),
    **dict.fromkeys(("datasets", "huggingface_hub", "pandas"), "hub"),
    **dict.fromkeys(("mcp", "anyio"), "mcp"),
    "gguf": "gguf",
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
        cure = f'pip install "{DISTRIBUTION}[{EXTRAS[library]}]"'
        raise NotInstalled(f"{what} needs {library}, which is not installed: {cure}") from error
