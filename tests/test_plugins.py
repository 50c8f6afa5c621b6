"""Additions from outside. The examples are those of docs/extending.md, run as they stand there."""

import asyncio
import json
import pickle
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

import refinery
from refinery.errors import UserError
from refinery.graph.cluster.worker import Worker
from refinery.plan.libraries import libraries
from refinery.spec import catalog, plugins
from refinery.spec.additions import RECORDS
from tests.cli_tools import call
from tests.ray_nodes import ray_nodes

ROOT = Path(__file__).parents[1]
PAGE = (ROOT / "docs" / "extending.md").read_text("utf-8")
FILES = dict(re.findall(r"```(?:python|yaml)\n# (\S+)\n(.*?)```", PAGE, re.DOTALL))
OPERATION = FILES["count_words.py"]
SOURCE = "source: {path: rows.jsonl, split: {train: 1.0}}\n"
SPEC = SOURCE + "graph:\n  counted: {op: count_words, from: source, max_words: 2}\n"
REFINE = ("run", "spec.yaml", "--stage", "refine")


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The page's files, and a spec that uses its operation on questions of one to four words."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(plugins.VARIABLE, "")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    rows = [{"question": " ".join(["why"] * n), "answer": f"It is {n}."} for n in range(1, 5)]
    for name, text in {**FILES, "spec.yaml": SPEC, "rows.jsonl": "\n".join(map(json.dumps, rows))}.items():
        Path(name).write_text(text)
    yield
    plugins._entry_points.cache_clear()


def add_own_packages() -> None:
    for package in ("trainers", "evals", "reports"):
        Path(package).mkdir()
        Path(package, "__init__.py").write_text("raise SystemExit('the project\\'s package was imported')")


def read_outcomes() -> list[tuple[str, str, int]]:
    return [(o.action, o.reason, o.scores["words"]) for o in refinery.open_store("runs/spec").outcomes("counted")]


COUNTED = [("kept", "ok", 1), ("kept", "ok", 2), ("dropped", "too_long", 3), ("dropped", "too_long", 4)]


def test_an_operation_from_a_file_runs() -> None:
    assert call(*REFINE, "--plugin", "count_words.py").code == 0
    assert read_outcomes() == COUNTED


def test_a_spec_alone_runs_no_code_and_names_the_option() -> None:
    Path("count_words.py").write_text("open('ran', 'w')")
    done = call("validate", "spec.yaml")
    assert done.code == 2 and "add `--plugin count_words.py`" in done.err and not Path("ran").exists()
    Path("count_words.py").unlink()
    assert "add your own with `--plugin FILE`" in call("validate", "spec.yaml").err


def test_each_file_is_of_one_kind() -> None:
    shipped = {package: set(catalog.names(package)) for package in RECORDS}
    for name in FILES.keys() - {"mine.yaml"}:
        refinery.load_plugin(name)
    added = [set(catalog.names(package)) - names for package, names in shipped.items()]
    assert added == [{"count_words"}, {"smoothed"}, {"doubles"}, {"longest"}]
    assert refinery.load_spec("mine.yaml").train.methods["soft"].params.smoothing == 0.2


