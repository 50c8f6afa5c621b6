"""Read the files of public data sets from a local folder, else from where they are published. NOTICE credits them."""

import csv
import gzip
import io
import json
import os
import zlib
from pathlib import Path
from typing import Any

from refinery.errors import UserError

Rows = list[dict[str, Any]]
DATA_VARIABLE = "REFINERY_DATA"
HOST = "https://raw.githubusercontent.com"
TIMEOUT = 30.0
"""Seconds without a byte from the server."""

_SDFT = "sail-sg/sdft/bfb6c255fccd/data"
_SDPO = "lasgroup/SDPO/0e6d5106abe6/datasets/sciknoweval/chemistry"
_OLMO = "allenai/OLMo/{}/olmo_data/oe_eval_tasks/{}/requests.jsonl.gz"
_BANKING = "PolyAI-LDN/task-specific-datasets/57ec275/banking_data"
_PARAREL = "yanaiela/pararel/cb55546/data/trex_lms_vocab"
LOCATIONS = {
    "banking77/train.csv": f"{_BANKING}/train.csv",
    "banking77/test.csv": f"{_BANKING}/test.csv",
    **{f"pararel/facts/{name}.jsonl": f"{_PARAREL}/{name}.jsonl" for name in ("P19", "P20", "P159", "P740")},
    "openfunctions/openfunction_train.json": f"{_SDFT}/openfunction/openfunction_train.json",
    "openfunctions/openfunction_test.json": f"{_SDFT}/openfunction/openfunction_test.json",
    "dolly/dolly_train.json": f"{_SDFT}/dolly/dolly_train.json",
    "sciknoweval_mcq/sciknoweval_chemistry_train.json": f"{_SDPO}/train.json",
    "sciknoweval_mcq/sciknoweval_chemistry_test.json": f"{_SDPO}/test.json",
    "hellaswag/hellaswag_val_sample.jsonl": _OLMO.format("59a53e3f68e5", "hellaswag/rc_5shot"),
    "arc/arc_easy_test.jsonl": _OLMO.format("59a53e3f68e5", "arc_easy/test_rc_5shot"),
    "winogrande/validation_xl.jsonl": _OLMO.format("393adeca9b32", "winogrande/val_rc_5shot"),
    "truthfulqa/v1_mc_task.json": "sylinrl/TruthfulQA/d71c110897f5/data/v1/mc_task.json",
    "ifeval/input_data.jsonl": (
        "google-research/google-research/19638399cc9e/instruction_following_eval/data/input_data.jsonl"
    ),
}
"""Maps a file's name in the local folder to its repository, revision and path on GitHub."""


def read_published(name: str) -> Rows:
    """Return the rows of a file in LOCATIONS. Raises UserError if it cannot be downloaded or parsed."""
    local = find_local_copy(name)
    try:
        return _parse_rows(name, local.read_bytes() if local else _download(name))
    except (OSError, EOFError, ValueError, KeyError, TypeError, csv.Error, zlib.error) as error:
        raise UserError(f"{describe_origin(name)} cannot be read ({error}); {suggest_copy(name)}") from None


def find_local_copy(name: str) -> Path | None:
    """The folder need not hold every data set: it also serves specs/alpaca.yaml."""
    if not (folder := os.environ.get(DATA_VARIABLE)):
        return None
    if not Path(folder).expanduser().is_dir():
        raise UserError(f"{DATA_VARIABLE} is {folder}, which is not a folder; correct it, or unset it to download")
    path = Path(folder).expanduser() / name
    return path if path.is_file() else None


def format_url(name: str) -> str:
    return f"{HOST}/{LOCATIONS[name]}"


def describe_origin(name: str) -> str:
    return str(find_local_copy(name) or format_url(name))


def suggest_copy(name: str) -> str:
    if find_local_copy(name):
        return f"replace it with {format_url(name)}"
    return f"try again, or save that file as FOLDER/{name} and set {DATA_VARIABLE}=FOLDER"


def _download(name: str) -> bytes:
    import http.client  # with ssl, too slow an import for every command
    import urllib.request

    try:
        with urllib.request.urlopen(format_url(name), timeout=TIMEOUT) as response:
            return response.read()
    except (OSError, http.client.HTTPException) as error:
        cause = " ".join(str(error).removeprefix("<urlopen error ").removesuffix(">").split())
        raise UserError(f"cannot download {format_url(name)} ({cause}); {suggest_copy(name)}") from None


def _parse_rows(name: str, content: bytes) -> Rows:
    """Goes by content where the name misleads: some .json files hold lines, and a download saved under its local name
    may be one of OLMo's request files."""
    if content.startswith(b"\x1f\x8b"):
        return _extract_documents(_parse_rows(name, gzip.decompress(content)))
    if name.endswith(".csv"):
        return list(csv.DictReader(io.StringIO(content.decode("utf-8-sig"), newline="")))
    if content.lstrip().startswith(b"["):
        return json.loads(content)
    return [json.loads(line) for line in content.splitlines() if line.strip()]


def _extract_documents(requests: Rows) -> Rows:
    """A request file repeats each item once per choice, and again under another doc_id without its context."""
    documents: dict[str, dict[str, Any]] = {}
    for request in requests:
        numbers = {"_doc_id": request["doc_id"], "_label": request["label"]}
        documents.setdefault(json.dumps(request["doc"]), request["doc"] | numbers)
    return list(documents.values())
