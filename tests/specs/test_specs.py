"""The ready specs: all of them load, together they use everything there is, and they run on the small model."""

import functools
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from refinery.checks.faithfulness import split_statements
from refinery.diagnostics import all_families
from refinery.diagnostics._judging import Sheet, differing
from refinery.diagnostics._pairs import read_pairs
from refinery.graph.run import run_graph
from refinery.lab import items
from refinery.models.settings import ModelSpec
from refinery.ops import check_answer, fuse, rewrite, select, self_first, synthesize
from refinery.spec import catalog, yaml
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.store import Store
from tests.bench import lab_data
from tests.cli_tools import call
from tests.documents.writer import ask_about
from tests.models.server import saying
from tests.public_data import is_public

ROOT = Path(__file__).parents[2]
SPECS = sorted((ROOT / "specs").glob("*.yaml"))
LAB = [
    "raft_stage1",
    "sdft2024",
    "s3ft",
    "mind_the_gap",
    "rewriting_agent",
    "sdft_demonstrations",
    "knowledge_qa",
    "magpie",
    "ssr",
    "judged",
    "aims",
]
"""They run on the shipped model as they are; so do filters and shaping, which have tests of their own."""


def load(name: str, overrides: list[str] | tuple[str, ...] = ()):
    path = ROOT / "specs" / f"{name}.yaml"
    return load_spec(path, list(overrides), files=not is_public(path))


@pytest.fixture(autouse=True)
def in_the_root(monkeypatch, tmp_path_factory):
    """With a row in the shape of the Alpaca data, which are not shipped."""
    data = tmp_path_factory.mktemp("data")
    (data / "alpaca").mkdir()
    row = {"instruction": "Name a colour.", "input": "", "output": "Red."}
    (data / "alpaca" / "alpaca_train.json").write_text(json.dumps([row]), "utf-8")
    monkeypatch.setenv("REFINERY_DATA", str(data))
    monkeypatch.chdir(ROOT)


@pytest.mark.parametrize("path", SPECS, ids=lambda path: path.stem)
def test_no_ready_spec_trains_or_rehearses_on_what_it_is_judged_by(path: Path) -> None:
    spec = load(path.stem)
    names = [*spec.evaluate.domain, *spec.evaluate.general] if spec.evaluate else []
    asked = {item["question"] for name in names if name.startswith("lab_") for item in items(name)}
    for source in (spec.source, *spec.sources.values()):
        if source and source.path and asked:
            rows = [json.loads(line) for line in Path(source.path).read_text("utf-8").splitlines()]
            assert not asked & {row.get("question") for row in rows}, source.path


def test_general_prompts_are_the_long_tables_first_ones() -> None:
    written = (ROOT / "specs" / "lab_general.jsonl").read_text("utf-8")
    assert written == lab_data.text(lab_data.general()[:60])


def test_articles_are_those_of_the_long_tables_in_parts() -> None:
    assert (ROOT / "specs" / "lab_articles.jsonl").read_text("utf-8") == lab_data.text(lab_data.texts())


@pytest.fixture
def folder(tmp_path, monkeypatch) -> Path:
    """An empty folder beside the specs, where runs and exports go."""
    shutil.copytree(ROOT / "specs", tmp_path / "specs")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def refine(name: str, folder: Path, *overrides: str):
    """(result of each step by name, store) of a spec's graph."""
    store = Store(folder / f"{name}.duckdb")
    return run_graph(load(name, overrides), store), store


@pytest.mark.parametrize("path", SPECS, ids=lambda path: path.stem)
def test_loads_and_says_how_to_run_it(path: Path) -> None:
    spec = load(path.stem)
    first, second, *_ = path.read_text("utf-8").splitlines()
    assert first.startswith("# Run: ") and first.endswith(f"refinery run specs/{path.name}")
    assert second == "# yaml-language-server: $schema=refinery.schema.json"
    assert spec.name == path.stem


@functools.cache
def load_all() -> dict[str, Spec]:
    return {path.stem: load(path.stem) for path in SPECS}


def steps() -> Iterator[tuple[str, str, object]]:
    for stem, spec in load_all().items():
        for name, step in spec.graph.items():
            yield f"{stem}.{name}", step.op, step.params


def test_every_op_has_a_spec() -> None:
    used = {op for _, op, _ in steps()}
    assert used == set(catalog.names(catalog.OPS)) - {"pair_answers", "review"}  # the commands add these


@pytest.mark.slow
def test_every_backend_has_a_spec() -> None:
    known = set(ModelSpec.model_fields["backend"].annotation.__args__)
    assert {model.backend for spec in load_all().values() for model in spec.models.values()} == known


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "field"),
    [
        (check_answer, "kind"),
        (fuse, "rule"),
        (select, "by"),
        (synthesize, "kind"),
        (self_first, "preset"),
    ],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_every_choice_has_a_spec(module, field: str) -> None:
    def choices(annotation) -> set[str]:
        found = set()
        for part in getattr(annotation, "__args__", ()):
            found |= {part} if isinstance(part, str) else choices(part)
        return found

    wanted = choices(module.Params.model_fields[field].annotation)
    used = {getattr(params, field) for _, _, params in steps() if type(params) is module.Params}
    if (module, field) == (select, "by"):
        wanted = wanted - {"judge"}  # a model as judge: judge, check_answer and fuse show it
    assert wanted == used


