"""`--methods`: the spec that it writes, what it says before it starts, and its end on the lab."""

import json
import math
import re
import shutil
from pathlib import Path

import numpy as np
import pytest

import refinery
from evals.compare.arms import compare_arms
from evals.compare.items import Panel
from refinery.cli.train_plan import plan_jobs
from refinery.errors import UserError
from refinery.lab import BASE
from refinery.models.local.devices import Machine
from refinery.pipeline.arms import describe_arms, forecast_arms
from refinery.spec import catalog
from refinery.spec.notes import spec_notes
from refinery.spec.spec import list_needed
from refinery.store.store import looked_at
from reports.sections.methods import describe_differences
from tests.cli_tools import call
from tests.gpu.twins import GIB, write_shapes
from tests.recipe.test_writing import labelled, worked, write_rows

SPECS = Path(__file__).parents[2] / "specs"
PAPERS = "raft,sdft,dart,agent"


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def advice(count=40):
    answer = "Dry the tool number {} well, and keep it in a cool room where neither damp nor frost can reach it."
    return [{"question": f"How should I store tool {n}?", "answer": answer.format(n)} for n in range(count)]


def write_model(name="smollm2"):
    shutil.copy(BASE / "model.safetensors", folder := write_shapes(Path("model"), name))
    return folder


def list_ops(spec, method):
    return [spec.graph[name].op for name in reversed(list_needed(spec, method)[0])]


@pytest.mark.parametrize(("overrides", "dtype"), [([], "auto"), (["train.defaults.dtype=bfloat16"], "bfloat16")])
def test_a_cpu_trains_in_bfloat16_only_if_told_to(monkeypatch, overrides, dtype):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: Machine("cpu", 64 * GIB, fast_bfloat16=True))
    spec = refinery.init(write_rows("sums.jsonl", worked()), write_model(), methods="dart", overrides=overrides)
    trained = [each.params.dtype for each in (spec.rewriters["dart_rewriter"], *spec.train.methods.values())]
    assert {*trained, spec.models["self"].dtype, spec.evaluate.dtype} == {dtype}
    assert spec.models["dart_rewriter"].model_copy(update={"from_": None}) == spec.models["self"]


def test_each_paper_is_whole_and_a_rewriter_has_its_prompted_control():
    spec = refinery.init(write_rows("sums.jsonl", worked()), write_model(), methods=PAPERS, seeds=3)
    assert spec._file.name == "sums_methods.yaml" and spec.train.seeds == [0, 1, 2]
    assert {name: list_ops(spec, name) for name in spec.train.methods} == {
        "sft": [],
        "raft": ["rewrite", "check_answer", "semantic_filter", "fuse"],
        "sdft": [],
        **{name: ["rewrite", "check_answer", "select"] for name in ("dart", "dart_prompted")},
        **{name: ["rewrite", "check_answer"] for name in ("agent", "agent_prompted")},
    }
    assert len(spec.graph) == 14 and not spec.sources, "nothing of the recipe is paid for"
    for name in ("dart", "agent"):
        trained, prompted = (spec.graph[f"{arm}_written"].params for arm in (name, f"{name}_prompted"))
        rewriter = spec.rewriters[trained.model].params
        assert trained.model_copy(update={"model": "self"}) == prompted and trained.prompt == rewriter.prompt
        assert rewriter.check == "number" and (name, f"{name}_prompted") in spec.report.comparisons
    sdft = spec.train.methods["sdft"].params
    assert (sdft.end_by, sdft.skip_tokens, sdft.max_completion_length) == ("number", 3, spec.evaluate.max_tokens)
    assert not spec_notes(spec)


def test_on_prose_raft_paraphrases_keeps_the_papers_cosine_and_fuses_with_the_writer():
    model, lines = write_model(), []
    spec = refinery.init(
        write_rows("care.jsonl", advice()), model, methods=["raft"], aim="task", writer=model, log=lines.append
    )
    written, close, fused = (spec.graph[f"raft_{name}"].params for name in ("written", "close", "fused"))
    assert (written.preset, written.model, close.min_cosine, fused.model) == ("closer", "self", 0.8, "writer")
    assert spec.train.methods["raft"].params.end_by == "key_facts" and not any("note: raft" in line for line in lines)


