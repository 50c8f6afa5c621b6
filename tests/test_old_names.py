"""Programs written against the first release: its names work as they did."""

import io
import json
import re
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import duckdb
import pytest
from pydantic import Field
from rich.console import Console

from refinery.errors import UserError
from refinery.old_names import MEMBERS
from refinery.params import ModelName
from refinery.pipeline.progress import Progress
from refinery.records import Example, Sample, Score
from refinery.spec import SplitSpec, load_spec
from refinery.spec.load import build
from refinery.store.store import Store
from reports.data import ReportData

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
ROWS = [{"prompt": "One?", "answer": "1"}, {"prompt": "Two, or more?", "answer": "2"}]
WITH_TORCH = [
    name
    for name in MEMBERS
    if re.search(r"^trainers|put_on|decoding|fitting|cli\.(train_plan|training|cells|scoring|elsewhere)", name)
]


def old(name: str) -> Any:
    module, _, member = name.rpartition(".")
    return getattr(import_module(module), member)


def test_every_name_resolves() -> None:
    for name in MEMBERS:
        assert name in WITH_TORCH or callable(old(name))
    assert not hasattr(import_module("refinery.cli.printing"), "never_there")


@pytest.mark.parametrize(
    ("name", "given", "expected"),
    [
        ("refinery.diagnostics.ngram.common_subsequence", ["abcde", "badce"], 3),
        ("refinery.ops.lexical_filter.repetition", [list("aaaaaa")], 0.666667),
        ("refinery.ops.lexical_filter.repetition", [list("abc")], None),
        ("refinery.ops.check_answer.parse", ["Verdict: **No**."], False),
        ("refinery.ops.check_answer.parse", ["Yes.\nIt is."], None),
        ("refinery.shapes.pair", [["prompt", "question", "answer"]], ("question", "answer")),
        ("refinery.shapes.pair", [["Prompt", "solution"]], (None, None)),
        ("refinery.cli.compare.interval", [-1.2, 0.034, True], "[-100.0, +3.4]"),
        ("refinery.cli.printing.tokens", [34_000], "34k"),
        ("reports.html.inline", ["a < b"], "a &lt; b"),
    ],
)
def test_small_helpers(name: str, given: list[Any], expected: Any) -> None:
    with pytest.deprecated_call() as warned:
        assert old(name)(*given) == expected
    assert warned[0].filename == __file__ and f"{name} is deprecated since Refinery 0.2.0: " in str(warned[0].message)


def test_a_type_in_words() -> None:
    words = old("refinery.typewords.type_words")
    assert words(int, Field(ge=1).metadata, str) == "whole number, ≥ 1"
    assert words(list[ModelName] | None, [], str) == "list of model's name"
    assert words(SplitSpec, [], lambda model: f"see {model.__name__}") == "see SplitSpec"


def test_a_document_from_positions() -> None:
    place = old("refinery.yamlpos.Place")("spec.yaml", 3, 5, "a: ${B}")
    document = old("refinery.yamlpos.Document")("spec.yaml", {"a": 1}, {("a",): place}, written={("a",): "${B}"})
    document.add(("a", "inner"), "wrong")
    assert document.problems[0].place == place and document.typed(("a",)) == "${B}"
    assert isinstance(old("refinery.yamlpos.parse")("a: 1", "spec.yaml"), old("refinery.yamlpos.Document"))


def test_the_columns_of_steps() -> None:
    text = "source: {lab: clinic}\ngraph: {a: {op: generate, from: source, prompt: Hi, into: meta.hint}}"
    draft = build(old("refinery.yamlpos.parse")(text, "spec.yaml"), "spec")
    columns_of = old("refinery.spec_checks.columns_of")
    assert set(columns_of(draft, ["a"], {"source": ["topic"]})) == {"topic", "hint"}
    assert columns_of(draft, ["a"], {"source": None}) is None


def test_report_data_takes_its_former_fields() -> None:
    before, after = ["spec", "store", [], [], None, [], []], [{"fingerprint": "b"}, {}, {}, [], None, [], [], []]
    first = ReportData(*before, ["sweep"], ["row"], *after)
    assert (first.sweeps, first.rows, first.base, first.notes) == (["sweep"], ["row"], after[0], [])
    assert replace(first, rows=["other"]).rows == ["other"]


def test_panels_with_other_settings_are_not_pooled(tmp_path: Path) -> None:
    scores = {
        name: Score(name, "quiz", "acc", 0.5, 0, 1, 4, f"{shots}", True, {"shots": shots, "primary_metric": "acc"})
        for name, shots in {"a": 0, "b": 0, "c": 5}.items()
    }
    reports = [
        SimpleNamespace(label=name, panels=[SimpleNamespace(benchmark="quiz", like=scores[name])]) for name in scores
    ]
    panels, (note,) = old("reports.across.comparable")(reports)
    assert [len(each) for each in panels.values()] == [1, 1, 0] and note.startswith("quiz of c is not pooled")
    store = Store(tmp_path / "store.duckdb")
    store.add_scores(list(scores.values()))
    refused = old("reports.uncompared.settings")(store, {"fingerprint": "a"}, {"sft": [{"fingerprint": "c"}]})
    assert refused == ["shots"] and "--accept shots`" in old("reports.uncompared.way_out")(store, refused)
    assert old("reports.headline.blocks")([list("abcdef")])[1].rows == [list("abcdef")]


