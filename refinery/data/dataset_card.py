"""The card of an exported data set, and the configuration that third-party trainers need to read it.

LLaMA-Factory: data/README.md, "OpenAI Format". axolotl: docs/dataset-formats/conversation.qmd, "chat_template".
ms-swift: docs, "Custom Dataset", messages format.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from refinery.params import ENV_KEY
from refinery.store.history import Funnel
from refinery.store.store import Row

MARK = "<!-- an export of Refinery -->"
"""Marks a folder as an export, which may be overwritten."""
TURNS = "STRUCT(role VARCHAR, content VARCHAR)[]"
FIELDS = {
    "messages": (TURNS, "the conversation with the response as its last turn"),
    "prompt": (TURNS, "its turns without the response"),
    "completion": (TURNS, "the response alone, as a list of one turn"),
    "chosen": (TURNS, "the preferred answer, as a list of one turn"),
    "rejected": (TURNS, "the other answer, as a list of one turn"),
    "refinery_id": ("VARCHAR", "the row's id, the same at every step"),
    "refinery_step": ("VARCHAR", "the step that the rows are from"),
    "refinery_fingerprint": ("VARCHAR", "digest of everything that shaped that step"),
    "refinery_split": ("VARCHAR", "train, validation or test"),
    "refinery_action": ("VARCHAR", "what the step did to the row"),
    "refinery_reason": ("VARCHAR", "and why"),
    "refinery_fell_back": ("BOOLEAN", "whether the response is the reference, because a step had given up"),
    "refinery_answer": ("VARCHAR", "the reference answer"),
    "refinery_candidates": ("VARCHAR[]", "other texts for the response"),
    "refinery_parents": ("VARCHAR[]", "ids of the rows that this one was made from"),
    "refinery_scores": ("VARCHAR", "JSON: the numbers that decided"),
    "refinery_columns": ("VARCHAR", "JSON: the row's own columns"),
}
"""Columns of exported rows and preference pairs: name to (DuckDB type, description)."""


@dataclass(frozen=True, slots=True)
class About:
    """Metadata of the exported rows."""

    name: str
    """The data set's name."""
    step: str
    fingerprint: str = ""
    steps: list[Funnel] = field(default_factory=list)
    """The step and everything before it, in running order."""
    sources: dict[str, Row] = field(default_factory=dict)
    """Source name to its part of the spec."""
    spec: str = ""
    """The spec text of the run that made the step."""
    license: str | None = None
    source_licenses: Mapping[str, str] = field(default_factory=dict)
    literals: tuple[str, ...] = ()
    """The quoted texts of queries and of templates that mask. The card hides them: they may be what was masked."""
    masked_columns: frozenset[str] = frozenset()
    """The columns that such templates read, normalized by `same`."""
    hides_originals: bool = False
    """Whether the reference, the candidates and the columns of text are left out, since they hold removed text."""
    overrides: tuple[str, ...] = ()
    """Those of the run that made the step."""


def slug(name: str) -> str:
    return re.sub(r"[^A-Za-z0-9_]+", "_", name).strip("_") or "refinery"


def dataset_info(name: str, counts: Mapping[str, int]) -> dict[str, Any]:
    """Build LLaMA-Factory's dataset_info.json: one entry per split, whose key is the value for `dataset`."""
    tags = {"role_tag": "role", "content_tag": "content"}
    tags |= {"user_tag": "user", "assistant_tag": "assistant", "system_tag": "system"}
    return {
        slug(name) if split == "train" else f"{slug(name)}_{split}": {
            "file_name": f"data/{split}.parquet",
            "formatting": "sharegpt",
            "columns": {"messages": "messages"},
            "tags": tags,
        }
        for split in counts
    }


def axolotl(folder: Path) -> str:
    entry = {"path": str(folder / "data" / "train.parquet"), "ds_type": "parquet", "type": "chat_template"}
    entry |= {"field_messages": "messages"}
    mapping = {"message_property_mappings": {"role": "role", "content": "content"}}
    return yaml.safe_dump({"datasets": [{**entry, **mapping}]}, sort_keys=False, allow_unicode=True)


def card(info: About, counts: Mapping[str, int], columns: Mapping[str, str], folder: Path) -> str:
    """Build README.md: front matter for the hub, then the human-readable description."""
    front: dict[str, Any] = {"license": info.license} if info.license else {}
    # No `configs`: if a card lists its files, datasets uses that text as the cache key. The text is the same for every
    # export, so it would return an earlier export's rows. It finds the splits by file name.
    front |= {"tags": ["refinery"]}
    parts = [
        f"---\n{yaml.safe_dump(front, sort_keys=False, allow_unicode=True)}---\n{MARK}",
        f"# {_line(info.name)}",
        f"Rows of the step `{info.step}`: {', '.join(f'{n:,} {split}' for split, n in counts.items())}.",
        f"## Licence and sources\n\nLicence: {_licence(info.license)}.\n\n{_sources(info)}",
        f"## How the rows came about\n\n{_funnel(info)}",
        "## Columns\n\n" + "\n".join(f"- `{name}`: {FIELDS[name][1]}" for name in columns),
        _PAIRS if "rejected" in columns else _use(info, counts, folder),
    ]
    if info.spec:
        parts.append(f"## Spec\n\nThe run that made these rows was asked for:\n\n{fenced(redacted(info.spec), 'yaml')}")
    if info.overrides:
        parts.append(f"With these overrides:\n\n{fenced(redacted('\n'.join(info.overrides)), 'text')}")
    text = "\n\n".join(parts) + "\n"
    for literal in info.literals:
        text = re.sub(rf"""(?<=['"]){re.escape(literal)}(?=\\?['"])""", "...", text)
    return text


