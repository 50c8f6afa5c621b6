"""`refinery export`: a finished step's rows as files for other tools."""

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from refinery import old_names
from refinery.cli.options import Overrides, Point, SpecOrStore
from refinery.cli.printing import echo, step_names
from refinery.data import export as exporting
from refinery.data.export import SPLITS
from refinery.errors import UserError, check_known, did_you_mean
from refinery.graph.points import PointSteps, choose_point, read_points
from refinery.ops.pairs import noting, pairs_of
from refinery.params import added_later
from refinery.pipeline.stored_spec import opened
from refinery.spec.additions import OPS
from refinery.spec.plugins import find_plugins
from refinery.spec.spec import Spec
from refinery.store.store import Row, Store


def export_command(
    spec: SpecOrStore,
    step: Annotated[str, typer.Argument(help="The step whose rows are written.", show_default=False)],
    to: Annotated[Path, typer.Option("--to", help="The file to write, or for hf the folder.", show_default=False)],
    format_: Annotated[
        str, typer.Option("--format", help="jsonl, parquet, or hf: a Hugging Face dataset folder.")
    ] = "",
    split: Annotated[
        str, typer.Option("--split", help="train, validation, test or all. Default: train for a file, all for hf.")
    ] = "",
    pairs: Annotated[
        bool,
        typer.Option(
            "--pairs", help="Write preference pairs for DPO (prompt, chosen, rejected) from judged candidates."
        ),
    ] = False,
    min_difference: Annotated[
        float, typer.Option("--min-difference", min=0, help="With --pairs: minimum difference between the two scores.")
    ] = 0.0,
    license_: Annotated[str, typer.Option("--license", help="Licence of the exported dataset, for its card.")] = "",
    push: Annotated[str, typer.Option("--push", help="Upload the hf folder to this dataset repository too.")] = "",
    public: Annotated[bool, typer.Option("--public", help="With --push: make the repository public.")] = False,
    set_: Overrides = [],  # noqa: B006
    columns: Annotated[
        str, typer.Option("--columns", help="Write only these comma-separated columns, such as: messages.")
    ] = "",
    point: Point = "",
) -> None:
    kind = _format(format_, to)
    splits = _splits(split or ("all" if kind == "hf" else "train"))
    if push and kind != "hf":
        raise UserError("export: --push needs --format hf")
    if min_difference and not pairs:
        raise UserError("export: --min-difference needs --pairs")
    store, loaded = opened(spec, set_)
    points = read_points(store, loaded, point)
    chosen = choose_point(points, step)
    row = _step(store, chosen, step)
    called = {each["fingerprint"]: each["name"] for each in chosen.steps}
    info = exporting.about(store, row["fingerprint"], {**called, row["fingerprint"]: step})
    without: dict[str, str] = {}
    if pairs:
        rows = noting(pairs_of(store, row["fingerprint"], min_difference), without)
    else:
        rows = (outcome for _, outcome in store.stream(row["fingerprint"]))
    info, names = replace(info, license=license_ or None), columns.replace(",", " ").split()
    counts = exporting.export(rows, to, kind, info, splits, pairs=pairs, columns=names, left_out=(cut_off := {}))
    what, at = "pairs" if pairs else "rows", f" ({chosen.title})" if chosen.title and len(points) == 1 else ""
    echo(f"wrote {', '.join(f'{n:,} {name}' for name, n in counts.items())} {what} to {to}{at}")
    ops = {each.op for each in loaded.graph.values()} if loaded else set()
    from_plugins = any(plugin.name in ops for plugin in find_plugins(OPS))
    if from_plugins and not (names or pairs):  # what our own steps mask is removed from these columns too
        kept = "refinery_answer and refinery_columns keep the original text, also what your operation masked"
        typer.echo(f"note: {kept}; `--columns messages` leaves them out", err=True)
    if without:
        why = ", ".join(f"{reason} {count:,}" for reason, count in Counter(without.values()).items())
        typer.echo(f"left out {len(without):,} rows without a pair: {why}")
    if cut_off:
        typer.echo(f"left out {len(cut_off):,} rows whose answers are cut off at the token limit")
    if push:
        typer.echo(f"uploaded to {exporting.push(to, push, private=not public)}")


def _format(given: str, to: Path) -> exporting.Format:
    """The format that was asked for, or else that of the file's extension."""
    kind = given or {".jsonl": "jsonl", ".parquet": "parquet", "": "hf"}.get(to.suffix, "")
    known: dict[str, exporting.Format] = {"jsonl": "jsonl", "parquet": "parquet", "hf": "hf"}
    if kind not in known:
        unknown = (
            f'no format "{given}"{did_you_mean(given, known)}'
            if given
            else f"{to}: its name ends in no format that can be exported"
        )
        raise UserError(f"export: {unknown}; --format is one of {', '.join(known)}")
    return known[kind]


def _splits(given: str) -> tuple[str, ...]:
    check_known("split", given, (*SPLITS, "all"))
    return SPLITS if given == "all" else (given,)


def _step(store: Store, point: PointSteps, name: str) -> Row:
    """Return the newest step of that name. Raises UserError if it is unfinished or out of date with the spec."""
    spec, steps = point.spec, {row["name"]: row for row in point.steps}
    if spec is not None and name not in step_names(spec):
        raise UserError(f'export: the spec has no step "{name}"{did_you_mean(name, step_names(spec))}')
    if name not in steps:
        known = did_you_mean(name, steps) or (f" (there are: {', '.join(steps)})" if steps else "")
        raise UserError(f'export: no step "{name}" in {store.path.name} yet{known}; run `refinery run` first')
    waiting, done = [name], set()
    while waiting:
        current = waiting.pop()
        if current in done:
            continue
        done.add(current)
        row = steps.get(current)
        if row is None or row["status"] != "complete" or (spec is not None and not _as_written(spec, steps, row)):
            raise UserError(f"export: step {current} is out of date with the spec; `refinery run` updates it")
        waiting += spec.graph[current].upstream if spec is not None and current in spec.graph else []
    return steps[name]


def _as_written(spec: Spec, steps: dict[str, Row], row: Row) -> bool:
    """Whether a stored step has the spec's parameters and inputs. Changes of data or models are not seen here:
    `refinery plan` shows them."""
    name = row["name"]
    if name not in spec.graph:
        return bool(row["params"] == spec.all_sources[name].model_dump(mode="json"))
    step = spec.graph[name]
    reads = [steps[upstream]["fingerprint"] if upstream in steps else None for upstream in step.upstream]
    unknown_then = added_later(step.params) - set(row["params"])
    params = step.params.model_dump(mode="json", exclude=unknown_then)
    return bool(row["op"] == step.op and row["params"] == params and row["upstream"] == reads)


old_names.keep(__name__)