def test_readers(tmp_path: Path) -> None:
    (tmp_path / "csv").write_text('prompt,answer\nOne?,1\n"Two, or more?",2\n')
    (tmp_path / "json").write_text(json.dumps(ROWS))
    (tmp_path / "jsonl").write_text("\n\n".join(map(json.dumps, ROWS)))
    duckdb.connect().read_csv(str(tmp_path / "csv"), all_varchar=True).write_parquet(str(tmp_path / "parquet"))
    for kind, place in {"csv": ":3", "json": ":1", "jsonl": ":3", "parquet": ", row 2"}.items():
        found = list(old(f"refinery.readers.read_{kind}")(tmp_path / kind))
        assert [raw.values for raw in found] == ROWS and found[1].place == f"{tmp_path / kind}{place}"


def test_a_migration_and_an_override(tmp_path: Path) -> None:
    with old("refinery.database.new_engine")(tmp_path / "store") as connection:
        old("refinery.migrations.embeddings")(connection)
        assert connection.table("embeddings").columns == ["encoder", "text", "vector"]
    document = old("refinery.yamlpos.parse")("a: {b: 1, c: 2}", "spec.yaml")
    old("refinery.yamlpos.override")(document, ["a.b=[3]", "no value"])
    assert document.data == {"a": {"b": [3], "c": 2}} and len(document.problems) == 1


