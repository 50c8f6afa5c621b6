"""`refinery eval`: what weights trained elsewhere gained and forgot, without a spec to write.

The equivalent spec is written next to the results, so that the evaluation can be read, changed and repeated.
"""

import itertools
import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import typer

from evals.harness.parts import STAGED
from evals.skills import SUITE
from refinery import lab, old_names
from refinery.cli.interrupt import ending_with, interruptible
from refinery.cli.options import FailIf, FailUnless, gates_after
from refinery.cli.printing import echo
from refinery.cli.progress import Display
from refinery.data.files import YAML, names_rows
from refinery.errors import UserError
from refinery.models.files.gguf import is_gguf
from refinery.models.quiet import quiet
from refinery.models.weights import no_weights, resolve
from refinery.pipeline.run import run
from refinery.pipeline.stored_spec import WRITTEN
from refinery.recipe.outline import outline_data, render_yaml
from refinery.recipe.spec_file import write_spec
from refinery.records import differences
from refinery.spec import catalog
from refinery.spec.check_stages import SERVED
from refinery.spec.load import checked
from refinery.spec.problems import Problem, SpecErrors
from refinery.spec.sections import OwnBenchmark
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse, read_text
from refinery.versions import needed_by

ITEM_TOKENS = 1024
"""Of a long item with its answer."""


def evaluate(
    weights: Annotated[
        list[str],
        typer.Argument(
            metavar="[NAME=]WEIGHTS...",
            help="Folders or hub ids of full weights or LoRA adapters, GGUF files. Several of one NAME are its seeds. "
            "The first is the baseline: damage recovered is the share of its losses that another model avoids.",
            show_default=False,
        ),
    ],
    base: Annotated[
        str,
        typer.Option("--base", help="The model they were trained from. Required without --served.", show_default=False),
    ] = "",
    domain: Annotated[
        list[str],
        typer.Option(
            "--domain",
            help="A benchmark that the training was for, or your file of questions and answers (.jsonl, .csv, ...): "
            "a reply must contain the answer, or rank it first among its choices. Repeatable, or a,b.",
        ),
    ] = [],  # noqa: B006
    general: Annotated[
        list[str],
        typer.Option(
            "--general",
            help="A benchmark or file on which nothing should be lost. Repeatable. "
            "With no benchmark named at all: the suite `skills`.",
        ),
    ] = [],  # noqa: B006
    data: Annotated[
        Path | None, typer.Option("--data", help="Folder of local benchmark files, in place of the hub's.")
    ] = None,
    limit: Annotated[int | None, typer.Option("--limit", help="Only the first items of each benchmark.")] = None,
    batch_size: Annotated[int | None, typer.Option("--batch-size", help="Prompts at a time.")] = None,
    backend: Annotated[
        str, typer.Option("--backend", help="transformers, in this process; vllm serves one after the other.")
    ] = "transformers",
    out: Annotated[
        Path | None, typer.Option("--out", help="Folder for spec, store and report. Default: runs/NAMES.")
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Overwrite another evaluation's spec and report. Scores stay.")
    ] = False,
    set_: Annotated[list[str], typer.Option("--set", help="Override one key of the spec. Repeatable.")] = [],  # noqa: B006
    fail_if: FailIf = [],  # noqa: B006
    fail_unless: FailUnless = [],  # noqa: B006
    served: Annotated[
        str,
        typer.Option(
            "--served",
            metavar="URL",
            help="Compare the weights with their copy at this OpenAI-compatible server (up to /v1), not with the base. "
            "Exit code 1 if they differ.",
            show_default=False,
        ),
    ] = "",
    served_model: Annotated[
        str, typer.Option("--served-model", help="The model's name at that server. Default: the weights' NAME.")
    ] = "",
) -> None:
    checkpoints = named(weights)
    if served:
        _refuse_beside_served(weights, backend, [*fail_if, *fail_unless])
    elif served_model or not base:
        raise UserError("--served-model needs --served URL" if served_model else "name the base model with --base")
    folder = out or Path("runs", "-".join(checkpoints)[:60] + ("-served" if served else ""))
    own: dict[str, dict[str, str]] = {}
    evaluation: dict[str, Any] = {"domain": _benchmarks(domain, own), "general": _benchmarks(general, own), "own": own}
    if not any(evaluation.values()) and not served:
        evaluation["general"] = [f"lab_{skill}" for skill in lab.SKILLS] if base in lab.MODELS else [SUITE]
    evaluation |= {"data": data and str(data), "limit": limit, "batch_size": batch_size}
    evaluation |= {"backend": backend} if backend != "transformers" else {}
    for each in itertools.chain(*checkpoints.values()):
        if (served or not each.startswith(SERVED)) and (message := no_weights(each)):
            raise UserError(message)
    if not served:
        evaluation |= _fit_to_machine(base, is_here=backend == "transformers")
    if SUITE in evaluation["general"] and not served:
        evaluation["skill_items"] = STAGED if force else _read_skill_items(folder / WRITTEN)
        set_ = ["evaluate.movement=0", *set_]  # the verdict does not use it, and on a CPU it takes minutes
    spec = {"name": _name(folder.name), "model": base, "checkpoints": checkpoints}
    spec |= {"evaluate": {key: value for key, value in evaluation.items() if value}}
    spec |= {"store": str(folder / "refinery.duckdb")}
    path = folder / WRITTEN
    if served:
        return _evaluate_served(spec, served, served_model, path, set_)
    loaded = spec_of(_yaml(spec), path, set_)
    gates = gates_after(loaded, fail_if, fail_unless)
    write(overridden(_yaml(spec), set_), path, force)
    with interruptible(loaded):
        run(loaded, ["evaluate", "report"], Display())
    echo("\n".join([next_words(loaded), *suggest_repairs(loaded)]))
    gates()


