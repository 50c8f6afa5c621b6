"""The switches of a chat template, set once in a spec, hold wherever that template is written: here Qwen3's own, on the
lab's weights."""

import asyncio
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models import identity, open_model
from refinery.models.files.chat_template import switched
from refinery.models.interface import Sampling
from refinery.models.settings import ModelSpec
from refinery.records import Example
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.models.server import serve

trl = pytest.importorskip("trl")
TEMPLATES = Path(trl.__file__).parent / "chat_templates"
OFF = {"enable_thinking": False}
ENDED = "<|im_start|>assistant\n<think>\n\n</think>\n\n"
CHAT = [{"role": "system", "content": "be brief"}, {"role": "user", "content": "2 + 2?"}]
SAID = [*CHAT, {"role": "assistant", "content": "<think>\ntwice two\n</think>\n\n4"}]


@pytest.fixture(scope="module")
def model(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The lab's model, which ends its turns with <|end|>, asked as Qwen3 is."""
    folder = tmp_path_factory.mktemp("qwen3") / "model"
    shutil.copytree(MODELS["lab"], folder)
    template = (TEMPLATES / "qwen3.jinja").read_text("utf-8").replace("<|im_end|>", "<|end|>")
    (folder / "chat_template.jinja").write_text(template, "utf-8")
    return folder


@pytest.fixture
def tokenizer(model: Path) -> Any:
    from transformers import AutoTokenizer

    return AutoTokenizer.from_pretrained(model)


@pytest.mark.parametrize("name", ["qwen3", "qwen3_5_think", "glm4moe", "nemotron_3_nano"])
@pytest.mark.parametrize("value", [True, False])
def test_a_switch_that_is_set_is_one_that_is_given(tokenizer: Any, name: str, value: bool) -> None:
    """Word for word, and what is given in a call goes first."""
    plain = (TEMPLATES / f"{name}.jinja").read_text("utf-8")
    own = switched(plain, {"enable_thinking": value})
    assert switched(own, {"enable_thinking": value}) == own and switched(plain, {"unheard_of": 1}) == plain
    texts = []
    for chat, asked in ((CHAT, True), (SAID, False)):

        def write(template: str, chat: Any = chat, asked: bool = asked, **more: Any) -> str:
            return str(
                tokenizer.apply_chat_template(
                    chat, tokenize=False, add_generation_prompt=asked, chat_template=template, **more
                )
            )

        texts.append(write(own))
        assert texts[-1] == write(plain, enable_thinking=value)
        assert write(own, enable_thinking=not value) == write(plain, enable_thinking=not value)
    assert "2 + 2?" in texts[0] and texts[0] != texts[1]


def test_rows_are_learnt_as_the_model_will_be_asked(tokenizer: Any) -> None:
    from refinery.models.tokens import switch
    from trainers.data import prepare

    rows = [Example(said, CHAT, "4", said) for said in ("4", "<think>\ntwice two\n</think>\n\n4")]
    plain = prepare(rows, tokenizer, max_length=400)
    assert tokenizer.decode(plain.rows[0].answer) == "4<|end|>" and plain.thinking == 0
    assert tokenizer.decode(plain.rows[0].prompt).endswith("<think>\n\n</think>\n\n")
    switch(tokenizer, OFF, "model qwen3")
    made = prepare(rows, tokenizer, max_length=400)
    first, second = (tokenizer.decode(row.prompt) for row in made.rows)
    assert first.endswith(ENDED) and tokenizer.decode(made.rows[0].answer) == "4<|end|>"
    assert second.endswith("<|im_start|>assistant\n") and made.thinking == 1
    with pytest.raises(
        UserError, match=r'qwen3: .* has no variable enable_thinkin \(did you mean "enable_thinking"\?\)'
    ):
        switch(tokenizer, {"enable_thinkin": False}, "model qwen3")


@pytest.mark.slow
def test_one_line_reaches_text_training_and_scores(
    model: Path, tokenizer: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    rows = [{"question": f"What is {n} plus 2?", "answer": f"{n + 2}"} for n in range(12)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    spec = {
        "model": str(model),
        "chat_template_kwargs": OFF,
        "source": {"path": "rows.jsonl", "split": {"train": 0.5, "validation": 0, "test": 0.5}},
        "train": {"methods": {"sft": {"method": "sft", "max_steps": 1, "batch_size": 2}}},
        "evaluate": {"domain": ["heldout"], "limit": 2, "max_tokens": 4, "movement": 0},
    }
    Path("spec.yaml").write_text(json.dumps(spec))
    for stage in ("refine", "train", "evaluate"):
        done = call("run", "spec.yaml", "--stage", stage)
        assert done.code == 0, done.err
    loaded = load_spec("spec.yaml")
    store = Store(loaded.store_path, read_only=True)
    (trained,) = (row for row in store.checkpoints() if row["role"] == "final")
    assert trained["manifest"]["prompts"]["first_prompt"].endswith(ENDED)
    prompts = {row["prompt"] for row in store.query("SELECT prompt FROM samples WHERE prompt <> ''")}
    assert len(prompts) == 2 and all(prompt.endswith(ENDED) for prompt in prompts)
    assert len({score.fingerprint for score in store.scores()}) == 1  # of the base and of what was trained
    saved = type(tokenizer).from_pretrained(trained["path"])
    assert saved.apply_chat_template(CHAT, tokenize=False, add_generation_prompt=True).endswith(ENDED)

    async def ask(entry: ModelSpec) -> int:
        one = open_model(entry)
        try:
            return (await one.generate(CHAT, Sampling(max_tokens=4))).prompt_tokens
        finally:
            await one.close()

    wanted = tokenizer.apply_chat_template(CHAT, add_generation_prompt=True, return_dict=False, **OFF)
    assert asyncio.run(ask(loaded.models["self"])) == len(wanted)


MODELS_OF_A_SPEC = """
model: {model}
chat_template_kwargs: {{enable_thinking: false}}
source: {{lab: clinic}}
models:
  self: {{backend: openai, model: served, base_url: "{url}"}}
  thinks: {{backend: openai, model: "{model}", base_url: "{url}", chat_template_kwargs: {{enable_thinking: true}}}}
  as_before: {{backend: openai, model: "{model}", base_url: "{url}", extra_body: {{chat_template_kwargs: {{a: 1}}}}}}
  other: {{backend: openai, model: judge, base_url: "{url}"}}
"""


def test_servers_are_sent_them(model: Path, tmp_path: Path) -> None:
    """Those of the spec's own model, unless an entry says otherwise."""
    with serve(answer="echo", keep_bodies=1) as server:
        path = tmp_path / "spec.yaml"
        path.write_text(MODELS_OF_A_SPEC.format(model=model, url=server.url))
        models = load_spec(path).models

        async def ask() -> None:
            for entry in models.values():
                one = open_model(entry)
                await one.generate(CHAT, Sampling(max_tokens=2))
                await one.close()

        asyncio.run(ask())
        sent = [body.get("chat_template_kwargs") for body in server.stats()["bodies"]]
    assert dict(zip(models, sent, strict=True)) == {
        "self": OFF,
        "thinks": {"enable_thinking": True},
        "as_before": {"a": 1},
        "other": None,
    }
    before = models["self"].model_copy(update={"chat_template_kwargs": {}, "extra_body": {"chat_template_kwargs": OFF}})
    assert identity(before) == identity(models["self"]) != identity(models["other"])
