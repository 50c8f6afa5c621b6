"""Cross-checks of sources, models and steps: names exist, there are no cycles, templates use known columns.

The later stages are checked in check_stages.py.
"""

import re
from collections.abc import Iterable, Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from refinery import templates
from refinery.data import sources
from refinery.data.settings import SourceSpec
from refinery.errors import did_you_mean
from refinery.models.files.chat_template import template_in, unknown
from refinery.models.files.gguf import is_gguf
from refinery.models.settings import ModelSpec
from refinery.models.weights import SHORT, folder_here, no_writer
from refinery.params import EARLIER, ENV_KEY, OpParams, is_default, marked
from refinery.records import SOURCE
from refinery.spec import catalog
from refinery.spec.draft import Draft
from refinery.spec.problems import Problem
from refinery.spec.spec import Spec, StepSpec, list_unchecked_uses, needs
from refinery.spec.trials import link_trials
from refinery.spec.words import hint
from refinery.spec.yaml import KeyPath

EXAMPLE_FIELDS = ("question", "answer", "response", "id")
"""What a step's template may name besides the source's columns (records.Example.fields) and the op's VARIABLES."""
ENCODERS = ("all-MiniLM-L6-v2",)
SERVERS, OWN = ("openai", "vllm"), ("transformers", "vllm")
BACKENDS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("base_url", "base_urls", "provider", "api_key", "batch", "likelihood", "tokenizer"), ("openai",)),
    **dict.fromkeys(("concurrency", "timeout", "total_timeout", "retries", "patience", "budget"), SERVERS),
    **dict.fromkeys(("command", "args", "replicas"), ("vllm",)),
    **dict.fromkeys(("adapter", "dtype"), OWN),
    **dict.fromkeys(("device", "batch_size", "bits"), ("transformers",)),
}
"""Maps a key of a `models` entry to the backends that use it; unlisted keys apply to all backends."""
Columns = dict[str, list[str] | None]
"""Maps a source or step to the columns that templates over its rows may use; None if they are unknown."""


def check_sources(draft: Draft) -> Columns:
    """Report what is wrong with the names, models and sources to the draft; return the sources' columns."""
    _names(draft)
    _models(draft)
    columns: Columns = {SOURCE: _source(draft, ("source",), draft.spec.source) if draft.spec.source else None}
    for name, source in draft.spec.sources.items():
        columns[name] = _source(draft, ("sources", name), source)
    return columns


def check_steps(draft: Draft, of_sources: Columns) -> Columns:
    """Report every inconsistency between the steps and what they read; return all columns."""
    columns = dict(of_sources)
    for name in _graph(draft):
        step, sound = draft.spec.graph[name], not draft.is_broken("graph", name, "op")
        known = _together(columns.get(upstream) for upstream in step.upstream)
        columns[name] = None
        if sound:
            operation = catalog.operation(step.op)
            check_params(draft, ("graph", name), f"op {step.op}", step.params, known, operation.VARIABLES)
            if isinstance(step.params, operation.Params):
                columns[name] = _together([known, operation.columns(step.params)])
                _report_mistakes(draft, name, step)
    if not draft.broken:
        for path, message in link_trials(draft.spec):
            draft.add(path, message)
    if not draft.broken:
        for place, message in list_unchecked_uses(draft.spec):
            draft.spec._misfits.append(Problem(draft.document.place(place), message))
    return columns


def _report_mistakes(draft: Draft, name: str, step: StepSpec) -> None:
    """Note `find_mistakes`, unless they may only follow from a mistake in the step or in one of its models."""
    parts = {("graph", name), *(("models", model) for _, model in marked(step.params, "model"))}
    if not any(path[:2] in parts or path == ("models",) for path in draft.broken):
        for key, message in find_mistakes(draft.spec, step):
            draft.spec._misfits.append(Problem(draft.document.place(("graph", name, key)), f"op {step.op}: {message}"))


def find_mistakes(spec: Spec, step: StepSpec) -> Iterator[tuple[str, str]]:
    """Yield (key, message) for all that a step asks of its inputs and models, and that they cannot give."""
    operation = catalog.operation(step.op)
    for name in operation.scored_by(step.params):
        if not (model := spec.models[name]).scores_text:
            what, cure = _NO_LIKELIHOODS[model.backend]
            problem = f"judging by likelihood needs a model that scores text, and models.{name} is {what}"
            other = "`judges: [answer_agreement]` or `judges: [{model: NAME}]`, " * hasattr(step.params, "judges")
            yield "op", f"{problem}; use {other}a model with `backend: transformers`, or {cure}"
    yield from operation.mistakes(step.params, step.upstream, spec.models)


