"""Two servers with one model name are two models, unless they are known or declared to be one."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from refinery.store.store import Store
from tests.cli_tools import call
from tests.models.server import saying

pytestmark = pytest.mark.slow

SPEC = """
models: {{self: {{backend: openai, model: tuned, base_url: "{url}"}}}}
source: {{path: rows.jsonl, split: {{train: 1.0}}}}
graph: {{answered: {{op: generate, from: source}}}}
"""
AS_OF_OLD = ("--set", "models.self.provider=any")
"""Stores replies under the name alone, as 0.4.0 did."""


@pytest.fixture(autouse=True)
def rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    lines = (json.dumps({"question": f"What is {n} + 100?", "answer": str(n + 100)}) for n in range(3))
    Path("rows.jsonl").write_text("\n".join(lines))


@contextmanager
def counting() -> Iterator[tuple[str, list[str]]]:
    asked: list[str] = []
    with saying(lambda question: asked.append(question) or "Many.") as url:
        yield url, asked


def refine(url: str, *options: str, name: str = "first", command: str = "run") -> str:
    Path(f"{name}.yaml").write_text(SPEC.format(url=url))
    done = call(command, f"{name}.yaml", *options)
    assert done.code == 0, done.err
    return " ".join((done.out + done.err).split())


@pytest.mark.parametrize("name", ["first", "second"])
def test_a_second_server_is_asked(name: str) -> None:
    with counting() as (first, _), counting() as (second, asked):
        refine(first)
        refine(second, name=name)
    assert len(asked) == 3


def test_the_cure_that_is_shown_keeps_a_moved_servers_replies(caplog: pytest.LogCaptureFixture) -> None:
    with counting() as (old, _), counting() as (new, asked), counting() as (other, _):
        refine(old)
        refine(new, "--set", f"models.self.provider={old}")
        refine(other)
    assert not asked and f"`provider: {old}`" in caplog.text


@pytest.mark.parametrize("name", ["first", "second"])
def test_replies_under_the_name_alone_are_reused_for_the_server_that_gave_them(name: str) -> None:
    with counting() as (url, asked), counting() as (other, asked_other):
        refine(url, *AS_OF_OLD)
        assert "total none 3" in refine(url, name=name, command="plan")
        refine(url, name=name)
        refine(other, name=name)
    assert (len(asked), len(asked_other)) == (3, 3)


def test_an_address_that_was_overridden_is_the_one_that_answered() -> None:
    with counting() as (written, asked), counting() as (given, _):
        refine(written, *AS_OF_OLD, "--set", f"models.self.base_url={given}")
        refine(written)
    assert len(asked) == 3


def test_replies_that_another_spec_took_from_a_namesake_are_not_reused() -> None:
    with counting() as (first, _), counting() as (second, asked):
        refine(first, *AS_OF_OLD)
        refine(second, *AS_OF_OLD, name="second")
        assert not asked
        refine(second, name="second")
    assert len(asked) == 3


def test_replies_from_an_unknown_address_are_reused_once_declared(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with counting() as (url, asked):
        monkeypatch.setenv("WRITER", url)
        refine("${WRITER}", *AS_OF_OLD)
        refine(url, *AS_OF_OLD, name="second")
        assert len(asked) == 3
        refine("${WRITER}")
    assert len(asked) == 6 and "`provider: any`" in caplog.text


def test_a_reply_of_gpt_oss_without_its_markers_is_asked_again() -> None:
    with counting() as (url, asked):
        refine(url)
        Store(Path("runs/first/refinery.duckdb")).execute("UPDATE generations SET text = 'analysisHm.assistantfinal7'")
        refine(url, name="second")
    assert len(asked) == 6


SCORED = """
model: lab
models:
  before: {{backend: openai, model: base, base_url: "{}"}}
  after: {{backend: openai, model: tuned, base_url: "{}", retries: 0}}
checkpoints: {{tuned: [models.after]}}
evaluate: {{backend: before, domain: [sums], own: {{sums: {{path: rows.jsonl, check: number}}}}}}
"""


def test_a_served_checkpoint_is_scored_anew_unless_it_was_interrupted() -> None:
    answers = {f"What is {n} + 100?": str(n + 100) for n in range(2)}  # the third request fails
    asked = []

    def score() -> float:
        assert call("run", "spec.yaml").code == 0
        store = Store(Path("runs/spec/refinery.duckdb"), read_only=True)
        (tuned,) = (row["fingerprint"] for row in store.checkpoints() if row["role"] == "final")
        return store.scores(tuned, "sums")[0].value

    with counting() as (base, _), saying(lambda question: asked.append(question) or answers.get(question)) as tuned:
        Path("spec.yaml").write_text(SCORED.format(base, tuned))
        assert call("run", "spec.yaml").code == 2
        answers["What is 2 + 100?"] = "102"
        assert score() == 1 and len(asked) == 4
        answers = dict.fromkeys(answers, "0")
        assert score() == 0
