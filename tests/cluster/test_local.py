"""`--on ray` keeps to this machine and to its own temporary files."""

import os
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from refinery.graph.cluster.local import start_local, temporary_home

LOCAL_CLUSTER = """
import os, time, psutil
from pathlib import Path
from refinery.graph.cluster import connected
with connected("ray"):
    import ray
    print(ray.get(ray.remote(lambda: os.environ["HOME"]).remote()), ray.nodes()[0]["NodeManagerAddress"])
    logs = Path(ray._private.worker._global_node.get_logs_dir_path())
    while not any("Usage reporting is disabled" in log.read_text() for log in logs.glob("dashboard*.log")):
        time.sleep(0.2)  # logged after the place where it would ask the clouds
    sockets = [each for child in psutil.Process().children(recursive=True) for each in child.net_connections()]
    print(*{each.raddr.ip.removeprefix("::ffff:") for each in sockets if each.raddr})
"""


def test_ray_starts_in_a_home_with_a_configuration_and_the_users_is_restored(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    before, seen = dict(os.environ), {}

    def init(address, **options):
        seen.update(options, configuration=Path("~/ray_bootstrap_config.yaml").expanduser().read_text())

    with temporary_home() as home:
        start_local(SimpleNamespace(init=init), home)
        assert os.environ == before
    assert seen["configuration"] == "{}" and seen["runtime_env"] == {"env_vars": {"HOME": str(tmp_path)}}
    assert not home.exists() and not list(tmp_path.iterdir())


@pytest.mark.slow
def test_a_local_cluster_sends_no_request_and_leaves_the_home_empty(tmp_path):
    """Any HTTP request would end at the proxy on the loopback, which answers none."""
    pytest.importorskip("ray")
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        address = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        env |= {"HOME": str(tmp_path), "http_proxy": address, "https_proxy": address, "no_proxy": "127.0.0.1,localhost"}
        command = [sys.executable, "-c", LOCAL_CLUSTER]
        done = subprocess.run(
            command, env=env, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=400
        )
        assert done.stdout.split() == [str(tmp_path), "127.0.0.1", "127.0.0.1"], done.stderr
        proxy.setblocking(False)
        with pytest.raises(BlockingIOError):
            proxy.accept()
    assert not list(tmp_path.iterdir())
