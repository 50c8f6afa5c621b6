"""What local weights answer to the prompts that Refinery ships, such as the anchors.

These replies depend on the model alone, so all runs of a user share them, in whatever folder. A prompt with any text
of the user's never gets here.
"""

import json
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import get_args

from refinery.data.settings import Shipped, SourceSpec
from refinery.data.sources import read_source
from refinery.files.atomic import writing_atomically
from refinery.files.outputs import cache_folder
from refinery.models.interface import BY_WEIGHTS, Reply, Request


def load_reply(identity: str, request: Request) -> Reply | None:
    if not _is_shared(identity, request):
        return None
    with suppress(OSError, ValueError, TypeError):  # none, or a damaged one
        text, finish_reason, prompt_tokens, completion_tokens = json.loads(_find_entry(request).read_bytes())
        return Reply(text, finish_reason, prompt_tokens, completion_tokens, cached=True)
    return None


def share_reply(identity: str, request: Request, reply: Reply) -> None:
    if not _is_shared(identity, request):
        return
    entry = _find_entry(request)
    with suppress(OSError):  # a cache that cannot be written only costs time
        entry.parent.mkdir(mode=0o700, parents=True, exist_ok=True)  # a tuned model may quote its rows
        with writing_atomically(entry, concurrent=True) as partial:
            partial.write_text(
                json.dumps([reply.text, reply.finish_reason, reply.prompt_tokens, reply.completion_tokens])
            )


def _is_shared(identity: str, request: Request) -> bool:
    if not identity.startswith(BY_WEIGHTS) or isinstance(request.prompt, str):
        return False
    return all(message["content"] in _read_shipped_texts() for message in request.prompt)


def _find_entry(request: Request) -> Path:
    return cache_folder() / "anchors" / f"{request.digest}-{request.sampling.max_tokens}"


@cache
def _read_shipped_texts() -> frozenset[str]:
    outcomes = (each for name in get_args(Shipped) for each in read_source(SourceSpec(shipped=name)))
    return frozenset(message["content"] for each in outcomes if each.example for message in each.example.prompt)
