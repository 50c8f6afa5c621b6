"""Fill in every key of a spec that is `auto`, and keep a record of what it became."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from refinery.errors import RowError, UserError
from refinery.lab import MODELS
from refinery.params import Keys, OpParams, varied
from refinery.spec.auto.survey import Survey
from refinery.spec.sections import MethodSpec
from refinery.spec.spec import Spec
from refinery.spec.yaml import KeyPath

AutoValues = Mapping[str, Mapping[str, Any]]
"""As `Spec.auto_values`."""


def resolve_auto(
    spec: Spec, recorded: AutoValues | None = None, *, is_final: bool = False
) -> list[tuple[KeyPath, str]]:
    """Change `spec` in place. Return a place and a message for each key that the rows do not decide.

    A key stays open while its rows cannot be read without a download, or at all. With `is_final` they are downloaded,
    and UserError is raised if they cannot be read.
    """
    resolver = _Resolver(spec, recorded or {}, is_final)
    for name, step in spec.graph.items():
        if isinstance(step.params, OpParams) and (rows := resolver.survey(name)):
            step.params = resolver.fill(("graph", name), step.params, partial(step.params.choose_auto, rows))
    methods: dict[KeyPath, MethodSpec] = {("rewriters", name): method for name, method in spec.rewriters.items()}
    methods |= {("train", "methods", name): each for name, each in spec.train.methods.items()} if spec.train else {}
    for path, method in methods.items():
        if isinstance(method.params, OpParams) and (rows := resolver.survey(method.data)):
            method.params = resolver.fill(path, method.params, partial(method.params.choose_auto, rows))
    return resolver.problems


@dataclass
class _Resolver:
    spec: Spec
    recorded: AutoValues
    is_final: bool
    problems: list[tuple[KeyPath, str]] = field(default_factory=list)
    surveys: dict[str, Survey] = field(default_factory=dict)

    def survey(self, name: str) -> Survey | None:
        """Of the source behind a step's first input. None if there is none, which is reported elsewhere."""
        seen = set()
        while name in self.spec.graph and name not in seen:
            seen.add(name)
            name = self.spec.graph[name].upstream[0]
        if name not in self.spec.all_sources:
            return None
        if name not in self.surveys:
            source = self.spec.all_sources[name]
            self.surveys[name] = Survey(source, self.spec.model in MODELS, self.spec.models, may_download=self.is_final)
        return self.surveys[name]

    def fill[Part: Keys](self, path: KeyPath, part: Part, choose: Callable[[], Mapping[str, Any]]) -> Part:
        """Return `part` with the chosen values of its open keys."""
        section, open_keys = ".".join(map(str, path)), part.list_open_keys()
        if not open_keys:
            return part
        try:
            chosen = self.recorded[section] if section in self.recorded else choose()
        except UserError:
            if self.is_final:
                raise
            return part
        except (ValueError, RowError) as error:
            self.problems.append((path, str(error)))
            return part
        values = {key: chosen[key] for key in open_keys if key in chosen}
        if not values:
            return part
        self.spec.auto_values.setdefault(section, {}).update(values)
        return varied(part, values)
