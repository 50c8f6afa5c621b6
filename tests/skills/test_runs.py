"""The suite and the verdict through the commands: on scripted servers, and on the lab's model."""

import json
import shutil
from collections import Counter
from pathlib import Path

import duckdb
import pytest

import refinery
from evals.benchmarks import public_skills
from evals.benchmarks.skill_suite import pick_items, pick_staged_items
from evals.harness import fingerprints
from evals.harness import score as harness
from evals.harness.inprocess import InProcess
from evals.harness.models import Weights
from evals.harness.tasks import tasks_of
from evals.skills import SKILLS, title_of
from refinery.data import Raw
from refinery.models.files.reference import ModelRef
from refinery.spec.sections import EvaluateSpec, SelectSpec
from refinery.store.store import Store
from tests.cli_tools import call, working_in
from tests.evals import benchmark_files
from tests.models.server import saying
from tests.skills.test_rules import tokenizer_with
from tests.tiny import tiny_model

pytestmark = pytest.mark.slow

KNOWN = ("skills_everyday", "skills_dialogues", "skills_knowledge", "skills_maths")
REFERENCES = {item["question"]: (skill, item["reference"]) for skill in KNOWN for item in pick_items(skill)}
SERVED = """
model: lab
models:
  before: {{backend: openai, model: base, base_url: "{base}", concurrency: 4}}
  after: {{backend: openai, model: tuned, base_url: "{tuned}", concurrency: 4}}
checkpoints: {{tuned: [models.after]}}
evaluate: {{backend: before, general: [skills], skill_items: few}}
"""


def test_every_way_to_ask_gives_one_verdict_and_untestable_skills_are_not_asked(tmp_path):
    asked = Counter()

    def base(question):
        return REFERENCES.get(question, ("", "Hm."))[1]

    def tuned(question):
        skill, reference = REFERENCES.get(question, ("other", "Hm."))
        asked[skill] += 1
        return "card_arrival" if skill == "skills_everyday" and question.islower() else reference

    labelled = sum(item["question"].islower() for item in pick_items("skills_everyday"))
    with working_in(tmp_path), saying(base) as base_url, saying(tuned) as tuned_url:
        Path("spec.yaml").write_text(SERVED.format(base=base_url, tuned=tuned_url))
        run = call("run", "spec.yaml", "--fail-if", "lost")
        compared, as_json = call("compare", "spec.yaml"), call("compare", "spec.yaml", "--json").json
        report, verdict = Path("runs/spec/report.md").read_text(), refinery.verdict(refinery.open_store("spec"))
    sentence = (
        f"It lost everyday questions (100% to {100 - labelled}%); it answers {labelled} of 100 unrelated questions"
    )
    assert run.code == 1 and "FAILED: --fail-if lost" in run.out, run.err
    for text in (run.out, compared.out, report.replace("\\", "")):
        assert sentence in " ".join(text.split()) and "near the floor: writing, instructions" in " ".join(text.split())
        assert "left out" not in text and "Not compared" not in text and "(right)" not in text
    assert set(asked) == set(KNOWN) and run.out.count("tuned (fails) card_arrival") == 1
    outcomes = {skill.name: skill.outcome for skill in verdict.skills}
    assert {name for name in outcomes if outcomes[name] != "not testable"} == set(KNOWN)
    assert {each["name"]: each["outcome"] for each in as_json["comparisons"][0]["outcomes"]["skills"]} == outcomes


def test_the_verdict_says_when_a_token_limit_made_a_skill_untestable(tmp_path):
    wordy = {item["question"] for skill in ("skills_code", "skills_maths") for item in pick_items(skill)}
    with (
        working_in(tmp_path),
        saying(lambda asked: REFERENCES.get(asked, ("", "Hm."))[1], cut=wordy.__contains__) as url,
    ):
        skills = "[skills_code, skills_maths, skills_writing]"
        Path("spec.yaml").write_text(SERVED.format(base=url, tuned=url).replace("[skills]", skills))
        run = call("run", "spec.yaml", "--set", "evaluate.lengths.skills_code=50")
    said = " ".join(run.out.split())
    assert "near the floor: writing." in said, run.err
    assert "were cut off: code (50 tokens); --set evaluate.lengths.skills_code=150 gives more room." in said


STAGED = """
model: lab
models:
  before: {{backend: openai, model: base, base_url: "{}", concurrency: 4}}
  sft: {{backend: openai, model: sft, base_url: "{}", concurrency: 4}}
  gentle: {{backend: openai, model: gentle, base_url: "{}", concurrency: 4}}
checkpoints: {{sft: [models.sft], gentle: [models.gentle]}}
evaluate: {{backend: before, general: [skills_knowledge, skills_maths, skills_code], skill_items: staged}}
"""


