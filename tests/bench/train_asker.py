"""Teach the base to ask about a text: the model `lab-asker`, which the operation `questions` can use.

    python -m tests.bench.train_asker

It takes a few minutes on two cores. Articles are entries in the raw style on one thing of any topic, with random
answers, so that a question and its answer can only come from the text.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from random import Random

from refinery.lab import MODELS
from refinery.lab.topics import OWN_FRAMES, RAW_FRAMES, TOPICS, Topic, ask, say
from refinery.records import Example
from tests.tools.mix import random_answer

ROWS = 16000
PROMPT = "{article}\nWrite {n} {kind} questions."
"""As the prompt of specs/knowledge_qa.yaml renders."""


def exercise(rng: Random) -> tuple[str, str]:
    """(an article with what is asked of it, pairs of "Q:" and "A:" lines). A direct question is on one entry, an
    indirect one on two."""
    topic = rng.choice(list(TOPICS.values()))
    thing, traits = rng.choice(topic.things), rng.sample(topic.traits, rng.randint(2, 3))
    words = [random_answer(rng) for _ in range(2)]
    known = {trait: rng.choice(words) for trait in traits}
    article = " ".join(say(rng.choice(RAW_FRAMES), topic, (trait, thing), word) for trait, word in known.items())
    kind, n = rng.choice(("direct", "indirect")), rng.randint(1, 2)
    pairs = [_direct(topic, thing, known, trait, rng) for trait in rng.sample(traits, n)]
    if kind == "indirect":
        first = rng.randrange(len(traits))
        couples = [(traits[first - i], traits[first - i - 1]) for i in range(n)]
        pairs = [_indirect(topic, thing, known, couple) for couple in couples]
    return PROMPT.format(article=article, n=n, kind=kind), "\n".join(f"Q: {q}\nA: {a}" for q, a in pairs)


def _direct(topic: Topic, thing: str, known: dict[str, str], trait: str, rng: Random) -> tuple[str, str]:
    question = ask(topic, "train", rng.randrange(8), (trait, thing), rng)
    return question, say(OWN_FRAMES[0], topic, (trait, thing), known[trait])


def _indirect(topic: Topic, thing: str, known: dict[str, str], couple: tuple[str, str]) -> tuple[str, str]:
    one, other = couple
    question = f"Is the {topic.noun} for the {one} {thing} also the {topic.noun} for the {other} {thing}?"
    if known[one] == known[other]:
        return question, f"Yes, for both the {topic.noun} is {known[one]}."
    return question, f"No, for the {one} {thing} the {topic.noun} is {known[one]}, for the other {known[other]}."


def main() -> None:
    import torch
    from transformers import AutoModelForCausalLM, AutoTokenizer

    from refinery.models import identity
    from refinery.models.settings import ModelSpec
    from trainers.job import TrainJob
    from trainers.methods import sft
    from trainers.train import train

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=MODELS["lab-asker"])
    out: Path = parser.parse_args().out
    rng = Random("asker")
    rows = [(str(number), *exercise(rng)) for number in range(ROWS)]
    examples = [Example(id_, [{"role": "user", "content": asked}], told, told) for id_, asked, told in rows]
    settings = {"learning_rate": 1e-3, "epochs": 1, "batch_size": 16, "max_length": 500, "dtype": "float32"}
    base = identity(ModelSpec(model="lab"))
    with tempfile.TemporaryDirectory() as folder:
        job = TrainJob("asker", "sft", sft.Params(**settings), 0, "lab", examples, "asker", Path(folder), base)
        made = train(job, lambda step, steps, loss: step % 50 or print(f"{step}/{steps} {loss:.3f}", flush=True))
        AutoModelForCausalLM.from_pretrained(made, dtype=torch.bfloat16).save_pretrained(out)
        AutoTokenizer.from_pretrained(made).save_pretrained(out)


if __name__ == "__main__":
    main()
