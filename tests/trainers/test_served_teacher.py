"""A teacher behind a server teaches as the same weights in this process do; what a server cannot tell is refused."""

from pathlib import Path
from typing import Any

import pytest
from transformers import AutoTokenizer

from refinery.errors import UserError
from refinery.models import identity
from refinery.models.settings import ModelSpec
from refinery.spec.load import load_spec
from refinery.spec.sections import GateSpec, SelectSpec
from refinery.spec.spec import train_notes
from tests.evals.model_server import ModelServer, serve
from tests.models.test_likelihoods import VLLM, small_vllm
from tests.tiny import make_tiny_model, tiny_model
from tests.trainers.conftest import JobMaker, weights
from tests.trainers.test_distill import batch_of, build
from trainers.distill.teacher_check import Question, measure
from trainers.job import TrainJob, course
from trainers.train import train

__all__ = ["small_vllm"]

SHOWN = "{{ response }} {{ question }}"
OTHER = r"^opd: teacher big has another tokenizer than"
PLACES = [0, 2, 3, 7]
FEW: dict[str, Any] = {"teacher_prompt": SHOWN, "max_completion_length": 6}
METHODS: list[tuple[str, dict[str, Any]]] = [
    ("gkd", {"top_k": 16, "tail": "bucket"}),
    ("gkd", {"top_k": 12, "beta": 0.3, "skip_tokens": 1}),
    ("opd", {}),
    ("opd", {"estimator": "analytic", "top_k": 20, "tail": "bucket"}),
    ("raft", {"top_k": 16, "temperature": 1.5}),
]


