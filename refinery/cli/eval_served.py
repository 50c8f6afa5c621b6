"""`refinery eval --served`: whether a server's copy of a model answers like its weights, and if not, why."""

import json
from dataclasses import asdict
from functools import cache

import typer
from rich.console import Console

from evals.compare.results import Line
from evals.harness.models import Weights
from evals.serving.benchmarks import LOCAL, SERVED, compare_benchmarks, match_entry
from evals.serving.diagnosis import Check, diagnose
from evals.serving.probes import find_unsent_system, run_probes
from refinery.cli.printing import add, console, table
from refinery.cli.progress import Display
from refinery.errors import UserError
from refinery.errors.secrets import mask_secrets
from refinery.files.outputs import write_output
from refinery.graph.stored_run import record_run
from refinery.models.weights import folder, is_adapter
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports import numbers

ANSWERS_FILE = "served.json"
"""Beside the store: the checks, the cause, and both answers to every probe."""


def check_served(spec: Spec) -> None:
    """Compare `models.served` with the checkpoint `local`. Exits with code 1 if they differ."""
    (path,) = spec.checkpoints[LOCAL]
    local = folder(path, fetch=True)
    if local and is_adapter(local) and spec.model == path:
        raise UserError(f"{path} is a LoRA adapter: name the model that it was trained from with --base")
    weights = Weights(spec.model_ref.at(path), spec.evaluate or EvaluateSpec(), spec.model)
    entry = match_entry(spec.models[SERVED], weights)
    store, display, out = Store(spec.store_path), Display(), console()
    if any(run["name"] != spec.name for run in store.runs()):
        raise UserError(f"{store.path.parent} holds another run; name a new folder with --out")
    with store.run_lock():
        run_id = record_run(store, spec)
        with store.finishing(run_id):
            probes, end_tokens = run_probes(weights, entry, SERVED)
            _print_checks(out, diagnose(probes, end_tokens).checks)
            with display.during("evaluate"):
                compared, left_out = compare_benchmarks(
                    spec, weights, entry, store, run_id, display.update, cache(display.note)
                )
    lines = [line for line in compared.lines if line.name in compared.kinds] if compared else []
    diagnosis = diagnose(probes, end_tokens, [line.name for line in lines if _is_worse(line)])
    answers = store.path.with_name(ANSWERS_FILE)
    record = asdict(diagnosis) | {"left_out": left_out, "probes": [asdict(probe) for probe in probes]}
    write_output(answers, mask_secrets(json.dumps(record, indent=2)))
    if lines:
        _print_differences(out, lines)
    notes = [f"{name} is left out: it needs prompt log-likelihoods, which a chat does not give" for name in left_out]
    notes += [f"{name} is left out: {why}" for name, why in compared.refused.items()] if compared else []
    if find_unsent_system(weights):
        notes.append(
            "the server does not add the system prompt of training: send the Modelfile's SYSTEM with every chat"
        )
    notes += [] if spec.evaluate else ["no benchmark was run; name some with --domain or --general"]
    for note in [*notes, f"both answers to every prompt are in {answers}"]:
        out.print(f"note: {note}", markup=False, soft_wrap=True)
    out.print(f"\n{diagnosis.sentence}", markup=False, soft_wrap=True, style="bold")
    if diagnosis.cause != "none":
        raise typer.Exit(1)


def _is_worse(line: Line) -> bool:
    return not line.null and (line.second < line.first) == line.higher_is_better


def _print_checks(out: Console, checks: list[Check]) -> None:
    listed = table("check", "result", "")
    for check in checks:
        add(listed, check.name, {True: "ok", False: "FAILED", None: "not checked"}[check.passed], check.detail)
    out.print(listed)


def _print_differences(out: Console, lines: list[Line]) -> None:
    columns = ("items", LOCAL, SERVED, "difference", "p", "MDE")
    listed = table("benchmark", *columns, right=columns)
    for line in lines:
        scores = numbers.count(line.n), f"{100 * line.first:.1f}", f"{100 * line.second:.1f}"
        mde = numbers.detectable(line.detectable) if line.null else ""
        if line.is_cosine:
            scores, mde = (scores[0], f"{line.first:.3f}", f"{line.second:.3f}"), mde and f"{line.detectable:.3f}"
        change = numbers.labelled_change(numbers.in_unit_of(line.difference, line))
        add(listed, line.name, *scores, change, numbers.p_value(line.p_holm), mde)
    out.print()
    out.print(listed)
    legend = "Paired differences in points, 95% intervals, Holm-adjusted p. MDE: minimum detectable effect, 80% power."
    out.print(legend, style="dim", soft_wrap=True)
