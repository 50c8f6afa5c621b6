"""lm-eval's model class for in-process weights, extended to report answer lengths and truncation.

On CPU it uses Refinery's own forward passes for likelihoods and generation: a question is processed once for all its
choices, and finished answers cost no more compute. Results match lm-eval's up to rounding.

`batch_size` is an upper bound: a batch also keeps to a budget of tokens, which is halved after running out of memory.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import cached_property, partial
from statistics import median_low
from typing import Any

import numpy as np
import torch
from lm_eval.models.huggingface import HFLM
from lm_eval.models.utils import handle_stop_sequences, normalize_gen_kwargs, postprocess_generated_text
from tqdm import tqdm

from evals.harness.greedy import JOINING_SHARE, decode_stream
from refinery.models.interface import Sampling
from refinery.models.local import decoding, fast_paths
from refinery.models.local.devices import is_out_of_memory, release_memory
from refinery.models.local.dimensions import USUAL_TOKENS, count_cache_room
from refinery.models.local.kv_cache import ROOM, rope_switch
from refinery.models.local.likelihood import can_score_unpadded, score_unpadded
from refinery.models.local.meter import report_tokens
from refinery.models.local.reasoning import decode_reply, hides_markers
from refinery.models.tokens import pin_date, render_prompt
from refinery.records import Message

AT_ONCE = 1 << 14
"""Tokens scored before the results are passed to the cache hook."""
BATCH_LOGITS = 1 << 30
"""Logits of one of lm-eval's batches, which holds them for every position, twice: 4 GiB in bfloat16."""
BATCH_TOKENS = {"loglikelihood": 1 << 14, "generate": 1 << 16}
"""Padded tokens of a batch on a GPU; for generation, with answers of full length."""
GREEDY = {"do_sample": False, "temperature": 0.0, "until": [], "max_gen_toks": 0}
"""A request's options, with its stop strings and limit blanked."""
UNUSED = {"temperature", "top_p", "top_k", "do_sample", "max_length", "max_new_tokens", "transformers_version",
          "_from_model_config", "use_cache", "output_attentions", "output_hidden_states"}  # fmt: skip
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
        """Whether to try Refinery's fast paths, which save time on a CPU."""
        return bool(self.device.type == "cpu" and self.backend == "causal")

    @cached_property
    def _budgets(self) -> dict[str, int]:
        """The padded tokens that a batch may have, by kind of request."""
        budgets = BATCH_TOKENS
        if self.device.type == "cpu":
            budgets = dict.fromkeys(budgets, int(count_cache_room(self.model)))
        by_logits = BATCH_LOGITS // self.model.config.get_text_config().vocab_size
        return budgets | {"loglikelihood": min(budgets["loglikelihood"], by_logits)}

    def _loglikelihood_tokens(self, requests: list[Choice], disable_tqdm: bool = False, **options: Any) -> Any:
        fits = all(context and len(context) + len(text) <= self.max_length for _, context, text in requests)
        if not (requests and fits and self._by_passes and can_score_unpadded(self.model)):
            return self._padded_likelihoods(requests, **options)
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

    def _padded_likelihoods(self, requests: list[Choice], **options: Any) -> list[tuple[float, bool]]:
        """Score with lm-eval's own passes, longest first. Requests that differ only in their last token share a row."""
        by_row: dict[tuple[int, ...], list[int]] = {}
        for index, (_, context, text) in enumerate(requests):
            by_row.setdefault((*context, *text[:-1]), []).append(index)
        rows = sorted(by_row, key=lambda row: (-len(row), row))
        widths, switch = [min(len(row), self.max_length) for row in rows], rope_switch(self.model)
        score = partial(super()._loglikelihood_tokens, disable_tqdm=True, **options)

        def run(batch: list[int]) -> dict[int, tuple[float, bool]]:
            indices = [index for row in batch for index in by_row[rows[row]]]
            return dict(zip(indices, score([requests[index] for index in indices]), strict=True))

        batches = self._in_batches("loglikelihood", widths, [width > switch for width in widths], run)
        results = {index: result for batch in batches for index, result in batch.items()}
        return [results[index] for index in range(len(requests))]

    def _select_cont_toks(self, logits: torch.Tensor, *args: Any, **options: Any) -> torch.Tensor:
        """Sum in float32: bfloat16 rounds a sum near -700 to a multiple of 4. lm-eval's `softmax_dtype` would do it
        too, with more than twice the memory, since it widens the prompts' logits as well."""
        return super()._select_cont_toks(logits, *args, **options).float()

    def _fit_batch(self, kind: str, width: int) -> int:
        """Return how many rows of `width` tokens keep to the budget."""
        return max(1, min(int(self.batch_size), self._budgets[kind] // width))

    def _in_batches[Result](
        self, kind: str, widths: Sequence[int], groups: Sequence[Hashable], run: Callable[[list[int]], Result]
    ) -> Iterator[Result]:
        """Yield `run(indices)` for batches of rows of one group that keep to the token budget. `widths`: the rows'
        tokens, descending within a group."""
        for group in dict.fromkeys(groups):
            left = [index for index, each in enumerate(groups) if each == group]
            while left:
                width = widths[left[0]]
                batch = left[: self._fit_batch(kind, width)]
                try:
                    result = run(batch)
                except RuntimeError as error:
                    if not is_out_of_memory(error) or len(batch) == 1:
                        raise
                else:
                    left = left[len(batch) :]
                    yield result
                    continue
                self._budgets[kind] = len(batch) * width // 2
                release_memory()

    def _likelihoods(self, asked: list[Choice]) -> list[tuple[float, bool]]:
        """The log-likelihood of each continuation, and whether it is the greedy one."""
        scores = score_unpadded(self.model, [context for _, context, _ in asked], [text for _, _, text in asked])
        return [(float(each.logprobs.sum()), bool(each.is_greedy.all())) for each in scores]

    def generate_until(self, requests: list[Any], disable_tqdm: bool = False) -> list[str]:
        """Generate with Refinery's decoder if all requests are plain greedy decoding; otherwise with lm-eval's. A
        request's `is_decided`, if it has one, says of an unfinished answer that its score can no longer change."""
        options = [normalize_gen_kwargs(request.args[1], self.max_gen_toks) for request in requests]
        if not self._decodes(options):
            return super().generate_until(requests, disable_tqdm)
        eos = self.tok_decode(self.eot_token_id, skip_special_tokens=False)
        stops = [handle_stop_sequences(each["until"], eos=eos) for each in options]
        rows = [
            self._start_row(index, request.args[0], options[index]["max_gen_toks"], stops[index])
            for index, request in enumerate(requests)
        ]
        answers, checks = [""] * len(rows), [getattr(request, "is_decided", None) for request in requests]
        for row in decode_stream(self.model, self.tokenizer, rows, self._limit_stream(rows), checks):
            self._room = row.limit
            answers[row.index] = postprocess_generated_text(self.tok_decode(row.tokens), stops[row.index], None)
            self.cache_hook.add_partial("generate_until", requests[row.index].args, answers[row.index])
        return answers

    def _limit_stream(self, rows: Sequence[decoding.Row]) -> Callable[[int], int]:
        """Return how many of these rows fit at a width. Every row is padded to the widest, so on a CPU a few long items
        would take a whole batch past the memory that the run has announced."""
        fit_batch = partial(self._fit_batch, "generate")
        if self.device.type != "cpu" or not rows:
            return fit_batch
        usual = max(USUAL_TOKENS, median_low(row.full_length for row in rows))
        budget = int(int(self.batch_size) * usual / (1 + JOINING_SHARE))
        return lambda width: min(fit_batch(width), max(1, budget // (width + ROOM)))

    def _decodes(self, options: Sequence[Any]) -> bool:
        saved = {key for key in self.model.generation_config.to_diff_dict() if not key.endswith("token_id")} - UNUSED
        greedy = all({**GREEDY, **each, "until": [], "max_gen_toks": 0} == GREEDY for each in options)
        fits = all(0 < each["max_gen_toks"] < self.max_length for each in options)
        plain = self._by_passes and greedy and fits and not saved
        return plain and any(fast_paths.allows(self.model, path) for path in ("kv_cache", "decoder"))

    def _start_row(self, index: int, prompt: str, limit: int, until: Sequence[str]) -> decoding.Row:
        (ids,), _ = self.tok_batch_encode([prompt], left_truncate_len=self.max_length - limit)
        stops = tuple(filter(None, until))
        tail = max((len(text.encode()) for text in stops), default=0)
        return decoding.Row(index, ids.tolist(), Sampling(max_tokens=limit, stop=stops), limit, np.zeros(limit), tail)

    def _model_generate(self, context: Any, max_length: int, stop: Any, **options: Any) -> Any:
        """Generate lm-eval's left-padded batch, in parts if it exceeds the budget; each is padded to its own longest
        prompt. Where padding would change a row's answer, only prompts of equal length share a part."""
        self._room, mask = max_length - context.shape[1], options.pop("attention_mask")
        pads = max_length <= rope_switch(self.model) and fast_paths.allows(self.model, "left_padding")
        starts = (context.shape[1] - mask.sum(-1)).tolist()
        generate = partial(super()._model_generate, logits_processor=[self._count_tokens], **options)

        def run(rows: list[int]) -> dict[int, torch.Tensor]:
            start = min(starts[row] for row in rows)
            ids = generate(context[rows, start:], max_length - start, stop, attention_mask=mask[rows, start:])
            return dict(zip(rows, ids[:, context.shape[1] - start :], strict=True))

        groups = [0] * len(starts) if pads else starts
        parts = self._in_batches("generate", [max_length - start for start in starts], groups, run)
        answers = {row: answer for part in parts for row, answer in part.items()}
        return self._after(context, [answers[row] for row in range(len(context))])

    def _count_tokens(self, ids: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
        """A logits processor that changes nothing. Rows that have ended are being padded."""
        report_tokens(int((ids[:, -1] != self.tokenizer.pad_token_id).sum()))
        return scores

    def _after(self, input_ids: torch.Tensor, answers: list[torch.Tensor]) -> torch.Tensor:
        """Return each prompt followed by its answer and padding."""
        pad = self.tokenizer.pad_token_id if self.tokenizer.pad_token_id is not None else self.eot_token_id
        padded = torch.nn.utils.rnn.pad_sequence(answers, batch_first=True, padding_value=pad)
        return torch.cat([input_ids, padded.long()], dim=1)

    def tok_decode(self, tokens: Any, skip_special_tokens: bool = True) -> Any:
        text = super().tok_decode(tokens, skip_special_tokens=skip_special_tokens)
        if skip_special_tokens and isinstance(tokens, list):
            saved = self.model.generation_config.eos_token_id
            ends = {self.tokenizer.eos_token_id, self.tokenizer.pad_token_id}
            ends |= set(saved if isinstance(saved, list) else [saved])
            self._length = next((place for place, token in enumerate(tokens) if token in ends), len(tokens))
            if hides_markers(self.tokenizer):
                text = decode_reply(self.tokenizer, tokens)
            self._text = text
        return text

    def apply_chat_template(
        self, chat_history: list[Message], add_generation_prompt: bool = True, **options: Any
    ) -> str:
        options |= {"add_generation_prompt": add_generation_prompt, "continue_final_message": not add_generation_prompt}
        return render_prompt(self.tokenizer, chat_history, **pin_date(self.tokenizer) | options)

    def about(self, answer: str) -> tuple[bool, int]:
        """Return (truncated, token count) for the answer being passed to the cache hook. Tokens that the batch
        generated after a stop string do not count."""
        if answer != self._text:
            return False, len(self.tok_encode(answer, add_special_tokens=False))
        return self._length >= self._room, self._length
