"""A checked spec: its parts, the order of its steps and their fingerprints."""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import prod
from pathlib import Path
from typing import Any, Literal

from pydantic import Field, PrivateAttr, model_validator

from refinery.data.settings import SourceSpec
from refinery.errors.secrets import mask_values
from refinery.models.files.reference import ModelRef
from refinery.models.settings import ModelSpec
from refinery.params import Name, RunName, Section, fingerprinted, marked
from refinery.records import SOURCE, digest
from refinery.spec import catalog
from refinery.spec.plugins import describe_code, list_files
from refinery.spec.raw_rows import FILTERS, find_raw_steps, note_raw_step, with_raw_defaults
from refinery.spec.sections import (
    EvaluateSpec,
    LimitsSpec,
    MethodSpec,
    ReportSpec,
    StepSpec,
    TrainSpec,
)


@dataclass(frozen=True)
class Point:
    """One combination of a matrix (refinery/spec/matrix.py)."""

    keys: dict[str, Any]
    """The point's keys and values as written in the matrix; empty if there is no matrix."""
    spec: Spec

    @property
    def id(self) -> str:
        return point_id(self.keys)

    @property
    def label(self) -> str:
        """ "model=lab source=clinic"; empty if there is no matrix."""
        return " ".join(f"{key.removeprefix('methods.')}={shown(value)}" for key, value in self.keys.items())

    @property
    def folder(self) -> str:
        """The point's folder name: its label, in characters that every file system accepts."""
        return "".join(c if c.isalnum() or c in "._=-" else "_" for c in self.label)[:100] + f"_{self.id[:6]}"


def point_id(keys: dict[str, Any]) -> str:
    return digest(keys) if keys else ""


def shown(value: Any) -> str:
    """Format a value for a label; a source is shown by where its rows come from."""
    if isinstance(value, dict):
        found = next((value[kind] for kind in ("lab", "path", "shipped", "hub", "id") if kind in value), None)
        return shown(found) if found is not None else digest(value)[:8]
    return Path(value).stem if isinstance(value, str) and "." in value and "/" in value else str(value)


