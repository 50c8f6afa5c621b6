"""The HTTP client of every served model: sends a request to one of the model's servers, and again where that may help
(HTTP 429, 5xx, lost connections). It limits how many requests are in flight, and does not look into their bodies."""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from refinery import old_names
from refinery.errors import RowError, UserError
from refinery.models.http import Answer, Failure, Pace, Wire, wait_before
from refinery.models.interface import Counts
from refinery.models.refusals import Refusal, heard, meaning
from refinery.models.settings import ModelSpec

Found = TypeVar("Found")

HOPELESS = 20
"""Requests that fail for good, none having ever succeeded, after which the run is stopped."""
NEVER_REACHED_TRIES = 3
"""Tries at servers of which none has answered once: a wrong address should be told soon."""
FIRST_AWAY, LONGEST_AWAY = 0.5, 10.0
"""Seconds for which a server that cannot be reached is left alone; half as long again each time."""
UNWELL, REST = 5, 5.0
"""A server that fails so many requests in a row is left alone for so many seconds while others can be asked."""
LONGER = 4
"""Times its timeout a request has at most after it ran into it: what was written until then may be paid for."""
TRANSIENT = ("server_error", "timeout", "rate_limited", "unfinished", "refused")
"""Failures of a request that another run may not see."""
OTHERWISE = "otherwise"
"""A request was refused for a field that the next try does without."""


@dataclass(slots=True, eq=False)
class Endpoint:
    """One address, what it is doing, and when it may be asked again."""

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
        """One request at a time finds out whether a server is back, or which fields it takes."""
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
    """`path` below a base address, whose query stays at the end: Azure's deployments have ?api-version= there."""
    place, mark, query = base.partition("?")
    return place.rstrip("/") + path + mark + query


class ServerPool:
    """All servers of one model. `ask` raises RowError for a request that failed for good and UserError where all would.

    At most `concurrency` requests are on the wire at each server, fewer while its pace says so; one that waits to be
    tried again is not among them. The least loaded server is asked first.
    """

    def __init__(self, urls: Sequence[str], place: str, settings: ModelSpec):
        self.place, self.settings, self.counts = place, settings, Counts()
        self.key = settings.api_key.get_secret_value() if settings.api_key else ""
        self.move(urls)
        self._wire: Wire | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._waiting: deque[asyncio.Future[Endpoint]] = deque()
        self._answered = self._failed = 0
        self._answered_at = -math.inf
        self.trusted = False
        """Set where an earlier run had answers: then a refused request tells of itself alone."""
        self._stop: UserError | None = None
        self._idle: asyncio.Event | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def ask(
        self,
        path: str,
        body: Callable[[], bytes],
        read: Callable[[bytes], Found],
        refused: Callable[[str], None] = lambda words: None,
    ) -> Found:
        """What `read` makes of the answer to `body()`, posted to `path` below a base address. `read` may raise Failure,
        for an answer to ask for again, and RowError. `refused` is told why a request was refused; a `body()` that has
        changed since is sent anew."""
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
            except UserError as error:  # what is on the wire may be paid for
                self._leave(server)
                self.halt(error)
                raise await self._stopped() from None
            except BaseException:
                self._leave(server)
                raise
            else:
                self._note_answer()
                server.probing = False
                self._leave(server)  # whoever waits for the slot has it once the caller has noted this answer
                return found

    def move(self, urls: Sequence[str]) -> None:
        """Ask at these addresses from now on."""
        self.servers = [Endpoint(url.rstrip("/"), Pace(self.settings.concurrency)) for url in urls]

    def halt(self, error: UserError) -> None:
        """Send nothing more: requests on the wire are awaited, all others raise `error`."""
        self._stop = self._stop or error
        self._idle = self._idle or asyncio.Event()
        if not self.counts.in_flight:
            self._idle.set()
        self._wake()

    async def close(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        if self._wire:
            await self._wire.close()
            self._wire = None

    def clean(self, text: str) -> str:
        """A server's words as one short line, without the key that it may repeat."""
        return " ".join((text.replace(self.key, "***") if self.key else text).split())[:300]

    def error_for(self, refusal: Refusal, address: str = "") -> Exception:
        """What to raise for it."""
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
        """Take a slot at the least loaded server. None where there is no slot, or others wait for one."""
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
        """Give free slots to waiting requests. Where a server is resting, look again when its rest is over."""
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
        if failure and failure.reason == "rate_limited" and failure.wait and server.pace.room == 1:
            server.rest_until = time.perf_counter() + failure.wait  # whoever asks before that is refused as well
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
        """The error for a request that is not tried again. A UserError stops all others, too."""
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
        """Wait until requests on the wire are answered and noted, and return the error that stopped the run."""
        if self._idle:
            await self._idle.wait()
            await asyncio.sleep(0.02)
        assert self._stop
        return self._stop

    # ---- the wire

    def _open(self) -> Wire:
        """The wire, made on first use. What waits and is counted belongs to the event loop that is running: a training
        asks its teacher in one after the other."""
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


old_names.keep(__name__)
