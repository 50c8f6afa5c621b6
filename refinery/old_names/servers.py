"""Old signatures of the HTTP client."""

from collections.abc import Callable, Sequence
from typing import Any

from pydantic import SecretStr

from refinery.models import http
from refinery.models.refusals import heard
from refinery.models.servers import Endpoint, ServerPool, address
from refinery.models.settings import ModelSpec


class Server(Endpoint):
    def __init__(self, base: str, concurrency: int):
        super().__init__(base.rstrip("/"), http.Pace(concurrency))

    def url(self, path: str) -> str:
        return address(self.base, path)


class Servers(ServerPool):
    def __init__(self, urls: Sequence[str], place: str, *, key: str = "", **settings: Any):
        """`settings`: model, concurrency, timeout, total_timeout, retries and patience, as a ModelSpec has them."""
        super().__init__(urls, place, ModelSpec.model_construct(api_key=SecretStr(key), **settings))

    async def ask[Found](self, path: str, body: bytes, read: Callable[[bytes], Found]) -> Found:  # type: ignore[override]
        return await super().ask(path, lambda: body, read)

    def refusal(self, status: int, detail: str, retry_after: str | None = None, base: str = "") -> Exception:
        return self.error_for(heard(status, detail.encode(), retry_after), base)


class Wire(http.Wire):
    def __init__(self, urls: Sequence[str], *, key: str, timeout: float):
        super().__init__(urls, key=key)
        self.timeout = timeout

    async def post(self, url: str, body: bytes, timeout: float | None = None) -> http.Answer:
        return await super().post(url, body, self.timeout if timeout is None else timeout)
