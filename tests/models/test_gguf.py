"""A GGUF file is the model that it was written from: by its answers, its tokens and what it is called."""

import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models import identity
from refinery.models.files.gguf import stored_as
from refinery.models.loading import load
from refinery.models.settings import ModelSpec
from refinery.models.weights import broken, folder, resolve
from tests.gguf_file import write

torch = pytest.importorskip("torch")
pytest.importorskip("gguf")
SMALL = MODELS["lab-small"]
CHAT = [{"role": "user", "content": "Which colour has a 12-day lamp?"}]


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "refinery" / "gguf"


@pytest.fixture(scope="module")
def whole() -> tuple[Any, Any]:
    return load(str(SMALL), "float32", "cpu")


def logits(model: Any, tokenizer: Any) -> Any:
    ids = tokenizer.apply_chat_template(CHAT, add_generation_prompt=True, return_tensors="pt", return_dict=False)
    with torch.no_grad():
        return model(input_ids=ids).logits


def test_it_says_what_the_model_says_that_it_was_written_from(whole, tmp_path) -> None:
    file = write(whole[0], SMALL, tmp_path / "some.gguf")
    (tmp_path / "config.json").write_text("{}")  # of another model: the file alone counts
    assert torch.allclose(logits(*load(str(file), "float32", "cpu")), logits(*whole), atol=1e-4)


@pytest.mark.parametrize(("kind", "steps"), [("Q8_0", 2 * 127), ("Q4_0", 8)])
def test_what_was_rounded_is_off_by_the_format_s_steps_at_most(whole, tmp_path, kind, steps) -> None:
    """Each 32 numbers in a row share a step: a 127th of the largest, of which half is lost; with 4 bits an 8th, all of
    which is lost where the largest lies on the side that has one step less. The step is kept in half precision."""
    file = write(whole[0], SMALL, tmp_path / "some.gguf", kind)
    assert stored_as(Path(resolve(str(file)))) == f"GGUF, {kind}"
    found = load(str(file), "float32", "cpu")[0].state_dict()
    for name, value in whole[0].state_dict().items():
        blocks, off = value.reshape(-1, 32).abs(), (found[name] - value).reshape(-1, 32).abs()
        most = blocks.amax(1, keepdim=True) / steps if value.ndim > 1 else torch.zeros(1)
        assert (off <= 1.1 * most + 1e-7).all() and (value.ndim == 1 or off.max() > 0), name


def test_its_tokens_are_those_of_the_model(whole, tmp_path) -> None:
    _, tokenizer = load(str(write(whole[0], SMALL, tmp_path / "some.gguf")), "float32", "cpu")
    names = ("bos_token", "eos_token", "pad_token", "unk_token", "model_max_length", "chat_template")
    assert [getattr(tokenizer, name) for name in names] == [getattr(whole[1], name) for name in names]
    text = "The 12 lamps , said Béa , don't   burn .\n"
    assert tokenizer(text)["input_ids"] == whole[1](text)["input_ids"]
    assert tokenizer.decode(tokenizer(text)["input_ids"]) == text


def test_positions_of_llama_3_are_read(tmp_path) -> None:
    """The numbers are written as llama.cpp's converter computes them."""
    import numpy as np
    from transformers import AutoConfig, LlamaForCausalLM

    config = AutoConfig.from_pretrained(SMALL)
    theta, size = 500000.0, config.head_dim
    config.rope_parameters = {"rope_type": "llama3", "rope_theta": theta, "factor": 8.0, "low_freq_factor": 1.0,
                              "high_freq_factor": 4.0, "original_max_position_embeddings": 8192}  # fmt: skip
    torch.manual_seed(0)
    model = LlamaForCausalLM(config).eval()
    slower = []
    for at in range(0, size, 2):
        length = 2 * np.pi * theta ** (at / size)
        share = (8192 / length - 1) / 3
        slower.append(1 if length < 2048 else 8 if length > 8192 else 1 / ((1 - share) / 8 + share))
    assert {1, 8} < set(slower)
    file = write(model, SMALL, tmp_path / "llama.gguf", rope_freqs=np.array(slower, dtype=np.float32))
    ids = torch.randint(0, 1000, (1, 400))
    with torch.no_grad():
        own = load(str(file), "float32", "cpu")[0](input_ids=ids).logits
        assert torch.allclose(own, model(input_ids=ids).logits, atol=1e-4)
    file = write(model, SMALL, tmp_path / "odd.gguf", rope_freqs=np.array(slower[::-1], dtype=np.float32))
    with pytest.raises(UserError, match="it has its own RoPE frequencies"):
        folder(str(file), fetch=True)


