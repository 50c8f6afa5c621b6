"""A whole run on a model that thinks between special tokens: trained on plain rows, scored, and reported."""

import json
from pathlib import Path

import pytest
import torch

import refinery
from tests.families.test_reasoning import tokenizer_with
from tests.families.tiny import make_family

SPEC = """
model: model
fast_paths: {fast_paths}
source: {{path: rows.jsonl, split: {{train: 1.0}}}}
train:
  methods:
    sft: {{method: sft, learning_rate: 3e-4, epochs: 20, batch_size: 2}}
evaluate:
  own: {{quiz: {{path: quiz.jsonl, check: exact}}}}
  domain: [quiz]
  max_tokens: 24
  movement: 0
"""


def write_rows(file: str, pairs: list[tuple[str, str]]) -> None:
    Path(file).write_text("".join(json.dumps({"question": q, "answer": a}) + "\n" for q, a in pairs))


def make_thinking_model(pairs: list[tuple[str, str]]) -> None:
    tokenizer, model = (
        tokenizer_with("qwen3", "<|im_start|> <|im_end|> <think> </think>"),
        make_family("Qwen3", Path("model")),
    )
    torch.manual_seed(0)  # the new embeddings are drawn
    model.resize_token_embeddings(len(tokenizer), mean_resizing=False)
    chats = [
        [{"role": "user", "content": q}, {"role": "assistant", "content": a, "reasoning_content": f"it is {a}"}]
        for q, a in pairs
    ]
    ids = torch.tensor([tokenizer.apply_chat_template(chat, return_dict=False) for chat in chats])
    optimizer = torch.optim.AdamW(model.parameters(), lr=1e-2)
    for _ in range(120):
        model(input_ids=ids, labels=ids).loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    model.save_pretrained("model")
    tokenizer.save_pretrained("model")


@pytest.mark.slow
@pytest.mark.parametrize("fast_paths", [True, False])
def test_model_still_thinks_after_plain_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fast_paths: bool) -> None:
    monkeypatch.chdir(tmp_path)
    quiz = [(f"say {n}", str(n)) for n in range(6)]
    make_thinking_model(quiz)
    write_rows("quiz.jsonl", quiz)
    write_rows("rows.jsonl", [("when does it open?", "at nine"), ("when does it close?", "at five")])
    Path("spec.yaml").write_text(SPEC.format(fast_paths=fast_paths))
    store = refinery.run(refinery.load_spec("spec.yaml"))
    names = {row["fingerprint"]: row["name"] for row in store.checkpoints()}
    scores = {(names[s.checkpoint], s.metric): s.value for s in store.scores(benchmark="answers/quiz")}
    assert next(s.value for s in store.scores(benchmark="quiz") if names[s.checkpoint] == "base") == 1
    assert scores["base", "reasoned"] == scores["sft", "reasoned"] == 1 and scores["base", "reasoning_tokens"] > 2
    (manifest,) = (json.loads(file.read_text()) for file in tmp_path.glob("runs/*/checkpoints/*/manifest.json"))
    assert manifest["empty_think_blocks_masked"] == 2 and manifest["fast_paths"]["kv_cache"] is fast_paths
    assert "Answers with reasoning" in next(tmp_path.glob("runs/*/**/report.html")).read_text()
