"""inspect_ai's logs: a .eval file (a zip of a header and one JSON per sample), or the same as one .json."""

import math
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from evals.compare.comparable import NO_SETTINGS, UNKNOWN
from evals.foreign.log import Evaluation, beginning, json_of, members, parse_json
from evals.harness import results
from refinery.errors import UserError
from refinery.records import Sample, Score, digest

LETTERS = {"C": 1.0, "I": 0.0, "P": 0.5, "N": 0.0}
"""inspect_ai's correct, incorrect, partial and no answer, at the values that its own accuracy gives them."""

REDUCTIONS = "reductions.json"


def is_log(path: Path) -> bool:
    if path.suffix == ".eval":
        return True
    return bool(re.match(r'\{"version":\d+,"status":"\w+","eval":\{', beginning(path)))


def read(path: Path) -> list[Evaluation]:
    """Read the log's one evaluation. Raises UserError if the run did not finish."""
    header, samples = _zip(path) if path.suffix == ".eval" else _json(path)
    if header.get("status") != "success":
        raise UserError(f"{path}: the run did not finish (status {header.get('status')})")
    spec = header["eval"]
    benchmark = str(spec["task"]).rpartition("/")[2]
    settings = _settings(header)
    fingerprint = digest({key: value for key, value in settings.items() if key not in NO_SETTINGS})
    values: dict[str, dict[str, list[float]]] = {}
    texts: dict[str, tuple[str, str, str]] = {}
    named: dict[Any, str] = {}
    unscored = 0
    for sample in samples:
        item = digest([sample.get("id"), sample.get("input")], 24)
        named[sample.get("id")] = item
        texts.setdefault(item, (_text(sample.get("input")), _text(sample.get("target")), _answer(sample)))
        numbers = _numbers(sample.get("scores") or {})
        unscored += not numbers
        for metric, value in numbers.items():
            values.setdefault(metric, {}).setdefault(item, []).append(value)
    values = _reduced(header, named) or values
    settings["primary_metric"] = next(iter(values), UNKNOWN)
    notes = [f"{unscored} samples have no score that is a number and were left out"] if unscored else []
    scores, rows = [], []
    for metric, by_item in values.items():
        means = {item: math.fsum(some) / len(some) for item, some in by_item.items()}
        each = list(means.values())
        interval = (math.fsum(each) / len(each), *results.interval(each), len(each))
        scores.append(Score("", benchmark, metric, *interval, fingerprint, True, dict(settings)))
        for item, value in means.items():
            shown = texts[item] if metric == settings["primary_metric"] else ("", "", "")
            rows.append(Sample("", benchmark, metric, item, value, *shown, fingerprint))
    about = {"tool": "inspect_ai", "model_args": spec.get("model_args"), "base_url": spec.get("model_base_url")}
    return [Evaluation(str(spec["model"]), about, benchmark, str(spec["created"]), str(path), scores, rows, notes)]


def _zip(path: Path) -> tuple[dict[str, Any], Iterator[dict[str, Any]]]:
    archive = members(path)
    names = archive.namelist()
    if "header.json" not in names:
        raise UserError(f"{path}: a log without its header, of a run that did not finish")
    parts = [name for name in names if name.startswith("samples/") and name.endswith(".json")]
    header = parse_json(archive.read("header.json"), str(path))
    if REDUCTIONS in names:
        header["reductions"] = parse_json(archive.read(REDUCTIONS), str(path))
    return header, (parse_json(archive.read(name), f"{path}, {name}") for name in parts)


def _json(path: Path) -> tuple[dict[str, Any], Iterator[dict[str, Any]]]:
    found = json_of(path)
    return found, iter(found.get("samples") or [])


