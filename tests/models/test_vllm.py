"""Starting and ending the program, with programs that stand in for it (vLLM itself: test_likelihoods.py, slow)."""

import asyncio
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.graph.cluster.engines import lacking_program
from refinery.models import event_loop, open_model, vllm
from refinery.models.interface import Sampling
from refinery.models.settings import ModelSpec
from refinery.models.vllm import VllmServer
from refinery.models.weights import resolve
from tests.models import server as loopback

Program = Callable[[str], str]


@pytest.fixture
def program(tmp_path: Path) -> Program:
    """A shell script in vLLM's place; $@ are its arguments, $port the one it is to listen on."""

    def make(text: str) -> str:
        path = tmp_path / "vllm"
        find = 'for each in "$@"; do case "$each" in --port=*) port="${each#--port=}";; esac; done\n'
        path.write_text(f"#!/bin/sh\n{find}{text}\n")
        path.chmod(0o755)
        return str(path)

    return make


def entry(command: str, **more: object) -> ModelSpec:
    return ModelSpec.model_validate({"backend": "vllm", "model": "lab", "command": command, **more})


def alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


def gone(*pids: int) -> bool:
    deadline = time.monotonic() + 15
    while any(map(alive, pids)) and time.monotonic() < deadline:
        time.sleep(0.05)
    return not any(map(alive, pids))


SERVES = f'exec {sys.executable} {loopback.__file__} --answer=echo --port="$port"'


def test_it_is_started_asked_and_ended(program: Program, tmp_path: Path) -> None:
    command = program(f'echo $$ > {tmp_path}/pid; echo "$@" > {tmp_path}/args\n{SERVES}')

    async def work() -> str:
        model = open_model(entry(command, args=["--enforce-eager"], max_context=100), "writer")
        try:
            replies = [model.generate([{"role": "user", "content": f"q{n}"}], Sampling()) for n in range(5)]
            return " ".join(reply.text for reply in await asyncio.gather(*replies))
        finally:
            await model.close()

    assert asyncio.run(work()) == "q0 q1 q2 q3 q4"
    arguments = (tmp_path / "args").read_text()
    assert "--host=127.0.0.1" in arguments and "--enforce-eager" in arguments and "--max-model-len=100" in arguments
    assert "--generation-config=vllm" in arguments and "--enable-prefix-caching" in arguments
    assert gone(int((tmp_path / "pid").read_text()))


@pytest.mark.parametrize(
    ("dtype", "device", "flags", "served"),
    [
        ("auto", "tty", "sse avx2 avx512f", "float32"),
        ("auto", "tty", "sse avx512_bf16", "auto"),
        ("auto", "nvidia0", "sse avx2", "auto"),
        ("float16", "tty", "sse avx2", "float16"),
    ],
)
def test_a_processor_computes_in_what_it_knows(
    tmp_path: Path, dtype: str, device: str, flags: str, served: str
) -> None:
    (tmp_path / device).touch()
    (tmp_path / "cpuinfo").write_text(f"flags : {flags}\n")
    assert vllm.arithmetic(dtype, tmp_path, tmp_path / "cpuinfo") == served


def test_one_that_dies_while_it_loads_shows_the_end_of_its_log(program: Program) -> None:
    command = program("echo loading weights; echo 'ValueError: no such thing' >&2; exit 3")
    with pytest.raises(UserError) as error, VllmServer(entry(command), "models.writer"):
        pass
    line = str(error.value)
    assert line.startswith("models.writer: vllm serve ended (exit code 3); ValueError: no such thing (log: ")
    with (
        pytest.raises(UserError, match=r"the end of .*: one \| two$"),
        VllmServer(entry(program("echo one; echo two")), ""),
    ):
        pass


@pytest.mark.parametrize(
    ("cause", "cure"),
    [
        ("8 GiB KV cache is needed. Raise `gpu_memory_utilization` or lower `max_model_len`.", "smaller `max_context`"),
        ("Free memory is less than desired GPU memory utilization.", "end what else uses the GPU"),
    ],
)
def test_the_engines_error_is_shown_and_not_the_servers(program: Program, cause: str, cure: str) -> None:
    wrapper = "echo 'RuntimeError: Engine core initialization failed. See root cause above.'"
    error = vllm.find_start_error(entry(program(f"echo '(EngineCore pid=7) ValueError: {cause}'; seq 60; {wrapper}")))
    assert f"; ValueError: {cause} (log" in error and cure in error and "Engine core" not in error


@pytest.mark.parametrize(
    ("keys", "length"), [({}, "-1"), ({"max_context": 100}, "100"), ({"args": ["--max_model_len=50"]}, "50")]
)
def test_the_context_is_what_is_asked_for_or_else_what_fits(keys: dict, length: str) -> None:
    arguments = VllmServer(entry("vllm", **keys), "")._arguments(0)
    assert [each.partition("=")[2] for each in arguments if "model-len" in each.replace("_", "-")] == [length]


