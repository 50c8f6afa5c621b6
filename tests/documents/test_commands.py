"""`refinery refine` and `refinery init` on documents, with a scripted writer."""

import json
from pathlib import Path

import pytest

import refinery
from refinery.errors import UserError
from refinery.recipe.aims import documents
from refinery.store import history
from reports.view import rows as view
from tests.cli_tools import call
from tests.documents.writer import ask_about, write_reply
from tests.models.server import saying

pytestmark = pytest.mark.slow
RULES_ALONE = [f"graph.{step}.cross_encoder=null" for step in ("faithful", "faithful_again")]
SETS = [word for each in RULES_ALONE for word in ("--set", each)]
TREES = "alder birch cedar elder hazel larch maple rowan".split()
HUTS = [f"The {tree} hut has beds for {n}." for n, tree in enumerate(TREES, 2)]
SHOP = ["The shop opens at 8.", "The bread is baked by Ilse.", "The milk comes from goats.", "The key costs 5."]


@pytest.fixture(autouse=True)
def camp(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("camp").mkdir()
    Path("camp/huts.md").write_text("# Camp\n\n## Huts\n\n" + "\n\n".join([*HUTS, "The key costs 7."]))
    Path("camp/shop.html").write_text("<h1>Shop</h1><p>" + "<p>".join(SHOP))
    Path("camp/plan.pdf").write_bytes(b"%PDF-1.4 torn")


def spoil(pairs, is_second_pass):
    """At first the shop's hour is wrong and its bread forgotten; the milk is never asked about as it should be."""
    spoilt = {SHOP[2]: {"question": "Where does the milk in this section come from?"}}
    spoilt |= {} if is_second_pass else {SHOP[0]: {"answer": "The shop opens at 9."}}
    return [pair | spoilt.get(pair["answer"], {}) for pair in pairs if is_second_pass or pair["answer"] != SHOP[1]]


def read_rows(path):
    return [json.loads(line) for line in Path(path).read_text().splitlines()]


def test_refine_writes_checked_pairs_with_their_source_and_pays_again_only_for_an_edit():
    asked = []
    with saying(lambda prompt: asked.append(prompt) or write_reply(prompt, spoil)) as url:
        command = ["refine", "camp", "--model", "m", "--model-url", url, *SETS]
        planned = call(*command, "--dry-run", "--json")
        assert not asked and "camp/plan.pdf: it is broken" in planned.err and "at most" in planned.err
        done, rows = call(*command), read_rows("camp_questions.jsonl")
        assert sum(step["requests"] for step in planned.json["forecast"]) >= len(asked)
        assert {row["answer"] for row in rows} == {*HUTS, *SHOP[:2]} and len(rows) > 10
        source = {"file": "camp/shop.html", "heading": "Shop", "support": SHOP[1]}
        assert ask_about(SHOP[1]) | source | {"kind": "direct"} in rows
        assert "2 of 2 passages, 10 of 13 sentences" in done.out and "camp/huts.md, Camp > Huts: The key" in done.out
        assert "Some wrong pairs pass" in done.out and "2 replaced by their questions" in done.out + done.err

        result = call(*command, "--json").json
        assert result["reasons"] == {"not_standalone": 2, "conflict": 2, "new_number": 1}
        assert [gap["sentences"] for gap in result["gaps"]] == [["The key costs 7."], SHOP[2:]]
        assert all(text in Path("runs/camp_questions/findings.txt").read_text() for text in (SHOP[2], "plan.pdf"))

        store = refinery.open_store("camp_questions")
        steps = history.latest(store)
        seen = {
            row.reference: row.id
            for name in ("faithful", "wordings")
            for row in history.rows(store, steps, name, history.Wanted(), 99)[1]
        }
        origin = view.row(store, steps, seen[SHOP[1]])["origin"]
        assert SHOP[1] in origin.pop("passage") and origin == source
        assert view.row(store, steps, seen["The shop opens at 9."])["origin"]["support"] == SHOP[0]

        asked.clear()
        Path("camp/shop.html").write_text("<h1>Shop</h1><p>The shop opens at 10.")
        assert call(*command, "--json").json["conflicts"] == []
    assert asked and all("shop" in prompt or "key" in prompt for prompt in asked)
    assert not any(HUTS[0][:-3] in prompt for prompt in asked)


def test_what_cannot_work_is_one_line_and_no_file():
    with saying(lambda prompt: "I would rather not.") as url:
        command = ["refine", "camp", "--model", "m", "--model-url", url]
        refusals = {"--purpose goes with rows": ["--purpose", "mend"], "name a .jsonl": ["--to", "x.csv"]}
        for message, options in (refusals | {"unreadable_reply": []}).items():
            done = call(*command, *options)
            assert done.code == 2 and message in " ".join(done.err.split())
    assert not Path("camp_questions.jsonl").exists()


@pytest.mark.parametrize("name", ["camp_questions.jsonl", "camp_facts.jsonl"])
def test_a_file_of_the_users_is_not_overwritten(name):
    Path(name).write_text("mine")
    with saying(write_reply) as url, pytest.raises(UserError, match=f"{name} exists"):
        refinery.init("camp", "lab", writer="m", writer_url=url)


def test_questions_in_the_documents_own_folder_are_not_taken_for_its_rows(monkeypatch):
    monkeypatch.chdir("camp")
    with saying(write_reply) as url:
        results = [refinery.refine(".", "m", model_url=url, overrides=RULES_ALONE) for _ in range(2)]
    assert results[0].pairs == results[1].pairs and results[1].passages == 2


def test_with_a_writer_the_pairs_are_learnt_as_knowledge_and_tested_on_other_wordings():
    asked = []
    with saying(lambda prompt: asked.append(prompt) or write_reply(prompt)) as url:
        options = ["camp", "--model", "lab", "--writer", "m", "--writer-url", url, *SETS]
        price = ["--set", "models.writer.price={input: 100, output: 100}"]
        planned = call("run", *options, *price, "--dry-run")
        assert "cost about $" in planned.err and "nothing was sent" in planned.out
        assert "`run` for `init`" in call("init", *options).out and not asked
        spec = refinery.init("camp", "lab", writer="m", writer_url=url, overrides=RULES_ALONE)
        store = refinery.run(spec, ["refine"])
    assert [row["answer"] for row in read_rows(spec.source.path)] == [*HUTS, *SHOP[:3]]
    assert spec.evaluate.domain[0] == "reworded" and spec.evaluate.own["reworded"].step == "reworded"
    step = history.named(history.latest(store), "reworded")["fingerprint"]
    trained, tested = ({each.example.question for _, each in store.stream(step, split=s)} for s in ("train", "test"))
    assert len(tested) > 5 and not trained & tested


@pytest.mark.parametrize("has_writer", [False, True])
def test_without_a_writer_that_is_up_to_it_the_run_is_refused(has_writer):
    with saying(lambda prompt: '{"pairs": []}') as url:
        writer = {"writer": "m", "writer_url": url, "overrides": RULES_ALONE} if has_writer else {}
        with pytest.raises(UserError, match="with --writer; --answers documents") as refusal:
            refinery.init("camp", "lab", **writer)
    assert ("under 10 pairs" in str(refusal.value)) == has_writer and not Path("camp.yaml").exists()


def test_a_large_base_asks_its_own_questions(monkeypatch):
    monkeypatch.setattr(documents, "MIN_WRITER", 1)
    spec = refinery.init("camp", "lab", dry_run=True)
    assert (spec.model, spec.graph["asked"].params.model, spec.train) == ("lab", "self", None)
    assert refinery.init("camp", "lab", answers="documents").train.methods.keys() == {"cpt"}
