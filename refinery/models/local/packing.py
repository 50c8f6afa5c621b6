"""Put prompts and continuations into a batch, padded on the right. Where it saves work, all continuations of a prompt
share a row with it, so that the prompt is computed once.

Such a row holds the prompt, then its continuations. Each continuation attends to the prompt and itself, and its
positions start at the prompt's end, so every token gets the same states as in a separate row. A continuation's last
token predicts nothing that is needed, and is left out.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor

from refinery.models.local.devices import is_out_of_memory
from refinery.models.local.head import backbone, causal_model
from refinery.models.local.kv_cache import split_at_rope_switch, takes_masks

Tokens = Sequence[int]
Pair = tuple[list[int], list[int]]
"""Token ids of a prompt and of its answer."""


def cost(length: int, hidden: int) -> int:
    """A row's cost, roughly proportional to its FLOPs: a token takes 24 H² operations in a layer's matrices and 4 n H
    in its attention over n others."""
    return length * (6 * hidden + length)


@dataclass(slots=True)
class _Line:
    """One row of the batch."""

    tokens: list[int]
    positions: list[int]
    parts: list[int]
    """0 for the prompt, k for its k-th continuation."""
    count: int = 0

    @classmethod
    def of(cls, prompt: Tokens) -> _Line:
        return cls(list(prompt), list(range(len(prompt))), [0] * len(prompt))

    def add(self, prompt: Tokens, continuation: Tokens) -> list[int]:
        """Append the continuation, and return the columns of the states that predict its tokens."""
        start, read = len(self.tokens), continuation[:-1]
        self.count += 1
        self.tokens += read
        self.positions += range(len(prompt), len(prompt) + len(read))
        self.parts += [self.count] * len(read)
        return [len(prompt) - 1, *range(start, start + len(read))][: len(continuation)]


@dataclass(slots=True)
class Layout:
    lines: list[_Line] = field(default_factory=list)
    places: list[tuple[int, int]] = field(default_factory=list)
    """(row, column) of each state that is needed, in the order of the continuations."""

    @property
    def width(self) -> int:
        return max(len(line.tokens) for line in self.lines)

    @property
    def shared(self) -> bool:
        return any(line.count > 1 for line in self.lines)

    def cost(self, hidden: int) -> int:
        return len(self.lines) * cost(self.width, hidden)

    def inputs(self, pad: int, device: Any) -> dict[str, Tensor]:
        """Return the model's inputs."""
        width = self.width

        def padded(rows: list[list[int]], value: int) -> Tensor:
            return torch.tensor([row + [value] * (width - len(row)) for row in rows], device=device)

        ids = padded([line.tokens for line in self.lines], pad)
        if not self.shared and torch.device(device).type == "cuda":
            return {"input_ids": ids}  # no token attends to padding on its right, and a mask rules out the flash kernel
        if not self.shared:
            lengths = torch.tensor([len(line.tokens) for line in self.lines], device=device)[:, None]
            mask = (torch.arange(width, device=device)[None] < lengths).long()
            return {"input_ids": ids, "attention_mask": mask}
        parts = padded([line.parts for line in self.lines], -1)
        seen = (parts[:, None, :] == 0) | (parts[:, None, :] == parts[:, :, None])  # (rows, from, to)
        positions = padded([line.positions for line in self.lines], 0)
        return {"input_ids": ids, "attention_mask": seen.tril()[:, None], "position_ids": positions}

    def pick(self, states: Tensor) -> Tensor:
        """Select the needed (N, H) states from (rows, width, H)."""
        rows, columns = torch.tensor(self.places, dtype=torch.long, device=states.device).reshape(-1, 2).unbind(-1)
        return states[rows, columns]


def lay(prompts: Sequence[Tokens], continuations: Sequence[Tokens], skips: Sequence[int], shared_by: int = 0) -> Layout:
    """Build the layout for the states that predict each continuation after its first `skip` tokens. Continuations of
    equal prompts share a row if that is cheaper for a model with H = `shared_by`; 0: never."""
    apart = lay_rows(prompts, continuations, skips, range(len(prompts)))
    equal = [tuple(prompt) for prompt in prompts]
    if not shared_by or len(set(equal)) == len(equal):
        return apart
    return min(apart, lay_rows(prompts, continuations, skips, equal), key=lambda layout: layout.cost(shared_by))


def lay_rows(
    prompts: Sequence[Tokens], continuations: Sequence[Tokens], skips: Sequence[int], names: Sequence[Hashable]
) -> Layout:
    """Build a layout in which continuations with the same name share a row; their prompts must be equal."""
    layout, rows = Layout(), dict[Hashable, int]()
    for name, prompt, continuation, skip in zip(names, prompts, continuations, skips, strict=True):
        row = rows.setdefault(name, len(layout.lines))
        if row == len(layout.lines):
            layout.lines.append(_Line.of(prompt))
        layout.places += [(row, place) for place in layout.lines[row].add(prompt, continuation)[skip:]]
    return layout


