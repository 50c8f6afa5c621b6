"""One POST to one server: its response or failure, the concurrency limit, and the backoff between tries.

pyreqwest (Rust's reqwest) sends and reads outside the GIL, and a request takes a third of the time it takes in aiohttp;
the official client caps one process near 950 requests a second. The API key appears only in headers, never in a digest,
a log, a message or the store.
"""

import asyncio
import email.utils
import json
import math
import os
import random
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from pyreqwest.client import ClientBuilder
from pyreqwest.exceptions import BuilderError, PyreqwestError, RequestError, RequestTimeoutError
from pyreqwest.response import Response

LONGEST_BODY = 1 << 26
"""Maximum response size in bytes."""
DEEPEST_BODY = 64
"""Maximum nesting of a response's JSON; a chat completion with log-probabilities has ten levels."""
MOST_TOKENS = 1 << 30
"""A count of tokens in one response's usage that cannot be true, and would overflow the store's sums."""
IDLE = 4.0
"""Seconds for which a connection is kept for the next request; many servers close theirs after five."""
CONNECT = 10.0
"""Connect timeout in seconds."""
CONNECTING = "(Connect)"
"""Marks an error raised while connecting; the exception's class does not distinguish that from a later reset."""
LOOPBACK = {"localhost", "127.0.0.1", "::1"}
BUNDLES = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""Variables that name further authorities for requests, and so on many firms' machines. SSL_CERT_FILE needs no help."""
UNKNOWN_ISSUER = "name the file of your authority's certificate in SSL_CERT_FILE"


class Failure(Exception):
    """One failed try. `retry`: another try may succeed. `wait`: seconds that the server asked to wait first."""

    def __init__(self, reason: str, detail: str, *, retry: bool = True, wait: float | None = None):
        super().__init__(reason, detail)
        self.reason, self.detail, self.retry, self.wait = reason, detail, retry, wait


class Answer(NamedTuple):
    status: int
    retry_after: str | None
    content: bytes


class Wire:
    """Connections to some servers."""

    def __init__(self, urls: Sequence[str], *, key: str):
        headers = {"Content-Type": "application/json"}
        if key:
            headers["Authorization"] = f"Bearer {key}"
        if key and any("api-version=" in url for url in urls):
            headers["api-key"] = key  # Azure deployments accept only directory tokens as Bearer
        builder = ClientBuilder().default_headers(headers).follow_redirects(False)
        builder = builder.pool_idle_timeout(timedelta(seconds=IDLE)).connect_timeout(timedelta(seconds=CONNECT))
        if {urlsplit(url).hostname for url in urls} <= LOOPBACK:
            builder = builder.no_proxy()
        for certificate in _read_authorities() if any(url.startswith("https:") for url in urls) else ():
            builder = builder.add_root_certificate_pem(certificate)
        self._client = builder.build()

    async def post(self, url: str, body: bytes, timeout: float) -> Answer:
        """POST `body`. `timeout` is in seconds, from connecting to the end of the response. Raises Failure if no
        complete response arrives, ValueError if `url` is not an http address. pyreqwest would lose a cancellation that
        coincides with the response; it is raised at the caller's next await."""
        try:
            answer = await self._post(url, body, timeout)
        except Failure:
            cancel_again()
            raise
        cancel_again()
        return answer

    async def _post(self, url: str, body: bytes, timeout: float) -> Answer:
        try:
            request = self._client.post(url).body_bytes(body).timeout(timedelta(seconds=timeout))
            async with request.build_streamed() as response:
                content = await _whole(response)
                return Answer(response.status, response.get_header("retry-after"), content)
        except BuilderError as error:
            raise ValueError(f"{url} is not an http address ({_causes(error)[-1]})") from None
        except RequestError as error:
            causes = _causes(error)
            connecting = any(CONNECTING in cause for cause in causes)
            if isinstance(error, RequestTimeoutError):
                late = f"no connection to {url} in time" if connecting else f"no answer within {timeout:g} s"
                raise Failure("unreachable" if connecting else "timeout", late) from None
            cause = causes[-1] + f"; {UNKNOWN_ISSUER}" * ("UnknownIssuer" in causes[-1])
            raise Failure("unreachable" if connecting else "server_error", cause) from None  # reset, torn, no HTTP

    async def close(self) -> None:
        await self._client.close()


def _read_authorities() -> list[bytes]:
    """What cannot be read of a bundle is left out; a server that needs it then fails with the cure."""
    with suppress(OSError):
        if path := next(filter(None, map(os.environ.get, BUNDLES)), None):
            found = re.findall(rb"(?s)-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", Path(path).read_bytes())
            return list(filter(_is_certificate, found))
    return []


def _is_certificate(text: bytes) -> bool:
    import ssl

    with suppress(ssl.SSLError, ValueError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text.decode("ascii"))
        return True
    return False


def cancel_again() -> None:
    """If this task's cancellation was swallowed, raise it again at the next await."""
    task = asyncio.current_task()
    if task and task.cancelling():
        task.cancel()


def _causes(error: PyreqwestError) -> list[str]:
    """Return the error messages, outermost first. The innermost says what happened; the others repeat the address."""
    details = getattr(error, "details", None) or {}
    return [str(error.message), *(str(cause["message"]) for cause in details.get("causes") or ())]


async def _whole(response: Response) -> bytes:
    length = response.get_header("content-length")
    if length is not None and length.isdigit() and int(length) <= LONGEST_BODY:
        return bytes(await response.bytes())
    parts, size = [], 0
    while (part := await response.body_reader.read_chunk()) is not None:
        parts.append(bytes(part))
        size += len(part)
        if size > LONGEST_BODY:
            raise Failure("bad_response", f"an answer of more than {LONGEST_BODY} bytes")
    return b"".join(parts)


