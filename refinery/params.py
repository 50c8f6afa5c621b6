"""Markers for the parameters of operations and methods, which tell the spec checker what a string refers to.

A field `judge: ModelName = "self"` is checked against the names under `models:`, a field `prompt: Template` against
the columns that exist, both before anything runs. They work inside lists and optionals too: `list[ModelName]`,
`Template | None`.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Annotated, Any, Literal, get_args

from pydantic import BaseModel, ConfigDict, Field, model_validator


@dataclass(frozen=True, slots=True)
class Marker:
    """What a string parameter refers to."""

    kind: Literal["model", "template", "encoder", "step", "replay", "check"]

    def __get_pydantic_json_schema__(self, core: Any, handler: Callable[[Any], dict[str, Any]]) -> dict[str, Any]:
        """Add a title, so that an editor shows what kind of string this is."""
        schema = handler(core)
        return {**schema, "title": TITLES[self.kind]} if self.kind in TITLES and "type" in schema else schema


TITLES = {"model": "model's name", "template": "template", "encoder": "encoder's name", "step": "step's name"}
"""Readable name of each marker kind."""


ModelName = Annotated[str, Marker("model")]
"""A name under the spec's `models:`."""

Template = Annotated[str, Marker("template")]
"""A sandboxed Jinja template over an example's fields and the op's VARIABLES (refinery/templates/)."""

EncoderName = Annotated[str, Marker("encoder")]
"""A sentence encoder: the name all-MiniLM-L6-v2, a local folder, or a hub id such as org/name."""
StepName = Annotated[str, Marker("step")]
"""For a training method: a step or source whose train rows are also used (`replay: general`). The fingerprint covers
those rows, not the name."""
ReplayName = Annotated[StepName, Marker("replay")]
"""A StepName that may also be EARLIER."""
EARLIER = "earlier"
"""The train rows of all stages before the current one (`train.stages`); none in the first stage."""

Name = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]*$", max_length=80)]
"""A name that is safe in a path and a table: letters, digits, "_", "-" and "."."""

RunName = Annotated[str, Field(pattern=r"^[^\x00-/:-@\[-`{-\xa0][^\x00-,/:-@\[-^`{-\xa0]*$", max_length=80)]
"""A Name that may have the letters of any script, as the file that it is named after."""

ENV_KEY = r"\$\{[A-Z_][A-Z0-9_]*(?::-(?:EMPTY)?)?\}"
"""Regular expression for an API key in a spec: an environment variable whose default is not a real key."""


AUTO = "auto"


def auto(without_rows: Any, **constraints: Any) -> Any:
    """Declare a key whose default is `auto`: loading a spec gives it the value that `choose_auto` returns.

    So code never meets the word. `without_rows` stands in until then, and where the key has no say.
    """
    return Field(without_rows, json_schema_extra=_show_auto, **constraints)


def _show_auto(schema: dict[str, Any]) -> None:
    described: dict[str, Any] = {key: schema.pop(key) for key in ("title", "description") if key in schema}
    schema.pop("default", None)
    choices = schema.pop("anyOf", None) or [dict(schema)]
    schema.clear()
    schema.update(described, anyOf=[*choices, {"const": AUTO}], default=AUTO)


@cache
def list_auto_fields(params: type[BaseModel]) -> list[str]:
    return [name for name, field in params.model_fields.items() if field.json_schema_extra is _show_auto]


class Keys(BaseModel):
    """Base of all that a spec sets: unknown keys are refused, defaults are checked like given values."""

    model_config = ConfigDict(extra="forbid", validate_default=True, allow_inf_nan=False, protected_namespaces=())

    @model_validator(mode="before")
    @classmethod
    def _unset_auto(cls, data: Any) -> Any:
        """Writing `auto` is the same as leaving the key out."""
        if not isinstance(data, dict):
            return data
        return {key: value for key, value in data.items() if key not in list_auto_fields(cls) or value != AUTO}

    def list_open_keys(self) -> list[str]:
        """Return the keys that are still `auto`."""
        return [name for name in list_auto_fields(type(self)) if name not in self.model_fields_set]


