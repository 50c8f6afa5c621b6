"""Scores on local files are those that lm-eval gives on its own, from its own task files, on the same rows.

lm-eval's side is a task file as its documentation says: `include` of its own, the data set "json", and data files that
have the hub's columns (`hub_rows`).
"""

import hashlib
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from evals.benchmarks import _files
from evals.harness import offline
from evals.harness import score as harness
from refinery.lab import BASE
from refinery.spec.sections import EvaluateSpec
from refinery.store.store import Store
from tests.evals.benchmark_files import hub_rows, make
from tests.public_data import find_public_folder
from tests.tiny import make_tiny_model

lm_eval = pytest.importorskip("lm_eval")

TASKS: dict[str, tuple[str, bool, dict[str, str]]] = {
    "hellaswag": ("hellaswag/hellaswag.yaml", False, {"validation": "hellaswag/*val*"}),
    "winogrande": ("winogrande/default.yaml", False, {"validation": "winogrande/*val*"}),
    "truthfulqa_mc1": ("truthfulqa/truthfulqa_mc1.yaml", False, {"validation": "truthfulqa/*mc_task*"}),
    "truthfulqa_mc2": ("truthfulqa/truthfulqa_mc2.yaml", False, {"validation": "truthfulqa/*mc_task*"}),
    "arc_challenge": ("arc/arc_challenge.yaml", False, {"test": "arc/*hallenge*test*"}),
    "arc_easy": ("arc/arc_easy.yaml", False, {"test": "arc/*asy*test*"}),
    "medmcqa": ("medmcqa/medmcqa.yaml", False, {"validation": "medmcqa/*dev*"}),
    "ifeval": ("ifeval/ifeval.yaml", True, {"train": "ifeval/*input_data*"}),
    "gsm8k": ("gsm8k/gsm8k.yaml", True, {"test": "gsm8k/*test*", "train": "gsm8k/*train*"}),
    "math500": ("hendrycks_math/hendrycks_math500.yaml", True, {"test": "math/*test*"}),
    "humaneval": ("humaneval/humaneval.yaml", False, {"test": "humaneval/Human*"}),
    "mbpp": ("mbpp/mbpp.yaml", False, {"test": "mbpp/mbpp*"}),
}
"""Benchmark to lm-eval's file, whether the chat template is on, and the files of its splits."""
WRITTEN = ("ifeval", "gsm8k", "math500", "humaneval", "mbpp")
LONG = ("ifeval", "humaneval")
"""Of those, the ones that say how long answers may be: longer than the lab's whole context."""
MMLU = {"test": "mmlu/*test*", "dev": "mmlu/*dev*"}


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make(tmp_path_factory.mktemp("data"))


