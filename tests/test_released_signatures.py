"""Every call that the first release took still binds: by position, by name, and without what had a default."""

import inspect
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from refinery.old_names import MEMBERS, Command

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
TABLE = Path(__file__).with_name("released_signatures.txt").read_text("utf-8")
WITH_TORCH = re.compile(
    r"trainers|evals\.(subjects|fitting|inprocess|movement|served)|refinery\.models\.(decoding|loading|transformers)"
    r"|refinery\.cli\.(train|cells|scoring|elsewhere)|refinery\.lab\.(accept|grow|tokenizer|train_base)"
)
CHANGED = {
    "evals.subjects.Subject.scores_text": "an attribute of the protocol, which its class does not have",
    "refinery.diagnostics._pairs.Pairs": "made by read_pairs, of a Spool",
    "reports.data.ReportData": "takes them as *args, whose order test_old_names.py checks",
}
"""Known exceptions, whose names must stay: their objects are still handed out."""


def released() -> Iterator[tuple[str, str, str | None]]:
    """(module, name or Class.name, parameters); no parameters for a property or an inherited constructor."""
    for module, *entries in (line.split() for line in TABLE.splitlines() if not line.startswith("#")):
        for entry in entries:
            name, called, parameters = entry.removesuffix(")").partition("(")
            if not name.startswith("."):
                owner, name = name, ""
            yield module, owner + name, parameters if called else None


def signature_of(owner: Any, name: str) -> inspect.Signature:
    found = getattr(owner, name)
    if inspect.isclass(owner) and inspect.isfunction(inspect.getattr_static(owner, name)):
        found = found.__get__(object())  # without self
    if isinstance(found, Command):
        module, _, member = MEMBERS[found.__name__].rpartition(".")
        found = getattr(import_module(module), member)
    return inspect.signature(found)


def bind(parameters: str, today: inspect.Signature) -> None:
    ordered, _, named = (re.findall(r"\w+", part) for part in parameters.partition("*"))
    today.bind(**dict.fromkeys(ordered + named))
    today.bind(**dict.fromkeys(re.findall(r"\w+\b(?!=)", parameters)))
    given = today.bind(*ordered, **dict.fromkeys(named)).arguments
    if moved := [name for name in ordered if given.get(name) != name]:
        raise TypeError(f"{moved} moved")


@pytest.mark.parametrize(
    "today", [lambda b, a=0: 0, lambda a, b: 0, lambda a, c=0: 0, lambda a, c=0, b=0: 0, lambda a: 0]
)
def test_a_changed_signature_is_noticed(today: Any) -> None:
    with pytest.raises(TypeError):
        bind("a,b=", inspect.signature(today))


@pytest.mark.parametrize("with_torch", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_released_calls_bind(with_torch: bool) -> None:
    wrong = []
    for module, name, parameters in released():
        if bool(WITH_TORCH.match(module)) != with_torch:
            continue
        outer, _, inner = name.rpartition(".")
        whole, why = f"{module}.{name}", ""
        try:
            owner = getattr(import_module(module), outer) if outer else import_module(module)
            getattr(owner, inner)
            if parameters is not None:
                bind(parameters, signature_of(owner, inner))
        except (AttributeError, ImportError, TypeError, ValueError) as error:
            why = f"{error!r}"
        if bool(why) != (whole in CHANGED):
            wrong.append(f"{whole}({parameters or ''}): {why or 'binds again: take it out of CHANGED'}")
    assert not wrong, "\n".join(wrong)
