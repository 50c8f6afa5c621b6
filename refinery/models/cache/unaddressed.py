"""Replies in a store that do not name the server that they came from, or name another."""

import logging
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial, reduce
from typing import Any

import yaml

from refinery.errors import UserError
from refinery.models.settings import ANY_SERVER, AT, shorten_address, without_address
from refinery.store.answers import ANSWERS, LOOKUP_BATCH, StoredAnswers, reusable
from refinery.store.batching import Batcher
from refinery.store.store import Row, Store, now


class Unaddressed:
    """A served model's answers that were stored under its name alone, as up to Refinery 0.4.0. One is reused if the run
    during which it arrived had this server's address in its spec."""

    def __init__(self, store: Store, identity: str):
        self._name, _, address = identity.rpartition(AT)
        self.periods: dict[StoredAnswers, list[tuple[datetime, datetime]]] = {}
        for each in (store, *store.beside.stores) if self._name else ():
            with suppress(UserError):  # another run holds it
                if each.has_answers(self._name) and (periods := list(self._list_periods(each, address))):
                    self.periods[each] = periods
        self._lookups: dict[str, Batcher[str, list[Row]]] = {
            table: Batcher(partial(self._read, table), max_batch=LOOKUP_BATCH, name="unaddressed")
            for table in (ANSWERS if self.periods else ())
        }

    async def find(
        self, table: str, digest_under: Callable[[str], str], max_tokens: int = 0
    ) -> Mapping[str, Any] | None:
        """`digest_under`: gives the request's digest for a model's identity."""
        if not self.periods:
            return None
        return reusable(await self._lookups[table](digest_under(self._name)), max_tokens)

    def close(self) -> None:
        for lookup in self._lookups.values():
            lookup.close()

    def _list_periods(self, store: StoredAnswers, address: str) -> Iterator[tuple[datetime, datetime]]:
        next_start = now()
        for run in store.query("SELECT * FROM runs ORDER BY started_at DESC"):
            if _read_addresses(run, re.sub(r"\+[0-9a-f]{8}$", "", self._name)) == {address}:
                yield run["started_at"], run["finished_at"] or next_start
            next_start = run["started_at"]

    def _read(self, table: str, names: list[str]) -> list[list[Row]]:
        rows: dict[str, list[Row]] = {name: [] for name in names}
        for store, periods in self.periods.items():
            with suppress(UserError):
                for name, stored in store.answers(table, names, whole=True).items():
                    rows[name] += [row for row in stored if any(a <= row["created_at"] <= b for a, b in periods)]
        return [rows[name] for name in names]


def _read_addresses(run: Row, model: str) -> set[str]:
    """Return the first address of each entry for `model` in a run's spec. The spec is read as plain YAML, since it may
    have keys that no longer exist. A variable stays as it is written, and so equals no address."""
    # Another spec's store is not migrated, and may still have its overrides as comments.
    overrides = run.get("overrides") or re.findall(r"(?m)^# --set (.*)", run["spec"])
    try:
        spec = yaml.safe_load(run["spec"])
        for override in overrides:
            key, _, value = override.partition("=")
            *parents, last = key.split(".")
            if key.startswith("model"):
                reduce(lambda part, name: part.setdefault(name, {}), parents, spec)[last] = yaml.safe_load(value)
        if "models" in str(spec.get("matrix")):
            return set()
        entries = [each for each in spec["models"].values() if (each.get("model") or spec.get("model")) == model]
        served = [each for each in entries if each.get("backend") == "openai"]
        return {shorten_address(each.get("base_url") or each["base_urls"][0]) for each in served}
    except yaml.YAMLError, AttributeError, LookupError, TypeError:
        return set()


def mention_namesake(store: Store, identity: str, place: str) -> None:
    """Before replies are paid for again, say how to keep those of a server that has only moved."""
    name = without_address(identity)
    sql = "SELECT model FROM generations WHERE model = ? OR starts_with(model, ?) ORDER BY created_at DESC LIMIT 1"
    for row in store.query(sql, [name, name + AT]):
        address = row["model"].removeprefix(name).removeprefix(AT)
        origin, provider = (address, f"http://{address}") if address else ("an unknown address", ANY_SERVER)
        message = (
            f"the stored replies from {origin} are not reused; if it is the same model, set `provider: {provider}`"
        )
        logging.getLogger("refinery").warning(f"{place}: {message}")
