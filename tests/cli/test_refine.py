"""`refinery refine FILE` and `refinery diagnose BEFORE AFTER`, with a scripted writer."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
import yaml

from refinery.errors import UserError
from refinery.models.local.entailment import EntailmentModel
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.options import RowOptions
from refinery.recipe.refine.spec import write_refining_spec
from refinery.recipe.sections import JudgeOptions
from tests.cli_tools import call
from tests.families.tiny import make_family
from tests.models.server import saying

ROWS = [
    {"id": n, "question": f"When does the bus to stop {n} leave?", "answer": f"The bus leaves at {n} from the square."}
    for n in range(4, 10)
]


def write_lines(name: str, rows: list[dict]) -> None:
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def read_lines(name: str) -> list[dict]:
    return [json.loads(line) for line in Path(name).read_text().splitlines()]


def reword(prompt: str) -> str:
    """Right, except for a changed number (5), a changed direction (6) and a copy (7)."""
    if "reply YES" in prompt:
        return "I cannot judge."
    n = int(re.findall(r"stop (\d+)", prompt)[-1])
    if "Corrected draft" in prompt:
        return (
            f"From the square, the bus arrives at {n}." if n == 4 else f"It is at {n} that the bus leaves the square."
        )
    texts = {5: "From the square, the bus leaves at eleven.", 6: "From the square, the bus arrives at 6."}
    return (texts | {7: ROWS[3]["answer"]}).get(n, f"From the square, the bus leaves at {n}.")


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In a folder of its own, with a cross-encoder that knows leaving from arriving and eleven from five,
    and no sentence encoder."""

    def predict(self, pairs):
        differ = [any((word in a) != (word in b) for word in ("arrives", "eleven")) for a, b in pairs]
        return np.array([[0, 1] if each else [1, 0] for each in differ], dtype=float)

    def no_encoder(name):
        raise UserError("no encoder in this test")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(EntailmentModel, "__init__", lambda *arguments, **options: None)
    monkeypatch.setattr(EntailmentModel, "identity", "scripted")
    monkeypatch.setattr(EntailmentModel, "predict", predict)
    monkeypatch.setattr("refinery.models.encoder.resolve", no_encoder)
    monkeypatch.setattr("refinery.diagnostics.all_families", lambda: ["faithfulness", "length", "quality"])
    write_lines("bus.jsonl", ROWS)


@pytest.fixture
def writer() -> Iterator[list[str]]:
    with saying(reword) as url:
        yield ["--model", "writer", "--model-url", url]


def test_refine_writes_the_file_with_only_checked_answers(writer: list[str]) -> None:
    done = call("refine", "bus.jsonl", *writer)
    expected = [row | ({} if row["id"] in (5, 6, 7) else {"answer": reword(row["question"])}) for row in ROWS]
    assert done.code == 0 and read_lines("bus_refined.jsonl") == expected
    assert "3 of 6 rows refined" in done.out and "contradicted (new number: 11)" in done.out
    again = call("refine", "bus.jsonl", *writer, "--json")
    assert again.json["reasons"] == {"new_number": 1, "not_entailed": 1, "mere_copy": 1}
    assert [row["is_delivered"] for row in again.json["rows_to_read"]] == [True] * 3 + [False] * 2
    assert "rewritten: 6 rows" in again.err and again.err.count("up to date") == 4


@pytest.mark.slow
def test_a_spoilt_fusion_gives_way_to_the_checked_rewrite(writer: list[str]) -> None:
    assert call("refine", "bus.jsonl", *writer, "--fuse", "--to", "out/bus.jsonl").code == 0
    answers = [row["answer"] for row in read_lines("out/bus.jsonl")]
    assert answers[0] == "From the square, the bus leaves at 4." and answers[4].startswith("It is at 8")


@pytest.mark.slow
def test_refine_counts_the_rows_that_got_a_sentence_back(writer: list[str]) -> None:
    rest = "Tickets are sold on board. Every dog must be kept on a short lead."
    write_lines("bus.jsonl", [row | {"answer": f"{row['answer']} {rest}"} for row in ROWS[:2]])
    other = "They sell tickets on board. Keep every dog on a short lead."
    with saying(lambda prompt: f"{reword(prompt)} {other}") as url:
        assert "1 of 2 rows refined" in call("refine", "bus.jsonl", *writer[:3], url).out
        steps = ["graph.restored={op: restore_sentences, from: reworded}", "graph.faithful.from=restored"]
        done = call("refine", "bus.jsonl", *writer[:3], url, "--set", steps[0], "--set", steps[1])
    assert read_lines("bus_refined.jsonl")[1]["answer"] == f"{ROWS[1]['answer']} {other}"
    assert "2 of 2 rows refined" in done.out and "1 of the refined rows are reworded in part" in done.out + done.err


