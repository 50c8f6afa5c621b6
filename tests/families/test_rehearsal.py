"""The shipped rehearsal prompts reach a model as its own chat template writes tools and thinking."""

import asyncio
import json
from dataclasses import replace

import pytest

from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.models import ModelSpec
from refinery.models.interface import Request, Sampling
from refinery.models.local.reasoning import decode_reply
from refinery.models.openai import OpenAIModel
from refinery.models.tokens import prompt_ids, switch
from refinery.ops import generate
from refinery.records import UNFINISHED
from tests.families.test_reasoning import CHATML, TEMPLATES, tokenizer_with
from trainers.data import prepare

ROWS = [outcome.example for outcome in read_source(SourceSpec(shipped="rehearsal_prompts"))]
WITH_TOOLS = next(row for row in ROWS if "tools" in row.meta and "enable_thinking" not in row.meta)
THINKING = next(row for row in ROWS if "enable_thinking" in row.meta and len(row.prompt) == 1)


def prompt_sent_by_generate(row):
    class Asked(Exception):
        pass

    class Context:
        async def ask(self, model, messages, **_):
            raise Asked(messages)

    with pytest.raises(Asked) as asked:
        asyncio.run(generate.apply(row, generate.Params(cut_off="keep"), Context()))
    return asked.value.args[0]


def trained_row(tokenizer, row, response):
    cut_off = replace(row, response=response, meta=row.meta | {UNFINISHED: True})
    return prepare([cut_off], tokenizer, max_length=9999).rows[0]


def render(tokenizer, messages, **options):
    return tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_dict=False, **options)


def test_a_quarter_of_each_kind_thinks():
    for kind in {row.meta["task"] for row in ROWS}:
        thinks = ["enable_thinking" in row.meta for row in ROWS if row.meta["task"] == kind]
        assert sum(thinks) == pytest.approx(len(thinks) / 4, abs=1)


@pytest.mark.parametrize("name", ["qwen2_5", "qwen3", "llama3_1", "gemma4", "gptoss", "phi3"])
def test_tools_go_through_a_template_that_takes_them(name):
    tokenizer = tokenizer_with(name, TEMPLATES.get(name, [f"{CHATML} <|eot_id|> <|end|>"])[0])
    messages, tools = WITH_TOOLS.meta["messages"], WITH_TOOLS.meta["tools"]
    wanted = render(tokenizer, WITH_TOOLS.prompt) if name == "phi3" else render(tokenizer, messages, tools=tools)
    assert tokenizer.decode(wanted).count(tools[0]["function"]["description"]) == 1
    assert prompt_ids(tokenizer, prompt_sent_by_generate(WITH_TOOLS), {}) == wanted
    assert trained_row(tokenizer, WITH_TOOLS, "Sure").generation_prompt == wanted


@pytest.mark.parametrize("name", ["qwen3", "qwen3_6", "gemma4"])
@pytest.mark.parametrize("is_closed", [False, True])
def test_thinking_is_rehearsed_in_a_model_that_is_trained_without(name, is_closed):
    special, reasoning, _ = TEMPLATES[name]
    tokenizer = tokenizer_with(name, special)
    if name == "gemma4":  # without the line that switches its thinking on
        tokenizer.chat_template = tokenizer.chat_template.partition("\n")[2]
    switch(tokenizer, {"enable_thinking": False}, name)
    wanted = render(tokenizer, THINKING.prompt, enable_thinking=True)
    assert wanted != render(tokenizer, THINKING.prompt)
    assert prompt_ids(tokenizer, prompt_sent_by_generate(THINKING), {"enable_thinking": False}) == wanted
    written = f"{reasoning}blue" if is_closed else reasoning.partition("so")[0] + "so"
    row = trained_row(tokenizer, THINKING, decode_reply(tokenizer, tokenizer.encode(written)))
    assert row.prompt == wanted and tokenizer.decode(row.answer) == written


@pytest.mark.parametrize("backend", ["openai", "vllm"])
def test_a_server_gets_a_plain_chat_or_its_tokens(backend, tmp_path):
    tokenizer = tokenizer_with("qwen2_5", CHATML)
    tokenizer.save_pretrained(tmp_path)
    model = OpenAIModel(ModelSpec(backend=backend, model=str(tmp_path)), "m", urls=["http://127.0.0.1:9/v1"])
    _, body = asyncio.run(model.write_body(Request(prompt_sent_by_generate(WITH_TOOLS), Sampling(), 0, "")))
    if backend == "openai":
        assert json.loads(body)["messages"] == WITH_TOOLS.prompt
    else:
        assert json.loads(body)["prompt"] == render(
            tokenizer, WITH_TOOLS.meta["messages"], tools=WITH_TOOLS.meta["tools"]
        )
