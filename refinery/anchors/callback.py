"""The recipe's KL term and gradient projection (trainers/methods/lwf.py), for any transformers Trainer.

A callback cannot change the loss, and a subclass cannot get into trainers that fix their class. But gradients add up:
at the start of a step, this one back-propagates μ·KL itself, and the trainer's micro-batches add theirs.
"""

import math
import sys
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError
from safetensors.torch import load_file, save_file
from torch import Tensor, distributed
from torch.nn import Linear
from tqdm.auto import tqdm
from transformers import AutoTokenizer, TrainerCallback

from refinery.anchors.divergence import group_pairs, in_mode, measure_divergence, predict_answers, weigh_tokens
from refinery.anchors.file import FIRST_TOKEN_SHARE, Pair, load_anchors
from refinery.anchors.projection import Bases, measure_directions, project_away
from refinery.anchors.unfused import calling_layers
from refinery.errors import UserError
from refinery.files.atomic import writing_atomically

INITIAL = Path("_anchors", "initial.safetensors")
"""In `output_dir`. The Trainer does not push a folder whose name begins with an underscore."""
DRIFT_INTERVAL, DRIFT_READINGS = 8, 50
"""The least steps between two readings, and about the most readings of a run."""


class AnchorCallback(TrainerCallback):
    """Keep a model's general skills in any transformers Trainer, with the file of `refinery anchors`:
    `trainer.add_callback(refinery.AnchorCallback("anchors.json"))`.

    Each step adds `mu` times the KL divergence from the model before training, along `kl_rows` anchors over all
    processes, with more weight on their first tokens. It takes `protected_rank` directions out of each linear layer's
    gradient. It logs `anchor_kl` and `drift`, and warns once if the drift passes `max_drift`. Raises UserError for what
    it cannot serve, such as anchors of another tokenizer, sharded weights, or a model that is not causal or gives no
    logits.
    """

    def __init__(
        self,
        anchors: Path | str,
        *,
        mu: float = 3.0,
        kl_rows: int = 8,
        protected_rank: int = 128,
        max_drift: float = 0.15,
    ):
        for name, value in {"mu": mu, "max_drift": max_drift}.items():
            if not isinstance(value, int | float) or not value >= 0:
                raise UserError(f"AnchorCallback: `{name}` is {value!r}; give a number, 0 or more")
        for name, value, least in (("kl_rows", kl_rows, 1), ("protected_rank", protected_rank, 0)):
            if not isinstance(value, int) or value < least:
                raise UserError(f"AnchorCallback: `{name}` is {value!r}; give a whole number, {least} or more")
        self.path = Path(anchors).expanduser()
        self.file = load_anchors(self.path)
        self.mu, self.kl_rows, self.protected_rank, self.max_drift = mu, kl_rows, protected_rank, max_drift
        self._reset()

    def _reset(self) -> None:
        self._initial: dict[str, Tensor] = {}
        self._protected: list[tuple[Tensor, Tensor]] = []  # a weight, and the directions that its gradient avoids
        self._kls: list[Tensor] = []
        self._unlogged: dict[str, float] = {}
        self._is_saved = self._has_warned = False

    def on_train_begin(self, args: Any, state: Any, control: Any, **trainer: Any) -> None:
        model = trainer["model"]
        _check_trainer(args, model)
        self._check_tokenizer(model, trainer.get("processing_class") or trainer.get("tokenizer"))
        self._reset()
        # some trainers unfreeze the optimiser's layers in turn
        optimised = {id(weight) for group in trainer["optimizer"].param_groups for weight in group["params"]}
        trained = {name: each for name, each in model.named_parameters() if each.requires_grad or id(each) in optimised}
        if state.global_step:  # the model already holds the checkpoint's weights
            self._initial, self._is_saved = _load_initial(Path(args.output_dir, INITIAL), trained), True
        else:
            self._initial = {name: weight.detach().clone() for name, weight in trained.items()}
        if self.protected_rank:
            trained_ids = {id(weight) for weight in trained.values()}
            missed = self._protect_layers(model, trained_ids, is_new=not state.global_step)
            if not self._protected:
                _say(state, "warning: no trained linear layer was reached, so gradients are not projected")
            elif missed:
                layers = f"{len(missed):,} trained linear layers, such as {missed[0]}"
                _say(state, f"warning: general prompts did not reach {layers}, so their gradients are not projected")

    def _check_tokenizer(self, model: Any, processor: Any) -> None:
        try:
            tokenizer = processor or AutoTokenizer.from_pretrained(model.name_or_path, trust_remote_code=False)
        except OSError, ValueError:
            cure = "give the Trainer `processing_class=tokenizer`"
            raise UserError(f"AnchorCallback: no tokenizer to check {self.path} against; {cure}") from None
        if not self.file.fits(getattr(tokenizer, "tokenizer", tokenizer)):
            cure = f"write this model's with `refinery anchors --model {model.name_or_path or 'BASE'} --to {self.path}`"
            raise UserError(f"{self.path}: the anchors are of {self.file.model}, which has another tokenizer; {cure}")

    @torch.no_grad()
    def _protect_layers(self, model: Any, trained: set[int], *, is_new: bool) -> list[str]:
        """Return the names of the trained layers that stay unprotected."""

        def forward(ids: list[int]) -> None:
            predict_answers(model, [(ids, [0])], self._initial)

        layers = _find_trained_layers(model, trained)
        linears = {name: getattr(layer, "base_layer", layer) for name, layer in layers.items()}
        with in_mode(model, training=False), calling_layers(model, layers):
            shuffled = self.file.draw(0, len(self.file.anchors), 0)
            directions = measure_directions(linears, forward, shuffled, self.protected_rank)
        on_device = Bases()
        for name, directions_on_host in directions.items():
            layer, basis = layers[name], on_device.place(directions_on_host, linears[name].weight.device)
            if distributed.is_available() and distributed.is_initialized():  # rounding must not part the replicas
                distributed.broadcast(basis, 0)
            self._protected += [(weight, basis) for weight in _list_input_weights(layer) if id(weight) in trained]
            for adapter, first in getattr(layer, "lora_A", {}).items():
                if is_new and not layer.lora_B[adapter].weight.any():  # while B is zero, A has no effect
                    first.weight.copy_(project_away(basis, first.weight))
        return [name for name in layers if name not in directions]

    def on_step_begin(self, args: Any, state: Any, control: Any, **trainer: Any) -> None:
        if not self.mu:
            return
        model, scaler = trainer["model"], getattr(trainer["optimizer"], "scaler", None)
        window = self.file.draw(state.global_step * self.kl_rows, self.kl_rows, args.seed)
        total = torch.zeros((), device=args.device)
        with torch.enable_grad(), in_mode(model, training=True):
            for pairs in group_pairs(window[args.process_index :: args.world_size]):
                by_token = measure_divergence(model, self._initial, pairs)
                weights = weigh_tokens(pairs, window, FIRST_TOKEN_SHARE).to(by_token.device)
                kl = (by_token * weights).sum() / _count_answer_tokens(window)
                # this pass goes around DDP's wrapper; the trainer's own backward pass then averages all gradients
                loss = self.mu * args.world_size * kl
                (scaler.scale(loss) if scaler else loss).backward()
                total += kl.detach().to(args.device)
        self._kls.append(_sum_over_processes(total, args))

    @torch.no_grad()
    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        for weight, basis in self._protected:
            if weight.grad is not None:
                weight.grad.copy_(project_away(basis, weight.grad))

    def on_step_end(self, args: Any, state: Any, control: Any, **trainer: Any) -> None:
        interval = max(DRIFT_INTERVAL, math.ceil(state.max_steps / DRIFT_READINGS))
        if state.global_step % interval == 0 or state.global_step >= state.max_steps or control.should_training_stop:
            self._read_drift(args, state, trainer["model"])
        self.on_epoch_end(args, state, control)

    @torch.no_grad()
    def _read_drift(self, args: Any, state: Any, model: Any) -> None:
        total, pairs = torch.zeros((), device=args.device), self.file.held_out
        with in_mode(model, training=False):
            for group in group_pairs(pairs[args.process_index :: args.world_size]):
                total += measure_divergence(model, self._initial, group).sum().to(args.device)
        drift = self._unlogged["drift"] = abs(float(_sum_over_processes(total, args))) / _count_answer_tokens(pairs)
        _say(state, f"step {state.global_step}: drift {drift:.3f} nats a token, on {len(pairs)} held-out prompts")
        if drift > self.max_drift and not self._has_warned:
            self._has_warned = True
            cure = "lower the learning rate, or raise `mu`"
            _say(state, f"warning: the drift is above {self.max_drift:g}, so skills may be lost; {cure}")

    def on_log(self, args: Any, state: Any, control: Any, logs: Any = None, **_: Any) -> None:
        if not {"loss", "train_loss"} & set(logs or ()):
            return
        if self._kls:
            self._unlogged["anchor_kl"] = float(torch.stack(self._kls).mean())
        logs.update(self._unlogged)
        state.log_history[-1].update(self._unlogged)  # the Trainer has stored a copy already
        self._kls, self._unlogged = [], {}

    def on_epoch_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        """Save before the checkpoint is, so that none exists that cannot be resumed."""
        if control.should_save:
            self.on_save(args, state, control)

    def on_save(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if args.should_save and not args.save_only_model and not self._is_saved:
            _save_initial(Path(args.output_dir, INITIAL), self._initial)
            self._is_saved = True

    def on_train_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self._reset()  # a notebook goes on to use the memory


def _check_trainer(args: Any, model: Any) -> None:
    """Raise UserError unless each process holds a whole causal model, whose gradients wait for the optimiser."""
    backend = str(getattr(getattr(args, "distributed_state", None), "distributed_type", ""))
    sharded = any(hasattr(weight, "device_mesh") or hasattr(weight, "ds_id") for weight in model.parameters())
    parallelism = getattr(args, "parallelism_config", None)
    sharded |= parallelism is not None and parallelism.total_size > parallelism.dp_replicate_size
    optimiser = str(getattr(args.optim, "value", args.optim))
    replay = "or mix in the rows of `refinery anchors --replay`"
    refusals = {
        f"DeepSpeed; train with DDP, {replay}": args.deepspeed or getattr(args, "deepspeed_plugin", None),
        f"FSDP or other sharding; train with DDP, {replay}": args.fsdp or "FSDP" in backend or sharded,
        f"XLA or Megatron; train on GPUs with DDP, {replay}": "XLA" in backend or "MEGATRON" in backend,
        f"`ddp_static_graph`; turn it off, {replay}": getattr(args, "ddp_static_graph", False),
        f"{optimiser}, which steps within the backward pass; take another optimiser, {replay}": (
            "lomo" in optimiser or "layerwise" in optimiser
        ),
        f"prompt tuning, which starts away from the base model; take LoRA, {replay}": getattr(
            getattr(model, "active_peft_config", None), "is_prompt_learning", False
        ),
        f"{type(model).__name__}; it needs a causal language model": not _is_causal(model),
    }
    if refusal := next((line for line, applies in refusals.items() if applies), None):
        raise UserError(f"AnchorCallback cannot train with {refusal}")


def _is_causal(model: Any) -> bool:
    generates = hasattr(model, "can_generate") and model.can_generate()
    return generates and not model.config.is_encoder_decoder and model.get_output_embeddings() is not None


def _find_trained_layers(model: Any, trained: set[int]) -> dict[str, Any]:
    """Return the linear layers that are trained, whole or through LoRA, apart from the output head."""
    head = set(model.get_output_embeddings().modules())
    return {
        name: layer
        for name, layer in model.named_modules()
        if isinstance(getattr(layer, "base_layer", layer), Linear) and layer not in head and ".lora_" not in name
        if any(id(weight) in trained for weight in _list_input_weights(layer))
    }


def _list_input_weights(layer: Any) -> list[Tensor]:
    """Return the matrices that multiply the layer's input."""
    if isinstance(layer, Linear):
        return [layer.weight]
    return [first.weight for first in getattr(layer, "lora_A", {}).values()]


def _count_answer_tokens(pairs: list[Pair]) -> int:
    return sum(len(answer) for _, answer in pairs)


def _sum_over_processes(value: Tensor, args: Any) -> Tensor:
    if args.world_size > 1:
        distributed.all_reduce(value)
    return value


def _say(state: Any, line: str) -> None:
    """The Trainer's own printer comes before a callback that is added later, and so misses its logs."""
    if state.is_world_process_zero:
        tqdm.write(f"refinery: {line}", file=sys.stderr)


def _save_initial(path: Path, weights: dict[str, Tensor]) -> None:
    with writing_atomically(path) as partial:
        save_file({name: weight.contiguous() for name, weight in weights.items()}, partial)


def _load_initial(path: Path, trained: dict[str, Tensor]) -> dict[str, Tensor]:
    cure = "copy it from the first run's `output_dir`, or make it again: train one step from the base, and save"
    try:
        stored = load_file(path)
    except OSError, SafetensorError:
        raise UserError(f"{path}: resuming needs these weights from before training; {cure}") from None
    if {name: each.shape for name, each in stored.items()} != {name: each.shape for name, each in trained.items()}:
        raise UserError(f"{path}: these are not the weights that this run trains; {cure}")
    return {name: stored[name].to(weight.device, weight.dtype) for name, weight in trained.items()}
