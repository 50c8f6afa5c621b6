"""`batch: true` with the real SDK against tests/models/batch_server.py: rows as if direct, nothing paid twice."""

import itertools
import json
import os
import random
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.graph.run import StepResult, run_graph
from refinery.models.batch import client, queue
from refinery.spec.load import load_spec
from refinery.store.batches import OpenBatches
from refinery.store.store import Store
from tests.cli_tools import call
from tests.models.batch_server import COMPLETION_TOKENS, PROMPT_TOKENS, Response, Service, batch_service, refusal
from tests.trainers import killing

pytestmark = pytest.mark.slow

SPEC = """
name: batched
models:
  self: {backend: openai, model: writer, base_url: "URL", retries: 1, price: {input: 1000, output: 2000}}
  judge: {backend: openai, model: judge, base_url: "URL", retries: 1}
source: {path: FOLDER/rows.jsonl, split: {train: 1.0, validation: 0, test: 0}}
store: FOLDER/refinery.duckdb
graph:
  rewritten: {op: rewrite, from: source, max_tokens: 50, prompt: "{{ question }} Rewrite {{ answer }}"}
"""
FUSED = """
  fused: {op: fuse, from: rewritten, rounds: 2, check: null, verify: null,
          judges: [{model: judge}], prompt: "{{ question }} Fuse {{ rewrite }}"}
"""
ASKED = """
  asked: {op: questions, from: fused, kinds: [direct], n: 2, form: lines, text: "{{ question }} {{ response }}"}
"""
BATCH = ["models.self.batch=true", "models.judge.batch=true"]
ROWS = 12
DIRECT_PRICE = (PROMPT_TOKENS * 1000 + COMPLETION_TOKENS * 2000) / 1e6
WAITS = {"QUIET_SECONDS": 0.1, "FIRST_POLL_SECONDS": 0.001, "LONGEST_POLL_SECONDS": 0.01, "SETTLE_SECONDS": 0.05}


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, seconds in WAITS.items():
        monkeypatch.setattr(queue, name, seconds)


@pytest.fixture
def service() -> Iterator[Service]:
    with batch_service() as running:
        yield running


def write_project(folder: Path, service: Service, more: str = "", rows: int = ROWS) -> Path:
    folder.mkdir(exist_ok=True)
    data = [{"question": f"What is number {n}?", "answer": f"It is word{n}"} for n in range(rows)]
    (folder / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in data))
    (folder / "spec.yaml").write_text((SPEC + more).replace("URL", service.url).replace("FOLDER", str(folder)))
    return folder / "spec.yaml"


def refine(path: Path, *overrides: str) -> dict[str, StepResult]:
    spec = load_spec(path, overrides)
    return run_graph(spec, Store(spec.store_path))


def read_rows(path: Path, results: dict[str, StepResult]) -> dict[str, list[Any]]:
    store = Store(path.with_name("refinery.duckdb"))
    return {name: list(store.stream(result.fingerprint)) for name, result in results.items()}


def direct_rows(folder: Path, more: str = "", rows: int = ROWS, **options: Any) -> dict[str, list[Any]]:
    with batch_service(has_batches=False, **options) as other:
        path = write_project(folder / "direct", other, more, rows)
        return read_rows(path, refine(path))


def repeated(requests: Any) -> list[str]:
    return [request for request, times in Counter(requests).items() if times > 1]


def once(wanted: str, response: Response) -> Callable[[str], Response | None]:
    """A hook of the service that answers the first call that begins with `wanted`."""
    left = [response]
    return lambda call: left.pop() if left and call.startswith(wanted) else None


def leave_batch_open(path: Path, service: Service) -> None:
    service.before = once("GET /batches/", refusal(401, "Incorrect API key provided"))
    with pytest.raises(UserError, match="401"):
        refine(path, *BATCH)


def fail_some_rows(body: dict[str, Any]) -> Response | None:
    text = body["messages"][-1]["content"]
    if "number 5? Rewrite" in text:
        return refusal(400, "This model's maximum context length is 8 tokens.", "context_length_exceeded")
    if "number 7? Fuse" in text:
        return 200, {"choices": [{"message": {"content": None, "refusal": "No."}, "finish_reason": "stop"}]}
    return None


def test_batches_give_the_rows_of_a_direct_run(tmp_path, service):
    service.override = fail_some_rows
    path = write_project(tmp_path, service, FUSED + ASKED)
    results = refine(path, *BATCH)
    assert read_rows(path, results) == direct_rows(tmp_path, FUSED + ASKED, override=fail_some_rows)
    assert results["rewritten"].failed == {"prompt_too_long": 1}
    assert len(service.direct) == 4, "one for each step and model"
    assert not repeated([*service.direct, *itertools.chain(*service.submitted)])
    assert not OpenBatches(tmp_path / "refinery.duckdb").folder.exists()


