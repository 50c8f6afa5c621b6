"""lm-eval's model class for in-process weights, extended to report answer lengths and truncation.

On CPU it uses Refinery's own forward passes for likelihoods and generation: a question is processed once for all its
choices, and finished answers cost no more compute. Results match lm-eval's up to rounding.
"""

from functools import cached_property, partial
from typing import Any

import numpy as np
import torch
from lm_eval.models.huggingface import HFLM
from tqdm import tqdm

from refinery.models.interface import Sampling
from refinery.models.local import decoding
from refinery.models.local.head import Room, both_logits, head_of
from refinery.models.local.kv_cache import takes_masks
from refinery.models.local.passes import states
from refinery.models.tokens import render_chat
from refinery.records import Message

AT_ONCE = 1 << 14
"""Tokens scored before the results are passed to the cache hook."""
LOGITS = 1 << 25
"""Logits that are held at a time (128 MB)."""
GREEDY = {"do_sample": False, "temperature": 0.0}
UNUSED = {"temperature", "top_p", "top_k", "do_sample", "max_length", "max_new_tokens", "transformers_version",
          "_from_model_config"}  # fmt: skip
"""Saved generation settings that greedy decoding ignores, or that are overridden."""

Choice = tuple[Any, list[int], list[int]]
"""A request for a likelihood: its texts, and the tokens of its context and of its continuation."""


class InProcess(HFLM):
    """Relies on lm-eval's call order: it generates a batch, then decodes each row and passes it to the cache hook, one
    row at a time."""

    _room = 0
    _length = 0
    _text = ""

    @cached_property
    def _by_passes(self) -> bool:
        """Whether Refinery's forward passes reproduce this model's logits; they do not support every architecture."""
        model = self.model
        exact = self.device.type == "cpu" and model.dtype == torch.float32 and self.backend == "causal"
        if not exact or not takes_masks(model):
            return False
        own, found = both_logits(model, [each % model.config.get_text_config().vocab_size for each in range(1, 9)])
        return bool(torch.allclose(own, found, atol=1e-4, rtol=1e-4))

    def _loglikelihood_tokens(self, requests: list[Choice], disable_tqdm: bool = False, **options: Any) -> Any:
        fits = all(context and len(context) + len(text) <= self.max_length for _, context, text in requests)
        if not requests or not fits or not self._by_passes:
            return super()._loglikelihood_tokens(requests, disable_tqdm, **options)
        found: dict[int, tuple[float, bool]] = {}
        order = sorted(range(len(requests)), key=lambda place: requests[place][1])  # a question's choices side by side
        with tqdm(total=len(requests), disable=disable_tqdm, desc="Running loglikelihood requests") as bar:
            while order:
                tokens, part = 0, list[int]()
                while order and (tokens < AT_ONCE or requests[order[-1]][1] == requests[part[-1]][1]):
                    part.append(order.pop())
                    tokens += sum(map(len, requests[part[-1]][1:]))
                for place, answer in zip(part, self._likelihoods([requests[each] for each in part]), strict=True):
                    found[place] = answer
                    if requests[place][0] is not None:
                        self.cache_hook.add_partial("loglikelihood", requests[place][0], answer)
                bar.update(len(part))
        return [found[place] for place in range(len(requests))]

    @torch.no_grad()
    def _likelihoods(self, asked: list[Choice]) -> list[tuple[float, bool]]:
        """The log-likelihood of each continuation, and whether it is the greedy one."""
        texts = [text for _, _, text in asked]
        hidden = states(self.model, [context for _, context, _ in asked], texts, [0] * len(asked), 0, together=True)
        targets, head, room = torch.tensor([token for text in texts for token in text]), head_of(self.model), Room()
        logp, greedy = [], []
        for rows in torch.arange(len(targets)).split(max(1, LOGITS // len(head.weight))):
            logits = head.cap(head.project(hidden[rows], room, "logits"))
            own = logits.gather(1, targets[rows, None])[:, 0]
            logp.append(own - logits.logsumexp(-1))
            greedy.append(logits.argmax(-1) == targets[rows])
        sizes = [len(text) for text in texts]
        parts = zip(torch.cat(logp).split(sizes), torch.cat(greedy).split(sizes), strict=True)
        return [(float(values.sum()), bool(equal.all())) for values, equal in parts]

    def _model_generate(self, context: Any, max_length: int, stop: Any, **options: Any) -> Any:
        """Generate with Refinery's decoder if the request is plain greedy decoding; otherwise with lm-eval's."""
        self._room = max_length - context.shape[1]
        saved = {key for key in self.model.generation_config.to_diff_dict() if not key.endswith("token_id")} - UNUSED
        greedy = {**options, **GREEDY} == options and options.keys() == {*GREEDY, "attention_mask"}
        if not greedy or saved or not self._by_passes:
            return super()._model_generate(context, max_length, stop, **options)
        self.model.__dict__["generate"] = partial(self._written, stops=tuple(text for text in stop if text))
        try:
            return super()._model_generate(context, max_length, stop, **options)
        finally:
            del self.model.__dict__["generate"]

    def _written(self, input_ids: torch.Tensor, attention_mask: torch.Tensor, stops: tuple[str, ...], **_: Any) -> Any:
        """Replacement for `generate`: return each prompt followed by its answer and padding."""
        sampling = Sampling(max_tokens=self._room, stop=stops)
        tail = max((len(text.encode()) for text in stops), default=0)
        noise, prompts = np.zeros(self._room), zip(input_ids, attention_mask.bool(), strict=True)
        rows = [
            decoding.Row(place, ids[seen].tolist(), sampling, self._room, noise, tail)
            for place, (ids, seen) in enumerate(prompts)
        ]
        decoding.decode(self.model, self.tokenizer, rows)
        pad = self.tokenizer.pad_token_id if self.tokenizer.pad_token_id is not None else self.eot_token_id
        answers = [torch.tensor([*row.tokens, *row.end]) for row in rows]
        padded = torch.nn.utils.rnn.pad_sequence(answers, batch_first=True, padding_value=pad)
        return torch.cat([input_ids, padded.long()], dim=1)

    def tok_decode(self, tokens: Any, skip_special_tokens: bool = True) -> Any:
        text = super().tok_decode(tokens, skip_special_tokens=skip_special_tokens)
        if skip_special_tokens and isinstance(tokens, list):
            saved = self.model.generation_config.eos_token_id
            ends = {self.tokenizer.eos_token_id, self.tokenizer.pad_token_id}
            ends |= set(saved if isinstance(saved, list) else [saved])
            self._length = next((place for place, token in enumerate(tokens) if token in ends), len(tokens))
            self._text = text
        return text

    def apply_chat_template(self, chat_history: list[Message], add_generation_prompt: bool = True) -> str:
        go_on = not add_generation_prompt
        options = {"add_generation_prompt": add_generation_prompt, "continue_final_message": go_on}
        return str(render_chat(self.tokenizer, chat_history, tokenize=False, **options))

    def about(self, answer: str) -> tuple[bool, int]:
        """Return (truncated, token count) for the answer being passed to the cache hook. Tokens that the batch
        generated after a stop string do not count."""
        if answer != self._text:
            return False, len(self.tok_encode(answer, add_special_tokens=False))
        return self._length >= self._room, self._length