_NO_LIKELIHOODS = {
    "openai": ("a server", "`likelihood: prompt_logprobs` if the server is vLLM"),
    "vllm": ("vLLM with an adapter", "merged weights"),
}


def _together(parts: Iterable[list[str] | None]) -> list[str] | None:
    found: dict[str, None] = {}
    for part in parts:
        if part is None:
            return None
        found |= dict.fromkeys(part)
    return list(found)


def unknown_model(draft: Draft, name: str) -> str | None:
    """Return an error message if `name` is not under `models`, else None."""
    known = list(dict.fromkeys([*draft.spec.models, *draft.names("models")]))
    if name in known:
        return None
    if name == draft.spec.model:
        return f'the spec\'s own model, {name}, is called "self" here'
    there = f" (models: has {', '.join(known)})"
    return f'there is no model "{name}"{did_you_mean(name, known) or there}'


def unknown_rows(draft: Draft, params: BaseModel) -> Iterator[tuple[KeyPath, str]]:
    """(path, message) for each parameter that names a step or source that does not exist."""
    replaying = {where for where, _ in marked(params, "replay")}
    staged = draft.spec.train is not None and bool(draft.spec.train.stages)
    for where, step in marked(params, "step"):
        if step == EARLIER and where in replaying:
            if not staged:
                yield (
                    where,
                    f"`{EARLIER}` means the rows of earlier stages, but there is no `train.stages`; name a step",
                )
        elif step not in draft.rows:
            known = [*draft.rows, EARLIER] if staged and where in replaying else draft.rows
            yield where, f'there is no step "{step}"{hint(step, known)}'


def _names(draft: Draft) -> None:
    if SOURCE in draft.names("graph"):
        draft.add(("graph", SOURCE), f'a step cannot be called "{SOURCE}": that name means the input rows', key=True)
    for part in ("sources", "graph"):
        if EARLIER in draft.names(part):
            message = f'"{EARLIER}" is reserved for the rows of earlier stages: choose another name'
            draft.add((part, EARLIER), message, key=True)
    for name in draft.names("sources"):
        if name in (SOURCE, *draft.names("graph")):
            draft.add(("sources", name), f'"{name}" is already the name of a step or of the main source', key=True)
    for place in (("train", "methods"), ("checkpoints",)):
        if "base" in draft.names(*place):
            message = '"base" is what the model before training is called: choose another name'
            draft.add((*place, "base"), message, key=True)
    _places(draft)


def _places(draft: Draft) -> None:
    """Check the `store` and `output` paths."""
    for key in ("store", "output"):
        if left := re.search(r"\{[^}]*\}?", getattr(draft.spec, key)):
            draft.add((key,), f"only {{name}} is filled in here, not {left.group()}")
    if "://" in draft.spec.store:
        draft.add(("store",), "`store` is a file on a disk; a bucket goes under `output`")
    if "://" in draft.spec.output and not re.fullmatch(r"(s3|gs)://[\w.-]+(/[^?@]*)?", draft.spec.output):
        draft.add(("output",), "write s3://BUCKET/PATH, gs://BUCKET/PATH or a folder; keys belong in the environment")


# -- models -----------------------------------------------------------------------------------------------------------


def _models(draft: Draft) -> None:
    trained = bool(draft.spec.train or draft.spec.rewriters)
    _base_model(draft, ("model",), draft.spec.model, trained=trained)
    _switches(draft, (), draft.spec.model, draft.spec.revision, draft.spec.chat_template_kwargs)
    for name, model in draft.spec.models.items():
        path: KeyPath = ("models", name)
        if not draft.is_broken(*path):
            _model(draft, path, model)
            if model.chat_template_kwargs != draft.spec.chat_template_kwargs:
                tokenizer = model.model if model.backend in OWN else model.tokenizer
                _switches(draft, path, tokenizer or "", model.revision, model.chat_template_kwargs)