def test_comparisons(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    from evals import arms

    store = Store(tmp_path / "store.duckdb")
    right = {"b": [1, 1, 1, 1], "s": [1, 0, 0, 0], "t": [1, 1, 0, 0]}
    store.add_scores([Score(c, "quiz", "acc", sum(own) / 4, 0, 1, 4, "f") for c, own in right.items()])
    store.add_samples(
        [Sample(c, "quiz", "acc", str(i), right[c][i], f"q{i}", "", c, "f") for c in right for i in range(4)]
    )
    asked = {"base": "b", "methods": {"sft": ["s", "t"]}, "domain": [], "general": ["quiz"]}
    panels = old("evals.panels.load")(store, **asked).found
    assert panels[0].values["sft"].tolist() == [right["s"], right["t"]]
    found = old("evals.forgetting.compare")(store, baseline="sft", **asked)
    assert found.methods["sft"].general["quiz"].vs_base.value == pytest.approx(3 / 8 - 1)
    lost = old("reports.gather_models.items")(
        store, found, panels, {"fingerprint": "b"}, {"sft": [{"fingerprint": "s"}]}
    )
    assert {item.prompt for item in lost} == {"q1", "q2", "q3"}

    base = arms.Arm("base", [arms.Run(store, "b")])
    tuned = arms.Arm("sft", [arms.Run(store, "s", 0), arms.Run(store, "t", 1)])
    shared, _ = arms.pair_runs(base, tuned)
    scores = {run: arms.scores_of(run) for run in base.runs + tuned.runs}
    paired = arms.side_by_side("quiz", base, tuned, shared, scores, ())
    assert (paired.first.tolist(), paired.second.tolist()) == ([right["b"]] * 2, [right["s"], right["t"]])
    with pytest.raises(UserError, match="sft has no score"):
        arms.side_by_side("quiz", base, tuned, shared, scores | {tuned.runs[0]: {}}, ())
    old("refinery.cli.compare.show")(Console(), old("evals.comparing.compare")(base, tuned, {"quiz": "general"}))
    assert "37.5" in capsys.readouterr().out
    wanted = old("refinery.cli.arms.Asked")([(base, tuned)], {"quiz": "general"})
    gates = old("refinery.cli.compare.gates_of")([], ["quiz > 0pp"])
    assert old("refinery.cli.compare.compare")(wanted, [], gates, False) is False
    assert "FAILED: --fail-unless quiz" in capsys.readouterr().out
    assert old("refinery.cli.compare.compare")(wanted, [], [], True) is True
    assert len(json.loads(capsys.readouterr().out)["comparisons"]) == 1


def test_a_table_as_html() -> None:
    table = old("reports.text.Table")([old("reports.text.Column")("Name")], [["<b>"]])
    assert re.findall(r">([^<]+)<", old("reports.html.table")(table)) == ["Name", "&lt;b&gt;"]


@pytest.mark.slow
def test_commands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    from refinery.cli import init, retry, run

    monkeypatch.chdir(tmp_path)
    init("quickstart")
    assert Path("quickstart.yaml").exists()
    Path("rows.json").write_text(json.dumps(ROWS))
    path, one = Path("spec.yaml"), ["graph.few.n=1"]
    path.write_text(
        "model: lab\nsource: {path: rows.json, split: {train: 1}}\n"
        "graph: {few: {op: sample, from: source, n: 2}}\ntrain: null\nevaluate: null"
    )
    spec = load_spec(path, one)
    assert [each.example.answer for each in old("refinery.sources.load")(spec)] == ["1", "2"]
    (change,) = old("refinery.differing.changes")(load_spec(path), spec)
    assert (change.old, change.new) == (2, 1)
    run(path, ["refine"], one)
    export = import_module("refinery.cli.export_step")
    export.export_step((path, one), "few", Path("out.jsonl"), export.Wanted())
    assert len(Path("out.jsonl").read_text().splitlines()) == 1
    store = Store(spec.store_path)
    work = old("refinery.cli.diagnose.opened")(path, one)
    assert work.pairs(None) == [("raw", "few")] and work.reference() is None
    assert [step["name"] for step in work.behind(work.fingerprint("few"))] == ["source", "few"]
    old("refinery.cli.matrix_table.show_matrix")(spec, store, Console(file=io.StringIO()))
    assert (spec.store_path.parent / "matrix.csv").read_text().startswith("method,seed,benchmark")
    assert run.refine(spec, store, "", Progress()) == []
    assert run.data_lines(spec, store)[0].startswith("few: ")
    retry(path, [], one)
    assert "nothing to retry" in capsys.readouterr().err
    old("refinery.cli.plan.show_plan")(spec, True)
    assert [step["name"] for step in json.loads(capsys.readouterr().out)["steps"]] == ["source", "few"]
    old("refinery.cli.preview.show_preview")(spec, old("refinery.preview.Choice")(1), True)
    assert len(json.loads(capsys.readouterr().out)["rows"]) == 1
    with pytest.raises(UserError, match=r"use refinery\.plan"):
        old("refinery.cli.plan.show_plan")(spec.model_copy(update={"seed": 7}))
    assert old("refinery.cli.doctor.show_checkup")(path, ["graph.few.op=none"], True) is False


@pytest.mark.slow
def test_training() -> None:
    import torch

    from refinery.lab import BASE
    from refinery.models.loading import load
    from refinery.models.local.head import head_of

    for name in WITH_TORCH:
        assert callable(old(name))
    model, tokenizer = load(str(BASE), "float32", device="cpu")
    assert old("trainers.data.ending")(tokenizer).token_id == tokenizer.eos_token_id
    with old("trainers.teachers.teaching")(model.train()):
        assert not model.training
    assert model.training
    rows = SimpleNamespace(rows=[SimpleNamespace(prompt=[5, 6], answer=[7])])
    run = SimpleNamespace(model=model, adapter=None, arguments={"bf16": False}, prepared=rows)
    with old("trainers.before.Before")(run).of(model) as frozen:
        assert frozen is not model and not any(weight.requires_grad for weight in frozen.parameters())
    states = torch.randn(2, 3, model.config.hidden_size, generator=torch.Generator().manual_seed(0))
    now, before = model.lm_head(states).log_softmax(-1)
    found = old("trainers.before.forward_kl")(states[0], head_of(model), states[1], head_of(frozen))
    assert found.requires_grad and torch.allclose(found, (before.exp() * (before - now)).sum(-1), atol=1e-4)


@pytest.mark.slow
def test_fitting_a_gpu_given_in_bytes(tmp_path: Path) -> None:
    from transformers import AutoTokenizer

    from refinery.lab import BASE
    from trainers.job import TrainJob, course
    from trainers.memory.estimate import skeleton
    from trainers.methods.sft import Params

    rows = [Example("1", [{"role": "user", "content": "One?"}], "1", "1")]
    job = TrainJob("sft", "sft", Params(), 0, "lab", rows, "rows", tmp_path, "base")
    given = job, course(job, AutoTokenizer.from_pretrained(BASE)), skeleton(str(BASE), None, False)
    fitting, measured = old("trainers.fitting.fitting"), old("refinery.cli.train_plan.measured")
    ample = fitting(*given, there=2**40)
    assert measured(job, there=2**40)["memory"] == ample.memory and fitting(*given, there=1) is None
    smaller = fitting(*given, there=ample.memory)
    assert smaller.changes and smaller.memory < ample.memory


def test_a_section_draws_its_chart_as_it_did() -> None:
    chart = old("reports.svg.chart")("own", "Title", "What", lambda figure, _: figure.text(0, 0, "drawn"), (40, 40))
    assert chart("own", "Title", "What").count("drawn</text>") == 2  # wide and narrow


def test_the_rules_for_text_are_found_where_they_were() -> None:
    from refinery import checks
    from refinery.checks.words import count

    assert count("a b") == 2 and checks.words("A b") == ["a", "b"]
    with pytest.deprecated_call(match="since Refinery 0.4.0: use refinery.text.names.read"):
        assert checks.names.read("in Ghent") == {("ghent",)}