def test_batched_answers_cost_half_and_serve_direct_requests(tmp_path, service):
    path = write_project(tmp_path, service)
    usage = refine(path, *BATCH)["rewritten"].usage
    assert usage.cost == pytest.approx(DIRECT_PRICE + (ROWS - 1) * DIRECT_PRICE / 2)
    assert (usage.sent, usage.prompt_tokens) == (ROWS, ROWS * PROMPT_TOKENS)
    again = refine(path, "graph.rewritten.on_error=drop")["rewritten"]
    assert (again.ran, again.usage.sent, again.usage.cached) == (ROWS, 0, ROWS)


def test_raw_completions_go_to_their_own_endpoint(tmp_path, service):
    more = "  made: {op: synthesize, from: source, kind: magpie, n: 4, min_cosine: null, min_words: 1, max_tries: 4}\n"
    path = write_project(tmp_path, service, more)
    refine(path, *BATCH, "models.self.tokenizer=lab")
    assert {batch["endpoint"] for batch in service.batches.values()} == {"/v1/chat/completions", "/v1/completions"}
    assert {batch["status"] for batch in service.batches.values()} == {"completed"}


@pytest.mark.parametrize(("limit", "value"), [("requests", 4), ("bytes", 1000)])
def test_batches_are_split_at_the_limits(tmp_path, service, monkeypatch, limit, value):
    setattr(service, f"max_{limit}", value)
    monkeypatch.setattr(client, f"MAX_{limit.upper()}", value)
    assert not refine(write_project(tmp_path, service), *BATCH)["rewritten"].failed
    assert len(service.batches) >= 3 and len(service.billed) == ROWS - 1


@pytest.mark.parametrize("status", ["expired", "cancelled"])
def test_only_the_rest_of_an_unfinished_batch_is_sent_again(tmp_path, service, status):
    service.endings = [(status, 0.5)]
    path = write_project(tmp_path, service)
    assert read_rows(path, refine(path, *BATCH, "models.self.retries=0")) == direct_rows(tmp_path)
    assert [len(batch) for batch in service.submitted] == [11, 5] and not repeated(service.billed)


def test_batches_that_run_nothing_use_up_the_retries(tmp_path, service):
    service.endings = [("expired", 0.0)] * 9
    result = refine(write_project(tmp_path, service), *BATCH, "limits.failed=1")["rewritten"]
    assert (len(service.batches), result.transient, result.failed) == (2, ROWS - 1, {"timeout": ROWS - 1})


def test_a_server_error_in_a_line_is_retried(tmp_path, service):
    failing = once("What is number 9?", refusal(500, "The server had an error"))
    service.override = lambda body: failing(body["messages"][-1]["content"])
    result = refine(write_project(tmp_path, service), *BATCH)["rewritten"]
    assert [len(batch) for batch in service.submitted] == [11, 1] and not result.failed


@pytest.mark.parametrize("at_creation", [False, True])
def test_a_full_queue_gives_smaller_batches(tmp_path, service, at_creation):
    service.max_enqueued, service.refuses_at_creation = 4, at_creation
    assert not refine(write_project(tmp_path, service), *BATCH)["rewritten"].failed
    assert len(service.billed) == ROWS - 1 and not repeated(service.billed)
    assert service.deleted == service.files.keys()


def test_batches_grow_again_once_the_queue_is_free(tmp_path, service):
    def free_after_six(call: str) -> None:
        service.max_enqueued = 100 if len(service.batches) > 6 else 0

    service.before = free_after_six
    assert not refine(write_project(tmp_path, service, rows=16), *BATCH)["rewritten"].failed
    assert [len(each) for each in service.submitted] == [15, 7, 3, 1, 1, 1, 1, 2, 4, 8]


@pytest.mark.parametrize("at_creation", [False, True])
def test_a_queue_that_stays_full_ends_the_run(tmp_path, service, monkeypatch, at_creation):
    monkeypatch.setattr(queue, "BLOCKED_SECONDS", 0.3)
    service.max_enqueued, service.refuses_at_creation = 0, at_creation
    with pytest.raises(UserError, match="queue has been full"):
        refine(write_project(tmp_path, service), *BATCH)
    assert not OpenBatches(tmp_path / "refinery.duckdb").read_records()