def _base_model(draft: Draft, path: KeyPath, model: str, *, trained: bool = False) -> None:
    from refinery.lab import MODELS

    known = [*MODELS, *SHORT]
    if is_gguf(model):
        if not Path(model).expanduser().is_file():
            draft.add(path, f"there is no file {model}")
    elif model.startswith((".", "/", "~")) and not Path(model).expanduser().is_dir():
        draft.add(path, f"there is no folder {model}")
    elif draft.files and model not in known and (wrong := no_writer(model, trained=trained)):
        draft.add(path, wrong)
    elif "/" in model or model in known or Path(model).exists():
        return
    elif close := did_you_mean(model, known):
        draft.add(path, f'there is no model "{model}"{close}')


def _switches(draft: Draft, path: KeyPath, model: str, revision: str | None, switches: dict[str, Any]) -> None:
    """Report switches that the model's chat template does not know. Skipped unless the model is on this machine."""
    if not switches or not model or not draft.files or draft.is_broken(*path, "model"):
        return
    place = folder_here(model, revision)
    for name, mistake in unknown(template_in(place), switches).items() if place else ():
        draft.add((*path, "chat_template_kwargs", name), f"{model}: {mistake}", key=True)


def _model(draft: Draft, path: KeyPath, model: ModelSpec) -> None:
    if model.from_ is not None:
        _trained(draft, path, model)
    for key, backends in BACKENDS.items():
        if model.backend not in backends and not is_default(model, key):
            draft.add((*path, key), f"{key} has no effect without backend: {' or '.join(backends)}", key=True)
    if model.backend != "openai":
        if model.model != draft.spec.model:
            _base_model(draft, (*path, "model"), model.model)
    elif not model.urls and not draft.is_broken(*path, "base_url") and not draft.is_broken(*path, "base_urls"):
        draft.add(path, 'backend openai needs "base_url", for example http://localhost:8000/v1', key=True)
    addresses: list[tuple[KeyPath, str | None]] = [((*path, "base_url"), model.base_url)]
    addresses += [((*path, "base_urls", number), url) for number, url in enumerate(model.base_urls)]
    for where, address in addresses if model.backend == "openai" else ():
        if address is not None and not address.startswith(("http://", "https://")):
            draft.add(where, "the URL must begin with http:// or https://")
    for key, message in _mistaken(model):
        if not draft.is_broken(*path, key):
            draft.add((*path, key), message, key=True)
    written = draft.document.typed((*path, "api_key")) or (model.api_key.get_secret_value() if model.api_key else "")
    if written not in ("", "EMPTY") and not re.fullmatch(ENV_KEY, written):
        draft.add(
            (*path, "api_key"), 'do not write an API key into a spec: put it in the environment and write "${NAME}"'
        )


def _trained(draft: Draft, path: KeyPath, model: ModelSpec) -> None:
    """Check an entry of `models` whose weights come from a rewriter."""
    draft.check_name((*path, "from"), "rewriter", model.from_ or "", draft.names("rewriters"))
    if model.backend == "openai":
        draft.add((*path, "backend"), "a trained rewriter needs `backend: transformers` or `vllm`")
    for key, own in {"model": draft.spec.model, "revision": draft.spec.revision, "adapter": None}.items():
        if getattr(model, key) != own:
            draft.add((*path, key), f"{key} does not go with from: the weights are the rewriter's", key=True)


def _mistaken(model: ModelSpec) -> Iterator[tuple[str, str]]:
    """Yield (key, message) for keys that conflict with the entry's other keys or name missing files."""
    if model.adapter and not (Path(model.adapter).expanduser() / "adapter_config.json").is_file():
        yield "adapter", f"there is no adapter_config.json in {model.adapter}"
    if model.backend == "transformers" and model.extra_body.keys() - {"chat_template_kwargs"}:
        yield "extra_body", "with `backend: transformers`, only `chat_template_kwargs` has an effect here"
    if model.budget is not None and model.price is None:
        yield "budget", "a budget needs the price: {input: ..., output: ...} in USD per million tokens"
    if model.total_timeout is not None and model.total_timeout < model.timeout:
        yield "total_timeout", f"shorter than timeout ({model.timeout:g} s), the limit of a single try"


# -- source -----------------------------------------------------------------------------------------------------------


