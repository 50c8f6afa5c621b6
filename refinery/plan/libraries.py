"""Which optional libraries a spec needs, and how to install those that are missing."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from pydantic import BaseModel

from refinery.checks import LIBRARIES
from refinery.errors import UserError
from refinery.models.files.gguf import is_gguf
from refinery.params import OpParams, marked
from refinery.spec import catalog
from refinery.spec.spec import Spec, asking
from refinery.versions import EXTRAS, NotInstalled, install_command, needed_by

OWNERS = {"train": ("train",), "evaluate": ("evaluate", "benchmark ", "checkpoints.")}
"""How the names begin of the parts of a spec that a stage uses."""


@contextmanager
def all_libraries(spec: Spec) -> Iterator[None]:
    """If a library is missing, raise one error that names all the spec lacks, so that one command installs them."""
    try:
        with needed_by("this"):
            yield
    except NotInstalled as error:
        _, missing, cure = libraries(spec)
        if not missing:
            raise
        raise UserError(f"not installed: {', '.join(missing)}: {cure}") from error


def libraries(spec: Spec, stages: Sequence[str] | None = None) -> tuple[list[str], list[str], str]:
    """Return (libraries that the spec needs, the missing ones, the command that installs those). `stages`: only what
    those among them need that come after refining."""
    needed: dict[str, list[str]] = {}
    for names, owners in _needs(spec):
        if stages is not None:
            owners = [owner for owner in owners if any(owner.startswith(OWNERS.get(stage, ())) for stage in stages)]
        for name in names if owners else ():
            needed[name] = list(dict.fromkeys([*needed.get(name, []), *owners]))
    missing = [name for name in needed if find_spec(name) is None]
    extras = ",".join(dict.fromkeys(EXTRAS[name] for name in missing if name in EXTRAS))
    cures = [install_command(extras)] if extras else []
    cures += [f"install the package that provides {name}" for name in missing if name not in EXTRAS]  # a plugin's
    why = dict.fromkeys(owner for name in missing for owner in needed[name])
    return list(needed), missing, f"{'; '.join(cures)} (for {', '.join(why)})"


def _needs(spec: Spec) -> Iterator[tuple[tuple[str, ...], list[str]]]:
    """(libraries, the steps and sections that need them)."""
    here = [name for name in asking(spec, "model") if spec.models[name].backend == "transformers"]
    steps = [step for name in here for step in asking(spec, "model")[name]]
    yield ("torch", "transformers"), steps
    steps = [step for name, found in asking(spec, "model").items() if spec.models[name].tokenizer for step in found]
    yield ("transformers",), steps
    yield ("sentence_transformers",), [step for found in asking(spec, "encoder").values() for step in found]
    yield ("torch", "transformers", "trl", "peft"), [key for key in ("rewriters", "train") if getattr(spec, key)]
    yield ("openai",), [f"models.{name}" for name, model in spec.models.items() if model.batch]
    yield ("lm_eval",), ["evaluate"] if spec.evaluate else []
    yield ("pyarrow",), ["output"] if spec.output else []
    others = {name: each.model for name, each in spec.models.items() if each.backend != "openai"}
    weights = [
        ("model", spec.model),
        *((f"models.{name}", each) for name, each in others.items() if each != spec.model),
    ]
    weights += [(f"checkpoints.{name}", each) for name, paths in spec.checkpoints.items() for each in paths]
    yield ("gguf",), [name for name, each in weights if is_gguf(each)]
    sets = [name for name, each in spec.all_sources.items() if each.hub or (each.path and Path(each.path).is_dir())]
    yield ("datasets",), [f"source {name}" for name in sets]
    for what, declared, params in _parts(spec):
        for_checks = (LIBRARIES[rule] for _, rule in marked(params, "check") if rule in LIBRARIES)
        yield (*declared, *getattr(params, "libraries", ()), *for_checks), [what]


def _parts(spec: Spec) -> Iterator[tuple[str, Sequence[str], BaseModel]]:
    """(name, the libraries that its file declares, parameters) of each part of the spec."""
    for name, step in spec.graph.items():
        yield f"step {name} ({step.op})", catalog.operation(step.op).libraries(step.params), step.params
    trained = {"rewriters": spec.rewriters, "train.methods": spec.train.methods if spec.train else {}}
    for part, methods in trained.items():
        for name, method in methods.items():
            yield f"{part}.{name}", catalog.method(method.method).libraries(method.params), method.params
    if spec.train:
        yield "train.select", (), spec.train.select
    if spec.evaluate:
        for name in (*spec.evaluate.domain, *spec.evaluate.general):
            file, params = catalog.benchmarks().get(name), spec.evaluate.own.get(name, OpParams())
            yield f"benchmark {name}", catalog.benchmark(file).libraries(params) if file else (), params
