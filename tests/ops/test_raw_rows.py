"""Filters, queries and exports on rows that no step has rewritten, through the command line."""

import json
from pathlib import Path

import pytest
import yaml

from refinery.ops import sql
from refinery.spec import load_spec
from refinery.spec.spec import step_notes
from tests.cli_tools import call
from tests.ops.tables import Rows, apply, example

PHONE = "0171-5550123"
MASK = "regexp_replace({0}, '\\d{{4}}-\\d+', '[phone]', 'g') AS {0}"


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_spec(rows, *steps, source=None, **export):
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    graph, last = {}, "source"
    for number, step in enumerate([*steps, {"op": "export", "to": "out.jsonl", **export}]):
        graph[f"s{number}"], last = {**step, "from": last}, f"s{number}"
    spec = {"source": {"path": "rows.jsonl", "split": {"train": 1.0}, **(source or {})}, "graph": graph}
    Path("spec.yaml").write_text(yaml.safe_dump(spec, sort_keys=False, width=1000))
    return Path("spec.yaml")


def refine(*arguments, **options):
    done = call("run", str(write_spec(*arguments, **options)), "--stage", "refine")
    assert done.code == 0, done.err
    return [json.loads(line) for line in Path("out.jsonl").read_text().splitlines()]


def test_filters_drop_raw_rows():
    answers = ["Oak.", "Click here to win.", "Sorry, I cannot answer.", "Well " * 30]
    rows = [{"question": f"Which wood, {number}?", "answer": text} for number, text in enumerate(answers)]
    steps = {"op": "length_filter", "max": 10}, {"op": "lexical_filter", "banned": ["click here"], "refusals": True}
    assert [row["completion"][0]["content"] for row in refine(rows, *steps)] == ["Oak."]


def test_written_keys_and_filters_on_rewrites_keep_their_meaning():
    steps = [
        {"op": "lexical_filter", "banned": ["x"], "fallback": "answer", "unless_given": True},
        {"op": "length_filter", "max_ratio": 2},
        {"op": "judge", "min_score": 3},
        {"op": "rewrite"},
        {"op": "judge", "min_score": 3},
    ]
    spec = load_spec(write_spec([{"question": "q", "answer": "a"}], *steps))
    fallbacks = [spec.graph[f"s{number}"].params.fallback for number in (0, 1, 2, 4)]
    assert fallbacks == ["answer", "answer", "drop", "answer"]
    assert ["{{ answer }}" in spec.graph[name].params.prompt for name in ("s2", "s4")] == [False, True]
    first, second = step_notes(spec, "s0")
    assert "`fallback: drop`" in first and "`unless_given`" in second
    assert "compared with itself" in step_notes(spec, "s1")[0]


CHAT = [["My number is 0171-5550123.", "Noted."], ["Call me back.", f"We will call {PHONE} at noon."]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("row", "column"),
    [
        ({"question": f"Is {PHONE} right?", "answer": f"Yes, {PHONE}.", "note": {"phone": PHONE}}, "answer"),
        ({"question": "Who called?", "answer": PHONE}, "response"),
        ({"instruction": "Tidy this.", "input": f"tel {PHONE}", "output": "Done."}, "input"),
        ({"instruction": "Who called?", "output": f"It was {PHONE}."}, "output"),
        ({"messages": CHAT}, "response"),
        ({"messages": CHAT}, "prompt"),
    ],
)
def test_masked_text_is_nowhere_in_the_export(row, column):
    query = f"SELECT * REPLACE ({MASK.format(column)}) FROM source"
    (exported,) = refine(
        [row], {"op": "length_filter", "max": 99}, {"op": "sql", "query": query.replace("source", "s0")}
    )
    assert PHONE not in json.dumps(exported) and "[phone]" in json.dumps(exported["messages"])


@pytest.mark.slow
def test_removed_text_and_columns_are_withheld_from_rows_and_card():
    row = {"question": "Who?", "answer": "The clerk. Ilse Varga", "signed": "Ilse Varga", "login": "iv", "page": 4}
    query = "SELECT * EXCLUDE (login) REPLACE (replace(answer, ' Ilse Varga', '') AS answer) FROM source"
    (exported,) = refine([row], {"op": "sql", "query": query})
    assert exported["completion"][0]["content"] == exported["refinery_answer"] == "The clerk."
    withheld = ["answer", "login", "signed"]
    assert json.loads(exported["refinery_columns"]) == {"question": "Who?", "page": 4, "refinery_withheld": withheld}
    assert call("export", "spec.yaml", "s0", "--to", "folder").code == 0
    card = Path("folder/README.md").read_text()
    assert "EXCLUDE (login)" in card and "Varga" not in card


def test_what_a_source_template_masks_is_not_exported():
    source = {"answer": "{{ answer | replace('Varga', 'N.') }}"}
    (exported,) = refine([{"question": "Who?", "answer": "Ilse Varga"}], source=source)
    assert exported["refinery_answer"] == "Ilse N." and "Varga" not in json.dumps(exported)


def test_a_response_from_another_column_leaves_the_reference():
    row = example("a", answer="It is oak wood.", meta={"better": "It is oak."})
    (outcome,) = apply(sql, Rows("raw", [row]), query="SELECT id, better AS response FROM raw")
    assert (outcome.example.answer, outcome.example.response) == ("It is oak wood.", "It is oak.")
    assert outcome.example.meta == row.meta


def test_a_reference_from_another_column_leaves_the_response_and_says_so():
    row = example("a", answer="Six times seven is 42", meta={"key": "42"})
    (outcome,) = apply(sql, Rows("raw", [row]), query="SELECT id, key AS answer FROM raw")
    assert (outcome.example.answer, outcome.example.response) == ("42", row.response)
    assert outcome.reason == "response_unchanged"


def test_text_that_is_removed_in_one_place_only_is_counted():
    row = example("a", f"Ring {PHONE} now", f"Ringing {PHONE}.")
    (outcome,) = apply(
        sql, Rows("raw", [row]), query=f"SELECT id, replace(question, '{PHONE}', '') AS question FROM raw"
    )
    assert (outcome.reason, outcome.detail) == ("removed_text_remains", "it is still in answer, response")


@pytest.mark.slow
def test_an_export_of_chosen_columns():
    rows = [{"question": "Which wood?", "answer": "Oak."}]
    messages = [{"role": "user", "content": "Which wood?"}, {"role": "assistant", "content": "Oak."}]

    def status():
        return call("plan", "spec.yaml", "--json").json["steps"][-1]["status"]

    assert len(refine(rows)[0]) > 3
    assert refine(rows, columns=["messages"]) == [{"messages": messages}] and status() == "stands"
    assert call("export", "spec.yaml", "source", "--to", "out.jsonl", "--columns", "prompt,completion").code == 0
    assert json.loads(Path("out.jsonl").read_text()) == {"prompt": messages[:1], "completion": messages[1:]}
    assert status() == "runs" and len(refine(rows)[0]) > 3
    wrong = call("export", "spec.yaml", "source", "--to", "out.jsonl", "--columns", "message")
    assert wrong.code == 2 and 'did you mean "messages"' in wrong.err
