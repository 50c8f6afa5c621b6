"""`--set`: every verb that reads a spec takes it, and sees what the run saw."""

from unittest import mock

import pytest

from refinery.cli import COMMANDS, command
from refinery.spec.load import load_spec
from tests.cli_tools import call, project
from tests.models.server import serve

SPEC = """
name: small
source: {{path: rows.jsonl, split: {{train: 1.0, validation: 0, test: 0}}}}
graph: {{short: {{op: length_filter, from: source, max: 500}}}}
"""
ELSEWHERE = ("--set", "store=elsewhere/s.duckdb")
VERBS = {
    "status": (),
    "show": (),
    "runs": (),
    "diff": (),
    "plan": (),
    "doctor": (),
    "export": ("short", "--to", "out.jsonl"),
    "diagnose": ("--sweep", "max"),
    "label": ("short", "--to", "page.html"),
}


@pytest.fixture(scope="module")
def ran(tmp_path_factory):
    folder = tmp_path_factory.mktemp("set")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        project(folder, "", spec=SPEC)
        assert call("run", "spec.yaml", "--stage", "refine", *ELSEWHERE).code == 0
    return folder


def test_every_verb_that_reads_a_spec_has_it():
    without = {name for name in COMMANDS if not any("--set" in p.opts for p in command(name).params)}
    assert without == {"schema", "mcp", "selftest", "chat"}


@pytest.mark.parametrize("verb", VERBS)
def test_it_finds_the_store_of_the_run(ran, monkeypatch, verb):
    monkeypatch.chdir(ran)
    missing = call(verb, "spec.yaml", *VERBS[verb])
    there = call(verb, "spec.yaml", *VERBS[verb], *ELSEWHERE)
    absent = "refinery.duckdb: no such" in missing.err or "no store" in missing.err
    assert absent or verb in ("plan", "doctor"), missing.err
    nothing = ("no threshold", "there is nothing to prefer")  # the store was read: it holds no such thing
    assert there.code == 0 or any(words in there.err for words in nothing), there.err


@pytest.mark.slow
def test_what_is_advised_has_it_too(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        project(tmp_path, server.url, rows=3)
        given = ("--set", "name=cs", "--set", "graph.agrees.fallback=drop", "--set", "report.sections=[funnel]")
        quoted = "spec.yaml --set name=cs --set graph.agrees.fallback=drop --set 'report.sections=[funnel]'"
        command = load_spec("spec.yaml", given[1:2]).command("run", "--stage", "refine")
        assert command == "refinery run spec.yaml --stage refine --set name=cs"
        with mock.patch("refinery.pipeline.context.RunContext.run_graph", side_effect=KeyboardInterrupt):
            done = call("run", "spec.yaml", *given)
        assert done.code == 130 and f"`refinery run {quoted}` goes on" in done.err, done.err
        assert f"`refinery run {quoted}`" in " ".join(call("status", "spec.yaml", *given).out.split())
        assert f"`refinery run {quoted}`" in " ".join(call("preview", "spec.yaml", "-n", "1", *given).out.split())


def test_a_store_has_no_keys_to_override(ran, monkeypatch):
    monkeypatch.chdir(ran)
    for verb, rest in VERBS.items():
        if verb not in ("diff", "plan", "doctor"):
            done = call(verb, "elsewhere/s.duckdb", *rest, *ELSEWHERE)
            assert done.code == 2 and "--set overrides a key of a spec, and elsewhere/s.duckdb is a store" in done.err


def test_diff_overrides_the_new_spec(ran, monkeypatch):
    monkeypatch.chdir(ran)
    done = call("diff", "spec.yaml", *ELSEWHERE, "--set", "graph.short.max=400", "--json").json
    assert ("graph.short.max", 500, 400) in [(each["key"], each["old"], each["new"]) for each in done["changes"]]
    done = call("diff", "spec.yaml", "spec.yaml", "--set", "graph.short.max=400", "--json").json
    assert [(each["key"], each["new"]) for each in done["changes"]] == [("graph.short.max", 400)]
