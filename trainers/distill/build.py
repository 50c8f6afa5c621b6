"""Build the rows and the trainer from a distillation method's parameters. Every such method imports `prepare` and
`build` from here; torch is imported when training begins."""

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from refinery import templates
from refinery.errors import UserError, one_line
from refinery.models.tokens import context_of
from refinery.records import Example
from refinery.versions import install_command
from trainers import data
from trainers.distill.params import BalancedParams, DistillParams, OtherModel
from trainers.job import Run, TrainJob, base_config, get_compute_dtype, learnt

LEAST = 16
"""Minimum tokens of context for a rollout if the row has no answer to take the length from."""


def prepare(job: TrainJob, tokenizer: Any, some: Sequence[Example] | None = None) -> data.Prepared:
    """Return rows with the teacher's prompt, for all examples or for `some`. Rows need a response only if the method
    uses it."""
    params = job.params
    check_teacher(job, tokenizer)
    examples = learnt(job)
    shown = shuffled(examples, job.seed) if params.teacher_shuffle else None
    found = data.prepare(
        examples if some is None else some,
        tokenizer,
        max_length=params.max_length,
        teacher_prompt=params.teacher_prompt,
        shown=shown,
        answered=needs_responses(params),
    )
    return _fitting(found, job) if params.teacher_prompt or isinstance(params.teacher, OtherModel) else found


def check_teacher(job: TrainJob, tokenizer: Any) -> None:
    """Raise UserError if a separate teacher model has a different vocabulary from the student."""
    if not isinstance(named := job.params.teacher, OtherModel):
        return
    from refinery.models.loading import tokenizer_of
    from refinery.models.weights import folder

    student, server = job.origin or job.model, job.teacher_server
    place, revision = named.model, named.revision
    if server is not None:
        if wrong := job.params.untold(server):
            raise UserError(f"{job.name}: teacher {named.model}: {wrong}")
        place, revision = server.model if server.backend == "vllm" else server.tokenizer or "", server.revision
        if not place:  # the server is checked when training begins
            return
    try:
        folder(place, revision, fetch=True, weights=False)
        theirs = tokenizer_of(place, revision=revision).get_vocab()
    except (UserError, OSError, ValueError) as error:
        raise UserError(f"{job.name}: teacher: {one_line(error)}") from error
    if theirs != tokenizer.get_vocab():
        raise UserError(named.unlike(job.name, student))
    sizes = [config.get_text_config().vocab_size for config in _configurations(job)]
    if server is None and sizes[1] < sizes[0]:
        raise UserError(
            f"{job.name}: teacher {named.model} has a vocabulary of {sizes[1]:,} tokens and {student} {sizes[0]:,}"
        )


def _configurations(job: TrainJob) -> list[Any]:
    """Return the configurations of the student and, if it runs in this process, a separate teacher."""
    from refinery.models.loading import config_of

    found = [base_config(job)]
    named = job.params.teacher
    if isinstance(named, OtherModel) and job.teacher_server is None:
        found.append(config_of(named.model, named.revision))
    return found


def _fitting(prepared: data.Prepared, job: TrainJob) -> data.Prepared:
    """Drop rows whose teacher prompt leaves too little context for a rollout. Raises UserError if none is left."""
    served = job.teacher_server.max_context if job.teacher_server else None
    limits = [context_of(*_configurations(job)), served and served - 1]  # a server generates one extra token
    context = min(filter(None, limits), default=None)
    if context is None:
        return prepared
    wanted: int = job.params.max_completion_length
    rows = [r for r in prepared.rows if len(r.teacher_prompt or r.prompt) + _needed(r, wanted) <= context]
    if not rows:
        raise UserError(
            f"{job.name}: the context of {context} tokens leaves no row's answer room after its teacher prompt; "
            "shorten teacher_prompt"
        )
    long = Counter(teacher_too_long=len(prepared.rows) - len(rows))
    return replace(prepared, rows=rows, dropped=prepared.dropped + long)


def _needed(row: data.Row, wanted: int) -> int:
    """Return the tokens of context that the row's rollout needs: its answer's length, at most `wanted`."""
    return min(wanted, len(row.answer) or LEAST)


def needs_responses(params: DistillParams) -> bool:
    """Whether the method trains on the data's responses or shows them to the teacher."""
    shown = params.teacher_prompt is not None and "response" in templates.variables(params.teacher_prompt)
    return params.SUPERVISED or follows_responses(params) or shown


def follows_responses(params: DistillParams) -> bool:
    """Whether the data's responses replace rollouts, at least at some steps."""
    return params.rollout_source == "stored" or params.on_policy < 1


def shuffled(examples: Sequence[Example], seed: int) -> dict[str, dict[str, Any]]:
    """Map each example's id to another example's fields, with its own question and id. The placebo teacher prompt is
    rendered from these. No example keeps its own fields, or gets an equal response if a different one exists."""
    if len(examples) < 2:
        raise UserError("teacher_shuffle: needs two rows at least")
    places = list(range(len(examples)))
    random.Random(f"{seed}/shuffle").shuffle(places)
    found = {}
    for number, place in enumerate(places):
        own = examples[place]
        others = (examples[places[(number + step) % len(places)]] for step in range(1, len(places)))
        first = examples[places[(number + 1) % len(places)]]
        other = next((e for e in others if (e.response, e.answer) != (own.response, own.answer)), first)
        found[own.id] = {**other.fields(), "question": own.question, "id": own.id}
    return found


