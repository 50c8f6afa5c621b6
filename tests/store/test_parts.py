"""What workers leave of a part of a step's rows is in the store as if this process had done it, whoever was killed."""

from pathlib import Path

import numpy as np
import pytest

from refinery.errors import RowError, UserError
from refinery.records import Outcome
from refinery.store import parts
from refinery.store.bucket import Bucket
from refinery.store.journal import Journal
from refinery.store.parts import Known, PartJournal, take, take_left
from refinery.store.relay import Relay, collect_left
from refinery.store.store import Store
from tests.store.test_journal import generation, outcome

TABLES = ("outcomes", "examples", "generations", "likelihoods", "embeddings")
SCORED = {"digest": "1" * 32, "model": "m", "request": {}, "logprobs": [-1.0, -0.25], "created_at": "2026-01-02"}
DROPPED = Outcome("e9", "dropped", "prompt_too_long", None, {}, "a — detail", True)


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store(tmp_path / "s.duckdb")


@pytest.fixture
def known(store: Store) -> Known:
    """What workers of the run "run" know of the store."""
    parts.folder(store, "run").mkdir(parents=True)
    store.copy_answers(parts.folder(store, "run") / "known.duckdb", ["m"])
    return Known(parts.folder(store, "run") / "known.duckdb", store.path)


def answer(journal: Journal) -> None:
    journal.append("generations", generation(1))
    journal.append("likelihoods", SCORED)
    for position in range(3):
        journal.outcome("f", position, outcome(position))
    journal.outcome("f", 9, DROPPED)


def content(store: Store) -> dict[str, list[dict[str, object]]]:
    return {table: store.query(f"SELECT * FROM {table} ORDER BY ALL") for table in TABLES}


def test_a_part_is_stored_as_this_process_would_store_it(store: Store, known: Known, tmp_path: Path) -> None:
    here = Store(tmp_path / "here.duckdb")
    with Journal(here) as journal:
        answer(journal)
    vectors = np.array([[0.6, 0.8], [1, 0]], dtype=np.float32)
    here.add_embeddings("e", ["t1", "t2"], vectors)
    place = parts.folder(store, "run") / "part"
    there = PartJournal(known, place)
    answer(there)
    known.add_embeddings("e", ["t1", "t2"], vectors)
    there.write()
    assert {path.name for path in place.parent.iterdir()} == {"known.duckdb", "part"}
    assert take(store, place) == {("kept", "ok"): 3, ("dropped", "prompt_too_long"): 1}
    assert content(store) == content(here)
    assert store.outcomes("f") == [*(outcome(position) for position in range(3)), DROPPED]
    assert not place.exists()


def test_a_part_that_is_taken_twice_changes_nothing(store: Store, known: Known) -> None:
    for _ in range(2):
        journal = PartJournal(known, parts.folder(store, "run") / "part")
        answer(journal)
        journal.write()
        take(store, parts.folder(store, "run") / "part")
    assert {table: len(rows) for table, rows in content(store).items()} == {
        "outcomes": 4, "examples": 3, "generations": 1, "likelihoods": 1, "embeddings": 0
    }  # fmt: skip


def test_answers_of_a_killed_worker_are_its_successors_and_the_next_runs(store: Store, known: Known) -> None:
    place = parts.folder(store, "run") / "part"
    answer(PartJournal(known, place))
    with next(place.parent.glob("part.*")).open("ab") as torn:
        torn.write(b'["generations", {"digest": "ab')
    assert PartJournal(known, place).find("generations", (f"{1:032x}", 8))["text"] == "t1"
    assert PartJournal(known, place.with_name("other")).find("generations", (f"{1:032x}", 8)) is None
    take_left(store)
    assert store.answers("generations", [f"{1:032x}"]) and store.answers("likelihoods", ["1" * 32])
    assert store.outcomes("f") == []
    assert not parts.folder(store, "").exists()


def test_a_whole_part_that_a_killed_run_left_is_taken_over(store: Store, known: Known) -> None:
    journal = PartJournal(known, parts.folder(store, "run") / "part")
    answer(journal)
    journal.write()
    take_left(store)
    assert len(store.outcomes("f")) == 4


def test_a_bucket_carries_answers_and_parts_between_folders(store: Store, known: Known, tmp_path: Path) -> None:
    bucket, run = Bucket(str(tmp_path / "bucket")), store.start_run("any", "", "", {})
    dead, heir = (Relay(bucket, tmp_path / machine / run) for machine in ("dead", "heir"))
    for part, number in (("whole", 1), ("whole", 2), ("half", 3)):
        PartJournal(known, dead.folder / part).append("generations", generation(number))
        assert dead.send_answers(part) and not dead.send_answers(part)
    heir.fetch_part("whole")
    assert not heir.unsent("whole")
    journal = PartJournal(known, heir.folder / "whole")
    assert journal.find("generations", (f"{2:032x}", 8))["text"] == "t2"
    journal.outcome("f", 0, outcome(0))
    journal.write()
    heir.send_part("whole")
    bucket.put(".parts/of-another-store/file", b"")
    collect_left(store, bucket)
    take_left(store)
    assert store.outcomes("f") == [outcome(0)] and store.count("generations") == 3
    assert bucket.names(".parts") == [".parts/of-another-store/file"]


def test_who_has_not_heard_of_the_end_stops(store: Store, known: Known) -> None:
    journal = PartJournal(known, parts.folder(store, "run") / "part")
    journal.append("generations", generation(1))
    take_left(store)
    with pytest.raises(UserError, match="the run has ended"):
        journal.append("generations", generation(2))
    with pytest.raises(UserError, match="cannot write there"):
        journal.write()


def test_the_first_of_two_that_write_the_same_part_counts(store: Store, known: Known) -> None:
    place = parts.folder(store, "run") / "part"
    for reason in ("first", "second"):
        journal = PartJournal(known, place)
        journal.outcome("f", 0, Outcome("e0", "dropped", reason, None))
        journal.write()
    assert take(store, place) == {("dropped", "first"): 1}


def test_workers_know_what_the_models_of_their_step_answered(store: Store) -> None:
    place = store.path.with_name("known.duckdb")
    names = ["a" * 32, "b" * 32]
    store.replace("generations", [generation(1, digest=names[0]), generation(2, digest=names[1], model="other")], ())
    store.copy_answers(place, ["m"])
    known = Known(place, store.path)
    assert known.answers("generations", names).keys() == {names[0]}
    assert known.has_answers("m") and not known.has_answers("other")
    journal = PartJournal(known, store.path.with_name("part"))
    assert [journal.may_be_stored("generations", name) for name in names] == [True, False]


def test_text_that_cannot_be_stored_is_its_rows_failure(store: Store, known: Known) -> None:
    journal = PartJournal(known, parts.folder(store, "run") / "part")
    with pytest.raises(RowError, match="invalid_text"):
        journal.outcome("f", 0, Outcome("e0", "dropped", "ok", None, {}, "half \ud83d"))
