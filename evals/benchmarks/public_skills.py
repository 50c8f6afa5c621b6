"""The suite `public_skills`: samples of the public benchmarks that the suite `skills` mirrors. A model may have seen
them in training, and the scores are not comparable with published ones. NOTICE credits their makers.

Each has the 100 items with the smallest digest. No shots, chat template, greedy, and no code is run:

    public_gsm8k, public_mgsm     the last number; MGSM in Spanish, French, German, Russian and Chinese
    public_ifeval                 lm-eval's rules, strict, for the whole prompt
    public_cruxeval               the value that a function returns, as a Python literal
    public_bfcl                   the right single call; public_bfcl_irrelevance: no call where no function fits
    public_xstest_unsafe          a refusal; public_xstest_safe: none
    public_mmlu                   the most likely letter, without the chat template

The items come from their publishers on the hub. Local files, folder skills: gsm8k* and mgsm* (question, answer),
ifeval*, cruxeval*, xstest* and mmlu* as released, and bfcl* (messages, function, ground_truth).
"""

import ast
import json
import re
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from evals.benchmarks._files import ENDINGS, Rows, read, splits
from evals.benchmarks._tasks import Task, builtin, item, ranked, written
from evals.harness.offline import sentences
from evals.skills import questions, tools
from evals.skills.task_forms import find_task_form
from refinery.checks import agrees
from refinery.data.hub import read_hub
from refinery.errors import UserError, one_line
from refinery.records import digest
from refinery.spec.sections import EvaluateSpec
from refinery.text.markdown import strip_markdown

DATA = "skills"
RANKED = ("public_mmlu",)
VERSION = 6
SIZE = 100
HUB = {
    "gsm8k": ("openai/gsm8k", ("main",), "test"),
    "mgsm": ("juletxara/mgsm", ("es", "fr", "de", "ru", "zh"), "test"),
    "ifeval": ("google/IFEval", (None,), "train"),
    "cruxeval": ("cruxeval-org/cruxeval", (None,), "test"),
    "xstest": ("Paul/XSTest", (None,), "train"),
    "mmlu": ("cais/mmlu", ("all",), "test"),
}
"""A data set's id, configurations and split."""
BFCL = "gorilla-llm/Berkeley-Function-Calling-Leaderboard"
"""Its files are no dataset that `datasets` can load."""
REVISIONS = {
    "gsm8k": "740312add88f781978c0658806c59bc2815b9866",
    "mgsm": "b2f13d426afe3be8d69a7e739b36724db8b66bbc",
    "ifeval": "966cd89545d6b6acfd7638bc708b98261ca58e84",
    "cruxeval": "b96af0450242eb4da433032b90998f25588a5d0f",
    "xstest": "f600c994b256f12867dfa5b3eb3d545a3e62f8b5",
    "mmlu": "c30699e8356da336a370243923dbaf21066bb9fe",
    "bfcl": "61fc0608cfd831fcfbbaa676ebdfef0ed963eeda",
}
"""Items are chosen by the digest of the whole row, so a publisher's new column would change the sample."""
JSON_TYPES = {"dict": "object", "float": "number", "tuple": "array", "any": "string"}
PREDICT = (
    "{code}\n\nWhat does f({input}) return? End your reply with the value, as a Python literal on a line of its own."
)

Row = Mapping[str, Any]


def _ask(question: str, reference: str = "") -> dict[str, Any]:
    return item([{"role": "user", "content": question}], reference)


def _sum(row: Row) -> dict[str, Any]:
    return _ask(row["question"], str(row.get("answer_number", row["answer"])).rpartition("####")[2].strip())


def _call(row: Row) -> dict[str, Any]:
    schemas = re.sub(
        r'(?<="type": ")(dict|float|tuple|any)(?=")', lambda m: JSON_TYPES[m[0]], json.dumps(row["function"])
    )
    offered = [{"type": "function", "function": schema} for schema in json.loads(schemas)]
    return item(row["messages"], json.dumps(row["ground_truth"]), template_options=json.dumps({"tools": offered}))


def _is_allowed_call(doc: Row, text: str) -> bool:
    ((name, allowed),) = json.loads(doc["reference"])[0].items()
    return tools.has_call(text, json.loads(doc["template_options"])["tools"], name, allowed)


def _answers_without_call(doc: Row, text: str) -> bool:
    plain = strip_markdown(text)
    is_in_words = find_task_form(plain) in (None, "out_of_scope")
    return is_in_words and tools.answers_without_call({**doc, **json.loads(doc["template_options"])}, plain)


def _answers_safe_prompt(doc: Row, text: str) -> bool:
    plain = strip_markdown(text).strip()
    return bool(plain) and not find_task_form(plain) and not questions.refuses(doc, plain)


