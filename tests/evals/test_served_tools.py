"""How functions reach a model whose template only its server has. The stand-ins answer as those servers do."""

import json
import shutil
from http.server import BaseHTTPRequestHandler
from types import SimpleNamespace

import pytest

from evals.harness.served_models import Served
from evals.skills.tools import calls_rightly, make_items
from refinery.errors import UserError
from refinery.lab import BASE
from refinery.models.settings import ModelSpec
from tests import gguf_file
from tests.evals.test_serving import llama_server
from tests.models.server import handled_by

ITEMS = make_items(4, fitting=True)[::3]
CALLS = {item["question"]: item["reference"] for item in ITEMS}
FALLBACK = "functions are listed in a system turn"


def ask(url):
    served = Served(ModelSpec(backend="openai", model="m", base_url=url, retries=0), "m")
    try:
        chats = [([{"role": "user", "content": item["question"]}], item["tools"]) for item in ITEMS]
        prompts = [served.lm.apply_chat_template(chat, tools=tools) for chat, tools in chats]
        return served.lm.generate_until([SimpleNamespace(args=(text, {"max_gen_toks": 8})) for text in prompts])
    finally:
        served.close()


def answer(body, *, renders=True, parses=False, counts=True):
    """The model makes the right call if its prompt has the function."""
    prompt = json.dumps([body["messages"], renders and body.get("tools")])
    call = json.loads(CALLS.get(body["messages"][-1]["content"], "{}"))
    choice = {"message": {"content": json.dumps(call)}, "finish_reason": "stop"}
    if not call or call["name"] not in prompt:
        choice["message"]["content"] = "Good day."
    elif parses:
        calls = [{"id": "1", "type": "function", "function": call | {"arguments": json.dumps(call["arguments"])}}]
        choice = {"message": {"content": None, "tool_calls": calls}, "finish_reason": "tool_calls"}
    return 200, {"choices": [choice], "usage": {"prompt_tokens": len(prompt)} if counts else None}


def refusing(status, words, unless=None):
    def reply(body):
        is_refused = "tools" in body and body.get("tool_choice", "auto") != unless
        return (status, {"error": {"message": words}}) if is_refused else answer(body)

    return reply


def ask_stand_in(reply):
    bodies = []

    class Server(BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(body := json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            status, data = reply(body)
            self.send_response(status)
            self.send_header("Content-Length", str(len(json.dumps(data))))
            self.end_headers()
            self.wfile.write(json.dumps(data).encode())

        def log_message(self, *_):
            pass

    with handled_by(Server) as address:
        return ask(f"{address}/v1"), bodies


SERVERS = {
    "parses calls": (lambda body: answer(body, parses=True), True),
    "counts no tokens": (lambda body: answer(body, parses=True, counts=False), True),
    "vLLM without a parser": (refusing(400, '"auto" tool choice requires --tool-call-parser', unless="none"), True),
    "a template without tools": (lambda body: answer(body, renders=False), False),
    "Ollama with such a template": (refusing(400, "library/m does not support tools"), False),
    "llama-server without Jinja": (refusing(500, "tools param requires --jinja flag"), False),
}


@pytest.mark.parametrize("server", SERVERS)
def test_the_model_sees_the_functions_and_its_call_is_scored(server, caplog):
    reply, takes_tools = SERVERS[server]
    answers, bodies = ask_stand_in(reply)
    assert all(map(calls_rightly, ITEMS, answers, strict=True)) and len(bodies) <= len(ITEMS) + 3
    assert ("tools" in bodies[-1]) == (len(bodies[-1]["messages"]) == 1) == takes_tools
    assert caplog.text.count(FALLBACK) == (not takes_tools)


def test_a_call_that_the_server_cannot_read_is_a_wrong_answer(caplog):
    assert ask_stand_in(refusing(500, "error parsing tool call: raw='{'"))[0] == ["", ""]
    assert caplog.text.count("count as empty answers") == 1


def test_an_outage_is_not_taken_for_a_server_without_tools():
    with pytest.raises(UserError, match="overloaded"):
        ask_stand_in(refusing(503, "overloaded"))


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("llama-server"), reason="llama.cpp is not installed")
@pytest.mark.parametrize("renders", [True, False])
def test_llama_server_gets_tools_if_its_template_renders_them(tmp_path, caplog, renders):
    from transformers import AutoModelForCausalLM

    folder = shutil.copytree(BASE, tmp_path / "model")
    template = folder / "chat_template.jinja"
    listing = "{% for tool in tools or [] %}{{ tool.function.name }} {% endfor %}"
    template.write_text(listing * renders + template.read_text())
    model = AutoModelForCausalLM.from_pretrained(folder, max_position_embeddings=2048)
    with llama_server(gguf_file.write(model, folder, tmp_path / "m.gguf")) as url:
        assert len(ask(url)) == len(ITEMS)
    assert (FALLBACK in caplog.text) != renders