def test_a_file_that_cannot_be_deleted_is_named_and_costs_no_answer(tmp_path, service, caplog):
    service.before = once("DELETE", refusal(403, "Not allowed."))
    assert not refine(write_project(tmp_path, service), *BATCH)["rewritten"].failed
    assert "file-0 could not be deleted" in caplog.text and service.deleted == {"file-1"}


def test_a_failed_batch_stops_the_run_with_its_reason(tmp_path, service):
    service.max_requests = 3
    with pytest.raises(UserError, match=r"models.self: batch_0 failed \(too_many_tasks"):
        refine(write_project(tmp_path, service), *BATCH)
    assert not OpenBatches(tmp_path / "refinery.duckdb").read_records()


@pytest.mark.parametrize("hook", ["before", "after"])
def test_an_unconfirmed_creation_gives_one_batch(tmp_path, service, hook):
    setattr(service, hook, once("POST /batches", refusal(502, "Bad gateway")))
    assert not refine(write_project(tmp_path, service), *BATCH)["rewritten"].failed
    assert len(service.batches) == 1


def test_polling_outlasts_an_outage(tmp_path, service):
    outage = iter(range(6))
    service.before = lambda call: refusal(503, "Down") if "/batches/" in call and next(outage, None) else None
    assert not refine(write_project(tmp_path, service), *BATCH, "models.self.retries=0")["rewritten"].failed
    assert len(service.batches) == 1 and next(outage, None) is None


@pytest.mark.parametrize("response", [refusal(404, "Not found"), (200, b"<html>"), (200, {"error": "Unknown path"})])
def test_a_service_without_batches_is_named_before_anything_is_paid(tmp_path, service, response):
    service.before = once("GET /batches", response)
    with pytest.raises(UserError) as raised:
        refine(write_project(tmp_path, service), *BATCH)
    assert str(raised.value) == f"models.self: {service.url} has no Batch API like OpenAI's; remove `batch: true`"
    assert not service.direct


def test_a_missing_sdk_names_the_extra(tmp_path, service, monkeypatch):
    monkeypatch.setitem(sys.modules, "openai", None)
    with pytest.raises(UserError, match=r"needs openai.*\[batch\]"):
        refine(write_project(tmp_path, service), *BATCH)


def test_no_batch_is_submitted_while_direct_requests_fail(tmp_path, service):
    service.override = lambda body: refusal(400, "Invalid value for 'reasoning_effort'.")
    with pytest.raises(UserError, match="reasoning_effort"):
        refine(write_project(tmp_path, service, rows=200), *BATCH)
    assert not service.files


def test_rows_that_fail_at_once_do_not_count_as_the_first_rows(tmp_path, service):
    """One row in ten fails in its template, long before any batch ends."""
    prompt = "graph.rewritten.prompt='{{ question }} {{ 1 // (answer[-1] | int) }}'"
    path = write_project(tmp_path, service, rows=100)
    result = refine(path, *BATCH, prompt, "limits.after=5", "limits.failed=0.2")["rewritten"]
    assert result.failed == {"template_error": 10}


def test_the_budget_is_reserved_at_submission(tmp_path, service):
    """Every answer is as long as it may be."""
    usage = {"prompt_tokens": 100, "completion_tokens": 50}
    choices = [{"message": {"content": "long"}, "finish_reason": "stop"}]
    service.override = lambda body: (200, {"choices": choices, "usage": usage})
    path = write_project(tmp_path, service, rows=40)
    with pytest.raises(UserError, match=r"budget of \$1.5 is left.*raise `budget`"):
        refine(path, *BATCH, "models.self.budget=1.5")
    assert 0.75 < 0.2 * len(service.direct) + 0.1 * len(service.billed) <= 1.5
    refine(path, *BATCH)
    assert len(service.direct + service.billed) == 40


def test_credentials_of_the_environment_are_not_sent(tmp_path, service, monkeypatch):
    monkeypatch.setenv("OPENAI_CUSTOM_HEADERS", "X-Key: of-another-service\nauthorization: Bearer of-another-service")
    for name in ("OPENAI_API_KEY", "OPENAI_ADMIN_KEY", "OPENAI_ORG_ID", "OPENAI_PROJECT_ID"):
        monkeypatch.setenv(name, "of-another-service")
    refine(write_project(tmp_path, service), *BATCH)
    assert service.batches and "of-another-service" not in str(service.headers)


def test_an_open_batch_is_awaited_after_batch_is_switched_off(tmp_path, service):
    path = write_project(tmp_path, service)
    leave_batch_open(path, service)
    service.endings = [("cancelled", 0.5)]
    refine(path)
    assert (len(service.batches), len(service.billed), len(service.direct)) == (1, 6, 6)


