"""The HTTP client of every served model: sends a request to one of the model's servers, and retries if that may help
(HTTP 429, 5xx, lost connections). It limits the requests in flight and does not inspect their bodies."""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from refinery.errors import RowError, UserError
from refinery.errors.secrets import MASK, mask_secrets, remember_secret, remember_url, url_secrets
from refinery.models.http import Answer, Failure, Pace, Wire, wait_before
from refinery.models.interface import Counts
from refinery.models.refusals import Refusal, heard, meaning
from refinery.models.settings import ModelSpec

HOPELESS = 20
"""The run stops after this many requests fail permanently, if none has ever succeeded."""
NEVER_REACHED_TRIES = 3
"""Tries when no server has ever answered: a wrong address should be reported quickly."""
FIRST_AWAY, LONGEST_AWAY = 0.5, 10.0
"""Seconds for which an unreachable server is skipped; grows by half each time."""
UNWELL, REST = 5, 5.0
"""After UNWELL consecutive failures a server is skipped for REST seconds, if there are other servers."""
LONGER = 4
"""Largest multiple of the timeout for a retry after timing out: the tokens of a timed-out try may still be billed."""
TRANSIENT = ("server_error", "timeout", "rate_limited", "unfinished", "refused")
"""Request failures that may not recur in another run."""
OTHERWISE = "otherwise"
"""Failure reason: the server rejected a field, and the next try does without it."""


@dataclass(slots=True, eq=False)
class Endpoint:
    """One server: its address, its load, and when it may get requests again."""

    base: str
    pace: Pace
    in_flight: int = 0
    bad: int = 0
    answered: bool = False
    away_since: float | None = None
    """When it was first found unreachable, if it has not been reached since."""
    away_for: float = FIRST_AWAY
    rest_until: float = 0.0
    probing: bool = False
    """It refused a field, and has not answered since."""

    @property
    def room(self) -> int:
        """The limit on requests in flight: 1 while probing whether the server is back, or which fields it accepts."""
        return self.pace.room if self.away_since is None and not self.probing else 1

    def reached(self) -> None:
        self.answered = True
        if self.away_since is not None:
            self.away_since, self.away_for, self.rest_until = None, FIRST_AWAY, 0.0

    def unreachable(self, now: float) -> None:
        if self.away_since is None:
            self.away_since = now
        if self.rest_until <= now:
            self.rest_until = now + self.away_for
            self.away_for = min(1.5 * self.away_for, LONGEST_AWAY)


def address(base: str, path: str) -> str:
    """Append `path` to a base address, keeping its query at the end: Azure's deployments have ?api-version= there."""
    place, mark, query = base.partition("?")
    return place.rstrip("/") + path + mark + query


