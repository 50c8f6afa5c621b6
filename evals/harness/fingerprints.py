"""What must be equal for two scores to be comparable: everything that changes a score while the weights stay the same.

Its digest is a score's fingerprint; its readable form is kept with the score, so that a difference can be named.
"""

import contextlib
import importlib.metadata
import inspect
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from jinja2 import TemplateError

from evals.harness import results
from evals.harness.models import Subject
from refinery.errors import UserError
from refinery.models.files.chat_template import DIALOGUES, renders_alike
from refinery.models.replies import THOUGHTS
from refinery.models.tokens import prompt_ids, render_prompt, skips_thoughts
from refinery.records import Message, digest
from refinery.spec.sections import EvaluateSpec

LIMITS = ("max_gen_toks", "max_new_tokens", "max_tokens", "max_completion_tokens")
"""The names under which a task may say how long an answer can be."""

SHAPING = ("repetition_penalty", "no_repeat_ngram_size", "num_beams", "length_penalty", "early_stopping", "min_length",
           "min_new_tokens", "bad_words_ids", "suppress_tokens", "begin_suppress_tokens", "sequence_bias",
           "forced_bos_token_id", "forced_eos_token_id", "guidance_scale")  # fmt: skip
"""The generation settings saved with a checkpoint that change even a greedy answer."""

DECLARED = ("args", "max_context")
"""Keys of a server's entry under `models:` that count as generation settings."""

REASONING_TOKENS = 4096
"""SmolLM3 can take half of that to double a number."""
UNKNOWN_CONTEXT = 4096
"""Assumed of a server, which refuses a limit beyond its context."""

ELSEWHERE = ("config_source", "data_files", "data_dir")
"""Paths in a task's configuration."""


def describe(tasks: Mapping[str, Any], subject: Subject, settings: EvaluateSpec) -> dict[str, Any]:
    """Return the settings that the fingerprint digests. `subject` is the evaluated checkpoint
    (evals/harness/models.py)."""
    limits = [max_tokens(task) for task in tasks.values() if task.OUTPUT_TYPE == "generate_until"]
    first = next(iter(tasks.values()))
    primary = getattr(first, "primary", "") or next(iter(first._metric_fn_list))
    digests = [task_digest(task) for task in tasks.values()]
    if code := getattr(first, "plugin_code", ""):
        digests.append(code)
    template = subject.chat_template if chats(tasks) else None
    if template and _prompts_like_base(tasks, subject):
        template = subject.base_template
    return {
        "harness": f"lm-eval {importlib.metadata.version('lm-eval')}",
        "task": digest(digests),
        "task_version": str(first.VERSION),
        "chat_template": template if template is None or subject.tokenizer is None else digest(template),
        "shots": first.get_config("num_fewshot"),
        "dtype": subject.dtype,
        "device": subject.device,
        "batch_size": subject.batch_size,
        "backend": subject.backend,
        "max_tokens": max(limits, default=None),
        "limit": settings.limit,
        "generation": shaping(subject.generation),
        "primary_metric": results.label(primary, first._filters[0].name),
        **({"bits": bits} if (bits := getattr(subject, "bits", None)) else {}),
        **({} if getattr(subject, "fast_paths", True) else {"fast_paths": False}),
    }


def _prompts_like_base(tasks: Mapping[str, Any], subject: Subject) -> bool:
    """Whether the subject's chat template, in other words than the base's, makes the same prompt of every item."""
    base, tokenizer = getattr(subject, "base_template", None), subject.tokenizer
    if not base or tokenizer is None or base == subject.chat_template:
        return False

    def render_item(task: Any, doc: dict[str, Any], template: str | None) -> Any:
        def render(chat: list[Message], add_generation_prompt: bool = True, **options: Any) -> str:
            ending: dict[str, Any] = {
                "add_generation_prompt": add_generation_prompt,
                "continue_final_message": not add_generation_prompt,
            }
            return render_prompt(tokenizer, chat, chat_template=template, **ending | options)

        prefix = task.doc_to_prefix(doc)
        return task.fewshot_context(doc, 0, apply_chat_template=True, chat_template=render, gen_prefix=prefix)

    # Drawing shots here would change those of the evaluation, so a dialogue stands for them.
    has_shots = any(task.get_config("num_fewshot") for task in tasks.values())
    items = ((task, doc) for task in tasks.values() for doc in task.eval_docs)
    try:
        alike = all(render_item(task, doc, None) == render_item(task, doc, base) for task, doc in items)
    except TemplateError:
        return False
    return alike and (not has_shots or renders_alike(tokenizer, base, DIALOGUES))


def shaping(generation: Mapping[str, Any]) -> dict[str, Any]:
    """The generation settings that shape answers, from those saved with weights or declared for a server."""
    return {key: generation[key] for key in (*SHAPING, *DECLARED) if generation.get(key) is not None}


