"""Measure how far a checkpoint has moved from its base, on the prompts and answers of the benchmarks for which both
generated text.

    forward_kl   KL(base || checkpoint) along the base's answers: correlates with forgetting (arXiv 2509.04259)
    reverse_kl   KL(checkpoint || base) along the checkpoint's own answers
    base_nll     -log p(base's answer | prompt) under the checkpoint
    entropy      of the checkpoint's next token along its own answers
    words, empty, refused   length of its own answers in words, the share empty, the share that opens as a refusal

The first four are in nats per token, over the full vocabulary: a mean over each answer's tokens, then over answers. The
answers are those that were scored (greedy, unless the benchmark samples), so a divergence compares next-token
distributions along them and does not estimate a sequence-level divergence. `weights` is |θ - θ0| / |θ0|, overall and
per layer. If one model has extra tokens at the end of its vocabulary, only the shared tokens are used.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from evals import stats
from evals.compare.items import MOVEMENT
from evals.harness.answer_form import REFUSES
from refinery.errors import UserError
from refinery.models.local.devices import release_memory
from refinery.models.replies import without_thinking
from refinery.models.tokens import context_of, continuation_ids, prompt_ids
from refinery.records import Sample, Score, digest
from refinery.store.store import Store

if TYPE_CHECKING:
    import torch

VERSION = 1
PREFIX = MOVEMENT
"""Scores of `movement/domain` and `movement/general` are of those benchmarks' prompts, `movement/weights` of θ."""
MOST_TOKENS = 512
"""Tokens of an answer that are measured; the rest is left out."""
CHUNK = 256
"""Positions per chunk; the float32 copies of their logits dominate memory."""
WAITING_LOGITS = 4 << 30
"""Bytes of the base's logits that wait in the CPU's memory at a time."""
PIECE = 1 << 22
"""Weights whose distance is taken at a time, in float64 on the CPU."""

Text = tuple[str, str]
"""A prompt and an answer."""
Ids = tuple[list[int], list[int]]
"""Their tokens."""
Distance = tuple[float, dict[str, float], int]


class Asked(NamedTuple):
    """One item for which both base and checkpoint generated an answer."""

    item: str
    prompt: str
    base: str
    own: str


