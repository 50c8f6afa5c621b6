"""Import external evaluations into the store: lm-eval result folders and inspect_ai logs.

An imported model is a checkpoint with role "imported" and no weights. Its scores carry the settings that the tool
recorded, under the names in evals/harness/fingerprints.py where they mean the same. Unrecorded settings are UNKNOWN;
evals/compare/comparable.py decides which comparisons that rules out.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from evals.compare.comparable import grouped
from evals.foreign import inspect_logs, lm_eval_logs
from evals.foreign.log import ROLE, Evaluation
from refinery.errors import UserError
from refinery.errors.secrets import mask_foreign
from refinery.records import Score, digest
from refinery.store.store import Store


@dataclass(frozen=True)
class Imported:
    """What an import wrote: one model."""

    name: str
    model: str
    checkpoint: str
    scores: list[Score]
    n_samples: int
    notes: list[str]


def read(path: Path) -> list[Evaluation]:
    """Read all evaluations in a file or folder, keeping the latest per model and benchmark. Raises UserError if there
    is none or one is unreadable."""
    if not path.exists():
        raise UserError(f"{path}: no such file or folder")
    found: list[Evaluation] = []
    for file in _files(path):
        found += inspect_logs.read(file) if inspect_logs.is_log(file) else lm_eval_logs.read(file)
    if not found:
        raise UserError(f"{path}: holds neither results_*.json of lm-eval nor .eval or .json logs of inspect_ai")
    latest: dict[tuple[str, str], Evaluation] = {}
    for each in sorted(found, key=lambda each: each.when):
        before = latest.get((each.model, each.benchmark))
        notes = [*each.notes, f"{before.file} is older and was left out"] if before else each.notes
        latest[each.model, each.benchmark] = replace(each, notes=notes)
    return list(latest.values())


def _files(path: Path) -> list[Path]:
    """Return the file, or a folder's files that look like either tool's; other JSON, such as a checkpoint's, is
    skipped."""
    if path.is_file():
        return [path]
    there = sorted([*path.rglob("*.json"), *path.rglob("*.eval")])
    return [file for file in there if lm_eval_logs.is_results(file) or inspect_logs.is_log(file)]


def write(store: Store, found: Sequence[Evaluation], name: str = "", seed: int | None = None) -> list[Imported]:
    """Store the evaluations, one checkpoint per model. `name`: the model's name, if there is only one; `seed`: imports
    with one name and different seeds are runs of one method. Existing scores under that name and seed are kept, except
    for the benchmarks imported again."""
    models = list(dict.fromkeys(each.model for each in found))
    if name and len(models) > 1:
        raise UserError(f"--name is for one model, but there are {len(models)}: {', '.join(models)}")
    taken = {row["name"] for row in store.checkpoints() if row["role"] != ROLE}
    written = []
    for model in models:
        own = [each for each in found if each.model == model]
        called = name or short_name(model)
        if called in taken:
            raise UserError(f"{store.path.name} has a checkpoint of its own called {called}: choose another --name")
        written.append(_write_one(store, own, called, seed))
    return written


def _write_one(store: Store, own: Sequence[Evaluation], name: str, seed: int | None) -> Imported:
    model, about = own[0].model, own[0].about
    checkpoint = digest([ROLE, name, seed])
    params = {"model": model, **mask_foreign(about), "seeded": seed is not None}
    before = store.checkpoint(checkpoint)
    if before and before["params"].get("model") != model:
        raise UserError(f"{name} is {before['params'].get('model')} in {store.path.name}, not {model}: choose a --name")
    store.start_checkpoint(checkpoint, "", name, "", params, seed or 0, "", "", own[0].file, ROLE)
    scores = [replace(score, checkpoint=checkpoint) for each in own for score in each.scores]
    samples = [replace(sample, checkpoint=checkpoint) for each in own for sample in each.samples]
    store.add_samples(samples)
    store.add_scores(scores)
    store.finish_checkpoint(checkpoint, {"files": sorted({each.file for each in own}), **params})
    notes = grouped((each.benchmark, note) for each in own for note in each.notes)
    return Imported(name, model, checkpoint, scores, len(samples), notes)


def short_name(model: str) -> str:
    """A model's path or hub id as a name that the command line takes."""
    tail = model.rstrip("/").rpartition("/")[2] or model
    return re.sub(r"[^A-Za-z0-9_.-]+", "_", tail).strip("_.-") or "imported"
