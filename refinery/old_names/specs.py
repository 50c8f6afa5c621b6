"""Old signatures for checking and comparing specs."""

import asyncio
import copy
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, get_args

import yaml
from pydantic import BaseModel, TypeAdapter
from pydantic.fields import FieldInfo

from refinery.cli import eval as evaluating
from refinery.graph.steps import Step
from refinery.old_names import Alike
from refinery.ops.select import Params
from refinery.params import OpParams, marked
from refinery.plan import changes as changed
from refinery.plan import doctor_models, dry_run
from refinery.plan.changes import Change, rows_of
from refinery.plan.longest_prompts import Longest, Probed, probe
from refinery.records import differences
from refinery.spec import catalog, check_rows, schema
from refinery.spec.draft import Draft
from refinery.spec.load import _remove
from refinery.spec.problems import Place as PlaceInLines
from refinery.spec.problems import Problem
from refinery.spec.schema import yaml_words
from refinery.spec.spec import Spec
from refinery.spec.words import SHOWN, hint
from refinery.spec.yaml import Document, KeyPath, Unreadable, _overridden
from refinery.store.store import Row, Store


def changes(old: Spec, new: Spec) -> list[Change]:
    found = differences(old.public(), new.public())
    return [Change(key, "added" if a is None else "removed" if b is None else "changed", a, b) for key, a, b in found]


def prints(spec: Spec, sources: Mapping[str, str]) -> dict[str, str]:
    return {name: row["fingerprint"] for name, row in rows_of(spec, sources).items()}


def longest_prompts(spec: Spec) -> tuple[int, dict[str, Longest], str]:
    found = probe(spec)
    return found.rows, found.longest, found.wrong


def override(document: Document, assignments: Sequence[str]) -> None:
    root, problems = document.root, document.problems
    for text in assignments:
        try:
            root = root and _overridden(root, text)
        except Unreadable as error:
            problems.append(error.problem)
    vars(document).update(vars(Document(document.file, root, environment=document.environment)))
    document.problems = problems + [each for each in document.problems if each not in problems]


def encoder_folders(params: BaseModel) -> list[str]:
    """Return the step's encoders that are folders: their contents affect the step, but only their name is stored."""
    return [encoder for _, encoder in marked(params, "encoder") if Path(encoder).is_dir()]


def choice(known: Sequence[str]) -> str:
    """List the valid names, for an error about a name with no close match."""
    if not known:
        return " (there are none)"
    more = f" and {len(known) - SHOWN} more" if len(known) > SHOWN else ""
    return f" (there are: {', '.join(known[:SHOWN])}{more})"


def default_words(info: FieldInfo) -> str:
    """Return the field's default as YAML: "" if it is empty, "required" if the field must be given."""
    if info.is_required():
        return "required"
    value = info.get_default(call_default_factory=True, validated_data={})
    if value is None or (isinstance(value, BaseModel) and value == type(value)()):
        return ""
    return yaml_words(value)


def notes(params: Params) -> list[str]:
    if params.by in ("likelihood", "judge"):
        return [f"by: {params.by} asks once for each candidate; the plan counts one candidate a row"]
    return []


def difference(
    old: Spec,
    new: Spec,
    old_prints: Mapping[str, str],
    new_sources: Mapping[str, str],
    stored: Mapping[str, Row] | None = None,
) -> changed.Difference:
    rows = rows_of(old, {name: old_prints.get(name, "") for name in old.all_sources}) | dict(stored or {})
    before = {name: {**rows[name], "fingerprint": fingerprint} for name, fingerprint in old_prints.items()}
    return changed.difference(old, new, before, new_sources)


def why_source(name: str, spec: Spec, store: Store) -> list[str]:
    return changed.why_source(spec, name, store.last_step(name))


def why_step(step: Step, store: Store, running: Sequence[str]) -> list[str]:
    return changed.why_step(step, store.step(step.fingerprint), store.last_step(step.name), store, running)


class DryRun(dry_run.DryRun):
    def run(self, step: Step) -> dry_run.Guess:  # type: ignore[override]
        return asyncio.run(super().run(step))


def model_findings(spec: Spec, path: Path, prompts: Mapping[str, Longest]) -> Iterator[doctor_models.Finding]:
    return doctor_models.model_findings(spec, path, Probed(longest=dict(prompts)))