def states(model: Any, pairs: Sequence[Pair], pad: int | None) -> tuple[Tensor, Tensor]:
    """(N, H) hidden states that predict the answers' tokens, and those tokens (N,), answer after answer. Padding is
    masked, so any token will do if the tokenizer has no pad token."""
    device = next(model.parameters()).device

    def padded(prompts: Sequence[Tokens], answers: Sequence[Tokens], skips: Sequence[int]) -> Tensor:
        layout = lay(prompts, answers, skips)
        return layout.pick(backbone(model)(**layout.inputs(pad or 0, device), use_cache=False).last_hidden_state)

    prompts, answers = [prompt for prompt, _ in pairs], [answer for _, answer in pairs]
    targets = torch.tensor([token for answer in answers for token in answer], device=device)
    return by_rope_side(model, padded, prompts, answers, [0] * len(pairs)), targets


def by_rope_side(
    model: Any,
    compute: Callable[[Sequence[Tokens], Sequence[Tokens], Sequence[int]], Tensor],
    prompts: Sequence[Tokens],
    continuations: Sequence[Tokens],
    skips: Sequence[int],
) -> Tensor:
    """Return `compute(prompts, continuations, skips)`, the (N, H) states of the rows in order, with one call for the
    rows on each side of the model's rope switch."""
    lengths = [len(prompt) + len(text[:-1]) for prompt, text in zip(prompts, continuations, strict=True)]
    sides = split_at_rope_switch(causal_model(model), lengths)
    if len(sides) < 2:
        return compute(prompts, continuations, skips)
    parts: dict[int, Tensor] = {}
    for rows in sides:
        hidden = compute([prompts[i] for i in rows], [continuations[i] for i in rows], [skips[i] for i in rows])
        parts |= zip(rows, hidden.split([len(continuations[i][skips[i] :]) for i in rows]), strict=True)
    return torch.cat([parts[row] for row in range(len(prompts))])


def can_share(model: Any, prompt: Tokens, answer: Tokens) -> bool:
    """Whether continuations get the same states when they share a row. False if layers keep more than a KV cache, or
    attention accepts no custom mask."""
    if not takes_masks(causal_model(model)):
        return False
    tail = list(answer[::-1])
    prompts, answers = [prompt, prompt], [list(answer), [*tail, *tail]]

    def states(names: tuple[int, int]) -> Tensor:
        layout = lay_rows(prompts, answers, [0, 0], names)
        device = next(model.parameters()).device
        return layout.pick(backbone(model)(**layout.inputs(0, device), use_cache=False).last_hidden_state)

    return _alike(model, lambda: states((0, 1)), lambda: states((0, 0)))


def can_pack(model: Any, tokens: Tokens) -> bool:
    """Whether rows packed into one sequence, each with restarted positions, get the same states as separate rows."""
    device = next(model.parameters()).device
    rows = [list(tokens), [*tokens[::-1], *tokens]]

    def states(*lines: list[list[int]]) -> Tensor:
        ids = [[token for row in line for token in row] for line in lines]
        places = [[place for row in line for place in range(len(row))] for line in lines]
        inputs = {"input_ids": torch.tensor(ids, device=device), "position_ids": torch.tensor(places, device=device)}
        return backbone(model)(**inputs, use_cache=False).last_hidden_state.flatten(0, 1)

    alone = [[row] for row in (*rows, *rows[::-1])]
    return _alike(model, lambda: torch.cat([states(line) for line in alone]), lambda: states(rows, rows[::-1]))


@torch.no_grad()
def _alike(model: Any, usual: Callable[[], Tensor], other: Callable[[], Tensor]) -> bool:
    """Whether both ways give the same states, up to rounding."""
    training = model.training
    model.eval()
    try:
        return agree(model, other(), usual())
    except (RuntimeError, ValueError, TypeError) as error:  # unusual model: fall back to plain rows
        if is_out_of_memory(error):
            raise
        return False
    finally:
        model.train(training)


def agree(model: Any, actual: Tensor, expected: Tensor) -> bool:
    """Whether two results of the model differ by rounding alone. In 16 bits or fewer, rounding may send a token to
    another expert, so there the difference is measured over all tokens together."""
    actual, expected = actual.float(), expected.float()
    if actual.shape != expected.shape:
        return False
    if next(model.parameters()).dtype != torch.float32 or getattr(model, "is_quantized", False):
        return bool((actual - expected).norm() <= 0.1 * expected.norm())
    return bool((actual - expected).abs().max() <= 1e-3 * expected.abs().max())
