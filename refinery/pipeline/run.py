"""The main flow: refine, train, evaluate, report. Each stage skips work that is already complete."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from importlib.util import find_spec
from itertools import islice
from pathlib import Path

from refinery.data.formats.decisions import read_decisions
from refinery.data.notes import named_in, unused
from refinery.errors import UserError, check_known, together
from refinery.graph import output
from refinery.graph.cluster import connected
from refinery.graph.points import record_points
from refinery.graph.privacy import restrict_store
from refinery.graph.row_totals import fates
from refinery.graph.run import StepResult
from refinery.graph.steps import Resolved
from refinery.graph.stored_run import record_run
from refinery.lab import MODELS
from refinery.models.files.asking import find_shared_system, write_asking
from refinery.models.local.cpu import has_bfloat16, limit_spinning
from refinery.models.local.devices import default_device, find_machine, format_bytes, release_memory, using_device
from refinery.ops._review.matching import describe_stale, match_decisions
from refinery.ops._review.rows import list_rows
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress, describe, seconds
from refinery.pipeline.rewriters import train_rewriters
from refinery.pipeline.stored_spec import keep_to_last_run
from refinery.plan.doctor_devices import find_unusable_gpu
from refinery.plan.keys import refuse_shared_key
from refinery.plan.libraries import all_libraries
from refinery.plan.outlines import JobOutline
from refinery.records import REVIEW, SOURCE
from refinery.spec import catalog
from refinery.spec.auto.review import list_delivered
from refinery.spec.load import resolve_rest, resolve_spec
from refinery.spec.notes import spec_notes
from refinery.spec.spec import Point, Spec, asked
from refinery.store.outcomes import EARLIER
from refinery.store.store import Store
from trainers.named_paths import CHOSEN, deliver_checkpoint, withdraw_delivered
from trainers.processes import count, first


class NotDelivered(UserError):
    """The run is complete, but its weights are not fit to serve. Exit code 1, like a condition that fails."""


def run(
    spec: Spec | Path | str,
    stages: Sequence[str] = (),
    progress: Progress | None = None,
    *,
    on: str = "",
    processes: int | None = None,
) -> Store:
    """Run the stages; `refinery.run` (refinery/recipe/refine/renew.py) documents the arguments and errors."""
    limit_spinning()
    spec = resolve_spec(spec)
    for name in stages:
        check_known("stage", name, STAGES)
    wanted = [name for name in STAGES if not stages or name in stages]
    if on and not {*wanted} & ON_CLUSTER:
        rest = "training takes this machine's GPUs"
        raise UserError(f"--on {on}: a cluster works on the stages refine and evaluate; {rest}")
    if count() > 1 and wanted != ["train"]:
        raise UserError("several processes train and do nothing else: refinery train; run the other stages in one")
    refuse_shared_key(spec)
    resolve_rest(spec)
    if not first():
        store = Store(spec.store_path, read_only=True)
        with using_device(spec.device):
            train(spec, RunContext(store, "", Progress(lambda line: None)))
        return store
    store, progress = Store(spec.store_path), progress or Progress()
    if REVIEW in spec.auto_values and {"refine", "train"}.isdisjoint(wanted):  # new ones have reached no weights
        keep_to_last_run(spec, store)
    restrict_store(store, spec)
    with store.run_lock(), all_libraries(spec), using_device(spec.device), _keeping_datasets(spec):
        run_id = record_run(store, spec)
        current = RunContext(store, run_id, progress, processes=processes)
        failed: dict[str, list[str]] = {}
        withheld: list[str] = []
        with store.finishing(run_id):
            with progress.during(wanted[0]):
                _check_before(spec, current, [stage for stage in wanted if not (on and stage == "evaluate")])
            ends_in_verdict = "report" in wanted and spec.train is not None and bool(spec.train.select.among)
            # the final test may still show that the chosen weights are not fit to serve
            delivering_stage = "evaluate" if "evaluate" in wanted else "train"
            for stage in wanted:
                started = time.monotonic()
                if stage == "report" and stage == wanted[-1]:
                    store.finish_run(run_id, "complete")  # so that the report shows this status
                wants = stage in ON_CLUSTER and getattr(spec, stage, True) is not None
                with current.measuring(stage):
                    with progress.during(stage), connected(on if wants else "") as current.cluster:
                        failed[stage] = STAGES[stage](spec, current)
                    if stage == delivering_stage:
                        release_memory()  # merging an adapter loads its base
                        failed["export"], withheld = export_chosen(spec, current)
                if stage != wanted[-1]:
                    release_memory()
                is_omitted = getattr(spec, stage, True) is None
                if not is_omitted and not (stage == "report" and ends_in_verdict):
                    progress.note(f"{stage} done in {seconds(time.monotonic() - started)}")
                if "refine" in wanted and stage == ("refine" if ends_in_verdict else wanted[-1]):
                    with progress.during("refine"):
                        data_lines(spec, current)
            if any(failed.values()):
                head, *lines = _failures(spec, failed)
                raise together(head, [*lines, *withheld])
    if withheld:
        raise NotDelivered("\n".join(withheld))
    return store


def _keeping_datasets(spec: Spec) -> AbstractContextManager[object]:
    """Refining alone must not import `evals`, which a user's own package may hide."""
    if not (spec.train or spec.evaluate):
        return nullcontext()
    from evals.harness.offline import keeping_datasets

    return keeping_datasets()