class Place(PlaceInLines, metaclass=Alike):
    def __new__(cls, file: str, line: int, column: int, text: str) -> Any:
        """Return a PlaceInLines, so that it compares equal to the locations in a spec's problems."""
        return PlaceInLines(file, line, column, [""] * (line - 1) + [text])


def unknown(what: str, name: str, known: Iterable[str]) -> str:
    return f'there is no {what} "{name}"{hint(name, known)}'


def check_template(draft: Draft, path: KeyPath, template: str, known: Iterable[str] | None) -> None:
    check_rows.check_template(draft, path, template, known)


def validated_params(
    draft: Draft, model: type[BaseModel], values: dict[str, Any], path: KeyPath, places: Mapping[str, KeyPath]
) -> BaseModel:
    def place(inner: KeyPath) -> KeyPath:
        return (*places.get(str(inner[0]) if inner else "", path), *inner)

    return draft.validated(model, copy.deepcopy(values), place, _remove) or OpParams()


def checked(spec: Mapping[str, Any], to: Path, overrides: Sequence[str]) -> Spec:
    return evaluating.spec_of(evaluating.format_spec(spec), to, overrides)


def overridden(spec: Mapping[str, Any], overrides: Sequence[str]) -> dict[str, Any]:
    return yaml.safe_load(evaluating.overridden(evaluating.format_spec(spec), overrides))


def write(spec: Mapping[str, Any], path: Path, force: bool) -> None:
    evaluating.write(evaluating.format_spec(spec), path, force)


def columns_of(draft: Draft, steps: Iterable[str], columns: check_rows.Columns) -> list[str] | None:
    """`columns` need only hold those of the sources."""
    parts, waiting = [], list(dict.fromkeys(steps))
    for name in waiting:
        step = draft.spec.graph.get(name)
        if step is None:
            parts.append(columns.get(name))
            continue
        if draft.is_broken("graph", name, "op") or not isinstance(step.params, catalog.operation(step.op).Params):
            return None
        parts.append(catalog.operation(step.op).columns(step.params))
        waiting += [upstream for upstream in step.upstream if upstream not in waiting]
    return check_rows._together(parts)


def type_words(annotation: Any, metadata: Iterable[Any], link: Callable[[type[BaseModel]], str]) -> str:
    def models_in(kind: Any) -> Iterator[type[BaseModel]]:
        if isinstance(kind, type) and issubclass(kind, BaseModel):
            yield kind
        for inner in get_args(kind):
            yield from models_in(inner)

    models = {model.__name__: model for model in models_in(annotation)}
    annotated: Any = Annotated
    described = TypeAdapter(tuple[annotated[annotation, None, *metadata]]).json_schema()["prefixItems"][0]
    return schema.type_words(described, lambda name: link(models[name]))


class PlacedDocument(Document, metaclass=Alike):
    """A Document made of positions and texts instead of YAML's nodes."""

    def __init__(
        self,
        file: str,
        data: Any = None,
        values: Mapping[KeyPath, PlaceInLines] | None = None,
        keys: dict[KeyPath, PlaceInLines] | None = None,
        written: Mapping[KeyPath, str] | None = None,
        problems: list[Problem] | None = None,
        unread: set[KeyPath] | None = None,
    ):
        super().__init__(file)
        self.data, self.values, self.keys, self.written = data, values or {}, keys or {}, written or {}
        self.problems, self.unread = [] if problems is None else problems, unread or set()
        self.nodes = {path: yaml.Node("", None, place, place) for path, place in self.values.items()}  # type: ignore[arg-type]

    def typed(self, path: KeyPath) -> str | None:
        return self.written.get(path)


def measurable() -> str:
    """What --domain and --general take: suites, a line each, then single benchmarks."""
    suites = catalog.suites()
    wide = max(map(len, suites))
    lines = [f"  {name:{wide}}  {', '.join(parts)}" for name, parts in suites.items()]
    names = [name for name in catalog.benchmarks() if not name.startswith("heldout")]  # these need a source
    single = textwrap.fill(", ".join(names), 78, initial_indent="  ", subsequent_indent="  ")
    return "\n".join(["suites:", *lines, "benchmarks, besides any task of lm-eval:", single])