class Spec(Section):
    """A checked spec: every default is filled in, and what it names exists."""

    name: RunName = ""
    """Runs are stored under this name. Default: the YAML file's name."""
    seed: int = 0
    model: str = "lab"
    """The base model to train and evaluate: a hub id, a folder, a GGUF file, "smollm2" (SmolLM2-135M-Instruct from the
    hub, which a laptop can train), or a shipped model ("lab", "lab-small", "lab-large"), which knows only its own small
    world."""
    revision: str | None = None
    trust_remote_code: bool = False
    device: Literal["auto", "cpu", "cuda", "mps"] = "auto"
    """Where models in this process generate, train and are evaluated. auto takes a GPU (including Apple's) if torch can
    use one, or what the environment variable REFINERY_DEVICE names; cuda and mps refuse to fall back to the CPU."""
    fast_paths: bool = True
    """Use Refinery's own decoder, shared prefixes, packing and chunked losses wherever they agree with the model's
    plain forward pass (docs/models.md). false forces the code of transformers, TRL and lm-eval, and computes results
    anew. Distillation and `lwf` then take TRL's divergence, whose entropy metric is at the loss's temperature; what TRL
    lacks (`top_k`, sampled estimators, `token_clip`, `gem`) still uses chunked logits. These methods refuse a model
    whose output head is not linear."""
    chat_template_kwargs: dict[str, Any] = Field(default_factory=dict)
    """Arguments of the base model's chat template: {enable_thinking: false} for Qwen3 and SmolLM3. They apply wherever
    the template is used: in generation, in training (rollouts and teachers too) and in evaluation. Trained checkpoints
    are saved with them."""
    models: dict[Name, ModelSpec] = Field(default_factory=dict)
    """The models that generate text. "self" defaults to the base model, run in this process."""
    rewriters: dict[Name, MethodSpec] = Field(default_factory=dict)
    """Models trained to write data for the base model (methods dart and rewriting_agent), starting from its weights, on
    the train rows of a step or source. Steps use one by name, like any entry under `models`, and run after it is
    trained; `plan` shows which steps those are."""
    source: SourceSpec | None = None
    """The rows that steps refine and methods train on. Optional only in a spec that just evaluates `checkpoints`."""
    sources: dict[Name, SourceSpec] = Field(default_factory=dict)
    """Additional data sets, by the names that steps read them under: general data to mix in, test items to keep out.
    All their rows are train rows unless they set a split."""
    graph: dict[Name, StepSpec] = Field(default_factory=dict)
    """The steps that refine the rows, by name."""
    allow_unchecked: bool = False
    """Train on the texts of a `rewrite`, and write them to `output` or a refined file, although no step checks them. A
    paper's preset needs no check."""
    train: TrainSpec | None = None
    """What is trained, and on which rows. Without it, nothing is."""
    checkpoints: dict[Name, list[str]] = Field(default_factory=dict)
    """Weights trained elsewhere from `model`, evaluated and compared like a method of `train`. Each name lists one
    folder (or hub id, or GGUF file) per seed, with full weights or a LoRA adapter; models.NAME refers to a served model
    under `models`."""
    evaluate: EvaluateSpec | None = None
    """The benchmarks that the base and every checkpoint are scored on. Without it, nothing is scored."""
    report: ReportSpec = Field(default_factory=ReportSpec)
    """The report's sections and its baseline."""
    limits: LimitsSpec = Field(default_factory=LimitsSpec)
    """When failed rows stop a run."""
    matrix: dict[str, list[Any]] = Field(default_factory=dict)
    """Maps spec keys (model, source, graph.close.min_cosine, methods.raft.temperature, ...) to lists of values. Every
    combination is refined, trained and evaluated on the same store, and shared work is done once."""
    store: str = "runs/{name}/refinery.duckdb"
    """The database, relative to the current folder; checkpoints are stored next to it. Answers already in the stores of
    other specs under the same `runs` are copied into this one instead of being requested again."""
    output: str = ""
    """A bucket (s3://bucket/run, gs://bucket/run) or a folder. The rows of each final step are written there as
    STEP.parquet. On a cluster the workers' answers pass through it, so the machines need no shared folder. Credentials
    come from each machine's environment; AWS_ENDPOINT_URL selects an S3 service other than Amazon's."""

    _file: Path | None = PrivateAttr(None)
    """The file that it was read from."""
    _decisions_file: Path | None = PrivateAttr(None)
    _overrides: Sequence[str] = PrivateAttr(())
    """The overrides applied to it, as `key.path=value`."""
    _auto: dict[str, dict[str, Any]] = PrivateAttr(default_factory=dict)
    _amendments: dict[str, dict[str, Any]] = PrivateAttr(default_factory=dict)
    """Keys that the spec changes in the sources and steps of the recipe's anchors, by their names."""
    _load_with_rows: Callable[[], Spec] | None = PrivateAttr(None)
    """Set while keys are still `auto`: their rows have to be downloaded, or a stored run has no record of them."""
    _misfits: list[Any] = PrivateAttr(default_factory=list)
    """The Problems that stop its graph from running. It loads all the same, since its other parts can be used."""
    _home: Path | None = PrivateAttr(None)
    """In a preview, whose store is temporary: the real store's folder, which holds the checkpoints."""
    _points: list[Point] = PrivateAttr(default_factory=list)
    _point: Point | None = PrivateAttr(None)

    @model_validator(mode="after")
    def _fill(self) -> Spec:
        """Fill in the defaults that depend on other parts."""
        self.models = {"self": self.models.get("self", ModelSpec()), **self.models}
        for name, rewriter in self.rewriters.items():
            rewriter.data = rewriter.data or SOURCE
            self.models.setdefault(name, ModelSpec.model_validate({"from": name}))
        for name, model in self.models.items():
            base = model.model in ("", self.model) or (name == "self" and model.backend == "openai")
            if base and "chat_template_kwargs" not in {*model.model_fields_set, *model.extra_body}:
                model.chat_template_kwargs = self.chat_template_kwargs
            if model.device == "auto":
                model.device = self.device
            if "fast_paths" not in model.model_fields_set:
                model.fast_paths = self.fast_paths
            if not model.model:
                model.model = self.model
                model.revision = model.revision or self.revision
                model.trust_remote_code = model.trust_remote_code or self.trust_remote_code
        for source in self.all_sources.values():
            if source.split.seed is None:
                source.split.seed = self.seed
        for name in find_raw_steps(self.graph, self.all_sources):
            self.graph[name].params = with_raw_defaults(self.graph[name])
        if self.train:
            self.train.data = self.train.data or (list(self.graph)[-1] if self.graph else SOURCE)
            for method in self.train.methods.values():
                method.data = method.data or self.train.data
        self.report.baseline = self.report.baseline or next(iter(self.compared), None)
        self.store = self.store.replace("{name}", self.name)
        self.output = self.output.replace("{name}", self.name)
        return self

    def command(self, verb: str, *options: str) -> str:
        """Return the shell-quoted command line that runs `verb` on this spec, overrides included."""
        overrides = (part for each in self._overrides for part in ("--set", each))
        plugins = (part for file in list_files() for part in ("--plugin", str(file)))
        return shlex.join(["refinery", verb, str(self._file or "SPEC"), *options, *overrides, *plugins])

    @property
    def auto_values(self) -> dict[str, dict[str, Any]]:
        """What `auto` became, by section and key: {"graph.right": {"kind": "number"}}."""
        return self._auto

    @property
    def decisions_file(self) -> Path | None:
        """Where a person's decisions on its rows are kept; None unless the spec was read from a file."""
        return self._decisions_file

    @property
    def model_ref(self) -> ModelRef:
        return ModelRef(self.model, self.revision, self.trust_remote_code, self.chat_template_kwargs, self.fast_paths)

    @property
    def store_path(self) -> Path:
        return Path(self.store)

    @property
    def point_folder(self) -> Path:
        """The folder of this spec's report and chosen model: the store's, or below it for a point of a matrix."""
        return self.store_path.parent / (f"points/{self.point.folder}" if self.point.keys else "")

    @property
    def weights_folder(self) -> Path:
        """The folder that holds all trained weights."""
        return (self._home or self.store_path.parent) / "checkpoints"

    @property
    def compared(self) -> list[str]:
        """Names of what is compared with the base: methods, then weights trained elsewhere."""
        return [*(self.train.methods if self.train else ()), *self.checkpoints]

    @property
    def repairs(self) -> dict[str, str]:
        """Map each method of `train.select.among` that starts from the baseline's weights to the baseline's name."""
        tuned = self.report.baseline or ""
        methods = {name: self.train.methods[name] for name in self.train.select.among} if self.train else {}
        weights = self.checkpoints.get(tuned, ())
        return {name: tuned for name, method in methods.items() if getattr(method.params, "init", None) in weights}

    @property
    def all_sources(self) -> dict[str, SourceSpec]:
        """All sources by their names in `from:` and `data:`, the main one first."""
        return {**({SOURCE: self.source} if self.source else {}), **self.sources}

    def served_teacher(self, name: str) -> ModelSpec | None:
        """Return the entry under `models` that `teacher: {model: NAME}` names, or None unless it is a server."""
        entry = self.models.get(name)
        return None if entry is None or entry.backend == "transformers" else entry

    @property
    def points(self) -> list[Point]:
        """The matrix's points in order; only this spec if there is no matrix."""
        return self._points or [self.point]

    @property
    def point(self) -> Point:
        """The matrix point that this spec is; its keys are empty if it is not one."""
        return self._point or Point({}, self)

    def public(self) -> dict[str, Any]:
        """The whole spec as plain data in the shape of its YAML, defaults filled in, without secrets."""
        data = self.model_dump(mode="json", by_alias=True)
        for key in ("sources", "matrix", "rewriters"):
            if not data[key]:
                del data[key]
        for part in (data["graph"], data.get("rewriters", {}), (data["train"] or {}).get("methods", {})):
            for entry in part.values():
                entry.update(entry.pop("params"))
        return mask_values(data)


