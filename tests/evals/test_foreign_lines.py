"""Other tools' JSON lines are read as a source's are."""

import pytest

from evals.foreign.log import rows_of
from refinery.errors import UserError


def test_blank_lines_and_the_marks_of_joined_files_are_skipped(tmp_path):
    (path := tmp_path / "samples.jsonl").write_text('\n{"doc_id": 0}\r\n \t\r\n\ufeff{"doc_id": 1}\n\n', "utf-8")
    assert list(rows_of(path)) == [{"doc_id": 0}, {"doc_id": 1}]


@pytest.mark.parametrize(
    ("line", "words"),
    [("7", "a row is an object"), ('{"a": ', "no JSON"), ('{"a": ' * 99_999, "nested too deeply")],
    ids=["number", "cut", "deep"],
)
def test_a_bad_line_is_named(tmp_path, line, words):
    (path := tmp_path / "samples.jsonl").write_text(f"{{}}\n\n{line}\n")
    with pytest.raises(UserError, match=f"samples.jsonl:3: {words}"):
        list(rows_of(path))
