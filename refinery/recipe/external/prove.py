"""Test whether the costliest rows caused the loss: retrain without them, and without as many random rows."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from evals.compare.items import BASE
from evals.compare.results import MEANS, Line
from refinery.errors import UserError
from refinery.files.outputs import write_output
from refinery.models import weights
from refinery.params import EARLIER, marked
from refinery.pipeline.attribute import Attribution
from refinery.pipeline.compare import Asked, Place, compared
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run
from refinery.recipe.outline import Entry, outline_data
from refinery.recipe.spec_file import format_command, write_spec
from refinery.records import SOURCE
from refinery.spec.load import checked, load_spec
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse
from refinery.store.costs import proof_file
from refinery.store.store import Store
from reports import numbers

ALL, WITHOUT, OTHERS = "all_rows", "without_costliest", "without_others"
WITHOUT_THEM = "cheap"
"""The step with all rows but the costliest."""
ABOUT = "Tests whether the most harmful rows caused the loss. After an edit, `--prove` gives the verdict again."


@dataclass(frozen=True)
class Proof:
    """Differences of the general mean, over all seeds."""

    file: Path
    """The spec of the experiment."""
    rows: int
    """How many were left out."""
    lost: Line
    """On all rows, against the base."""
    left: Line
    """Without the costliest rows, against the base."""
    spared: Line
    """Without the costliest rows, against without as many random rows."""
    settings: Sequence[str] = ()
    """Overrides applied to the spec file."""

    @property
    def found(self) -> bool | None:
        """Whether the costliest rows caused the loss; None if the result is inconclusive."""
        if not self.lost.difference.high < 0:
            return None
        low, high = self.spared.difference.low, self.spared.difference.high
        return True if low > 0 else False if high < 0 else None

    def __str__(self) -> str:
        lost, left, spared = (numbers.points_interval(each.difference) for each in (self.lost, self.left, self.spared))
        them, seeds = numbers.counted(self.rows, "row"), numbers.counted(self.spared.runs, "seed")
        if not self.lost.difference.high < 0:
            over = f", with {' '.join(self.settings)}" if self.settings else ""
            return (
                f"cannot be told: on all rows this training changes general skill by {lost} points over {seeds}, "
                f"which may be no loss at all; its settings are in {self.file}{over}"
            )
        why = f"without them {spared} points of general skill over {seeds}, against without as many others"
        if self.found is None:
            least = numbers.detectable(self.spared.detectable)
            return f"cannot be told of these {them}: {why}; {least} would be found, less with more seeds in {self.file}"
        verdict = f"these {them} did it" if self.found else f"it was not these {them}"
        rest = "a loss is still there" if self.left.difference.high < 0 else "no sure loss is left"
        together = "; they were tested together, so some may be harmless" if self.found else ""
        return f"{verdict}: {why}; {rest}: {left} against the base{together}"


def prove(
    spec: Spec, found: Attribution, costs: Path, progress: Progress | None = None, settings: Sequence[str] = ()
) -> Proof:
    """Run the experiment, reusing finished checkpoints. `costs`: the file that `found` was written to. `settings`:
    overrides of the training settings."""
    planned = plan(spec, found, costs, settings)
    store = run(planned, ["refine", "train", "evaluate"], progress)
    place = Place(planned.name, store, planned)
    pairs = [
        (place.arm(first), place.arm(second)) for first, second in ((BASE, ALL), (BASE, WITHOUT), (OTHERS, WITHOUT))
    ]
    lost, left, spared = [each.find(MEANS["general"]) for each in compared(Asked(pairs, place.kinds()))]
    gone = sum(outcome.action == "dropped" for outcome in store.outcomes(store.called(WITHOUT_THEM)))
    proof = Proof(planned.store_path.parent / "spec.yaml", gone, lost, left, spared, settings)
    write_output(proof_file(spec.store_path, found.checkpoint), f"{proof} ({proof.file}).")
    return proof


def check_known(spec: Spec, method: str, folder: Path, settings: Sequence[str]) -> None:
    """Fail early: raise UserError if the weights are external and their training settings are missing or invalid."""
    name = method or next(iter(spec.compared), "")
    if name not in spec.checkpoints:
        return
    if not settings and not any(folder.glob(f"without-{name}-*/spec.yaml")):
        raise UserError(
            f"how was {name} trained? --set train.defaults.learning_rate=1e-4 says it, and so on where it was not so: "
            "epochs=3, batch_size=16, max_length=1024"
        )
    checked(parse("source: {lab: clinic}\ntrain: {methods: {x: {method: sft}}}", "", settings), Path("x.yaml"))


def plan(spec: Spec, found: Attribution, costs: Path, settings: Sequence[str] = ()) -> Spec:
    """Return the experiment's spec, kept in its own folder beside the costs file."""
    path = costs.parent / f"without-{found.method}-{found.seed}" / "spec.yaml"
    if path.exists():
        here = {"store": path.with_name("refinery.duckdb"), "source.path": costs}
        written = load_spec(path, files=False).store_path
        moved = written.parent.name == path.parent.name and written.resolve() != here["store"].resolve()
        return load_spec(path, [*(f"{key}={json.dumps(str(file))}" for key, file in here.items() if moved), *settings])
    text = yaml.safe_dump(_written(spec, found, costs, path.parent), sort_keys=False)
    planned = checked(parse(text, str(path), settings), path)
    outline = outline_data(parse(text, str(path), settings, environment=False).data)  # no key is written out
    outline["graph"] = Entry(outline["graph"], ABOUT)
    write_spec(path, format_command("attribute", prove=True), outline, None)
    return planned