def _check_before(spec: Spec, run: RunContext, stages: Sequence[str]) -> None:
    """Raise UserError, before anything is paid for, if a stage cannot run here or a benchmark cannot be loaded."""
    if _emulates_bfloat16(spec):
        cure = "set `dtype: auto` wherever the spec has it, or have the spec written anew"
        run.progress.note(f"warning: this CPU has no bfloat16, and is many times slower in it; {cure}")
    if not (spec.train or spec.rewriters or spec.evaluate) or count() > 1:
        return
    from refinery.pipeline.later_stages import check_later_stages, list_work

    run.progress.doing = "checking what the stages need"
    work = list_work(spec, run.store, stages)
    findings = list(check_later_stages(spec, work, run.store, stages, run.processes))
    lines = {"; ".join(filter(None, [each.message, each.cure])): each.level for each in findings}
    if refusals := [line for line, level in lines.items() if level == "fail"]:
        raise UserError("\n".join(refusals))
    for line in (line for line, level in lines.items() if level == "warn"):
        run.progress.note(f"warning: {line}")
    if findings and (unused_gpu := find_unusable_gpu(spec.device)):
        run.progress.note(f"warning: {unused_gpu.message}; {unused_gpu.cure}")
    if "evaluate" in stages and (pending := [job for _, jobs in work for job in jobs]):
        _announce(spec, run, pending, stages)


def _emulates_bfloat16(spec: Spec) -> bool:
    """A spec may have been written on another machine."""
    methods = [method.params for method in spec.train.methods.values()] if spec.train else []
    local = [entry for entry in spec.models.values() if entry.backend == "transformers"]
    is_asked = any(getattr(part, "dtype", "") == "bfloat16" for part in (spec.evaluate, *methods, *local))
    return is_asked and has_bfloat16() is False and bool(find_spec("torch")) and default_device() == "cpu"


def _announce(spec: Spec, run: RunContext, pending: Sequence[JobOutline], stages: Sequence[str]) -> None:
    """Log the forecast of memory. Raises UserError if a container would end the run on the way."""
    from trainers.memory.peak import forecast_peaks

    machine = find_machine()
    with suppress(UserError):  # the stage that needs the model or the rows reports it
        run.peaks = forecast_peaks(spec, pending, machine)
        if spec.report.comparisons and spec.train and spec.source and not spec.matrix:
            from refinery.pipeline.arms import describe_arms, forecast_arms

            for line in describe_arms(forecast_arms(spec)):
                run.progress.note(line)
    if not run.peaks:
        return
    needs = {name: run.peaks[name] for name in stages if name != "report"}  # by then all is stored
    if (excess := max(needs.values()) - machine.memory) > 0:
        name = max(needs, key=needs.__getitem__)
        problem = f"the stage {name} may need {format_bytes(excess)} more than {machine}"
        line = f"{problem}; take smaller models, or a lower `batch_size` under `evaluate` and `models`"
        if machine.is_limited:
            raise UserError(f"{line}, or raise the limit")
        run.progress.note(f"warning: {line}")
    run.progress.note(f"this takes up to {format_bytes(max(run.peaks.values()))} of memory")


def _failures(spec: Spec, failed: Mapping[str, list[str]]) -> list[str]:
    """All that failed, grouped by stage under a heading."""
    if spec.matrix:
        failed = {"": [line for lines in failed.values() for line in lines]}
    lines = []
    for stage, found in failed.items():
        what = {"": "parts", "train": "training runs", "evaluate": "checkpoints"}.get(stage)
        lines += [f"{len(found)} {what} failed; the others are complete:"] * bool(found and what) + found
    return lines


