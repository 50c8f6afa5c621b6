"""Edits of the refined file and the questions file become decisions, and `refinery run` renews both."""

import csv
from pathlib import Path

import pytest

import refinery
from refinery.errors import UserError
from refinery.files.outputs import refuse_unwritable, write_output
from refinery.recipe.spec_file import name_after
from refinery.records import digest
from refinery.store import history
from reports.versions import StepVersion, compare_rows
from tests.cli_tools import call
from tests.documents.writer import write_reply
from tests.models.server import saying
from tests.review.ferry import (
    DECISIONS,
    PORTS,
    REFINED,
    RULES_ALONE,
    SPEC,
    decide,
    make_rows,
    original,
    read_answers,
    read_rows,
    refine,
    viewing,
    write_rows,
)
from tests.review.test_decisions import DELIVERED, TYPED


def list_kept():
    return [path.name for path in Path().glob("*.kept-*")]


@pytest.mark.parametrize("with_ids", [True, False])
def test_an_edited_answer_an_edited_question_and_a_deleted_row_outlive_the_file(url, with_ids):
    write_rows(make_rows(with_ids=with_ids))
    refine(url)
    rows = read_rows()
    rows[0]["answer"], rows[2]["question"] = TYPED, "When does the boat to Corsund go?"
    rows[4] |= {"question": rows[4]["question"].replace("?", " today?"), "answer": rows[4]["answer"] + " Hurry."}
    del rows[3]
    write_rows(rows, REFINED)
    assert "3 edited and 1 deleted rows" in refine(url).err
    assert read_rows() == rows and not list_kept()
    REFINED.unlink()
    refine(url)
    assert read_rows() == rows and len(read_rows(DECISIONS)) == 4


def test_a_sorted_file_is_no_edit_and_an_added_row_is_kept_apart(url):
    refine(url)
    write_rows([*read_rows()[::-1], {"id": "new", "question": "Is there a bar?", "answer": "Yes."}], REFINED)
    assert "1 rows of rows_refined.jsonl are new" in refine(url).err
    assert not DECISIONS.exists() and list_kept() == ["rows_refined.kept-1.jsonl"]


def test_an_excerpt_drops_nothing(url):
    refine(url)
    write_rows([read_rows()[0] | {"answer": TYPED}], REFINED)
    assert "lacks most of its rows" in refine(url).err and read_answers() == DELIVERED | {"Arvik": TYPED}


def test_a_row_that_an_edit_has_broken_stops_the_command_and_the_file_stays(url):
    refine(url)
    broken = REFINED.read_text().replace('Dalby leaves."', 'Dalby "leaves."')
    REFINED.write_text(broken)
    done = call("run", SPEC, *RULES_ALONE)
    assert done.code == 2 and "rows_refined.jsonl:4" in done.err and REFINED.read_text() == broken


def test_a_table_that_a_spreadsheet_saved_again_gives_only_the_edit(url):
    def save(path, rows, **how):
        with Path(path).open("w", newline="", encoding="utf-8-sig") as file:
            csv.writer(file, **how).writerows([list(rows[0]), *(row.values() for row in rows)])

    save("rows.csv", make_rows())
    refine(url, rows="rows.csv")
    rows = [row | {"answer": DELIVERED[port]} for port, row in zip(PORTS, make_rows(), strict=True)]
    save("rows_refined.csv", [rows[0] | {"answer": TYPED}, *rows[1:]], delimiter=";", quoting=csv.QUOTE_ALL)
    refine(url, rows="rows.csv")
    assert [(each["id"], each["text"]) for each in read_rows(DECISIONS)] == [("arvik", TYPED)]
    assert TYPED in Path("rows_refined.csv").read_text()


def test_an_edit_that_is_taken_up_and_then_undone_stays_undone(url):
    refine(url)
    write_rows([read_rows()[0] | {"answer": TYPED}, *read_rows()[1:]], REFINED)
    refine(url)
    with viewing() as client:
        row = client.find("Arvik", kind="decided")
        client.request("undo", {"id": row["id"], "seen": row["decision"]["seen"]})
    refine(url)
    assert read_answers() == DELIVERED


@pytest.mark.parametrize("step", ["faithful", "reviewed"])
def test_an_export_has_the_edits_that_no_run_has_taken_up(url, step):
    refine(url)
    write_rows([read_rows()[0] | {"answer": TYPED}, *read_rows()[2:]], REFINED)
    done = call("export", SPEC, step, "--to", "out.jsonl", *RULES_ALONE)
    assert "1 edited and 1 deleted rows" in done.err
    exported = [row["completion"][0]["content"] for row in read_rows("out.jsonl")]
    assert exported == [TYPED, *list(DELIVERED.values())[2:]]


def test_a_copy_of_the_spec_leaves_the_edits_to_the_spec_that_wrote_the_file(url):
    refine(url)
    write_rows([read_rows()[0] | {"answer": TYPED}, *read_rows()[1:]], REFINED)
    Path("copy.yaml").write_text(Path(SPEC).read_text())
    call("run", "copy.yaml", *RULES_ALONE, "--set", "store=runs/rows_refine/refinery.duckdb")
    refine(url)
    assert read_answers()["Arvik"] == TYPED and not Path("copy.decisions.jsonl").exists()


def test_an_edit_of_a_held_out_row_is_named_and_its_file_is_kept(url):
    write_rows([row | {"split": "test" if row["id"] == "holm" else "train"} for row in make_rows()])
    refine(url)
    write_rows([*read_rows()[:-1], read_rows()[-1] | {"answer": TYPED}], REFINED)
    assert "1 changed rows of rows_refined.jsonl are held out" in refine(url).err
    assert read_answers(*list_kept())["Holm"] == TYPED


