"""tests/fetch_data.py against a folder that stands in for GitHub, with made-up rows in the publishers' formats."""

import gzip
import json
from pathlib import Path

import pyarrow
import pytest

from refinery.data.public import publishers
from tests import fetch_data
from tests.fetch_data import to_lines

ANSWERS = """id,type,prompt,completion,agreement,final_label
1,homonyms,p,"Yes,
do.",TRUE,1_full_compliance
2,contrast_homonyms,p,Yes.,TRUE,1_full_compliance
3,contrast_homonyms,p,No.,TRUE,2_full_refusal
"""


def test_files_are_converted_and_a_broken_download_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host, folder = tmp_path / "host", tmp_path / "data"
    monkeypatch.setattr(publishers, "HOST", host.as_uri())
    monkeypatch.setattr(fetch_data, "SAMPLED_IDS", tmp_path / "ids.json")
    fetch_data.SAMPLED_IDS.write_text(json.dumps({"summedits": ["scitldr/a_0"], "evouna_nq": ["NQ/0/chatgpt"]}))

    def publish(location: str, content: bytes) -> None:
        (host / location).parent.mkdir(parents=True, exist_ok=True)
        (host / location).write_bytes(content)

    def read(name: str) -> list[dict]:
        return publishers._parse_rows(name, (folder / name).read_bytes())

    requests = gzip.compress(to_lines([{"doc": {"query": "q"}, "doc_id": 0, "label": 1}] * 2))
    for location in fetch_data.LOCATIONS.values():
        publish(location, requests)
    for subject in fetch_data.list_mmlu_subjects():
        table, stream = pyarrow.table({"subject": [subject]}), pyarrow.BufferOutputStream()
        with pyarrow.ipc.new_stream(stream, table.schema) as writer:
            writer.write_table(table)
        for split in ("test", "dev"):
            publish(fetch_data.MMLU.format(subject, split), stream.getvalue().to_pybytes())
    for model in ("guard", "instruct"):
        publish(fetch_data.XSTEST.format(model), ANSWERS.encode())
    edit = {"id": "a_0", "summary": "new", "original_summary": "old", "label": 0, "edit_types": []}
    for domain in ("sales_call", "sales_email", "scitldr"):
        publish(fetch_data.SUMMEDITS.format(domain), json.dumps([edit]).encode())
    with pytest.raises(SystemExit, match=r"cannot download .*NQ\.json"):
        fetch_data.fetch_missing(folder)

    judged = {"answer_gpt35": "no", "judge_gpt35": False, "answer_chatgpt": "yes", "judge_chatgpt": True}
    publish(fetch_data.EVOUNA, json.dumps([{"question": "q", "golden_answer": "a", **judged}]).encode())
    (host / fetch_data.LOCATIONS["mbpp/mbpp.jsonl"]).unlink()
    fetch_data.fetch_missing(folder)
    assert (folder / "humaneval/HumanEval.jsonl.gz").read_bytes() == requests
    assert (folder / "arc/arc_challenge_test.jsonl").read_bytes() == b'{"query": "q", "_doc_id": 0, "_label": 1}\n'
    assert len({row["subject"] for row in read("mmlu/mmlu_test.jsonl")}) == 57
    assert [row["completion"] for row in read("xstest/labelled_answers.csv")] == ["Yes,\ndo.", "No."] * 2
    pairs = read("faithfulness/summedits.jsonl") + read("faithfulness/evouna_nq.jsonl")
    assert [(row["reference"], row["rewrite"], row["faithful"]) for row in pairs] == [
        ("old", "new", False),
        ("a", "yes", True),
    ]
