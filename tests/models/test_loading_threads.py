"""A step's rows may ask for its writer and its encoders at once, each of which loads in a thread of its own."""

import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest
from transformers.initialization import no_tie_weights

from refinery.models.encoder import Encoder
from refinery.models.loading import load
from refinery.models.local.entailment import EntailmentModel
from tests.tiny import tiny_model


@pytest.mark.parametrize(("ours", "theirs"), [(Encoder, "SentenceTransformer"), (EntailmentModel, "CrossEncoder")])
def test_a_model_keeps_its_tied_head_while_an_encoder_loads(monkeypatch, tmp_path, ours, theirs):
    folder, has_begun, is_loaded = str(tmp_path), threading.Event(), threading.Event()
    untied, tokenizer = load(str(tiny_model()))
    untied.config.tie_word_embeddings = True
    type(untied)(untied.config).save_pretrained(folder)
    tokenizer.save_pretrained(folder)

    def load_slowly(*arguments, **options):
        with no_tie_weights():  # as `from_pretrained` does
            has_begun.set()
            is_loaded.wait(0.5)
        return Mock()

    monkeypatch.setattr(f"sentence_transformers.{theirs}", load_slowly)
    encoder = object.__new__(ours)
    vars(encoder).update(folder=tmp_path, device=None)
    with ThreadPoolExecutor() as pool:
        pool.submit(lambda: encoder._model)
        assert has_begun.wait(10)
        model, _ = load(folder)
        is_loaded.set()
    assert model.get_output_embeddings().weight is model.get_input_embeddings().weight