def chats(tasks: Mapping[str, Any]) -> bool:
    """Are prompts put into the model's chat template, where it has one?"""
    return all(getattr(task, "chat", True) for task in tasks.values())


def max_tokens(task: Any) -> int:
    """Return the task's answer limit in tokens, or 0 if it sets none."""
    given = task.get_config("generation_kwargs") or {}
    return int(next((given[name] for name in LIMITS if given.get(name)), 0))


@lru_cache(maxsize=256)
def task_digest(task: Any) -> str:
    """Digest of a task's configuration and data."""
    return digest([readable(task), [dict(doc) for doc in task.eval_docs]])


def readable(task: Any) -> dict[str, Any]:
    """Return a task's configuration for digesting: functions as their source, without paths and answer limits."""
    config = dict(vars(task.config))
    for key, apart in (("generation_kwargs", LIMITS), ("metadata", ELSEWHERE), ("dataset_kwargs", ELSEWHERE)):
        config[key] = {name: value for name, value in (config[key] or {}).items() if name not in apart}
    return _plain(config)


def _plain(value: Any) -> Any:
    """Functions as their source, so that a digest is the same in the next process. Rewording a scoring function's
    docstring therefore invalidates stored scores; tests/evals/benchmarks/test_digests.py guards against that."""
    if isinstance(value, dict):
        return {str(key): _plain(each) for key, each in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(each) for each in value]
    if isinstance(value, (str, int, float, bool)) or value is None:
        return value
    if inspect.isroutine(value):
        with contextlib.suppress(OSError, TypeError):
            return inspect.getsource(value)
    if hasattr(value, "__dict__") and not inspect.isclass(value):
        return [type(value).__name__, _plain(vars(value))]
    return getattr(value, "__qualname__", type(value).__name__)


# ---- what fits a model's context


def limit_answers(benchmark: str, tasks: Mapping[str, Any], subject: Subject, settings: EvaluateSpec) -> None:
    """Set each task's answer limit in tokens: from `evaluate.lengths`, else from the task, else the global
    `max_tokens`. The global limit is capped at half the context, as is any limit that would fill the whole context.
    Raises UserError if `lengths` names a benchmark without generated answers."""
    chosen = settings.lengths.get(benchmark, 0)
    if chosen and not any(task.OUTPUT_TYPE == "generate_until" for task in tasks.values()):
        raise UserError(f"evaluate.lengths: {benchmark} has no written answers")
    for task in tasks.values():
        if task.OUTPUT_TYPE == "generate_until":
            task.wanted = chosen or task.own_limit + _tokens_for_reasoning(task, subject)
            longest = task.wanted or settings.max_tokens
            if subject.context and not 0 < task.wanted < subject.context:
                longest = min(longest, subject.context // 2)
            task.set_config(key="generation_kwargs", value={"max_gen_toks": longest}, update=True)


def _tokens_for_reasoning(task: Any, subject: Subject) -> int:
    """Return what a task that allows reasoning adds to its limit, within half the context. A server's own template is
    unknown, so its model may think."""
    if not getattr(task, "reasoning", ""):
        return 0
    if subject.tokenizer is not None:
        if not THOUGHTS.search(subject.chat_template or ""):
            return 0
        if task.reasoning != "scored" and skips_thoughts(subject.tokenizer):
            return 0
    return max(0, min(REASONING_TOKENS, (subject.context or UNKNOWN_CONTEXT) // 2 - task.own_limit))


def shortened(tasks: Mapping[str, Any]) -> int | None:
    """Return the requested answer limit if it was reduced to fit the context; otherwise None."""
    written = [task for task in tasks.values() if task.OUTPUT_TYPE == "generate_until"]
    return max((task.wanted for task in written if task.wanted > max_tokens(task)), default=None)


def prompts_cut(tasks: Mapping[str, Any], subject: Subject) -> int | None:
    """Count the items whose prompt is too long and silently truncated on the left; None if unknown. For ranked choices
    the longest one counts."""
    if subject.tokenizer is None or not subject.context:
        return None
    cut = 0
    for task in tasks.values():
        if task.OUTPUT_TYPE == "loglikelihood_rolling":  # read in windows
            continue
        written = task.OUTPUT_TYPE == "generate_until"
        room = subject.context - max_tokens(task)
        if not written:  # the last token is never an input, but servers generate one extra
            room += 1 if subject.backend == "hf" else -1
        texts: dict[int, str] = {}
        for instance in task.instances:
            text = instance.args[0] if written else "".join(instance.args)
            texts[instance.doc_id] = max(texts.get(instance.doc_id, ""), text, key=len)
        long = [text for text in texts.values() if len(text.encode()) >= room]  # no token is shorter than a byte
        cut += sum(len(prompt_ids(subject.tokenizer, text, {})) > room for text in long)
    return cut