def says_licences(text: str, license: str | None, source_licenses: Mapping[str, str]) -> bool:
    """Whether a card states these licences for the data set and for each source it lists."""
    found = re.findall(_SOURCE_LINE, text.partition("\n## How the rows came about")[0], re.MULTILINE)
    sources = all(licence == _licence(source_licenses.get(name)) for name, licence in found)
    return sources and f"\nLicence: {_licence(license)}.\n" in text


def _licence(given: str | None) -> str:
    return _line(given or "unknown")


_SOURCE_LINE = r"^- `([^`]+)`: .*; licence: (.*)$"


def _line(text: str) -> str:
    return " ".join(text.split())


def _sources(info: About) -> str:
    lines = []
    for name, part in info.sources.items():
        where = next((f"{kind} {_where(part[kind])}" for kind in ("path", "hub", "sql", "lab") if part.get(kind)), "?")
        lines.append(f"- `{name}`: {where}; licence: {_licence(info.source_licenses.get(name))}")
    return "\n".join(lines) or "Sources: unknown."


def _where(value: Any) -> str:
    return f"`{_line(redacted(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)))}`"


def _funnel(info: About) -> str:
    actions = ("kept", "changed", "created", "fell_back", "dropped")
    lines = [f"| step | op | rows | {' | '.join(actions)} | reasons |", "|---|---|" + "---:|" * 6 + "---|"]
    for step in info.steps:
        reasons = ", ".join(f"{part['reason']} {part['rows']}" for part in step.reasons if part["reason"] != "ok")
        counts = " | ".join(f"{step.actions[action]:,}" for action in actions)
        lines.append(f"| {step.name} | {step.op} | {step.rows:,} | {counts} | {reasons} |")
    return "\n".join(lines) if info.steps else "Unknown."


_PAIRS = """## Use

Preference pairs. Hugging Face datasets: `load_dataset("PATH")`, where PATH is this folder. TRL's DPOTrainer reads
`prompt`, `chosen` and `rejected` as they are."""


def _use(info: About, counts: Mapping[str, int], folder: Path) -> str:
    name = slug(info.name) if "train" in counts else f"{slug(info.name)}_{next(iter(counts))}"
    return "\n\n".join(
        [
            "## Use\n\nOnly the last turn of a conversation is what the rows teach; where there are earlier turns of "
            "the assistant, tell the trainer so, as below.",
            'Hugging Face datasets: `load_dataset("PATH")`. TRL reads `prompt` and `completion` as they are.',
            "LLaMA-Factory (`dataset_info.json` is in this folder):\n\n"
            + fenced(f"dataset_dir: PATH\ndataset: {name}\nmask_history: true\n", "yaml"),
            "axolotl (`roles_to_train` and `train_on_eos` left empty train the last turn alone):\n\n"
            + fenced(axolotl(Path("PATH")) + "  roles_to_train:\n  train_on_eos:\n", "yaml"),
            "ms-swift:\n\n" + fenced("swift sft --dataset PATH --loss_scale last_round ...\n", "sh"),
            "PATH is this folder.",
        ]
    )


def fenced(text: str, language: str) -> str:
    """Wrap text in a code fence that none of its lines can close."""
    longest = max((len(run) for run in re.findall(r"`{3,}", text)), default=2)
    fence = "`" * max(3, longest + 1)
    return f"{fence}{language}\n{text.rstrip()}\n{fence}"


_SECRET = re.compile(
    rf"""(["']?\b(?:[\w-]*api[_-]?key|authorization|password|passwd|secret|[\w-]*access[_-]?token|hf[_-]?token)["']?
        \s*[:=]\s*)(?!(?P<q>["']?){ENV_KEY}(?P=q)\s*(?:[,}}\]\#\n]|$)|null\b|None\b|["']{{2}})
        (?:"[^"\n]*"|'[^'\n]*'|\$\{{[^}}\n]*\}}?[^,}}\]\n]*|[^\s,}}\]][^,}}\]\n]*)""",
    re.IGNORECASE | re.VERBOSE,
)
_TOKEN = re.compile(r"\b(?:hf_|sk-|ghp_|github_pat_)[A-Za-z0-9_-]{16,}")
_LOGIN = re.compile(r"(\w+://)[^\s/@]+@")


def redacted(text: str) -> str:
    """Redact anything that looks like a secret. This is a second safeguard: specs already reject literal keys."""
    text = _SECRET.sub(lambda found: f"{found[1]}(redacted)", text)
    return _LOGIN.sub(r"\1(redacted)@", _TOKEN.sub("(redacted)", text))
