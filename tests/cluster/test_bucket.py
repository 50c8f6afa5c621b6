"""`output`: a bucket of a real S3 server (MinIO, on loopback) carries the parts, and has the rows at the end."""

import random
import shutil
import socket
import subprocess
import time
from contextlib import suppress
from urllib.request import urlopen

import pyarrow.parquet as pq
import pytest
from pyarrow import fs

from refinery.errors import UserError
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.cluster.test_cluster import PLAYING, ROWS, calm, edit, run, stands, start, wait_for
from tests.graph.test_kill import CONCURRENCY, asked, project, rows_of
from tests.models.server import serve
from tests.ray_nodes import ray_nodes

__all__ = ["calm"]
USER, SECRET = "somebody", "not-a-real-secret"


class Minio:
    def __init__(self, folder):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.address, self.folder = f"127.0.0.1:{free.getsockname()[1]}", folder

    def start(self):
        env = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        command = [shutil.which("minio"), "server", "--quiet", "--address", self.address, self.folder / "data"]
        self.process = subprocess.Popen(command, env={**env, "HOME": str(self.folder)})
        while self.process.poll() is None:
            with suppress(OSError), urlopen(f"http://{self.address}/minio/health/cluster"):
                return
            time.sleep(0.1)
        raise RuntimeError("MinIO has ended")

    def stop(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def s3(tmp_path, monkeypatch):
    if not shutil.which("minio"):
        pytest.skip("MinIO is not installed")
    server = Minio(tmp_path)
    url = f"http://{server.address}"
    env = {"ACCESS_KEY_ID": USER, "SECRET_ACCESS_KEY": SECRET, "ENDPOINT_URL_S3": url, "EC2_METADATA_DISABLED": "true"}
    for name, value in env.items():
        monkeypatch.setenv(f"AWS_{name}", value)
    server.start()
    try:
        server.files = fs.S3FileSystem(endpoint_override=url, region="us-east-1", allow_bucket_creation=True)
        server.files.create_dir("rows")
        yield server
    finally:
        server.stop()


def with_output(path, output):
    path.write_text(f"{path.read_text()}\noutput: {output}\n")
    return path


def written(table):
    return [(row["refinery_id"], row["completion"][0]["content"]) for row in table.to_pylist()]


def stored(path):
    return [(each.id, each.response) for each in Store(load_spec(path).store_path).examples("written")]


@pytest.mark.slow
def test_a_worker_the_driver_and_the_bucket_die(s3, calm, tmp_path):
    with ray_nodes(2, tmp_path / "log") as nodes, serve(**PLAYING) as server:
        path = with_output(project(tmp_path / "far", server.url, ROWS), "s3://rows/run")
        process = start(path, nodes.address)
        assert wait_for(server, 100, process)
        s3.stop()
        said = process.communicate(timeout=300)[1]
        assert process.returncode == 2 and "output s3://rows/run: cannot" in said.splitlines()[-1], said
        kept = Store(load_spec(path).store_path).count("generations")
        assert kept >= asked(server).total() - CONCURRENCY, "workers hand over what the bucket did not take"
        s3.start()
        process = start(path, nodes.address)
        assert wait_for(server, 100, process) and nodes.kill_one(random.Random(0))
        assert wait_for(server, 100, process)
        process.kill()
        process.communicate()
        run(path, nodes.address)
        assert asked(server).keys() == calm[1].keys()
        in_a_second = CONCURRENCY / 2 / PLAYING["latency"]
        assert asked(server).total() - calm[1].total() <= 5 * CONCURRENCY + in_a_second
    assert rows_of(path) == rows_of(calm[0]) and stands(path)
    assert written(pq.read_table("rows/run/written.parquet", filesystem=s3.files)) == stored(calm[0])
    left = s3.files.get_file_info(fs.FileSelector("rows/run/.parts", allow_not_found=True, recursive=True))
    assert not [each.path for each in left if each.is_file]


@pytest.mark.slow
def test_a_bucket_that_refuses_costs_no_request(s3, tmp_path, monkeypatch):
    with serve(**PLAYING) as server:
        for bucket, secret, why in (("absent", SECRET, "does not exist"), ("rows", "a-wrong-secret", "signature")):
            monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", secret)
            process = start(with_output(project(tmp_path / bucket, server.url, 8), f"s3://{bucket}/run"))
            said = process.communicate(timeout=300)[1].splitlines()[-1]
            assert process.returncode == 2 and said.startswith(f"error: output s3://{bucket}/run: cannot write")
            assert why in said and secret not in said
        assert not asked(server)


@pytest.mark.slow
def test_the_file_is_written_again_when_its_rows_change(tmp_path):
    file, times = tmp_path / "out" / "written.parquet", []
    with serve(answer="play") as server:
        path = with_output(project(tmp_path / "near", server.url, 8), file.parent)
        for change in (lambda: None, lambda: None, lambda: edit(path, 7), file.unlink):
            change()
            assert call("run", str(path), "--stage", "refine").code == 0
            assert written(pq.read_table(file)) == stored(path)
            times.append(file.stat().st_mtime_ns)
        none = "graph.written={op: length_filter, from: asked, min: 10000, fallback: drop}"
        done = call("run", str(path), "--stage", "refine", "--set", none)
    assert "no row is left" in done.err and not file.exists(), done.err
    assert "output: s3://" in call("export", str(path), "fused", "--to", "s3://rows/x.parquet").err
    assert times[0] == times[1] < times[2] < times[3]


@pytest.mark.parametrize("given", ["output=s3://key:hidden@rows/run", "output=ftp://rows", "store=s3://rows/s.duckdb"])
def test_what_is_no_place_for_results(tmp_path, given):
    with pytest.raises(UserError, match=r"keys belong in the environment|a bucket goes under `output`") as raised:
        load_spec(project(tmp_path / "p", "http://127.0.0.1:1/v1", 8), [given])
    assert "hidden" not in str(raised.value)
