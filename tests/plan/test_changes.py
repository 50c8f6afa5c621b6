"""Why a step would run again, as `plan` (against the store) and `diff` (against the last run's spec) say it."""

from pathlib import Path

import pytest

from refinery.graph.steps import resolve, start
from refinery.ops import check_answer
from refinery.plan.changes import difference, rows_of, why_step
from refinery.spec import catalog
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import SPEC, call, project
from tests.models.server import serve

pytestmark = pytest.mark.slow

LONG = SPEC.replace("  fused:", "  both: {{op: mix, from: [source, agrees]}}\n  fused:")


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    folder = tmp_path_factory.mktemp("reasons")
    with pytest.MonkeyPatch.context() as patch, serve(answer="play") as server:
        patch.chdir(folder)
        project(folder, server.url, rows=6, spec=LONG)
        assert call("run", "spec.yaml", "--stage", "refine").code == 0
        yield folder


@pytest.fixture
def ran(made, monkeypatch):
    monkeypatch.chdir(made)
    return made


def told(folder: Path, *edits: tuple[str, str]) -> tuple[dict, dict]:
    """(plan's reasons, diff's reasons) of the steps that would run, once the spec is edited."""
    text = (folder / "spec.yaml").read_text()
    try:
        edited = text
        for old, new in edits:
            assert old in edited
            edited = edited.replace(old, new)
        (folder / "spec.yaml").write_text(edited)
        planned, differing = call("plan", "spec.yaml", "--json"), call("diff", "spec.yaml", "--json")
    finally:
        (folder / "spec.yaml").write_text(text)
    assert planned.code == differing.code == 0, planned.err + differing.err
    return (
        {step["name"]: step["why"] for step in planned.json["steps"] if step["status"] == "runs"},
        {step["name"]: (step["how"], step["why"]) for step in differing.json["steps"] if step["what"] == "runs"},
    )


DIRECT, BELOW = "directly", "indirectly"


@pytest.mark.parametrize(
    ("edits", "why", "how"),
    [
        pytest.param(
            [("from: agrees\n", "from: rewritten\n")],
            {"fused": ["from: agrees -> rewritten"]},
            {"fused": DIRECT},
            id="from",
        ),
        pytest.param(
            [("[source, agrees]", "[agrees, source]")],
            {"both": ["from: source, agrees -> agrees, source"]},
            {"both": DIRECT},
            id="order of from",
        ),
        pytest.param(
            [("[source, agrees]", "[source, rewritten, agrees]"), ("last_word", "exact")],
            {
                "agrees": ["kind: last_word -> exact"],
                "both": ["from: source, agrees -> source, rewritten, agrees", "upstream agrees changed"],
                "fused": ["upstream agrees changed"],
            },
            {
                "agrees": DIRECT,
                "both": DIRECT,
                "fused": BELOW,
            },
            id="from and what it reads",
        ),
        pytest.param(
            [("last_word", "exact")],
            {
                "agrees": ["kind: last_word -> exact"],
                "both": ["upstream agrees changed"],
                "fused": ["upstream agrees changed"],
            },
            {"agrees": DIRECT, "both": BELOW, "fused": BELOW},
            id="one of two that it reads",
        ),
        pytest.param(
            [("op: check_answer, from: rewritten, kind: last_word", "op: length_filter, from: rewritten, max: 500")],
            {
                "agrees": ["op: check_answer -> length_filter"],
                "both": ["upstream agrees changed"],
                "fused": ["upstream agrees changed"],
            },
            {
                "agrees": DIRECT,
                "both": BELOW,
                "fused": BELOW,
            },
            id="op",
        ),
        pytest.param(
            [("model: judge,", "model: other,")],
            {"fused": ["model judge changed"]},
            {"fused": DIRECT},
            id="model",
        ),
        pytest.param(
            [("agrees", "right"), ("rounds: 2", "rounds: 3")],
            {"fused": ["rounds: 2 -> 3"]},
            {"fused": DIRECT},
            id="a renamed step below an edit",
        ),
        pytest.param([("agrees", "right")], {}, {}, id="a renamed step"),
        pytest.param(
            [("{{ question }} {{ rewrite }} {{ answer }}", "{{ question }} {{ rewrite }} {{ answer }}!")],
            {"fused": ["prompt changed"]},
            {"fused": DIRECT},
            id="the end of a long text",
        ),
        pytest.param(
            [("{train: 1.0, validation: 0, test: 0}", "{train: 0.5, validation: 0, test: 0.5}")],
            {
                "source": ["split.train: 1.0 -> 0.5", "split.test: 0.0 -> 0.5", "split.by_prompt: False -> True"],
                "rewritten": ["upstream source changed"],
                "agrees": ["upstream rewritten changed"],
                "both": ["upstream source, agrees changed"],
                "fused": ["upstream agrees changed"],
            },
            {"source": DIRECT, "rewritten": BELOW, "agrees": BELOW, "both": BELOW, "fused": BELOW},
            id="a nested key of a source",
        ),
    ],
)
def test_the_reason_is_what_was_edited(ran, edits, why, how):
    planned, differing = told(ran, *edits)
    assert planned == why
    assert differing == {name: (how[name], reasons) for name, reasons in why.items()}


