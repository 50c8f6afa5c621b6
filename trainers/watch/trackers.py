"""Run trackers (tensorboard, wandb, mlflow, trackio), through transformers' own callbacks; none unless they are named.

Storage and access are configured in the tracker itself (WANDB_PROJECT, MLFLOW_TRACKING_URI, ...). TensorBoard's files
go to `tensorboard/` in the checkpoint's folder. Without a login, Weights & Biases runs offline so that it does not
prompt for one; `wandb sync` uploads its local folder.
"""

import contextlib
import importlib.util
import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from refinery.errors import UserError


def tracking(wanted: Sequence[str], run_name: str) -> dict[str, Any]:
    """Return arguments for transformers.TrainingArguments. Raises UserError if a tracker is not installed."""
    for name in wanted:
        if importlib.util.find_spec(name) is None:
            raise UserError(f"report_to: {name} is not installed: pip install {name}")
    return {"report_to": list(wanted), **({"run_name": run_name, "project": "refinery"} if wanted else {})}


@contextlib.contextmanager
def tracked(wanted: Sequence[str], folder: Path) -> Iterator[None]:
    """Wrap one training run: set the trackers' environment variables unless they are set already, and end their runs
    afterwards so that the next training run starts new ones. Transformers leaves the Weights & Biases run open, and
    MLflow's if training fails."""
    ours = {}
    if "tensorboard" in wanted:
        ours["TENSORBOARD_LOGGING_DIR"] = str(folder / "tensorboard")
    if "wandb" in wanted and not _logged_in():
        ours["WANDB_MODE"] = "offline"
    ours = {key: value for key, value in ours.items() if key not in os.environ}
    os.environ.update(ours)
    try:
        yield
    finally:
        for name, end in (("wandb", "finish"), ("mlflow", "end_run")):
            if name in wanted and name in sys.modules:
                getattr(sys.modules[name], end)()
        for key in ours:
            del os.environ[key]


def _logged_in() -> bool:
    """Whether the user is logged in to Weights & Biases."""
    from requests.utils import get_netrc_auth

    server = os.environ.get("WANDB_BASE_URL", "https://api.wandb.ai")
    return "WANDB_API_KEY" in os.environ or get_netrc_auth(server) is not None
