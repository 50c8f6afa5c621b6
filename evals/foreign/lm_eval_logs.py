"""lm-eval's result folders: results_TIME.json and, where it ran with --log_samples, samples_TASK_TIME.jsonl. Before
version 0.4.3 they were results.json and MODEL_TASK.jsonl, which holds one array."""

import hashlib
import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from glob import escape
from pathlib import Path
from typing import Any

from evals.compare.comparable import NO_SETTINGS, UNKNOWN
from evals.compare.metrics import PERPLEXITIES
from evals.foreign.log import Evaluation, beginning, json_of, rows_of
from evals.foreign.perplexities import BITS, linearise_perplexities
from evals.harness import results
from evals.harness.fingerprints import LIMITS as LENGTHS
from refinery.errors import UserError
from refinery.errors.secrets import mask_foreign
from refinery.records import Score, digest

HF_LENGTH = 256
"""Default generation limit of lm-eval's Hugging Face model, in tokens."""
PATHS = ("data_files", "data_dir", "config_source", "pretrained", "tokenizer", "model")

ADDRESS = re.compile(r" at 0x[0-9a-f]+")
"""The address of a function, which a configuration holds where lm-eval could not write its source."""


STAMP = re.compile(r"\d{4}-\d{2}-\d{2}T[\d.-]+$")
"""The time at the end of a result file's name, which the files of its samples have too."""


NO_SAMPLES = (
    "no samples file, so comparisons are unpaired and less exact: run lm_eval with --log_samples --output_path FOLDER"
)


def is_results(path: Path) -> bool:
    return path.suffix == ".json" and (path.name.startswith("results_") or beginning(path).startswith('{"results":{'))


def read(path: Path) -> list[Evaluation]:
    """Read a result file's evaluations. Raises UserError if it is not from lm-eval or is truncated."""
    found = json_of(path)
    if not isinstance(found, dict) or not {"results", "configs", "versions"} <= set(found):
        raise UserError(f"{path}: neither a result file of lm-eval nor a log of inspect_ai")
    stamped = STAMP.search(path.stem)
    stamp = stamped[0] if stamped else path.stem.removeprefix("results_")
    config = found.get("config") or {}
    model = str(found.get("model_name") or mask_foreign(config.get("model_args")) or config.get("model") or "unknown")
    about = {"tool": "lm-eval", "backend": config.get("model"), "model_args": config.get("model_args")}
    about |= {"revision": config.get("model_revision"), "sha": config.get("model_sha")}
    evaluations = []
    for benchmark, tasks in _benchmarks(found).items():
        samples = {task: list(_samples(path, stamp, task, found["configs"][task])) for task in tasks}
        settings = _settings(found, tasks, samples)
        fingerprint = digest({key: value for key, value in settings.items() if key not in NO_SETTINGS})
        notes: list[str] = []
        if all(samples.values()):
            if len(tasks) == 1:
                linearise_perplexities(samples[tasks[0]], found["results"].get(tasks[0], {}))
            raw = {"results": {t: found["results"].get(t, {}) for t in tasks}, "samples": samples}
            raw["higher_is_better"] = {task: _directions(found, task) for task in tasks}
            scores, rows = results.rows(raw, "", benchmark, fingerprint, settings)
        else:
            scores, rows = list(_scores_alone(found, benchmark, tasks, fingerprint, settings)), []
            notes.append(NO_SAMPLES)
        when = f"{float(found.get('date') or 0):020.3f}"
        evaluations.append(Evaluation(model, about, benchmark, when, str(path), scores, rows, notes))
    return evaluations


def _benchmarks(found: Mapping[str, Any]) -> dict[str, list[str]]:
    """Benchmark to its tasks: a group that was asked for by name is one benchmark, as it is with `refinery run`."""
    inside = {name: list(tasks) for name, tasks in (found.get("group_subtasks") or {}).items() if tasks}
    children = {task for tasks in inside.values() for task in tasks}

    def leaves(name: str) -> list[str]:
        return [leaf for child in inside[name] for leaf in leaves(child)] if name in inside else [name]

    tops = [name for name in dict.fromkeys([*inside, *found["configs"]]) if name not in children]
    return {name: kept for name in tops if (kept := [leaf for leaf in leaves(name) if leaf in found["configs"]])}


