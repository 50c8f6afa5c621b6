"""Find the training rows behind a model's losses and gains. Reads a finished run and its weights; trains nothing.

Results are kept in the store and shown wherever rows are shown (refinery/store/costs.py).
"""

import hashlib
import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, cast

import numpy as np
from scipy.special import stdtrit

from evals.compare.changes import find_changes, read_answers
from evals.compare.items import BASE, Arm, read
from evals.harness.models import Weights
from refinery.data.files import absent
from refinery.data.settings import SourceSpec, SplitSpec
from refinery.errors import UserError, did_you_mean
from refinery.files.outputs import replacing
from refinery.models.local.devices import (
    describe_device,
    find_machine,
    format_bytes,
    is_out_of_memory,
    release_memory,
    using_device,
)
from refinery.pipeline.compare import Place
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.records import SOURCE, Example, digest, handed_digest
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec
from refinery.store import costs
from refinery.store.store import Row, Store
from trainers import data
from trainers.params import TrainParams

MOST = 200
"""Maximum lost items, and maximum gained items, whose gradients are taken; chosen by the digest of their ids."""
NEAR = 3
"""Number of most similar lost items stored with a row."""
BYTES_PER_WEIGHT = 21
"""In float32: the weights, two directions, a gradient and the next one; and a byte for the sketch's signs."""
COLUMNS = ("cost", "error", "gain", "loss", "near")
"""The fields of Cost that are stored and reported for a row."""


@dataclass(frozen=True, slots=True)
class Cost:
    """A training row and the effect of a gradient step on it."""

    example: Example
    cost: float
    """How much it pushes towards the new answers of general items that were lost."""
    gain: float
    """The same for domain items that were gained."""
    loss: float
    """Nats per token under the model before training."""
    error: float | None = None
    """Half-width of the 95% interval of `cost` over the lost items; None if there is only one."""
    near: Sequence[Row] = ()
    """The NEAR most similar lost items: benchmark, item, and `likeness` (the cosine of the gradients). For a row with a
    negative cost, the items that it protects most."""


