"""Reasoning is split from the answer, and plain rows do not train the empty think block: on the makers' own chat
templates, which TRL ships."""

from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trl
from tokenizers import AddedToken
from transformers import AutoTokenizer

from evals.harness.served_models import Served
from refinery.models import ModelSpec, Reply
from refinery.models.local.reasoning import decode_reply, find_markers, split_reasoning
from refinery.models.openai import OpenAIModel
from refinery.models.replies import THOUGHTS, without_thinking
from refinery.models.tokens import opens_thoughts, switch
from refinery.records import Example
from tests.tiny import tiny_model
from trainers.data import prepare

HARMONY = "<|start|> <|channel|> <|message|> <|return|>"
CHATML, GEMMA = "<|im_start|> <|im_end|>", "<|turn> <turn|> <|channel> <channel|> <|think|>"
FINAL = "<|channel|>final<|message|>"
TEMPLATES = {
    "gptoss": (HARMONY, f"<|channel|>analysis<|message|>so<|end|><|start|>assistant{FINAL}", FINAL),
    "gemma4": (GEMMA, "<|channel>thought\nso<channel|>", "<|channel>thought\n<channel|>"),
    "gemma4_v5": (GEMMA, "<|channel>thought\nso\n<channel|>", "<|channel>thought\n\n<channel|>"),
    "muse_glimmer": (
        "<|start|> <|message|> <|eom|> <|eot|>",
        " to=self<|message|>so<|eom|><|start|>assistant to=user<|message|>",
        " to=user<|message|>",
    ),
    "qwen3": (CHATML, "<think>\nso\n</think>\n\n", "<think>\n\n</think>\n\n"),
    "qwen3_6": (f"{CHATML} <think> </think>", "so\n</think>\n\n", "\n</think>\n\n"),
}
"""Special tokens, what the model generates for the reasoning "so", and what precedes an answer without reasoning."""


def tokenizer_with(name: str, special: str) -> Any:
    tokenizer = AutoTokenizer.from_pretrained(tiny_model(), bos_token="<|pad|>")
    tokenizer.add_tokens([AddedToken(token, special=True) for token in special.split()], special_tokens=True)
    tokenizer.chat_template = (Path(trl.__file__).parent / "chat_templates" / f"{name}.jinja").read_text("utf-8")
    if name.startswith("gemma4"):
        switch(tokenizer, {"enable_thinking": True}, name)
    return tokenizer


def row_for(tokenizer: Any, response: str) -> Any:
    return prepare(
        [Example("a", [{"role": "user", "content": "which?"}], "", response)], tokenizer, max_length=999
    ).rows[0]


@pytest.mark.parametrize("name", TEMPLATES)
def test_reasoning_is_split_from_the_answer(name: str) -> None:
    special, reasoning, empty = TEMPLATES[name]
    tokenizer = tokenizer_with(name, special)
    assert THOUGHTS.search(tokenizer.chat_template)

    def answer_of(text: str) -> str:
        return without_thinking(decode_reply(tokenizer, tokenizer.encode(text)), opens_thoughts(tokenizer)).strip()

    thought, answer = split_reasoning(tokenizer, tokenizer.encode(f"{reasoning}blue"))
    assert (thought, str(answer).strip()) == ("so", "blue")
    assert answer_of(f"{reasoning}blue") == answer_of(f"{empty}blue") == "blue"
    assert answer_of(reasoning.partition("so")[0] + "so far") == ""


@pytest.mark.parametrize("name", TEMPLATES)
def test_empty_think_block_carries_no_loss(name: str) -> None:
    special, _, empty = TEMPLATES[name]
    tokenizer = tokenizer_with(name, special)
    row = row_for(tokenizer, "blue")
    asked = tokenizer.apply_chat_template([{"role": "user", "content": "which?"}], add_generation_prompt=True)
    assert tokenizer.decode(row.answer[:-1]) == "blue" and row.generation_prompt == asked["input_ids"]
    assert tokenizer.decode(row.prompt[row.lead_start :]) == empty


@pytest.mark.parametrize("name", TEMPLATES)
def test_stored_reasoning_is_trained_in_the_models_own_markers(name: str) -> None:
    special, reasoning, _ = TEMPLATES[name]
    tokenizer = tokenizer_with(name, special)
    row = row_for(tokenizer, "<think>\nso\n</think>\n\nblue")
    assert tokenizer.decode(row.answer[:-1]) == f"{reasoning}blue" and row.lead_start is None


@pytest.mark.parametrize("name", ["llama3_1", "qwen2_5", "gemma3", "phi3"])
def test_templates_without_reasoning_have_no_markers(name: str) -> None:
    assert find_markers(tokenizer_with(name, CHATML)) is None


def test_served_model_is_asked_for_its_markers_and_scored_on_its_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    special, reasoning, _ = TEMPLATES["gptoss"]
    tokenizer = tokenizer_with("gptoss", special)
    tokenizer.save_pretrained(tmp_path)

    async def complete(client: OpenAIModel, *_: Any) -> Reply:
        """As vLLM, which drops special tokens by default."""
        skip = client.spec.body.get("skip_special_tokens", True)
        return Reply(tokenizer.decode(tokenizer.encode(f"{reasoning}blue"), skip_special_tokens=skip), "stop", 1, 9)

    monkeypatch.setattr(OpenAIModel, "complete_ids", complete)
    entry = ModelSpec(backend="openai", model="m", base_url="http://127.0.0.1:9/v1", tokenizer=str(tmp_path))
    with closing(Served(entry)) as served:
        (text,) = served.lm.generate_until([SimpleNamespace(args=("which?", {"until": [], "max_gen_toks": 20}))])
    assert without_thinking(text).strip() == "blue"
