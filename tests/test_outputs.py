"""No command destroys a file that it did not write, or that was edited since."""

import json
from pathlib import Path

import pytest

from refinery.errors import UserError
from refinery.files.outputs import refuse_foreign, remove_output, replacing, write_output
from tests.cli_tools import call
from tests.models.server import serve

SPEC = """
source: {path: rows.jsonl, split: {train: 1.0}}
graph:
  some: {op: sql, from: source, query: SELECT * FROM source LIMIT 2}
"""
FILE = Path("out.tar.gz")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def ran() -> None:
    rows = [{"question": f"What is rule {n}?", "answer": f"Rule {n} asks you to close the door."} for n in range(3)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    Path("s.yaml").write_text(SPEC)
    assert call("run", "s.yaml", "--stage", "refine").code == 0


def read_all(pattern: str = "out*") -> dict[str, str]:
    return {str(path): path.read_text() for path in Path().glob(pattern)}


def test_an_unchanged_output_is_replaced_and_stays_as_private() -> None:
    write_output(FILE, "first")
    FILE.chmod(0o600)
    write_output(FILE, "second")
    assert read_all() == {"out.tar.gz": "second"} and FILE.stat().st_mode & 0o777 == 0o600


def test_each_edit_is_kept_under_a_name_of_its_own() -> None:
    for edit in ("mine", "mine again"):
        write_output(FILE, "made")
        FILE.write_text(edit)
    write_output(FILE, "made")
    assert read_all() == {"out.tar.gz": "made", "out.kept-1.tar.gz": "mine", "out.kept-2.tar.gz": "mine again"}


@pytest.mark.parametrize(("there", "force"), [("made", False), ("", False), ("mine", True)])
def test_nothing_is_kept_if_nothing_is_lost_or_with_force(there: str, force: bool) -> None:
    FILE.write_text(there)
    write_output(FILE, "made", force=force)
    assert read_all() == {"out.tar.gz": "made"}


def test_a_failed_write_leaves_the_file() -> None:
    write_output(FILE, "first")
    with pytest.raises(ZeroDivisionError), replacing(FILE) as new:
        new.write_text(f"half of {1 / 0}")
    assert read_all() == {"out.tar.gz": "first"}


def test_only_an_unchanged_output_is_removed() -> None:
    write_output(FILE, "made")
    remove_output(FILE)
    assert read_all() == {}
    FILE.write_text("mine")
    remove_output(FILE)
    assert read_all() == {"out.kept-1.tar.gz": "mine"}


def test_a_foreign_file_is_refused_but_an_edited_output_is_not() -> None:
    FILE.write_text("mine")
    with pytest.raises(UserError, match=r"no record of writing it; the cure$"):
        refuse_foreign(FILE, "the cure")
    write_output(FILE, "made", force=True)
    FILE.write_text("edited")
    refuse_foreign(FILE, "the cure")


def test_export_refuses_a_foreign_file_without_force(ran: None) -> None:
    Path("out.jsonl").write_text("mine")
    export = ("export", "s.yaml", "some", "--to", "out.jsonl")
    done = call(*export)
    assert done.code == 2 and "--force" in done.err and read_all() == {"out.jsonl": "mine"}
    assert call(*export, "--force").code == call(*export).code == 0
    assert [text.count("\n") for text in read_all().values()] == [2]


def test_an_edited_card_of_a_dataset_is_kept_outside_its_folder(ran: None) -> None:
    export = ("export", "s.yaml", "some", "--to", "out")
    assert call(*export).code == 0
    card = Path("out/README.md").read_text()
    Path("out/README.md").write_text(f"{card}Mine.")
    assert call(*export).code == 0
    assert read_all("**/README*.md") == {"out/README.md": card, "README.kept-1.md": f"{card}Mine."}


def test_a_report_keeps_an_edited_one_and_refuses_a_foreign_one(ran: None) -> None:
    report = ("report", "s.yaml", "--format", "markdown", "--out")
    Path("report.md").write_text("mine")
    assert call(*report, ".").code == 2 and Path("report.md").read_text() == "mine"
    assert call(*report, "out").code == 0
    Path("out/report.md").write_text("edited")
    assert call(*report, "out").code == 0 and Path("out/report.kept-1.md").read_text() == "edited"


@pytest.mark.slow
def test_refine_keeps_corrections_and_refuses_a_foreign_file_before_it_asks(ran: None) -> None:
    with serve(answer="play") as server:
        refine = ("refine", "rows.jsonl", "--model", "writer", "--model-url", server.url, "--answers", "prose")
        Path("out.jsonl").write_text("mine")
        assert call(*refine, "--to", "out.jsonl").code == 2 and server.stats("/counts")["requests"] == 0
        assert call(*refine).code == 0
        refined = Path("rows_refined.jsonl").read_text()
        Path("rows_refined.jsonl").write_text("corrected")
        assert call(*refine).code == 2 and Path("rows_refined.jsonl").read_text() == "corrected"
        Path("rows_refined.jsonl").write_text(excerpt := refined.splitlines()[0])
        assert call(*refine).code == 0
    assert read_all("rows_refined*") == {"rows_refined.jsonl": refined, "rows_refined.kept-1.jsonl": excerpt}
