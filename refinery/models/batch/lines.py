"""The lines of a batch's input and output files."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from refinery.errors import RowError, UserError
from refinery.models.batch import client
from refinery.models.http import Failure, load_json
from refinery.models.interface import Reply, Request, Sampling
from refinery.models.openai import OpenAIModel
from refinery.models.refusals import heard
from refinery.models.servers import TRANSIENT

NOT_RUN = ("batch_expired", "batch_cancelled")
"""Error codes of requests that a batch did not get to. They are not billed."""

Result = Reply | RowError | UserError | Failure | None
"""What became of a request in a batch. Failure: it may be tried again. None: it was not run."""


@dataclass(frozen=True, slots=True)
class InputLine:
    request: Request
    endpoint: str
    text: bytes
    reserved: float
    """USD that the request can cost at most."""


def request_id(request: Request) -> str:
    """The line's `custom_id`. The digest alone does not cover max_tokens."""
    return f"{request.digest}-{request.sampling.max_tokens}"


def parse_request(stored: Mapping[str, Any]) -> Request:
    """Rebuild a request from its JSON."""
    sampling = Sampling(**{**stored["sampling"], "stop": tuple(stored["sampling"]["stop"])})
    return Request(stored["prompt"], sampling, stored["sample"], stored["digest"])


async def write_line(model: OpenAIModel, request: Request) -> InputLine:
    """The body is that of the direct request, byte for byte."""
    path, body = await model.write_body(request)
    head = f'{{"custom_id":"{request_id(request)}","method":"POST","url":"/v1{path}","body":'
    reserved = model.spec.cost(len(body), request.sampling.max_tokens, batched=True)  # no token is shorter than a byte
    return InputLine(request, f"/v1{path}", head.encode() + body + b"}\n", reserved or 0.0)


def split_lines(lines: Sequence[InputLine]) -> Iterator[list[InputLine]]:
    """Yield the lines as batches, each for one endpoint and within the service's limits."""
    for endpoint in dict.fromkeys(line.endpoint for line in lines):
        batch: list[InputLine] = []
        size = 0
        for line in (line for line in lines if line.endpoint == endpoint):
            if batch and (len(batch) == client.MAX_REQUESTS or size + len(line.text) > client.MAX_BYTES):
                yield batch
                batch, size = [], 0
            batch.append(line)
            size += len(line.text)
        yield batch


def parse_results(content: bytes) -> dict[str, Any]:
    """Map id to line, for an output or error file. Raises Failure if it is not JSON lines.

    orjson would refuse the whole file for half a surrogate pair in one answer.
    """
    try:
        return {line["custom_id"]: line for line in map(load_json, filter(bytes.strip, content.split(b"\n")))}
    except ValueError, KeyError, TypeError:
        raise Failure("bad_response", "the results are not JSON lines with a custom_id") from None


def read_result(model: OpenAIModel, request: Request, line: Mapping[str, Any]) -> Result:
    """Judge a line by the rules for a direct response, and charge the model for it."""
    response, error = line.get("response") or {}, line.get("error") or {}
    code = str(error.get("code"))
    if code in NOT_RUN:
        return None
    status = response.get("status_code") or (500 if "timeout" in code or "server" in code else 400)
    body = json.dumps(response.get("body") or {"error": error}).encode()
    try:
        if status != 200:
            raise model.servers.error_for(heard(status, body))
        return model.read_reply(request.prompt, request.sampling, body, batched=True)
    except Failure as failure:
        return failure if failure.retry else to_row_error(failure)
    except (RowError, UserError) as final:
        return final


def to_row_error(failure: Failure) -> RowError:
    return RowError(failure.reason, failure.detail, transient=failure.reason in TRANSIENT)
