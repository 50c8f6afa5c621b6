"""Which of Refinery's fast paths a model may take.

They assume a model shaped like Llama. So before its first use, each is compared with the model's own plain forward pass
on a few uneven rows. After a mismatch or an exception the caller takes the library's path, and the user is told once.
A verdict holds for the whole process, for every model of the same class, configuration, dtype and device.
"""

import contextlib
import logging
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Literal

import torch
from torch import Tensor

from refinery.errors import one_line
from refinery.models.local import packing, passes
from refinery.models.local.batch import Batch, padded_logits
from refinery.models.local.devices import is_out_of_memory
from refinery.models.local.head import backbone, causal_model, fit_head, head_of
from refinery.models.local.kv_cache import can_join, keeps_state, takes_masks
from refinery.models.local.prefix_tree import lay_trees
from refinery.models.quiet import quiet

Path = Literal["kv_cache", "decoder", "left_padding", "shared_prefixes", "packing", "chunked_logits"]

PREFIX, RESTS, ANSWER = 4, (1, 9, 4), 3
"""Lengths in the probe's rows: a shared prefix, the rest of each prompt, and an answer."""


class Probe:
    """A few rows of uneven length, and what the model computes for each alone."""

    def __init__(self, model: Any):
        self.model, self.device = model, next(model.parameters()).device
        vocabulary = model.config.get_text_config().vocab_size
        ids = iter([vocabulary // 4 + 37 * n % (vocabulary // 4) for n in range(64)])  # special tokens lie at the ends
        prefix = [next(ids) for _ in range(PREFIX)]
        self.prompts = [prefix + [next(ids) for _ in range(rest)] for rest in RESTS]
        self.answers = [[next(ids) for _ in range(ANSWER)] for _ in RESTS]
        self.rows = [prompt + answer for prompt, answer in zip(self.prompts, self.answers, strict=True)]

    @cached_property
    def logits(self) -> Tensor:
        """(rows, ANSWER, vocabulary): the logits that predict the answers."""
        return torch.stack([self.model(input_ids=ids).logits[0, -ANSWER - 1 : -1] for ids in self._alone()])

    @cached_property
    def states(self) -> Tensor:
        """(rows, ANSWER, H): the hidden states that predict the answers."""
        outputs = [backbone(self.model)(input_ids=ids) for ids in self._alone()]
        return torch.stack([output.last_hidden_state[0, -ANSWER - 1 : -1] for output in outputs])

    def _alone(self) -> list[Tensor]:
        return [torch.tensor([row], device=self.device) for row in self.rows]

    def agrees(self, actual: Tensor, expected: Tensor) -> bool:
        return packing.agree(self.model, actual, expected)


def _check_decoding(probe: Probe, *, own_cache: bool) -> bool:
    """Decode the answers while rows are repeated, dropped, reordered and, in our own cache, joined."""
    model, rows = probe.model, [0, 1, 2, 0]
    if own_cache:
        batch = Batch(model, probe.prompts[:1], 0).with_(Batch(model, [probe.prompts[row] for row in rows[1:]], 0))
    else:
        batch = Batch(model, [probe.prompts[row] for row in rows], 0, own_cache=False)
    actual, expected = [batch.logits], [probe.logits[rows, 0]]
    for step, keep in enumerate([[0, 1, 2, 3], [0, 2]]):
        rows = [rows[index] for index in keep]
        batch.step([probe.answers[row][step] for row in rows], keep)
        actual.append(batch.logits)
        expected.append(probe.logits[rows, step + 1])
    return probe.agrees(torch.cat(actual), torch.cat(expected))


def _check_left_padding(probe: Probe) -> bool:
    return probe.agrees(padded_logits(probe.model, probe.rows, 0, ANSWER + 1)[:, :-1], probe.logits)


def _check_shared_prefixes(probe: Probe) -> bool:
    """A prefix that is read once into a cache, and texts that share a row behind a mask of ours."""
    model, rows = probe.model, [0, 1, 2, 1]
    prompts, answers = [probe.prompts[row] for row in rows], [probe.answers[row] for row in rows]
    states = passes.states(model, prompts, answers, [0] * len(rows), 0, together=True, least=2 * PREFIX)
    trees = lay_trees([probe.rows[row] for row in rows], sum(map(len, probe.rows)))
    in_trees = passes.states_in_trees(model, prompts, answers, [0] * len(rows), trees)
    if not all(probe.agrees(each, probe.states[rows].flatten(0, 1)) for each in (states, in_trees)):
        return False
    if allows(model, "kv_cache", warn=False):
        _, logits = passes.prefill(model, probe.prompts, 0, least=2 * PREFIX)
        if not probe.agrees(logits, probe.logits[:, 0]):
            return False
    return packing.can_share(model, probe.prompts[1], probe.answers[1])


def _check_chunked_logits(probe: Probe) -> bool:
    if not fit_head(probe.model, probe.rows[1]):
        return False
    head = head_of(probe.model).frozen(probe.states.dtype)
    return probe.agrees(head.cap(head.project(probe.states.flatten(0, 1))), probe.logits.flatten(0, 1))


@dataclass(frozen=True)
class Check:
    agrees: Callable[[Probe], bool]
    instead: str
    """What happens without this path."""
    applies: Callable[[Any], bool] = lambda model: True
    """False for the architectures that the path is not made for; they fall back without a warning."""
    unfit: str = ""
    """Unless this says why: for a path that the user asks for."""


CHECKS: dict[Path, Check] = {
    "kv_cache": Check(lambda probe: _check_decoding(probe, own_cache=True), "using transformers' cache", can_join),
    "decoder": Check(lambda probe: _check_decoding(probe, own_cache=False), "using transformers' `generate`"),
    "left_padding": Check(_check_left_padding, "running rows of different lengths separately"),
    "shared_prefixes": Check(_check_shared_prefixes, "computing each row in full", takes_masks),
    "packing": Check(
        lambda probe: packing.can_pack(probe.model, probe.rows[0]),
        "padding rows",
        lambda model: not keeps_state(model),
        "would mix packed rows",
    ),
    "chunked_logits": Check(_check_chunked_logits, "using the model's own logits"),
}


@dataclass
class Verdicts:
    allowed: dict[str, bool] = field(default_factory=dict)
    warnings: dict[str, str] = field(default_factory=dict)
    """Of the paths that failed, until they are shown."""

    def __deepcopy__(self, memo: Any) -> Verdicts:
        return self  # a model's copy shares them


_verdicts: dict[tuple[Any, ...], Verdicts] = {}
_checking = threading.RLock()


def allows(model: Any, path: Path, *, warn: bool = True) -> bool:
    """Whether the model may take this fast path; checks it on first use. `fast_paths: false` forbids all but
    left_padding, which the libraries use too. Sharded weights cannot be checked: call `check_all` before sharding."""
    model = causal_model(model)
    if path != "left_padding" and not getattr(model, "uses_fast_paths", True):
        return False
    return passes_check(model, path, CHECKS[path], warn=warn)


def passes_check(model: Any, path: str, check: Check, *, warn: bool = True) -> bool:
    """Run a check once for each kind of model, and warn once if it fails. Trainers bring checks of TRL's paths."""
    with _checking:
        verdicts = _verdicts_of(model)
        if path not in verdicts.allowed:
            _check(Probe(model), path, check, verdicts)
        if warn and (warning := verdicts.warnings.pop(path, None)):
            logging.getLogger("refinery").warning(warning)
        return verdicts.allowed[path]


def check_all(model: Any) -> dict[Path, bool]:
    """Check every path now, and return which ones the model may take. A failure is shown when its path is needed."""
    model = causal_model(model)
    if getattr(model, "uses_fast_paths", True):
        with _checking:
            verdicts, probe = _verdicts_of(model), Probe(model)
            for path, check in CHECKS.items():
                if path not in verdicts.allowed:
                    _check(probe, path, check, verdicts)
    return {path: allows(model, path, warn=False) for path in CHECKS}


def _verdicts_of(model: Any) -> Verdicts:
    """The model keeps its verdicts, since trainers change its configuration and wrap its forward pass."""
    if "fast_path_verdicts" not in vars(model):
        weight = next(model.parameters())
        attention = str(model.config.get_text_config()._attn_implementation).removesuffix("_folded")
        key = type(model), model.config.to_json_string(), attention, weight.dtype, weight.device.type
        model.fast_path_verdicts = _verdicts.setdefault(key, Verdicts())
    return model.fast_path_verdicts  # type: ignore[no-any-return]


def _check(probe: Probe, path: str, check: Check, verdicts: Verdicts) -> None:
    try:
        with plain_passes(probe.model):
            applies = check.applies(probe.model)
            agrees = applies and check.agrees(probe)
            failure = "" if agrees else "differs from the model's forward pass" if applies else check.unfit
    except Exception as error:  # an architecture can break in any way
        if is_out_of_memory(error):
            raise
        applies, failure = True, f"fails ({type(error).__name__}: {one_line(error)[:80]})"
    verdicts.allowed[path] = applies and not failure
    if failure:
        verdicts.warnings[path] = f"{type(probe.model).__name__}: fast path `{path}` {failure}; {check.instead} instead"


@contextlib.contextmanager
def plain_passes(model: Any) -> Iterator[None]:
    """Run the model without dropout, gradients, autocast or log lines."""
    training = model.training
    model.eval()
    try:
        with quiet(), torch.no_grad(), torch.autocast(next(model.parameters()).device.type, enabled=False):
            yield
    finally:
        model.train(training)