def test_one_that_dies_under_the_run_stops_it(program: Program, tmp_path: Path) -> None:
    command = program(f"echo $$ > {tmp_path}/pid\n{SERVES}")

    async def work() -> None:
        model = open_model(entry(command), "writer")
        try:
            await model.generate([{"role": "user", "content": "q"}], Sampling())
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
            for _ in range(100):
                await asyncio.sleep(0.05)
                await model.generate([{"role": "user", "content": "q"}], Sampling())
        finally:
            await model.close()

    with pytest.raises(UserError, match=r"models.writer: vllm serve ended \(exit code -9\)"):
        asyncio.run(work())


def test_one_that_dies_between_two_event_loops_stops_the_next(program: Program, tmp_path: Path) -> None:
    """A training asks its teacher in one loop after the other. The server's own retries would go on for minutes."""
    model = open_model(entry(program(f"echo $$ > {tmp_path}/pid\n{SERVES}")), "writer")
    asked: Any = ([{"role": "user", "content": "q"}], Sampling())
    try:
        for _ in range(2):
            assert event_loop.run(model.generate(*asked)).text == "q"
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
        with pytest.raises(UserError, match=r"models.writer: vllm serve ended \(exit code -9\)"):
            event_loop.run(model.generate(*asked))
    finally:
        event_loop.run(model.close())


def test_a_program_is_named_as_in_a_shell(program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = program("exit 3")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for command in ("./vllm", "~/vllm", path):
        with pytest.raises(UserError, match=r"exit code 3"):
            VllmServer(entry(command), "models.writer").__enter__()
        assert not lacking_program(tmp_path, command)
    assert lacking_program(tmp_path, "./elsewhere/vllm")


def test_a_program_that_is_not_there_is_one_line() -> None:
    with pytest.raises(UserError, match=r"models.writer: no program '/nowhere/vllm'"):
        VllmServer(entry("/nowhere/vllm"), "models.writer").__enter__()


def test_what_it_started_ends_with_it_also_when_it_will_not(
    program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(vllm, "GRACE", 0.5)
    command = program(f"trap '' TERM; sleep 600 & echo $$ $! > {tmp_path}/pids; wait; wait")

    async def work() -> None:
        model = open_model(entry(command), "writer")
        asking = asyncio.create_task(model.generate([{"role": "user", "content": "q"}], Sampling()))
        while not (tmp_path / "pids").exists():
            await asyncio.sleep(0.05)
        await asyncio.sleep(0.2)
        asking.cancel()
        await model.close()

    asyncio.run(work())
    assert gone(*map(int, (tmp_path / "pids").read_text().split()))


def test_a_killed_run_leaves_no_server(program: Program, tmp_path: Path) -> None:
    command = program(f"sleep 600 & echo $$ $! > {tmp_path}/pids; wait")
    code = (
        "from refinery.models.vllm import VllmServer; from refinery.spec import ModelSpec\n"
        "wait = VllmServer._await; VllmServer._await = lambda self: print('started', flush=True) or wait(self)\n"
        f"VllmServer(ModelSpec(backend='vllm', model='lab', command={command!r}), 'm').__enter__()"
    )
    run = subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE)
    assert run.stdout and run.stdout.readline() == b"started\n"
    while not (tmp_path / "pids").exists() or not (tmp_path / "pids").read_text():
        time.sleep(0.05)
    run.send_signal(signal.SIGKILL)
    run.wait()
    assert gone(*map(int, (tmp_path / "pids").read_text().split()))


def test_an_adapter_brings_its_tokenizer(tmp_path: Path) -> None:
    (tmp_path / "adapter_config.json").write_text('{"r": 4}')
    spec = ModelSpec(backend="vllm", model="lab", adapter=str(tmp_path))
    assert f"--tokenizer={resolve('lab')}" in VllmServer(spec, "here")._arguments(1)
    (tmp_path / "tokenizer.json").write_text("{}")
    assert f"--tokenizer={tmp_path}" in VllmServer(spec, "here")._arguments(1)


@pytest.mark.parametrize(
    ("has_gpu", "args", "shares"),
    [(True, [], ["0.92"]), (True, ["--gpu-memory-utilization=0.5"], ["0.5"]), (False, [], [])],
)
def test_an_engine_never_gets_all_of_a_gpu(
    monkeypatch: pytest.MonkeyPatch, has_gpu: bool, args: list[str], shares: list[str]
) -> None:
    monkeypatch.setattr("refinery.models.vllm._has_accelerator", lambda *_: has_gpu)
    arguments = VllmServer(entry("vllm", args=args), "")._arguments(0)
    assert [each.partition("=")[2] for each in arguments if each.startswith("--gpu-memory")] == shares