@pytest.mark.parametrize(("model", "is_judge"), [("smollm2", False), ("Qwen/Qwen2.5-1.5B-Instruct", True)])
def test_a_rewriters_reward_asks_for_right_working_by_a_judge_or_by_rules(model, is_judge):
    lines = []
    spec = refinery.init(write_rows("sums.jsonl", worked()), write_model(model), methods="dart,agent", log=lines.append)
    assert any("cannot judge" in line for line in lines) != is_judge
    dart, agent = (spec.rewriters[f"{name}_rewriter"].params for name in ("dart", "agent"))
    assert agent.judge == "if_large" and dart.alignment_weight < 1


def test_on_labels_the_weak_points_are_named_and_no_token_is_skipped():
    lines = []
    spec = refinery.init(write_rows("rows.jsonl", labelled()), "lab", methods="raft,sdft,gkd", log=lines.append)
    assert not spec.graph and spec.train.methods["sdft"].params.skip_tokens == 0
    notes = "\n".join(line for line in lines if line.startswith("note: "))
    assert "raft: it is distillation alone" in notes and "gkd: its teacher is the model itself" in notes


@pytest.mark.parametrize(
    ("rows", "methods", "options", "reason"),
    [
        (labelled, "dart", {}, "dart cannot work on these rows: it rewords answers, and the form of labels"),
        (advice, "agent", {"aim": "task"}, "its reward needs a rule"),
        (advice, "sdpo", {"aim": "task"}, "it needs a rule"),
        (advice, "sft_refined", {"aim": "task"}, "without --rewrite"),
        (labelled, "dpo", {}, "preference pairs"),
        (labelled, "cpt", {}, "plain text"),
        (labelled, "osf", {"overrides": ["train.defaults.lora=true"]}, "more memory than full fine-tuning"),
        (labelled, "lora", {"overrides": ["train.defaults.lora=true"]}, "it would be the baseline"),
        (labelled, "rafft", {}, 'did you mean "raft"'),
        (labelled, "sft", {}, "names what to compare"),
        (labelled, "raft", {"baseline": False}, "--no-baseline"),
        (labelled, "raft", {"seeds": 0}, "once at least"),
        (labelled, None, {"curves": True}, "as in --methods anchored --curves"),
        (advice, "anchored", {"curves": True, "aim": "knowledge"}, "--curves reads each point on validation rows"),
        (
            lambda: [{"prompt": f"{n}?", "chosen": f"a{n}", "rejected": "b"} for n in range(40)],
            "raft",
            {},
            "not on pairs",
        ),
    ],
)
def test_what_cannot_work_is_refused_with_the_reason_and_no_spec(rows, methods, options, reason):
    with pytest.raises(UserError, match=reason):
        refinery.init(write_rows("rows.jsonl", rows()), "lab", methods=methods, **options)
    assert not list(Path().glob("*.yaml"))


def test_what_does_not_reach_every_arm_is_said():
    lines, given = [], {"aim": "knowledge", "purpose": "mend", "overrides": ["train.defaults.max_completion_length=9"]}
    refinery.init(write_rows("care.jsonl", advice()), write_model(), methods="sdft", log=lines.append, **given)
    refinery.init(write_rows("sums.jsonl", worked()), "lab", methods="sdft", writer="lab", log=lines.append)
    for phrase in ("also learns reworded questions", "--purpose concern only", "does not reach sdft", "no method uses"):
        assert sum(phrase in line for line in lines) == 1


@pytest.mark.parametrize(("aim", "is_said"), [("manner", True), ("task", False)])
def test_an_end_by_facts_is_said_not_to_see_a_manner(aim, is_said):
    Path("clinic.jsonl").write_text("".join((SPECS / "lab_clinic.jsonl").read_text().splitlines(True)[:60]))
    refinery.init("clinic.jsonl", "lab", aim=aim, methods="lora,sdft", log=(lines := []).append)
    assert any("note: sdft: `end_by` sees the rows' facts" in line for line in lines) == is_said