@pytest.mark.slow
def test_a_text_counts_as_checked_though_a_later_step_picked_it() -> None:
    """The filter's own response is the first sample, and the longer copy edit is delivered."""
    with saying(lambda prompt: reword(prompt).replace("From", "Right from" if "Edited:" in prompt else "From")) as url:
        keys = ["rewritten.copy_edit=true", "faithful.keep=all"]
        keys += ["picked={op: select, from: faithful, by: length, prefer: longest}"]
        overrides = [f"--set=graph.{key}" for key in keys]
        call("refine", "bus.jsonl", "--model", "writer", "--model-url", url, *overrides)
    assert read_lines("bus_refined.jsonl")[0]["answer"].startswith("Right from")
    (found,) = call("diagnose", "bus_refine.yaml", "--steps", "source", "picked", *overrides, "--json").json
    assert [(each["value"], each["n"]) for each in found["measures"] if each["name"] == "checked"] == [(1, 3)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reply", "paid_rows"), [("The bus leaves at {} from the square.", 16), ("From the square, it leaves at {}.", 20)]
)
def test_a_writer_that_only_copies_is_not_paid_for_every_row(monkeypatch, reply, paid_rows):
    monkeypatch.setattr("refinery.spec.trials.MAX_UNTRIED_ROWS", 19)
    rows = [{key: ROWS[0][key].replace("4", str(n)) for key in ("question", "answer")} for n in range(2, 22)]
    write_lines("bus.jsonl", rows)
    prompts = set()

    def answer(prompt):
        if "reply YES" in prompt:
            return "I cannot judge."
        prompts.add(prompt)
        return reply.format(re.findall(r"stop (\d+)", prompt)[-1])

    with saying(answer) as url:
        said = call("refine", "bus.jsonl", "--model", "writer", "--model-url", url, "--answers", "prose")
    assert len(prompts) == paid_rows and ("mere_copy 16" in said.err) == (paid_rows == 16), said.err


@pytest.mark.slow
def test_a_limit_is_said_and_the_unread_rows_stay(writer: list[str]) -> None:
    assert "only the first 1 rows" in call("refine", "bus.jsonl", *writer, "--set", "source.limit=1").err
    assert read_lines("bus_refined.jsonl")[1:] == ROWS[1:]
    assert "`limit`" not in call("refine", "bus.jsonl", *writer, "--set", "source.limit=6").err


@pytest.mark.parametrize(
    ("family", "is_large", "expected"),
    [
        (None, True, ("closer", 2, False, "reworded")),
        ("Llama", False, ("closer", 2, False, "reworded")),
        ("Llama", True, ("closer", 4, True, "restored")),
    ],
    ids=["served", "small", "large"],
)
def test_a_large_local_writer_gets_more_drafts_and_sentences_restored(writer, monkeypatch, family, is_large, expected):
    monkeypatch.setattr("refinery.recipe.refine.spec.LARGE_WRITER", 1 if is_large else 1e9)
    if family:
        make_family(family, Path("weights"))
    model = ModelOptions("./weights") if family else ModelOptions(writer[1], writer[3])
    graph = write_refining_spec("bus.jsonl", model, JudgeOptions(), RowOptions(), [], fuse=True, log=print).graph
    rewrite = graph["rewritten"].params
    assert (rewrite.preset, rewrite.samples, rewrite.copy_edit, *graph["faithful"].upstream) == expected


def test_refine_refuses_before_any_request() -> None:
    write_lines("calls.jsonl", [row | {"answer": json.dumps({"stop": row["id"]})} for row in ROWS])
    Path("bus_refined.jsonl").write_text("mine")
    with saying(lambda prompt: pytest.fail("a request was sent")) as url:
        for arguments, cure in (
            (["calls.jsonl"], "--answers prose"),
            (["bus.jsonl"], "move it away"),
            (["bus.jsonl", "--to", "bus.jsonl"], "name another file"),
            (["bus.jsonl", "--to", "bus.csv"], "name a .jsonl file"),
            (["bus.jsonl", "--to", "new.jsonl"], "--model-url"),
        ):
            done = call("refine", *arguments, "--model", url)
            assert done.code == 2 and cure in done.err.splitlines()[-1]
    assert Path("bus_refined.jsonl").read_text() == "mine"


