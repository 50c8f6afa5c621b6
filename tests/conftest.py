"""The tests' surroundings. Ctrl-C reaches the programs that tests start. For speed, temporary files live in memory,
garbage collection skips imported libraries, new stores are copies of an empty one, and most charts are not laid out."""

import functools
import gc
import os
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from html import escape
from pathlib import Path
from typing import Any

import pytest

from refinery.data.public import publishers
from refinery.store.database import ENGINE, Database
from reports.charts import svg
from tests import skips
from tests.long import LONG

if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # as a shell starts what runs in the background
    signal.signal(signal.SIGINT, signal.default_int_handler)

MEMORY, ROOM = "/dev/shm", 8e9
LONGEST = """
    gpu/test_stand_in recipe/test_whole_runs families/test_table graph/test_faults trainers/test_kills
    graph/test_reuse specs/test_smollm2 evals/benchmarks/test_exact specs/test_specs graph/test_kill skills/test_runs
    pipeline/test_delivery recipe/test_methods cli/test_several_processes cluster/test_cluster cluster/test_evaluations
    trainers/test_weight_methods test_notebook recipe/test_aims trainers/test_attribution trainers/test_rewriting
    trainers/test_split_weights trainers/test_delivered test_plugins store/test_released
""".split()
"""The second tier's longest files. A worker takes whole files, so that it sets up their fixtures once."""
WITH_CHARTS = ("tests/reports/", "tests/test_old_", "tests/recipe/test_whole_runs.py", "tests/specs/test_smollm2.py")
"""The tests that look at charts, and some whole runs."""


def pytest_configure(config: pytest.Config) -> None:
    """DuckDB waits for the disk at every commit, which doubles the time of a small write."""
    config.pluginmanager.register(skips)
    if config.option.markexpr == "not slow":  # its stores are too small for a second thread, and both cores are taken
        ENGINE["threads"] = 1
    gc.set_threshold(50_000, 20, 20)
    with suppress(OSError, AttributeError):  # not Linux
        there = os.statvfs(MEMORY)
        if there.f_bavail * there.f_frsize > ROOM and not there.f_flag & (os.ST_NOEXEC | os.ST_RDONLY):
            os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", MEMORY)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """A million objects that stay: one look at all of them takes longer than training the tiny model does."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The longest files begin first, so that no worker runs alone at the end."""
    for item in items:
        if "small_vllm" in getattr(item, "fixturenames", ()):
            item.add_marker("vllm")
        if item.nodeid.startswith(LONG):
            item.add_marker("long")
    places = {Path(__file__).parent / f"{name}.py": place for place, name in enumerate(LONGEST)}
    items.sort(key=lambda item: places.get(item.path, len(places)))


@pytest.fixture(scope="module", autouse=True)
def _what_stays_is_frozen() -> None:
    """Libraries that earlier tests loaded: accelerate collects garbage several times a training."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _new_libraries_are_frozen() -> Iterator[None]:
    modules = len(sys.modules)
    yield
    if len(sys.modules) > modules + 100:
        gc.collect()
        gc.freeze()


def _draw_without_layout(name: str, title: str, description: str, draw: Any, width: int, height: int) -> str:
    """In place of svg._drawing, of which matplotlib's layout and its SVG take four fifths."""
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    with rc_context(svg.STYLE):
        draw(Figure(figsize=(width / 72, height / 72)), width)
    return f'<svg class="chart {name.rsplit("-", 1)[-1]}"><title>{escape(title)}</title></svg>'


@pytest.fixture(scope="module", autouse=True)
def _charts_without_layout(request: pytest.FixtureRequest) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        if not request.node.nodeid.startswith(WITH_CHARTS):
            patch.setattr(svg, "_drawing", _draw_without_layout)
        yield


@pytest.fixture(scope="module", autouse=True)
def _own_cache_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """No test gets a base's answers from the user's cache. Models from the hub stay where they are."""
    home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HF_HOME", os.environ.get("HF_HOME") or str(home / "huggingface"))
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        yield


@pytest.fixture(scope="session", autouse=True)
def _frozen_objects_are_counted_once() -> Iterator[None]:
    """Every run of a graph asks whether any are frozen, and counting a million takes 0.1 s."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gc, "get_freeze_count", functools.cache(gc.get_freeze_count))
        yield


@pytest.fixture(scope="session", autouse=True)
def _public_data_is_not_downloaded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """A test that would download fails on every machine, not only on those without a network."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(publishers, "HOST", tmp_path_factory.mktemp("no_downloads").as_uri())
        yield


def pytest_unconfigure() -> None:
    gc.unfreeze()  # else DuckDB's bindings report all of their types as leaked when the process ends


@pytest.fixture(scope="session", autouse=True)
def _new_stores_are_copies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Making the tables takes 90 ms, copying them 2. Tests of the store itself make theirs as the product does."""
    folder = tmp_path_factory.mktemp("empty")
    Database(folder / "store.duckdb")
    empty, begin = (folder / "store.duckdb").read_bytes(), Database.__init__

    @functools.wraps(begin)
    def begin_as_copy(self: Database, path: Path | str, **options: Any) -> None:
        if not options.get("read_only") and not Path(path).exists():
            with suppress(OSError):  # another thread was first, or the product is to say why it cannot write
                Path(path).parent.mkdir(parents=True, exist_ok=True)
                with tempfile.NamedTemporaryFile(dir=Path(path).parent) as copy:
                    Path(copy.name).write_bytes(empty)
                    os.link(copy.name, path)
        begin(self, path, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Database, "__init__", begin_as_copy)
        yield