def test_sdft_takes_a_multiple_of_the_rate_except_on_the_lab():
    rows = write_rows("care.jsonl", advice())
    specs = [refinery.init(rows, model, to=to, methods="sdft") for to, model in (("a", write_model()), ("b", "lab"))]
    assert [spec.train.methods["sdft"].params.rate_multiple for spec in specs] == [4, 1]


def test_fusions_in_another_language_are_read_too():
    answer = "Das Werkzeug Nummer {} wird gut getrocknet und in einem kühlen Raum aufbewahrt, wo es keinen Frost gibt."
    rows = [
        {"question": f"Wie lagere ich das Werkzeug {n} über den Winter?", "answer": answer.format(n)} for n in range(40)
    ]
    spec = refinery.init(write_rows("pflege.jsonl", rows), write_model(), methods="raft", aim="task")
    verify = spec.graph["raft_fused"].params.verify
    assert verify.multilingual_cross_encoder and verify.unchecked == "reject"


def test_every_registered_method_gives_a_valid_spec():
    names = [name for name in catalog.names(catalog.METHODS) if name not in ("dpo", "cpt")]
    spec = refinery.init(write_rows("sums.jsonl", worked()), "lab", methods=[*names, "anchored", "lora", "sft_refined"])
    recipe = refinery.init("sums.jsonl", "lab")
    assert set(names) < set(spec.train.methods) and spec.train.methods["lora"].params.lora
    assert spec.train.methods["anchored"] == recipe.train.methods["anchored"]
    assert list_ops(spec, "sft_replay") == ["generate"] and spec.train.methods["sft_refined"].data == "faithful"


def test_curves_try_every_arm_at_three_rates_and_three_stops():
    spec = refinery.init(write_rows("rows.jsonl", labelled()), "lab", methods="anchored", curves=True)
    assert spec._file.name == "rows_curves.yaml" and list(spec.train.methods) == ["sft", "anchored"]
    assert spec.train.tune["rate_multiple"] == [0.1, 0.3, 1] and spec.train.select.keep == "general"
    first, second, last = spec.train.tune["stop_after"]
    assert 0 < first < second < last == 1


def test_seeds_go_with_the_recipe_too():
    assert refinery.init(write_rows("rows.jsonl", labelled()), "lab", seeds=2).train.seeds == [0, 1]


@pytest.mark.slow
def test_before_it_starts_a_rewriters_arm_costs_more_than_its_control_and_the_test_says_what_it_detects():
    spec = refinery.init(write_rows("sums.jsonl", worked(200)), write_model(), methods="dart")
    forecast = forecast_arms(spec)
    sft, dart, prompted = forecast.memory.values()
    assert sft == prompted < dart < 24 * GIB
    detectable = (2.638 + 0.8416) * math.sqrt(0.25 / 30)  # McNemar's at 5% over six, if a quarter of 30 pairs differ
    assert f"{100 * detectable:.0f} points on the task (30 items)" in list(describe_arms(forecast))[-2]


@pytest.mark.slow
def test_the_papers_sizes_fit_one_card_since_rollouts_come_in_chunks():
    rewriters = {"penman": {"method": "rewriting_agent", "check": "number"}}
    keys = {"model": write_model(), "source": write_rows("sums.jsonl", worked()), "rewriters": rewriters, "graph": {}}
    Path("spec.yaml").write_text(json.dumps(keys))
    spec = refinery.load_spec("spec.yaml")
    with looked_at(spec.store_path) as store:
        (job,), _ = plan_jobs(spec, store, Machine("cuda", 24 * GIB))
    assert job.role == "rewriter" and "rollouts_at_once" in job.chosen and not job.advice and job.memory < 24 * GIB


