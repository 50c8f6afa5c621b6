"""The `evaluate.judge` model, which grades many answers at once. Replies are cached in the store like all others, so a
repeated evaluation sends no request twice."""

from collections.abc import Sequence
from typing import Any

from refinery.errors import RowError
from refinery.models import event_loop, identity
from refinery.models.services import Services
from refinery.ops._context import Context
from refinery.records import Message, digest
from refinery.spec.spec import Spec
from refinery.store.journal import Journal
from refinery.store.store import Store

MAX_TOKENS = 512


def of(spec: Spec, store: Store) -> Judge | None:
    """The judge that a spec names, if it names one."""
    return Judge(spec, store, spec.evaluate.judge) if spec.evaluate and spec.evaluate.judge else None


class Judge:
    """Calling it requires the store's run lock, like every request."""

    def __init__(self, spec: Spec, store: Store, name: str):
        self.spec, self.store, self.name = spec, store, name
        self.identity = digest([identity(spec.models[name]), spec.seed, MAX_TOKENS])

    def __deepcopy__(self, _: Any) -> Judge:
        """lm-eval copies a task's configuration to report it, and a store in use holds a lock."""
        return self

    def __call__(self, asked: Sequence[Sequence[Message]]) -> list[str | None]:
        """Greedy replies in order; None where the model failed or its reply was truncated."""

        async def run() -> list[str | None]:
            services = Services(self.spec.models, self.store, journal)
            try:
                ctx = Context("judge", self.spec.seed, services)

                async def ask(messages: Sequence[Message]) -> str | None:
                    reply = await ctx.ask(self.name, list(messages), max_tokens=MAX_TOKENS)
                    return reply.text if reply.finish_reason == "stop" else None

                replies = await ctx.map(ask, asked)
                return [None if isinstance(reply, RowError) else reply for reply in replies]
            finally:
                await services.close()

        with Journal(self.store) as journal:
            return event_loop.run(run())
