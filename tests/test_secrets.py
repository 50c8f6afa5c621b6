"""Credentials reach the server and nothing else; control characters and markup in data are printed as text."""

import base64
import io
import json
import re
import subprocess
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import ClassVar

import pytest

from refinery.errors import UserError, secrets
from refinery.errors.terminal import masked_output
from refinery.plan.doctor_models import list_served_models
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.models.server import handled_by

SECRET = "tr0ub4dor-Lantern-8841-quay"
SPEC = """# the old one: sk-Zq81mmRt55Lk09xxYv2277aa
models:
  self: {{backend: openai, model: m, retries: 0, {entry}}}
source: {{path: rows.jsonl, split: {{train: 1.0}}}}
graph:
  said: {{op: rewrite, from: source, prompt: "{{{{ question }}}}"}}
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(secrets, "_known", {})
    monkeypatch.setattr(secrets, "_variables", {})
    monkeypatch.chdir(tmp_path)
    rows = [{"question": question, "answer": "So it is."} for question in ("reject", "repeat", "garble", "cut")]
    Path("rows.jsonl").write_text("\n".join(map(json.dumps, rows)))


class Echo(BaseHTTPRequestHandler):
    """Sends all of a request back: as an error, as an answer, or as no JSON."""

    heard: ClassVar[list[str]] = []

    def log_message(self, *_):
        pass

    def do_GET(self):
        self.reply(200, json.dumps({"data": [{"id": "m"}]}))

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        request = f"{self.headers['Authorization']} {self.path} {body[-80:]}"
        self.heard.append(request)
        choice = {"finish_reason": "stop", "message": {"content": request}}
        if "repeat" in body:
            self.reply(200, json.dumps({"choices": [choice]}))
        elif "garble" in body:
            self.reply(200, request)
        else:
            self.reply(400, json.dumps({"error": request if "reject" in body else f"{request[:27]}..."}))

    def reply(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


@pytest.mark.parametrize(
    "entry",
    [
        'base_url: "http://HOST/v1", api_key: "${PHRASE}"',
        'base_url: "http://me:${PHRASE}@HOST/v1"',
        f'base_url: "http://me:{SECRET}@HOST/v1"',
        f'base_url: "http://HOST/v1?key={SECRET}"',
        'base_url: "http://HOST/${GATE_KEY}/v1"',
        f'base_url: "http://HOST/v1", extra_body: {{auth: {{access_token: {SECRET}}}}}',
    ],
)
def test_a_credential_reaches_only_the_server(monkeypatch, entry):
    for name in re.findall(r"\$\{(\w+)", entry):
        monkeypatch.setenv(name, f"{SECRET}\r")
    monkeypatch.setattr(Echo, "heard", [])
    basic = base64.b64encode(f"me:{SECRET}".encode()).decode()
    with handled_by(Echo) as url:
        Path("s.yaml").write_text(SPEC.format(entry=entry.replace("HOST", url.split("/")[2])))
        commands = ["run s.yaml --stage refine", "show s.yaml said", "show s.yaml said --json", "diff s.yaml"]
        done = [call(*command.split()) for command in commands]
        assert list_served_models(load_spec("s.yaml").models["self"].urls[0], "") == [{"id": "m"}]
    assert [each.code for each in done] == [0] * 4 and "nothing differs" in done[3].out
    assert len(Echo.heard) >= 4 and all(SECRET in each or basic in each for each in Echo.heard)
    store = Store("runs/s/refinery.duckdb")
    tables = [row["name"] for row in store.query("SHOW TABLES")]
    everything = str([store.query(f"FROM {table}") for table in tables]) + str(done)
    assert "***" in everything
    assert not [piece for piece in (SECRET[:16], basic[:16], "Zq81mm") if piece in everything]


def test_a_short_password_is_masked_in_messages_and_in_the_stored_spec():
    Path("s.yaml").write_text(SPEC.format(entry='base_url: "http://h/v1"'))
    done = call("run", "s.yaml", "--stage", "refine", "--set", "models.self.base_url=http://me:pw7@127.0.0.1:1/v1")
    assert done.code == 2 and "cannot reach http://me:***@127.0.0.1:1/v1" in done.err
    assert "me:REDACTED@" in Store("runs/s/refinery.duckdb").runs()[0]["overrides"][0]
    assert "pw7" not in done.err + call("status", "runs/s").out


def test_a_key_with_a_line_break_inside_is_refused_by_name(monkeypatch):
    monkeypatch.setenv("PHRASE", "first-half-11\nsecond-half-22")
    Path("s.yaml").write_text(SPEC.format(entry='base_url: "http://h/v1", api_key: "${PHRASE}"'))
    done = call("validate", "s.yaml")
    assert done.code == 2 and "api_key holds a line break" in done.err and "half" not in done.err


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("at https://me:a/b@c@host/v1 and", "at https://me:***@host/v1 and"),
        ("https://host/v1?api-version=1&api-key=abc, then", "https://host/v1?api-version=1&api-key=***, then"),
        ("{'Authorization': 'Bearer abcDEF123456'}", "{'Authorization': 'Bearer ***'}"),
        ('["--hf-token", "abcDEF123456"]', '["--hf-token", "***"]'),
        ("http://host:8000/a@b, max_tokens: 12345678, key: question_id", None),
        ('api_key: "${OPENAI_API_KEY}" at http://me:${PASSWORD}@host', None),
    ],
)
def test_messages_are_searched_by_pattern(text, masked):
    assert str(UserError(text)) == (masked or text)


def test_rows_and_prompts_that_look_like_credentials_stay_as_they_are(monkeypatch):
    monkeypatch.setenv("PHRASE", "anything")
    text = "Is anything wrong with postgres://me:abcDEF123456@db?"
    spec = SPEC.format(entry='base_url: "http://h/v1", api_key: "${PHRASE}"').replace("{{ question }}", text)
    Path("s.yaml").write_text(spec)
    assert load_spec("s.yaml").public()["graph"]["said"]["prompt"] == text and text in secrets.mask_spec(spec)


def test_the_settings_of_other_tools_lose_their_credentials():
    given = {"model_args": "model=m,token=abc,api_key=def,max_length=9", "more": {"api_key": "x", "eos_token": "</s>"}}
    masked = {"model_args": "model=m,token=***,api_key=***,max_length=9", "more": given["more"] | {"api_key": "***"}}
    assert secrets.mask_foreign(given) == masked


def test_what_a_library_prints_or_raises_is_masked():
    code = """
