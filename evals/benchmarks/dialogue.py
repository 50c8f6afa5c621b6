"""General dialogue: the last turn of everyday conversations, generated and graded, or scored by its likelihood.

RAFT (arXiv:2606.00147) reports such a score on "MS-Bench", which is ModelScope's `iic/ms_bench`: a training set of
about 380,000 dialogues, mostly Chinese, with no test split and no metric. A score on it is meaningless without the
sample and the judge, so this suite fixes both: it takes the first 500 dialogues sorted by a digest of their turns,
regardless of file order, and puts the judge in the score's fingerprint. Call it MS-Bench-style.

`dialogue_judged`: the model answers (chat, greedy), and `evaluate.judge` grades the answer against the dialogue's own
last turn from 1 to 5 for correctness, completeness and clarity; the score is the mean, scaled to run from 0 to 1.
`dialogue_likelihood`: bits per byte of the dialogue's own last turn, lower is better, no judge. Use the base model's
answers as last turns to measure how far a model moved from it. Local files, folder dialogue: any one file with
`messages`, or `conversations` with from and value.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any

from evals.benchmarks._files import Rows, splits
from evals.benchmarks._judged import Judge, Judged, chosen, judged, unscored
from evals.benchmarks._tasks import Task, item, needs_data, written
from refinery.checks.grades import parse_rubric
from refinery.errors import UserError
from refinery.ops.judge import PROMPT, RUBRIC
from refinery.records import Message, digest
from refinery.spec.sections import EvaluateSpec
from refinery.templates import render

DATA = "dialogue"
LOCAL_ONLY = True
SIZE = 500
SCALE = (1, 5)
SPEAKERS = {"human": "user", "gpt": "assistant", "user": "user", "assistant": "assistant", "system": "system"}
NEEDS_JUDGE = ("dialogue_judged",)


def names() -> Sequence[str]:
    return ("dialogue_judged", "dialogue_likelihood")


def task(name: str, *, settings: EvaluateSpec, judge: Judge | None = None, **_: Any) -> Task:
    files = splits(settings, DATA, {"test": "*"})
    if not files:
        raise needs_data(name, DATA, "a file of dialogues, JSON lines with messages")
    items = [item(chat[:-1], chat[-1]["content"]) for chat in frozen(files["test"])]
    if name == "dialogue_judged":
        rules = Judged(chosen(name, judge), _question, read)
        return judged(name, items, rules, ("grade",), settings)
    return written(name, items, unscored, ("bits_per_byte",), EvaluateSpec()) | {
        "output_type": "loglikelihood",
        "generation_kwargs": None,
        "process_results": bits_per_byte,
        "metric_list": [{"metric": "bits_per_byte", "aggregation": "mean", "higher_is_better": False}],
    }


def frozen(rows: Rows, size: int = SIZE) -> list[list[Message]]:
    """Return up to `size` dialogues that end with a user turn and an assistant turn, sorted by digest."""
    chats = [turns(row) for row in rows]
    ended = [chat for chat in chats if [turn["role"] for turn in chat[-2:]] == ["user", "assistant"]]
    distinct = {digest(chat): chat for chat in ended}
    return [distinct[name] for name in sorted(distinct)[:size]]


def turns(row: Mapping[str, Any]) -> list[Message]:
    try:
        if "messages" in row:
            return [{"role": turn["role"], "content": turn["content"]} for turn in row["messages"]]
        return [{"role": SPEAKERS[turn["from"]], "content": turn["value"]} for turn in row["conversations"]]
    except KeyError as error:
        raise UserError(
            f"dialogue: a row has no {error}; it needs messages, or conversations of from and value"
        ) from None


def _question(doc: Mapping[str, Any], text: str) -> list[Message]:
    said = "\n\n".join(f"{turn['role']}: {turn['content']}" for turn in doc["messages"])
    fields = {"question": said, "answer": doc["reference"], "candidate": text, "rubric": RUBRIC}
    return [{"role": "user", "content": render(PROMPT, fields | dict(zip(("low", "high"), SCALE, strict=True)))}]


def read(reply: str) -> dict[str, float] | None:
    given = list(parse_rubric(reply, RUBRIC, SCALE).values())
    known = [each for each in given if each is not None]
    low, high = SCALE
    return {"grade": (sum(known) / len(known) - low) / (high - low)} if len(known) == len(RUBRIC) else None


def bits_per_byte(doc: Mapping[str, Any], results: Sequence[Any]) -> dict[str, float]:
    """lm-eval's `process_results`, of one (log-likelihood in nats, is it what greedy text would be)."""
    return {"bits_per_byte": -results[0][0] / math.log(2) / len(doc["reference"].encode())}