def is_too_deep(value: Any) -> bool:
    """Whether parsed JSON has more than `DEEPEST_BODY` levels; reading or printing it could overflow the stack."""
    level = [value] if isinstance(value, dict | list) else []
    for _ in range(DEEPEST_BODY):
        items = (item for each in level for item in (each.values() if isinstance(each, dict) else each))
        if not (level := [item for item in items if isinstance(item, dict | list)]):
            return False
    return True


def load_json(content: str | bytes) -> Any:
    """Parse what a server sent. Raises ValueError if it is not JSON, or is nested too deeply."""
    with suppress(RecursionError):
        if not is_too_deep(value := json.loads(content)):
            return value
    raise ValueError(f"JSON nested more than {DEEPEST_BODY} levels deep")


# ---- how many at a time

START = 32
"""Initial limit on requests in flight, if the ceiling allows that many."""
GROWTH, GENTLE_GROWTH = 1.5, 1.05
"""Growth of the limit per round of replies: before the first sign of overload, and after it."""
TOLERATED = 0.05
"""Share of a round's replies that may be refusals without lowering the limit: some servers refuse sporadically."""
WORTH = 1.05
"""More requests in flight must give this much more throughput; else they only queue."""
HOLD = 40
"""Rounds before a higher limit is tried again."""


class Pace:
    """The limit on one server's requests in flight: it starts moderate, grows while throughput grows with it, and
    shrinks with the share of refusals (HTTP 429), at most once a round and by a quarter at most.

    A round is as many replies as the limit. The limit reacts to the share, not to single refusals: at a steady share s
    the limit shrinks by s/2 and grows by 5% a round, so that sporadic refusals cost little more than their own retries.
    """

    def __init__(self, ceiling: int):
        self.ceiling = ceiling
        self.limit = float(min(ceiling, START))
        self.room = int(self.limit)
        """The limit as a whole number."""
        self.full = False
        """Set by the caller when a request had to wait for a slot in this round."""
        self._growth = GROWTH
        self._best, self._at = 0.0, self.limit  # replies a second, and the limit that gave them
        self._hold = 0
        self._begin()

    def _begin(self) -> None:
        self._replies = self._refused = 0
        self._since = time.perf_counter()
        self.full = False

    def reply(self, refused: bool) -> None:
        self._replies += 1
        self._refused += refused
        if self._replies >= self.room:
            self._round()

    def time_out(self) -> None:
        """A slow server queues what it cannot take, so each request that waited in vain was one too many."""
        self.limit = max(1.0, self.limit - 1)
        self.room = math.floor(self.limit)
        self._growth, self._best = GENTLE_GROWTH, 0.0

    def _round(self) -> None:
        share = self._refused / self._replies
        rate = (self._replies - self._refused) / max(time.perf_counter() - self._since, 1e-6)
        if share > TOLERATED:
            self._growth = GENTLE_GROWTH
            self.limit = max(1.0, self.limit * (1 - min(share, 0.5) / 2) * GENTLE_GROWTH)
            self._best = 0.0
        elif self._hold:
            self._hold -= 1
        elif self.full:
            if rate > self._best * WORTH:
                self._best, self._at = rate, self.limit
            if self.limit > self._at * GROWTH:  # more in flight, no more done
                self.limit, self._growth, self._hold, self._best = self._at, GENTLE_GROWTH, HOLD, 0.0
            else:
                self.limit *= self._growth
        self.limit = min(self.limit, float(self.ceiling))
        self.room = max(1, math.floor(self.limit + 1e-9))
        self._begin()


# ---- how long to wait

FIRST_WAIT, LONGEST_WAIT = 0.25, 30.0
"""Backoff in seconds: the first wait and the longest. It doubles each time, with jitter."""
LONGEST_ASKED_WAIT = 3600.0
"""Seconds that a server may ask to wait; more than that stops the run (refinery/models/refusals.py)."""
UNITS = {"ms": 0.001, "milli": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
TIME = r"\d+(?:\.\d+)?\s*(?:ms|milliseconds?|s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?)(?![a-z])"
WAIT = re.compile(rf"(?:\bin|\bafter|\bwait|delay\W+)\s*(?:for |about |another )?((?:{TIME}[\s,]*(?:and )?)+)", re.I)


def wait_before(tries: int, asked: float | None) -> float:
    """Return the seconds to wait before the next try: exponential backoff from FIRST_WAIT, or the server's requested
    wait if longer (a server may ask for 1 s each time and stay busy past all tries). Jitter spreads retries out."""
    wait = min(FIRST_WAIT * 2 ** (tries - 1), LONGEST_WAIT) * random.uniform(0.5, 1.0)
    return wait if asked is None else max(wait, min(asked, LONGEST_ASKED_WAIT) + random.uniform(0, 0.1))


def seconds_asked(retry_after: str | None, words: str = "") -> float | None:
    """Return the wait in seconds from a Retry-After header (seconds or a date), else from the error text: "try again in
    1m2.5s". Return None if neither gives one."""
    if retry_after:
        try:
            found = float(retry_after)
            return max(0.0, found) if math.isfinite(found) else None
        except ValueError:
            pass
        try:
            return max(0.0, email.utils.parsedate_to_datetime(retry_after).timestamp() - time.time())
        except ValueError:
            pass
    if said := WAIT.search(words):
        parts = re.findall(r"([\d.]+)\s*(ms|milli|[smhd])", said[1], re.I)
        return sum(float(number) * UNITS[unit.lower()] for number, unit in parts)
    return None
