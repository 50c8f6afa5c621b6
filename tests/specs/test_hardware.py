"""Every ready spec says what hardware it needs, and fits it by the estimate of `refinery train --plan`."""

import re
from pathlib import Path

import pytest

from refinery.cli.train_plan import plan_jobs
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine
from refinery.spec.load import load_spec
from refinery.store.store import looked_at
from tests.gpu.twins import GIB, SHAPES, write_shapes
from tests.public_data import init_public_spec, is_public
from trainers.memory.estimate import estimate_inference

ROOT = Path(__file__).parents[2]
SPECS = sorted((ROOT / "specs").glob("*.yaml"))
TRAINING = [path for path in SPECS if re.search(r"^train:", path.read_text("utf-8"), re.MULTILINE)]


def stated_hardware(path: Path) -> list[tuple[Machine, list[str]]]:
    """Each machine that the spec's comment names, with the overrides that it needs there."""
    comment = re.search(r"^# Hardware: (.*(?:\n#.*)*)", path.read_text("utf-8"), re.MULTILINE)
    assert comment, f"{path.name} has no line # Hardware:"
    pattern = r"(?:(one|\d+) GPUs? of|a CPU with) (\d+) GB(?: with --set (\S+?)\.(?:\s|$))?"
    return [
        (
            Machine("cuda" if count else "cpu", int(size) * GIB, int(count) if count.isdigit() else 1),
            [setting] * bool(setting),
        )
        for count, size, setting in re.findall(pattern, comment[1].replace("\n# ", " "))
    ]


@pytest.mark.parametrize("path", SPECS, ids=lambda path: path.stem)
def test_a_ready_spec_names_its_hardware(path: Path) -> None:
    assert stated_hardware(path) or path not in TRAINING


@pytest.mark.slow
@pytest.mark.parametrize("path", TRAINING, ids=lambda path: path.stem)
def test_a_ready_spec_fits_the_hardware_that_it_names(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(ROOT)
    if is_public(path):
        path = init_public_spec(path.stem, tmp_path)
        monkeypatch.chdir(tmp_path)
    model, given = load_spec(path).model, [f"store={tmp_path / 'store.duckdb'}", "train.seeds=[0]"]
    if model in SHAPES:
        given.append(f"model={write_shapes(tmp_path / 'model', model)}")
        (tmp_path / "model" / "model.safetensors").touch()  # steps are named by the digest of their model's files
        shapes = ModelRef(str(tmp_path / "model")).load_shapes()[1]
        assert shapes.num_parameters() == SHAPES[model][3]
    if path.stem in ("served_teacher", "dart_qwen"):  # the lab's chat template stands in, and has no such switch
        given.append("chat_template_kwargs={}")
    for machine, overrides in stated_hardware(path):
        spec = load_spec(path, [*given, *overrides])
        with looked_at(spec.store_path) as store:
            jobs, _ = plan_jobs(spec, store, machine)
        assert jobs and all(job.memory and not job.advice for job in jobs), (machine, jobs)
        if model in SHAPES:
            assert estimate_inference(shapes, 1, 4096, narrow=machine.auto_is_bfloat16).total < machine.memory
