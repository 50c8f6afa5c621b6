"""`vllm serve` on this machine, started and stopped with one run, and queried through the shared HTTP client.

`command:` names the program, which need not be in Refinery's environment. Its log is kept in the temporary folder; if
it dies, the error shows the cause. It listens only on loopback, with its own API key.
"""

import asyncio
import contextlib
import json
import math
import os
import re
import secrets
import signal
import socket
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Collection, Iterable, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from pydantic import SecretStr

from refinery.errors import UserError
from refinery.models.interface import Likelihood
from refinery.models.local.cpu import CPU_INFO, has_bfloat16
from refinery.models.local.devices import Machine, default_device, find_machine, release_memory
from refinery.models.openai import OpenAIModel
from refinery.models.settings import ModelSpec, program
from refinery.models.weights import adapter_folder, folder_here, resolve, shapes, tokenizer_place, weight_files
from refinery.records import Message
from refinery.versions import install_command

START = 1800.0
"""Seconds in which a server must come up: a large model's weights may have to be downloaded first."""
GRACE = 10.0
"""Seconds a server has to end by itself before it is killed."""
LAST_LINES = 8
ACCELERATORS = ("nvidia[0-9]*", "kfd", "dxg", "accel*")
"""Device files of Nvidia, AMD, WSL and others."""
SHARE = "--gpu-memory-utilization"
ALL_ENGINES = 0.88
"""Share of a GPU that several models divide among them; the rest is for their processes' CUDA contexts."""
ONE_ENGINE = 0.92
"""Share of a GPU for an engine that has it to itself. vLLM's own default is all of it from 0.35 on, which leaves this
process no room for its CUDA context."""
SCORING_SHARE = 0.8
"""Of a GPU, for an engine that scores. vLLM fills its share with weights and cache, and the log-probabilities of a
prompt come on top: about 3 GiB for a chunk of 2,048 tokens and a vocabulary of 150,000."""

ENGINE_BYTES = 2 * 2**30
"""What an engine needs beside its weights, however small they are."""

CURES = {
    r"KV cache|max.model.len": "set a smaller `max_context`, or a larger share of the GPU",
    r"gpu.memory.utilization": f"end what else uses the GPU, or set its share: args: [{SHARE}=0.5]",
}
"""By a pattern in the error; the first that matches counts."""
_ERROR = re.compile(r"\b[\w.]+(?:Error|Exception): .*")
_WRAPPER = re.compile(r"See root cause above|See stack trace for root cause")
_STARTING = threading.Lock()
"""vLLM measures the GPU's free memory while it starts, and fails if another engine changes it meanwhile."""

WATCH = 'exec 3<&0; { read -r _ <&3 && exit; kill -s TERM -- "-$0"; sleep 3; kill -s KILL -- "-$0"; } &'
"""A watchdog shell that kills the given process group when its stdin closes without a line, i.e. when the run has died.
It is not a child of the run: Ray kills a finished worker's children, but not their children."""


