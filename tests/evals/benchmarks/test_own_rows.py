"""A user's rows as items: every turn, several references, mixed kinds and pairs."""

import pytest

from evals.benchmarks import _own_rows, heldout, own
from refinery.errors import UserError
from refinery.records import Example
from refinery.spec.sections import EvaluateSpec


def held(number, answer, *turns, **meta):
    prompt = [{"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(turns)]
    return Example(f"r{number}", prompt, answer, answer, split="test", meta=meta)


def build(rows, name="heldout", **settings):
    task = heldout.task(name, examples=rows, settings=EvaluateSpec(**settings))
    return task, list(task["custom_dataset"]()["test"])


def test_every_turn_is_an_item_of_its_dialogues_cluster():
    rows = [held(0, "Done.", "Go.", "f(a=1)", "ok")]
    assert [doc["reference"] for doc in build(rows)[1]] == ["Done."]
    assert [(doc["reference"], doc["cluster"]) for doc in build(rows, turns="all")[1]] == [
        ("f(a=1)", "r0"),
        ("Done.", "r0"),
    ]


@pytest.mark.parametrize(
    ("rows", "settings"),
    [
        ([held(0, "red", "Colour?"), held(1, "pink", "colour? ")], {"merge_prompts": True}),
        ([held(0, "red", "Colour?", all=["red", "pink"])], {"references": "{{ all }}"}),
    ],
)
def test_any_of_several_references_is_right(rows, settings):
    task, (doc,) = build(rows, check="exact", **settings)
    assert [task["process_results"](doc, [text])["acc"] for text in ("red", "pink", "blue")] == [1, 1, 0]


def test_references_must_be_a_list():
    with pytest.raises(UserError, match="`references` gives no list"):
        build([held(0, "red", "Colour?", all="red")], references="{{ all }}")


def test_similarity_is_to_the_nearest_reference_by_the_named_encoder(monkeypatch):
    def score(item, text):
        return {"similarity": float(item == {"encoder": "some/encoder", "reference": text})}

    monkeypatch.setattr(_own_rows, "score_similarity", score)
    rows = [held(0, "red", "Colour?"), held(1, "pink", "Colour?")]
    task, (doc,) = build(rows, "heldout_similarity", merge_prompts=True, encoder="some/encoder")
    assert task["process_results"](doc, ["pink"]) == {"similarity": 1}


def test_own_kind_leaves_prose_to_the_loss():
    rows = [held(0, "7", "Sum?"), held(1, "It is a long story about a rake and a hose.", "Story?")]
    assert [doc["reference"] for doc in build(rows, check="own_kind")[1]] == ["7"]
    assert len(build(rows, "heldout_loss", check="own_kind")[1]) == 2


def test_pairs_are_ranked_and_a_test_file_is_read_like_the_source(tmp_path):
    _, (doc,) = build([held(0, "Yes.", "Well?", rejected="No."), held(1, "So.", "How?")], "heldout_preference")
    assert doc["choices"][doc["gold"]] == "Yes." and doc["choices"][1] == "No."
    (tmp_path / "test.tsv").write_text("wet\tIt rains.\n")
    entry = {"path": str(tmp_path / "test.tsv"), "layout": "headerless", "instruction": "Label it."}
    settings = EvaluateSpec(own={"test": entry | {"prompt": "{{ column2 }}", "answer": "{{ column1 }}"}})
    (item,) = own.items_of("test", settings.own["test"])
    assert (item["question"], item["reference"]) == ("Label it.\n\nIt rains.", "wet")