def needs(spec: Spec, step: StepSpec) -> list[str]:
    """Return the step's dependencies: the steps it reads, and those that its rewriters are trained on."""
    asked = (spec.models[name].from_ for _, name in marked(step.params, "model") if name in spec.models)
    return [*step.upstream, *(spec.rewriters[name].data for name in asked if name in spec.rewriters)]


def list_steps_behind(spec: Spec, name: str) -> list[StepSpec]:
    """Return a step, its first input, that one's first input, and so on. A source has none."""
    steps: dict[str, StepSpec] = {}
    while name in spec.graph and name not in steps:
        steps[name] = spec.graph[name]
        name = steps[name].upstream[0]
    return list(steps.values())


def unread_steps(spec: Spec) -> list[str]:
    """The steps that no other step reads."""
    read = {up for step in spec.graph.values() for up in step.upstream}
    return [name for name in spec.graph if name not in read]


def list_needed(spec: Spec, method: str) -> tuple[list[str], list[str]]:
    """Return the steps and the rewriters that must run before a method of `train`."""
    assert spec.train is not None
    own = spec.train.methods[method]
    names = list(dict.fromkeys([own.data, *(name for _, name in marked(own.params, "step"))]))
    for name in names:
        names += [each for each in needs(spec, spec.graph[name]) if each not in names] if name in spec.graph else []
    steps = [name for name in names if name in spec.graph]
    asked = {spec.models[model].from_ for step in steps for _, model in marked(spec.graph[step].params, "model")}
    return steps, [name for name in spec.rewriters if name in asked]


