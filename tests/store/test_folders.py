"""Files that change while they are read, full disks, damaged stores and run folders that were moved."""

import errno
import json
import os
import shutil
from pathlib import Path

import pytest

from refinery.data import content, files, sources
from refinery.errors import Bug, UserError, together
from refinery.store.runs import status_of
from refinery.store.store import Store
from tests.cli_tools import call

SPEC = """# Größen
source: {path: rows.jsonl, split: {train: 1.0}}
graph: {out: {op: export, from: source, to: out.jsonl}}
"""
LINES = [json.dumps({"question": f"Twice {number}?", "answer": str(2 * number)}) + "\n" for number in range(40)]
STORE = Path("runs/s/refinery.duckdb")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text("".join(LINES))
    Path("s.yaml").write_text(SPEC, "utf-8")


def refine():
    return call("run", "s.yaml", "--stage", "refine")


@pytest.mark.parametrize(
    ("part", "restored", "has_times"),
    [("".join(LINES[:15]), False, False), ("".join(LINES[:15]), True, True), ("".join(LINES)[:500], False, True)],
    ids=["on a file system without times", "and is whole again afterwards", "within a row"],
)
def test_a_file_that_is_cut_after_its_digest_is_not_cached(monkeypatch, part, restored, has_times):
    read = sources.Reading.__init__

    def read_part(*args, **options):
        Path("rows.jsonl").write_text(part)
        read(*args, **options)
        if restored:
            Path("rows.jsonl").write_text("".join(LINES))
            os.utime("rows.jsonl", (1, 1))

    with monkeypatch.context() as patch:
        patch.setattr(sources.Reading, "__init__", read_part)
        if not has_times:
            patch.setattr(content, "_stamp", lambda path: ())
        done = refine()
    assert done.code == 2 and "rows.jsonl: changed while it was read" in done.err
    Path("rows.jsonl").write_text("".join(LINES))
    assert refine().code == 0 and len(Path("out.jsonl").read_text().splitlines()) == 40


def test_every_reader_of_rows_notices_a_change():
    rows = files.read_path(Path("rows.jsonl"))
    next(rows)
    os.truncate("rows.jsonl", 100)
    with pytest.raises(UserError, match="changed while it was read"):
        list(rows)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be", "utf-32", "utf-8-sig"])
def test_a_spec_in_another_encoding_runs_and_is_stored_as_text(encoding):
    Path("s.yaml").write_bytes(SPEC.replace("\n", "\r\n").encode(encoding))
    assert refine().code == 0 and Store(STORE).runs()[0]["spec"] == SPEC


@pytest.mark.parametrize("damage", [0, 0.0001, 0.002, 0.5, 0.9, "overwritten"])
def test_a_damaged_store_is_named_with_the_cure(damage):
    assert refine().code == 0
    whole = STORE.read_bytes()
    cut = whole[:20_000].ljust(len(whole), b"x") if damage == "overwritten" else whole[: int(damage * len(whole))]
    STORE.write_bytes(cut)
    done = refine()
    assert done.code == 2 and "cut short or damaged; copy it again, or move it away" in done.err


@pytest.mark.parametrize(
    "error",
    [
        OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)),
        RuntimeError(f"I/O error: {os.strerror(errno.EDQUOT)} (os error)"),
    ],
)
def test_a_full_disk_is_one_line_whoever_meets_it(monkeypatch, error):
    def fail(*_):
        raise error

    with monkeypatch.context() as patch:
        patch.setattr("refinery.records.Spool.add", fail)
        done = refine()
    assert done.code == 2 and "cannot write" in done.err and "free some space" in done.err.splitlines()[-1]
    assert type(together("1 failed", [Bug.of("sft", error)])) is UserError
    assert refine().code == 0


def test_a_file_in_the_place_of_a_folder_is_one_line():
    assert refine().code == 0
    done = call("report", "s.yaml", "--out", "rows.jsonl/pages", "--format", "json")
    assert done.code == 2 and "rows.jsonl/pages: not a directory" in done.err


@pytest.mark.parametrize("transfer", [shutil.move, shutil.copytree])
def test_checkpoints_are_found_beside_a_store_that_was_moved_or_copied(transfer):
    store, paths = Store(STORE), {"own": STORE.parent / "checkpoints/own", "foreign": Path("other/checkpoints/own")}
    for name, path in paths.items():
        path.mkdir(parents=True)
        store.start_checkpoint(name, "run", name, "sft", {}, 0, "data", "base", str(path.absolute()), "final")
    transfer(STORE.parent, "archive")
    moved = Store("archive/refinery.duckdb", read_only=True)
    expected = {"own": str(Path("archive/checkpoints/own").absolute()), "foreign": str(paths["foreign"].absolute())}
    for rows in (moved.checkpoints(), status_of(moved).checkpoints, map(moved.checkpoint, paths)):
        assert {row["name"]: row["path"] for row in rows} == expected