ABOUT = ("doc_id", "doc", "target", "arguments", "resps", "filtered_resps", "filter", "metrics", "doc_hash",
         "prompt_hash", "target_hash")  # fmt: skip
"""Sample keys that are not metrics. Before version 0.4.6 samples did not name their filter and metrics."""


def _samples(path: Path, stamp: str, task: str, config: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Rows as lm-eval has them in memory: its files hold tuples as objects and numbers as text."""
    older = sorted(path.parent.glob(f"*_{escape(task)}.jsonl"), key=lambda file: len(file.name))
    file = next((each for each in (path.with_name(f"samples_{task}_{stamp}.jsonl"), *older) if each.exists()), None)
    filters = [each["name"] for each in config.get("filter_list") or [{"name": "none"}]]
    times: Counter[Any] = Counter()
    for row in rows_of(file) if file else ():
        asked = row["arguments"].values() if isinstance(row["arguments"], Mapping) else row["arguments"]
        row["arguments"] = [tuple(each.values() if isinstance(each, Mapping) else each) for each in asked]
        if len(row["arguments"]) > 1 and isinstance(row["filtered_resps"][0], list):
            row["filtered_resps"] = [(float(first), *rest) for first, *rest in row["filtered_resps"]]
            row["target"] = int(row["target"]) if str(row["target"]).isdigit() else row["target"]
        if "filter" not in row:  # items come once for each filter
            row["filter"] = filters[times[row["doc_id"]] % len(filters)]
            times[row["doc_id"]] += 1
        row["metrics"] = row.get("metrics") or [key for key in row if key not in ABOUT]
        row.setdefault(
            "doc_hash", hashlib.sha256(json.dumps(row["doc"], indent=2, ensure_ascii=False).encode()).hexdigest()
        )
        yield row


def _directions(found: Mapping[str, Any], task: str) -> dict[str, Any]:
    """Metric to whether more of it is better."""
    listed = found["configs"][task].get("metric_list") or []
    known = dict.fromkeys((*PERPLEXITIES, BITS), False)  # older files leave it to lm-eval's defaults
    known |= {str(each.get("metric")): each["higher_is_better"] for each in listed if "higher_is_better" in each}
    return known | ((found.get("higher_is_better") or {}).get(task) or {})


def _settings(
    found: Mapping[str, Any], tasks: Sequence[str], samples: Mapping[str, Sequence[Mapping[str, Any]]]
) -> dict[str, Any]:
    """Return the run's settings, under the names in evals/harness/fingerprints.py where they mean the same."""
    config, first = found.get("config") or {}, tasks[0]
    own = found["configs"][first]
    written = own.get("output_type") == "generate_until"
    given = _generation(own, samples.get(first) or [])
    template = found.get("chat_template")
    settings = {
        "imported": "lm-eval",
        "harness": f"lm-eval {found.get('lm_eval_version') or UNKNOWN}",
        "backend": config.get("model") or UNKNOWN,
        "task": UNKNOWN,
        "task_config": digest([_without_paths(found["configs"][task]) for task in tasks]),
        "task_version": str(found["versions"].get(first)),
        "chat_template": digest(template) if template else None if "chat_template" in found else UNKNOWN,
        "system_prompt": found.get("system_instruction"),
        "shots": (found.get("n-shot") or {}).get(first, UNKNOWN),
        "dtype": str(config.get("model_dtype") or UNKNOWN).removeprefix("torch."),
        "device": str(config.get("device") or UNKNOWN).partition(":")[0],
        "batch_size": _batch_size(config),
        "limit": _whole(config.get("limit")),
        "max_tokens": _length(given, config) if written else None,
        "generation": UNKNOWN if written else {},
        "primary_metric": _primary(own, samples.get(first) or [], found["results"].get(first, {})),
    }
    if written and (given.get("do_sample") or given.get("temperature")):
        settings["sampling"] = {key: value for key, value in given.items() if key not in (*LENGTHS, "until")}
    return settings


def _generation(config: Mapping[str, Any], samples: Sequence[Mapping[str, Any]]) -> Mapping[str, Any]:
    """The generation settings that were used, if the samples record them; else those of the task."""
    asked = samples[0]["arguments"][0][1:2] if samples else ()
    return asked[0] if asked and isinstance(asked[0], Mapping) else config.get("generation_kwargs") or {}


def _length(given: Mapping[str, Any], config: Mapping[str, Any]) -> Any:
    named = next((given[name] for name in LENGTHS if given.get(name)), None)
    return named or (HF_LENGTH if config.get("model") == "hf" else UNKNOWN)


def _batch_size(config: Mapping[str, Any]) -> Any:
    given = config.get("batch_size")
    return UNKNOWN if given is None else int(given) if str(given).isdigit() else str(given)


def _whole(limit: Any) -> Any:
    return int(limit) if isinstance(limit, float) and limit >= 1 and limit.is_integer() else limit


def _without_paths(value: Any) -> Any:
    if isinstance(value, Mapping):
        kept = {k: v for k, v in value.items() if k not in PATHS and not (k == "metadata" or k in LENGTHS)}
        return {key: _without_paths(each) for key, each in kept.items()}
    if isinstance(value, str):
        return ADDRESS.sub("", value)
    return [_without_paths(each) for each in value] if isinstance(value, list) else value


def _primary(config: Mapping[str, Any], samples: Sequence[Mapping[str, Any]], cells: Mapping[str, Any]) -> str:
    """The task's first metric under its first filter, as `refinery run` has it."""
    listed = config.get("metric_list") or []
    metric = listed[0].get("metric") if listed else (samples[0]["metrics"] if samples else [None])[0]
    filters = config.get("filter_list") or []
    if isinstance(metric, str):
        return results.label(metric, filters[0].get("name", "none") if filters else "none")
    known = [key for key in cells if "," in key and "_stderr" not in key]
    return results.label(*known[0].split(",", 1)) if known else UNKNOWN  # type: ignore[call-arg]


def _scores_alone(
    found: Mapping[str, Any], benchmark: str, tasks: Sequence[str], fingerprint: str, settings: Mapping[str, Any]
) -> Iterator[Score]:
    """Yield scores from the result file alone: means, with standard errors that ignore clustering."""
    parts, sizes = [found["results"].get(task, {}) for task in tasks], [_count_items(found, task) for task in tasks]
    cells = (found.get("groups") or {}).get(benchmark) or found["results"].get(benchmark) or {}
    means = _read_means(cells, sum(sizes)) or _pool_means(list(map(_read_means, parts, sizes, strict=True)), sizes)
    if means and settings["primary_metric"] not in means:  # a group need not aggregate its tasks' first metric
        settings = {**settings, "primary_metric": next(iter(means))}
    for label, (value, error) in means.items():
        rising = _directions(found, tasks[0]).get(label.partition(",")[0]) is not False
        ends = value - 1.96 * error, value + 1.96 * error
        yield Score("", benchmark, label, value, *ends, sum(sizes), fingerprint, rising, dict(settings))


Means = dict[str, tuple[float, float]]
"""Each metric's value and standard error, which may be NaN."""
SHARES = ("acc", "acc_norm", "exact_match")


def _count_items(found: Mapping[str, Any], task: str) -> int:
    counted = (found.get("n-samples") or {}).get(task) or {}
    return int(counted.get("effective") or found["results"].get(task, {}).get("sample_len") or 0)


def _read_means(cells: Mapping[str, Any], n: int) -> Means:
    means = {}
    for key, value in cells.items():
        if "," in key and "_stderr" not in key and isinstance(value, (int, float)):
            metric, _, filtered_by = key.partition(",")
            error = cells.get(f"{metric}_stderr,{filtered_by}")
            error = error if isinstance(error, (int, float)) else math.nan
            if not error > 0 and n and metric in SHARES and 0 <= value <= 1:
                share = (value * n + 1) / (n + 2)  # Agresti and Caffo: a score of 0 is not certain
                error = math.sqrt(share * (1 - share) / (n + 2))
            means[results.label(metric, filtered_by)] = float(value), error
    return means


def _pool_means(parts: Sequence[Means], sizes: Sequence[int]) -> Means:
    """For a group without a score of its own: its tasks weigh by their items, as they do with samples."""
    weights = [size / sum(sizes) if all(sizes) else 1 / len(sizes) for size in sizes]
    weighed = list(zip(weights, parts, strict=True))
    return {
        label: (
            sum(w * part[label][0] for w, part in weighed),
            math.hypot(*(w * part[label][1] for w, part in weighed)),
        )
        for label in parts[0]
        if all(label in part for part in parts)
    }