@dataclass(slots=True)
class Movement:
    """Measures checkpoints against one base, whose weights are loaded once, when the first is measured."""

    store: Store
    base: str
    """Its fingerprint in the store."""
    open_model: Callable[[str], tuple[Any, Any]]
    """A checkpoint's fingerprint to (model in evaluation mode, tokenizer)."""
    tokenizer: Any
    """The base's tokenizer, available without loading its weights."""
    benchmarks: Mapping[str, Sequence[str]]
    """"domain" and "general" to their names."""
    prompts: int
    """Maximum items per kind, spread evenly over benchmarks and chosen by the digest of their ids."""
    about: Mapping[str, Any]
    """What else must be equal for two measurements to be comparable (dtype, device)."""
    _base: tuple[Any, Any] | None = None
    _device: Any = None

    def measure(self, checkpoint: str) -> list[Score]:
        """Return the checkpoint's movement scores, reusing stored ones. Only the weight distance if no benchmark has
        generated answers. Raises UserError if the checkpoint is not a version of the base."""
        asked = {kind: self._asked(checkpoint, names) for kind, names in self.benchmarks.items()}
        asked = {kind: some for kind, some in asked.items() if some}
        settings = {"version": VERSION, "base": self.base, "prompts": self.prompts, **self.about}
        found = {kind: {**settings, **self._prompts(some)} for kind, some in asked.items()}
        found["weights"] = settings
        standing = self.store.scores(checkpoint=checkpoint)
        known = [s for s in standing if s.fingerprint in {digest(each) for each in found.values()}]
        if {s.benchmark for s in known} == {f"{PREFIX}/{kind}" for kind in found}:
            newest = {s.benchmark: s.fingerprint for s in standing}
            if any(newest[s.benchmark] != s.fingerprint for s in known):
                self.store.add_scores(known)  # the most recently requested measurement counts
            return known
        return self._measured(checkpoint, asked, found)

    def _prompts(self, asked: Sequence[Asked]) -> dict[str, Any]:
        """Return the settings that identify these prompts: their items, and whether the tokenizer prepends a token to
        any."""
        opened = any(
            prompt_ids(self.tokenizer, a.prompt, {}) != continuation_ids(self.tokenizer, a.prompt) for a in asked
        )
        return {"items": digest([a.item for a in asked]), **({"opened": True} if opened else {})}

    def _measured(
        self, checkpoint: str, asked: Mapping[str, Sequence[Asked]], found: Mapping[str, dict[str, Any]]
    ) -> list[Score]:
        texts = [(each.prompt, text) for some in asked.values() for each in some for text in (each.base, each.own)]
        along, (whole, layers, size) = self._compare(checkpoint, list(dict.fromkeys(texts)))
        scores: list[Score] = []
        samples: list[Sample] = []
        for kind, some in asked.items():
            name, fingerprint = f"{PREFIX}/{kind}", digest(found[kind])
            rows = [
                _moved(along[each.prompt, each.base], along[each.prompt, each.own]) | _said(each.own) for each in some
            ]
            for metric in dict.fromkeys(key for row in rows for key in row):
                own = [(each.item, row[metric]) for each, row in zip(some, rows, strict=True) if metric in row]
                value = stats.t_mean([number for _, number in own])
                interval = (value.value, value.low, value.high, len(own))
                scores.append(Score(checkpoint, name, metric, *interval, fingerprint, False, found[kind]))
                samples += [Sample(checkpoint, name, metric, i, v, "", "", "", fingerprint) for i, v in own]
        weights = found["weights"]
        told = {**weights, "layers": layers}
        name = f"{PREFIX}/weights"
        nan = float("nan")
        scores.append(Score(checkpoint, name, "relative_distance", whole, nan, nan, size, digest(weights), False, told))
        self.store.add_samples(samples)
        self.store.add_scores(scores)
        return scores

    def _compare(self, checkpoint: str, texts: Sequence[Text]) -> tuple[dict[Text, dict[str, float]], Distance]:
        """Return the measures along each text, and the distance of the weights. A GPU holds one model at a time: the
        base computes a group of texts and then waits in the CPU's memory, with its logits, for the checkpoint."""
        if self._base is None:
            self._base = self.open_model(self.base)
            self._device = self._base[0].device
        before, tokenizer = self._base
        on_cpu, context = self._device.type == "cpu", context_of(before.config)
        ids = {text: pair for text in texts if (pair := _token_ids(tokenizer, context, *text))}
        along: dict[Text, dict[str, float]] = {text: {} for text in texts}
        token_bytes = before.config.get_text_config().vocab_size * before.dtype.itemsize
        for group in [list(ids)] if on_cpu else _groups(ids, WAITING_LOGITS // token_bytes):
            model = None
            waiting = {} if on_cpu else self._base_logits({text: ids[text] for text in group})
            model, own_tokenizer = self.open_model(checkpoint)
            common = vocabulary(model, own_tokenizer, before, tokenizer)
            for text in group:
                logits_before = _logits(before, *ids[text]) if on_cpu else waiting.pop(text)
                along[text] = _divergences(logits_before, _logits(model, *ids[text]), ids[text][1], common)
        assert model is not None
        return along, distance(model.state_dict(), before.state_dict(), common)

    def _base_logits(self, ids: Mapping[Text, Ids]) -> dict[Text, "torch.Tensor"]:
        """Return the base's logits on the CPU, and leave the base there too."""
        assert self._base is not None
        before = self._base[0]
        release_memory()
        try:
            before.to(self._device)
            return {text: _logits(before, *pair).cpu() for text, pair in ids.items()}
        finally:
            before.to("cpu")
            release_memory()

    def _asked(self, checkpoint: str, names: Sequence[str]) -> list[Asked]:
        sql = """SELECT b.benchmark || '/' || b.item AS item, b.benchmark, b.prompt, b.response AS base,
                        c.response AS own
                 FROM samples b JOIN samples c USING (benchmark, metric, item, fingerprint)
                 JOIN scores s ON s.checkpoint = b.checkpoint AND s.benchmark = b.benchmark AND s.metric = b.metric
                  AND s.fingerprint = b.fingerprint
                 WHERE b.checkpoint = ? AND c.checkpoint = ? AND list_contains(?::VARCHAR[], b.benchmark)
                   AND b.prompt <> '' AND b.response <> '' AND s.settings->>'max_tokens' IS NOT NULL
                 QUALIFY row_number() OVER (PARTITION BY b.benchmark, b.item ORDER BY s.rowid DESC) = 1
                     AND row_number() OVER (PARTITION BY b.benchmark ORDER BY md5(b.item)) <= ?"""
        rows = self.store.query(sql, [self.base, checkpoint, list(names), self.prompts])
        return [Asked(r["item"], r["prompt"], r["base"], r["own"]) for r in evenly(rows, self.prompts)]


def evenly(rows: Iterable[Mapping[str, Any]], count: int) -> list[Mapping[str, Any]]:
    """Return at most `count` rows, spread evenly over benchmarks; within a benchmark, chosen by the digest of the
    id."""
    ranked: dict[str, list[Mapping[str, Any]]] = {}
    for row in sorted(rows, key=lambda row: hashlib.sha256(row["item"].encode()).digest()):
        ranked.setdefault(row["benchmark"], []).append(row)
    places = [(place, name, row) for name, some in ranked.items() for place, row in enumerate(some)]
    chosen = sorted(places, key=lambda each: each[:2])[:count]
    return sorted((row for _, _, row in chosen), key=lambda row: str(row["item"]))


def _said(text: str) -> dict[str, float]:
    text = without_thinking(text)
    empty, refused = not text.strip(), bool(REFUSES.match(text))
    return {"words": float(len(text.split())), "empty": float(empty), "refused": float(refused)}


# ---- along an answer


def _moved(along_base: Mapping[str, float], along_own: Mapping[str, float]) -> dict[str, float]:
    """Return one item's measures; those along an empty answer are omitted."""
    forward = {"forward_kl": along_base["before_now"], "base_nll": along_base["nll_now"]} if along_base else {}
    return forward | ({"reverse_kl": along_own["now_before"], "entropy": along_own["entropy_now"]} if along_own else {})


def _groups(ids: Mapping[Text, Ids], tokens: int) -> list[list[Text]]:
    """Split the texts into groups of about so many answer tokens; there is always one."""
    groups, filled = [list[Text]()], 0
    for text, (_, answer) in ids.items():
        if groups[-1] and filled + len(answer) > tokens:
            groups.append([])
            filled = 0
        groups[-1].append(text)
        filled += len(answer)
    return groups


def vocabulary(now: Any, own_tokenizer: Any, before: Any, tokenizer: Any) -> int | None:
    """Return the number of leading tokens that both vocabularies share, or None if their sizes are equal. Raises
    UserError unless they differ only at the end: every token of the base must keep its id and lie in the shared
    range."""
    rows = [model.get_input_embeddings().weight.shape[0] for model in (now, before)]
    if rows[0] == rows[1]:
        return None
    common = min(rows)
    ours, theirs = own_tokenizer.get_vocab(), tokenizer.get_vocab()
    kept = {word: number for word, number in ours.items() if number < common}
    if max(theirs.values()) >= common or any(kept.get(word) != number for word, number in theirs.items()):
        raise UserError(f"its vocabulary of {rows[0]} is not the base's of {rows[1]} with words added at the end")
    return common


def along_answer(
    before: Any, now: Any, tokenizer: Any, prompt: str, answer: str, common: int | None = None
) -> dict[str, float]:
    """Means over the answer's tokens, nats: before_now KL(before || now), now_before KL(now || before), nll_now and
    entropy_now; over the first `common` tokens of the vocabulary. Empty if the answer is empty or no prompt token fits
    in the context."""
    ids = _token_ids(tokenizer, context_of(now.config), prompt, answer)
    return _divergences(_logits(before, *ids), _logits(now, *ids), ids[1], common) if ids else {}


def _token_ids(tokenizer: Any, context: int | None, prompt: str, answer: str) -> Ids | None:
    """None if the answer is empty or no prompt token fits in the context."""
    head, tail = prompt_ids(tokenizer, prompt, {}), continuation_ids(tokenizer, answer)[:MOST_TOKENS]
    head = head[max(0, len(head) + len(tail) - context) :] if context else head
    return (head, tail) if head and tail else None


def _divergences(before: "torch.Tensor", now: "torch.Tensor", tail: list[int], common: int | None) -> dict[str, float]:
    """The means of `along_answer`, from both models' logits."""
    import torch

    sums = {"before_now": 0.0, "now_before": 0.0, "nll_now": 0.0, "entropy_now": 0.0}
    for start in range(0, len(tail), CHUNK):
        rows = slice(start, start + CHUNK)
        p, q = (torch.log_softmax(each[rows, :common].to(now.device).float(), -1) for each in (before, now))
        targets = torch.tensor(tail[rows], device=q.device)[:, None]
        sums["before_now"] += float((p.exp() * (p - q)).sum())
        sums["now_before"] += float((q.exp() * (q - p)).sum())
        sums["entropy_now"] -= float((q.exp() * q).sum())
        sums["nll_now"] -= float(q.gather(-1, targets).sum())
    return {name: total / len(tail) for name, total in sums.items()}


def _logits(model: Any, head: Sequence[int], tail: Sequence[int]) -> "torch.Tensor":
    """(len(tail), V) that predict the tokens of `tail`."""
    import torch

    ids = torch.tensor([[*head, *tail]], device=model.device)
    with torch.no_grad():
        logits: torch.Tensor = model(input_ids=ids, use_cache=False, logits_to_keep=len(tail) + 1).logits
    return logits[0, -len(tail) - 1 : -1]


# ---- weights


def distance(now: Mapping[str, Any], before: Mapping[str, Any], common: int | None = None) -> Distance:
    """Return (overall, by layer, number of weights) of |now - before| / |before|, Euclidean, in float64. A layer is a
    weight's name up to its first number, or the full name. Matrices with one row per token use the first `common` rows.
    Raises UserError if a weight is missing or has another shape."""
    squares: dict[str, np.ndarray] = {}
    size = 0
    for name, old, new in _pairs(now, before, common):
        for pieces in zip(old.flatten().split(PIECE), new.flatten().split(PIECE), strict=True):
            start, end = (piece.cpu().double() for piece in pieces)
            both = np.array([float(((end - start) ** 2).sum()), float((start**2).sum())])
            squares[_layer(name)] = squares.get(_layer(name), np.zeros(2)) + both
        size += old.numel()
    moved, length = np.sum(list(squares.values()), axis=0)
    layers = {name: float(np.sqrt(a / b)) if b else 0.0 for name, (a, b) in squares.items()}
    return float(np.sqrt(moved / length)), layers, size


def _pairs(now: Mapping[str, Any], before: Mapping[str, Any], common: int | None) -> Iterator[tuple[str, Any, Any]]:
    for name, old in before.items():
        new = now.get(name)
        if new is not None and new.shape != old.shape and common == min(len(new), len(old)):
            new, old = new[:common], old[:common]
        if new is None or new.shape != old.shape:
            raise UserError(f"the checkpoint is no version of the base: {name} has another shape or is not there")
        yield name, old, new


def _layer(name: str) -> str:
    found = re.match(r".*?\.\d+(?=\.)", name)
    return found.group() if found else name