def _written(spec: Spec, found: Attribution, costs: Path, folder: Path) -> dict[str, Any]:
    assert spec.evaluate is not None
    method, params, sources = _training(spec, found)
    evaluate: dict[str, Any] = spec.evaluate.model_dump(mode="json", exclude_unset=True) | {"movement": 0}
    evaluate["domain"] = [name for name in spec.evaluate.domain if not name.startswith("heldout")]  # source-specific
    for name in filter(spec.evaluate.asks_step, spec.evaluate.own):  # the graph is another one too
        evaluate.get("own", {}).pop(name, None)  # one that `auto` added is not among the keys that were set
        for kind in ("domain", "general", "other"):
            evaluate[kind] = [each for each in evaluate.get(kind, ()) if each != name]
    asked = {
        name: entry
        for name, entry in spec.public()["models"].items()
        if name in (spec.evaluate.judge, spec.evaluate.backend)
    }
    about = {key: getattr(spec, key) for key in ("revision", "trust_remote_code", "chat_template_kwargs")}
    return {
        "name": f"without-{found.method}-{found.seed}",
        "model": spec.model,
        **{key: value for key, value in about.items() if value},
        **{key: value for key, value in spec.public().items() if key in ("device", "fast_paths")},
        **({"models": asked} if asked else {}),
        "source": {"path": str(costs), "split": {"train": 1.0, "validation": 0, "test": 0}},
        **({"sources": sources} if sources else {}),
        "graph": {
            WITHOUT_THEM: {"op": "drop_costly", "from": SOURCE, "by": "cost", "share": 0.1},
            "fewer": {"op": "sample", "from": SOURCE, "share": 0.9},
        },
        "train": {
            "seeds": [0, 1, 2],
            "gate": "off",
            "defaults": params,
            "methods": {
                name: {"method": method, "data": data}
                for name, data in ((ALL, SOURCE), (WITHOUT, WITHOUT_THEM), (OTHERS, "fewer"))
            },
        },
        "evaluate": evaluate,
        "report": {"baseline": OTHERS},
        "store": str(folder / "refinery.duckdb"),
    }


def _training(spec: Spec, found: Attribution) -> tuple[str, dict[str, Any], dict[str, Any]]:
    """Return the original run's (method, parameters, extra sources); plain SFT for external weights."""
    row = Store(spec.store_path, read_only=True).checkpoint(found.checkpoint)
    assert row is not None
    if found.method in spec.checkpoints:
        place = weights.folder(row["path"])
        adapter = weights.settings_in(place / "adapter_config.json") if place else {}
        return "sft", {"lora": {"rank": adapter["r"], "alpha": adapter["lora_alpha"]}} if "r" in adapter else {}, {}
    if spec.train is None or (own := spec.train.methods.get(found.method)) is None:
        raise UserError(f"{found.method} is not under train.methods: its training cannot be repeated")
    named = {name for _, name in marked(own.params, "step")} - {EARLIER}
    if missing := sorted(named - spec.sources.keys()):
        raise UserError(
            f"{found.method} also learns from {missing[0]}, which is no source: its training cannot be repeated"
        )
    chosen = {key: row["params"][key] for key in spec.train.tune if key in row["params"]}
    sources = {name: spec.sources[name].model_dump(mode="json", exclude_unset=True) for name in named}
    return own.method, own.params.model_dump(mode="json", exclude_unset=True) | chosen, sources
