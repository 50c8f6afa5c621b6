"""Run trackers (tensorboard, wandb, mlflow, trackio); none unless they are named.

A checkpoint has one run in each. Transformers' own callbacks log its training curve there, and `send_results` later
adds its scores and the report. A tracker that fails is noted and left alone, since the store has every result.

Storage and access are configured in the tracker itself (WANDB_PROJECT, MLFLOW_TRACKING_URI, ...). Without a login,
Weights & Biases runs offline so that it does not prompt for one; `wandb sync` uploads its local folder.
"""

import importlib.util
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from refinery.errors import UserError, one_line
from refinery.errors.secrets import mask_secrets

PROJECT = "refinery"
"""In Trackio."""
Say = Callable[[str], None]


@dataclass(frozen=True)
class Results:
    scores: Mapping[str, float]
    step: int
    """The last one of the training curve."""
    markdown: Path
    html: Path

    def read_page(self) -> str:
        """Return the Markdown without its chart, whose file a tracker's page cannot reach."""
        return re.sub(r"(?m)^!\[.*\n", "", self.markdown.read_text("utf-8"))


def locate_run(weights_folder: Path, name: str, seed: int, checkpoint: str) -> Path:
    """Return the folder that has the run's name, TensorBoard's files and the run's id in Weights & Biases. Methods
    that share a checkpoint share the run of the first."""
    parent, suffix = weights_folder.parent / "trackers", checkpoint[:8]
    return next(parent.glob(f"*-{suffix}"), parent / f"{name}-seed{seed}-{suffix}")


def list_missing(wanted: Sequence[str]) -> list[str]:
    return [name for name in wanted if importlib.util.find_spec(name) is None]


def refuse_missing(wanted: Sequence[str]) -> None:
    for name in list_missing(wanted):
        raise UserError(f"report_to: {name} is not installed: pip install {name}")


@contextmanager
def tracked(wanted: Sequence[str], run: Path, say: Say) -> Iterator[tuple[str, ...]]:
    """Keep each tracker's run open around a training, and yield the names of those that opened."""
    opened: dict[str, ExitStack] = {}
    for name in wanted:
        with _noting_failure(name, say), ExitStack() as stack:
            stack.enter_context(_open(name, run))
            opened[name] = stack.pop_all()
    try:
        yield tuple(opened)
    finally:
        for name, stack in opened.items():
            with _noting_failure(name, say):
                stack.close()


def add_callbacks(trainer: Any, trackers: Sequence[str], run: Path, say: Say) -> None:
    """Add the trackers' callbacks. Those that the trainer makes itself from `report_to` would end it if they raise."""
    from transformers.integrations.integration_utils import INTEGRATION_TO_CALLBACK

    for name in trackers:
        trainer.args.run_name, trainer.args.project = run.name, PROJECT
        with _noting_failure(name, say):
            trainer.callback_handler.callbacks.append(_Guarded(name, INTEGRATION_TO_CALLBACK[name](), say))


class _Guarded:
    """Passes the trainer's events on until one fails."""

    def __init__(self, name: str, callback: Any, say: Say):
        self._name, self._callback, self._say = name, callback, say
        self._has_failed = False

    def __getattr__(self, event: str) -> Callable[..., None]:
        if not event.startswith("on_"):
            raise AttributeError(event)

        def pass_on(*args: Any, **options: Any) -> None:
            if self._has_failed:
                return
            self._has_failed = True
            with _noting_failure(self._name, self._say):
                getattr(self._callback, event)(*args, **options)
                self._has_failed = False

        return pass_on


def send_results(tracker: str, run: Path, results: Results, say: Say) -> None:
    with _noting_failure(tracker, say), _open(tracker, run) as client:
        SENDERS[tracker](client, results)


@contextmanager
def _noting_failure(tracker: str, say: Say) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # each client has errors of its own
        say(f"warning: report_to: {tracker} failed ({mask_secrets(one_line(error))}); the store has every result")


# ---- each tracker


