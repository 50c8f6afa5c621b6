"""One API key never goes to two hosts."""

from pathlib import Path

import pytest

from refinery.recipe.model_options import ModelOptions, assign_keys
from tests.cli_tools import SPEC, call, project
from tests.models.server import serve

SHARED, WRITER, JUDGE = "OPENAI_API_KEY", "REFINERY_WRITER_API_KEY", "REFINERY_JUDGE_API_KEY"
OPENAI, ONE, OTHER = "https://api.openai.com/v1", "https://one.example/v1", "https://other.example/v1"
HERE, ALSO_HERE = "http://127.0.0.1:8000/v1", "http://localhost:8001/v1"


@pytest.mark.parametrize(
    ("writer_url", "judge_url", "own", "expected"),
    [
        (ONE, None, [], [SHARED]),
        (None, ONE, [], [SHARED]),
        (ONE, ONE, [], [SHARED, SHARED]),
        (ONE, OTHER, [], [WRITER, JUDGE]),
        (ONE, OPENAI, [], [WRITER, SHARED]),
        (HERE, ONE, [], [WRITER, SHARED]),
        (ONE, HERE, [], [SHARED, JUDGE]),
        (HERE, ALSO_HERE, [], [SHARED, JUDGE]),
        (ONE, OTHER, [WRITER], [WRITER, SHARED]),
        (ONE, ONE, [WRITER], [WRITER, WRITER]),
        (ONE, ONE, [JUDGE], [SHARED, JUDGE]),
        (OPENAI, OTHER, [WRITER, JUDGE], [WRITER, JUDGE]),
    ],
)
def test_each_server_gets_a_variable(
    writer_url: str | None, judge_url: str | None, own: list[str], expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for variable in (WRITER, JUDGE):
        monkeypatch.setenv(variable, "set" if variable in own else "")
    roles = assign_keys(ModelOptions("small", writer_url), ModelOptions("big", judge_url), "writer")
    assert [role.key_variable for role in roles if role.url] == expected


def test_a_judge_that_is_the_writer_has_its_key() -> None:
    _, judge = assign_keys(ModelOptions("small", ONE), ModelOptions("small"), "model")
    assert judge.key_variable == SHARED


@pytest.mark.parametrize("command", ["run", "preview", "doctor"])
def test_a_spec_that_sends_the_shared_key_to_two_hosts_is_refused(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(SHARED, "a-key-of-one-provider")
    monkeypatch.setenv(JUDGE, "a-key-of-another")
    with serve(answer="play") as writer, serve(answer="play") as judge:
        project(tmp_path, writer.url, 2, SPEC.replace("retries: 0", 'api_key: "${{OPENAI_API_KEY}}"'))
        apart = ("--set", f"models.judge.base_url={judge.url}")
        done = call(command, "spec.yaml", *apart)
        assert done.code == 2 and "to different hosts" in done.err
        assert writer.stats("/counts")["requests"] == judge.stats("/counts")["requests"] == 0
        assert call("preview", "spec.yaml", *apart, "--set", f"models.judge.api_key=${{{JUDGE}}}").code == 0