def rollout_limit(run: Run, wanted: int) -> int:
    """Return the maximum rollout length: `wanted`, capped by the context left after the longest sampling prompt. Raises
    UserError if too little is left."""
    rows = run.prepared.rows
    context = context_of(run.model.config)
    taught = getattr(run.job.params, "rollout_source", "") == "teacher"
    asked = [r.teacher_prompt or r.prompt if taught else r.prompt for r in rows]
    room = wanted if context is None else context - max(map(len, asked))
    needed = max(_needed(r, wanted) for r in rows)
    if room < needed:
        cure = "shorten teacher_prompt" if taught else "lower max_length"
        raise UserError(
            f"{run.job.name}: the context of {context} tokens leaves {room} for rollouts after the longest prompt, "
            f"and {needed} are needed; {cure}"
        )
    return min(wanted, room)


def build(run: Run, sft_steps: int = 0, second_rate: float = 1.0) -> Any:
    """Build the trainer. The first `sft_steps` steps train on answers; the rest start a new learning rate schedule,
    scaled by `second_rate`."""
    from trl import DistillationConfig

    from refinery.models.local import fast_paths
    from refinery.models.local.head import check_head
    from trainers.distill.trainer import ConditionedDistillation
    from trainers.processes import split

    params = run.job.params
    first = run.prepared.rows[0]
    check_head(run.model, first.prompt + first.answer)
    limit = rollout_limit(run, params.max_completion_length)
    config = DistillationConfig(
        **run.arguments,
        **_engine(run, limit),
        temperature=params.rollout_temperature,
        top_p=params.rollout_top_p,
        top_k=params.rollout_top_k,
        max_completion_length=limit,
    )
    how, teacher = _divergence(run), _teacher(run)
    other = params.teacher.model if isinstance(params.teacher, OtherModel) else ""
    run.notes |= {"rollout_limit": limit, "top_k": how.top_k, "teacher": other or NAMES[teacher.kind]}
    if params.rollout_engine != "transformers":
        run.notes["rollout_engine"] = params.rollout_engine
    rows = [
        {
            "prompt": r.generation_prompt,
            "lead": r.prompt[len(r.generation_prompt) :],
            "answer": r.answer,
            "teacher_prompt": r.teacher_prompt or r.generation_prompt,
        }
        for r in run.prepared.rows
    ]
    trainer = ConditionedDistillation.of(
        run,
        rows=rows,
        params=params,
        how=how,
        balancer=_balancer(params, narrow=get_compute_dtype(run) != "float32"),
        teacher=teacher,
        sft_steps=sft_steps,
        second_rate=second_rate,
        args=config,
    )
    here = [teacher.frozen] if other and teacher.frozen is not None else []
    asked = [trainer.accelerator.unwrap_model(trainer.model), *here]
    trainer.shares = not split(trainer.accelerator) and all(
        fast_paths.allows(model, "shared_prefixes") for model in asked
    )
    return trainer


NAMES = {"copy": "frozen copy", "adapter": "adapter off", "ema": "moving average", "live": "live"}


def _engine(run: Run, limit: int) -> dict[str, Any]:
    """Return the vLLM arguments of DistillationConfig. Raises UserError if vLLM cannot run here."""
    import importlib.util

    import torch

    params = run.job.params
    if params.rollout_engine == "transformers":
        return {}
    if importlib.util.find_spec("vllm") is None:
        raise UserError(f"rollout_engine: {params.rollout_engine} needs vLLM: {install_command('train,vllm')}")
    if not torch.cuda.is_available():
        raise UserError(f"rollout_engine: {params.rollout_engine} needs a GPU")
    one = params.vllm
    return {
        "use_vllm": True,
        "generation_kwargs": {"stop_token_ids": [run.prepared.ending.token_id]},
        "vllm_mode": "server" if params.rollout_engine == "vllm_server" else "colocate",
        "vllm_gpu_memory_utilization": one.gpu_memory,
        "vllm_tensor_parallel_size": one.tensor_parallel,
        "vllm_enable_sleep_mode": one.sleep,
        "vllm_max_model_length": max(len(row.prompt) for row in run.prepared.rows) + limit,
        "vllm_server_base_url": one.base_url,
        "vllm_group_port": one.group_port,
        "vllm_server_timeout": one.timeout,
    }


def _divergence(run: Run) -> Any:
    from trainers.losses.divergences import Divergence

    params = run.job.params
    same = ("beta", "top_k", "support", "tail", "temperature", "estimator", "token_clip")
    how = Divergence(kind=params.divergence, **{name: getattr(params, name) for name in same})
    if params.top_k is None or params.support == "random":
        return how
    return replace(how, top_k=min(params.top_k, run.model.config.get_text_config().vocab_size))


def _balancer(params: DistillParams, *, narrow: bool) -> Any:
    from trainers.distill.balance import FLOOR, FLOOR_BFLOAT16, Balancer

    if not isinstance(params, BalancedParams):
        return Balancer(fixed=1.0)
    named = isinstance(params.balance, str)
    fixed: Any = None if named else params.balance
    balancer = Balancer(params.balance_decay, fixed, params.lambda_min, params.lambda_max)
    balancer.kind = params.balance if named else "ema"  # type: ignore[assignment]
    balancer.floor = FLOOR_BFLOAT16 if narrow else FLOOR
    return balancer


def _teacher(run: Run) -> Any:
    from trainers.teachers import Teacher

    params = run.job.params
    if run.job.teacher_server is not None:
        from trainers.distill.served_teacher import ServedTeacher

        return ServedTeacher.of(run)
    if isinstance(params.teacher, OtherModel):
        return Teacher.other(run, params.teacher)
    return Teacher.before(run) if params.teacher == "frozen" else Teacher(params.teacher, alpha=params.teacher_ema)
