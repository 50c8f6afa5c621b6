"""What training and evaluation would miss. `doctor` lists these findings, and `run` reads them before it starts."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from refinery.errors import UserError
from refinery.pipeline.training.jobs import list_unfinished
from refinery.plan.doctor_models import Finding, server_findings
from refinery.plan.libraries import libraries
from refinery.spec.check_stages import SERVED
from refinery.spec.spec import Point, Spec, list_trackers
from refinery.store.store import Store
from trainers.memory.check import STAGES, Work, check_memory
from trainers.memory.host import check_host
from trainers.watch.trackers import list_missing

ALL_STAGES = (*STAGES, "report")


def list_work(spec: Spec, store: Store, stages: Sequence[str] = ALL_STAGES) -> Work:
    return [(point, list_unfinished(point.spec, store, stages)) for point in spec.points]


def check_later_stages(
    spec: Spec, work: Work, store: Store, stages: Sequence[str] = ALL_STAGES, processes: int | None = None
) -> Iterator[Finding]:
    is_training = any(jobs for _, jobs in work)
    if is_training or "report" in stages:
        yield from _check_trackers(spec)
    if libraries(spec, [stage for stage in stages if is_training or stage != "train"])[1]:
        _, missing, cure = libraries(spec)  # of all stages, so that one command installs them
        yield Finding("fail", "libraries", f"not installed: {', '.join(missing)}: {cure}")
        return
    yield from check_memory(spec, work, store, stages, processes)
    yield from check_host(spec, work, stages)
    if "evaluate" in stages and stages[0] != "evaluate":  # a first stage finds out for itself
        yield from _check_servers(spec)
        yield from dict.fromkeys(finding for point in spec.points for finding in _check_benchmarks(point, store))


def _check_trackers(spec: Spec) -> Iterator[Finding]:
    wanted = list(dict.fromkeys(tracker for name in spec.compared for tracker in list_trackers(spec, name)))
    if missing := list_missing(wanted):
        cure = f"pip install {' '.join(missing)}, or take it out of `report_to`"
        yield Finding("fail", "trackers", f"report_to: not installed: {', '.join(missing)}", cure)
    elif wanted:
        yield Finding("ok", "trackers", f"installed: {', '.join(wanted)}")


def _check_servers(spec: Spec) -> Iterator[Finding]:
    """These only warn: a server that shares the GPU may be started after training."""
    if spec.evaluate is None:
        return
    paths = [path for seeds in spec.checkpoints.values() for path in seeds]
    served = [path.removeprefix(SERVED) for path in paths if path.startswith(SERVED)]
    for name in dict.fromkeys([spec.evaluate.judge or "", spec.evaluate.backend, *served]):
        if name in spec.models and spec.models[name].backend == "openai":
            for finding in server_findings(f"models.{name}", spec.models[name]):
                if finding.level == "fail":
                    yield replace(finding, level="warn", message=f"evaluation needs models.{name}: {finding.message}")


def _check_benchmarks(point: Point, store: Store) -> Iterator[Finding]:
    """Load the data of the benchmarks that need no rows of the spec. The other points of a matrix go on without one."""
    if (settings := point.spec.evaluate) is None:
        return
    from evals.harness import judging, score

    select, loaded = point.spec.train.select if point.spec.train else None, []
    for name in (*settings.domain, *settings.general, *settings.other):
        if name.startswith("heldout") or settings.asks_step(name):
            continue
        try:
            score.likelihood_benchmarks([name], settings, None, select, judging.of(point.spec, store))
        except UserError as error:
            yield Finding("warn" if point.keys else "fail", "benchmarks", str(error))
        else:
            loaded.append(name)
    if loaded:
        yield Finding("ok", "benchmarks", f"loaded: {', '.join(loaded)}")