@dataclass(frozen=True)
class Attribution:
    method: str
    seed: Any
    lost: Counter[str]
    """Number of general items that were lost, by benchmark, as `refinery compare` counts them."""
    gained: Counter[str]
    rows: list[Cost]
    """The costliest first."""
    checkpoint: str = ""
    """Fingerprint of the trained weights."""
    learnt: bool = True
    """Whether the model was trained on these rows; otherwise they are candidates to mix in."""
    explained: int | None = None
    """Number of lost items whose gradients were taken: at most MOST, and only those whose answer differs."""

    @property
    def tenth(self) -> int:
        return max(1, len(self.rows) // 10)

    def share(self, rows: Sequence[Cost]) -> float:
        """Return these rows' share of the total positive cost."""
        return sum(max(0.0, row.cost) for row in rows) / (sum(max(0.0, row.cost) for row in self.rows) or 1.0)

    def write(self, path: Path) -> None:
        """Write JSON Lines that a spec can read as its source, with the columns row, cost, gain and loss."""
        with replacing(path) as new, new.open("w", encoding="utf-8") as file:
            for row in self.rows:
                said = [*row.example.prompt, {"role": "assistant", "content": row.example.response}]
                scores = {"row": row.example.id, "cost": row.cost, "gain": row.gain, "loss": row.loss}
                file.write(json.dumps({"messages": said, **scores}, ensure_ascii=False) + "\n")


def attribute(
    spec: Spec,
    method: str = "",
    seed: int | None = None,
    rows: str = "",
    progress: Progress | None = None,
    *,
    rehearse: str = "",
) -> Attribution:
    """Attribute one training run of a method, by default the first. `rows`: the step, source or file it was trained on,
    if the spec does not say. `rehearse`: one that it was not trained on, to estimate the effect of mixing its rows in;
    the lower their cost, the more they recover. Raises UserError if the weights, rows or changed items are missing."""
    store, told = Store(spec.store_path), progress or Progress(lambda line: None)
    place = Place(spec.name, store, spec)
    name = method or next((each for each in place.methods if each != BASE), "")
    if not name:
        raise UserError(f"{spec.name}: no training is finished and evaluated yet: `{spec.command('run')}` makes one")
    seeds = {row["fingerprint"]: row["seed"] for row in place.rows}
    runs = {seeds[run.checkpoint]: run.checkpoint for run in place.arm(name).runs}
    if seed is not None and seed not in runs:
        raise UserError(f"{name} was trained with seed {', '.join(map(str, runs))}, not {seed}")
    chosen = seed if seed is not None else next(iter(runs))
    checkpoints = place.arm(BASE).runs[0].checkpoint, runs[chosen]
    own = spec.train.methods.get(name) if spec.train else None
    spec, step = _found(spec, rehearse or rows or (own.data if own else SOURCE))
    if not step:
        raise UserError(f"which rows did {name} learn from? --rows FILE names them")
    length = cast(TrainParams, own.params).max_length if own else TrainParams.model_validate({}).max_length
    with told.during("attribute"), using_device(spec.device):
        context = RunContext(store, "", told)
        # external weights were trained on all rows of their file, regardless of this spec's split
        examples = context.examples(spec, step, "train" if own or rehearse else None)
        changed = changed_answers(place.arm(BASE), place.arm(name), runs[chosen], place.kinds())
        lost, gained = map(_sampled, changed)
        if not lost:
            why = "has a stored answer that differs from the base's" if changed[0] else "was lost"
            raise UserError(f"no item of a general benchmark {why}, so that no row can have cost any")
        inputs = digest([checkpoints, handed_digest(examples), length, lost, gained, bool(rehearse)])
        by_id = {each.id: each for each in examples}
        found = [Cost(by_id[row["example_id"]], **{c: row[c] for c in COLUMNS}) for row in costs.kept(store, inputs)]
        with _explaining_memory():
            found = found or _costs(spec, store, checkpoints, examples, length, (lost, gained), told)
        kept = [
            {"example_id": row.example.id, "place": number, "items": len(lost), "inputs": inputs}
            | {c: getattr(row, c) for c in COLUMNS}
            for number, row in enumerate(found, 1)
        ]
        costs.keep(store, checkpoints[1], context.steps(spec)[step], kept, learnt=not rehearse)
    counts = [Counter(str(item["benchmark"]) for item in items) for items in changed]
    return Attribution(name, chosen, counts[0], counts[1], found, checkpoints[1], not rehearse, explained=len(lost))


@contextmanager
def _explaining_memory() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if not is_out_of_memory(error):
            raise
        needs = f"exact gradients need {BYTES_PER_WEIGHT} bytes per weight of the model"
        cure = "take a larger GPU, or the CPU's memory with `--set device=cpu`"
        raise UserError(f"attribute: out of memory on {find_machine()}: {needs}; {cure}") from None


def _found(spec: Spec, rows: str) -> tuple[Spec, str]:
    """Return (spec, step or source in it); a file becomes a source. The name is empty if the spec has no rows and none
    are named."""
    known = [*spec.all_sources, *spec.graph]
    if rows in known or rows == SOURCE:
        return spec, rows if rows in known else ""
    if message := absent(Path(rows)):
        raise UserError(f"no step or source is called {rows}{did_you_mean(rows, known)}, and {message}")
    source = SourceSpec(path=rows, split=SplitSpec(train=1.0, seed=spec.seed))
    return spec.model_copy(update={"sources": {**spec.sources, rows: source}}), rows


def changed_answers(base: Arm, method: Arm, checkpoint: str, kinds: dict[str, str]) -> tuple[list[Row], list[Row]]:
    """Return the general items that one run of a method lost and the domain items that it gained, with both answers.
    Raises UserError if no general benchmark can be compared."""
    index = [run.checkpoint for run in method.runs].index(checkpoint)
    store, before, after = base.runs[0].store, (base.name, 0), (method.name, index)
    panels = read([base, method], kinds)
    compared = [panel for panel in panels.found if method.name in panel.values]
    if panels.notes and not any(panel.kind == "general" for panel in compared):
        raise UserError(f"no general benchmark can be compared: {'; '.join(panels.notes)}")
    changed: dict[str, list[Row]] = {"general": [], "domain": []}
    for panel in compared:
        changes, is_general = find_changes(panel, before, after), panel.kind == "general"
        items = [panel.items[each] for each in (changes.lost if is_general else changes.gained)]
        old = read_answers(store, base.runs[0].checkpoint, panel, before, items)
        prompts = [old[item]["prompt"] if item in old else "" for item in items]
        new = read_answers(store, checkpoint, panel, after, items, prompts)
        for item, prompt in zip(items, prompts, strict=True):
            texts = (old[item]["response"], new[item]["response"]) if item in old and item in new else ("", "")
            answers = {"before": texts[0], "after": texts[1]}
            row = {"benchmark": panel.benchmark, "item": item, "prompt": prompt, **answers, "lost": is_general}
            changed[panel.kind].append(row)
    return changed["general"], changed["domain"]


def _sampled(items: Sequence[Row]) -> list[Row]:
    """Return at most MOST of the items whose answers differ; the others have no direction to push in."""
    differing = (row for row in items if row["before"] != row["after"])
    return sorted(differing, key=lambda row: (hashlib.md5(row["item"].encode()).digest(), *row.values()))[:MOST]


def _costs(
    spec: Spec,
    store: Store,
    checkpoints: tuple[str, str],
    examples: Sequence[Example],
    length: int,
    changed: tuple[list[Row], list[Row]],
    progress: Progress,
) -> list[Cost]:
    """Return each row's cost: the mean of its pushes at the weights before and after training."""
    from trainers.attribution import pushes

    base, trained = (store.checkpoint(each) for each in checkpoints)
    assert base is not None and trained is not None
    found = []
    for where, row in (("before", base), ("after", trained)):
        release_memory()
        progress.doing = f"reading the weights {where} training"
        exact = EvaluateSpec(dtype="float32")
        model, tokenizer = Weights(
            replace(spec.model_ref, chat_template_kwargs={}).at(row["path"]), exact, base["path"]
        ).weights()
        if where == "before":
            needed = format_bytes(BYTES_PER_WEIGHT * model.num_parameters())
            progress.note(f"gradients on {describe_device(dtype='float32')}; they need about {needed}")
        prepared = data.prepare(examples, tokenizer, max_length=length)
        groups = [_tokens(items, tokenizer, prepared.ending.token_id) for items in changed]
        total = len(prepared.rows) + sum(map(len, groups))
        pairs = [(each.prompt, each.answer) for each in prepared.rows]
        found.append(pushes(model, pairs, groups, _ticks(partial(progress.update, f"gradients {where}"), total)))
        del model
    (lost, gained), by_id = (found[0].towards + found[1].towards) / 2, {each.id: each for each in examples}
    alone, likeness = (found[0].alone + found[1].alone) / 2, (found[0].likeness + found[1].likeness) / 2
    items = len(alone)
    errors = stdtrit(items - 1, 0.975) * alone.std(0, ddof=1) / items**0.5 if items > 1 else None
    nearest = np.argsort(np.where(lost < 0, likeness, -likeness), axis=0)[:NEAR]
    rows = [
        Cost(
            by_id[row.id],
            cost=float(lost[place]),
            gain=float(gained[place]),
            loss=float(found[0].losses[place]),
            error=None if errors is None else float(errors[place]),
            near=[_near(changed[0][item], float(likeness[item, place])) for item in nearest[:, place]],
        )
        for place, row in enumerate(prepared.rows)
    ]
    return sorted(rows, key=lambda row: (-row.cost, row.example.id))


def _near(item: Row, likeness: float) -> Row:
    return {"benchmark": item["benchmark"], "item": item["item"], "likeness": round(likeness, 4)}


def _tokens(items: Sequence[Row], tokenizer: Any, end: int) -> list[Any]:
    """Tokenise each item's prompt and both answers; an answer that is not truncated ends with the end token."""
    from trainers.attribution import FIRST, Change

    def ids(text: str) -> list[int]:
        return list(tokenizer(text, add_special_tokens=False)["input_ids"])

    return [
        Change(ids(row["prompt"]), *([*ids(row[side]), end][:FIRST] for side in ("before", "after"))) for row in items
    ]


def _ticks(update: Callable[[int, int], None], total: int) -> Callable[[], None]:
    done = 0

    def tick() -> None:
        nonlocal done
        done += 1
        update(done, total)

    return tick
