"""Compare runs, by path or name, and methods of a run, by name."""

from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from evals.compare.comparable import grouped
from evals.compare.items import BASE, Arm, arm, seed_of
from evals.compare.lines import adjust
from evals.compare.outcomes import ModelVerdict
from evals.compare.pairs import compare as compare_arms
from refinery.errors import UserError, did_you_mean
from refinery.graph.stored_run import stored_spec
from refinery.pipeline.comparison_table import CURE, Compared
from refinery.pipeline.stored_spec import opened, resolve_run
from refinery.spec.sections import ReportSpec
from refinery.spec.spec import Spec
from refinery.store.runs import RUNS, only_store
from refinery.store.store import Row, Store

ROLES = ("base", "final", "stage", "imported")


@dataclass
class Place:
    """A store that the user named, with its spec if it was named through one."""

    name: str
    store: Store
    spec: Spec | None
    rows: list[Row] = field(default_factory=list)
    """Finished checkpoints, oldest first."""

    def __post_init__(self) -> None:
        self.rows = [r for r in self.store.checkpoints() if r["status"] == "complete" and r["role"] in ROLES]
        cells = [cell for cell in self.store.cells() if cell["keys"] and cell["checkpoint"]]
        if cells:  # matrix: one entry per method and point, named method[key=value]
            by_print = {row["fingerprint"]: row for row in self.rows}
            there = [cell for cell in cells if cell["checkpoint"] in by_print]
            made = [{**by_print[c["checkpoint"]], "name": _called(c), "seed": c["seed"]} for c in there]
            self.rows = [row for row in self.rows if row["role"] != "final"] + made

    @property
    def names(self) -> list[str]:
        """The names that can be compared: the base first, then methods in the spec's order, then the rest."""
        there = list(dict.fromkeys(row["name"] for row in self.rows if row["role"] != "base"))
        listed = self.spec.compared if self.spec else []
        ordered = [name for name in listed if name in there] + [name for name in there if name not in listed]
        return [BASE] * any(row["role"] == "base" for row in self.rows) + ordered

    @property
    def methods(self) -> list[str]:
        """The names of final or imported checkpoints, without intermediate stages."""
        last = {row["name"] for row in self.rows if row["role"] in ("final", "imported")}
        return [name for name in self.names if name in last]

    def arm(self, name: str, called: str = "") -> Arm:
        """Find an arm by method or model name, "base", or fingerprint prefix. Raises UserError if none or ambiguous."""
        rows = [row for row in self.rows if (row["role"] == "base" if name == BASE else row["name"] == name)]
        if name == BASE:
            rows = rows[-1:] or [row for row in self.rows if row["name"] == BASE]  # an import may stand for it
        elif not rows and len(name) >= 6:
            rows = [row for row in self.rows if row["fingerprint"].startswith(name)]
        if not rows:
            known = ", ".join(self.names) or "nothing that is finished"
            raise UserError(f"{self.name}: no {name}{did_you_mean(name, self.names)}; there are: {known}")
        by_seed: dict[Hashable, Row] = {}
        for row in rows:
            seed = seed_of(row)
            if seed in by_seed:
                some = ", ".join(sorted(each["fingerprint"][:12] for each in rows if seed_of(each) == seed))
                raise UserError(f"{self.name}: {name} is several checkpoints ({some}): name one by its fingerprint")
            by_seed[seed] = row
        tuned = self._repairs.get(name)
        repaired = self.arm(tuned) if tuned in self.names and tuned not in self._repairs else None
        return replace(arm(self.store, called or name, by_seed.values()), repairs=repaired)

    def kinds(self) -> dict[str, str]:
        """Map each benchmark to domain or general, according to the spec or else the store's last run."""
        asked = self._last_spec and self._last_spec.evaluate
        return {name: kind for kind in ("domain", "general") for name in getattr(asked, kind, ())}

    @property
    def margin(self) -> float:
        return (self._last_spec.report if self._last_spec else ReportSpec()).margin

    @cached_property
    def _last_spec(self) -> Spec | None:
        return self.spec or _read_last_spec(self.store)

    @cached_property
    def _repairs(self) -> Mapping[str, str]:
        from reports.gather.models import read_repairs

        return read_repairs(self.store, self._last_spec) if self._last_spec else {}


def _read_last_spec(store: Store) -> Spec | None:
    return next((stored_spec(run) for run in store.runs()[:1]), None)


def _called(cell: Row) -> str:
    points = ",".join(f"{str(key).rpartition('.')[2]}={value}" for key, value in cell["keys"].items())
    return f"{cell['method']}[{points}]"


def place(word: str, overrides: Sequence[str] = ()) -> Place | None:
    """Open a spec, a store, a folder with one store, or the name of a run in runs/; None if it is none of these."""
    path = Path(word)
    if path.is_dir() or not path.exists():
        folder = path if path.is_dir() else RUNS / word
        found = only_store(folder, word) if folder.is_dir() else None
        if found is None:
            return None
        path = found
    store, spec = opened(path, () if path.suffix == ".duckdb" else overrides)
    return Place(word, store, spec)