import os, refinery.cli
def library():
    print("token", os.environ["HF_TOKEN"])
    raise ValueError("rejected \\x1b[2J" + os.environ["HF_TOKEN"])
refinery.cli.app = library
refinery.cli.main()
"""
    env = {"HF_TOKEN": SECRET, "PYTHONPATH": str(Path(__file__).parents[1])}
    done = subprocess.run([sys.executable, "-c", code], env=env, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "token ***\n")
    assert done.stderr.startswith("Traceback") and done.stderr.endswith("ValueError: rejected ␛[2J***\n")


def test_control_characters_and_markup_in_rows_and_names_are_printed_as_text():
    answer = "\x1b[2Jgone \x9b1m [/bold] :smile: \u202eright"
    Path("rows.jsonl").write_text(json.dumps({"question": "Log?", "answer": answer, "\x1b]0;[/red]": 1}))
    Path("s[red].yaml").write_text(
        "source: {path: rows.jsonl, split: {train: 1.0}}\nstore: '[blue]/s.duckdb'\n"
        "graph: {few: {op: sample, from: source, n: 1}}"
    )
    commands = ["validate", "run --stage refine", "plan", "preview", "status", "show few", "show few --json"]
    done = {each: call(each.split()[0], "s[red].yaml", *each.split()[1:]) for each in commands}
    for command, each in done.items():
        assert each.code == 0 and not set("\x1b\x9b\u202e") & set(each.out + each.err), command
    assert "␛[2Jgone \ufffd1m [/bold] :smile: \ufffdright" in done["show few"].out
    assert "␛]0;[/red]" in done["plan"].out and "[blue]/s.duckdb" in done["status"].out
    assert json.dumps(answer) in json.dumps(done["show few --json"].json)


def test_a_letter_that_the_locale_lacks_is_printed_as_an_escape(monkeypatch):
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, "cp1252", write_through=True))
    with masked_output():
        print("Zoë → Łódź")
    assert written.getvalue().decode("cp1252") == "Zoë \\u2192 \\u0141ód\\u017a\n"
