"""Keep the progress bars and logs of transformers and the hub from garbling a run's display."""

import contextlib
import io
import math
import time
from collections.abc import Callable, Iterator
from functools import partial
from logging import getLogger
from typing import Any

DELAY = 2.0
"""Seconds that a download takes before it is shown."""
DownloadListener = Callable[[str, int, int], None]
"""Receives (the repository's name, bytes done, bytes in all)."""

_download_listeners: list[DownloadListener] = []

# On CPUs with bfloat16, importing bitsandbytes (as peft does) asks for an inference kernel that Refinery never uses.
getLogger("bitsandbytes.backends.cpu.ops").addFilter(lambda record: "kernels-community" not in str(record.msg))
# SmolLM3's tokenizer asks for a clean-up that would spoil its text. transformers rightly ignores that, at length.
getLogger("transformers.tokenization_utils_tokenizers").addFilter(
    lambda record: "Ignoring clean_up_tokenization_spaces" not in str(record.msg)
)


@contextlib.contextmanager
def quiet() -> Iterator[None]:
    from transformers.utils import logging

    bars, level = logging.is_progress_bar_enabled(), logging.get_verbosity()
    logging.disable_progress_bar()
    logging.set_verbosity_error()
    try:
        yield
    finally:
        logging.set_verbosity(level)
        if bars:
            logging.enable_progress_bar()


@contextlib.contextmanager
def watching_downloads(listener: DownloadListener) -> Iterator[None]:
    """Send the progress of downloads to `listener`, in place of the hub's own bars."""
    _download_listeners.append(listener)
    try:
        yield
    finally:
        _download_listeners.remove(listener)


def late_bar(name: str) -> Any:
    """The hub's progress bar, shown after `DELAY`: a download gets one, a cached model gets none."""
    from huggingface_hub.utils.tqdm import tqdm

    if _download_listeners:
        return _reporting_bar(partial(_download_listeners[-1], name))

    class Late(tqdm):
        def __init__(self, *args: Any, **options: Any):
            label = f"{name}: {options.get('desc') or 'downloading'}"  # the hub shows three bars at once
            super().__init__(*args, **{**options, "delay": DELAY, "desc": label})

        def refresh(self, *args: Any, **options: Any) -> None:
            if not self.disable and self.format_dict["elapsed"] >= self.delay:  # the hub refreshes whatever the delay
                super().refresh(*args, **options)

    return Late


def _reporting_bar(report: Callable[[int, int], None]) -> Any:
    """A bar class that draws nothing. The hub makes one bar of files, and up to two of bytes: received and written."""
    from huggingface_hub.utils.tqdm import tqdm

    byte_bars: list[Any] = []
    started, reported = time.monotonic(), False

    class Reporting(tqdm):
        def __init__(self, *args: Any, **options: Any):
            self.counts_bytes = options.get("unit") == "B"
            super().__init__(*args, **{**options, "disable": False, "file": io.StringIO(), "delay": math.inf})
            if self.counts_bytes:
                byte_bars.append(self)

        def display(self, *_: Any, **__: Any) -> None: ...

        def update(self, n: float | None = 1) -> None:
            nonlocal reported
            super().update(n or 0)
            if self.counts_bytes and time.monotonic() - started >= DELAY:
                total = int(byte_bars[-1].total or 0)
                # The total grows as files begin, so only `close` knows that the download is complete.
                report(min(int(max(bar.n for bar in byte_bars)), total - 1), total)
                reported = True

        def close(self) -> None:
            nonlocal reported
            if reported and not self.counts_bytes:
                if self.n == self.total:
                    report(int(byte_bars[-1].total), int(byte_bars[-1].total))
                reported = False
                byte_bars.clear()
            super().close()

    return Reporting