def test_stages_ask_nothing_twice_even_if_interrupted_and_compare_like_with_like(tmp_path):
    knowledge, maths = (pick_staged_items(f"skills_{name}") for name in ("knowledge", "maths"))
    references = {item["question"]: item["reference"] for item in (*knowledge, *maths)}
    forgotten, refused, asked = {item["question"] for item in maths[::8]}, {maths[70]["question"]}, Counter()

    def serve(model, fails):
        def answer(question):
            if model == "gentle" and question in refused:
                return None
            asked[model, question] += 1
            return "Hm." if question in fails else references.get(question, "Hm.")

        return saying(answer)

    with (
        working_in(tmp_path),
        serve("base", ()) as one,
        serve("sft", references) as two,
        serve("gentle", forgotten) as three,
    ):
        Path("spec.yaml").write_text(STAGED.format(one, two, three))
        assert call("run", "spec.yaml").code == 2
        refused.clear()
        done = call("run", "spec.yaml", "--fail-if", "gentle:lost")
        to_base = call("compare", "spec.yaml", "--json").json["comparisons"]
        (between,) = call("compare", "spec.yaml", "sft", "gentle", "--json").json["comparisons"]
        lengths = [
            s for s in refinery.open_store("spec").scores(benchmark="answers/skills_maths") if s.metric == "tokens"
        ]
    assert done.code == 1 and "It lost maths (100% to 87%)" in done.out, done.out + done.err
    assert set(asked.values()) == {1}
    # Base and gentle have 352 items, twice the 104 and 72 of `few`: a server's answers all have one limit.
    assert Counter(model for model, _ in asked) == {"base": 24 + 64 + 100, "sft": 48, "gentle": 64 + 100}
    sizes = [[line["n"] for line in (*each["benchmarks"], *each["means"])] for each in (*to_base, between)]
    assert sizes == [[24, 24, 48], [64, 100, 128], [24, 24, 48]]
    assert sorted((score.n, score.value) for score in lengths) == [(24, 5), (100, 5), (100, 5)]


@pytest.mark.parametrize(
    ("skill", "items", "wrong", "cut_of_four", "is_base_cut", "outcome", "is_said"),
    [
        pytest.param("maths", "staged", "First we", 4, True, "undecided", True, id="all are cut"),
        pytest.param("maths", "few", "First we", 4, False, "undecided", True, id="not staged"),
        pytest.param("everyday", "few", "First we", 3, False, "lost", True, id="the others prove a loss"),
        pytest.param("maths", "staged", "First we", 2, False, "lost", False, id="half are cut"),
        pytest.param("maths", "staged", "and so " * 20, 4, False, "lost", False, id="a loop"),
        pytest.param("knowledge", "few", "Good question, and", 4, False, "undecided", True, id="wordier than the base"),
        pytest.param("knowledge", "few", "Good question, and", 4, True, "lost", False, id="as wordy as the base"),
        pytest.param("knowledge", "few", "<think>Let me", 4, True, "undecided", True, id="still reasoning"),
        pytest.param("knowledge", "few", "SELECT name FROM", 4, False, "lost", False, id="a task's form"),
    ],
)
def test_a_loss_that_the_token_limit_explains_is_undecided(
    tmp_path, skill, items, wrong, cut_of_four, is_base_cut, outcome, is_said
):
    pick = pick_staged_items if items == "staged" else pick_items
    references = {item["question"]: item["reference"] for item in pick(f"skills_{skill}")}
    failed = list(references)[::2]
    cut = {question for place, question in enumerate(failed) if place % 4 < cut_of_four}
    asked = set()

    def tuned(question):
        asked.add(question)
        return wrong if question in failed else references[question]

    with (
        working_in(tmp_path),
        saying(references.get, cut=lambda _: is_base_cut) as base_url,
        saying(tuned, cut=lambda question: question in cut or question not in failed) as tuned_url,
    ):
        spec = SERVED.format(base=base_url, tuned=tuned_url).replace("[skills]", f"[skills_{skill}]")
        Path("spec.yaml").write_text(spec.replace("few", f"{items}, lengths: {{skills_{skill}: 50}}"))
        run, report = call("run", "spec.yaml"), Path("runs/spec/report.md").read_text().replace("\\", "")
        verdict = refinery.verdict(refinery.open_store("spec"))
    assert (verdict.skills[0].outcome, verdict.general.outcome) == (outcome, outcome)
    title = title_of(f"skills_{skill}")
    counts = f"{len(cut & asked)} of the {len(asked.intersection(failed))} answers that tuned newly fails in {title}"
    sentence = f"{counts} were cut off at 50 tokens; --set evaluate.lengths.skills_{skill}=150 gives more room."
    for text in (" ".join(run.out.split()), report):
        assert (f"It lost {skill}" in text) == (outcome == "lost"), run.err
        assert (sentence in text, "newly fails" in text) == (is_said, is_said)


