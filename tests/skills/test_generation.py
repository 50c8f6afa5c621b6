"""The suite's answers are generated in one stream, and stop once their score is decided."""

import json
import random
from functools import partial
from types import SimpleNamespace

import pytest
from lm_eval.models.huggingface import HFLM

from evals.benchmarks.skill_suite import passes_skill, pick_items
from evals.harness import score as harness
from evals.harness.inprocess import InProcess
from evals.harness.models import Weights
from evals.harness.tasks import tasks_of
from evals.skills.decided import RULES, is_decided
from refinery.spec.sections import EvaluateSpec, SelectSpec
from refinery.store.store import Store
from tests.tiny import tiny_model

LOOP = " and on" * 12
SKILLS = ["skills_everyday", "skills_code", "skills_tools"]
FEW = EvaluateSpec(limit=5, batch_size=4, skill_items="few", lengths={"skills_everyday": 9, "skills_code": 5})
SENTENCE = {"question": "Describe owls briefly.", "subject": "owls", "constraints": {"sentence": "", "include": "calm"}}
FUNCTION = {"question": "Write it.", "signature": "twice(x)"}


@pytest.mark.parametrize(
    ("skill", "item", "text", "decided"),
    [
        ("skills_everyday", {"question": "Why?"}, f"It goes{LOOP}", True),
        ("skills_everyday", {"question": "Why?"}, "Because of the air.", False),
        ("skills_writing", {"question": "A motto.", "most": 5}, "Work hard and rest well at home.", True),
        ("skills_writing", {"question": "A motto.", "most": 5}, "Work hard and rest well.", False),
        ("skills_instructions", SENTENCE, "Owls hunt at night. They are birds.", True),
        ("skills_instructions", SENTENCE, "Owls hunt mice at night.", False),
        ("skills_instructions", {**SENTENCE, "question": "Describe owls briefly. Be kind. Be calm."},
         "Describe owls briefly. Be kind.", False),
        ("skills_code", FUNCTION, "def twice(x):\n    return 2 * x\n```\n", True),
        ("skills_code", FUNCTION, "def twice(x):\n    y = 2 * x\n\n", False),
        ("skills_ignorance", {"question": "My name?"}, "I do not know that.", False),
        ("skills_maths", {"question": "2 + 3?"}, f"It is 5{LOOP}", False),
    ],
)  # fmt: skip
def test_is_decided(skill, item, text, decided):
    assert is_decided(skill, item, text) == decided


@pytest.mark.parametrize("skill", RULES)
def test_no_continuation_changes_a_decided_score(skill):
    draw, rule, stopped = random.Random(skill), partial(passes_skill, skill), 0
    for item in pick_items(skill, few=True)[:12]:
        pieces = [item.get("reference", "Well."), item["question"], LOOP, "I do not know.", "\n", "\nThe end, here."]
        pieces += [f"We like {item.get('subject', 'it')} a lot.", "    return 0\n"]
        for _ in range(6):
            text = " ".join(draw.choices(pieces, k=4))
            ends = (end for end in range(1, len(text), 5) if is_decided(skill, item, text[:end]))
            if end := next(ends, None):
                stopped += 1
                assert rule(item, text[:end]) == rule(item, text), text
    assert stopped


@pytest.mark.slow
def test_a_request_stops_when_it_is_decided_and_others_get_lm_evals_answers():
    lm = Weights(str(tiny_model()), FEW).lm
    asked = [(f"Tell me {'all ' * n}about it", {"until": [], "max_gen_toks": 70 - 9 * n}) for n in range(7)]
    requests = [SimpleNamespace(args=each) for each in asked]
    expected = HFLM.generate_until(lm, requests, disable_tqdm=True)
    requests[0].is_decided = lambda text: True
    first, *others = lm.generate_until(requests)
    assert others == expected[1:] and expected[0].startswith(first.rstrip("\ufffd")) and len(first) < len(expected[0])


@pytest.mark.slow
def test_skills_are_asked_together_and_score_as_they_do_alone(tmp_path, monkeypatch):
    generate, calls = InProcess.generate_until, []
    monkeypatch.setattr(InProcess, "generate_until", lambda lm, asked: calls.append(asked) or generate(lm, asked))
    store, ticks = Store(tmp_path / "store.duckdb"), []
    harness.evaluate("all", str(tiny_model()), SKILLS, FEW, store=store, progress=lambda *each: ticks.append(each))
    assert list(map(len, calls)) == [15] and ticks == [("skills", done, 15) for done in range(16)]
    assert all(callable(request.is_decided) for request in calls[0])
    for skill in SKILLS:
        harness.evaluate("alone", str(tiny_model()), [skill], FEW, store=store)
    together, alone = ({(s.benchmark, s.item): s.response for s in store.samples(name)} for name in ("all", "alone"))
    assert together == alone and sum(benchmark in SKILLS for benchmark, _ in alone) == 15
    assert not (tmp_path / "evaluating").exists()


def test_reasoning_decides_nothing():
    (task,) = tasks_of("skills_knowledge", FEW, None, SelectSpec(), None).values()
    doc = task.eval_docs[0]
    request = task.construct_requests(doc, json.loads(doc["source"])["question"], metadata=("skills_knowledge", 0, 1))
    assert not request.is_decided(f"<think>It goes{LOOP}")
    assert request.is_decided(f"<think>Hm.</think>It goes{LOOP}")
