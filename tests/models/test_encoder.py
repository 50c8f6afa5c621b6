"""The encoder against sentence-transformers itself and against plain transformers with mean pooling by hand."""

import logging
import socket
from pathlib import Path

import numpy as np
import pytest

from refinery.errors import UserError
from refinery.models import encoder as module
from refinery.models.encoder import Encoder, StoredEncoder
from refinery.store import Store

pytest.importorskip("sentence_transformers")

SHORT = ["A knee that clicks needs rest.", "Take two tablets.", "Zürich — 12 °C, naïve café!", "x", "Take two tablets."]
LONG = " ".join(f"Item {i}: the patient walked {i * 7 % 31} steps on day {i}." for i in range(120))


@pytest.fixture(scope="module")
def encoder() -> Encoder:
    return Encoder()


@pytest.fixture(scope="module")
def plain(encoder):
    """transformers' own model and tokenizer over the same folder: token ids to a mean-pooled unit vector."""
    import torch
    from transformers import AutoModel, AutoTokenizer

    model, tokenizer = AutoModel.from_pretrained(encoder.folder).eval(), AutoTokenizer.from_pretrained(encoder.folder)

    def vector(ids: list[int]) -> np.ndarray:
        batch = torch.tensor([[tokenizer.cls_token_id, *ids, tokenizer.sep_token_id]])
        with torch.inference_mode():
            states = model(input_ids=batch, attention_mask=torch.ones_like(batch)).last_hidden_state[0]
        mean = states.double().mean(0).numpy()
        return mean / np.linalg.norm(mean)

    return tokenizer, vector


def test_short_texts_equal_sentence_transformers(encoder):
    from sentence_transformers import SentenceTransformer

    theirs = SentenceTransformer(str(encoder.folder), device="cpu").encode(SHORT, normalize_embeddings=True)
    ours = encoder.encode(SHORT)
    assert ours.dtype == np.float32 and ours.shape == (len(SHORT), 384)
    np.testing.assert_allclose(ours, theirs, atol=1e-5)


@pytest.mark.slow
def test_long_text_is_the_token_weighted_mean_of_its_chunks(encoder, plain):
    tokenizer, vector = plain
    ids = tokenizer(LONG, add_special_tokens=False, verbose=False)["input_ids"]
    assert len(ids) > 3 * 254 and len(ids) % 254 != 0
    mean = sum(len(ids[at : at + 254]) * vector(ids[at : at + 254]) for at in range(0, len(ids), 254))
    np.testing.assert_allclose(encoder.encode([LONG])[0], mean / np.linalg.norm(mean), atol=1e-5)


@pytest.mark.slow
def test_the_end_of_a_long_text_counts(encoder):
    """Cut at the window, as sentence-transformers does, these two would be equal."""
    a, b = encoder.encode([LONG, LONG[:2000] + " Whales sing under the ice of the northern sea." * 60])
    assert a @ b < 0.95


def test_a_text_of_exactly_the_window_is_one_chunk(encoder, plain):
    tokenizer, vector = plain
    text = "rest " * 254
    ids = tokenizer(text, add_special_tokens=False)["input_ids"]
    assert len(ids) == 254
    np.testing.assert_allclose(encoder.encode([text])[0], vector(ids), atol=1e-5)


@pytest.mark.slow
def test_vectors_do_not_depend_on_the_batch(encoder, monkeypatch):
    texts = [*SHORT, LONG, *(LONG[i * 50 : i * 300 + 1] for i in range(5))]
    together = encoder.encode(texts)
    monkeypatch.setattr(module, "BATCH_TOKENS", 1)
    alone = np.concatenate([encoder.encode([t]) for t in texts])
    np.testing.assert_allclose(together, alone, atol=1e-5)
    np.testing.assert_allclose(encoder.encode(texts[::-1])[::-1], together, atol=1e-5)
    np.testing.assert_allclose(np.linalg.norm(together, axis=1), 1, atol=1e-6)


FOREIGN = [
    "昨天下了一场大雪。",
    "昨日は大雪が降りました。",
    "เมื่อวานหิมะตกหนัก",
    "어제 눈이 많이 왔어요.",
    "कल बहुत बर्फ गिरी।",
    "গতকাল অনেক তুষারপাত হয়েছে।",
    "გუშინ დიდი თოვლი მოვიდა.",
]


def test_scripts_that_the_vocabulary_does_not_know_have_no_direction(encoder):
    """To an English vocabulary they are unknown words or single letters, and all questions in them are alike."""
    assert encoder.unread(FOREIGN) == set(range(len(FOREIGN)))
    assert not encoder.encode(FOREIGN).any()
    known = [
        "Hier fiel viel Schnee – über Nacht.",
        "The character 雪 means snow.",
        "Вчера шёл снег.",
        "😀🎉",
        "αβγ ≤ 3",
    ]
    assert encoder.unread([*known, FOREIGN[0]]) == {len(known)}
    assert encoder.encode(known).any(axis=1).all()


