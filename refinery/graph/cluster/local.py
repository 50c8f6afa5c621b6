"""Start Ray on this machine so that it neither listens to nor contacts any other.

Even with usage statistics off, Ray's head asks the clouds' metadata addresses which cloud it is in, unless its home
folder holds a cluster's configuration (ray/dashboard/modules/usage_stats). So Ray's own processes get a temporary home
with an empty one. Workers keep the user's, where models are cached and credentials are.
"""

import os
import secrets
import site
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ALONE = "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"
"""If 0, Ray listens only on 127.0.0.1, on any OS. Otherwise other machines could reach the local cluster."""


def prepare_import() -> None:
    """Set the variables that Ray reads when it is imported."""
    os.environ[ALONE] = os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    os.environ.setdefault("RAY_worker_niceness", "0")  # at Ray's default of 15, workers get only spare CPU
    os.environ.setdefault("RAY_AUTH_TOKEN", secrets.token_hex(32))  # else Ray may write one to ~/.ray


@contextmanager
def temporary_home() -> Iterator[Path]:
    """Yield a home folder for Ray's processes. They read it in their own time, so keep it until they have ended."""
    with tempfile.TemporaryDirectory(prefix="refinery-ray-", ignore_cleanup_errors=True) as folder:
        Path(folder, "ray_bootstrap_config.yaml").write_text("{}", "ascii")
        yield Path(folder)


def start_local(ray: Any, home: Path, **options: Any) -> None:
    """`ray.init` for a cluster of this machine alone. It declares no TPUs: Ray looks those up at a metadata address."""
    workers = {"env_vars": {"HOME": str(Path.home())}}
    with _environment({"HOME": str(home), "PYTHONUSERBASE": site.getuserbase()}):  # Ray may be installed under ~/.local
        ray.init("local", include_dashboard=False, resources={"TPU": 0}, runtime_env=workers, **options)


@contextmanager
def _environment(variables: Mapping[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            del os.environ[name]
        os.environ.update(before)
