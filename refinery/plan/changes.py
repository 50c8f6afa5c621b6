"""Compare two specs, or a spec and its store, and work out what must run again. Calls no model."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from difflib import unified_diff
from pathlib import Path
from typing import Any, Literal

from pydantic import BaseModel

from refinery.checks import LAST_CHANGES
from refinery.data.sources import VERSION as SOURCE_VERSION
from refinery.graph.steps import Step, lost, pair_params, recorded, resolve, tally
from refinery.params import marked
from refinery.records import SOURCE, differences
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.store.runs import has_old_fingerprints
from refinery.store.store import Row, Store

SHORT = 24
"""A changed value is truncated to this many characters for display."""
OLD_RULE = "made by release 0.4.0 or earlier, whose fingerprints followed another rule"


@dataclass(frozen=True, slots=True)
class Change:
    """One key that differs; `old` or `new` is None if the key is absent there."""

    key: str
    """graph.rewritten.temperature"""
    kind: Literal["added", "removed", "changed"]
    old: Any
    new: Any

    @property
    def lines(self) -> list[str]:
        """A unified diff without headers if both values are strings and one is multi-line; otherwise empty."""
        if not (isinstance(self.old, str) and isinstance(self.new, str)) or "\n" not in self.old + self.new:
            return []
        found = unified_diff(self.old.splitlines(), self.new.splitlines(), lineterm="", n=1)
        return [line for line in found if not line.startswith(("---", "+++", "@@"))]


@dataclass(frozen=True, slots=True)
class Effect:
    """What happens to a step or a training method when the new spec runs on the store of the old one."""

    name: str
    what: Literal["stands", "runs", "is gone"]
    how: Literal["", "directly", "indirectly"] = ""
    """Why it runs. directly: its own op, parameters, models, `from` or seed changed; indirectly: what they refer to."""
    why: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Difference:
    changes: list[Change]
    steps: list[Effect]
    methods: list[Effect]


def list_changes(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[Change]:
    return [
        Change(key, "added" if then is None else "removed" if now is None else "changed", then, now)
        for key, then, now in differences(old, new)
    ]


def difference(
    old: Spec, new: Spec, before: Mapping[str, Row], sources: Mapping[str, str], outdated: Collection[str] = ()
) -> Difference:
    """Compare two specs. `before`: the old spec's steps and sources by name, from the store or `rows_of`. `sources`:
    the fingerprints of the new spec's sources. `outdated`: the result of `list_outdated`. An added or removed step,
    model or method is a single change."""
    changes = list_changes(old.public(), new.public())
    steps = resolve(new, sources)
    after = {**sources, **{step.name: step.fingerprint for step in steps}}
    called: dict[str, list[str]] = {}
    for name, row in before.items():
        called.setdefault(row["fingerprint"], []).append(name)
    effects = []
    for name, step in {**dict.fromkeys(sources), **{step.name: step for step in steps}}.items():
        if former := called.get(after[name]):
            why = [] if name in former else [f"as {former[0]}, under another name"]
            effects.append(Effect(name, "stands", why=why))
        elif name not in before or step is None:
            effects.append(Effect(name, "runs", "directly", why_source(new, name, before.get(name))))
        else:
            seed, is_old = old.seed != new.seed, name in outdated
            direct, below = _differing(step, before[name], lambda known: called.get(known, []), seed, is_old)
            effects.append(Effect(name, "runs", "directly" if direct else "indirectly", direct + below))
    effects += [Effect(name, "is gone") for name in old.graph if name not in new.graph]
    return Difference(changes, effects, list(_methods(old, new, called, after, outdated)))


def list_outdated(store: Store, steps: Mapping[str, Row]) -> set[str]:
    """Return the names of these steps, and train.NAME for the methods, that have fingerprints of the old rule."""
    made = dict(steps) | {f"train.{row['name']}": row for row in store.checkpoints() if row["role"] == "final"}
    return {name for name, row in made.items() if has_old_fingerprints(store, row["run_id"])}


def rows_of(spec: Spec, sources: Mapping[str, str]) -> dict[str, Row]:
    """Return the steps and sources of a spec that never ran, by name, in the form of store rows."""
    found: dict[str, Row] = {}
    for name, fingerprint in sources.items():
        made = {"op": SOURCE, "version": SOURCE_VERSION, "params": spec.all_sources[name].model_dump(mode="json")}
        found[name] = {**made, "fingerprint": fingerprint, "models": {}, "upstream": []}
    for step in resolve(spec, sources):
        made = {"op": step.op, "version": catalog.version(step.op, step.params), "params": recorded(step)}
        found[step.name] = {**made, "fingerprint": step.fingerprint, "models": step.models, "upstream": step.reads}
    return found


def _methods(
    old: Spec, new: Spec, called: Mapping[str, list[str]], after: Mapping[str, str], outdated: Collection[str]
) -> Iterator[Effect]:
    """Yield whether each method is retrained because its rows or settings differ. The run still skips retraining if a
    step reproduces the same rows."""
    before = old.train.methods if old.train else {}
    for name, method in new.train.methods.items() if new.train else ():
        if name not in before or old.train is None or new.train is None:
            yield Effect(name, "runs", "directly", ["new"])
            continue
        then, now = ({**m.model_dump(mode="json"), **m.params.model_dump(mode="json")} for m in (before[name], method))
        if then["data"] in called.get(after[method.data], ()):  # the same rows, whatever they are called
            now["data"] = then["data"]
        why = changed_keys({**then, "params": None}, {**now, "params": None})
        why += [key for key in ("model", "revision", "chat_template_kwargs") if getattr(old, key) != getattr(new, key)]
        why += ["tune"] if (old.train.tune, old.train.select) != (new.train.tune, new.train.select) else []
        why += ["stages"] if old.train.stages != new.train.stages else []
        if more := [seed for seed in new.train.seeds if seed not in old.train.seeds]:
            why.append(f"seeds {', '.join(map(str, more))}")
        if f"train.{name}" in outdated:
            why.append(OLD_RULE)
        reads = [stage.data for stage in new.train.stages] or [method.data]
        changed = ", ".join(dict.fromkeys(each for each in reads if after[each] not in called))
        if why:
            yield Effect(name, "runs", "directly", why)
        elif changed:
            yield Effect(name, "runs", "indirectly", [f"upstream {changed} changed"])
        else:
            yield Effect(name, "stands")
    yield from (Effect(name, "is gone") for name in before if not new.train or name not in new.train.methods)


# -- why a step runs ---------------------------------------------------------------------------------------------------


def why_source(spec: Spec, name: str, last: Row | None) -> list[str]:
    """Return why a source is read again. `last`: the stored source of that name."""
    if last is None:
        return ["new"]
    if changed := changed_keys(*pair_params(last["params"], spec.all_sources[name])):
        return changed
    if last["version"] < SOURCE_VERSION:
        return ["its rows changed, or this release reads them differently"]
    return ["its rows changed"]


def why_step(step: Step, same: Row | None, last: Row | None, store: Store, running: Sequence[str]) -> list[str]:
    """Why a step runs. `same`: its row in the store, if it was ever run; `last`: the last step of that name; `running`:
    steps that it reads and that run before it. A step that was never run is "new", whatever name its rows had
    before."""
    if same is None:
        if last is None:
            return ["new"]
        is_old = has_old_fingerprints(store, last["run_id"])
        direct, below = _differing(step, last, lambda known: _names(store, known), None, is_old)
        return direct + below
    known = tally(store, step.fingerprint)
    if known.transient:
        return [f"{known.transient} rows to retry"]
    if same["status"] != "complete":
        return [f"interrupted: {known.rows} rows are done" if known.rows else "interrupted"]
    if files := lost(step):
        return files
    return [f"upstream {', '.join(running)} runs"] if running else [f"other rows of {', '.join(step.upstream)}"]


def _differing(
    step: Step, last: Row, called: Callable[[str], list[str]], seed: bool | None, is_old: bool
) -> tuple[list[str], list[str]]:
    """Compare a step with the last step of its name; return (changes in the step itself, changes in the steps and
    rewriters it uses). `called`: a fingerprint's former names. `seed`: whether the seed differs; None if unknown.
    `is_old`: whether `last` has a fingerprint of the old rule."""
    direct = ["seed"] if seed else []
    if last["op"] != step.op:
        direct.append(f"op: {last['op']} -> {step.op}")
    else:
        direct += _version(step.op, step.params, last["version"])
        direct += changed_keys(*pair_params(last["params"], step.params))
    below: list[str] = []
    for name, identity in step.models.items():
        if last["models"].get(name, identity) != identity:
            (below if identity.startswith("rewriter:") else direct).append(f"model {name} changed")
    then = [called(fingerprint) for fingerprint in last["upstream"]]
    if list(last["upstream"]) != step.reads:
        if len(then) != len(step.upstream) or any(n not in t for n, t in zip(step.upstream, then, strict=True)):
            before = ", ".join(next(iter(names), "a step that is gone") for names in then)
            direct.append(f"from: {before} -> {', '.join(step.upstream)}")
        known = {name for names in then for name in names}
        reads = zip(step.upstream, step.reads, strict=True)
        if both := [name for name, print_ in reads if name in known and print_ not in last["upstream"]]:
            below.append(f"upstream {', '.join(both)} changed")
    if is_old and not direct:
        direct = [OLD_RULE]
    if not direct and not below:
        folders = [f"encoder {each}" for _, each in marked(step.params, "encoder") if Path(each).is_dir()]
        direct = [" or ".join([*(["seed"] if seed is None else []), *folders]) + " changed"]
    return direct, below


def _version(op: str, params: BaseModel, then: int) -> list[str]:
    """Describe the op's version change, if any, with the matching entries of its CHANGES."""
    operation = catalog.operation(op)
    now, own = catalog.version(op, params), operation.VERSION
    of_check = [what for check, what in LAST_CHANGES.items() if check == catalog.find_check(op, params)]
    since = own - (now - then) + len(of_check)
    why = "; ".join([*(what for version, what in operation.CHANGES.items() if since < version <= own), *of_check])
    return [f"{op} version {then} -> {now}" + (f" ({why})" if why else "")] if then != now else []


def _names(store: Store, fingerprint: str) -> list[str]:
    """Return all names that a stored step has had, the original one first."""
    made = store.query("SELECT name FROM steps WHERE fingerprint = ?", [fingerprint])
    later = store.query("SELECT name FROM names WHERE step = ? ORDER BY name", [fingerprint])
    return list(dict.fromkeys(row["name"] for row in [*made, *later]))


def changed_keys(old: Row, new: Row) -> list[str]:
    """ "key: old -> new" for each difference; "key changed" if both look the same once shortened."""
    cut = [(key, _short(before), _short(after)) for key, before, after in differences(old, new)]
    return [f"{key} changed" if before == after else f"{key}: {before} -> {after}" for key, before, after in cut]


def _short(value: Any) -> str:
    text = "none" if value is None else " ".join(str(value).split())
    return text if len(text) <= SHORT else text[: SHORT - 3] + "..."