def step_notes(spec: Spec, name: str) -> list[str]:
    """Return the op's notes on the step, plus its `unchecked` warnings if no later step checks the answers."""
    step = spec.graph[name]
    operation = catalog.operation(step.op)
    found, warnings = list(operation.notes(step.params)), operation.unchecked(step.params)
    if warnings and not any(_checks(spec, later) for later in _later(spec, name)):
        found += warnings
    if step.op in FILTERS and name in find_raw_steps(spec.graph, spec.all_sources):
        found += note_raw_step(step)
    return found


def describe_unchecked(spec: Spec, name: str, use: str) -> str | None:
    """Return why the rows of a step must not be used, with the cure; None if they may. `use`: "trained on"."""
    waiting = [] if spec.allow_unchecked else [name]
    for each in waiting:
        step = spec.graph.get(each)
        if step is None or _checks(spec, each):
            continue
        if getattr(step.params, "needs_check", False):
            problem = f"the rewrites of {each} would be {use} unchecked, and some may have changed a fact"
            return f"{problem}; put a step with `op: faithfulness_filter` after it, or set `allow_unchecked: true`"
        passed_on = step.upstream[:1] if catalog.operation(step.op).PASSES_FIRST else step.upstream
        waiting += [upstream for upstream in passed_on if upstream not in waiting]
    return None


def list_unchecked_uses(spec: Spec) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the place and the message for each part of the spec that delivers rewrites which nothing has checked.
    An export names its step, and so is the user's choice."""
    uses: list[tuple[tuple[str, ...], str, str]] = []
    if spec.output:
        uses += [(("output",), name, "exported") for name in unread_steps(spec)]
    if spec.train:
        learnt = [stage.data for stage in spec.train.stages] or [each.data for each in spec.train.methods.values()]
        uses += [(("train",), name, "trained on") for name in dict.fromkeys(learnt)]
    for place, name, use in uses:
        if message := describe_unchecked(spec, name, use):
            yield place, message


def train_notes(spec: Spec) -> list[str]:
    """Return notes on what a served teacher must support."""
    found = []
    for name, method in spec.train.methods.items() if spec.train else ():
        server = spec.served_teacher(getattr(getattr(method.params, "teacher", None), "model", ""))
        if server and (needed := method.params.words_needed(server)):  # type: ignore[attr-defined]
            found.append(f"{name}: {needed}")
    return found


def _later(spec: Spec, name: str) -> list[str]:
    """The steps that read it, directly or not."""
    found = [name]
    for each in order(spec):
        if not set(found).isdisjoint(spec.graph[each].upstream):
            found.append(each)
    return found[1:]


def _checks(spec: Spec, name: str) -> bool:
    step = spec.graph[name]
    return bool(catalog.operation(step.op).checks(step.params))


def asking(spec: Spec, kind: str) -> dict[str, list[str]]:
    """Map each model or encoder (`kind`) that steps name to those steps: "step close (semantic_filter)"."""
    found: dict[str, list[str]] = {}
    for step, node in spec.graph.items():
        for name in dict.fromkeys(name for _, name in marked(node.params, kind)):
            found.setdefault(name, []).append(f"step {step} ({node.op})")
    return found