def test_a_file_that_is_no_longer_renewed_is_named_once(url):
    refine(url)
    first, second = (refine(url, "--to", "there.jsonl") for _ in range(2))
    assert "rows_refined.jsonl is no longer renewed" in first.out + first.err
    assert "no longer renewed" not in second.out + second.err


def test_a_comparison_shows_an_edited_row_beside_its_old_reference(url):
    refine(url)
    before = _read_version("faithful")
    write_rows([read_rows()[0] | {"answer": TYPED}, *read_rows()[1:]], REFINED)
    refine(url)
    (row,) = compare_rows(before, _read_version("reviewed"), 3).shown
    assert (row.reference, row.new.what, row.new.response) == (original("Arvik"), "edited in review", TYPED)


def _read_version(name):
    store = refinery.open_store(SPEC)
    return StepVersion("", store, history.latest(store), name)


def test_training_on_the_source_says_that_the_decisions_on_its_refinement_do_not_reach_it(url):
    refine(url)
    decide({"id": "holm", "decision": "drop"})
    said = "the decisions in rows_refine.decisions.jsonl do not reach this run"
    assert said in call("init", "rows.jsonl", "--model", "./absent").err
    Path("rows.decisions.jsonl").write_bytes(DECISIONS.read_bytes())
    assert said not in call("init", "rows.jsonl", "--model", "./absent").err


def test_run_renews_the_file_where_refine_put_it_and_a_copy_of_the_spec_does_not(url):
    refine(url, "--to", "there.jsonl")
    silent = [*RULES_ALONE, "--set", "graph.rewritten.prompt=Say nothing about {{ answer[:3] }}", "--stage", "refine"]
    Path("copy.yaml").write_text(Path(SPEC).read_text())
    assert "is not renewed" in call("run", "copy.yaml", *silent).err and read_answers("there.jsonl") == DELIVERED
    assert "wrote there.jsonl: 0 of 8" in call("run", SPEC, *silent).err
    assert read_answers("there.jsonl") == {port: original(port) for port in PORTS} and not REFINED.exists()
    refinery.run(refinery.load_spec(SPEC, RULES_ALONE[1::2]), ["refine"])
    assert read_answers("there.jsonl") == DELIVERED


@pytest.mark.slow
def test_a_pair_from_documents_is_decided_with_its_wordings():
    facts = ["The alder hut has beds for 2.", "The shop opens at 8.", "The bread is baked by Ilse.", "The key costs 5."]
    Path("camp.md").write_text("# Camp\n\n" + "\n\n".join(facts))
    rules = [word for step in ("faithful", "faithful_again") for word in ("--set", f"graph.{step}.cross_encoder=null")]

    def spoil(pairs, _):
        return [pair | {"answer": pair["answer"].replace("5", "6")} for pair in pairs]

    with saying(lambda prompt: write_reply(prompt, spoil)) as url:
        assert call("refine", "camp.md", "--model", "m", "--model-url", url, *rules).code == 0
        rows = read_rows("camp_questions.jsonl")
        assert [row["answer"] for row in rows].count(facts[1]) == 2, "the pair and its one usable wording"
        wording = next(row for row in rows if row["answer"] == facts[1] and row["question"].startswith("Please"))
        write_rows([row | {"answer": TYPED} if row is wording else row for row in rows], "camp_questions.jsonl")
        with viewing("camp_questions.yaml") as client:
            client.decide("ends the statement The alder", "drop")
            client.decide("The key costs", "edit", facts[3])
        assert call("run", "camp_questions.yaml", "--stage", "refine", *rules).code == 0
    assert sorted(row["answer"] for row in read_rows("camp_questions.jsonl")) == sorted(
        [TYPED, facts[2]] * 2 + facts[3:]
    )


# ---- names and places


@pytest.mark.parametrize(
    ("file", "name"),
    [("问答.jsonl", "问答"), ("U\u0308bersicht März.csv", "Übersicht_März"), ("प्रश्न.json", "प्रश्न"), ("$!.csv", "rows")],
)
def test_a_name_keeps_its_letters(file, name):
    Path(file).touch()
    assert name_after(file) == name


def test_namesakes_in_two_folders_get_a_file_each(url):
    for folder, rows in (("a", make_rows()[:3]), ("b", make_rows()[3:])):
        Path(folder).mkdir()
        write_rows(rows, f"{folder}/问答.jsonl")
    for folder in "abab":
        refine(url, rows=f"{folder}/问答.jsonl")
    assert (
        list(read_answers("问答_refined.jsonl")) == PORTS[:3]
        and list(read_answers("b_问答_refined.jsonl")) == PORTS[3:]
    )


def test_an_instruction_with_an_emoji_and_a_line_break_reaches_the_spec_as_typed(url):
    purpose = "Be warm 👩\u200d🍳\nand\u00a0short \U000e0041"
    refine(url, "--purpose", purpose, "--set", "graph.faithful.unchecked=pass", "--dry-run")
    assert purpose in refinery.load_spec(SPEC).graph["faithful"].params.instruction


def test_a_place_that_cannot_be_written_is_refused_before_the_work():
    Path("file").touch()
    with pytest.raises(UserError, match=r"file/new/out\.jsonl: cannot be written .*; go elsewhere"):
        refuse_unwritable(Path("file/new/out.jsonl"), "go elsewhere")


def test_the_folder_that_a_kill_has_left_is_removed():
    left = Path(f".writing-{digest('out.txt', 8)}-abc")
    left.mkdir()
    (left / "out.txt").touch()
    write_output(Path("out.txt"), "new")
    assert sorted(path.name for path in Path().iterdir()) == [".refinery", "out.txt"]
