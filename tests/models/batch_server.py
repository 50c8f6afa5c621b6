"""OpenAI's Files and Batches API on the loopback, with its documented states, limits and errors.

A batch moves on by one state each time it is retrieved, so no test waits for a clock. Output lines come in shuffled
order. Like OpenAI, the service refuses `top_k`, `min_p` and `repetition_penalty`.
"""

import contextlib
import json
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from email.parser import BytesParser
from http.server import BaseHTTPRequestHandler
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from tests.models.server import answer, handled_by

Response = tuple[int, Any]
UNKNOWN_FIELDS = ("top_k", "min_p", "repetition_penalty")
PROMPT_TOKENS, COMPLETION_TOKENS = 10, 3


def refusal(status: int, message: str, code: str | None = None) -> Response:
    return status, {"error": {"message": message, "type": "invalid_request_error", "param": None, "code": code}}


@dataclass
class Service:
    max_requests: int = 50_000
    max_bytes: int = 200_000_000
    max_enqueued: int = 10**9
    """Requests in all unfinished batches; OpenAI counts their tokens."""
    refuses_at_creation: bool = False
    """Whether a full queue is HTTP 400, as at Azure, and not a failed batch."""
    page: int = 2
    has_batches: bool = True
    endings: list[tuple[str, float]] = field(default_factory=list)
    """(status, share of requests that are run) of the first batches; later ones are completed."""
    override: Callable[[dict[str, Any]], Response | None] = lambda body: None
    """Answers a request in place of the model."""
    before: Callable[[str], Response | None] = lambda call: None
    """Called with "METHOD /path"; a response is sent in place of doing anything."""
    after: Callable[[str], Response | None] = lambda call: None
    """Called when the work is done; a response is sent in place of the real one."""
    url: str = ""
    direct: list[str] = field(default_factory=list)
    """The direct requests that were not refused, as JSON."""
    submitted: list[list[str]] = field(default_factory=list)
    """The requests of each batch that was created."""
    billed: list[str] = field(default_factory=list)
    """The requests that batches have run."""
    headers: list[dict[str, str]] = field(default_factory=list)
    files: dict[str, bytes] = field(default_factory=dict)
    deleted: set[str] = field(default_factory=set)
    batches: dict[str, dict[str, Any]] = field(default_factory=dict)

    def handle(self, method: str, target: str, content_type: str, content: bytes) -> Response:
        address = urlsplit(target)
        match method, address.path.split("/")[2:]:
            case "POST", ["chat", "completions"] | ["completions"]:
                status, reply = self._complete(body := json.loads(content))
                self.direct += [_canonical(body)] * (status == 200)
                return status, reply
            case _ if not self.has_batches:
                pass
            case "POST", ["files"]:
                return self._upload(content_type, content)
            case "GET", ["files", file_id, "content"] if file_id in self.files.keys() - self.deleted:
                return 200, self.files[file_id]
            case "DELETE", ["files", file_id] if file_id in self.files.keys() - self.deleted:
                self.deleted.add(file_id)
                return 200, {"id": file_id, "object": "file", "deleted": True}
            case "POST", ["batches"]:
                return self._create(json.loads(content))
            case "GET", ["batches"]:
                return self._list(dict(parse_qsl(address.query)))
            case "GET", ["batches", batch_id] if batch_id in self.batches:
                return 200, self._advance(self.batches[batch_id])
        return refusal(404, "Not found")

    def _complete(self, body: dict[str, Any]) -> Response:
        if unknown := [name for name in UNKNOWN_FIELDS if name in body]:
            return refusal(400, f"Unrecognized request arguments supplied: {', '.join(unknown)}")
        text = answer(body, "play")
        said = {"message": {"role": "assistant", "content": text}} if "messages" in body else {"text": text}
        usage = {"prompt_tokens": PROMPT_TOKENS, "completion_tokens": COMPLETION_TOKENS}
        return self.override(body) or (
            200,
            {"choices": [{"index": 0, **said, "finish_reason": "stop"}], "usage": usage},
        )

    def _upload(self, content_type: str, content: bytes) -> Response:
        form = BytesParser().parsebytes(f"Content-Type: {content_type}\r\n\r\n".encode() + content)
        parts: dict[Any, Any] = {part.get_param("name", header="content-disposition"): part for part in form.walk()}
        data, name = parts["file"].get_payload(decode=True), parts["file"].get_filename()
        if parts["purpose"].get_payload() != "batch" or not name.endswith(".jsonl"):
            return refusal(400, "Invalid file format for Batch API. Must be .jsonl")
        if len(data) > self.max_bytes:
            return refusal(400, "File is too large.")
        about = {"object": "file", "bytes": len(data), "filename": name, "purpose": "batch", "status": "processed"}
        return 200, {"id": self._store(data), "created_at": int(time.time()), **about}

    def _store(self, data: bytes) -> str:
        self.files[file_id := f"file-{len(self.files)}"] = data
        return file_id

    def _create(self, asked: dict[str, Any]) -> Response:
        if asked["input_file_id"] not in self.files or asked["completion_window"] != "24h":
            return refusal(400, "Invalid 'input_file_id' or 'completion_window'.")
        if self.refuses_at_creation and len(self._lines(asked)) > self.max_enqueued:
            return refusal(400, "The queue is full.", "token_limit_exceeded")
        batch = {**asked, "id": f"batch_{len(self.batches)}", "object": "batch", "status": "validating"}
        batch |= {"created_at": int(time.time()), "request_counts": {"total": 0, "completed": 0, "failed": 0}}
        self.batches[batch["id"]] = batch
        self.submitted.append([_canonical(line["body"]) for line in self._lines(batch)])
        return 200, batch

    def _list(self, query: dict[str, str]) -> Response:
        ids = list(reversed(self.batches))
        ids = ids[ids.index(query["after"]) + 1 :] if "after" in query else ids
        page = [self.batches[each] for each in ids[: min(self.page, int(query.get("limit", 20)))]]
        return 200, {"object": "list", "data": page, "has_more": len(page) < len(ids)}

    def _lines(self, batch: dict[str, Any]) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.files[batch["input_file_id"]].splitlines()]

    def _advance(self, batch: dict[str, Any]) -> dict[str, Any]:
        lines = self._lines(batch)
        if batch["status"] == "validating":
            code = self._find_mistake(batch, lines)
            errors = {"object": "list", "data": [{"code": code, "message": f"It is {code}.", "line": None}]}
            batch |= {"status": "failed", "errors": errors} if code else {"status": "in_progress"}
            batch["request_counts"]["total"] = 0 if code else len(lines)
        elif batch["status"] == "in_progress":
            batch["ending"] = self.endings.pop(0) if self.endings else ("completed", 1.0)
            batch["status"] = "cancelling" if batch["ending"][0] == "cancelled" else "finalizing"
        elif batch["status"] in ("cancelling", "finalizing"):
            self._finish(batch, lines, *batch.pop("ending"))
        return batch

    def _find_mistake(self, batch: dict[str, Any], lines: list[dict[str, Any]]) -> str | None:
        running = [each for each in self.batches.values() if each["status"] in ("in_progress", "finalizing")]
        mistakes = {
            "empty_file": not lines,
            "too_many_tasks": len(lines) > self.max_requests,
            "duplicate_custom_id": len({line["custom_id"] for line in lines}) < len(lines),
            "url_mismatch": any((line["method"], line["url"]) != ("POST", batch["endpoint"]) for line in lines),
            "model_mismatch": len({line["body"]["model"] for line in lines}) > 1,
            "token_limit_exceeded": len(lines) + sum(len(self._lines(each)) for each in running) > self.max_enqueued,
        }
        return next((code for code, made in mistakes.items() if made), None)

    def _finish(self, batch: dict[str, Any], lines: list[dict[str, Any]], status: str, share: float) -> None:
        random.Random(0).shuffle(lines)
        files: dict[str, list[str]] = {"output_file_id": [], "error_file_id": []}
        for number, line in enumerate(lines):
            code, result = 0, {"response": None, "error": {"code": f"batch_{status}", "message": "Not executed."}}
            if number < share * len(lines):
                code, body = self._complete(line["body"])
                result = {"response": {"status_code": code, "request_id": "req", "body": body}, "error": None}
                self.billed += [_canonical(line["body"])] * (code == 200)
            text = json.dumps({"id": f"batch_req_{number}", "custom_id": line["custom_id"], **result})
            files["output_file_id" if code == 200 else "error_file_id"].append(text + "\n")
        batch |= {key: self._store("".join(texts).encode()) for key, texts in files.items() if texts}
        batch["request_counts"] |= {"completed": len(files["output_file_id"]), "failed": len(files["error_file_id"])}
        batch["status"] = status


def _canonical(body: dict[str, Any]) -> str:
    return json.dumps(body, sort_keys=True)


@contextlib.contextmanager
def batch_service(**options: Any) -> Iterator[Service]:
    service, lock = Service(**options), threading.Lock()

    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            length = int(self.headers.get("Content-Length") or 0)
            content, call = self.rfile.read(length), f"{self.command} {urlsplit(self.path).path.removeprefix('/v1')}"
            if len(content) < length:  # the client was killed
                return
            with lock:
                service.headers.append(dict(self.headers))
                if not (response := service.before(call)):
                    response = service.handle(self.command, self.path, self.headers["Content-Type"], content)
                    response = service.after(call) or response
                status, body = response
                data = body if isinstance(body, bytes) else json.dumps(body).encode()
            with contextlib.suppress(ConnectionError):
                self.send_response(status)
                self.send_header("Content-Type", "application/octet-stream" if data is body else "application/json")
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_POST = do_DELETE = respond

        def log_message(self, *_: object) -> None:
            pass

    with handled_by(Handler) as address:
        service.url = f"{address}/v1"
        yield service
