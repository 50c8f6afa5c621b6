"""Samples of public data: drawn on first use from a loopback stand-in for GitHub, or from a local folder."""

import gzip
import hashlib
import json
import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

import refinery
from refinery.checks.answer_kinds import Answers, detect_kind
from refinery.data.public import publishers, samples
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.text.words import ngrams, words
from tests.cli_tools import call
from tests.own_rows import OWN_ROWS
from tests.public_data import find_public_file, init_public_spec, require_public_files

ROOT = Path(__file__).parents[1]
BANKING = "/PolyAI-LDN/task-specific-datasets/57ec275/banking_data"
CALLS = "/sail-sg/sdft/bfb6c255fccd/data/openfunction/openfunction_{}.json"


class StandInHost(HTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), FileHandler)
        self.files: dict[str, bytes] = {}
        self.requests: list[str] = []
        self.missing_bytes = 0


class FileHandler(BaseHTTPRequestHandler):
    server: StandInHost

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        if self.path not in self.server.files:
            return self.send_error(404)
        self.send_response(200)
        self.send_header("Content-Length", str(len(self.server.files[self.path]) + self.server.missing_bytes))
        self.end_headers()
        self.wfile.write(self.server.files[self.path])

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[StandInHost]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with StandInHost() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setattr(publishers, "HOST", f"http://127.0.0.1:{server.server_port}")
        yield server
        server.shutdown()


def to_lines(rows: list[dict]) -> bytes:
    return "".join(json.dumps(row) + "\n" for row in rows).encode()


@pytest.fixture
def expected(host: StandInHost, monkeypatch: pytest.MonkeyPatch) -> dict[str, bytes]:
    """Publish our own rows in the formats of Banking77 and OpenFunctions; return the samples that they should give."""
    manifest, contents = {}, {}
    for split in ("test", "train"):
        rows = OWN_ROWS[f"labels/{split}.jsonl"]
        lines = [f'"{row["question"]} ",{row["answer"].replace(" ", "_")}' for row in rows]
        host.files[f"{BANKING}/{split}.csv"] = "\r\n".join(["text,category", *lines]).encode()
        manifest[f"bank/{split}.jsonl"] = {"rows": list(range(len(rows) - 1, 0, -1))}
        contents[f"bank/{split}.jsonl"] = to_lines(
            [row | {"question": f"Name the topic of this message to a bank: {row['question']}"} for row in rows[:0:-1]]
        )
    short, long = {"instruction": "Ring it.", "output": "ring(n=1)"}, {"instruction": "la " * 300, "output": "hum()"}
    host.files[CALLS.format("train")] = json.dumps([short, short, short, long], indent=2).encode()
    host.files[CALLS.format("test")] = json.dumps([long]).encode()
    call_row = {"question": "Ring it.", "answer": "ring(n=1)", "function": "ring"}
    contents["smollm2/function_calls.jsonl"] = to_lines([call_row, call_row])
    contents["smollm2/openfunctions/test.jsonl"] = to_lines([long])
    for name, content in contents.items():
        manifest.setdefault(name, {})["sha256"] = hashlib.sha256(content).hexdigest()
    monkeypatch.delenv("REFINERY_DATA", raising=False)
    monkeypatch.setattr(samples, "load_manifest", lambda: manifest)
    monkeypatch.setattr(samples, "SAMPLES", {name: samples.SAMPLES[name] for name in contents})
    return contents


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    (tmp_path / "specs").mkdir()
    for name in ("into_wheel.py", "smollm2.yaml", "smollm2_chemistry.yaml"):
        shutil.copy(ROOT / "specs" / name, tmp_path / "specs")
    return tmp_path / "specs"


def read_samples(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.glob("*/**/*") if path.is_file()}