def test_validate_names_a_check_that_the_references_cannot_pass():
    rewriters = {"mapper": {"method": "dart", "check": "boxed"}}
    keys = {"source": write_rows("sums.jsonl", worked()), "rewriters": rewriters, "graph": {}}
    Path("spec.yaml").write_text(json.dumps(keys))
    assert "mapper: no answer can pass `check: boxed`" in (said := call("validate", "spec.yaml").out)
    assert "set `check: number`" in " ".join(said.split())


def test_methods_beside_a_spec_are_refused_without_sending_the_user_to_model():
    done = call("run", str(SPECS / "lab.yaml"), "--methods", "raft")
    assert done.code == 2 and "is a spec, and --methods goes with a file of rows" in done.err
    assert "--model" not in done.err


def make_panel(kind, **wrong):
    values = {arm: np.array([[float(n >= count) for n in range(200)]]) for arm, count in wrong.items()}
    return Panel(kind, kind, tuple(f"{kind}{n}" for n in range(200)), values)


def test_a_difference_that_is_significant_only_alone_is_not_shown_among_several():
    panels = [make_panel("domain", sft=20, a=14, b=60), make_panel("general", base=0, sft=100, a=40, b=100)]
    (alone,) = compare_arms(panels[:1], [("a", "sft")])
    differences = compare_arms(panels, [("a", "sft"), ("b", "sft"), ("b", "lacking")] + [("sft", "sft")] * 3)
    assert alone.is_shown and alone.change.value == pytest.approx(6 / 200)
    assert [(each.arm, each.side) for each in differences if each.is_shown] == [("a", "general"), ("b", "task")]
    said = describe_differences(differences)
    assert "Of 10 differences" in said and "a keeps more skill than sft; b learns less than sft. The others" in said
    assert "none is shown" in describe_differences(differences[:1])


@pytest.mark.slow
def test_the_four_papers_run_to_their_report_on_the_lab():
    Path("clinic.jsonl").write_text("".join((SPECS / "lab_clinic.jsonl").read_text().splitlines(True)[:32]))
    short = ["train.defaults.max_steps=3", "evaluate.limit=8", "evaluate.general=[lab_format]"]
    short += [f"rewriters.{name}_rewriter.{key}=2" for name in ("dart", "agent") for key in ("max_steps", "batch_size")]
    rows = ["clinic.jsonl", "--model", "lab", "--answer-column", "remedy", "--answers", "facts"]
    done = call(
        "run", *rows, "--methods", PAPERS, "--seeds", "3", *(word for each in short for word in ("--set", each))
    )
    assert done.code == 0, done.err
    arms = ["sft", "raft", "sdft", "dart", "dart_prompted", "agent", "agent_prompted"]
    assert re.findall(r"(\w+) [\d.]+ GiB", re.search("memory of each method: (.*)", done.err)[1]) == arms
    assert re.findall(r"(?m)^(\w+) +\d+% .* (?:s|min) *$", done.out) == arms and "Of 16 differences" in done.out
    note = " ".join(done.out.split())
    assert re.search(r"Rows rewritten: raft \d+ of 32, dart \d+ of 32", note)
    assert re.search(r"Task: the share that passes, over \d+ items of \w+", note)
    for arm in arms:
        manifest = json.loads(Path(f"runs/clinic_methods/models/{arm}-seed0/manifest.json").read_text())
        assert f" {arm} {manifest['learning_rate']:.1e}" in note.partition("Learning rates:")[2]
    folder = Path("runs/clinic_methods")
    assert len(list((folder / "models").iterdir())) == 3 * len(arms)
    report = (folder / "report.md").read_text()
    assert "Of 16 differences" in report and all(f"`{arm}` (method " in report for arm in arms)


@pytest.mark.parametrize(("options", "epochs"), [({}, 2), ({"purpose": "shorten"}, None)])
def test_the_methods_that_learn_the_models_solutions_get_two_epochs(options, epochs):
    spec = refinery.init(write_rows("sums.jsonl", worked()), "lab", methods="anchored,sft_refined,dart", **options)
    limits = {name: method.params.rewritten_epochs for name, method in spec.train.methods.items()}
    assert limits == {"sft": None, "anchored": epochs, "sft_refined": epochs, "dart": None, "dart_prompted": None}
