"""A spec while it is checked: a mistake does not hide the others."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError

from refinery.records import SOURCE
from refinery.spec.messages import EMPTY, explain
from refinery.spec.spec import Spec
from refinery.spec.words import hint
from refinery.spec.yaml import Document, KeyPath

Model = TypeVar("Model", bound=BaseModel)


@dataclass
class Draft:
    """A spec under construction: what was written, and a Spec in which every mistake found so far is repaired."""

    document: Document
    data: dict[str, Any]
    """What was written, with the defaults for whole sections that were left out."""
    files: bool = True
    """Whether the files of rows and of benchmarks that it names must be there."""
    spec: Spec = field(init=False)
    broken: set[KeyPath] = field(default_factory=set)
    """Where a mistake has been reported already, so that nothing more is said of what follows from it."""

    def add(self, path: KeyPath, message: str, *, key: bool = False) -> None:
        """Report a mistake, unless its value could not even be read as YAML, which has been said."""
        if not any(path[: len(unread)] == unread for unread in self.document.unread):
            self.document.add(path, message, key=key)
        self.broken.add(path)

    def check_name(self, path: KeyPath, what: str, name: str, known: Collection[str], *, key: bool = False) -> None:
        """Report a name that is none of the `known` ones."""
        if name not in known:
            self.add(path, f'there is no {what} "{name}"{hint(name, known)}', key=key)

    def validated(
        self,
        model: type[Model],
        data: dict[str, Any],
        place: Callable[[KeyPath], KeyPath],
        repair: Callable[[dict[str, Any], KeyPath], None],
    ) -> Model | None:
        """`data` as the model, each mistake in it reported where `place` says and repaired. None where that is not
        enough."""
        for _ in range(8):
            earlier = set(self.broken)
            try:
                return model.model_validate(data)
            except ValidationError as error:
                found = explain(error.errors(), data, model, lambda path: self.document.typed(place(path)))
                for path, message, at_key in found:
                    if not self.follows(place(path), message, earlier):
                        self.add(place(path), message, key=at_key)
                    repair(data, path)
        return None

    def follows(self, path: KeyPath, message: str, earlier: set[KeyPath]) -> bool:
        """Was something inside `path` taken out earlier? What is said of the whole then follows from that; so it does
        where the whole is called empty because what it holds is mistaken."""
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
        """Names of all sources and steps."""
        return [SOURCE, *self.names("sources"), *self.names("graph")]

    def is_broken(self, *path: str | int) -> bool:
        return any(path[:depth] in self.broken for depth in range(1, len(path) + 1))
