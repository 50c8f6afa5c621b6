"""`refinery doctor`: what is missing is found, cured in words, and no key is shown."""

import contextlib
import http.server
import json
from unittest import mock

import pytest

from refinery.plan.libraries import libraries as needed
from refinery.spec.load import load_spec
from refinery.versions import EXTRAS, install_command
from tests.cli_tools import call, project
from tests.models.server import handled_by
from tests.tiny import make_tiny_model

KEY = "sk-very-secret"


@contextlib.contextmanager
def listing(names, key="", **more):
    """A server of GET /v1/models alone; yields its base_url."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            wrong = key and self.headers.get("Authorization") != f"Bearer {key}"
            self.send_response(401 if wrong else 200 if self.path == "/v1/models" else 404)
            self.end_headers()
            self.wfile.write(json.dumps({"data": [{"id": name, **more} for name in names]}).encode())

        def log_message(self, *args):
            pass

    with handled_by(Handler) as address:
        yield f"{address}/v1"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def findings(level, *args):
    done = call("doctor", "spec.yaml", "--json", *args)
    found = done.json
    assert done.code == (0 if found["ok"] else 2)
    return [each for each in found["findings"] if each["level"] == level]


def test_all_well(folder):
    with listing(["writer", "judge"], max_model_len=4096) as url:
        project(folder, url)
        assert findings("fail") == []
        (said,) = [
            each for each in findings("ok") if "longest prompt" in each["message"] and each["what"] == "models.self"
        ]
        assert "the context is 4,096" in said["message"]
        assert not (folder / "runs").exists()


def test_a_server_that_is_not_there_or_lacks_the_model(folder):
    project(folder, "http://127.0.0.1:1/v1")
    found = findings("fail")
    assert [each["what"] for each in found] == ["models.self", "models.judge"]
    assert "cannot be reached" in found[0]["message"] and "start the server" in found[0]["cure"]
    with listing(["writer", "other"]) as url:
        project(folder, url)
        (found,) = findings("fail")
        assert found["what"] == "models.judge" and "it lists: writer, other" in found["cure"]
    assert call("doctor", "spec.yaml").code == 2


def test_a_served_teacher_is_looked_for(folder):
    path = project(folder, "http://127.0.0.1:1/v1")
    teaches = "train: {methods: {opd: {method: opd, teacher: {model: larger}}}}"
    server = 'larger: {backend: openai, model: m, base_url: "http://127.0.0.1:1/v1"}'
    path.write_text(path.read_text().replace("models:\n", f"{teaches}\nmodels:\n  {server}\n"))
    found = {each["what"]: each for each in findings("fail")}
    assert "needed by the teacher of opd" in found["models.larger"]["cure"]


def test_an_address_without_v1(folder):
    with listing(["writer", "judge"]) as url:
        project(folder, url.removesuffix("/v1"))
        found = findings("warn")
        assert [each["what"] for each in found] == ["models.self", "models.judge"]
        assert all("lists no models (HTTP 404)" in each["message"] for each in found)
        assert all("up to and including /v1" in each["cure"] for each in found)


def test_keys_are_named_and_never_shown(folder, monkeypatch):
    spec = """
models: {{self: {{backend: openai, model: writer, base_url: "{url}", api_key: "${{MY_KEY:-}}"}}}}
source: {{path: rows.jsonl}}
graph: {{rewritten: {{op: rewrite, from: source}}}}
"""
    with listing(["writer"], key=KEY) as url:
        project(folder, url, spec=spec)
        assert "MY_KEY is not in the environment" in findings("warn")[0]["message"]
        assert "refuses the key (HTTP 401)" in findings("fail")[0]["message"]
        monkeypatch.setenv("MY_KEY", KEY)
        assert findings("fail") == []
        done = call("doctor", "spec.yaml")
        assert "the key MY_KEY is in the environment" in done.out and KEY not in done.out + done.err


def test_prompts_longer_than_the_context(folder):
    with listing(["writer", "judge"], max_model_len=60) as url:
        project(folder, url)
        tight = [each for each in findings("warn") if "the context is 60" in each["message"]]
        assert tight and all("lower max_tokens" in each["cure"] for each in tight)
        rows = (folder / "rows.jsonl").read_text().replace("What does rule 3", "What does rule 3" + " really" * 400)
        (folder / "rows.jsonl").write_text(rows)
        found = findings("fail")
        assert [each["what"] for each in found] == ["models.self", "models.judge"]
        assert all("the context is 60" in each["message"] for each in found)


def test_a_folder_without_a_chat_template_or_weights(folder):
    spec = """