@pytest.fixture(scope="module")
def stranger(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A teacher that is not the student."""
    return make_tiny_model(tmp_path_factory.mktemp("teacher") / "other", seed=3)


def taught(job: JobMaker, server: ModelServer, method: str, **params: Any) -> TrainJob:
    """By the server, which the spec calls big."""
    entry = ModelSpec(backend="openai", model="m", base_url=server.url, retries=0)
    return job(method, **{**FEW, **params}, teacher={"model": "big"}, _teacher_server=entry)


@pytest.mark.parametrize(("method", "params"), METHODS)
def test_its_losses_are_those_of_the_same_weights_here(
    job: JobMaker, stranger: Path, method: str, params: dict[str, Any]
) -> None:
    """With their gradients, on the same K words."""
    found = []
    with serve(model=str(stranger)) as server:
        for one in (
            job(method, **FEW, **params, teacher={"model": str(stranger)}),
            taught(job, server, method, **params),
        ):
            trainer, rows = build(one)
            sums = trainer._sums(trainer.model, batch_of(trainer, rows, PLACES))
            sums.kl.backward()
            found.append((sums.stack(), trainer.model.lm_head.weight.grad))
            trainer.close()
    (here, gradient), (there, other) = found
    known = slice(0, 2) if params.get("temperature", 1) != 1 else slice(None)  # of others at T = 1 alone
    assert there[known].tolist() == pytest.approx(here[known].tolist(), abs=1e-4, nan_ok=True)
    assert (gradient - other).abs().max() < 1e-4 < gradient.abs().max() and abs(here[1]) > 0.01


@pytest.mark.slow
def test_a_whole_training_ends_at_the_same_weights(job: JobMaker, stranger: Path) -> None:
    params: dict[str, Any] = {"top_k": 16, "max_steps": 2, "learning_rate": 1e-3}
    with serve(model=str(stranger)) as server:
        there = train(taught(job, server, "gkd", **params))
        (first, *_) = (body for body in server.bodies if "prompt_logprobs" in body)
    assert first["prompt_logprobs"] == 16 and first["max_tokens"] == 1 and isinstance(first["prompt"][0], int)
    here = train(job("gkd", **FEW, **params, teacher={"model": str(stranger)}))
    one, other, before = map(weights, (here, there, tiny_model()))
    apart, moved = (sum(float((one[n] - each[n]).norm()) ** 2 for n in one) for each in (other, before))
    assert here != there and apart < 1e-3 * moved  # AdamW makes steps of what is rounding too


def test_what_it_does_not_tell_is_refused(job: JobMaker, stranger: Path) -> None:
    with serve(model=str(stranger)) as server:
        for params, needs in (
            ({"top_k": None}, r"top_k \(20, or more with --max-logprobs\)$"),
            ({"top_k": 8, "support": "student", "tail": "full"}, "support: teacher, tail: renorm or bucket$"),
            ({"top_k": 8, "tail": "bucket", "temperature": 2}, "tail: renorm, or temperature: 1$"),
            ({"top_k": 8, "rollout_source": "teacher"}, "rollout_source: student or stored$"),
        ):
            with pytest.raises(UserError, match=f"^gkd: teacher big: a served teacher returns .*: it needs {needs}"):
                train(taught(job, server, "gkd", **params))
        assert not server.bodies
        with pytest.raises(UserError, match=r"greater than max allowed: 20; lower top_k, .* --max-logprobs 32$"):
            train(taught(job, server, "gkd", top_k=32))
    with serve(model=str(stranger), context=30) as server:
        with pytest.raises(
            UserError, match=r"teacher big: it takes 29 tokens, and a prompt has \d+; set `max_context: 30"
        ):
            train(taught(job, server, "gkd", top_k=8))


def test_another_tokenizer_is_refused_by_name(job: JobMaker) -> None:
    """Asked of the server, or read in the files that its entry names."""
    with serve() as server:
        with pytest.raises(UserError, match=OTHER) as caught:
            train(taught(job, server, "opd"))
        assert "\n" not in str(caught.value)
        one = taught(job, server, "opd")
        assert one.teacher_server is not None
        one.teacher_server.tokenizer = "lab"
        with pytest.raises(UserError, match=OTHER):
            train(one)


def test_the_gate_asks_it(job: JobMaker, stranger: Path) -> None:
    few, select = GateSpec(rows=6, max_tokens=8), SelectSpec()
    here = measure(Question(job("raft", **FEW, teacher={"model": str(stranger)}), few, select))
    with serve(model=str(stranger)) as server:
        there = measure(Question(taught(job, server, "raft"), few, select))
    assert there == [row for row in here if row["name"] != "kl"] and len(there) == len(here) - 1


SPEC = """
model: {model}
source: {{lab: clinic}}
models:
  big: {{backend: openai, model: org/big, base_url: "http://localhost:1/v1", extra_body: {{seed: null}}}}
train: {{methods: {{one: {{method: opd, teacher: {{model: big}}}}}}}}
"""


def test_a_spec_names_it_as_its_models_do(tmp_path: Path) -> None:
    from refinery.pipeline.context import RunContext
    from refinery.pipeline.progress import Progress
    from refinery.pipeline.training.jobs import Jobs
    from refinery.plan.outlines import outline_cell
    from refinery.store.store import Store

    path = tmp_path / "spec.yaml"
    path.write_text(SPEC.format(model=tiny_model()))
    spec = load_spec(path, [f"store={tmp_path}/store.duckdb"])
    assert spec.train is not None
    jobs = Jobs(spec, RunContext(Store(spec.store_path), "", Progress()))
    jobs._known["source"] = [], ""
    one = jobs.job(outline_cell(spec, "one", 0, {}).stages[0])
    assert one.teacher_server == spec.models["big"]
    assert one.teacher_identity == "org/big at localhost:1/v1"
    assert one.teacher_identity != identity(spec.models["big"])  # what is sent is tokens alone


def test_the_words_that_a_server_must_tell_are_said_before_it_is_asked(tmp_path: Path, job: JobMaker) -> None:
    """RAFT asks for 512 by itself, and vLLM tells 20; one that Refinery starts is told to."""
    path = tmp_path / "spec.yaml"
    path.write_text(SPEC.format(model=tiny_model()).replace("method: opd", "method: raft"))
    (note,) = train_notes(load_spec(path))
    assert note.startswith("one: `top_k: 512` needs a vLLM server started with --max-logprobs 512; ")
    assert train_notes(load_spec(path, ["train.methods.one.top_k=20"])) == []
    here = "models.big={backend: vllm, model: org/big}"
    assert train_notes(load_spec(path, [here])) == []
    server = ModelSpec(backend="openai", model="m", base_url="http://localhost:1/v1", tokenizer=str(tiny_model()))
    one = job("raft", **FEW, top_k=512, teacher={"model": "big"}, _teacher_server=server)
    assert course(one, AutoTokenizer.from_pretrained(tiny_model())).told == [note.removeprefix("one: ")]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_vllm_teaches_as_transformers_does(job: JobMaker, small_vllm: None) -> None:
    """The same weights in either: their losses on K words are the same."""
    params: dict[str, Any] = {"top_k": 32, "tail": "bucket", "_model": "lab", "max_length": 400}
    server = ModelSpec(backend="vllm", model="lab", dtype="float32", command=VLLM, args=["--enforce-eager"])
    found = []
    for more in ({"teacher": {"model": "lab"}}, {"teacher": {"model": "big"}, "_teacher_server": server}):
        trainer, rows = build(job("gkd", **FEW, **params, **more))
        found.append(trainer._sums(trainer.model, batch_of(trainer, rows, PLACES)).stack())
        trainer.close()
    assert found[1].tolist() == pytest.approx(found[0].tolist(), abs=1e-3) and found[0][1] > 0.01
