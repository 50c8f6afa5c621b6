from pathlib import Path

import pytest

from tests.models.server import saying
from tests.review.ferry import WordEncoder, reword, write_rows


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def url():
    """A writer's address; rows.jsonl is there."""
    write_rows()
    with saying(reword) as address:
        yield address


@pytest.fixture
def word_encoder(monkeypatch):
    for module in ("refinery.models.encoder", "reports.view.measures", "reports.versions"):
        monkeypatch.setattr(f"{module}.Encoder", WordEncoder)