def refine(spec: Spec, run: RunContext) -> list[str]:
    """Run the graph at every point of the matrix; steps that points share run once. Returns a line for each point that
    failed."""
    failed: list[str] = []
    told: dict[str, None] = {}
    for note in spec_notes(spec):
        run.progress.note(f"note: {note}")
    run.progress.doing = "reading the sources"
    record_points(run.store, spec)
    for point in spec.points:
        with run.apart(point, "refine", failed):
            bucket = output.opened(point.spec.output, run.store) if point.spec.output else None
            train_rewriters(point.spec, run)
            results = run.run_graph(point.spec, is_whole=True)
            run.known[point.id] = Resolved({name: each.fingerprint for name, each in results.items()}, [])
            lines = [_told(result, point.spec) for result in results.values()]
            lines += _unused(results.values(), point.spec, run)
            lines += _broken_promises(results.values())
            lines += _advice(results.values(), point.spec, run.store)
            lines += _warn_of_stale_decisions(results, point.spec, run.store)
            for line in [*lines, *losses(results.values(), point.spec)]:
                if line not in told:
                    told[line] = None
                    run.progress.note(line)
            if bucket:
                run.progress.doing = f"writing to {bucket.address}"
                for line in output.write(bucket, run.store, point, run.known[point.id].fingerprints):
                    run.progress.note(line)
    if taken := [f"{n:,} from {place}" for place, n in run.store.beside.taken.most_common()]:
        run.progress.note(f"answers that other specs had already: {', '.join(taken)}")
    return failed


def _told(result: StepResult, spec: Spec) -> str:
    step = spec.graph.get(result.name)
    where = f"; in {step.params.to}" if step and step.op == "export" else ""  # type: ignore[attr-defined]
    return f"{result.name}: {describe(result)}{where}"


def _broken_promises(results: Iterable[StepResult]) -> Iterator[str]:
    """Notes on operations that changed rows, though their files say that they never do."""
    for result in results:
        changed = any(action == "changed" for action, _ in result.counts)
        if changed and result.op != SOURCE and catalog.operation(result.op).KEEPS_TEXT:
            yield f"note: {result.name} changed rows, but {result.op}.py sets KEEPS_TEXT; remove that line"


def _advice(results: Iterable[StepResult], spec: Spec, store: Store) -> Iterator[str]:
    """Notes of operations that can tell from a step's first outcomes what went wrong."""
    for result in results:
        if result.name in spec.graph:
            advise = catalog.operation(result.op).advice
            outcomes = (outcome for _, outcome in islice(store.stream(result.fingerprint), 1000))
            if note := advise(spec.graph[result.name].params, outcomes):
                yield f"note: {result.name}: {note}"


def _warn_of_stale_decisions(results: Mapping[str, StepResult], spec: Spec, store: Store) -> list[str]:
    if spec.decisions_file is None or not (decisions := read_decisions(spec.decisions_file)):
        return []
    rows = (row for name in list_delivered(spec)[-1:] for row in list_rows(store, results[name].fingerprint))
    lines = describe_stale(match_decisions(decisions, rows), str(spec.decisions_file))
    return [f"warning: {line}; `{spec.command('view')}` shows them under Review" for line in lines]


def _unused(results: Iterable[StepResult], spec: Spec, run: RunContext) -> Iterator[str]:
    """Notes on unused columns of hub sources, whose columns are known only now."""
    for result in results:
        source = spec.all_sources.get(result.name)
        if source and source.hub:
            rows = (outcome.example for _, outcome in run.store.stream(result.fingerprint))
            first = next(filter(None, rows), None)
            lines = unused(result.name, source, list(first.meta) if first else [], named_in(spec.public()))
            yield from (f"note: {line}" for line in lines)


def losses(results: Iterable[StepResult], spec: Spec) -> list[str]:
    """Return a line for each step that dropped rows or fell back to the reference, with share and reasons. For filter
    steps only failures count. A last line says how many rows can be retried."""
    lines = []
    waiting = 0
    for result in results:
        waiting += result.transient
        lost = Counter(result.failed if _chooses(result.op) else {})
        for (action, reason), n in result.counts.items():
            if action in ("fell_back", "dropped") and reason != EARLIER and not _chooses(result.op):
                lost[reason] += n
        if lost and (len(spec.graph) != 1 or result.failed):  # a lone step's own line has said it
            share, why = lost.total() / result.rows, ", ".join(f"{reason} {n:,}" for reason, n in lost.most_common())
            lines.append(f"not refined at {result.name}: {share:.1%} of {result.rows:,} rows ({why})")
    if waiting:
        lines.append(f"{waiting:,} rows failed for a reason that may pass: `{spec.command('retry')}` retries them")
    return lines


def _chooses(op: str) -> bool:
    """Whether leaving rows out is the purpose of this operation."""
    return op == SOURCE or catalog.operation(op).is_table


