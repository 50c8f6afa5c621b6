"""A file or folder is written whole or not at all, and nothing is left beside it."""

from pathlib import Path

import pytest

from refinery.files.atomic import writing_atomically


@pytest.mark.parametrize("concurrent", [False, True])
def test_a_failed_write_keeps_the_old_file(tmp_path: Path, concurrent: bool) -> None:
    path = tmp_path / "new" / "note.json"
    with writing_atomically(path, concurrent=concurrent) as partial:
        partial.write_text("old")
    with pytest.raises(ValueError), writing_atomically(path, concurrent=concurrent) as partial:
        partial.write_text("half")
        raise ValueError
    assert path.read_text() == "old" and list(path.parent.iterdir()) == [path]


def test_a_folder_has_nothing_of_a_killed_write(tmp_path: Path) -> None:
    (tmp_path / ".weights.partial" / "half").mkdir(parents=True)
    with writing_atomically(tmp_path / "weights") as partial:
        partial.mkdir()
    assert list(tmp_path.rglob("*")) == [tmp_path / "weights"]