# --- diagnostics


def test_two_files_are_paired_by_question() -> None:
    after = [{"prompt": row["question"].upper(), "completion": reword(row["question"])} for row in ROWS[:5]]
    write_lines("after.jsonl", [*reversed(after), {"prompt": "Who drives?", "completion": "A driver does."}])
    (found,) = call("diagnose", "bus.jsonl", "after.jsonl", "--json").json
    measures = {each["name"]: (each["detail"].get("count"), each["n"]) for each in found["measures"]}
    assert (found["pairs"], measures["doubtful"], measures["not_entailed"]) == (5, (1, 4), (1, 3))
    assert "after.jsonl:6" in found["notes"][0] and "1 rows of bus.jsonl" in found["notes"][1]
    shown = call("diagnose", "bus.jsonl", "after.jsonl").out
    assert shown.index("words, refined over") < shown.index("contradicted: From the square, the bus arrives")
    write_lines("other.jsonl", [{"question": "Who drives?", "answer": "A driver does."}])
    assert "--prompt-column" in call("diagnose", "bus.jsonl", "other.jsonl").err


@pytest.mark.slow
def test_a_joined_response_leaves_the_reference_and_two_sources_are_not_compared() -> None:
    after = [row | {"answer": row["answer"].replace(" from the square", " today" * (row["id"] % 2))} for row in ROWS]
    write_lines("after.jsonl", after)
    Path("two.yaml").write_text("""
        source: {path: bus.jsonl, split: {train: 1.0}}
        sources: {later: {path: after.jsonl, split: {train: 1.0}}}
        graph:
          joined:
            op: sql
            from: [source, later]
            query: SELECT s.id, l.answer AS response FROM source s JOIN later l USING (question) ORDER BY question
    """)
    assert call("run", "two.yaml", "--stage", "refine").code == 0
    rows = call("show", "two.yaml", "joined", "--action", "changed", "-n", "9", "--json").json["rows"]
    assert [(row["reference"], row["response"]) for row in rows] == [
        (old["answer"], new["answer"]) for old, new in zip(ROWS, after, strict=True)
    ]
    done = call("diagnose", "two.yaml", "--steps", "source", "later")
    assert done.code == 2 and "refinery diagnose bus.jsonl after.jsonl" in done.err


@pytest.mark.slow
def test_diff_and_diagnose_lead_with_a_prompt_that_spoils_the_answers() -> None:
    def reply(prompt: str) -> str:
        task, _, text = prompt.partition(": ")
        texts = {"Kindly": f"Gladly. {text}", "Badly": text.replace("leaves", "arrives")}
        return texts.get(task, "0.1" if "arrives" in text else "0.9")

    with saying(reply) as url:
        for manner in ("Kindly", "Badly"):
            judge = {"model": "self", "prompt": "Grade: {{ candidate }}"}
            step = {
                "op": "fuse",
                "from": "source",
                "prompt": manner + ": {{ answer }}",
                "judges": [judge],
                "verify": None,
            }
            spec = {"models": {"self": {"backend": "openai", "model": "writer", "base_url": url}}}
            spec |= {"source": {"path": "bus.jsonl", "split": {"train": 1.0}}, "graph": {"fused": step}}
            Path("bus.yaml").write_text(yaml.safe_dump(spec))
            assert call("run", "bus.yaml", "--stage", "refine").code == 0
    compared = call("diff", "bus.yaml", "--json").json["rows"]
    changes = [(each["name"], each["change"]["value"]) for each in compared["measures"][-2:]]
    assert changes == [("doubtful", 1), ("grade", pytest.approx(-0.8))]
    assert re.search(r"change +n\s+in doubt .*\s+judges' grade", call("diff", "bus.yaml").out)
    lines = call("diagnose", "bus.yaml").out.splitlines()
    first_flag = next(line for line in lines if line.startswith("!"))
    assert re.match(r"! answers that their judges failed +1\.00", first_flag) and "No measure is flagged" not in lines