class Section(Keys):
    """Base of every part of a spec."""

    model_config = ConfigDict(populate_by_name=True)


class OpParams(Keys):
    """Base of every op's and method's `Params`."""

    def name_surveyed(self, reads: Sequence[str]) -> str:
        """Return the step or source whose rows `choose_auto` gets. `reads`: the names under `from`."""
        return reads[0]

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        """Return a value for each key that is declared with `auto`; those that the spec sets are then ignored.

        `rows` is the `Survey` of the source that the rows come from (refinery/spec/auto/survey.py). Raise ValueError,
        with the cure, if the rows do not tell.
        """
        return {}

    def refuse_unused(self, unused: bool, where: str, *names: str) -> None:
        """For validators: raise ValueError if `unused` is true and any of `names` is not at its default, as in "judges
        has no effect without by: judge"."""
        written = [name for name in names if not is_default(self, name)]
        if unused and written:
            raise ValueError(f"{' and '.join(written)} {'has' if len(written) == 1 else 'have'} no effect {where}")


def varied(params: BaseModel, values: Mapping[str, Any]) -> Any:
    """Return `params` with `values` applied as if the user had written them; a preset fills what is still unset."""
    return type(params).model_validate({**params.model_dump(exclude_unset=True), **values})


def marked(params: BaseModel, kind: str) -> Iterator[tuple[tuple[str | int, ...], str]]:
    """Every string in `params` that is marked as `kind`, with its path: (("judges", 0, "model"), "judge")."""
    for name, own in _fields(type(params), kind).items():
        yield from _strings(getattr(params, name), (name,), kind, own)


def list_marked_fields(params: type[BaseModel], kind: str) -> list[str]:
    return [name for name, is_marked in _fields(params, kind).items() if is_marked]


@cache
def _fields(params: type[BaseModel], kind: str) -> dict[str, bool]:
    """Every field, and whether its own strings are marked as `kind`."""
    marker = Marker(kind)  # type: ignore[arg-type]
    return {
        name: marker in info.metadata or _mentions(info.annotation, marker)
        for name, info in params.model_fields.items()
    }


def fingerprinted(params: BaseModel) -> dict[str, Any]:
    """Return the settings as every fingerprint digests them: each value, given or default, unless the key is off.

    So a changed default changes the fingerprint, and a new key whose default is off does not.
    """
    return _without_off_keys(params, params.model_dump(mode="json"))


def list_off_keys(params: BaseModel) -> set[str]:
    """A key is off if it is null. One that cannot be null is off if it is false, 0 or empty."""
    off = set()
    for name, field in type(params).model_fields.items():
        value = getattr(params, name)
        can_be_null = type(None) in get_args(field.annotation)
        if value is None or not (value or can_be_null):
            off.add(name)
    return off


def _without_off_keys(value: Any, dumped: Any) -> Any:
    if isinstance(value, BaseModel):
        off = list_off_keys(value)
        return {key: _without_off_keys(getattr(value, key), each) for key, each in dumped.items() if key not in off}
    if isinstance(value, list | tuple):
        return [_without_off_keys(item, each) for item, each in zip(value, dumped, strict=True)]
    return dumped


def is_default(params: BaseModel, name: str) -> bool:
    return bool(getattr(params, name) == type(params).model_fields[name].get_default(call_default_factory=True))


def _mentions(annotation: Any, marker: Marker) -> bool:
    found = getattr(annotation, "__metadata__", ())
    return marker in found or any(_mentions(part, marker) for part in get_args(annotation))


def _strings(value: Any, path: tuple[str | int, ...], kind: str, own: bool) -> Iterator[tuple[Any, str]]:
    """Yield the strings in `value` if it is marked itself (`own`), and the marked strings of nested models."""
    if isinstance(value, str):
        if own:
            yield path, value
    elif isinstance(value, BaseModel):
        yield from (((*path, *inner), text) for inner, text in marked(value, kind))
    elif isinstance(value, dict | list | tuple):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _strings(item, (*path, key), kind, own)