@pytest.mark.slow
def test_the_papers_presets_have_specs() -> None:
    used = {params.preset for _, op, params in steps() if op == "rewrite" and params.preset}
    assert {"raft", "sdft2024_using", "sdft2024_refer", "agent"} <= used <= set(rewrite.PRESETS)


# -- specs that ask no model -------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_filters(folder: Path) -> None:
    """Which draft each check lets through, worked out by reading the rows."""
    results, store = refine("filters", folder)
    assert all(sum(result.counts.values()) for result in results.values())
    spec = load("filters")
    rows = {}
    for name in spec.graph:
        for outcome in _outcomes(store, name):
            rows[name, outcome.example_id] = outcome
    drafts = [json.loads(line) for line in (ROOT / "specs" / "drafts.jsonl").read_text("utf-8").splitlines()]
    right = {
        "last_word": [0, None],
        "exact": [0, None],
        "contains": [0, 0],
        "number": [0, 0],
        "boxed": [0, 0],
        "choice": [0, 0],
        "math": [0, 0],
        "tool_call": [0, 0],
        "numbers": [0, 1],
        "entities": [0, 0],
        "regex": [0, 1],
        "json_schema": [0, None],
    }
    for kind, winners in right.items():
        outcomes = [o for (name, _), o in rows.items() if name == kind]
        asked = [row for row in drafts if row["kind"] == kind]
        assert len(outcomes) == len(asked) == 2
        for row, winner in zip(asked, winners, strict=True):
            (outcome,) = [o for o in outcomes if o.example.question == row["question"]]
            assert outcome.example.response == (row["answer"] if winner is None else row["drafts"][winner]), kind
            assert (outcome.action == "fell_back") == (winner is None), kind
    prose = [row for row in drafts if row["kind"] == "prose"]
    best = [0, 0, 1, 1, 1, 1]  # a copy, German, a refusal, a leak, repetition, too short: the other draft wins
    by_question = {o.example.question: o.example.response for (name, _), o in rows.items() if name == "close"}
    assert by_question == {row["question"]: row["drafts"][i] for row, i in zip(prose, best, strict=True)}
    assert sum(name == "checked" for name, _ in rows) == len(drafts)


def _outcomes(store: Store, name: str) -> list:
    return store.outcomes(store.last_step(name)["fingerprint"])


def exported(path: Path) -> list[dict]:
    """Each row's own columns."""
    rows = [json.loads(line) for line in path.read_text("utf-8").splitlines()]
    return [json.loads(row["refinery_columns"]) for row in rows]


@pytest.mark.slow
def test_shaping(folder: Path) -> None:
    results, store = refine("shaping", folder)
    assert all(sum(result.counts.values()) for result in results.values())
    dropped = {reason: n for (action, reason), n in results["clean"].counts.items() if action == "dropped"}
    assert dropped["contaminated"] >= 20  # all twenty test items stand in the source
    tests = {o.example.question for o in _outcomes(store, "heldout")}
    left = [o.example for o in _outcomes(store, "even") if o.action != "dropped"]
    assert len(left) == 120 and not tests & {example.question for example in left}
    keys = [example.meta["key"] for example in left]
    assert {keys.count(key) for key in keys} == {10}  # twelve answer words, evenly
    rows = exported(folder / "runs/shaping/rows.jsonl")
    general = sum("topic" in row for row in rows)
    assert general == pytest.approx(0.2 * len(rows), abs=1)
    assert {row["size"] for row in rows} == {"long", "short"}
    assert (folder / "runs/shaping/dataset/data/train.parquet").is_file()
    lighter = list(_outcomes(store, "lighter"))
    gone = [each.scores["cost"] for each in lighter if each.action == "dropped"]
    assert len(gone) == round(0.1 * len(rows))  # the longest answers
    assert min(gone) >= max(len(each.example.response) for each in lighter if each.example)


# -- specs with a server -----------------------------------------------------------------------------------------------


def reply(text: str) -> str:
    """Pairs where pairs are asked for, grades where grades are, and else the known answer with a word before it."""
    if '"pairs"' in text:
        article = text.split("\n")[2]
        sentence = article.split(". ")[1 if "comparison" in text else 0]
        return json.dumps({"pairs": [{"question": f"What about {sentence}?", "answer": sentence}]})
    if "Grade an answer" in text:
        return '{"correctness": 5, "completeness": 5, "clarity": 4}'
    return "Well: " + text.partition("Known answer:\n")[2].partition("\n\nAnswer the question")[0]


@pytest.fixture
def url() -> Iterator[str]:
    with saying(reply) as address:
        yield address