model: {url}
source: {{path: rows.jsonl}}
graph: {{rewritten: {{op: rewrite, from: source, preset: raft}}}}
"""
    path = make_tiny_model(folder / "tiny", template=False)
    project(folder, str(path), spec=spec)
    (found,) = findings("fail")
    assert (found["what"], "no chat template" in found["message"]) == ("models.self", True)
    make_tiny_model(folder / "whole")
    project(folder, str(folder / "whole"), spec=spec)
    assert findings("fail") == []
    assert any("the context is 512" in each["message"] for each in findings("warn") + findings("ok"))
    (folder / "whole" / "model.safetensors").unlink()
    assert [each["what"] for each in findings("fail")] == ["graph", "models.self"]
    assert "no weights in this folder" in findings("fail")[1]["message"]


REFUSING = (
    "{% if messages[0].role == 'system' %}{{ raise_exception('No system turns') }}{% endif %}"
    "{% for m in messages %}{% if (m.role == 'user') != (loop.index0 % 2 == 0) %}{{ raise_exception('Not in turn') }}"
    "{% endif %}{% generation %}{{ m.content }}{% endgeneration %}{% endfor %}"
)


def test_rows_that_the_chat_template_refuses(folder):
    def row(*turns):
        return json.dumps({"messages": [{"role": role, "content": "x"} for role in (*turns, "assistant")]})

    rows = [row("user"), row("system", "user"), row("user", "user"), row("system", "user")]
    spec = "model: {url}\nsource: {{path: rows.jsonl}}\ntrain: {{methods: {{a: {{method: sft}}}}}}\n"
    spec = spec.replace("}}\n", ", split: {{train: 1.0}}}}\n", 1)
    project(folder, str(make_tiny_model(folder / "strict")), spec=spec)
    (folder / "rows.jsonl").write_text("\n".join(rows))
    assert "its chat template is there and takes the rows" in [each["message"] for each in findings("ok")]
    (folder / "strict" / "chat_template.jinja").write_text(REFUSING)
    first, second = findings("fail")
    assert first["message"] == "its chat template refuses 2 of 4 rows (system, user): No system turns"
    assert "into the user's turn" in first["cure"]
    assert second["message"] == "its chat template refuses 1 of 4 rows (user, user): Not in turn"


def test_missing_libraries_name_the_extra(folder):
    project(folder, "http://127.0.0.1:1/v1")
    with mock.patch("refinery.plan.libraries.find_spec", return_value=None):
        found = [each for each in findings("fail") if each["what"] == "libraries"]
    assert found and "pip install " in found[0]["cure"]


STEPS = {
    "{op: check_answer, from: source, kind: math}": "math_verify",
    "{op: check_answer, from: source, kind: regex, pattern: a}": "regex",
    "{op: self_first, from: source, check: math}": "math_verify",
    "{op: lexical_filter, from: source, banned_patterns: [a]}": "regex",
    "{op: length_filter, from: source, unit: tokens, model: self, max: 9}": "transformers",
    "{op: deduplicate, from: source, min_cosine: 0.95}": "faiss",
    "{op: deduplicate, from: source}": "",
    "{op: check_answer, from: source, kind: exact}": "",
}
METHODS = {
    "{method: grpo, check: math}": "math_verify",
    "{method: grpo, check: exact, format: a}": "regex",
    "{method: sft}": "",
}


def libraries(folder, text):
    """Those that the doctor misses where none but the model's are installed."""
    (folder / "spec.yaml").write_text(f"model: lab-small\nsource: {{path: rows.jsonl}}\n{text}\n")
    hidden = {name for name in EXTRAS if name not in ("torch", "trl", "peft", "sentence_transformers")}
    with mock.patch("refinery.plan.libraries.find_spec", side_effect=lambda name: None if name in hidden else True):
        return set(needed(load_spec(folder / "spec.yaml"))[1])


def test_every_library_that_a_step_or_method_would_stop_for_is_missed(folder):
    project(folder, "http://127.0.0.1:1/v1")
    served = 'models: {self: {backend: openai, model: m, base_url: "http://127.0.0.1:1/v1"}}\n'
    for step, library in STEPS.items():
        assert libraries(folder, f"{served}graph: {{one: {step}}}") == {library} - {""}, step
    for method, library in METHODS.items():
        assert libraries(folder, f"train: {{methods: {{one: {method}}}}}") == {library, "transformers"} - {""}, method
    assert libraries(folder, "evaluate: {domain: [math500]}") == {"lm_eval", "math_verify"}


def test_mistakes_of_the_spec_are_findings(folder):
    path = project(folder, "http://127.0.0.1:1/v1")
    path.write_text(path.read_text().replace("op: fuse", "op: fuze"))
    (found,) = findings("fail")
    assert found["what"] == "spec" and 'did you mean "fuse"?' in found["message"]


def test_a_gguf_file_is_here_before_it_is_unpacked(folder, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
    (folder / "some.gguf").write_bytes(b"GGUF" + bytes(2_000_000))  # what is in it shows when it is unpacked
    spec = {"model": "some.gguf", "checkpoints": {"other": ["some.gguf"]}, "evaluate": {"general": ["lab_facts"]}}
    (folder / "spec.yaml").write_text(json.dumps(spec))
    said = {each["what"]: each["message"] for each in findings("ok")}
    assert said["model"] == "some.gguf is here (2.0 MB); it is unpacked once, which takes minutes"
    assert said["checkpoints.other"] == "some.gguf is here; it is unpacked once, which takes minutes"
    with mock.patch("refinery.plan.libraries.find_spec", lambda name: None if name == "gguf" else name):
        assert needed(load_spec("spec.yaml"))[2] == f"{install_command('gguf')} (for model, checkpoints.other)"
