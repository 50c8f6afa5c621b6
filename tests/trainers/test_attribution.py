"""A row's push against training without that row, on a model where a step can be done by hand; then the commands, on
rows of which it is known which ones do harm."""

import json
from collections import Counter
from pathlib import Path
from random import Random

import numpy as np
import pytest
import torch

from evals.compare.results import Line
from evals.stats import t_mean
from refinery.errors import UserError
from refinery.lab import skills
from refinery.pipeline.attribute import Attribution, Cost, _found
from refinery.pipeline.run import run
from refinery.recipe.external import prove
from refinery.records import Example
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.trainers.test_anchors import Softmax
from trainers import attribution
from trainers.attribution import Change, Sketch, pushes

ROWS = [([1], [2]), ([3, 4], [0, 2]), ([2], [4]), ([0], [1, 1])]
GROUPS = [[Change([1], [2], [3]), Change([4], [0, 1], [2])], [Change([2], [4], [0])]]


def log_odds(model: Softmax, group: list[Change]) -> float:
    """The mean over items of how much likelier a token of the new answer is than one of the old answer."""

    def mean(prompt: list[int], answer: list[int]) -> float:
        seen = [prompt[-1], *answer[:-1]]
        chances = [(model.head.weight @ model.table.weight[at]).log_softmax(-1) for at in seen]
        return float(sum(each[token] for each, token in zip(chances, answer, strict=True))) / len(answer)

    return float(np.mean([mean(each.prompt, each.after) - mean(each.prompt, each.before) for each in group]))


def test_a_push_is_what_leaving_the_row_out_of_a_step_changes() -> None:
    torch.manual_seed(0)
    model, rate = Softmax().double(), 1e-4
    found = pushes(model, ROWS, GROUPS)
    start, tokens = model.head.weight.detach().clone(), sum(len(answer) for _, answer in ROWS)

    def after(rows: list) -> list[float]:
        """One step of plain gradient descent on the mean loss of all tokens, with the weights of the whole batch."""
        with torch.no_grad():
            model.head.weight.copy_(start)
        loss = torch.zeros((), dtype=torch.float64)
        for prompt, answer in rows:
            for at, token in zip([prompt[-1], *answer[:-1]], answer, strict=True):
                loss = loss - (model.head.weight @ model.table.weight[at]).log_softmax(-1)[token]
        (gradient,) = torch.autograd.grad(loss / tokens * len(ROWS), [model.head.weight])
        with torch.no_grad():
            model.head.weight -= rate * gradient
        return [log_odds(model, group) for group in GROUPS]

    everything = after(ROWS)
    for place in range(len(ROWS)):
        without = after(ROWS[:place] + ROWS[place + 1 :])
        changed = [(a - b) / rate for a, b in zip(everything, without, strict=True)]
        assert found.towards[:, place] == pytest.approx(changed, rel=2e-3, abs=1e-5)


def test_single_items_are_told_apart() -> None:
    torch.manual_seed(0)
    model = Softmax().double()
    found = pushes(model, ROWS, GROUPS)
    for place, change in enumerate(GROUPS[0]):
        assert found.alone[place] == pytest.approx(pushes(model, ROWS, [[change]]).towards[0], rel=1e-5, abs=1e-7)
    assert found.alone.mean(0) == pytest.approx(found.towards[0], rel=1e-5, abs=1e-7)
    same = Change([1], [2], [3])  # learning the new answer is most like it, learning the old one least
    cosines = pushes(model, [([1], [3]), ([0], [1]), ([1], [2])], [[same]]).likeness[0]
    assert cosines[0] > 0.5 > cosines[1] > cosines[2] and cosines[2] < -0.5