def test_an_installed_package_adds_by_entry_point(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    declared = re.search(r'entry-points\."(.*)"\]\n(\w+) = "(.*)"', PAGE)
    site = tmp_path / "site"
    for name, text in {
        "my_package/__init__.py": "",
        "my_package/count_words.py": OPERATION,
        "my_package-1.0.dist-info/METADATA": "Name: my-package\nVersion: 1.0\n",
        "my_package-1.0.dist-info/entry_points.txt": "[{}]\n{} = {}\nbroken = my_package.gone\n".format(
            *declared.groups()
        ),
    }.items():
        (site / name).parent.mkdir(parents=True, exist_ok=True)
        (site / name).write_text(text)
    monkeypatch.syspath_prepend(site)
    plugins._entry_points.cache_clear()
    assert call(*REFINE).code == 0 and read_outcomes() == COUNTED
    with pytest.raises(UserError, match=r"^entry point broken of my-package: ModuleNotFoundError: .*my_package\.gone"):
        catalog.operation("broken")
    assert set(plugins.GROUPS.values()) <= set(re.findall(r"refinery\.\w+", PAGE))


def test_loading_a_file_again_takes_its_edit() -> None:
    refinery.load_plugin("count_words.py")
    Path("count_words.py").write_text(OPERATION.replace("VERSION = 1", "VERSION = 2"))
    assert catalog.operation("count_words").VERSION == 1
    refinery.load_plugin("count_words.py")
    assert catalog.operation("count_words").VERSION == 2


def test_a_filter_after_an_operation_that_keeps_the_text_drops() -> None:
    Path("spec.yaml").write_text(SPEC + "  short: {op: length_filter, from: counted, max: 1}")
    refinery.load_plugin("count_words.py")
    assert refinery.load_spec("spec.yaml").graph["short"].params.fallback == "drop"


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("gone.py", None, "gone.py: cannot be read (No such file or directory)"),
        ("count-words.py", OPERATION, "with a name like count_words.py"),
        ("empty.py", "", "empty.py defines none of `apply` (an operation), `build`"),
        ("mine.py", "VERSION = 1\ndef apply(example)\n", "mine.py:2: SyntaxError: expected ':'"),
        ("mine.py", "\nimport no_such_library", "mine.py:2: ModuleNotFoundError: No module named 'no_such_library'"),
        ("mine.py", OPERATION.replace("VERSION = 1", ""), "mine.py does not define VERSION = 1"),
        (
            "mine.py",
            OPERATION.replace("def apply", "def aply").replace("settle\n", "settle, render\n"),
            "`aply` looks like",
        ),
        ("mine.py", FILES["smoothed.py"].replace("VERSION", "VERISON"), "VERSION = 1 (`VERISON` looks like"),
        ("mine.py", FILES["smoothed.py"].replace("def build", "def bulid"), "def build(run) (`bulid` looks like"),
        ("mine.py", FILES["longest.py"].replace("def render", "def rendr"), "def render(data) (`rendr` looks like"),
        ("other/count_words.py", OPERATION, "have the same name"),
    ],
)
def test_a_broken_plugin_is_one_line(name: str, text: str | None, message: str) -> None:
    Path("other").mkdir()
    if text is not None:
        Path(name).write_text(text)
    done = call("validate", "spec.yaml", "--plugin", "count_words.py", "--plugin", name)
    assert (done.code, done.err.count("\n")) == (2, 1) and message in done.err


def test_a_file_that_failed_to_load_is_forgotten() -> None:
    Path("empty.py").touch()
    refinery.load_plugin("count_words.py")
    with pytest.raises(UserError):
        refinery.load_plugin("empty.py")
    assert list(refinery.load_spec("spec.yaml").graph) == ["counted"]


def test_a_plugin_does_not_replace_an_operation_of_ours() -> None:
    Path("sample.py").write_text(OPERATION)
    done = call("validate", "spec.yaml", "--plugin", "sample.py", "--set", "graph.counted.op=sample")
    assert done.code == 2 and 'sample.py: Refinery already has the operation "sample"' in done.err


def test_a_forgotten_return_names_the_file() -> None:
    Path("count_words.py").write_text(OPERATION.replace("return settle", "settle"))
    done = call(*REFINE, "--plugin", "count_words.py")
    assert done.code == 2 and "count_words.py: apply returned NoneType; return settle(" in done.err


@pytest.mark.parametrize(
    ("wrong", "hint"), [("example.text", "; it has answer, "), ("__import__('json').loads('x')", "(raised at ")]
)
def test_an_error_in_a_plugin_is_one_line_with_its_place(wrong: str, hint: str) -> None:
    Path("count_words.py").write_text(OPERATION.replace("example.question", wrong))
    line = OPERATION[: OPERATION.index("example.question")].count("\n") + 1
    done = call(*REFINE, "--plugin", "count_words.py")
    assert done.code == 2 and f"count_words.py:{line}: " in done.err.splitlines()[-1] and hint in done.err


def test_a_column_that_a_plugin_reads_is_used() -> None:
    Path("rows.jsonl").write_text('{"question": "Why?", "answer": "So.", "team": "a", "page": 1}\n')
    Path("count_words.py").write_text(OPERATION.replace("example.question", 'example.meta["team"]'))
    assert "nothing uses the columns page (" in call(*REFINE, "--plugin", "count_words.py").err