@pytest.fixture(scope="module")
def qwen(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A random model in the shape of Qwen2.5, with room for long prompts."""
    import torch
    from transformers import AutoTokenizer, Qwen2Config, Qwen2ForCausalLM

    folder = make_tiny_model(tmp_path_factory.mktemp("llama"))
    tokenizer = AutoTokenizer.from_pretrained(folder)
    config = Qwen2Config(
        vocab_size=len(tokenizer), hidden_size=64, intermediate_size=128, num_hidden_layers=2, num_attention_heads=4,
        num_key_value_heads=2, max_position_embeddings=4096, initializer_range=0.25, tie_word_embeddings=True,
        pad_token_id=tokenizer.pad_token_id, eos_token_id=tokenizer.eos_token_id, bos_token_id=None,
    )  # fmt: skip
    path = tmp_path_factory.mktemp("qwen")
    tokenizer.model_max_length = 4096
    tokenizer.save_pretrained(path)
    with torch.random.fork_rng():
        torch.manual_seed(0)
        Qwen2ForCausalLM(config).save_pretrained(path)
    return path


@pytest.fixture(autouse=True)
def offline_and_quick(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    from lm_eval import evaluator

    monkeypatch.setattr(evaluator, "add_env_info", lambda results: None)  # runs pip and the like for a minute
    monkeypatch.setenv("HF_DATASETS_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("datasets.config.HF_DATASETS_CACHE", tmp_path / "cache")
    with offline.nothing_fetched(True):
        yield


def rows_of(data: Path, pattern: str) -> list[dict[str, Any]]:
    (path,) = sorted(data.glob(pattern))
    return _files.read(path)


def task_file(folder: Path, name: str, include: str, splits: Mapping[str, list[dict[str, Any]]], **more: Any) -> None:
    """An lm-eval task file on the rows."""
    theirs = Path(lm_eval.__file__).parent / "tasks" / include
    files = {}
    for split, rows in splits.items():
        files[split] = str(folder / f"{name}-{split}.jsonl")
        Path(files[split]).write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
    text = [f"include: {theirs}", f"task: {name}", "dataset_path: json", "dataset_name: null"]
    text += [f"dataset_kwargs: {json.dumps({'data_files': files})}"]
    absent = {"training_split": "train", "validation_split": "validation", "test_split": "test"}
    used = {"ifeval": {"test_split": "train"}, "medmcqa": {"test_split": "validation"}}.get(name, {})
    for key, split in absent.items():
        if split not in splits and key not in used:
            text.append(f"{key}: null")
    text += [f"{key}: {json.dumps(value)}" for key, value in more.items()]
    (folder / f"{name}.yaml").write_text("\n".join(text) + "\n", "utf-8")


def alone(
    folder: Path, model: Path, names: list[str], chat: bool, limit: int | None, max_tokens: int | None
) -> dict[str, Any]:
    """lm-eval on its own, with answers as long as it likes or of `max_tokens`."""
    from lm_eval import evaluator
    from lm_eval.tasks import TaskManager

    return evaluator.simple_evaluate(
        model="hf",
        model_args=f"pretrained={model},dtype=float32",
        tasks=names,
        task_manager=TaskManager(include_path=str(folder), include_defaults=False),
        device="cpu",
        batch_size=8,
        limit=limit,
        apply_chat_template=chat,
        bootstrap_iters=0,
        confirm_run_unsafe_code=True,
        gen_kwargs={"max_gen_toks": max_tokens} if max_tokens else None,
    )


def compare(store: Store, data: Path, model: Path, name: str, folder: Path, limit: int | None = None) -> int:
    """Ours against theirs, every metric and every item; how many items there were."""
    include, chat, patterns = TASKS[name]
    splits = {split: hub_rows(name, split, rows_of(data, pattern)) for split, pattern in patterns.items()}
    prepared: dict[str, Any] = {}
    if name == "hellaswag" and "query" in splits["validation"][0]:
        prepared = {"process_docs": None}
        splits = {"validation": [row | {"label": str(row["gold"])} for row in splits["validation"]]}
    elif name.startswith("arc") and "query" in splits["test"][0]:
        prepared = {"doc_to_text": "{{query}}", "doc_to_choice": "{{choices}}", "doc_to_target": "{{gold}}"}
    task_file(folder, name, include, splits, **prepared)
    settings = EvaluateSpec(data=str(data), batch_size=8, limit=limit, max_tokens=64, run_code=True)
    scores = harness.evaluate("ckpt", str(model), [name], settings, store=store)
    longest = None if name in LONG and model != BASE else scores[0].settings["max_tokens"]
    theirs = alone(folder, model, [name], chat, limit, longest)
    return agree(store, name, {s.metric: s.value for s in scores}, theirs, name)


ROUNDING = 2e-4
"""Of shares of likelihood (truthfulqa_mc2): rows lie otherwise in our batches, and float32 holds a long answer's
log-likelihood to about 1e-4. One item more or less is far more."""


def by_prompt(store: Store, benchmark: str, metric: str) -> list[tuple[str, float]]:
    """Of each item the hash of its prompt, which stands with one metric alone, and its value."""
    kept = store.samples(benchmark=benchmark)
    asked = {s.item: hashlib.sha256(s.prompt.encode()).hexdigest() for s in kept if s.prompt}
    return sorted((asked[s.item], s.value) for s in kept if s.metric == metric)


def agree(store: Store, name: str, ours: dict[str, float], theirs: dict[str, Any], task: str) -> int:
    reported = {
        key.removesuffix(",none"): value
        for key, value in theirs["results"][task].items()
        if "," in key and "stderr" not in key
    }
    assert {metric: ours[metric] for metric in reported} == pytest.approx(reported, abs=ROUNDING)
    for metric in reported:
        kind, _, filtered = metric.partition(",")
        samples = [sample for sample in theirs["samples"][task] if sample["filter"] == (filtered or "none")]
        if mine := by_prompt(store, name, metric):
            wanted = sorted((sample["prompt_hash"], float(sample[kind])) for sample in samples)
            assert [prompt for prompt, _ in mine] == [prompt for prompt, _ in wanted]
            assert [value for _, value in mine] == pytest.approx([value for _, value in wanted], abs=ROUNDING)
    return len({sample["doc_id"] for sample in theirs["samples"][task]})


@pytest.mark.slow
@pytest.mark.parametrize("name", TASKS)
def test_a_random_qwen_scores_as_in_lm_eval_alone(name: str, data: Path, qwen: Path, tmp_path: Path) -> None:
    store = Store(tmp_path / "store.duckdb")
    limit = {"ifeval": 4, "humaneval": 2}.get(name)
    assert compare(store, data, qwen, name, tmp_path, limit) >= (limit or 4)
    if name in WRITTEN:
        texts = [sample.response for sample in store.samples(benchmark=name)]
        assert any(texts)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["hellaswag", "gsm8k", "mbpp", *LONG])
def test_the_lab_scores_as_in_lm_eval_alone(name: str, data: Path, tmp_path: Path) -> None:
    """Another tokenizer and a short context, on each kind of task: ranked, written and run as code."""
    store = Store(tmp_path / "store.duckdb")
    compare(store, data, BASE, name, tmp_path)
    if name in LONG:
        assert store.scores(benchmark=name)[0].settings["max_tokens"] == 256


@pytest.mark.slow
@pytest.mark.parametrize("shots", [None, 5])
def test_mmlu_is_the_mean_over_all_subjects(shots: int | None, data: Path, qwen: Path, tmp_path: Path) -> None:
    store = Store(tmp_path / "store.duckdb")
    splits = {split: rows_of(data, pattern) for split, pattern in MMLU.items()}
    subjects = sorted({row["subject"] for row in splits["test"]})
    for subject in subjects:
        own = {split: [row for row in rows if row["subject"] == subject] for split, rows in splits.items()}
        more = {"num_fewshot": shots} if shots else {}
        task_file(tmp_path, f"mmlu_{subject}", f"mmlu/default/mmlu_{subject}.yaml", own, **more)
    asked = {"mmlu": shots} if shots else {}
    settings = EvaluateSpec(data=str(data), batch_size=8, shots=asked)
    (score,) = harness.evaluate("ckpt", str(qwen), ["mmlu"], settings, store=store)
    theirs = alone(tmp_path, qwen, [f"mmlu_{subject}" for subject in subjects], False, None, None)
    values = sorted((s["prompt_hash"], float(s["acc"])) for some in theirs["samples"].values() for s in some)
    assert by_prompt(store, "mmlu", "acc") == values
    mean = sum(value for _, value in values) / len(values)
    assert score.n == len(splits["test"]) and score.value == pytest.approx(mean, abs=1e-12)
    assert score.settings["shots"] == (shots or 0)


@pytest.mark.slow
def test_prompts_have_the_template_only_where_they_should(data: Path, qwen: Path, tmp_path: Path) -> None:
    store = Store(tmp_path / "store.duckdb")
    lengths = dict.fromkeys(WRITTEN, 8)
    settings = EvaluateSpec(data=str(data), batch_size=8, limit=2, lengths=lengths, run_code=True)
    for name, (_, chat, _) in TASKS.items():
        (score, *_) = harness.evaluate("ckpt", str(qwen), [name], settings, store=store)
        assert (score.settings["chat_template"] is not None) == chat, name
        prompts = [s.prompt for s in store.samples(benchmark=name) if s.prompt]
        assert prompts and all(("<|user|>" in prompt) == chat for prompt in prompts), name


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in TASKS if name != "math500"])  # not among the public data
def test_on_real_files(name: str, qwen: Path, tmp_path: Path) -> None:
    limit = {"ifeval": 8, "humaneval": 4, "mbpp": 16}.get(name, 40)
    assert compare(Store(tmp_path / "store.duckdb"), find_public_folder(), qwen, name, tmp_path, limit) == limit