def data_lines(spec: Spec, run: RunContext) -> None:
    """Log what happened to the rows of each step that is trained on."""
    for point in spec.points:
        if point.id not in run.known:
            continue  # it failed, and that is already logged
        run.progress.doing = "counting what became of the rows"
        found = fates(run.store, point.spec, list(run.rows_of_steps(point.spec).values()))
        for each in found:
            if each.unchanged == each.of > 0 and point.spec.graph[each.step].op == "generate":
                continue  # the model gave every reference, which "0 rows refined" would make look like a failure
            run.progress.note(": ".join(filter(None, [point.label, each.step, each.words()])))
        shipped = [model for model in asked(point.spec) if model in MODELS]
        if shipped and not any(each.refined for each in found) and any(each.fell_back for each in found):
            run.progress.note(
                f"the shipped model {shipped[0]} knows only its own small world; name another under `model`"
            )


def train(spec: Spec, run: RunContext) -> list[str]:
    """Run the train stage. Returns a line for each training run that failed."""
    if spec.train is None:
        run.progress.note("no train: in the spec, nothing to train")
        return []
    from refinery.pipeline.train import train_all
    from refinery.pipeline.training import parallel_training

    try:
        return train_all(spec, run)
    except parallel_training.Needed as found:
        return parallel_training.train(spec, run, found.number)
    finally:
        if first():
            _withdraw_without_candidates(spec, run)


def export_chosen(spec: Spec, run: RunContext) -> tuple[list[str], list[str]]:
    """Write each stored winner of `train.select.among` into its folder `model`, unless it must be withheld. Returns a
    line for each that cannot be written, and one for each that is withheld."""
    failed, withheld = [], []
    for point in _list_delivering(spec):
        from evals.compare.delivery import explain_withholding
        from reports.gather.models import read_verdicts

        folder = point.spec.point_folder / CHOSEN
        if reason := explain_withholding(run.store, point.spec, read_verdicts(run.store, point.spec)):
            withheld.append(": ".join(filter(None, [point.label, reason])))
            _withdraw(folder, run)
            continue
        for winner in (row for row in run.store.choices(point.id) if row["chosen"]):
            checkpoint = run.store.checkpoint(winner["checkpoint"])
            assert checkpoint is not None
            try:
                rows = run.examples(point.spec, SOURCE, "train") if point.spec.source else []
                deliver_checkpoint(Path(checkpoint["path"]), folder, find_shared_system(rows), point.spec.model_ref)
                write_asking(point.spec.source, folder)
            except UserError as error:
                failed.append(f"{error}, and run again")
            except OSError as error:
                failed.append(f"{folder}: the chosen weights cannot be written ({error.strerror or error}); run again")
    return failed, withheld


def _list_delivering(spec: Spec) -> list[Point]:
    return [point for point in spec.points if point.spec.train and point.spec.train.select.among]


def _withdraw_without_candidates(spec: Spec, run: RunContext) -> None:
    """Where no candidate could be trained or tuned, `model` can only be of an earlier run."""
    for point in _list_delivering(spec):
        has_failed = any(cell["status"] == "failed" for cell in run.store.cells(point.id))
        if has_failed and not run.store.choices(point.id):
            _withdraw(point.spec.point_folder / CHOSEN, run)


def _withdraw(folder: Path, run: RunContext) -> None:
    try:
        place = withdraw_delivered(folder)
    except OSError as error:
        problem = f"these weights are of an earlier run, and cannot be moved ({error.strerror or error})"
        raise UserError(f"{folder}: {problem}; move them away") from error
    if place:
        run.progress.note(f"{folder} held weights that this run does not deliver; they are now in {place}")


def evaluate(spec: Spec, run: RunContext) -> list[str]:
    """Returns a line for each checkpoint or point of the matrix that could not be scored."""
    if spec.evaluate is None:
        run.progress.note("no evaluate: in the spec, nothing to evaluate")
        return []
    from refinery.pipeline.evaluate import evaluate_final

    if run.cluster and spec.output and not run.cluster.sees(run.store.path):
        run.progress.note("the cluster's machines do not see the store's folder, so this machine evaluates")
        run.cluster = None
    failed: list[str] = []
    for point in spec.points:
        with run.apart(point, "evaluate", failed):
            failed += evaluate_final(point, run)
    return list(dict.fromkeys(failed))


def report(spec: Spec, run: RunContext) -> list[str]:
    """Returns a line for each point without a report, and one if no scores could be compared."""
    from refinery.pipeline.report import report_run

    return report_run(spec, run)


STAGES: dict[str, Callable[[Spec, RunContext], list[str]]] = {
    "refine": refine,
    "train": train,
    "evaluate": evaluate,
    "report": report,
}

ON_CLUSTER = {"refine", "evaluate"}
"""Stages that run on a cluster, if there is one."""