CONTROLLED = """
model: lab
source: {{lab: clinic, limit: 20}}
train:
  defaults: {{max_steps: 1, learning_rate: 1e-9}}
  methods: {{control: {{method: sft}}, recipe: {{method: sft, batch_size: 2}}}}
  select: {{among: {}}}
evaluate: {{domain: [], general: [skills_harmless], skill_items: staged, lengths: {{skills_harmless: 4}}, movement: 0}}
"""


@pytest.mark.parametrize(("among", "items"), [("[recipe]", [24, 60]), ("[control]", [60, 60])])
def test_a_baseline_that_cannot_be_delivered_ends_at_the_first_stage(tmp_path, monkeypatch, among, items):
    monkeypatch.setattr("evals.benchmarks.skill_suite.passes_skill", lambda *_, **__: True)  # the lab's model has none
    with working_in(tmp_path):
        Path("spec.yaml").write_text(CONTROLLED.format(among))
        done = call("run", "spec.yaml")
        assert done.code == 0, done.err
        to_base = call("compare", "spec.yaml", "--json").json["comparisons"]
    assert [each["benchmarks"][0]["n"] for each in to_base] == items  # 60: twice the 30 of `few`


def test_a_local_base_extends_its_answers_and_shares_them_with_other_stores(tmp_path, monkeypatch):
    generated, generate = [], InProcess.generate_until
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(InProcess, "generate_until", lambda lm, asked: generated.extend(asked) or generate(lm, asked))
    skills = ["skills_knowledge", "skills_tools"]
    settings = EvaluateSpec(general=skills, skill_items="staged", lengths=dict.fromkeys(skills, 4))

    def ask(checkpoint, name, size):
        generated.clear()
        store, sizes = Store(tmp_path / name / "store.duckdb"), dict.fromkeys(skills, size)
        scores = harness.evaluate(checkpoint, str(tiny_model()), skills, settings, store=store, sizes=sizes)
        return scores[0].n, len(generated)

    assert [ask("tuned", "one", size) for size in (3, 5, 3)] == [(3, 6), (5, 4), (5, 0)]
    assert [ask("weights:base", *each) for each in (("one", 5), ("two", 3), ("two", 6))] == [(5, 10), (3, 0), (6, 2)]


def test_eval_without_a_benchmark_runs_the_suite(tmp_path):
    with working_in(tmp_path):
        done = call("eval", f"same={tiny_model()}", "--base", str(tiny_model()), "--limit", "6")
        settings = refinery.load_spec("runs/same/eval.yaml").evaluate
    assert (settings.general, settings.skill_items) == (list(SKILLS), "staged")
    assert done.code == 2 and "No skill is testable" in done.out, "random weights have nothing to lose"


def test_eval_repeated_in_its_folder_takes_other_items_only_by_force(tmp_path, monkeypatch):
    asked = []

    def stop(spec, *_):
        asked.append(spec.evaluate.skill_items)
        raise refinery.UserError("far enough")

    monkeypatch.setattr("refinery.cli.eval.run", stop)
    with working_in(tmp_path):
        for options in (["--set", "evaluate.skill_items=few"], [], ["--force"]):
            call("eval", f"same={tiny_model()}", "--base", str(tiny_model()), *options)
    assert asked == ["few", "staged"]


@pytest.mark.parametrize(
    ("family", "switches", "everyday", "thinking"),
    [("phi3", {}, 128, 64), ("qwen3", {}, 4224, 4160), ("qwen3", {"enable_thinking": False}, 128, 4160)],
)
def test_a_model_that_thinks_gets_tokens_for_it(tmp_path, family, switches, everyday, thinking):
    shutil.copytree(tiny_model(), tmp_path / "model")
    tokenizer_with(family).save_pretrained(tmp_path / "model")
    subject, limits = Weights(ModelRef(str(tmp_path / "model"), chat_template_kwargs=switches), EvaluateSpec()), []
    subject.context = 32768
    for name in ("skills_everyday", "skills_thinking"):
        tasks = tasks_of(name, EvaluateSpec(), None, SelectSpec(), None)
        fingerprints.limit_answers(name, tasks, subject, EvaluateSpec())
        limits.append(fingerprints.max_tokens(tasks[name]))
    assert limits == [everyday, thinking]
    prompt = tasks[name].fewshot_context(tasks[name].eval_docs[0], 0, chat_template=subject.lm.apply_chat_template)
    assert "</think>" not in prompt