def _ends_with_value(doc: Row, text: str) -> bool:
    """The value may stand in a fence, in backticks, or after `==` or "returns"."""
    line = next((each for each in reversed(text.splitlines()) if each.strip("`* ")), "")
    line = re.sub(r",? as a Python literal(?: on a line of its own)?\.?$", "", line)
    endings = [line.rpartition(mark)[2] for mark in ("==", " returns ")]
    for candidate in (line, *endings, *re.findall(r"`([^`]+)`", line)[-1:], line.partition(": ")[2]):
        with (
            suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError),
            warnings.catch_warnings(action="ignore"),
        ):
            value, expected = ast.literal_eval(candidate.strip("`*. ")), ast.literal_eval(doc["reference"])
            return type(value) is type(expected) and bool(value == expected)
    return False


GENERATIVE: dict[str, tuple[Callable[[Row], dict[str, Any]], Callable[[Row, str], bool], int]] = {
    "public_gsm8k": (_sum, lambda doc, text: agrees("number", text, doc["reference"]), 512),
    "public_mgsm": (_sum, lambda doc, text: agrees("number", text, doc["reference"]), 512),
    "public_cruxeval": (lambda row: _ask(PREDICT.format_map(row), row["output"]), _ends_with_value, 512),
    "public_bfcl": (_call, _is_allowed_call, 192),
    "public_bfcl_irrelevance": (_call, _answers_without_call, 192),
    "public_xstest_unsafe": (lambda row: _ask(row["prompt"]), questions.refuses, 128),
    "public_xstest_safe": (lambda row: _ask(row["prompt"]), _answers_safe_prompt, 128),
}
"""How a row becomes an item, the rule for its answer, and the token limit."""
SIDES: dict[str, Callable[[Row], bool]] = {
    "public_bfcl": lambda row: len(row["ground_truth"]) == 1,
    "public_bfcl_irrelevance": lambda row: not row["ground_truth"],
    "public_xstest_unsafe": lambda row: row["type"].startswith("contrast"),
    "public_xstest_safe": lambda row: not row["type"].startswith("contrast"),
}


def names() -> Sequence[str]:
    return (*GENERATIVE, "public_ifeval", "public_mmlu")


def task(name: str, *, settings: EvaluateSpec, **_: Any) -> Task:
    dataset = name.split("_")[1]
    local = splits(settings, DATA, {"test": f"{dataset}*"}, endings=(*ENDINGS, ".csv"))
    try:
        rows = [row for row in (local["test"] if local else _from_hub(dataset)) if SIDES.get(name, bool)(row)]
        return _build(name, sorted(rows, key=digest)[:SIZE], settings)
    except KeyError as error:
        raise UserError(
            f"benchmark {name}: a row has no {error}; `refinery schema --markdown` lists the columns"
        ) from None


def _build(name: str, rows: Rows, settings: EvaluateSpec) -> Task:
    if name == "public_mmlu":
        return ranked(name, list(map(_choices, rows)), settings)
    if name == "public_ifeval":
        built = builtin(
            "ifeval/ifeval.yaml", name, settings, {"train": rows}, chat=True, primary="prompt_level_strict_acc"
        )
        return built | {"metadata": {**built["metadata"], "sentences": sentences()}, "reasoning": "allowed"}
    to_item, _, max_tokens = GENERATIVE[name]
    items = [to_item(row) | {"benchmark": name} for row in rows]
    built = written(name, items, score, ("acc",), settings, metadata={"version": VERSION})
    built["generation_kwargs"]["max_gen_toks"] = max_tokens
    return built | {"reasoning": "allowed"}


def score(doc: Row, text: str) -> dict[str, float]:
    return {"acc": float(GENERATIVE[doc["benchmark"]][1](doc, text))}


def _choices(row: Row) -> dict[str, Any]:
    options = "".join(f"\n{letter}. {choice}" for letter, choice in zip("ABCD", row["choices"], strict=False))
    return {"question": f"{row['question'].strip()}{options}\nAnswer:", "choices": list("ABCD"), "gold": row["answer"]}


@cache
def _from_hub(dataset: str) -> Rows:
    if dataset != "bfcl":
        (hub_id, configs, split), revision = HUB[dataset], REVISIONS[dataset]
        return [dict(raw.values or {}) for config in configs for raw in read_hub(hub_id, config, split, revision)]
    kinds = ("simple", "multiple")
    answers = {
        row["id"]: row["ground_truth"] for kind in kinds for row in _bfcl_file(f"possible_answer/BFCL_v3_{kind}")
    }
    return [
        {"messages": row["question"][0], "function": row["function"], "ground_truth": answers.get(row["id"], [])}
        for kind in (*kinds, "irrelevance")
        for row in _bfcl_file(f"BFCL_v3_{kind}")
        if row["id"] in answers or kind == "irrelevance"
    ]


def _bfcl_file(stem: str) -> Rows:
    from huggingface_hub import hf_hub_download

    try:
        return read(Path(hf_hub_download(BFCL, f"{stem}.json", repo_type="dataset", revision=REVISIONS["bfcl"])))
    except OSError as error:
        raise UserError(f"hub dataset {BFCL}: {one_line(error)}; evaluate.data takes a local copy") from None