def asked(spec: Spec) -> list[str]:
    """Return the `model` value of each entry that steps use."""
    return list(dict.fromkeys(spec.models[name].model for name in asking(spec, "model")))


def list_trackers(spec: Spec, name: str) -> list[str]:
    """Return the trackers that get the results of a method, or of weights from elsewhere."""
    method = spec.train.methods.get(name) if spec.train else None
    own = getattr(method.params, "report_to", ()) if method else ()
    return list(dict.fromkeys([*own, *spec.report.report_to]))


def trainings(spec: Spec) -> int:
    """Return the maximum number of training runs: each method with each seed, plus the grid's points on one seed."""
    if spec.train is None:
        return 0
    points = prod(map(len, spec.train.tune.values())) if spec.train.tune else 0
    return len(spec.train.methods) * (len(spec.train.seeds) + points)


def order(spec: Spec) -> list[str]:
    """Return the steps in dependency order, otherwise as written. Raises ValueError if there is a cycle."""
    waiting = {name: needs(spec, step) for name, step in spec.graph.items()}
    done: list[str] = []
    while waiting:
        ready = next((name for name, needed in waiting.items() if waiting.keys().isdisjoint(needed)), None)
        if ready is None:
            raise ValueError(f"the steps form a cycle: {', '.join(waiting)}")
        done.append(ready)
        del waiting[ready]
    return done


def fingerprints(spec: Spec, identity: Callable[[ModelSpec], str], sources: str | Mapping[str, str]) -> dict[str, str]:
    """Map each step's name to the digest of everything that determines its rows. `sources` gives the sources'
    fingerprints (a string is the main source's).

    That is the op and its VERSION, its parameters (see `fingerprinted`), the identity of each model it names (not the
    name), the seed, and the fingerprints it reads from. A step's own name is not part of it.
    """
    known: dict[str, str] = {}
    found = {SOURCE: sources} if isinstance(sources, str) else dict(sources)
    for name in order(spec):
        step = spec.graph[name]
        params = fingerprinted(step.params)
        for path, model in marked(step.params, "model"):
            if model not in known:
                known[model] = model_identity(spec, model, identity, found)
            _put(params, path, known[model])
        for path, encoder in marked(step.params, "encoder"):
            if Path(encoder).is_dir():  # a name always means the same weights; a folder's contents may change
                _put(params, path, identity(ModelSpec(model=encoder)))
        found[name] = digest(
            {
                "op": step.op,
                "version": catalog.version(step.op, step.params),
                **describe_code(catalog.operation(step.op).module),
                "params": params,
                "seed": spec.seed,
                "upstream": [found[upstream] for upstream in step.upstream],
            }
        )
    return found


def rewriter_identity(spec: Spec, name: str, identity: Callable[[ModelSpec], str], steps: Mapping[str, str]) -> str:
    """Digest of everything that determines a rewriter's weights, known before training: method, parameters, seed,
    initial weights, and the step it trains on, whose fingerprint is in `steps`."""
    rewriter = spec.rewriters[name]
    method = catalog.method(rewriter.method)
    params: Any = rewriter.params
    shaping = {
        "method": rewriter.method,
        "version": method.VERSION,
        **describe_code(method.module),
        "params": params.shaping(),
        "seed": spec.seed,
        "base": identity(ModelSpec(model=spec.model, revision=spec.revision)),
        "data": steps[rewriter.data],
    }
    if spec.chat_template_kwargs:
        shaping["chat_template_kwargs"] = spec.chat_template_kwargs
    return f"rewriter:{digest(shaping)}"


def model_identity(spec: Spec, name: str, identity: Callable[[ModelSpec], str], steps: Mapping[str, str]) -> str:
    """Return a model's identity: `identity` of its entry, plus the identity of the weights for a rewriter."""
    model = spec.models[name]
    if model.from_ is None:
        return identity(model)
    entry = identity(model.model_copy(update={"from_": None}))
    return f"{rewriter_identity(spec, model.from_, identity, steps)}+{digest(entry, 8)}"


def _put(data: Any, path: Sequence[str | int], value: str) -> None:
    for part in path[:-1]:
        data = data[part]
    data[path[-1]] = value