class VllmServer:
    """`with VllmServer(spec, place) as server:` serves the model at `server.url` until the block exits in any way.

    The server and its children form their own process group, which is terminated when the block exits or this process
    dies inside it. Raises UserError if the server cannot start or dies while loading.
    """

    def __init__(self, spec: ModelSpec, place: str):
        self.spec, self.place = spec, place
        self.key = secrets.token_hex(16)
        self.url = ""
        self.log = Path(tempfile.gettempdir()) / f"refinery-vllm-{os.getpid()}-{secrets.token_hex(4)}.log"
        self._process: subprocess.Popen[bytes] | None = None
        self._watch: subprocess.Popen[bytes] | None = None
        self.stopping = False

    def __enter__(self) -> VllmServer:
        with _STARTING:
            release_memory()  # vLLM refuses to start unless its whole share is free
            self._start()
        return self

    def _start(self) -> None:
        path = program(self.spec.command)
        if not path:
            raise UserError(
                f"{self.place}: no program {self.spec.command!r}: {install_command('vllm')}, or name the one of "
                "another environment (command: /path/to/bin/vllm)"
            )
        port = _free_port()
        self.url = f"http://127.0.0.1:{port}/v1"
        environment = {**os.environ, "VLLM_API_KEY": self.key, "VLLM_NO_USAGE_STATS": "1", "DO_NOT_TRACK": "1"}
        environment |= _visible_gpu(self.spec.device, self.place)
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                [path, *self._arguments(port)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=environment,
                start_new_session=True,  # a group of its own: Ctrl-C reaches the run, which stops it
            )
        try:
            watch = ["/bin/sh", "-c", WATCH, str(self._process.pid)]
            quiet = subprocess.DEVNULL
            self._watch = subprocess.Popen(
                watch, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, start_new_session=True
            )
            self._await()
        except BaseException:
            self.stop()
            raise

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """End the process group: SIGTERM first, SIGKILL after GRACE seconds."""
        self.stopping = True
        process, self._process = self._process, None
        if process is None:
            return
        _signal(process.pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(GRACE)
        _signal(process.pid, signal.SIGKILL)  # the engine it started, too
        process.wait()
        if self._watch and self._watch.stdin:
            with contextlib.suppress(BrokenPipeError):
                self._watch.stdin.write(b"\n")
                self._watch.stdin.close()
            self._watch.wait()

    def died(self) -> UserError | None:
        """Return the error to raise if the server has exited, else None."""
        if self._process is None or self._process.poll() is None:
            return None
        lines = self._last_lines()
        cure = next((f"; {cure}" for cause, cure in CURES.items() if re.search(cause, lines, re.IGNORECASE)), "")
        return UserError(f"{self.place}: vllm serve ended (exit code {self._process.returncode}); {lines}{cure}")

    def _arguments(self, port: int) -> list[str]:
        spec = self.spec
        found = ["serve", resolve(spec.model), "--host=127.0.0.1", f"--port={port}", "--served-model-name=model"]
        found += ["--generation-config=vllm"]  # else the checkpoint's own top_p and the like would apply
        found += ["--enable-prefix-caching", f"--dtype={arithmetic(spec.dtype)}"]
        found += [f"--revision={spec.revision}"] if spec.revision else []
        found += ["--trust-remote-code"] if spec.trust_remote_code else []
        if not any(each.replace("_", "-").startswith("--max-model-len") for each in spec.args):
            found += [f"--max-model-len={spec.max_context or -1}"]  # -1: as much of the model's context as fits
        if declared_share(spec) is None and _has_accelerator():  # on a CPU it would be a share of host memory
            found += [f"{SHARE}={ONE_ENGINE}"]
        if spec.adapter:
            folder = adapter_folder(spec.adapter)
            rank = json.loads((folder / "adapter_config.json").read_text("utf-8")).get("r", 16)
            found += ["--enable-lora", f"--max-lora-rank={_next_rank(rank)}", "--lora-modules", f"adapter={folder}"]
            found += [f"--tokenizer={tokenizer_place(spec.model, spec.adapter)}"]
        return [*found, *spec.args]

    def _await(self) -> None:
        """Wait until the server answers. A server that refuses our key is another process that took the port."""
        deadline = time.monotonic() + START
        health = urllib.request.Request(self.url + "/models", headers={"Authorization": f"Bearer {self.key}"})
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        while time.monotonic() < deadline:
            if self.stopping:
                raise UserError(f"{self.place}: vllm serve was stopped while it loaded")
            if error := self.died():
                raise error
            try:
                with direct.open(health, timeout=5):
                    return
            except urllib.error.URLError, OSError:
                time.sleep(0.2)
        raise UserError(f"{self.place}: vllm serve did not come up within {START:g} s; {self._last_lines()}")

    def _last_lines(self) -> str:
        whole = self.log.read_text("utf-8", "replace").strip().splitlines()
        errors = [error[0] for line in whole if (error := _ERROR.search(line)) and not _WRAPPER.search(line)]
        if errors:  # the engine's own error stands long before the server's
            return f"{errors[-1].strip()} (log: {self.log})"
        return f"the end of {self.log}: " + " | ".join(line.strip() for line in whole[-LAST_LINES:])


class VllmModel(OpenAIModel):
    """A model served by a vLLM of its own, which starts with the first request and ends with `close`."""

    def __init__(self, spec: ModelSpec, identity: str, name: str = ""):
        self.server = VllmServer(spec, f"models.{name}" if name else f"model {spec.model}")
        key = SecretStr(self.server.key)
        served = {
            "api_key": key,
            "likelihood": "prompt_logprobs",
            "tokenizer": tokenizer_place(spec.model, spec.adapter),
        }
        super().__init__(spec.model_copy(update=served), identity, name, urls=["http://127.0.0.1"])
        self.served = "adapter" if spec.adapter else "model"
        self._starting: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        if self.spec.adapter:
            raise UserError(
                f"{self.place}: vLLM's engine fails at scoring text with an adapter; take backend: transformers for "
                "it, or merge the adapter into the weights"
            )
        return await super().loglikelihood(messages, continuation)

    async def close(self) -> None:
        self.server.stopping = True
        if self._watching:
            self._watching.cancel()
        if self._starting and not self._starting.done():
            await asyncio.gather(self._starting, return_exceptions=True)
        await super().close()
        await asyncio.to_thread(self.server.stop)
        self._starting = None

    async def _ask(self, *asked: Any) -> Any:
        if self._starting is None:
            self._starting = asyncio.get_running_loop().create_task(self._start())
        if not self._starting.done():
            await asyncio.shield(self._starting)
        self._starting.result()
        if self._watching is None or self._watching.done():  # it ends with its event loop; a teacher uses many loops
            self._watching = asyncio.get_running_loop().create_task(self._watch())
        return await super()._ask(*asked)

    async def _start(self) -> None:
        await asyncio.to_thread(self.server.__enter__)
        self.servers.move([self.server.url])

    async def _watch(self) -> None:
        """Stop the run if the server dies."""
        while (error := self.server.died()) is None:
            await asyncio.sleep(0.5)
        self.servers.halt(error)


def find_start_error(spec: ModelSpec) -> str | None:
    """Start an engine on random weights of the model's size, and end it. Return why it does not start, or None."""
    trial = spec.model_copy(update={"args": [*spec.args, "--load-format=dummy"]})
    try:
        with VllmServer(trial, "vLLM"):
            return None
    except UserError as error:
        return str(error).removeprefix("vLLM: ")


def declared_share(spec: ModelSpec) -> float | None:
    """Return the share of the GPU that the entry's `args` give its engine, if they do."""
    match = re.search(rf"{SHARE}[= ]([\d.]+)", " ".join(spec.args).replace("_", "-"))
    return float(match[1]) if match else None


def with_share(spec: ModelSpec, share: float) -> ModelSpec:
    """Return the entry with that share of the GPU, unless it names its own. Its identity stays the same."""
    if spec.backend != "vllm" or declared_share(spec) is not None:
        return spec
    return spec.model_copy(update={"args": [*spec.args, f"{SHARE}={max(share, 0.01):.2f}"]})


def share_gpus(models: Mapping[str, ModelSpec], groups: Iterable[Collection[str]]) -> dict[str, ModelSpec]:
    """Return the models with a share of the GPU for each engine that runs beside another local model on one GPU.
    `groups`: the names that run at the same time. Shares follow weights and ENGINE_BYTES."""
    shares: list[tuple[ModelSpec, float]] = []
    for group in groups:
        local = [models[name] for name in group if models[name].backend != "openai"]
        local = [spec for spec in local if spec.backend == "vllm" or spec.device != "cpu"]
        local = [spec for index, spec in enumerate(local) if spec not in local[:index]]  # equal entries are one model
        for engine in (spec for spec in local if spec.backend == "vllm"):
            beside = [spec for spec in local if _gpu_index(spec.device) == _gpu_index(engine.device)]
            if len(beside) > 1 and declared_share(engine) is None:
                left = ALL_ENGINES - sum(declared_share(spec) or 0 for spec in beside)
                sizes = [_weight_bytes(spec) for spec in beside if declared_share(spec) is None]
                by_size = (_weight_bytes(engine) + ENGINE_BYTES) / (sum(sizes) + len(sizes) * ENGINE_BYTES)
                shares.append((engine, left * (by_size if all(sizes) else 1 / len(sizes))))
    least = {name: [share for engine, share in shares if engine == spec] for name, spec in models.items()}
    return {name: with_share(spec, min(least[name])) if least[name] else spec for name, spec in models.items()}


def leave_room(models: Mapping[str, ModelSpec], scoring: Collection[str], encoder_bytes: int) -> dict[str, ModelSpec]:
    """Return the models with a smaller share than ONE_ENGINE for each engine that has a GPU to itself, but scores text
    (`scoring`), or stays while encoders load. An engine whose weights would not fit that share keeps its own."""
    engines = {name: spec for name, spec in models.items() if spec.backend == "vllm" and declared_share(spec) is None}
    if not engines or not (scoring or encoder_bytes) or (machine := _find_gpu()) is None:
        return dict(models)
    beside_encoders = ALL_ENGINES - encoder_bytes / machine.memory if encoder_bytes else 1.0
    scorers = [models[name] for name in scoring]  # equal entries are one model, and must stay equal
    smaller = {}
    for name, spec in engines.items():
        share = min(SCORING_SHARE if spec in scorers else 1.0, 1.0 if _gpu_index(spec.device) else beside_encoders)
        if share < 1 and share * machine.memory >= _weight_bytes(spec) + ENGINE_BYTES:
            smaller[name] = with_share(spec, share)
    return {**models, **smaller}


def fits_in_float32(place: Path | None) -> bool:
    """Whether an engine that scores can hold this model in float32. Only a GPU is checked."""
    machine = _find_gpu()
    if machine is None or place is None:
        return True
    weights = sum(math.prod(shape) for shape in shapes(place).values())
    return 4 * weights + ENGINE_BYTES <= SCORING_SHARE * machine.memory


def _find_gpu() -> Machine | None:
    """vLLM may live in another environment, and this one have no torch."""
    return find_machine() if find_spec("torch") and default_device() == "cuda" else None


def _weight_bytes(spec: ModelSpec) -> int:
    """0 if the weights are not on this machine."""
    place = folder_here(spec.model, spec.revision)
    return sum(file.stat().st_size for file in weight_files(place)) if place else 0


def _gpu_index(device: str) -> int:
    number = device.removeprefix("cuda:")
    return int(number) if number.isdigit() else 0


def _visible_gpu(device: str, place: str) -> dict[str, str]:
    """Return the variable that confines an engine to `device: cuda:N`, counted among the GPUs visible here."""
    if not device.startswith("cuda:"):
        return {}
    index, visible = _gpu_index(device), os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible is not None and index >= len(visible.split(",")):
        raise UserError(f"{place}: there is no {device} among CUDA_VISIBLE_DEVICES={visible}")
    return {"CUDA_VISIBLE_DEVICES": str(index) if visible is None else visible.split(",")[index]}


def arithmetic(dtype: str, devices: Path = Path("/dev"), processor: Path = CPU_INFO) -> str:
    """Return the dtype to serve in. Auto means the weights' dtype, often bfloat16. A CPU without bfloat16 instructions
    gets float32, in which prefill is five times and decoding thirteen times as fast."""
    on_cpu = not _has_accelerator(devices)
    return "float32" if dtype == "auto" and on_cpu and has_bfloat16(processor) is False else dtype


def _has_accelerator(devices: Path = Path("/dev")) -> bool:
    return any(next(devices.glob(name), None) for name in ACCELERATORS)


def _free_port() -> int:
    with socket.socket() as found:
        found.bind(("127.0.0.1", 0))
        return int(found.getsockname()[1])


def _signal(group: int, which: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, which)


def _next_rank(rank: int) -> int:
    """The smallest rank that vLLM has buffers for."""
    return next((size for size in (8, 16, 32, 64, 128, 256, 320, 512) if size >= rank), rank)