def _settings(header: Mapping[str, Any]) -> dict[str, Any]:
    """Return the log's settings, under the names in evals/harness/fingerprints.py where they mean the same. Logs do not
    record a served model's chat template or how it was run."""
    spec, plan = header["eval"], header.get("plan") or {}
    config = spec.get("config") or {}
    asked = {k: v for k, v in (plan.get("config") or {}).items() if v is not None}
    asked |= {k: v for k, v in (spec.get("model_generate_config") or {}).items() if v is not None}
    steps = [{key: step.get(key) for key in ("solver", "params")} for step in plan.get("steps") or []]
    scorers = [{key: each.get(key) for key in ("name", "options")} for each in spec.get("scorers") or []]
    shaping = {k: v for k, v in asked.items() if k in ("top_p", "top_k", "stop_seqs", "seed", "num_choices")}
    settings = {
        "imported": "inspect_ai",
        "harness": f"inspect_ai {(spec.get('packages') or {}).get('inspect_ai') or UNKNOWN}",
        "backend": str(spec["model"]).partition("/")[0],
        "task": UNKNOWN,
        "task_config": digest([spec.get("task_args"), steps, scorers]),
        "task_version": str(spec.get("task_version")),
        "chat_template": UNKNOWN,
        "shots": UNKNOWN,
        "dtype": UNKNOWN,
        "device": UNKNOWN,
        "batch_size": UNKNOWN,
        "limit": config.get("limit"),
        "epochs": config.get("epochs") or 1,
        "max_tokens": asked.get("max_tokens", UNKNOWN),
        "generation": UNKNOWN,
    }
    if reducers := _reducers(header):
        settings["epochs_reducer"] = reducers
    if asked.get("temperature") != 0:
        settings["sampling"] = {**shaping, "temperature": asked["temperature"]} if "temperature" in asked else UNKNOWN
    return settings


def _reducers(header: Mapping[str, Any]) -> list[str]:
    """How several epochs of an item become one value; [] for their mean."""
    config = header["eval"].get("config") or {}
    given = config.get("epochs_reducer") or []
    return [] if given == ["mean"] or (config.get("epochs") or 1) == 1 else given


def _reduced(header: Mapping[str, Any], named: Mapping[Any, str]) -> dict[str, dict[str, list[float]]]:
    """Return metric -> item -> value from the log's reducer outputs, if epochs were not simply averaged."""
    found: dict[str, dict[str, list[float]]] = {}
    wanted = _reducers(header)
    for each in (header.get("reductions") or []) if wanted else ():
        for sample in each["samples"]:
            for metric, value in _numbers({each["scorer"]: sample}).items():
                called = f"{metric}/{each['reducer']}" if each.get("reducer") else metric
                found.setdefault(called, {})[named[sample["sample_id"]]] = [value]
    if wanted and not found:
        raise UserError(f"epochs were reduced by {', '.join(wanted)}, and the log does not have what that gave")
    return found


def _numbers(scores: Mapping[str, Any]) -> dict[str, float]:
    """Map each scorer to its value; several values of one scorer are keyed "scorer/name"."""
    found: dict[str, float] = {}
    for scorer, score in scores.items():
        value = score.get("value") if isinstance(score, Mapping) else score
        parts = (
            {f"{scorer}/{key}": each for key, each in value.items()} if isinstance(value, Mapping) else {scorer: value}
        )
        for name, each in parts.items():
            if (number := _number(each)) is not None:
                found[name] = number
    return found


def _number(value: Any) -> float | None:
    if isinstance(value, str):
        if value in LETTERS:
            return LETTERS[value]
        words = {"yes": 1.0, "true": 1.0, "no": 0.0, "false": 0.0}
        if value.lower() in words:
            return words[value.lower()]
        try:
            value = float(value)
        except ValueError:
            return None
    if isinstance(value, (bool, int, float)) and math.isfinite(value):
        return float(value)
    return None


def _text(value: Any) -> str:
    """An input (text, or chat messages) or a target (text, or several)."""
    if isinstance(value, list):
        return "\n".join(_text(each.get("content") if isinstance(each, Mapping) else each) for each in value)
    if isinstance(value, Mapping):
        return str(value.get("text", ""))
    return "" if value is None else str(value)


def _answer(sample: Mapping[str, Any]) -> str:
    output = sample.get("output") or {}
    if output.get("completion") is not None:
        return str(output["completion"])
    choices = output.get("choices") or []
    return _text((choices[0].get("message") or {}).get("content")) if choices else ""