def test_what_a_plugin_masks_is_in_no_export_or_report() -> None:
    Path("rows.jsonl").write_text('{"question": "Who?", "answer": "Ask Ottilie.", "note": "Ottilie", "page": 1}\n')
    masking = OPERATION.replace("example, example.response,", "example, 'Ask [name].',").replace('"kept"', '"changed"')
    Path("count_words.py").write_text(masking)
    plugin = ("--plugin", "count_words.py")
    assert call(*REFINE, *plugin).code == 0
    assert "are left out" in call("export", "spec.yaml", "counted", *plugin, "--to", "all.jsonl").err
    assert call("report", "spec.yaml", "--long", *plugin).code == 0
    for text in map(Path.read_text, (Path("all.jsonl"), Path("runs/spec/report.md"))):
        assert "name" in text and "Ottilie" not in text


def test_an_operation_that_changes_text_despite_keeps_text_is_noted() -> None:
    assert "KEEPS_TEXT" not in call(*REFINE, "--plugin", "count_words.py").err
    changing = OPERATION.replace("example, example.response,", "example, 'other',").replace(
        "VERSION = 1", "VERSION = 2"
    )
    Path("count_words.py").write_text(changing)
    assert "count_words.py sets KEEPS_TEXT" in call(*REFINE, "--plugin", "count_words.py").err


def test_a_misspelt_hook_is_named_but_a_helper_is_not() -> None:
    extra = "def colums(params): return []\ndef note(): return 1\nONE = note()\nreads = (1, 2)\n"
    Path("count_words.py").write_text(extra + OPERATION)
    done = call("validate", "spec.yaml", "--plugin", "count_words.py")
    named = re.findall(r"count_words.py:(\d): `(\w+)` .* did you mean `(\w+)`", done.out + done.err)
    assert done.code == 0 and named == [("1", "colums", "columns"), ("4", "reads", "READS")]


def test_no_hook_of_ours_looks_misspelt() -> None:
    for package, record in RECORDS.items():
        for name in catalog.names(package):
            assert not record.read(catalog.module(package, name)).describe_typos()


@pytest.mark.slow
def test_a_process_that_unpickles_a_spec_has_its_plugins() -> None:
    refinery.load_plugin("count_words.py")
    code = "import pickle, sys; print(pickle.load(sys.stdin.buffer).graph['counted'].params)"
    spec = pickle.dumps(refinery.load_spec("spec.yaml"))
    done = subprocess.run([sys.executable, "-c", code], input=spec, capture_output=True, cwd="/")
    assert b"max_words=2" in done.stdout, done.stderr


def read_scorer(given: object) -> str:
    """Runs on a worker."""
    import inspect

    from refinery.spec import catalog

    return inspect.getsource(catalog.benchmark("doubles").module.score)


@pytest.mark.slow
def test_ray_workers_get_files_that_their_machine_lacks(tmp_path: Path) -> None:
    """The node starts before the plugins are loaded, so it inherits nothing of them."""
    from refinery.graph.cluster import connected

    add_own_packages()
    with ray_nodes(1, tmp_path / "ray.log") as nodes:
        for name in ("count_words.py", "doubles.py"):
            refinery.load_plugin(name)
            Path(name).unlink()
        with connected(nodes.address) as cluster:
            assert call(*REFINE, "--on", nodes.address).code == 0
            ((_, source),) = cluster.each(read_scorer, None, [()])
    assert read_outcomes() == COUNTED
    assert source == FILES["doubles.py"][FILES["doubles.py"].index("def score") :]


def test_a_worker_names_a_package_that_its_machine_lacks() -> None:
    lacking = asyncio.run(Worker.ready(None, None, refinery.__version__, "no_such_package"))
    assert lacking.endswith("has no no_such_package: install it on all machines")


def test_a_library_that_a_plugin_declares_is_asked_for() -> None:
    Path("count_words.py").write_text(OPERATION + "def libraries(params): return ['no_such_library']")
    refinery.load_plugin("count_words.py")
    _, missing, cure = libraries(refinery.load_spec("spec.yaml"))
    assert missing == ["no_such_library"] and cure.startswith("install the package that provides no_such_library")


