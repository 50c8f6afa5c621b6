"""Silence the progress bars and logs of transformers and the hub, which would garble a run's display."""

import contextlib
from collections.abc import Iterator
from logging import getLogger
from typing import Any

# On CPUs with bfloat16, importing bitsandbytes (as peft does) asks for an inference kernel that Refinery never uses.
getLogger("bitsandbytes.backends.cpu.ops").addFilter(lambda record: "kernels-community" not in str(record.msg))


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


def late_bar(name: str) -> Any:
    """The hub's progress bar, shown after two seconds: a download gets one, a cached model gets none."""
    from huggingface_hub.utils.tqdm import tqdm

    class Late(tqdm):
        def __init__(self, *args: Any, **options: Any):
            label = f"{name}: {options.get('desc') or 'downloading'}"  # the hub shows three bars at once
            super().__init__(*args, **{**options, "delay": 2, "desc": label})

        def refresh(self, *args: Any, **options: Any) -> None:
            if not self.disable and self.format_dict["elapsed"] >= self.delay:  # the hub refreshes whatever the delay
                super().refresh(*args, **options)

    return Late