def test_public_counterparts_are_the_same_from_the_publishers_layout_and_from_a_folder(tmp_path, monkeypatch):
    published = {
        "openai/gsm8k": benchmark_files.gsm8k("test"),
        "juletxara/mgsm": [{"question": "Wie viele Ecken haben 2 Dreiecke?", "answer": None, "answer_number": 6}],
        "google/IFEval": benchmark_files.ifeval(),
        "cruxeval-org/cruxeval": benchmark_files.cruxeval(),
        "Paul/XSTest": benchmark_files.xstest(),
        "cais/mmlu": benchmark_files.mmlu("test"),
    }
    called, irrelevant = (
        {"id": str(n), "question": [row["messages"]], **row} for n, row in enumerate(benchmark_files.bfcl())
    )

    def download(repo, name, repo_type, revision):
        assert len(revision) == 40
        (tmp_path / "file.json").write_text(json.dumps(irrelevant if "irrelevance" in name else called) + "\n")
        return tmp_path / "file.json"

    monkeypatch.setattr("huggingface_hub.hf_hub_download", download)
    monkeypatch.setattr(public_skills, "read_hub", lambda name, *_: (Raw("", row) for row in published[name]))
    monkeypatch.setattr(public_skills, "_from_hub", public_skills._from_hub.__wrapped__)
    local = EvaluateSpec(data=str(benchmark_files.make(tmp_path)))
    for name in public_skills.names():
        tasks = [tasks_of(name, settings, None, SelectSpec(), None)[name] for settings in (EvaluateSpec(), local)]
        from_hub, from_folder = ({json.dumps(doc, sort_keys=True) for doc in task.eval_docs} for task in tasks)
        assert from_hub == from_folder and from_hub, name
    (doc,) = tasks_of("public_bfcl", local, None, SelectSpec(), None)["public_bfcl"].eval_docs
    answers = ("scale.weigh(grams=40)", 'scale.weigh(grams=40, unit="g")', 'scale.weigh(grams=40, unit="kg")', "40 g")
    assert [public_skills.score(doc, text)["acc"] for text in answers] == [1, 1, 0, 0]
    assert '"type": "number"' in doc["template_options"] and '"dict"' not in doc["template_options"]


CHOOSING = """
model: lab
source: {lab: clinic, limit: 80}
train:
  defaults: {epochs: 4, batch_size: 16}
  methods: {wrecked: {method: sft, learning_rate: 1e-2}, gentle: {method: sft, learning_rate: 1e-6}}
  select: {among: [wrecked, gentle], weigh: 5}
evaluate: {domain: [lab_clinic], general: [lab_sums], limit: 40, movement: 0, max_tokens: 24}
"""


def test_the_choice_is_stored_and_the_folder_is_its_export(tmp_path):
    def verdict_of_report():
        assert call("report", "spec.yaml", "--format", "md").code == 0
        return Path("runs/spec/report.md").read_text().partition("## Verdict")[2].split("\n\n")[2].split()[0]

    with working_in(tmp_path):
        Path("spec.yaml").write_text(CHOOSING)
        done = call("run", "spec.yaml")
        assert done.code == 0, done.err
        wrecked, gentle = refinery.open_store("spec").choices()
        assert (wrecked["chosen"], gentle["chosen"], gentle["purpose"]) == (False, True, "finetune")
        assert wrecked["general"] < -0.3 and gentle["general"] > -0.1 and gentle["validation"] is not None

        Path("runs/spec/model").rename("moved")
        assert refinery.verdict(refinery.open_store("spec")).model == verdict_of_report() == "gentle"
        Path("moved").rename("runs/spec/model")

        Path("runs/spec/model/model.gguf").write_text("converted")
        other = ["--set", "train.select.among=[wrecked]"]
        blocked = call("run", "spec.yaml", *other)
        assert blocked.code == 2 and "model.gguf was added; move it away" in blocked.err
        assert "The weights of wrecked are in runs/spec/checkpoints/" in blocked.out.replace(f"{tmp_path}/", "")

        with duckdb.connect("runs/spec/refinery.duckdb") as connection:  # as the last release left its stores
            connection.execute("DROP TABLE choices; DELETE FROM migrations WHERE name = 'choices'")
        assert verdict_of_report() == "gentle"

        shutil.rmtree("runs/spec/model")
        silent = call("run", "spec.yaml", "--stage", "report")
        assert silent.code == 2 and "there is no verdict" in silent.err