def test_a_version_is_named(ran, monkeypatch):
    before = catalog.version("check_answer", load_spec("spec.yaml").graph["agrees"].params)
    monkeypatch.setattr(check_answer, "VERSION", check_answer.VERSION + 2)
    planned, differing = told(ran)
    assert planned["agrees"] == [f"check_answer version {before} -> {before + 2}"]
    assert differing["agrees"] == (DIRECT, planned["agrees"])
    assert planned["fused"] == ["upstream agrees changed"] and differing["fused"] == (BELOW, planned["fused"])


def test_a_version_says_what_changed_since(ran, monkeypatch):
    old = check_answer.VERSION
    changes = {old: "long known", old + 1: "letters count", old + 2: "so do digits", old + 3: "not yet"}
    monkeypatch.setattr(check_answer, "CHANGES", changes, raising=False)
    monkeypatch.setattr(check_answer, "VERSION", old + 2)
    planned, _ = told(ran)
    assert planned["agrees"][0].endswith(" (letters count; so do digits)")


@pytest.fixture
def other_print(ran):
    """The step as the store has it, under another fingerprint and with other keys; put back afterwards."""
    store = Store(ran / "runs/small/refinery.duckdb")
    row = store.last_step("agrees")
    names = store.query("SELECT * FROM names WHERE name = 'agrees'")

    def change(**keys):
        store.replace("steps", [{**row, "fingerprint": "elsewhere", **keys}], ["fingerprint"])
        store.replace("names", [{"name": "agrees", "step": "elsewhere"}], ["name"])

    yield row, change
    store.replace("names", names, ["name"])


def test_a_parameter_that_an_op_did_not_have_yet_is_no_reason(ran, other_print):
    row, change = other_print
    change(params={key: value for key, value in row["params"].items() if key != "tolerance"} | {"kind": "boxed"})
    planned, _ = told(ran, ("kind: last_word", "kind: exact"))
    assert planned["agrees"] == ["kind: boxed -> exact"]


def test_nothing_else_is_left_but_the_seed(ran, other_print):
    _, change = other_print
    change(params={**other_print[0]["params"], "kind": "exact"})
    planned, _ = told(ran, ("kind: last_word", "kind: exact"))
    assert planned["agrees"] == ["seed changed"]


def test_a_rewriter_that_learns_from_other_rows(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    text = """
source: {lab: clinic, limit: 20}
rewriters: {writer: {method: rewriting_agent, data: first}}
graph:
  first: {op: length_filter, from: source, max: 50}
  written: {op: rewrite, from: source, model: writer}
"""
    Path("a.yaml").write_text(text)
    Path("b.yaml").write_text(text.replace("50", "40"))
    old, new = load_spec("a.yaml"), load_spec("b.yaml")
    found = difference(old, new, rows_of(old, {"source": "s"}), {"source": "s"})
    assert [(step.name, step.how, step.why) for step in found.steps if step.what == "runs"] == [
        ("first", DIRECT, ["max: 50 -> 40"]),
        ("written", BELOW, ["model writer changed"]),
    ]


def test_methods_of_renamed_steps_stand_and_other_stages_train_again(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    text = """
source: {lab: clinic, limit: 20}
graph:
  first: {op: length_filter, from: source, max: 50}
train:
  stages: [{name: one, data: source}]
  methods: {plain: {method: sft, data: first}}
"""
    Path("a.yaml").write_text(text)
    old = load_spec("a.yaml")

    def methods(*edits):
        edited = text
        for before, after in edits:
            edited = edited.replace(before, after)
        Path("b.yaml").write_text(edited)
        found = difference(old, load_spec("b.yaml"), rows_of(old, {"source": "s"}), {"source": "s"})
        return [(each.what, each.how, each.why) for each in found.methods]

    assert methods(("first", "short")) == [("stands", "", [])]
    assert methods(("data: first", "data: source")) == [("runs", DIRECT, ["data: first -> source"])]
    assert methods(("{name: one, data: source}", "{name: one, data: first}")) == [("runs", DIRECT, ["stages"])]


def test_an_encoder_that_changed_in_its_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("enc").mkdir()
    Path("enc/config.json").write_text("{}")
    Path("enc/model.safetensors").write_text("")
    text = """
source: {lab: clinic, limit: 20}
graph: {close: {op: semantic_filter, from: source, encoder: enc}}
"""
    Path("a.yaml").write_text(text)
    spec, store = load_spec("a.yaml"), Store(tmp_path / "s.duckdb")
    (step,) = resolve(spec, {"source": "s"})
    start(store, step, "r")
    stored = {"source": {"fingerprint": "s"}, "close": store.last_step("close")}
    Path("enc/config.json").write_text('{"hidden_size": 4}')
    (step,) = resolve(spec, {"source": "s"})
    assert why_step(step, None, store.last_step("close"), store, []) == ["seed or encoder enc changed"]
    found = difference(spec, spec, stored, {"source": "s"})
    assert [each.why for each in found.steps if each.what == "runs"] == [["encoder enc changed"]]


def test_a_new_version_of_a_check_is_explained_by_its_own_change() -> None:
    from refinery.ops.check_answer import Params
    from refinery.plan.changes import _version
    from refinery.spec import catalog

    params = Params(kind="math")
    now = catalog.version("check_answer", params)
    assert _version("check_answer", params, now - 1)[0].endswith("a last letter are read rightly)")
    assert _version("check_answer", params, now) == []
