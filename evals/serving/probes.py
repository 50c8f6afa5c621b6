"""Send a few chats to a server and to the local weights, and find where their greedy answers part."""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from jinja2 import TemplateError

from evals.harness.models import Weights
from refinery.errors import RowError, UserError
from refinery.models import event_loop, identity
from refinery.models.files.chat_template import with_system
from refinery.models.files.modelfile import read_system
from refinery.models.http import Failure, load_json
from refinery.models.interface import Prompt, Reply, Sampling
from refinery.models.openai import CUT, OpenAIModel
from refinery.models.replies import THOUGHTS, read_reasoning
from refinery.models.settings import ModelSpec
from refinery.models.tokens import end_tokens, plain_ids, prompt_ids
from refinery.records import Message

QUESTIONS = (
    "What is the capital of France?",
    "What is 17 + 25?",
    "Reply with one word: is snow cold?",
    "Name three colors.",
    "Spell the word garden.",
    "Say hello.",
    'Translate "Grüße aus Köln" into English.',
    "Complete this code:\n\ndef add(a, b):\n    return",
    "Why is the sky blue? Answer in one sentence.",
    "Which is larger, 1024 or 987?",
)
"""Short answers show whether the server stops. Digits, accents and indentation are where tokenizers differ."""
DIALOGUES: tuple[list[Message], ...] = (
    [{"role": "system", "content": "Answer briefly."}, {"role": "user", "content": "Which day follows Monday?"}],
    [
        {"role": "user", "content": "What is 2 + 2?"},
        {"role": "assistant", "content": "It is 4."},
        {"role": "user", "content": "And 3 + 3?"},
    ],
)
MAX_TOKENS = 256
OVERRUN = 8
"""Tokens that the server may generate beyond the local limit, so that a missed stop shows."""
BEGINNING = 32
"""Tokens of an answer that are compared."""
CANDIDATES = 50
"""The top tokens among which the server's choice is looked for."""
REASONING_TAG = re.compile(rf"\s*{THOUGHTS.pattern}\s*", re.IGNORECASE)

TopLogits = Mapping[int, float]
"""Token id to logit, for the top tokens at one position."""


@dataclass(frozen=True, slots=True)
class Probe:
    """One chat and both answers. The local answer's token count includes its end token."""

    messages: list[Message]
    local: Reply
    served: Reply
    gap: float | None
    """Where the beginnings first differ, how much less likely the local weights find the server's token than their own,
    in nats. None if the beginnings are equal."""
    other_prompts: dict[str, int] = field(default_factory=dict)
    """Token counts of the prompts that a server with a known fault would build, by fault."""