def _read_skill_items(path: Path) -> str:
    """A command that is repeated in its folder goes on with the items that it began with."""
    match parse(read_text(path), str(path), environment=False).data if path.is_file() else None:
        case {"evaluate": {"skill_items": "few" | "all" as written}}:
            return str(written)
    return STAGED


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


def _refuse_beside_served(weights: Sequence[str], backend: str, gates: Sequence[str]) -> None:
    if len(weights) > 1:
        raise UserError("--served compares one model with its server; name one WEIGHTS")
    if backend != "transformers":
        raise UserError("--served compares with the weights in transformers; leave out --backend")
    if gates:
        raise UserError("--served sets the exit code itself; leave out --fail-if and --fail-unless")


def _evaluate_served(spec: dict[str, Any], url: str, model: str, path: Path, overrides: Sequence[str]) -> None:
    """No spec is written: `refinery run` would compare with the base."""
    with needed_by("evaluation"):
        from evals.serving import benchmarks
        from refinery.cli.eval_served import check_served

    ((name, (weights,)),) = spec["checkpoints"].items()
    server = {"backend": "openai", "base_url": url, "model": model or name, "concurrency": 8, "retries": 2}
    spec = spec | {"name": _name(f"{name}-served"), "model": spec["model"] or weights}
    spec |= {"checkpoints": {benchmarks.LOCAL: [weights]}, "models": {benchmarks.SERVED: server}}
    if not spec["evaluate"].keys() & {"domain", "general"}:
        del spec["evaluate"]
    loaded = spec_of(_yaml(spec), path, overrides)
    with ending_with("interrupted: the local scores so far are stored"):
        check_served(loaded)


def named(weights: Sequence[str]) -> dict[str, list[str]]:
    """Parse `NAME=PATH`, or a path named after its last part. Repeated names are seeds of one method, in order."""
    found: dict[str, list[str]] = {}
    for each in weights:
        name, equals, path = each.partition("=")
        if not equals or "/" in name:
            name, path = "", each
        if name and _name(name) != name:
            raise UserError(f'"{name}" cannot be a name here: letters, digits, _ and - make one')
        if not path:
            raise UserError(f"{each} names no weights: write NAME=WEIGHTS without a space")
        called = name or _name(Path(path).stem if is_gguf(path) else Path(path).name)
        if not name and called in found:
            raise UserError(f"{path} and {found[called][-1]} would both be called {called}: write NAME={path}")
        found.setdefault(called, []).append(path)
    return found


def _name(text: str) -> str:
    found = re.sub(r"[^A-Za-z0-9_.-]+", "_", text).lstrip("_.-")
    return found[:80] or "weights"


def _benchmarks(values: Sequence[str], own: dict[str, dict[str, str]]) -> list[str]:
    """Names of benchmarks. A file of rows is named after the file and added to `own`."""
    found = [part.strip() for value in values for part in value.split(",") if part.strip()]
    for number, each in enumerate(found):
        if names_rows(each) and not each.lower().endswith(YAML):  # that is a task of lm-eval
            found[number] = _name(Path(each).stem)
            ranked = catalog.module(catalog.BENCHMARKS, "own").ranks(OwnBenchmark(path=each))
            own[found[number]] = {"path": each} | ({} if ranked else {"check": "contains"})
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
    return _yaml(parse(text, WRITTEN, overrides, environment=False).data)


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


def _yaml(spec: Mapping[str, Any]) -> str:
    return render_yaml(outline_data(spec))


def suggest_repairs(spec: Spec) -> list[str]:
    """Return a line for each local checkpoint that lost general skill."""
    from refinery.store.store import Store
    from reports.gather.models import read_verdicts

    lines = []
    for name, verdict in read_verdicts(Store(spec.store_path, read_only=True), spec).items():
        weights = spec.checkpoints[name][0]
        if verdict.has_lost and not weights.startswith(SERVED):
            command = shlex.join(["refinery", "repair", weights, "--base", spec.model, "--rows", "FILE"])
            lines.append(f"      {command}  (brings back what {name} lost)")
    return lines


def next_words(spec: Spec) -> str:
    mean = "general_mean" if spec.evaluate and spec.evaluate.general else "domain_mean"
    lines = [
        f"next: {spec.command('report', '--format', 'latex')}  (or csv, json, html, markdown)",
        f"      {spec.command('compare', '--fail-if', f'{mean} < -2pp')}",
    ]
    here = [name for name, weights in spec.checkpoints.items() if not weights[0].startswith(SERVED)]
    if here and spec.evaluate and spec.evaluate.general:
        lines.append(
            f"      {spec.command('attribute', here[0], '--rows', 'FILE')}  (which training rows did most harm)"
        )
    return "\n".join(lines)


old_names.keep(__name__)