def test_init_downloads_the_samples_of_its_spec_once(host: StandInHost, expected: dict[str, bytes]) -> None:
    for starter in ("smollm2", "smollm2_chemistry", "quickstart"):
        assert call("init", starter).code == 0
    assert read_samples(Path()) == {name: rows for name, rows in expected.items() if name.startswith("smollm2/")}
    assert host.requests == [CALLS.format("train"), CALLS.format("test")]


def test_init_overwrites_an_edited_sample_only_by_force(expected: dict[str, bytes]) -> None:
    call("init", "smollm2")
    (edited := Path("smollm2/function_calls.jsonl")).write_text("mine")
    done = call("init", "smollm2")
    assert (done.code, edited.read_text()) == (2, "mine") and "--force" in done.err
    assert call("init", "smollm2", "--force").code == 0 and edited.read_bytes() == expected[str(edited)]


def test_rows_in_a_clone_are_drawn_with_their_test_file(expected: dict[str, bytes], clone: Path) -> None:
    spec = refinery.init("specs/bank/train.jsonl", "lab")
    assert spec.evaluate.domain == ["test"] and spec.name == "train"
    assert read_samples(clone) == {name: rows for name, rows in expected.items() if name.startswith("bank/")}


@pytest.mark.parametrize("data", ["specs/smollm2", "{openfunctions: specs/smollm2/openfunctions}"])
def test_a_spec_in_a_clone_draws_its_rows_and_items(expected: dict[str, bytes], clone: Path, data: str) -> None:
    evaluate = f"{{domain: [openfunctions], general: [free_writing], data: {data}}}"
    Path("spec.yaml").write_text(f"source: specs/smollm2/function_calls.jsonl\nevaluate: {evaluate}")
    refinery.load_spec("spec.yaml", files=False)
    assert not read_samples(clone)
    done = call("validate", "spec.yaml")
    assert done.code == 0, done.err
    assert read_samples(clone) == {name: rows for name, rows in expected.items() if name.startswith("smollm2/")}


@pytest.mark.usefixtures("expected")
def test_a_missing_file_outside_a_clone_is_not_drawn(host: StandInHost) -> None:
    Path("specs").mkdir()
    done = call("init", "specs/bank/train.jsonl", "--model", "lab")
    assert done.code == 2 and "there is no file" in done.err and not host.requests


def test_a_local_folder_comes_before_the_download(
    host: StandInHost, expected: dict[str, bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("copies/banking77").mkdir(parents=True)
    Path("copies/banking77/train.csv").write_bytes(host.files[f"{BANKING}/train.csv"])
    monkeypatch.setenv("REFINERY_DATA", "copies")
    assert all(samples.draw_sample(name) == expected[name] for name in ("bank/train.jsonl", "bank/test.jsonl"))
    assert host.requests == [f"{BANKING}/test.csv"]
    monkeypatch.setenv("REFINERY_DATA", "copy")
    done = call("init", "smollm2")
    assert done.code == 2 and "REFINERY_DATA is copy, which is not a folder" in done.err


@pytest.mark.usefixtures("expected")
@pytest.mark.parametrize("command", [("init", "smollm2"), ("run", "specs/smollm2.yaml")])
@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("gone", "404"),
        ("cut off", "IncompleteRead"),
        ("silent", "timed out"),
        (b"<html>\nSign in\n</html>", "cannot be read"),
        (b"\x1f\x8b\x08 broken gzip", "cannot be read"),
        (b'[{"other": "columns"}]', "does not hold the rows"),
        (b'[{"instruction": "Ring it twice.", "output": "ring(n=2)"}]', "does not hold the rows"),
    ],
)
def test_a_failed_download_is_one_line_and_writes_nothing(
    host: StandInHost, clone: Path, monkeypatch: pytest.MonkeyPatch, command: tuple[str], fault: str | bytes, cause: str
) -> None:
    if isinstance(fault, bytes):
        host.files[CALLS.format("train")] = fault
    elif fault == "gone":
        host.files.clear()
    elif fault == "silent":
        host.shutdown()  # its socket still listens
        monkeypatch.setattr(publishers, "TIMEOUT", 0.05)
    else:
        host.missing_bytes = 10
    done = call(*command)
    assert (done.code, done.err.count("\n")) == (2, 1), done.err
    assert cause in done.err and CALLS.format("train") in done.err
    assert "FOLDER/openfunctions/openfunction_train.json" in done.err and "REFINERY_DATA=FOLDER" in done.err
    assert list(Path().iterdir()) == [Path("specs")] and not read_samples(clone)


