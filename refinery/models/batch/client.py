"""The Files and Batches endpoints of one service, through the `openai` SDK.

Every call raises Failure if it may succeed later, and UserError if it will not.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, urlsplit

from refinery.errors import UserError
from refinery.models.http import LOOPBACK, Failure
from refinery.models.refusals import heard
from refinery.models.servers import ServerPool
from refinery.versions import needed_by

if TYPE_CHECKING:
    from openai.types import Batch, FileObject

MAX_REQUESTS, MAX_BYTES = 50_000, 200_000_000
"""Of one batch."""
ENDED = ("completed", "failed", "expired", "cancelled")
"""The statuses that are final."""
NO_SUCH_ENDPOINT = (404, 405, 501)
TRANSFER_TIMEOUT = 1800.0
"""Seconds for which a file's upload or download may stall."""
QUEUE_FULL = "token_limit_exceeded"
"""The error code of a batch that exceeds the account's limit on enqueued tokens."""


class QueueFull(Exception):
    """The service created no batch because its queue is full. Azure says so at once; OpenAI fails the batch."""


class BatchClient:
    """Talks to the first server of a model, with its key and its way of wording errors."""

    def __init__(self, servers: ServerPool):
        with needed_by(f"{servers.place}: `batch`"):
            import openai

        self._servers, self.address = servers, servers.servers[0].base
        base_url, _, query = self.address.partition("?")
        proxied = urlsplit(base_url).hostname not in LOOPBACK
        # The SDK would fill in a key, an account and headers from the environment, and send them to any service.
        custom = [line.partition(":")[0].strip() for line in os.environ.get("OPENAI_CUSTOM_HEADERS", "").splitlines()]
        names = [name for name in custom if name and name.lower() != "authorization"]
        headers: dict[str, Any] = dict.fromkeys(("OpenAI-Organization", "OpenAI-Project", *names), openai.Omit())
        headers["Authorization"] = f"Bearer {servers.key or 'EMPTY'}"
        self._sdk = openai.AsyncOpenAI(
            api_key=servers.key or "EMPTY",
            base_url=base_url,
            default_query=dict(parse_qsl(query)),
            default_headers=headers,
            timeout=servers.settings.timeout,
            max_retries=servers.settings.retries,
            http_client=openai.DefaultAsyncHttpxClient(follow_redirects=False, trust_env=proxied),
        )

    async def check_support(self) -> None:
        """Raise UserError if the service has no Batch API. Some answer any path with HTTP 200."""
        with self._translated(self._unsupported()):
            response = await self._sdk.batches.with_raw_response.list(limit=1)
        with suppress(ValueError, KeyError, TypeError, RecursionError):
            if isinstance(response.http_response.json()["data"], list):
                return
        raise UserError(self._unsupported())

    async def upload(self, name: str, content: bytes) -> "FileObject":
        with self._translated(self._unsupported()):
            return await self._sdk.files.create(file=(name, content), purpose="batch", timeout=TRANSFER_TIMEOUT)

    async def create(self, file_id: str, endpoint: Any, label: str) -> "Batch":
        """Sent once only: after a Failure the batch may exist, and creating it again would be billed again. Raises
        QueueFull if it does not exist for that reason."""
        with self._translated(self._unsupported()):
            return await self._sdk.with_options(max_retries=0).batches.create(
                input_file_id=file_id, endpoint=endpoint, completion_window="24h", metadata={"refinery": label}
            )

    async def find(self, file_id: str, uploaded_at: int) -> str:
        """Return the id of the batch that was created from this file, or "". Batches are listed newest first."""
        with self._translated(self._unsupported()):
            async for batch in self._sdk.batches.list(limit=100):
                if batch.input_file_id == file_id:
                    return batch.id
                if batch.created_at < uploaded_at - 3600:  # the service's machines need not agree on the time
                    break
        return ""

    async def retrieve(self, batch_id: str, cure: str) -> "Batch":
        """`cure`: what the user can do if the service does not know the batch."""
        with self._translated(f"{self._servers.place}: {self.address} has no batch {batch_id}; {cure}"):
            return await self._sdk.batches.retrieve(batch_id)

    async def download(self, file_id: str, cure: str) -> bytes:
        with self._translated(f"{self._servers.place}: {self.address} no longer has the results {file_id}; {cure}"):
            return (await self._sdk.files.content(file_id, timeout=TRANSFER_TIMEOUT)).content

    async def delete(self, file_id: str) -> None:
        import openai

        with self._translated(self._unsupported()), suppress(openai.NotFoundError):
            await self._sdk.files.delete(file_id)

    async def close(self) -> None:
        await self._sdk.close()

    def _unsupported(self) -> str:
        return f"{self._servers.place}: {self.address} has no Batch API like OpenAI's; remove `batch: true`"

    @contextmanager
    def _translated(self, not_found: str) -> Iterator[None]:
        """Turn the SDK's errors into ours. `not_found`: the message for HTTP 404."""
        import openai

        try:
            yield
        except openai.APIConnectionError as error:
            raise Failure("unreachable", self._servers.clean(str(error.__cause__ or "") or str(error))) from None
        except openai.APIStatusError as error:
            if error.status_code in NO_SUCH_ENDPOINT:
                raise UserError(not_found) from None
            if error.code == QUEUE_FULL and error.request.url.path.endswith("/batches"):
                raise QueueFull from None
            refusal = heard(error.status_code, error.response.content, error.response.headers.get("retry-after"))
            meaning = self._servers.error_for(refusal, self.address)
            if isinstance(meaning, UserError) or (isinstance(meaning, Failure) and meaning.retry):
                raise meaning from None
            detail = f"HTTP {refusal.status}: {self._servers.clean(refusal.words)}"
            raise UserError(f"{self._servers.place}: the Batch API of {self.address} refused ({detail})") from None
