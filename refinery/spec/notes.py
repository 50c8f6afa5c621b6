"""Notes on a spec to show before a run, apart from the steps' own notes."""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from refinery.data.files import PEEK
from refinery.data.notes import named_in, source_notes
from refinery.data.sources import read_raw_rows, read_source
from refinery.errors import UserError
from refinery.spec import catalog
from refinery.spec.additions import Addition
from refinery.spec.plugins import collect_sources
from refinery.spec.spec import Spec, train_notes
from refinery.templates import same

COUNTED = 10_000
_QUOTED = re.compile(r"""["']([\w -]+)["']""")


def spec_notes(spec: Spec) -> list[str]:
    """Return one line per note: unused columns, models and benchmarks, rows that steps do not get, grids that ignore
    forgetting."""
    plain = spec.public()
    quoted = [word for code in collect_sources().values() for word in _QUOTED.findall(code.decode(errors="replace"))]
    found = source_notes(spec.all_sources, plain | {"plugins": quoted})  # a plugin reads a column by its name
    if (
        spec.source
        and spec.source.split.test
        and spec.train
        and not spec.evaluate
        and "source.split" in spec.auto_values
    ):
        share = f"{spec.source.split.test:.0%}"
        found.append(f"source: {share} of the rows are held out for a test; `split: {{train: 1.0}}` trains on all")
    named = named_in({key: value for key, value in plain.items() if key != "models"})
    own = spec.models["self"].model
    for name, model in spec.models.items():
        if name != "self" and not model.from_ and named.isdisjoint((same(name), same(f"models.{name}"))):
            found.append(f"models.{name}: no step uses it; set `model: {name}` on a step, which by default uses {own}")
    if evaluate := spec.evaluate:
        idle = [name for name in evaluate.own if name not in (*evaluate.domain, *evaluate.general, *evaluate.other)]
        found += [f"evaluate.own.{name}: it is not evaluated; list it under domain or general" for name in idle]
    return [*found, *_limit_notes(spec), *train_notes(spec), *_reward_notes(spec), *_typo_notes(spec)]


def _limit_notes(spec: Spec) -> Iterator[str]:
    """Name each `limit` that leaves a user's rows unread. Only a file's first rows are cheap enough to count."""
    for name, source in spec.all_sources.items():
        if source.limit is None or source.lab or source.shipped:
            continue
        if source.path and source.limit <= COUNTED:
            try:
                if next(islice(read_raw_rows(source), source.limit, None), None) is None:
                    continue
            except UserError:  # reported when the source is read
                continue
        rest = f"rows of {source.path}" if source.path else "rows"
        yield f"{name}: `limit` reads only the first {source.limit:,} {rest}; delete it to read all"


def _reward_notes(spec: Spec) -> Iterator[str]:
    """Name each reward whose check cannot pass on the first rows of a file. Training refuses it if no row can."""
    for name, method in {**spec.rewriters, **(spec.train.methods if spec.train else {})}.items():
        params: Any = method.params
        step = method.data
        while step in spec.graph and catalog.operation(spec.graph[step].op).KEEPS_TEXT:
            step = spec.graph[step].upstream[0]
        source = spec.all_sources.get(step)
        if not (getattr(params, "step_rollouts", 0) and source and (source.path or source.lab)):
            continue
        with suppress(UserError):  # reported when the source is read
            outcomes = read_source(
                source.model_copy(update={"limit": min(source.limit or PEEK, PEEK), "on_bad_row": "drop"})
            )
            if unpassable := params.find_unpassable([outcome.example for outcome in outcomes if outcome.example]):
                yield f"{name}: {unpassable}"


def _typo_notes(spec: Spec) -> list[str]:
    """Name misspelt hooks in the files that the spec uses. Such a file still works, so it is not refused."""
    methods = [*spec.rewriters.values(), *(spec.train.methods.values() if spec.train else ())]
    additions: list[Addition] = [catalog.operation(op) for op in {step.op for step in spec.graph.values()}]
    additions += [catalog.method(name) for name in {each.method for each in methods}]
    if spec.evaluate:
        files, used = catalog.benchmarks(), {*spec.evaluate.domain, *spec.evaluate.general}
        additions += [catalog.benchmark(file) for file in {files[name] for name in used & files.keys()}]
    return sorted(line for addition in additions for line in addition.describe_typos())
