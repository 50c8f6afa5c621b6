"""Rollouts for distillation: their source, their prompts, and the hidden states along them.

Overrides TRL's `_generate_single_turn` (tests/trainers/test_trl_contract.py pins its signature) to turn dropout off and
to let the teacher generate.
"""

import contextlib
import random
from collections.abc import Iterator, Sequence
from typing import Any

from torch import Tensor
from trl import DistillationTrainer
from trl.trainer import distillation_trainer

from refinery.models.local import passes
from refinery.models.local.head import backbone, causal_model
from refinery.models.local.packing import Tokens, by_rope_side, lay
from trainers.distill.params import DistillParams
from trainers.processes import split
from trainers.teachers import Teacher, evaluating
from trainers.watch.base_model import sample_rollouts

Batch = dict[str, Any]
"""Lists with one entry per row: prompt, answer_prompt and answer (token ids), rollout (a list of token ids each),
teacher ((tokens, H) states along each rollout), sampler (its log-likelihoods, if available). Also two totals over the
optimiser step: answer_tokens and units (rollouts or their tokens), and two placeholders that TRL reads."""


def like(nested: list[list[Any]], flat: list[Any]) -> list[list[Any]]:
    """Reshape `flat` like `nested`."""
    values = iter(flat)
    return [[next(values) for _ in row] for row in nested]


@contextlib.contextmanager
def _engine_for_rollouts(rollouts: int) -> Iterator[None]:
    """TRL lets vLLM run one sequence for each row at a time, so several rollouts of a row would take as many waves.
    This can go when DistillationConfig has a key for `max_num_seqs`."""
    module: Any = distillation_trainer
    engine = module.VLLMGeneration

    def build_engine(*, max_num_seqs: int, **options: Any) -> Any:
        return engine(max_num_seqs=max_num_seqs * rollouts, **options)

    module.VLLMGeneration = build_engine
    try:
        yield
    finally:
        module.VLLMGeneration = engine


class Rollouts(DistillationTrainer):
    """TRL's generation, with the student, the teacher or the data as the source."""

    def __init__(self, *, params: DistillParams, teacher: Teacher, train_dataset: Any = None, **options: Any):
        no_chats: Any = [{}]  # TRL looks for a chat in the first row, and ours may be an index
        with _engine_for_rollouts(params.rollouts):
            super().__init__(teacher_model=teacher.frozen, train_dataset=no_chats, **options)
        self.params, self.teacher, self.train_dataset = params, teacher, train_dataset
        self.teacher_model = self.teacher_models.get(None)  # type: ignore[call-overload]
        """The frozen teacher as accelerate has prepared it. TRL keeps a single one under the id None."""
        self._teacher_speaks = self._spoke = False
        """Whether the teacher generates, and whether any model generated in this step."""
        self._sampler: list[list[float]] | None = None
        """The sampler's log p of each rollout token in this step, if it reports them."""
        self.shares = False
        """Whether continuations of one prompt may share a row."""
        if self.use_vllm:
            self.vllm_generation.logprobs = 0  # of the sampled tokens
        if teacher.kind == "copy":
            teacher.frozen = self.accelerator.unwrap_model(self.teacher_model).requires_grad_(False).eval()

    def _generate_single_turn(self, *inputs: Any, **options: Any) -> list[list[int]]:
        """Generate without dropout. TRL generates with `model_wrapped`, so swap the teacher in if it is the source."""
        if self.use_vllm:
            return self._by_vllm(inputs[0])
        own, speaking = self.model_wrapped, self._teacher_speaks
        teacher = self.teacher.active(self.accelerator.unwrap_model(own)) if speaking else contextlib.nullcontext()
        with evaluating(self.model), teacher:
            try:
                if speaking and self.teacher_model is not None:
                    self.model_wrapped = self.teacher_model
                model = self.accelerator.unwrap_model(self.model_wrapped)
                if split(self.accelerator):
                    return super()._generate_single_turn(*inputs, **options)  # type: ignore[no-any-return]
                return sample_rollouts(self, model, inputs[0], len(inputs[0]))
            finally:
                self.model_wrapped = own

    def _by_vllm(self, prompts: list[list[int]]) -> list[list[int]]:
        """Generate with TRL's VLLMGeneration. Syncs the weights once per step and keeps the tokens' log p."""
        if self.state.global_step != self._last_loaded_step:
            self.vllm_generation.sync_weights()
            self._last_loaded_step = self.state.global_step
        _, answers, log_p, *_ = self.vllm_generation.generate(prompts=prompts, images=None, num_generations=1)
        self._sampler = [[token[0] or 0.0 for token in row] for row in log_p]
        return [list(answer) for answer in answers]

    def _rollouts(self, inputs: list[Batch]) -> list[list[list[int]]]:
        """Return each row's rollouts from the step's source, which is the same in all processes."""
        params = self.params
        source, self._sampler = params.rollout_source, None
        if params.on_policy < 1:
            draw = random.Random(f"{self.args.seed}/{self.state.global_step}").random()
            source = source if draw < params.on_policy else "stored"
        self._spoke = source != "stored"
        if source == "stored":
            self._metrics["train"]["completions/mean_length"].append(
                sum(len(row["answer"]) for row in inputs) / len(inputs)
            )
            return [[row["answer"]] for row in inputs]
        self._teacher_speaks = source == "teacher"
        prompt = "teacher_prompt" if self._teacher_speaks else "prompt"
        flat = self._generate([row[prompt] for row in inputs for _ in range(params.rollouts)])[1]
        return [flat[i : i + params.rollouts] for i in range(0, len(flat), params.rollouts)]

    def _states(
        self, model: Any, prompts: list[list[int]], continuations: list[list[int]], skips: list[int] | None = None
    ) -> Tensor:
        """Return the (N, H) hidden states that predict the continuations' tokens, row after row, without the first
        `skips` tokens of each (refinery/models/local/packing.py)."""
        inner = causal_model(model)
        hidden = inner.config.get_text_config().hidden_size if self.shares else 0
        pad, alone = self._tokenizer.pad_token_id or 0, self.accelerator.num_processes == 1

        def compute(prompts: Sequence[Tokens], continuations: Sequence[Tokens], skips: Sequence[int]) -> Tensor:
            layout = lay(prompts, continuations, skips, hidden)
            if alone and passes.pays(inner, layout.width * len(layout.lines)):
                return passes.states(model, prompts, continuations, skips, pad, self.shares, share_prefix=self.shares)
            inputs = layout.inputs(pad, self.accelerator.device)
            return layout.pick(backbone(inner)(**inputs, use_cache=False).last_hidden_state)

        rows = prompts, continuations, skips or [0] * len(prompts)
        with self.accelerator.autocast():  # shards need equally many passes in every process
            return compute(*rows) if split(self.accelerator) else by_rope_side(inner, compute, *rows)