def _open(tracker: str, run: Path) -> AbstractContextManager[Any]:
    """Start the run, or go on with it."""
    run.mkdir(parents=True, exist_ok=True)
    return OPENERS[tracker](run)


@contextmanager
def _open_tensorboard(run: Path) -> Iterator[Path]:
    """TensorBoard calls a run by its folder, and transformers' callback reads that from the environment."""
    variable = "TENSORBOARD_LOGGING_DIR"
    before = os.environ.get(variable)
    folder = Path(before).expanduser() / run.name if before else run
    os.environ[variable] = str(folder)
    try:
        yield folder
    finally:
        del os.environ[variable]
        if before is not None:
            os.environ[variable] = before


def _send_to_tensorboard(folder: Path, results: Results) -> None:
    from torch.utils.tensorboard import SummaryWriter

    with SummaryWriter(folder) as writer:
        for name, value in results.scores.items():
            writer.add_scalar(name, value, results.step)
        writer.add_text("report", results.read_page(), results.step)


@contextmanager
def _open_wandb(run: Path) -> Iterator[Any]:
    import wandb

    id_file = run / "wandb-id.txt"
    is_offline = "WANDB_MODE" not in os.environ and not _logged_in()
    opened = wandb.init(
        project=os.environ.get("WANDB_PROJECT", "huggingface"),  # the default of transformers' callback
        name=run.name,
        id=id_file.read_text("utf-8") if id_file.exists() else None,
        resume="allow" if id_file.exists() else None,
        mode="offline" if is_offline else None,
        settings=wandb.Settings(quiet=True),
    )
    try:
        id_file.write_text(opened.id, "utf-8")
        yield opened
    finally:
        opened.finish()


def _logged_in() -> bool:
    """Whether the user is logged in to Weights & Biases."""
    from requests.utils import get_netrc_auth

    server = os.environ.get("WANDB_BASE_URL", "https://api.wandb.ai")
    return "WANDB_API_KEY" in os.environ or get_netrc_auth(server) is not None


def _send_to_wandb(opened: Any, results: Results) -> None:
    import wandb

    opened.summary.update({**results.scores, "report": wandb.Html(results.html.read_text("utf-8"), inject=False)})


@contextmanager
def _open_mlflow(run: Path) -> Iterator[Any]:
    import mlflow

    if experiment := os.environ.get("MLFLOW_EXPERIMENT_NAME"):
        mlflow.set_experiment(experiment)
    tag = {"refinery.checkpoint": run.name.rpartition("-")[2]}
    query = f"tags.`refinery.checkpoint` = '{tag['refinery.checkpoint']}'"
    earlier = mlflow.search_runs(filter_string=query, output_format="list")
    run_id = earlier[0].info.run_id if earlier else None
    with mlflow.start_run(run_id, run_name=run.name, tags=tag, nested=mlflow.active_run() is not None):
        yield mlflow


def _send_to_mlflow(mlflow: Any, results: Results) -> None:
    mlflow.log_metrics(dict(results.scores), step=results.step)
    mlflow.log_artifact(str(results.html))
    mlflow.log_text(results.read_page(), results.markdown.name)


@contextmanager
def _open_trackio(run: Path) -> Iterator[Any]:
    """Its callback and `_send_to_trackio` each resume the run by its name."""
    yield run.name


def _send_to_trackio(name: str, results: Results) -> None:
    import trackio

    trackio.init(project=PROJECT, name=name, resume="allow", embed=False)
    try:
        trackio.log({**results.scores, "report": trackio.Markdown(results.read_page())})
    finally:
        trackio.finish()


OPENERS: dict[str, Callable[[Path], AbstractContextManager[Any]]] = {
    "tensorboard": _open_tensorboard,
    "wandb": _open_wandb,
    "mlflow": _open_mlflow,
    "trackio": _open_trackio,
}
SENDERS: dict[str, Callable[[Any, Results], None]] = {
    "tensorboard": _send_to_tensorboard,
    "wandb": _send_to_wandb,
    "mlflow": _send_to_mlflow,
    "trackio": _send_to_trackio,
}