def test_it_goes_by_its_content_and_is_unpacked_once(whole, tmp_path, cache) -> None:
    file = write(whole[0], SMALL, tmp_path / "some.gguf")
    before = identity(ModelSpec(model=str(file)))
    assert before.startswith("weights:") and folder(str(file)) is None and not cache.exists()
    left = cache / f".{before.removeprefix('weights:')}.partial"
    left.mkdir(parents=True)
    (left / "model.safetensors").write_text("of a process that was killed")
    place = folder(str(file), fetch=True)
    assert place is not None and broken(place) is None and not left.exists()
    made = (place / "model.safetensors").stat()
    copied = shutil.copy(file, tmp_path / "other.gguf")
    assert folder(str(copied)) == place and (place / "model.safetensors").stat() == made
    assert {identity(ModelSpec(model=str(each))) for each in (file, copied, place)} == {before}
    moved = shutil.copytree(place, tmp_path / "moved")  # what is changed there is another model
    assert identity(ModelSpec(model=str(moved))) != before


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda file: file.write_bytes(file.read_bytes()[:-9]), "it is cut short or damaged: fetch it again"),
        (lambda file: file.write_bytes(file.read_bytes()[:999]), "it is cut short or damaged: fetch it again"),
        (lambda file: file.write_text("<html>"), "it is no GGUF file"),
        (lambda file: file.write_text(""), "it is no GGUF file"),
        (lambda file: file.unlink(), "no such file"),
        ({"split__count": 3, "split__no": 1}, "it is part 2 of 3; make one file of them: llama-gguf-split --merge"),
        ({"llama__rope__scaling__type": "yarn"}, r"its positions are scaled \(yarn\)"),
        ({"architecture": "rwkv6"}, "transformers cannot read it: .*rwkv6.* not supported"),
    ],
)
def test_what_cannot_be_read_is_one_line(whole, tmp_path, cache, change, said) -> None:
    more = change if isinstance(change, dict) else {}
    file = write(whole[0], SMALL, tmp_path / "some.gguf", **more)
    if not more:
        change(file)
    with pytest.raises(UserError, match=f"^model .*some.gguf: {said}") as caught:
        load(str(file))
    assert "\n" not in str(caught.value)
    assert not cache.exists() or not [each for each in cache.iterdir() if each.is_dir()]


def test_without_the_library_the_cure_is_named(whole, tmp_path, monkeypatch) -> None:
    file = write(whole[0], SMALL, tmp_path / "some.gguf")
    monkeypatch.setitem(sys.modules, "gguf", None)
    monkeypatch.setattr(
        "refinery.models.files.gguf.find_spec", lambda name: None if name == "gguf" else find_spec(name)
    )
    with pytest.raises(UserError, match=r'a GGUF file needs gguf: pip install .*\[gguf\]"'):
        load(str(file))


def test_vllm_serves_what_was_unpacked(whole, tmp_path, cache) -> None:
    from refinery.models.vllm import VllmServer

    file = write(whole[0], SMALL, tmp_path / "some.gguf")
    served = Path(VllmServer(ModelSpec(backend="vllm", model=str(file)), "here")._arguments(1)[1])
    assert served.parent == cache and (served / "model.safetensors").is_file()


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("llama-quantize"), reason="llama.cpp is not installed")
def test_a_file_that_llama_cpp_wrote(whole, tmp_path) -> None:
    file = tmp_path / "rounded.gguf"
    subprocess.run(["llama-quantize", write(whole[0], SMALL, tmp_path / "some.gguf"), file, "Q4_1", "1"], check=True)
    assert stored_as(Path(resolve(str(file)))) == "GGUF, Q4_1"
    model, tokenizer = load(str(file), "float32", "cpu")
    assert tokenizer.apply_chat_template(CHAT) == whole[1].apply_chat_template(CHAT)
    exact = dict(whole[0].named_parameters())
    errors = [(value - exact[name]).norm() / exact[name].norm() for name, value in model.named_parameters()]
    assert 0 < max(errors) < 0.1