def run_probes(weights: Weights, entry: ModelSpec, name: str) -> tuple[list[Probe], list[str]]:
    """Return the probes, and the text of the tokens that end an answer. The server goes first, so that a wrong address
    is reported before any weights are loaded."""
    if not weights.chat_template:
        raise UserError(f"{weights.place}: its tokenizer has no chat template, so it cannot be compared in a chat")
    chats: list[list[Message]] = [[{"role": "user", "content": question}] for question in QUESTIONS]
    chats += [chat for chat in DIALOGUES if _is_accepted(weights.tokenizer, chat)]
    max_tokens = min(MAX_TOKENS, weights.context // 2)
    served = event_loop.run(_generate_served(entry, name, chats, max_tokens + OVERRUN))
    _follow_system_prompt(weights, chats, served)
    model, tokenizer = weights.weights()[0], weights.tokenizer
    ends = sorted(end_tokens(model, tokenizer))

    def decode(ids: Sequence[int]) -> str:
        return _normalize(tokenizer.decode(ids, skip_special_tokens=True, clean_up_tokenization_spaces=False))

    probes = []
    for chat, reply in zip(chats, served, strict=True):
        prompt = prompt_ids(tokenizer, chat, {})
        ids, logits = _generate_local(model, prompt, ends, max_tokens)
        ended = ids[-1] in ends
        text_ids = ids[:-1] if ended else ids
        local = Reply(decode(text_ids), "stop" if ended else "length", len(prompt), len(ids))
        gap = measure_gap(text_ids, logits, reply, decode, ends)
        probes.append(Probe(chat, local, reply, gap, _count_other_prompts(tokenizer, chat)))
    return probes, tokenizer.convert_ids_to_tokens(ends)


def find_unsent_system(weights: Weights) -> str:
    """After the probes: the Modelfile's system prompt, unless the server adds it by itself."""
    system = read_system(Path(weights.adapter or weights.path))
    return "" if (weights.chat_template or "").startswith(with_system("", system)) else system


def _follow_system_prompt(weights: Weights, chats: Sequence[list[Message]], served: Sequence[Reply]) -> None:
    """If the server adds the system prompt of the folder's Modelfile, as Ollama does, give the local weights it too."""
    if not (system := read_system(Path(weights.adapter or weights.path))):
        return
    template = with_system(weights.tokenizer.get_chat_template(), system)
    try:
        without, within = (
            len(prompt_ids(weights.tokenizer, chats[0], each)) for each in ({}, {"chat_template": template})
        )
    except RowError:  # its template takes no system turn
        return
    if abs(served[0].prompt_tokens - within) < abs(served[0].prompt_tokens - without):
        weights.chat_template = weights.tokenizer.chat_template = template


def _count_other_prompts(tokenizer: Any, chat: list[Message]) -> dict[str, int]:
    switches = {"thinking": {"enable_thinking": True}, "no_thinking": {"enable_thinking": False}}
    counts = {fault: len(prompt_ids(tokenizer, chat, options)) for fault, options in switches.items()}
    return counts | {"no_template": sum(map(len, plain_ids(tokenizer, [turn["content"] for turn in chat])))}


def measure_gap(
    ids: Sequence[int],
    logits: Sequence[TopLogits],
    served: Reply,
    decode: Callable[[Sequence[int]], str],
    ends: Collection[int],
) -> float | None:
    """Return `Probe.gap`, given the local answer's ids without its end token, and the logits that chose each.

    A chat endpoint returns text, not ids. The server's token is taken to be the likeliest one that leads further into
    its text than the local answer does. If no candidate does, the gap is that of the last one: a lower bound.
    """
    prefixes = [decode(ids[:length]) for length in range(min(len(ids), BEGINNING) + 1)]
    shared = [length for length, prefix in enumerate(prefixes) if served.text.startswith(prefix)]
    last = shared[-1]
    if served.text.startswith(prefixes[-1].rstrip().rstrip("\ufffd")):  # it may end inside a character
        return None
    stopped = served.finish_reason == "stop" and served.text.rstrip() == prefixes[last].rstrip()
    gaps = [max(logits[last].values()) - min(logits[last].values())]
    for position in shared:
        top = max(logits[position].values())
        for token, logit in logits[position].items():
            if token in ends:
                fits = stopped and position == last
            else:
                text = decode([*ids[:position], token])
                fits = len(text) > len(prefixes[last]) and served.text.startswith(text)
            gaps += [top - logit] if fits else []
    return min(gaps)


def _normalize(text: str) -> str:
    """Servers drop leading white space, and some return reasoning apart, without its tags."""
    return REASONING_TAG.sub("", text).lstrip()


def _is_accepted(tokenizer: Any, chat: list[Message]) -> bool:
    try:
        tokenizer.apply_chat_template(chat, tokenize=False)
    except TemplateError:
        return False
    return True


def _generate_local(
    model: Any, prompt: list[int], ends: list[int], max_tokens: int
) -> tuple[list[int], list[TopLogits]]:
    """Return the greedy answer's ids, and the top logits at the positions of its beginning."""
    import torch

    input_ids = torch.tensor([prompt], device=model.device)
    output = model.generate(
        input_ids,
        attention_mask=torch.ones_like(input_ids),
        max_new_tokens=max_tokens,
        do_sample=False,
        num_beams=1,
        eos_token_id=ends,
        pad_token_id=ends[0],
        output_scores=True,
        return_dict_in_generate=True,
    )
    tops = [scores[0].float().topk(min(CANDIDATES, scores.shape[-1])) for scores in output.scores[:BEGINNING]]
    logits: list[TopLogits] = [dict(zip(top.indices.tolist(), top.values.tolist(), strict=True)) for top in tops]
    return output.sequences[0, len(prompt) :].tolist(), logits


async def _generate_served(entry: ModelSpec, name: str, chats: Sequence[list[Message]], max_tokens: int) -> list[Reply]:
    """One at a time: llama-server's greedy answers depend on what else it is generating."""
    server = _VerbatimModel(entry, identity(entry), name)
    try:
        return [await server.generate(chat, Sampling(max_tokens=max_tokens)) for chat in chats]
    except RowError as error:
        raise UserError(f"{server.place}: {server.servers.addresses} did not answer a short chat ({error})") from None
    finally:
        await server.close()


class _VerbatimModel(OpenAIModel):
    """An empty answer, or one that is all reasoning, is no failure here: it is a symptom."""

    def read_reply(
        self,
        prompt: Prompt | list[int],
        sampling: Sampling,
        content: bytes,
        batched: bool = False,
        *,
        may_retry: bool = False,
    ) -> Reply:
        try:
            data = load_json(content)
            choice, usage = data["choices"][0], data.get("usage") or {}
            reasoning, text = read_reasoning(choice["message"]), choice["message"].get("content") or ""
            text = _normalize(f"{reasoning}</think>{text}")
            counts = int(usage.get("prompt_tokens") or 0), int(usage.get("completion_tokens") or 0)
        except ValueError, KeyError, TypeError, IndexError, AttributeError:
            raise Failure("bad_response", self.servers.clean(content.decode("utf-8", "replace"))) from None
        return Reply(text, "length" if choice.get("finish_reason") in CUT else "stop", *counts)
