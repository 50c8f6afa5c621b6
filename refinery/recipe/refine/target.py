"""Where `refine` writes the rows. What stands in the way is found before anything is paid for."""

from pathlib import Path

from refinery.data import files
from refinery.data.content import without_packing
from refinery.data.formats.write_back import choose_suffix, place_files
from refinery.errors import UserError
from refinery.files.outputs import refuse_foreign, refuse_unwritable
from refinery.recipe.columns.head import find_layout
from refinery.recipe.options import RowOptions
from refinery.recipe.refine.spec import name_rows, name_spec


def choose_target(rows: str, to: Path | str | None, *, whole: bool) -> tuple[Path, bool]:
    """Return (the file or folder, whether the rows come back whole). A workbook's name asks for the whole of it."""
    path = Path(rows).expanduser()
    if files.unreadable(Path(rows)):
        find_layout(rows, RowOptions())  # raises the reason, unless the file is read as paragraphs
    whole = whole or (path.is_file() and Path(to or "").suffix.lower() in files.SHEETS)
    suffix, sources = choose_suffix(path, whole=whole), files.files_of(path)[0]
    target = Path(to).expanduser() if to else Path(f"{name_rows(rows)}_refined{suffix}")
    is_folder = whole and not path.is_file()
    places = place_files(sources, target).values() if is_folder else [target]
    if not {place.resolve() for place in places}.isdisjoint(file.resolve() for file in sources):
        raise UserError(f"--to {target}: that is what the rows are read from; name another file")
    if is_folder:
        _check_folder(path, target)
    else:
        _check_file(target, without_packing(Path(f"rows{suffix}")).suffix)
    refuse_unwritable(next(iter(places), target), "name another with --to")
    if to or not name_spec(rows).exists():  # else the same command wrote it, and at worst it is set aside
        for place in places:
            refuse_foreign(place, "move it away, or name another with --to")
    return target, whole


def _check_folder(path: Path, target: Path) -> None:
    if target.is_file() or files.names_rows(target.name):
        raise UserError(f"--to {target}: with --whole, several files come back as a folder; name one")
    if target.resolve().is_relative_to(path.resolve()):
        raise UserError(f"{target} would be read as part of {path} next time; name a folder outside it with --to")


def _check_file(target: Path, suffix: str) -> None:
    named = target if suffix.lower() in (*files.SHEETS, ".parquet") else without_packing(target)
    if named.suffix.lower() != suffix.lower() or target.is_dir():
        raise UserError(f"--to {target}: name a {suffix} file; `refinery export` writes other formats afterwards")