def test_answers_that_no_row_awaits_are_stored(tmp_path, service):
    path = write_project(tmp_path, service)
    leave_batch_open(path, service)
    refine(path, *BATCH, "graph.rewritten.temperature=0.1")
    assert refine(path)["rewritten"].usage.sent == 0


def test_a_batch_that_the_service_lost_names_its_record(tmp_path, service):
    path = write_project(tmp_path, service)
    leave_batch_open(path, service)
    service.batches.clear()
    (record,) = tmp_path.glob("*.batches/*.json")
    with pytest.raises(UserError, match=f"has no batch batch_0.*delete {record}"):
        refine(path, *BATCH)
    record.unlink()
    assert not refine(path, *BATCH)["rewritten"].failed


def test_plan_and_status_show_price_rounds_and_open_batches(tmp_path, service):
    path = write_project(tmp_path, service, FUSED)
    batch = [part for override in BATCH for part in ("--set", override)]
    leave_batch_open(path, service)
    planned = call("plan", str(path), *batch, "--json").json
    assert planned["batch"] == {"rounds": {"rewritten": 1, "fused": 4}, "submitted": 11}
    assert planned["steps"][1]["estimate"]["cost"] == pytest.approx(11 * DIRECT_PRICE / 2)
    assert "at most 3 rounds of waiting" in call("plan", str(path), "--set", BATCH[0]).out
    assert "rewritten: batch_0 validating, 0 of 11 requests" in call("status", str(path)).out
    assert [each["batch_id"] for each in call("status", str(path), "--json").json["batches"]] == ["batch_0"]
    refine(path, *BATCH)
    assert len(service.batches) == 5 and "batches" not in call("status", str(path), "--json").json


def test_a_preview_sends_directly(tmp_path, service):
    done = call("preview", str(write_project(tmp_path, service)), "--set", BATCH[0])
    assert done.code == 0 and service.direct and not service.batches


# ---- kills

KILLS = 20
CALLS = ("POST /files", "POST /batches", "GET /batches/", "GET /files/")
REFINE = """
from refinery.graph.run import run_graph
from refinery.models.batch import client, queue
from refinery.spec.load import load_spec
from refinery.store.store import Store
vars(queue).update(waits)
client.MAX_REQUESTS = 8
spec = load_spec(path, overrides)
run_graph(spec, Store(spec.store_path))
"""


def run_and_kill(path: Path, service: Service, wanted: str, when: str, delay: float) -> None:
    """Kill a run at its first call that begins with `wanted`: before the service acts on it, after that but before the
    response is sent, or `delay` seconds later."""
    process = killing.context().Process(target=exec, args=(REFINE, {"path": path, "overrides": BATCH, "waits": WAITS}))
    reached = threading.Event()

    def strike(call: str) -> Response | None:
        if reached.is_set() or not call.startswith(wanted):
            return None
        if when != "later":
            os.kill(process.pid, signal.SIGKILL)
        reached.set()
        return None if when == "later" else refusal(500, "Nobody reads this")

    setattr(service, "before" if when == "before" else "after", strike)
    process.start()
    while not reached.wait(0.05) and process.is_alive():
        pass
    time.sleep(delay)
    process.kill()
    process.join()
    assert process.exitcode == -signal.SIGKILL, f"the run ended before {wanted}"
    service.before = service.after = lambda call: None


def test_twenty_kills_submit_no_request_twice(tmp_path, service):
    service.override, rows, rng = fail_some_rows, 60, random.Random(0)
    graph = FUSED.replace("rounds: 2", "rounds: 3") + ASKED
    path = write_project(tmp_path, service, graph, rows)
    moments = list(itertools.product(CALLS, ("before", "after", "later")))
    moments += rng.sample(moments, KILLS - len(moments))
    rng.shuffle(moments)
    in_flight = set()
    for wanted, when in moments:
        run_and_kill(path, service, wanted, when, rng.uniform(0, 0.03))
        in_flight.update(service.direct[-2:])  # a kill may lose the answer to each model's one direct request
    assert read_rows(path, refine(path, *BATCH)) == direct_rows(tmp_path, graph, rows, override=fail_some_rows)
    submitted = list(itertools.chain(*service.submitted))
    assert len(submitted) > 3 * rows and not repeated(submitted)
    assert set(repeated([*submitted, *service.direct])) <= in_flight
    assert {batch["status"] for batch in service.batches.values()} == {"completed"}, "each was followed to its end"