def _source(draft: Draft, path: KeyPath, source: SourceSpec) -> list[str] | None:
    """Check a source; return the columns that templates may use, or None if they are unknown."""
    if draft.is_broken(*path) or path[0] not in draft.data or not draft.files:
        return None
    columns, mistakes = sources.peek(source, Path(draft.document.file))
    for where, message in mistakes:
        draft.add((*path, *where), message)
    if columns is None:
        return None
    for key in ("prompt", "answer", "system"):
        if template := getattr(source, key):
            check_template(draft, (*path, key), template, columns)
            if key != "system" and template in columns:
                cure = f'write {key}: "{{{{ {templates.variable(template)} }}}}"'
                draft.add((*path, key), f'every row would get the text "{template}", not that column; {cure}')
    if source.split.by is not None:
        draft.check_name((*path, "split", "by"), "column", source.split.by, columns)
    if lost := sources.unreadable_columns(source, columns):
        draft.add(path, lost, key=True)
    return [column for column in columns if column not in sources.CHAT_COLUMNS]


def check_template(
    draft: Draft, path: KeyPath, template: str, columns: Iterable[str] | None, others: Iterable[str] = ()
) -> None:
    """Check the template's syntax and, if the columns are known, that it uses only them and `others`."""
    if message := templates.check(template):
        return draft.add(path, message)
    names = [templates.variable(name) for name in dict.fromkeys([*others, *(columns or ())])]
    for name in sorted(templates.missing(template, names)) if columns is not None else ():
        draft.add(path, f'the template uses "{name}"{hint(name, names)}')


# -- graph ------------------------------------------------------------------------------------------------------------


def _graph(draft: Draft) -> list[str]:
    """Return the steps in topological order. Cycles are reported and broken."""
    edges: dict[str, list[str]] = {}
    rows = draft.rows
    inner = draft.spec.graph.keys() - draft.spec.all_sources.keys()
    for name, step in draft.spec.graph.items():
        edges[name] = [up for up in needs(draft.spec, step) if up in inner]
        for number, upstream in enumerate(step.upstream):
            path: KeyPath = ("graph", name, "from", *(() if isinstance(step.from_, str) else (number,)))
            draft.check_name(path, "step", upstream, rows)
        if draft.is_broken("graph", name, "op"):
            continue
        if message := catalog.wrong_reads(catalog.module(catalog.OPS, step.op), step.op, len(step.upstream)):
            draft.add(("graph", name, "from"), message)
        if message := _unfit(draft, step):
            draft.add(("graph", name, "from"), message)
        if len(set(step.upstream)) < len(step.upstream):
            draft.add(("graph", name, "from"), "the same step is listed twice")
    while True:
        try:
            return list(TopologicalSorter(edges).static_order())
        except CycleError as error:
            cycle = error.args[1][:0:-1]  # along `from`
            first = cycle.index(min(cycle, key=list(edges).index))
            cycle = [*cycle[first:], *cycle[: first + 1]]
            draft.add(("graph", cycle[0], "from"), f"the steps form a cycle: {' -> '.join(cycle)}")
            edges |= {name: [] for name in cycle}


def _unfit(draft: Draft, step: StepSpec) -> str | None:
    """Return why the op cannot read its upstream step (from the op's `unfit`), or None."""
    unfit = catalog.operation(step.op).unfit
    for name in step.upstream:
        above = draft.spec.graph.get(name)
        if name in draft.rows and not draft.is_broken("graph", name):
            return unfit(above.op if above else SOURCE, above.params if above else OpParams())
    return None


def check_params(
    draft: Draft, path: KeyPath, owner: str, params: BaseModel, columns: list[str] | None, variables: Iterable[str]
) -> None:
    """Check the models, encoders, steps and template variables that the parameters of a step or method name."""
    for where, model in marked(params, "model"):
        if (wrong := unknown_model(draft, model)) and not draft.is_broken(*path, *where):
            draft.add((*path, *where), f"{owner}: {wrong}")
    for where, encoder in marked(params, "encoder"):
        if "/" not in encoder and encoder not in ENCODERS and not Path(encoder).is_dir():
            draft.add((*path, *where), f'{owner}: there is no encoder "{encoder}"{hint(encoder, ENCODERS)}')
    for where, wrong in unknown_rows(draft, params):
        draft.add((*path, *where), f"{owner}: {wrong}")
    for where, template in marked(params, "template"):
        check_template(draft, (*path, *where), template, columns, (*EXAMPLE_FIELDS, *variables))
