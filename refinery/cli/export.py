"""`refinery export` and `anchors`: a finished step's rows, or a model's anchors, as files for other tools."""

from collections import Counter
from pathlib import Path
from typing import Annotated

import typer

from refinery.cli.options import Overrides, Point, SpecOrStore
from refinery.cli.printing import echo
from refinery.data import export as exporting
from refinery.errors import UserError
from refinery.recipe.external.export import choose_format
from refinery.recipe.external.export import export as export_rows


def export(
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
    force: Annotated[bool, typer.Option("--force", help="Replace a file that was edited, or is no export.")] = False,
) -> None:
    if push and choose_format(format_, to) != "hf":
        raise UserError("export: --push needs --format hf")
    written = export_rows(
        spec,
        step,
        to,
        format=format_,
        split=split,
        columns=columns,
        pairs=pairs,
        min_difference=min_difference,
        license=license_,
        point=point,
        overrides=set_,
        force=force,
    )
    what, at = "pairs" if pairs else "rows", f" ({written.point})" if written.point else ""
    echo(f"wrote {', '.join(f'{n:,} {name}' for name, n in written.counts.items())} {what} to {to}{at}")
    for note in written.notes:
        typer.echo(f"note: {note}", err=True)
    if without := Counter({reason: n for reason, n in written.left_out.items() if reason != exporting.CUT_OFF}):
        why = ", ".join(f"{reason} {count:,}" for reason, count in without.items())
        typer.echo(f"left out {without.total():,} rows without a pair: {why}")
    if cut_off := written.left_out[exporting.CUT_OFF]:
        typer.echo(f"left out {cut_off:,} rows whose answers are cut off at the token limit")
    if push:
        typer.echo(f"uploaded to {exporting.push(to, push, private=not public)}")


def anchors(
    model: Annotated[
        str, typer.Option("--model", help="The model that you fine-tune, as a hub id or a folder.", show_default=False)
    ],
    to: Annotated[
        Path,
        typer.Option(
            "--to", help="A .json file; with --replay a .jsonl or .parquet file, or a folder.", show_default=False
        ),
    ],
    replay: Annotated[
        bool, typer.Option("--replay", help="Write finished answers as chats to mix into your rows, for any trainer.")
    ] = False,
    count: Annotated[
        int | None,
        typer.Option("--count", min=1, help="Prompts, up to the 1,004 that are shipped. Default: 500, on a CPU 160."),
    ] = None,
    set_: Overrides = [],  # noqa: B006
) -> None:
    from refinery.cli.interrupt import ending_with, prompt_exit
    from refinery.cli.progress import Display
    from refinery.recipe.external.anchors import write_anchors

    stopped = "interrupted: the finished answers are stored; the same command goes on from there"
    with ending_with(stopped), prompt_exit(stopped):
        written = write_anchors(model, to, replay=replay, count=count, overrides=set_, progress=Display())
    if written.left_out:
        why = ", ".join(f"{reason} {n:,}" for reason, n in written.left_out.most_common())
        echo(f"left out {written.left_out.total():,} prompts: {why}")
    if replay:
        echo(f"wrote {written.count:,} finished answers to {to}; train on them together with your rows")
    else:
        echo(f"wrote {written.count:,} anchors to {to}; in your script:")
        echo(f"    trainer.add_callback(refinery.AnchorCallback({str(to)!r}))")
