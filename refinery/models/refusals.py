"""Classify HTTP errors: fail one row, retry (models/servers.py does that), or end the run.

Services differ in status, format and wording: an empty account is 402, 400, 403, 412 or 429, an overlong prompt 400,
413, 422 or 429. Each rule is defined once, here. Rules that match text read only the error, never the prompt that some
services echo with it.
"""

import re
from typing import Any, NamedTuple

from refinery.errors import RowError, UserError
from refinery.models.http import LONGEST_ASKED_WAIT, Failure, load_json, seconds_asked

LONGEST_REST = 120.0
"""Cap, in seconds, on the wait that an overloaded server may request; it often recovers sooner."""

TOO_LONG = re.compile(
    r"context.?(length|window|size|limit)|maximum (context|prompt|input)|max_model_len|too long|too large for|"
    r"(prompt|input|request|messages?) (is |are |was )?too large|too many (input |prompt )?tokens|"
    r"reduce the (length|size)|number of tokens allowed|longer than the (model|max)|range of input length|"
    r"must have less than|tokens?\b.{0,80}must be <",
    re.IGNORECASE,
)
NEVER_FITS = re.compile(r"(request|prompt|input) too large", re.IGNORECASE)
"""Matches a rate-limit error for a request with more tokens than a minute's allowance."""
NO_MODEL = re.compile(r"model\b.*(not found|does not exist|not a valid model)|no such model", re.IGNORECASE)
VERSIONED = re.compile(r"/v\d")
NO_ENDPOINT = re.compile(r"\b(endpoint|route|path|url)\b", re.IGNORECASE)
NO_MONEY = re.compile(
    r"insufficient.?(quota|credit|balance|fund)|exceeded.(your.)?current.quota|balance.{0,30}(too low|insufficient)|"
    r"(used all|out of|no|any|more) (available |remaining )?credits\b|exceeded.{0,20}included credits|"
    r"budget.{0,20}exceeded|exceeded.?budget|over.?budget|(spend|spending|hard|usage).limits?\b|regain access|"
    r"(account|organi[sz]ation|team)\b.{0,60}(suspend|deactivated|not active|overdue|arrear|good standing)|"
    r"billing.not.active|arrearage|overdue|payment required|余额不足|欠费",
    re.IGNORECASE,
)
RATE = re.compile(r"per.?(second|minute|hour|day)|rate.?limit|try again in|retry (in|after)", re.IGNORECASE)
"""Matches a 429 that waiting will fix, even if its text also mentions quotas, credits or billing."""
MODERATED = re.compile(
    r"moderat|flagged|content.?(filter|management|restriction)|polic(y|ies)\b|\bsafety\b|inappropriate|"
    r"sensitive (content|information|word)|data.?inspection|prohibited",
    re.IGNORECASE,
)
PASSING = re.compile(r"json_validate_failed|temporar(y|ily)|please retry", re.IGNORECASE)
"""Matches a rejection that may not recur if the same request is sent again."""
LONGEST_REFUSAL = 1 << 20
"""Bytes of an error's body that are read."""


class Refusal(NamedTuple):
    """An error as a service sent it."""

    status: int
    words: str
    """The human-readable message."""
    about: str
    """The message plus the error codes."""
    wait: float | None = None
    """Seconds that it asks to wait."""


def heard(status: int, content: bytes, retry_after: str | None = None) -> Refusal:
    text = content[:LONGEST_REFUSAL].decode("utf-8", "replace")
    try:
        found = load_json(text)
    except ValueError:
        return Refusal(status, text, text, seconds_asked(retry_after, text))
    words = _words(found) or text
    codes = [str(each.get(key)) for each in _errors(found) for key in ("code", "type", "status", "param")]
    wait = seconds_asked(retry_after, text) if status in (429, 503) else None
    return Refusal(status, words, " ".join([words, *codes]), wait)


def _errors(found: Any) -> list[dict[str, Any]]:
    """Return the nested error objects, outermost first."""
    if isinstance(found, list):
        return [each for one in found for each in _errors(one)]
    return [found, *_errors(found.get("error"))] if isinstance(found, dict) else []


def _words(found: Any) -> str:
    if isinstance(found, list):
        return "; ".join(filter(None, map(_words, found)))
    if not isinstance(found, dict):
        return found if isinstance(found, str) else ""
    if "msg" in found:  # pydantic's format: location and message
        return " ".join(map(str, [*(found.get("loc") or ()), found["msg"]]))
    return next((words for key in ("error", "message", "detail", "title") if (words := _words(found.get(key)))), "")


def meaning(
    refusal: Refusal, detail: str, *, place: str, address: str, model: str = "", key: bool = True, answers: bool = False
) -> Exception:
    """Return RowError if the row cannot be answered, Failure if one try failed, UserError if every request would.

    `detail` is the text shown to the user. `answers`: the service has answered other requests with the same `key`.
    """
    status, about = refusal.status, refusal.about
    detail = f"HTTP {status}: {detail}" if detail else f"HTTP {status}"
    limited = status == 429 and (refusal.wait is not None or RATE.search(about) is not None)
    if status == 413 or ((NEVER_FITS if status == 429 else TOO_LONG).search(about) and status < 500):
        return RowError("prompt_too_long", detail)
    if status == 402 or (status < 500 and not limited and NO_MONEY.search(about)):
        return UserError(f"{place}: the account at {address} has nothing left to spend ({detail})")
    if status == 429 and (refusal.wait or 0) > LONGEST_ASKED_WAIT:
        hours = (refusal.wait or 0) / 3600
        return UserError(
            f"{place}: {address} asks to wait {hours:.1f} hours ({detail}); run the same command again then"
        )
    if status in (400, 403, 422, 451) and MODERATED.search(about):
        return RowError("refused", detail)
    if status in (401, 403) and not key:
        cure = 'api_key: "${NAME}" names the variable that holds one'
        return UserError(f"{place}: the server refused a request without a key (HTTP {status}); {cure}")
    if status == 401 or (status == 403 and not answers):
        return UserError(f"{place}: the server refused the api_key (HTTP {status})")
    if status == 403:  # e.g. a firewall that blocks this one prompt
        return Failure("refused", detail, retry=False)
    if 300 <= status < 400:
        return UserError(f"{place}: {address} sends requests to another address ({detail}); correct base_url")
    if status in (404, 405) and not NO_MODEL.search(about) and not VERSIONED.search(address):
        cure = "base_url goes up to and including /v1"
        return UserError(f"{place}: no API at {address} ({detail}); {cure}")
    if status == 404 or (status == 400 and NO_MODEL.search(about)):
        return UserError(f"{place}: no model {model!r} at {address} ({detail})")
    if status == 429:
        return Failure("rate_limited", detail, wait=refusal.wait)
    if status in (408, 409, 424, 425) or status >= 500 or PASSING.search(about):
        return Failure("server_error", detail, wait=refusal.wait and min(refusal.wait, LONGEST_REST))
    return Failure("bad_request", detail, retry=False)