@pytest.mark.usefixtures("expected")
def test_a_request_file_gives_each_item_once(host: StandInHost) -> None:
    items = [{"id": "a", "gold": 1}, {"id": "b", "gold": 0}]
    requests = [
        {"doc": item, "idx": choice, "doc_id": offset + number, "label": item["gold"]}
        for number, item in enumerate(items)
        for offset in (0, 1_000_000)
        for choice in (0, 1)
    ]
    host.files[f"/{publishers.LOCATIONS['arc/arc_easy_test.jsonl']}"] = gzip.compress(to_lines(requests))
    assert publishers.read_published("arc/arc_easy_test.jsonl") == [
        {"id": "a", "gold": 1, "_doc_id": 0, "_label": 1},
        {"id": "b", "gold": 0, "_doc_id": 1, "_label": 0},
    ]


def test_every_sample_has_a_digest_and_stays_out_of_git() -> None:
    assert samples.load_manifest().keys() == samples.SAMPLES.keys()
    assert {file for sample in samples.SAMPLES.values() for file in sample.files} <= publishers.LOCATIONS.keys()
    paths = [f"specs/{name}" for name in samples.SAMPLES]
    ignored = subprocess.run(["git", "check-ignore", *paths], cwd=ROOT, capture_output=True, text=True).stdout
    assert ignored.split() == paths  # a tracked file is not listed


@pytest.mark.slow
@pytest.mark.parametrize("name", samples.SAMPLES)
def test_a_real_sample_has_its_digest_from_the_folder_and_from_a_download(
    name: str, host: StandInHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    for file in samples.SAMPLES[name].files:
        host.files[f"/{publishers.LOCATIONS[file]}"] = find_public_file(file).read_bytes()
    content = samples.draw_sample(name)
    assert hashlib.sha256(content).hexdigest() == samples.load_manifest()[name]["sha256"] and not host.requests
    monkeypatch.delenv("REFINERY_DATA")
    assert samples.draw_sample(name) == content and host.requests


@pytest.mark.slow
@pytest.mark.parametrize("starter", ["smollm2", "smollm2_chemistry"])
def test_a_ready_spec_on_real_samples_is_valid(starter: str, clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(clone.parent)
    for spec in (init_public_spec(starter, Path()), f"specs/{starter}.yaml"):
        done = call("validate", str(spec))
        assert done.code == 0, done.err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("bank/train.jsonl", "labels"),
        ("facts/train.jsonl", "facts"),
        ("smollm2/function_calls.jsonl", "calls"),
        ("smollm2/general.jsonl", "prose"),
    ],
)
def test_the_kind_of_real_answers_is_detected(name: str, kind: str) -> None:
    require_public_files()
    rows = [json.loads(line) for line in samples.draw_sample(name).splitlines()]
    assert detect_kind(Answers([row["question"] for row in rows], [row["answer"] for row in rows])).kind == kind


@pytest.mark.slow
def test_general_prompts_share_no_phrase_with_real_benchmark_items() -> None:
    require_public_files()
    items = [
        line for name in samples.SAMPLES if name.count("/") == 2 for line in samples.draw_sample(name).splitlines()
    ]
    phrases = {phrase for item in items for phrase in ngrams(words(item.decode()), 8)}
    prompts = [outcome.example.question for outcome in read_source(SourceSpec(shipped="general_prompts"))]
    assert phrases and not [prompt for prompt in prompts if not phrases.isdisjoint(ngrams(words(prompt), 8))]
