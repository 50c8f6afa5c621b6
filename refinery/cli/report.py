"""`refinery report`, and `refinery card`: the model card of a trained checkpoint."""

from pathlib import Path
from typing import Annotated

import typer

from refinery.cli.options import Overrides, OverridesOfAll
from refinery.cli.printing import echo
from refinery.cli.progress import Display
from refinery.data.export import has_own_words
from refinery.data.export import push as upload
from refinery.errors import UserError, did_you_mean
from refinery.files.outputs import write_output
from refinery.pipeline.progress import Progress
from refinery.pipeline.report import Report, gathered, known_formats
from refinery.pipeline.report import report as write_report
from refinery.pipeline.stored_spec import spec_of
from refinery.spec.spec import Spec
from reports.formats import markdown
from reports.papers.tables import tables as paper_tables
from reports.report import Document, refuse_foreign_files, write_document


def report(
    specs: Annotated[list[Path], typer.Argument(help="Specs, run folders or .duckdb stores.", show_default=False)],
    out: Annotated[Path | None, typer.Option("--out", help="Folder to write into. Default: the store's.")] = None,
    format_: Annotated[
        list[str], typer.Option("--format", help="html, markdown, latex, csv or json. Default: all. Repeatable.")
    ] = [],  # noqa: B006
    long: Annotated[bool, typer.Option("--long", help="Put every section into the Markdown, not one page.")] = False,
    paper: Annotated[
        str, typer.Option("--paper", help="Only a paper's tables with these runs in them: raft or sdft.")
    ] = "",
    diagnose: Annotated[
        bool, typer.Option("--diagnose/--no-diagnose", help="First measure what refining did, where that is missing.")
    ] = False,
    set_: OverridesOfAll = [],  # noqa: B006
) -> None:
    loaded, measuring = [spec_of(path, set_) for path in specs], Display() if diagnose else None
    if paper:
        made = _paper(paper, loaded, out, format_, measuring)
    else:
        made = write_report(loaded, out, format_, long=long, measuring=measuring)
    for line in made.missing:
        echo(f"left out: {line}", err=True)
    echo(made, nl=bool(made.files))


def _paper(paper: str, specs: list[Spec], out: Path | None, formats: list[str], measuring: Progress | None) -> Report:
    """To stdout as Markdown, or in the formats asked for into the folder `out`."""
    kinds = known_formats(formats)
    if out:
        refuse_foreign_files(out, kinds)
    found, missing = gathered(specs, measuring)
    blocks, title = paper_tables(paper, found), f"The tables of {paper.upper()} with our runs"
    if out is None:
        echo(markdown.render(title, [], blocks), nl=False)
    files = write_document(Document(title, [], blocks), out, kinds) if out else {}
    return Report(list(files.items()), found, missing)


# ---- the model card

TEMPLATES = ("[More Information Needed]", "generated_from_trainer")
"""Text that marks the cards that trainers generate automatically."""


def card(
    spec: Annotated[Path, typer.Argument(help="The spec, run folder or .duckdb store.", show_default=False)],
    method: Annotated[str, typer.Argument(help="The method whose checkpoint it describes. Default: the first.")] = "",
    seed: Annotated[int | None, typer.Option("--seed", help="Seed of the training run. Default: the first.")] = None,
    out: Annotated[
        Path | None, typer.Option("--out", help="The file to write. Default: README.md beside the weights.")
    ] = None,
    license_: Annotated[str, typer.Option("--license", help="Licence of the trained weights.")] = "",
    push: Annotated[str, typer.Option("--push", help="Upload weights and card to this model repository.")] = "",
    public: Annotated[bool, typer.Option("--public", help="With --push: make the repository public.")] = False,
    set_: Overrides = [],  # noqa: B006
) -> None:
    from reports.model_card import MARK, model_card  # needs the Hugging Face client, which reports do not

    (data, *more), _ = gathered([spec_of(spec, set_)])
    if more:
        raise UserError(f"card: {spec} has a matrix; name one point of it with --set matrix=null and its keys")
    if method and method not in data.checkpoints:
        raise UserError(f'card: no finished training of "{method}"{did_you_mean(method, data.checkpoints)}')
    chosen = method or next((name for name in data.checkpoints if name != data.spec.report.baseline), "")
    chosen = chosen or next(iter(data.checkpoints), "")
    if not chosen:
        raise UserError(f"card: {spec} has no finished training run yet; run `refinery run` first")
    rows = {row["seed"]: row for row in data.checkpoints[chosen]}
    if seed is not None and seed not in rows:
        raise UserError(f"card: {chosen} was trained with seed {', '.join(map(str, rows))}, not {seed}")
    row = rows[seed] if seed is not None else next(iter(rows.values()))
    folder = Path(row["path"])
    if push and not folder.is_dir():
        raise UserError(f"card: the weights are not at {folder} any more, so that there is nothing to push")
    if not out and not folder.is_dir():
        raise UserError(f"card: the weights are not at {folder} any more; --out FILE writes the card elsewhere")
    path = out or folder / "README.md"
    marks = (MARK, *TEMPLATES)
    if path.exists() and has_own_words(path.read_text("utf-8", "replace"), marks):
        raise UserError(f"card: {path} is somebody's own; --out FILE writes another")
    write_output(path, model_card(data, chosen, row, license_ or None))
    echo(f"wrote {path}")
    if push:
        echo(f"uploaded to {upload(folder, push, private=not public, kind='model', card=out, marks=marks)}")
