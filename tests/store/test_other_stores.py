"""What one spec asked, another does not ask again: foretold by `refinery plan`, counted at the server."""

import asyncio
import shutil
from pathlib import Path

import numpy as np
import pytest

from refinery.records import digest
from refinery.store.other_stores import Beside
from refinery.store.store import Store, now
from tests.cli_tools import call, project, working_in
from tests.models.server import serve
from tests.store.test_store import HOLDER, keep, started


def generation(text: str, max_tokens: int = 8, finish: str = "stop", tokens: int = 5) -> dict:
    row = {"digest": digest(text), "model": "m", "request": {"text": text}, "max_tokens": max_tokens, "text": text}
    row |= {"finish_reason": finish, "prompt_tokens": 5, "completion_tokens": tokens, "created_at": now()}
    return row


def likelihood(text: str) -> dict:
    row = {"digest": digest(text), "model": "m", "request": {"text": text}, "logprobs": [-1.0, -0.5]}
    return {**row, "created_at": now()}


def answers(beside: Beside, table: str, asked: list[tuple[str, int]]) -> list:
    async def gathered() -> list:
        return await asyncio.gather(*(beside.answer(table, digest(text), limit) for text, limit in asked))

    return asyncio.run(gathered())


def at(folder: Path, name: str) -> Path:
    return folder / "runs" / name / "refinery.duckdb"


@pytest.mark.slow
def test_a_copied_spec_asks_nothing_and_then_stands_by_itself(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        path = project(tmp_path, server.url)
        text = path.read_text()
        assert call("run", "spec.yaml", "--stage", "refine").code == 0
        asked = server.stats("/counts")["requests"]
        for name, left in (("second", "small"), ("third", "second")):
            path.write_text(text.replace("name: small", f"name: {name}"))
            plan = call("plan", "spec.yaml", "--json").json
            assert (plan["total"]["requests"], plan["total"]["answered"]) == (0, asked)
            assert f"what runs/{left} can answer" in call("plan", "spec.yaml").out and not Path("runs", name).exists()
            said = call("run", "spec.yaml", "--stage", "refine").err
            assert f"answers that other specs had already: {asked} from runs/{left}\n" in said
            assert server.stats("/counts")["requests"] == asked
            assert Store(at(tmp_path, name)).count("generations") == asked
            shutil.rmtree(Path("runs", left))


def test_a_preview_takes_them_too(tmp_path):
    with working_in(tmp_path) as path:
        assert call("run", "spec.yaml", "--stage", "refine").code == 0
        path.write_text(path.read_text().replace("name: small", "name: other"))
        assert call("preview", "spec.yaml", "-n", "3", "--json").json["asked"] == 0


def test_only_an_answer_that_serves_is_taken(tmp_path):
    keep(Store(at(tmp_path, "a")), [generation("cut", 4, "length", 4), generation("whole")])
    keep(Store(at(tmp_path, "b")), [generation("cut", 50)])
    keep(Store(at(tmp_path, "b")), [likelihood("scored")], "likelihoods")
    beside = Beside(at(tmp_path, "new"))
    asked = [("whole", 100), ("cut", 60), ("cut", 4), ("never", 60)]
    found = answers(beside, "generations", asked)
    assert [row and (row["text"], row["max_tokens"]) for row in found] == [("whole", 8), ("cut", 50), ("cut", 4), None]
    (scored,) = answers(beside, "likelihoods", [("scored", 0)])
    assert scored["logprobs"] == [-1.0, -0.5]
    assert beside.taken == {"runs/a": 2, "runs/b": 2}


def test_vectors_are_taken(tmp_path):
    vectors = np.eye(2, dtype=np.float32)
    Store(at(tmp_path, "a")).add_embeddings("one", [digest("x"), digest("y")], vectors)
    beside = Beside(at(tmp_path, "new"))
    assert beside.embeddings("other", [digest("x")]) == {}
    found = beside.embeddings("one", [digest("y"), digest("z")])
    assert list(found) == [digest("y")] and (found[digest("y")] == vectors[1]).all()


@pytest.mark.slow
def test_stores_that_cannot_be_read_are_passed_over(tmp_path, monkeypatch):
    monkeypatch.setattr("refinery.store.database.READ_PATIENCE", 60)
    for name in ("held", "newer", "older", "well"):
        keep(Store(at(tmp_path, name)), [generation(name)])
    with Store(at(tmp_path, "newer")).together() as connection:
        connection.execute("INSERT INTO migrations VALUES ('of_tomorrow', now()::TIMESTAMP)")
    with Store(at(tmp_path, "older")).together() as connection:
        connection.execute("DELETE FROM migrations WHERE name = 'passed'")
    before = at(tmp_path, "older").read_bytes()
    at(tmp_path, "junk").parent.mkdir()
    at(tmp_path, "junk").write_text("no database")
    with started(HOLDER, at(tmp_path, "held"), 3600) as holder:
        beside = Beside(at(tmp_path, "new"))
        names = ("held", "newer", "older", "well")
        found = answers(beside, "generations", [(name, 8) for name in names])
        assert holder.poll() is None, "a glance, not a wait until the store is free"
        holder.kill()
    assert [row and row["text"] for row in found] == [None, None, "older", "well"]
    assert at(tmp_path, "older").read_bytes() == before


@pytest.mark.parametrize("own", ["store.duckdb", "runs/refinery.duckdb", "runs/a/other.duckdb"])
def test_a_store_elsewhere_has_none_beside_it(tmp_path, own):
    Store(at(tmp_path, "a"))
    assert Beside(tmp_path / own).paths == []
