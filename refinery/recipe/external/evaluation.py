"""The spec that scores weights from any trainer beside their base: `refinery eval` and `refinery.evaluate`."""

import itertools
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from os import PathLike
from pathlib import Path
from typing import Any

from evals.harness.parts import STAGED
from evals.skills import SUITE
from refinery import lab
from refinery.data.files import YAML, names_rows
from refinery.errors import UserError
from refinery.models.files.gguf import is_gguf
from refinery.models.quiet import quiet
from refinery.models.weights import no_weights, resolve
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run
from refinery.pipeline.stored_spec import WRITTEN
from refinery.recipe.given_rows import GivenRows, provide_file
from refinery.recipe.outline import outline_data, render_yaml
from refinery.recipe.spec_file import write_spec
from refinery.records import differences
from refinery.spec.check_stages import SERVED
from refinery.spec.load import checked
from refinery.spec.problems import Problem, SpecErrors
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse, read_text
from refinery.store.store import Store
from refinery.versions import needed_by

ITEM_TOKENS = 1024
"""Of a long item with its answer."""


def evaluate(
    weights: Path | str | Sequence[Path | str],
    base: Path | str,
    *,
    domain: GivenRows = (),
    general: GivenRows = (),
    limit: int | None = None,
    out: Path | str | None = None,
    force: bool = False,
    overrides: Sequence[str] = (),
    progress: Progress | None = None,
) -> Store:
    """Score saved weights or adapters beside their `base`, write the report, and return the store for
    `refinery.verdict`. `domain`, `general`: one or a list of benchmarks' names, files, data frames or
    `datasets.Dataset`s; with neither, the suite `skills`. The other options are those of `refinery eval`."""
    *folders, model = given = [*_list_given(weights), base]
    if not folders or not all(isinstance(each, str | PathLike) for each in given):
        raise UserError("evaluate: name the weights and their base by folder or hub id; `save_pretrained` writes one")
    tests = [list(map(provide_file, _list_given(each))) for each in (domain, general)]
    checkpoints, folder = named(list(map(str, folders))), Path(out) if out else None
    spec, path, overrides = outline_evaluation(
        checkpoints, str(model), tests[0], tests[1], {"limit": limit}, folder, overrides
    )
    loaded = spec_of(format_spec(spec), path, overrides)
    write(overridden(format_spec(spec), overrides), path, force)
    return run(loaded, ["evaluate", "report"], progress)


def _list_given(given: Any) -> list[Any]:
    return list(given) if isinstance(given, list | tuple) else [] if given is None else [given]


def outline_evaluation(
    checkpoints: dict[str, list[str]],
    base: str,
    domain: Sequence[str],
    general: Sequence[str],
    keys: Mapping[str, Any],
    out: Path | None,
    overrides: Sequence[str],
    *,
    is_served: bool = False,
) -> tuple[dict[str, Any], Path, list[str]]:
    """Return the spec as data, its file, and the overrides to load it with. `keys`: further ones of `evaluate`."""
    folder = out or Path("runs", "-".join(checkpoints)[:60] + ("-served" if is_served else ""))
    own: dict[str, dict[str, str]] = {}
    evaluation: dict[str, Any] = {"domain": _benchmarks(domain, own), "general": _benchmarks(general, own), "own": own}
    if not any(evaluation.values()) and not is_served:
        evaluation["general"] = [f"lab_{skill}" for skill in lab.SKILLS] if base in lab.MODELS else [SUITE]
    is_here = keys.get("backend", "transformers") == "transformers"
    evaluation |= {**keys, "backend": None} if is_here else keys
    for each in itertools.chain(*checkpoints.values()):
        if (is_served or not each.startswith(SERVED)) and (message := no_weights(each)):
            raise UserError(message)
    if not is_served:
        evaluation |= _fit_to_machine(base, is_here=is_here)
    if SUITE in evaluation["general"] and not is_served:
        evaluation["skill_items"] = STAGED
        overrides = ["evaluate.movement=0", *overrides]  # the verdict does not use it, and on a CPU it takes minutes
    spec: dict[str, Any] = {"name": clean_name(folder.name), "model": base, "checkpoints": checkpoints}
    spec |= {"evaluate": {key: value for key, value in evaluation.items() if value}}
    return spec | {"store": str(folder / "refinery.duckdb")}, folder / WRITTEN, list(overrides)