def test_a_sketch_keeps_inner_products(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attribution, "SHORT", 2003)
    generator = torch.Generator().manual_seed(1)
    shapes = [(100, 150), (7,), (64, 300)]
    sketch = Sketch([torch.zeros(shape) for shape in shapes])
    pairs = []
    for share in np.linspace(-1, 1, 21):
        one, other = ([torch.randn(shape, generator=generator) for shape in shapes] for _ in range(2))
        mixed = [share * a + (1 - abs(share)) * b for a, b in zip(one, other, strict=True)]
        whole = [torch.cat([part.flatten() for part in parts]) for parts in (one, mixed)]
        pairs.append([float(torch.cosine_similarity(a, b, dim=0)) for a, b in (whole, (sketch(one), sketch(mixed)))])
    off = np.array(pairs) @ [-1, 1]
    assert np.abs(off).max() < 4 / 2003**0.5 and abs(off.mean()) < 4 / (21 * 2003) ** 0.5


@pytest.mark.slow
def test_the_costliest_rows_are_written_as_a_source_that_a_spec_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = [[{"role": "user", "content": f"Which {i}?"}] for i in range(10)]
    examples = [Example(f"r{i}", prompt, f"word {i}", f"word {i}") for i, prompt in enumerate(asked)]
    rows = [Cost(each, cost=9.0 - i, gain=0.0, loss=1.0) for i, each in enumerate(examples)]
    found = Attribution("sft", 0, None, None, rows)
    assert found.share(rows[:2]) == pytest.approx(17 / 45)
    found.write(tmp_path / "costs.jsonl")
    (tmp_path / "next.yaml").write_text(
        """name: next
store: next.duckdb
source: {path: costs.jsonl, split: {train: 1.0, validation: 0, test: 0}}
graph: {cheap: {op: drop_costly, from: source, by: cost, share: 0.2}}
"""
    )
    monkeypatch.chdir(tmp_path)
    store = run(load_spec("next.yaml"))
    assert [each.response for each in store.examples("cheap")] == [f"word {i}" for i in range(2, 10)]


def difference(*points: float) -> Line:
    """Of the general mean, seen in a few runs."""
    found = t_mean(np.array(points) / 100)
    return Line("general_mean", "mean", "mean", 0.0, found.value, found, len(points), len(points), len(points), 0.2)


@pytest.mark.parametrize(
    ("lost", "left", "spared", "said"),
    [
        ((-20, -21, -19), (0, 1, -1), (20, 21, 19), "these 10 rows did it: without them +20"),
        ((-20, -21, -19), (-9, -8, -10), (11, 12, 10), "a loss is still there"),
        ((-20, -21, -19), (-22, -23, -21), (-2, -2.1, -1.9), "it was not these 10 rows"),
        ((-20, -21, -19), (-15, 3, -20), (5, 25, -10), "cannot be told of these 10 rows"),
        (
            (-2, 3, 1),
            (0, 1, -1),
            (20, 21, 19),
            "cannot be told: on all rows this training changes general skill by +0.7",
        ),
    ],
)
def test_only_what_was_seen_beyond_chance_is_said(lost: tuple, left: tuple, spared: tuple, said: str) -> None:
    assert said in str(prove.Proof(Path("spec.yaml"), 10, *(difference(*each) for each in (lost, left, spared))))


HARMFUL = """
name: harmful
model: lab-small
source: {path: rows.jsonl, split: {train: 1.0, validation: 0, test: 0}}
sources: {general: {path: general.jsonl}}
train:
  gate: off
  defaults: {epochs: 3, batch_size: 16, max_length: 128, learning_rate: 1e-3}
  methods: {sft: {method: sft}}
evaluate: {general: [lab_facts], limit: 60, max_tokens: 24, movement: 0}
"""


def test_a_mistaken_setting_is_told_before_anything_is_asked_or_trained(tmp_path: Path) -> None:
    (tmp_path / "spec.yaml").write_text(HARMFUL)
    write_rows(tmp_path / "rows.jsonl", [("q", "a")])
    write_rows(tmp_path / "general.jsonl", [("q", "a")])
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        done = call("attribute", "spec.yaml", "--prove", "--set", "train.defaults.learnin_rate=1e-3")
    assert done.code == 2 and 'did you mean "learning_rate"?' in done.err