@dataclass
class Asked:
    """The (first, second) pairs to compare, and the kind of each benchmark."""

    pairs: list[tuple[Arm, Arm]]
    kinds: dict[str, str]
    margin: float = 0.05

    @property
    def imported(self) -> set[str]:
        """The names of the second arms that were evaluated elsewhere."""
        rows = {arm.name: [run.store.checkpoint(run.checkpoint) for run in arm.runs] for _, arm in self.pairs}
        return {name for name, found in rows.items() if any(row and row["role"] == "imported" for row in found)}


def compared(wanted: Asked, accept: Collection[str] = ()) -> list[Compared]:
    """Compare every pair and adjust the p-values as one family. `accept`: settings that may differ. Raises UserError if
    nothing can be compared."""
    found = [
        compare_arms(first, second, wanted.kinds, accept=accept, margin=wanted.margin) for first, second in wanted.pairs
    ]
    if not any(each.lines for each in found):
        reasons = grouped((name, why) for each in found for name, why in each.refused.items())
        cure = f"; {CURE}" if any("not comparable" in why for why in reasons) else ""
        raise UserError("nothing can be compared: " + ("; ".join(reasons) or "no benchmark is scored on both") + cure)
    return [Compared(**vars(each)) for each in adjust(found)]


def compare(
    store: Store | Spec | Path | str, first: str, second: str = "", *, accept: Collection[str] = ()
) -> Compared:
    """Compare two of a store's methods item by item, or one with the base. `accept`: settings that may differ. Raises
    UserError if a method is not found or nothing can be compared."""
    store = resolve_run(store)[0]
    place = Place(store.path.name, store, None)
    arms = (place.arm(first), place.arm(second)) if second else (place.arm(BASE), place.arm(first))
    (found,) = compared(Asked([arms], place.kinds(), place.margin), accept)
    return found


def verdict(store: Store | Spec | Path | str, method: str = "") -> ModelVerdict:
    """Return what a method of the store's last run learnt and forgot, by default the one whose weights were chosen, or
    the only one. Raises UserError if it has no scores."""
    from reports.gather import models

    store = resolve_run(store)[0]
    spec = _read_last_spec(store)
    verdicts = models.read_verdicts(store, spec) if spec else {}
    if spec is None or not verdicts:
        raise UserError(f"{store.path}: no model has been compared with a base; run the stage evaluate")
    names, choice = list(verdicts), models.read_choice(store, spec)
    method = method or (choice.method if choice else names[0] if len(names) == 1 else "")
    if method not in verdicts:
        raise UserError(f"{store.path}: name one of the methods {', '.join(names)}")
    return verdicts[method]


FORMS = "`compare RUN`, `compare RUN METHOD ...`, `compare RUN_A RUN_B` or `compare RUN_A:METHOD RUN_B:METHOD`"


def asked(words: Sequence[str], overrides: Sequence[str] = ()) -> Asked:
    """Resolve the arguments to pairs. One run: its base against every method, or against the one named; two or more
    names: the first against the others. Two runs: each method against the other run's method of that name. Raises
    UserError if a name is not found."""
    known: dict[str, Place] = {}

    def find(word: str) -> Place | None:
        if word not in known and (found := place(word, overrides)) is not None:
            known[word] = found
        return known.get(word)

    first = find(words[0])
    if first is not None and len(words) == 2 and (second := find(words[1])) is not None and words[1] not in first.names:
        return _two_runs(first, second)
    names = list(words[1:]) if first is not None else list(words)
    if first is not None and not names:
        names = [name for name in first.methods if name != BASE]
    arms = [_arm(name, first, find) for name in names]
    if first is not None and (len(words) == 1 or len(arms) == 1):
        arms = [first.arm(BASE), *arms]
    if len(arms) < 2:
        raise UserError(f"{words[0]}: nothing to compare it with: {FORMS}")
    kinds: dict[str, str] = {}
    for each in known.values():
        kinds = {**each.kinds(), **kinds}
    return Asked([(arms[0], other) for other in arms[1:]], kinds, next(iter(known.values())).margin)


def _arm(word: str, within: Place | None, find: Any) -> Arm:
    outer, colon, name = word.rpartition(":")
    is_name = within is not None and word in within.names
    if colon and not is_name and (other := find(outer)) is not None:
        return other.arm(name, word)
    if within is None:
        hint = did_you_mean(Path(word).name, [each.name for each in RUNS.glob("*")])
        raise UserError(f"{word}: no spec, store or run of that name{hint}: {FORMS}")
    return within.arm(word)


def _two_runs(first: Place, second: Place) -> Asked:
    shared = [name for name in first.names if name in second.names]
    if not shared:
        has = [f"{each.name} has {', '.join(each.names) or 'nothing'}" for each in (first, second)]
        raise UserError(f"the two runs share no method name ({'; '.join(has)}): compare RUN_A:METHOD RUN_B:METHOD")
    pairs = [(first.arm(n, f"{first.name}:{n}"), second.arm(n, f"{second.name}:{n}")) for n in shared]
    return Asked(pairs, {**second.kinds(), **first.kinds()}, first.margin)