def _fit_to_machine(base: str, *, is_here: bool) -> dict[str, Any]:
    """Return keys of `evaluate`: on a GPU whose memory the default precision exceeds, a smaller
    one. A base whose size cannot be read gets the defaults; the run says what is wrong with it."""
    with needed_by("evaluation"):
        from refinery.models.files.reference import ModelRef
        from refinery.models.local.devices import find_machine
        from trainers.memory.estimate import count_weight_bytes
        from trainers.memory.fitting import fits
        from trainers.memory.inference import choose_inference

        machine, keys = find_machine(), {}
    if machine.device != "cpu" and is_here:
        with suppress(OSError, ValueError, KeyError, UserError), quiet():
            shapes = ModelRef(resolve(base)).load_skeleton()
            if not fits(count_weight_bytes(shapes, 2 if machine.auto_is_bfloat16 else 4), machine.memory):
                keys = choose_inference(shapes, ITEM_TOKENS, machine).list_precision_keys()
    return keys


def named(weights: Sequence[str]) -> dict[str, list[str]]:
    """Parse `NAME=PATH`, or a path named after its last part. Repeated names are seeds of one method, in order."""
    found: dict[str, list[str]] = {}
    for each in weights:
        name, equals, path = each.partition("=")
        if not equals or "/" in name:
            name, path = "", each
        if name and clean_name(name) != name:
            raise UserError(f'"{name}" cannot be a name here: letters, digits, _ and - make one')
        if not path:
            raise UserError(f"{each} names no weights: write NAME=WEIGHTS without a space")
        called = name or clean_name(Path(path).stem if is_gguf(path) else Path(path).name)
        if not name and called in found:
            raise UserError(f"{path} and {found[called][-1]} would both be called {called}: write NAME={path}")
        found.setdefault(called, []).append(path)
    return found


def clean_name(text: str) -> str:
    found = re.sub(r"[^A-Za-z0-9_.-]+", "_", text).lstrip("_.-")
    return found[:80] or "weights"


def _benchmarks(values: Sequence[str], own: dict[str, dict[str, str]]) -> list[str]:
    """Names of benchmarks. A file of rows is named after the file and added to `own`."""
    found = [part.strip() for value in values for part in value.split(",") if part.strip()]
    for number, each in enumerate(found):
        if names_rows(each) and not each.lower().endswith(YAML):  # that is a task of lm-eval
            found[number] = clean_name(Path(each).stem)
            own[found[number]] = {"path": each}
    return found


OPTIONS = {"model": "--base", "base_url": "--served", "batch_size": "--batch-size", "path": "--domain or --general"} | {
    key: f"--{key}" for key in ("domain", "general", "data", "limit", "backend")
}
"""Keys of the spec to the options that write them."""


def spec_of(text: str, to: Path, overrides: Sequence[str]) -> Spec:
    """Build the spec as `load_spec` would from the file `to`. Errors name the option that caused them, since the file
    does not exist yet."""
    try:
        return checked(parse(text, str(to), overrides), to)
    except SpecErrors as error:
        raise UserError("\n".join(dict.fromkeys(_of_option(each, to, text) for each in error.problems))) from error


def overridden(text: str, overrides: Sequence[str]) -> str:
    """Apply the `--set` overrides, so that the file alone repeats the evaluation; ${NAME} stays unexpanded."""
    return format_spec(parse(text, WRITTEN, overrides, environment=False).data)


def _of_option(problem: Problem, path: Path, text: str) -> str:
    if problem.place.file != str(path):
        return str(problem)
    above = text.splitlines()[: problem.place.line]
    key = next((line.partition(":")[0].strip() for line in reversed(above)), "")
    setting = re.search(r"(evaluate\.\w+): (true)\b", problem.message)
    also = f" (--set {setting[1]}={setting[2]})" if setting else ""
    return f"{OPTIONS.get(key, key)}: {problem.message}{also}"


def write(text: str, path: Path, force: bool) -> None:
    """Write the spec. Without `force`, raises UserError if `path` holds a different one, whose scores and report share
    the folder."""
    if path.exists() and not force and (what := _differing(path, text)):
        raise UserError(
            f"{path} exists and differs ({what}): --force puts this in its place and keeps what is scored already; "
            "--out names another folder"
        )
    write_spec(path, "refinery eval", outline_data(parse(text, str(path), environment=False).data), None)


def _differing(path: Path, text: str) -> str:
    """Describe the first few keys that differ from the spec in the file; "" if none do."""
    there = parse(read_text(path), str(path), environment=False).data
    if not isinstance(there, dict):
        return "it cannot be read as a spec"

    new_spec = parse(text, str(path), environment=False).data

    def said(value: Any) -> str:
        return "not set" if value is None else ", ".join(map(str, value)) if isinstance(value, list) else str(value)

    found = [f"{key} {said(old)}, now {said(new)}" for key, old, new in differences(there, new_spec)]
    return "; ".join([*found[:3], *([f"{len(found) - 3} more"] if len(found) > 3 else [])])


def format_spec(spec: Mapping[str, Any]) -> str:
    return render_yaml(outline_data(spec))
