"""`--on` where there is no cluster to work on: one line and exit code 2, before anything is asked."""

import socket
import sys

import pytest

from refinery.graph.cluster.worker import Place, lacking
from refinery.versions import install_command, versions
from tests.cli_tools import call, working_in

HERE = versions()["refinery"]


@pytest.fixture
def spec(tmp_path):
    with working_in(tmp_path) as path:
        yield str(path)


def refused(*args):
    done = call("run", *args)
    assert done.code == 2 and done.err.count("error: ") == 1
    return done.err.partition("error: ")[2].strip()


def test_a_cluster_that_cannot_be_reached(spec):
    with socket.socket() as free:  # bound and not listening: nobody else takes the port
        free.bind(("127.0.0.1", 0))
        address = f"ray://127.0.0.1:{free.getsockname()[1]}"
        assert refused(spec, "--on", address) == (
            f"--on {address}: cannot reach a Ray cluster there (Connection refused); `ray status` on its head node "
            "tells whether it is up"
        )


def test_what_is_no_address(spec):
    assert refused(spec, "--on", "cluster").startswith("--on cluster: no address of a Ray cluster; name ray://HOST:10")


def test_ray_is_missing(spec, monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", None)
    assert refused(spec, "--on", "ray") == f"this needs ray, which is not installed: {install_command('ray')}"


def test_training_is_not_a_clusters(spec):
    assert "a cluster works on the stages refine and evaluate" in refused(spec, "--on", "ray", "--stage", "train")


def test_a_worker_needs_the_stores_folder_and_the_drivers_refinery(tmp_path):
    place = Place(tmp_path, tmp_path / "known.duckdb", tmp_path / "s.duckdb")
    share = "put store: in a folder that all machines share, or name a bucket under output:"
    machine = f"machine {socket.gethostname()}"
    assert lacking(place, HERE) == f"{machine} does not see {tmp_path}: {share}"
    place.known.touch()
    assert lacking(place, HERE) == "" and list(tmp_path.iterdir()) == [place.known]
    assert lacking(place, "0.0") == f"{machine} has Refinery {HERE}, the driver 0.0: install the same on all"
    unwritable = Place(place.known, place.known, place.store)
    assert lacking(unwritable, HERE) == f"{machine} cannot write in {place.known} (Not a directory): {share}"