def test_stored_vectors_of_such_texts_are_not_used(encoder, tmp_path):
    store = Store(tmp_path / "s.duckdb")
    once = np.full((1, 384), 384**-0.5, dtype=np.float32)
    store.add_embeddings(encoder.identity, [module.text_key(FOREIGN[0])], once)
    assert not StoredEncoder(encoder, store).encode([FOREIGN[0]]).any()


@pytest.mark.parametrize("texts", [[], [""], ["", " \n\t "]])
def test_texts_without_a_token_have_the_zero_vector(encoder, texts):
    assert encoder.encode(texts).shape == (len(texts), 384)
    assert not encoder.encode(texts).any()


def test_hostile_texts(encoder, caplog):
    with caplog.at_level(logging.WARNING):
        vectors = encoder.encode(["lone \ud800 surrogate", "lone ? surrogate", "nul\0byte", "é" * 5000, "😀" * 300])
    np.testing.assert_allclose(vectors[0], vectors[1], atol=1e-6)
    assert np.isfinite(vectors).all()
    assert not caplog.records  # such as "Token indices sequence length is longer than ..."


def test_identity_names_weights_and_window(encoder, tmp_path):
    assert encoder.identity == Encoder("sentence-transformers/all-MiniLM-L6-v2").identity
    folder = tmp_path / "enc"
    folder.mkdir()
    (folder / "model.safetensors").write_bytes(b"w")
    (folder / "sentence_bert_config.json").write_text('{"max_seq_length": 256}')
    first = Encoder(str(folder)).identity
    (folder / "README.md").write_text("a note changes nothing")
    assert Encoder(str(folder)).identity == first
    (folder / "sentence_bert_config.json").write_text('{"max_seq_length": 128}')
    second = Encoder(str(folder)).identity
    (folder / "model.safetensors").write_bytes(b"v")
    assert len({first, second, Encoder(str(folder)).identity, encoder.identity}) == 4


def test_a_folder_comes_first_then_the_cache(monkeypatch, tmp_path):
    cached = tmp_path / "cached"
    monkeypatch.setattr(module, "_from_hub", lambda *_, local_only: cached if local_only else None)
    assert Encoder().folder == cached
    (tmp_path / "all-MiniLM-L6-v2").mkdir()
    (tmp_path / "all-MiniLM-L6-v2" / "model.safetensors").touch()
    monkeypatch.chdir(tmp_path)
    assert Encoder().folder == Path("all-MiniLM-L6-v2")


def test_unreachable_hub_names_the_cure(monkeypatch, tmp_path):
    def refuse(*_, **__):
        raise OSError("no network in tests")

    monkeypatch.setattr(socket, "create_connection", refuse)
    monkeypatch.setattr(socket.socket, "connect", refuse)
    monkeypatch.setenv("HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    with pytest.raises(UserError, match=r'^encoder "all-MiniLM-L6-v2" is not .*reaches sentence-transformers/all-Mini'):
        Encoder()
    with pytest.raises(UserError, match=r'^encoder "org/other" is not .*reaches org/other, and name it$'):
        Encoder("org/other")


def test_wrong_folders_are_refused_in_one_line(tmp_path):
    with pytest.raises(UserError, match="does not exist"):
        Encoder("./nowhere")
    with pytest.raises(UserError, match="holds no weights"):
        Encoder(str(tmp_path))


def test_a_missing_extra_is_named(monkeypatch):
    find = module.find_spec
    monkeypatch.setattr(module, "find_spec", lambda name: None if name == "sentence_transformers" else find(name))
    cure = r'pip install .*\[embed\]"$'
    with pytest.raises(UserError, match=f"^the encoder needs sentence-transformers: {cure}"):
        Encoder()


def test_out_of_memory_halves_the_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    encoder, texts = Encoder(), [f"row number {n}" for n in range(9)]
    expected, forward = encoder.encode(texts), encoder._forward_batch

    def tight(chunks: list[list[int]]) -> np.ndarray:
        if len(chunks) > 2:
            raise RuntimeError("MPS backend out of memory")
        return forward(chunks)

    monkeypatch.setattr(encoder, "_forward_batch", tight)
    assert encoder.encode(texts) == pytest.approx(expected, abs=1e-5)


def test_the_vocabulary_has_whole_words_alone(encoder):
    pieces = (encoder.folder / "vocab.txt").read_text("utf-8").split()
    whole = {piece for piece in pieces if piece.isascii() and piece.isalpha() and len(piece) > 2}
    assert module.list_vocabulary(encoder.name) == sorted(whole) and "ferry" in whole
