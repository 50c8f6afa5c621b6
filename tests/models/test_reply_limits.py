"""A server's reply past the limits fails its row, whatever its status and wherever the excess stands."""

import json
from http.server import BaseHTTPRequestHandler
from typing import Any

import pytest

from refinery.errors import RowError
from refinery.models.batch.lines import parse_results
from refinery.models.http import DEEPEST_BODY, Failure
from refinery.models.interface import Reply
from tests.models.server import handled_by
from tests.models.test_openai import ask_many, run, spec

CHOICES = '"choices": [{"message": {"content": "Teal."}, "finish_reason": "stop"}]'


def nested(levels: int) -> str:
    return '{"error": ' * levels + '"odd"' + "}" * levels


def answer_to(body: str, status: int = 200) -> Any:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None: ...

    with handled_by(Handler) as address:
        return run(spec(f"{address}/v1", retries=0), ask_many(1))[0]


@pytest.mark.parametrize("levels", [900, 30_000])
@pytest.mark.parametrize(("status", "reason"), [(200, "bad_response"), (400, "bad_request"), (500, "server_error")])
def test_deep_json_fails_the_row(levels: int, status: int, reason: str) -> None:
    error = answer_to(nested(levels), status)
    assert isinstance(error, RowError) and error.reason == reason


def test_the_limit_of_nesting_is_exact() -> None:
    assert answer_to(f'{{{CHOICES}, "more": {nested(DEEPEST_BODY - 1)}}}').text == "Teal."
    assert "nested more than 64" in str(answer_to(f'{{{CHOICES}, "more": {nested(DEEPEST_BODY)}}}'))


@pytest.mark.parametrize(("count", "read"), [(7, 7), (-7, 0), (1e300, 0), (2**63, 0)])
def test_an_impossible_count_of_tokens_is_unreported(count: float, read: int) -> None:
    usage = json.dumps({"prompt_tokens": 0, "completion_tokens": count})
    assert answer_to(f'{{{CHOICES}, "usage": {usage}}}') == Reply("Teal.", "stop", 0, read)


def test_an_error_code_of_thousands_of_digits_fails_the_row() -> None:
    assert answer_to(json.dumps({"error": {"code": "4" * 5000}})).reason == "bad_response"


def test_deep_json_in_the_results_of_a_batch_is_a_bad_response() -> None:
    with pytest.raises(Failure, match="bad_response"):
        parse_results(f'{{"custom_id": "a", "response": {nested(30_000)}}}'.encode())
