"""What a training needs and what makes it fit, for models of which only the configuration is here."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from transformers import AutoTokenizer, Qwen2Config

from refinery.cli.train_plan import size_of
from refinery.errors import UserError
from refinery.models.weights import resolve
from tests.cli.test_train_verb import planned, refinery, write
from tests.trainers.conftest import JobMaker, gap
from trainers.fitting import fits, fitting
from trainers.job import course
from trainers.memory_estimate import footprint, skeleton
from trainers.train import train

GIB = 2**30
SHAPES = {
    "1.5B": ({"hidden_size": 1536, "intermediate_size": 8960, "num_attention_heads": 12, "tie_word_embeddings": True,
              "vocab_size": 151936}, 1_543_714_304),
    "7B": ({"hidden_size": 3584, "intermediate_size": 18944, "num_attention_heads": 28, "tie_word_embeddings": False,
            "vocab_size": 152064}, 7_615_616_512),
}  # fmt: skip
"""Of Qwen2.5, with the number of weights that is published."""


def shape_in(folder: Path, name: str) -> str:
    """A folder with a configuration, a tokenizer and no weights."""
    layers = {"num_hidden_layers": 28, "num_key_value_heads": 2 if name == "1.5B" else 4}
    AutoTokenizer.from_pretrained(resolve("lab")).save_pretrained(folder / name)
    Qwen2Config(**SHAPES[name][0], **layers, max_position_embeddings=32768).save_pretrained(folder / name)
    return str(folder / name)


@pytest.fixture
def shape(tmp_path: Path) -> Any:
    return lambda name: shape_in(tmp_path, name)


def test_sdft_of_7b_fits_one_large_gpu_with_its_average_offloaded(job: JobMaker, shape: Any) -> None:
    one = job("sdft", _model=(folder := shape("7B")))
    model, rows = skeleton(folder, None, False), course(one, AutoTokenizer.from_pretrained(folder))
    assert footprint(one, rows, model, on_gpu=True).total > 20 * SHAPES["7B"][1] > 139 * GIB
    changes = fitting(one, rows, model, 139 * GIB).changes
    assert changes["teacher_offload"] and not {"lora", "optimizer"} & changes.keys()


def test_an_offloaded_average_teaches_the_same(job: JobMaker, tmp_path: Path) -> None:
    params = {"teacher_ema": 0.5, "skip_tokens": 0, "max_completion_length": 6}
    near, far = (train(job("sdft", **params, teacher_offload=on, _out=tmp_path / str(on))) for on in (False, True))
    assert near.name == far.name and gap(near, far) == 0


@pytest.mark.parametrize("name", SHAPES)
def test_what_fits_24_gigabytes(job: JobMaker, shape: Any, name: str) -> None:
    folder = shape(name)
    model, tokenizer = skeleton(folder, None, False), AutoTokenizer.from_pretrained(folder)
    weights = SHAPES[name][1]

    def found(**params: Any) -> tuple[int, Any]:
        one = job("sft", _model=folder, **params)
        rows = course(one, tokenizer)
        return footprint(one, rows, model, on_gpu=True).total, fitting(one, rows, model, 24 * GIB)

    full, advice = found()
    assert 16 * weights < full < 16.5 * weights
    assert not fits(full, 24 * GIB) and advice is not None and fits(advice.memory, 24 * GIB)
    assert advice.changes == ({"optimizer": "adamw_8bit"} if name == "1.5B" else {"lora": True})
    held, _ = found(lora={"bits": 4})
    assert 0.5 * weights < held < 1.2 * weights  # embeddings and head stay whole
    assert found(lora={"bits": 4}, batch_size=4)[1].changes == {}


def test_the_plan_says_what_fits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shape: Any) -> None:
    monkeypatch.chdir(tmp_path)
    path = write(tmp_path, {"methods": {"full": {"method": "sft"}, "ewc": {"method": "ewc", "prompts": "second"}}})
    small = refinery("train", str(path), "--plan", "--memory", "24GB")
    assert "every training fits a GPU of 24 GiB" in small.output
    spec = path.read_text().replace(json.loads(json.dumps(str(path))), "")
    folder = shape("7B")
    path.write_text("\n".join(f"model: {folder}" if line.startswith("model:") else line for line in spec.splitlines()))
    jobs = {job["cell"]: job for job in planned(path, "--memory", "24GB")}
    assert jobs["full seed 0"]["memory"] > 100 * GIB
    assert jobs["full seed 0"]["advice"].startswith("may need more than a GPU of 24 GiB has; ")
    assert jobs["full seed 0"]["advice"].endswith(" with lora: true")
    assert jobs["ewc seed 0"]["advice"].startswith("may need more than a GPU of 24 GiB has, whatever the settings")
    shutil.rmtree(folder)


def test_sizes_are_read_as_gpus_are_sold() -> None:
    assert [size_of(text) for text in ("24GB", "24 GiB", "24", "0.5g")] == [24 * GIB] * 3 + [GIB // 2]
    for text in ("much", "0GB", "24TB"):
        with pytest.raises(UserError, match="write it as"):
            size_of(text)