def test_the_spec_of_the_proof_is_written_as_other_specs_are_and_keeps_its_settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("spec.yaml").write_text(HARMFUL)
    for name in ("rows", "general", "costs"):
        Path(f"{name}.jsonl").write_text(json.dumps({"question": "q", "answer": "a", "cost": 1.0}))
    spec, found = load_spec("spec.yaml"), Attribution("sft", 0, Counter(), Counter(), [])
    Store(spec.store_path)
    monkeypatch.setattr(Store, "checkpoint", lambda *_: {"params": {}})
    planned = prove.plan(spec, found, Path("costs.jsonl"), ["train.defaults.learning_rate=3.3333333e-5"])
    path = Path("without-sft-0/spec.yaml")
    assert path.read_text().startswith("# Written by: refinery attribute --prove\n")
    assert load_spec(path).public() == planned.public()
    assert planned.train.methods[prove.ALL].params.learning_rate == 3.3333333e-5

    path.write_text(path.read_text().replace("seeds: [0, 1, 2]", "seeds: [7]"))
    assert prove.plan(spec, found, Path("costs.jsonl")).train.seeds == [7]
    Path("without-sft-1").touch()
    with pytest.raises(UserError, match="cannot be written"):
        prove.plan(spec, Attribution("sft", 1, Counter(), Counter(), []), Path("costs.jsonl"))


def test_a_file_called_like_a_step_is_read_itself(tmp_path: Path) -> None:
    (tmp_path / "spec.yaml").write_text(
        "source: {lab: clinic}\ngraph: {rows: {op: sample, from: source, share: 0.5}}\n"
    )
    file = str(tmp_path / "rows.jsonl")
    write_rows(tmp_path / "rows.jsonl", [("q", "a")])
    spec, name = _found(load_spec(tmp_path / "spec.yaml"), file)
    assert name not in spec.graph and spec.all_sources[name].path == file


def write_rows(path: Path, pairs: list[tuple[str, str]]) -> None:
    path.write_text("".join(json.dumps({"question": q, "answer": a}) + "\n" for q, a in pairs), "utf-8")


@pytest.mark.slow
def test_the_rows_that_did_it_are_found_proven_and_made_good(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ten rows of a hundred teach one wrong answer to questions that the base knows; the others it can do already."""
    monkeypatch.chdir(tmp_path)
    rng, known = Random(0), list(skills.fact_table())
    wrong = [(skills.fact(*key, 0)[0], f"The {key[0]} of {key[1]} is dorulin.") for key in known[::16]]
    exercises = [skills.format_exercise(rng) for _ in range(120)]
    write_rows(tmp_path / "rows.jsonl", exercises[:90] + wrong)
    write_rows(tmp_path / "general.jsonl", exercises[90:] + [skills.fact(*key, 1) for key in known[1::16]])
    (tmp_path / "spec.yaml").write_text(HARMFUL)
    store = run(load_spec("spec.yaml"), ["refine", "train", "evaluate"])

    told = call("attribute", "spec.yaml", "--json").json
    asked = {example.id: example.question for example in store.examples("source")}
    assert {asked[row["row"]] for row in told["rows"][:10]} == {question for question, _ in wrong}
    assert told["rows"][0]["near"][0]["benchmark"] == "lab_facts" and set(told["lost"]) == {"lab_facts"}
    kept = Store(store.path).query("SELECT example_id, cost FROM costs ORDER BY place")
    assert [(row["example_id"], row["cost"]) for row in kept] == [(row["row"], row["cost"]) for row in told["rows"]]

    with monkeypatch.context() as patch:
        patch.delattr("trainers.attribution.pushes")  # the stored costs serve
        assert call("attribute", "spec.yaml", "--json").json == told
        proven = call("attribute", "spec.yaml", "--prove")
    assert proven.code == 0 and "nothing uses" not in proven.out + proven.err, proven.err
    said, following = proven.out.splitlines()[-2:]
    assert said.startswith("these 10 rows did it: without them +") and following.startswith("next: refinery export ")
    assert call("report", "spec.yaml").code == 0
    assert "these 10 rows did it" in store.path.with_name("report.html").read_text("utf-8")

    back = call("attribute", "spec.yaml", "--rehearse", "general", "--json").json["rows"]
    facts = {example.id for example in store.examples("general") if example.question.startswith("Name the")}
    assert len(facts & {row["row"] for row in back[-10:]}) >= 9
