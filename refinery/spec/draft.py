"""A spec during validation, kept in a form in which one mistake does not hide the others."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel, ValidationError

from refinery.records import SOURCE
from refinery.spec.messages import EMPTY, explain
from refinery.spec.removed_keys import REMOVED_KEYS
from refinery.spec.spec import Spec
from refinery.spec.words import hint
from refinery.spec.yaml import Document, KeyPath


@dataclass
class Draft:
    """A spec under construction: what was written, and a Spec in which every mistake found so far is repaired."""

    document: Document
    data: dict[str, Any]
    """What was written, with the defaults for whole sections that were left out."""
    files: bool = True
    """Whether the data and benchmark files that the spec names must exist."""
    spec: Spec = field(init=False)
    broken: set[KeyPath] = field(default_factory=set)
    """Paths with a reported mistake; follow-up errors there are suppressed."""
    is_resolved: bool = False
    """Whether every key that was `auto` has its value, so that checks may rely on it."""
    removed: list[KeyPath] = field(default_factory=list)
    """Where the spec has one of REMOVED_KEYS or REMOVED_SECTIONS."""

    def add(self, path: KeyPath, message: str, *, key: bool = False) -> None:
        """Report a mistake, unless the value was already reported as unreadable YAML."""
        if not any(path[: len(unread)] == unread for unread in self.document.unread):
            self.document.add(path, message, key=key)
        self.broken.add(path)

    def add_unknown_key(self, path: KeyPath, message: str) -> None:
        if path[-1] in REMOVED_KEYS:
            self.removed.append(path)
        else:
            self.add(path, message, key=True)

    def report_removed_keys(self) -> None:
        """One message names them all."""
        if self.removed:
            keys = ", ".join(".".join(map(str, path)) for path in dict.fromkeys(self.removed))
            message = f"remove {keys}: no longer part of a spec (CHANGELOG.md)"
            self.document.add(self.removed[0], message, key=True)

    def check_name(self, path: KeyPath, what: str, name: str, known: Collection[str], *, key: bool = False) -> None:
        """Report a name that is none of the `known` ones."""
        if name not in known:
            self.add(path, f'there is no {what} "{name}"{hint(name, known)}', key=key)

    def validated[Model: BaseModel](
        self,
        model: type[Model],
        data: dict[str, Any],
        place: Callable[[KeyPath], KeyPath],
        repair: Callable[[dict[str, Any], KeyPath], None],
    ) -> Model | None:
        """Validate `data` as `model`; report each mistake at the path given by `place`, then repair it. Return None if
        the repairs are not enough."""
        for _ in range(8):
            earlier = set(self.broken)
            try:
                return model.model_validate(data)
            except ValidationError as error:
                found = explain(error.errors(), data, model, lambda path: self.document.typed(place(path)))
                for path, message, at_key in found:
                    if message.startswith("unknown key"):
                        self.add_unknown_key(place(path), message)
                    elif not self.follows(place(path), message, earlier):
                        self.add(place(path), message, key=at_key)
                    repair(data, path)
        return None

    def follows(self, path: KeyPath, message: str, earlier: set[KeyPath]) -> bool:
        """Whether this is a follow-up error: something inside `path` was removed earlier, or `path` is reported as
        empty because its contents are invalid."""
        inside = self.broken if message == EMPTY else earlier
        return any(len(broken) > len(path) and broken[: len(path)] == path for broken in inside)

    def names(self, *path: str) -> list[str]:
        """The keys that are written under `path`, including wrong ones."""
        found: Any = self.data
        for part in path:
            found = found.get(part) if isinstance(found, dict) else None
        return list(found) if isinstance(found, dict) else []

    @property
    def rows(self) -> list[str]:
        """Names of all sources and steps, with those of the recipe's anchors."""
        written = [SOURCE, *self.names("sources"), *self.names("graph")]
        return list(dict.fromkeys([*written, *self.spec.sources, *self.spec.graph]))

    def is_broken(self, *path: str | int) -> bool:
        return any(path[:depth] in self.broken for depth in range(1, len(path) + 1))