@pytest.mark.slow
def test_the_pages_command_runs_in_a_project_with_packages_named_like_ours() -> None:
    add_own_packages()
    (command,) = re.findall(r"```sh\n(.*)\n", PAGE)
    done = subprocess.run([sys.executable, "-m", *command.split()], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    store = refinery.open_store("runs/mine")
    lengths = sorted(len(row.question.split()) for row in store.examples("counted"))
    assert lengths[-1] == 11 and any(outcome.reason == "too_long" for outcome in store.outcomes("counted"))
    assert {(score.benchmark, score.n) for score in store.scores() if score.metric == "acc"} == {("doubles", 20)}
    section = Path("runs/mine/report.md").read_text("utf-8").partition("The longest questions")[2]
    assert re.findall(r"\| +(\d+) \|", section) == [str(length) for length in lengths[:-4:-1]]


@pytest.mark.slow
def test_the_method_trains_on_the_smoothed_loss() -> None:
    """The first step's loss is the base model's, on a batch that holds all rows."""
    import torch
    from transformers import AutoModelForCausalLM, AutoTokenizer

    from refinery.lab import BASE
    from trainers.data import prepare

    refinery.load_plugin("smoothed.py")
    method = "{method: smoothed, smoothing: 0.2, max_steps: 1, batch_size: 4, dtype: float32}"
    Path("spec.yaml").write_text(f"{SOURCE}train: {{methods: {{soft: {method}}}}}")
    store = refinery.run(refinery.load_spec("spec.yaml"), ["refine", "train"])
    (loss,) = store.df("SELECT value FROM training_metrics WHERE name = 'loss'")["value"]

    model = AutoModelForCausalLM.from_pretrained(BASE, dtype="float32")
    rows = prepare(store.examples("source"), AutoTokenizer.from_pretrained(BASE), max_length=256).rows
    logits = torch.cat([model(torch.tensor([r.prompt + r.answer])).logits[0, len(r.prompt) - 1 : -1] for r in rows])
    log_p, targets = logits.log_softmax(-1), [token for row in rows for token in row.answer]
    expected = -(0.8 * log_p[range(len(targets)), targets] + 0.2 * log_p.mean(-1)).mean()
    assert loss == pytest.approx(expected.item(), rel=1e-4)


def test_the_benchmarks_last_word_counts() -> None:
    refinery.load_plugin("doubles.py")
    score = catalog.benchmark("doubles").module.score
    assert [score({"reference": "20"}, text)["acc"] for text in ("It is 20", "20 is wrong", "")] == [1, 0, 0]


def test_a_plugins_digest_covers_its_code_and_its_helpers_but_no_comments() -> None:
    def digest_after(file: str, text: str) -> str:
        Path(file).write_text(text)
        refinery.load_plugin("count_words.py")
        return plugins.digest_code(catalog.operation("count_words").module)

    code = OPERATION + "\n\ndef _limit():\n    from limits import WORDS\n    return WORDS\n"
    Path("limits.py").write_text("WORDS = 2")
    first = digest_after("count_words.py", code)
    assert digest_after("count_words.py", f"# why\n{code}") == first
    assert len({first, digest_after("limits.py", "WORDS = 3"), digest_after("count_words.py", f"{code}_X = 1")}) == 3
    assert plugins.digest_code(catalog.operation("generate").module) == ""


def test_an_installed_plugins_digest_covers_its_package_alone(tmp_path: Path) -> None:
    Path("shop").mkdir()
    Path("shop/op.py").write_text("import library\nfrom . import limits")
    module = ModuleType("shop.op")
    module.__file__ = str(tmp_path / "shop/op.py")
    digests = []
    for file, text in [("shop/limits.py", "WORDS = 2"), ("library.py", "X = 1"), ("shop/limits.py", "WORDS = 3")]:
        Path(file).write_text(text)
        digests.append(plugins.digest_code(module))
    assert digests[0] == digests[1] != digests[2]


def test_an_edited_operation_runs_again() -> None:
    def read_fingerprint() -> str:
        refinery.load_plugin("count_words.py")
        assert call(*REFINE).code == 0
        sql = "SELECT fingerprint FROM steps WHERE name = 'counted' ORDER BY started_at DESC"
        return refinery.open_store("spec").query(sql)[0]["fingerprint"]

    first = read_fingerprint()
    Path("count_words.py").write_text(OPERATION.replace("example, example.response,", "example, 'other',"))
    assert read_fingerprint() != first