@pytest.mark.slow
def test_questions_of_articles(folder: Path, url: str) -> None:
    path = folder / "specs" / "knowledge_qa.yaml"
    lines = path.read_text("utf-8").replace("lab_articles", "articles").splitlines()
    path.write_text("\n".join(line for line in lines if not line.endswith("# lab")), "utf-8")
    store = Store(folder / "served.duckdb")
    results = run_graph(load_spec(path, [f"models.self={{backend: openai, model: any, base_url: '{url}'}}"]), store)
    assert results["asked"].counts[("created", "ok")] == 8  # four articles, one pair of each kind
    rows = exported(folder / "runs/knowledge_qa/pairs.jsonl")
    held = [o for o in _outcomes(store, "held") if o.example.split == "test"]
    assert len(rows) == 6 and len(held) == 2  # one article of four is held out, with both its questions
    assert {row["kind"] for row in rows} == {"direct", "indirect"}
    assert not {row["title"] for row in rows} & {o.example.meta["title"] for o in held}


@pytest.mark.slow
def test_checked_questions_reach_every_sentence_in_two_passes(folder: Path, monkeypatch) -> None:
    def write(prompt):
        """Three sentences at a time; the first pass also invents a pair."""
        text = prompt.split("\n\n")[1]
        pairs = [ask_about(each) for each in split_statements(text)[: 3 if text in articles else None]]
        invented = [{"question": "What does the town's ferry cost?", "answer": "The ferry costs 987 euros."}]
        return json.dumps({"pairs": pairs + invented * (text in articles)})

    articles = [json.loads(line)["text"] for line in Path("specs/articles.jsonl").read_text("utf-8").splitlines()]
    rules_alone = [f"graph.{step}.cross_encoder=null" for step in ("supported", "supported_again")]
    loose = [f"graph.{step}.{key}" for step in ("asked", "asked_again") for key in ("max_overlap=1", "n=9")]
    with saying(write) as url:
        monkeypatch.setenv("REFINERY_SERVER", url)
        run_graph(load_spec("specs/checked_questions.yaml", [*rules_alone, *loose]), Store(folder / "s.duckdb"))
    written = (folder / "runs/checked_questions/pairs.jsonl").read_text("utf-8")
    missing = [each for text in articles for each in split_statements(text) if json.dumps(each)[1:-1] not in written]
    assert not missing and "ferry costs" not in written


@pytest.mark.slow
def test_served(folder: Path, url: str, monkeypatch) -> None:
    """Without the scorer, for which this machine would need vLLM."""
    monkeypatch.setenv("REFINERY_SERVER", url)
    path = folder / "specs" / "served.yaml"
    document = yaml.read(path).data
    del document["models"]["scorer"], document["graph"]["likeliest"]
    document["graph"]["joined"]["from"] = "graded"
    path.write_text(json.dumps(document), "utf-8")
    store = Store(folder / "served.duckdb")
    results = run_graph(load_spec(path, ["source.limit=4"]), store)
    graded = _outcomes(store, "graded")
    assert results["close"].rows == len(graded) > 0
    for outcome in graded:
        if not outcome.example.fell_back:
            assert outcome.example.response == f"Well: {outcome.example.answer}"
            assert outcome.scores["mean"] == pytest.approx(14 / 3)
    assert (folder / "runs/served/rows.jsonl").is_file()


# -- on the shipped model ----------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("name", LAB)
def test_runs_on_the_small_model(name: str, folder: Path) -> None:
    """Twenty rows, and something came of it at every step."""
    results, _ = refine(name, folder, "source.limit=20")
    for step, result in results.items():
        assert sum(result.counts.values()) > 0, step
    happened = sum(
        n for r in results.values() for (action, _), n in r.counts.items() if action in ("changed", "created")
    )
    assert happened > 0


@pytest.mark.slow
def test_the_list_of_specs_for_the_small_model_is_whole() -> None:
    trained = {stem for stem, spec in load_all().items() if spec.train}
    servers = {"alpaca", "checked_questions", "served"}
    assert {*LAB, "filters", "shaping"} == {path.stem for path in SPECS} - trained - servers


@pytest.mark.slow
def test_every_family_of_diagnostics_can_be_taken(folder: Path) -> None:
    """Of `judged`, with a person's judgements besides."""
    spec = folder / "specs" / "judged.yaml"
    text = spec.read_text("utf-8")
    spec.write_text(text.replace("specs/lab_mixed.jsonl\n", "specs/lab_mixed.jsonl\n  limit: 20\n"), "utf-8")
    done = call("run", str(spec), "--stage", "refine")
    assert done.code == 0, done.err
    store = Store(folder / "runs" / "judged" / "refinery.duckdb")
    fingerprint = store.last_step("likeliest")["fingerprint"]
    pairs = {pair.id: pair for pair in differing(read_pairs(store, fingerprint, ""), 4, seed=0)}
    sheet = Sheet(fingerprint, "", 0, pairs)
    store.add_preferences([sheet.row({"id": each, "turn": 0, "choice": "a"}, "me") for each in pairs])
    asked = ["--model", "self", "--rows", "8", "--max-tokens", "32"]
    done = call("diagnose", str(spec), "--steps", "raw", "likeliest", *asked, "--json")
    assert done.code == 0, done.err
    (compared,) = done.json
    assert {row["family"] for row in compared["measures"]} == set(all_families())
