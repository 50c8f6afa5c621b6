"""How a choice gets into a spec: only keys that are `auto` take it, and what they took is recorded."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from pydantic import ValidationError

from refinery.data.settings import SourceSpec
from refinery.errors import RowError, UserError
from refinery.lab import MODELS
from refinery.params import Keys, varied
from refinery.spec.auto.survey import SAMPLE, Survey
from refinery.spec.sections import REWORDED, MethodSpec, StepSpec
from refinery.spec.spec import Spec, list_steps_behind
from refinery.spec.yaml import KeyPath

AutoValues = Mapping[str, Mapping[str, Any]]
"""As `Spec.auto_values`."""
Choice = Callable[[], Mapping[str, Any]]
"""It is called only if needed, since it may read all rows."""


@dataclass
class Resolver:
    spec: Spec
    recorded: AutoValues
    """Those of a stored run, which go before any choice."""
    is_final: bool
    """Rows are downloaded, and an error in reading them is raised. Else the keys that need them stay open."""
    problems: list[tuple[KeyPath, str]] = field(default_factory=list)
    lacks_rows: bool = False
    _surveys: dict[str, Survey] = field(default_factory=dict)

    @property
    def is_lab_model(self) -> bool:
        return self.spec.model in MODELS

    def survey(self, name: str) -> Survey | None:
        """Of a source, or of the one behind a step. None if there is none, which is reported elsewhere."""
        if steps := list_steps_behind(self.spec, name):
            name = steps[-1].upstream[0]
        if name not in self._surveys and (source := self.spec.all_sources.get(name)):
            if not (self.spec.train or self.spec.rewriters or self.spec.evaluate):  # their number does not matter
                source = source.model_copy(update={"limit": min(source.limit or SAMPLE, SAMPLE)})
            self._surveys[name] = self.survey_source(source)
        return self._surveys.get(name)

    def survey_source(self, source: SourceSpec) -> Survey:
        has_test_file = _has_test_file(self.spec)
        return Survey(
            source, self.is_lab_model, self.spec.models, has_test_file=has_test_file, may_download=self.is_final
        )

    def choose(self, path: KeyPath, choice: Choice) -> dict[str, Any]:
        """Return and record the values for the section at `path`; none if the choice cannot be made."""
        section = ".".join(map(str, path))
        try:
            values = dict(self.recorded[section] if section in self.recorded else choice())
        except UserError:
            if self.is_final:
                raise
            self.lacks_rows = True
            return {}
        except (ValueError, RowError) as error:
            self.problems.append((path, str(error)))
            return {}
        if values:
            self.spec.auto_values[section] = values
        return values

    def fill(self, path: KeyPath, section: Keys, choice: Choice) -> None:
        """Set the open keys of a section."""
        for key, value in self._choose_open(path, section, choice).items():
            setattr(section, key, value)

    def fill_params(self, path: KeyPath, entry: StepSpec | MethodSpec, choice: Choice) -> None:
        """Give a step or method the parameters that it would have with the chosen values written out."""
        if not isinstance(entry.params, Keys) or not (values := self._choose_open(path, entry.params, choice)):
            return
        try:
            entry.params = varied(entry.params, values)
        except ValidationError as error:
            self.problems.append((path, error.errors()[0]["msg"].removeprefix("Value error, ")))

    def _choose_open(self, path: KeyPath, section: Keys, choice: Choice) -> dict[str, Any]:
        open_keys = section.list_open_keys()

        def keep_open(values: Mapping[str, Any]) -> dict[str, Any]:
            return {key: values[key] for key in open_keys if key in values}

        return keep_open(self.choose(path, lambda: keep_open(choice()))) if open_keys else {}


def _has_test_file(spec: Spec) -> bool:
    if spec.evaluate is None or REWORDED in spec.evaluate.domain:
        return False
    own = spec.evaluate.own
    if any(step.op == "reword" for each in own.values() for step in list_steps_behind(spec, each.step)):
        return False
    return any(own[name].path for name in spec.evaluate.domain if name in own)