class ServerPool:
    """All servers of one model. `ask` raises RowError if a request failed permanently, UserError if all would.

    Each server has at most `concurrency` requests in flight, fewer if its Pace says so; requests waiting for a retry do
    not count. The least loaded server is used first.
    """

    def __init__(self, urls: Sequence[str], place: str, settings: ModelSpec):
        self.place, self.settings, self.counts = place, settings, Counts()
        self.key = settings.api_key.get_secret_value() if settings.api_key else ""
        remember_secret(self.key)  # a vLLM engine's is made for the run
        self.move(urls)
        self._wire: Wire | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._waiting: deque[asyncio.Future[Endpoint]] = deque()
        self._answered = self._failed = 0
        self._answered_at = -math.inf
        self.trusted = False
        """Set if an earlier run got answers: a rejected request then says nothing about the others."""
        self._stop: UserError | None = None
        self._idle: asyncio.Event | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def ask[Found](
        self,
        path: str,
        body: Callable[[], bytes],
        read: Callable[[bytes], Found],
        refused: Callable[[str], None] = lambda words: None,
    ) -> Found:
        """POST `body()` to `path` under a base address and return `read` of the response. `read` may raise Failure, to
        retry, or RowError. `refused` receives the reason for a rejection; if `body()` has changed since, the request is
        sent again."""
        wire, most = self._open(), self.settings.total_timeout
        tries, used, avoid, began, longer = 0, 0, None, 0.0, 1
        while True:
            server = self._free(avoid) or await self._slot(first=tries > 0)
            if self._stop:
                self._leave(server)
                raise await self._stopped()
            start, sent = time.perf_counter(), body()
            began = began or start
            try:
                answer = await self._post(wire, address(server.base, path), sent, began, self.settings.timeout * longer)
                server.reached()
                if answer.status != 200:
                    refusal = heard(answer.status, answer.content, answer.retry_after)
                    error = self.error_for(refusal, server.base)
                    if isinstance(error, Failure) and error.reason == "bad_request" and body() == sent:
                        refused(refusal.about)
                    raise error if body() == sent else Failure(OTHERWISE, error.args[-1])
                found = read(answer.content)
            except Failure as failure:
                self._leave(server, failure)
                tries += 1
                used += self._uses_up(server, failure)
                longer = min(2 * longer, LONGER) if failure.reason == "timeout" else longer
                soon = failure.reason in ("unreachable", OTHERWISE)
                wait = 0.0 if soon else wait_before(tries if failure.wait is None else used, failure.wait)
                late = most and time.perf_counter() + wait - began > most
                if late and not soon:
                    detail = f"no answer within {most:g} s and {tries} tries; the last: {failure.detail}"
                    failure = Failure("timeout", detail, retry=False)
                if self._stop or not failure.retry or used > self._allowed(failure):
                    raise await self._given_up(failure, tries) from None
                self.counts.retries += 1
                avoid = server if len(self.servers) > 1 and failure.reason != OTHERWISE else None
                await asyncio.sleep(wait)
            except RowError:
                self._note_answer()
                self._leave(server)
                raise
            except UserError as error:  # requests in flight may be billed
                self._leave(server)
                self.halt(error)
                raise await self._stopped() from None
            except BaseException:
                self._leave(server)
                raise
            else:
                self._note_answer()
                server.probing = False
                self._leave(server)  # a waiter gets the slot once the caller has recorded this answer
                return found

    def move(self, urls: Sequence[str]) -> None:
        """Send requests to these addresses from now on."""
        for url in urls:
            remember_url(url)
        self._secrets = [secret for url in urls for secret in url_secrets(url)] + [self.key] * bool(self.key)
        self.servers = [Endpoint(url.rstrip("/"), Pace(self.settings.concurrency)) for url in urls]

    def halt(self, error: UserError) -> None:
        """Send nothing more: requests in flight are awaited, all others raise `error`."""
        self._stop = self._stop or error
        self._idle = self._idle or asyncio.Event()
        if not self.counts.in_flight:
            self._idle.set()
        self._wake()

    @property
    def halted(self) -> UserError | None:
        """Why nothing more is sent, if so."""
        return self._stop

    async def close(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        if self._wire:
            await self._wire.close()
            self._wire = None

    def clean(self, text: str) -> str:
        """Return a server's message as one short line, with credentials masked, however short they are."""
        text = mask_secrets(text[:10_000])
        for secret in self._secrets:
            text = text.replace(secret, MASK)
        return " ".join(text.split())[:300]

    def error_for(self, refusal: Refusal, address: str = "") -> Exception:
        """Return the exception to raise for this refusal."""
        return meaning(
            refusal,
            self.clean(refusal.words),
            place=self.place,
            address=address or self.addresses,
            model=self.settings.model,
            key=bool(self.key),
            answers=self.trusted or self._answered > 0,
        )

    # ---- slots

    def _free(self, avoid: Endpoint | None = None) -> Endpoint | None:
        """Take a slot at the least loaded server. Return None if there is none, or other requests are waiting."""
        return None if self._waiting else self._take(avoid)

    def _take(self, avoid: Endpoint | None = None) -> Endpoint | None:
        best, least = None, 2.0
        now = time.perf_counter()
        for server in self.servers:
            room = server.room
            if server.in_flight >= room or server.rest_until > now:
                server.pace.full = True
                continue
            load = server.in_flight / room + (server is avoid)
            if load < least:
                best, least = server, load
        if best:
            best.in_flight += 1
            self.counts.in_flight += 1
        return best

    async def _slot(self, first: bool) -> Endpoint:
        assert self._loop
        future: asyncio.Future[Endpoint] = self._loop.create_future()
        (self._waiting.appendleft if first else self._waiting.append)(future)
        self._wake()
        try:
            return await future
        except asyncio.CancelledError:
            if future.done() and not future.cancelled():
                self._leave(future.result())
            raise

    def _wake(self) -> None:
        """Give free slots to waiting requests. If a server is paused, check again when its pause ends."""
        while self._waiting:
            if self._waiting[0].done():
                self._waiting.popleft()
            elif self._stop:
                server = self.servers[0]
                server.in_flight += 1
                self.counts.in_flight += 1
                self._waiting.popleft().set_result(server)
            elif server := self._take():  # type: ignore[assignment]
                self._waiting.popleft().set_result(server)
            else:
                break
        if self._waiting and not self._timer and self._loop:
            now = time.perf_counter()
            if resting := [server.rest_until for server in self.servers if server.rest_until > now]:
                self._timer = self._loop.call_later(min(resting) - now + 0.01, self._look_again)

    def _look_again(self) -> None:
        self._timer = None
        self._wake()

    def _leave(self, server: Endpoint, failure: Failure | None = None) -> None:
        server.in_flight -= 1
        self.counts.in_flight -= 1
        if failure is None:
            server.bad = 0
        if failure is None or failure.reason == "rate_limited":
            server.pace.reply(failure is not None)
        if failure and failure.reason == "timeout":
            server.pace.time_out()
        if failure and failure.reason == "rate_limited" and failure.wait and server.pace.room == 1:
            server.rest_until = time.perf_counter() + failure.wait  # earlier requests would be refused too
        if self._waiting:
            self._wake()
        if self._idle and not self.counts.in_flight:
            self._idle.set()

    # ---- failures

    def _note_answer(self) -> None:
        self._answered += 1
        self._answered_at = time.perf_counter()

    def _uses_up(self, server: Endpoint, failure: Failure) -> bool:
        """Whether this failure counts against `retries`. Once a server has answered, being unreachable or rate-limited
        does not, until `patience` runs out."""
        now = time.perf_counter()
        if failure.reason == OTHERWISE:
            server.probing = True
            return False
        if failure.reason != "unreachable":
            server.bad += failure.reason in ("server_error", "timeout")
            if server.bad >= UNWELL and len(self.servers) > 1:
                server.rest_until, server.bad = now + REST, 0
            return failure.reason != "rate_limited" or now - self._answered_at > self.settings.patience
        server.unreachable(now)
        if not any(each.answered for each in self.servers):
            return True
        away = [each.away_since for each in self.servers]
        if all(since is not None and now - since > self.settings.patience for since in away):
            self._stop = self._stop or UserError(
                f"{self.place}: cannot reach {self.addresses} for {self.settings.patience:g} s ({failure.detail}); "
                "run the same command again when it is back"
            )
            self._wake()
        return False

    def _allowed(self, failure: Failure) -> int:
        if failure.reason == "unreachable" and not self._answered:
            return min(self.settings.retries, NEVER_REACHED_TRIES - 1)
        return self.settings.retries

    @property
    def addresses(self) -> str:
        return ", ".join(server.base for server in self.servers)

    async def _given_up(self, failure: Failure, tries: int) -> Exception:
        """Return the error for a request that is not retried. A UserError stops all others, too."""
        if not (self.trusted and failure.reason == "bad_request"):
            self._failed += 1
        if not self._stop and failure.reason == "unreachable":
            self._stop = UserError(f"{self.place}: cannot reach {self.addresses} ({failure.detail}, {tries} tries)")
        elif not self._stop and not self._answered and self._failed >= HOPELESS:
            self._stop = UserError(f"{self.place}: no answer to {self._failed} requests; the last: {failure.detail}")
        if self._stop:
            self._wake()
            return await self._stopped()
        return RowError(failure.reason, failure.detail, transient=failure.reason in TRANSIENT)

    async def _stopped(self) -> UserError:
        """Wait until requests in flight are answered and recorded, and return the error that stopped the run."""
        if self._idle:
            await self._idle.wait()
            await asyncio.sleep(0.02)
        assert self._stop
        return self._stop

    # ---- connections

    def _open(self) -> Wire:
        """Return the Wire, created on first use. Waiters and counts are reset for each new event loop: a training run
        queries its teacher from one loop after another."""
        loop = asyncio.get_running_loop()
        if self._wire is None or self._loop is not loop:
            self._loop, self._waiting, self._timer = loop, deque(), None
            self._idle = asyncio.Event() if self._idle else None
            self.counts.in_flight = 0
            for server in self.servers:
                server.in_flight = 0
        if self._wire is None:
            try:
                self._wire = Wire([server.base for server in self.servers], key=self.key)
            except ValueError as error:
                raise UserError(f"{self.place}: base_url {self.addresses}: {error}") from None
        return self._wire

    async def _post(self, wire: Wire, url: str, body: bytes, began: float, timeout: float) -> Answer:
        if self.settings.total_timeout:
            timeout = min(timeout, max(0.001, self.settings.total_timeout - (time.perf_counter() - began)))
        try:
            return await wire.post(url, body, timeout)
        except Failure as failure:
            failure.detail = self.clean(failure.detail)
            raise
        except ValueError as error:
            raise UserError(f"{self.place}: base_url {error}") from None
