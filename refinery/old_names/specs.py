"""Old signatures for checking and comparing specs."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from refinery.ops.select import Params
from refinery.params import marked
from refinery.plan.changes import Change, rows_of
from refinery.plan.longest_prompts import Longest, probe
from refinery.records import differences
from refinery.spec.schema import yaml_words
from refinery.spec.spec import Spec
from refinery.spec.words import SHOWN
from refinery.spec.yaml import Document, Unreadable, _overridden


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
    """The encoders that a step names by folder: what is in one shapes the step, and the store knows only its name."""
    return [encoder for _, encoder in marked(params, "encoder") if Path(encoder).is_dir()]


def choice(known: Sequence[str]) -> str:
    """What there is, for a word that is close to none of it."""
    if not known:
        return " (there are none)"
    more = f" and {len(known) - SHOWN} more" if len(known) > SHOWN else ""
    return f" (there are: {', '.join(known[:SHOWN])}{more})"


def default_words(info: FieldInfo) -> str:
    """As one writes it in YAML; empty for none, "required" where it must be given."""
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
