"""WebAssembly modules under the real engine: their environment, termination and cleanup."""

import asyncio
import time
import uuid
from pathlib import Path

import pytest
import pytest_asyncio
import wasmtime

from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime.wasm.runtime import WasmRuntime
from cloudless.agent.runtime_api import ContainerState, ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container, EnvVar, ResourceAmounts, Resources, SecurityContext, WorkloadSpec
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.testing.waiting import eventually

MIB = 2**20
WASI = '(import "wasi_snapshot_preview1" "{}" (func ${} (param {}) (result i32)))'
WRITE = WASI.format("fd_write", "write", "i32 i32 i32 i32")
EXIT = '(import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))'
SAY = """
  (func $say (param $at i32) (param $length i32)
    (i32.store (i32.const 0) (local.get $at)) (i32.store (i32.const 4) (local.get $length))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))"""
PROGRAMS = {
    "hello": f"""(module {WRITE} {EXIT} (memory (export "memory") 1) (data (i32.const 16) "hello\\n") {SAY}
        (func (export "_start") (call $say (i32.const 16) (i32.const 6)) (call $exit (i32.const 7))))""",
    # Prints "ready" and loops forever.
    "loop": f"""(module {WRITE} (memory (export "memory") 1) (data (i32.const 16) "ready\\n") {SAY}
        (func (export "_start") (call $say (i32.const 16) (i32.const 6)) (loop (br 0))))""",
    # Allocates 1 MiB at a time, and traps when an allocation fails.
    "eat": """(module (memory (export "memory") 1) (func (export "_start")
        (loop (if (i32.eq (memory.grow (i32.const 16)) (i32.const -1)) (then unreachable)) (br 0))))""",
    # Writes the environment as WASI hands it over: NAME=value, each ended by a NUL.
    "environment": f"""(module {WRITE} {WASI.format("environ_sizes_get", "sizes", "i32 i32")}
        {WASI.format("environ_get", "environ", "i32 i32")} (memory (export "memory") 1) {SAY}
        (func (export "_start") (drop (call $sizes (i32.const 12) (i32.const 16)))
            (drop (call $environ (i32.const 1024) (i32.const 8192)))
            (call $say (i32.const 8192) (i32.load (i32.const 16)))))""",
    # Tries to open /etc/passwd under each preopened directory, and exits with the number of successes.
    "escape": f"""(module {EXIT}
        {WASI.format("path_open", "open", "i32 i32 i32 i32 i32 i64 i64 i32 i32")}
        (memory (export "memory") 1) (data (i32.const 16) "../../../../../etc/passwd")
        (func (export "_start") (local $fd i32) (local $found i32) (local.set $fd (i32.const 3))
            (loop (if (i32.eqz (call $open (local.get $fd) (i32.const 1) (i32.const 16) (i32.const 25) (i32.const 0)
                (i64.const 2) (i64.const 2) (i32.const 0) (i32.const 100)))
                (then (local.set $found (i32.add (local.get $found) (i32.const 1)))))
                (local.set $fd (i32.add (local.get $fd) (i32.const 1)))
                (br_if 0 (i32.lt_u (local.get $fd) (i32.const 8))))
            (call $exit (local.get $found))))""",
}


def module(directory: Path, name: str) -> Path:
    path = directory / f"{name}.wasm"
    path.write_bytes(wasmtime.wat2wasm(PROGRAMS[name]))
    return path


def sandbox_of(name: str, *, memory_bytes: int = 64 * MIB, cpu_millis: int = 0, env=(), **source) -> Sandbox:
    limits = ResourceAmounts(cpu_millis, memory_bytes, 0, 0, 32)
    resources = Resources(ResourceAmounts(), limits)
    chosen = source or {"module": f"test/{name}:1"}
    container = Container(name="main", resources=resources, env=env, **chosen)
    return Sandbox(f"r{uuid.uuid4().hex[:12]}", "default", "mod", 1, WorkloadSpec(containers=(container,)))


@pytest_asyncio.fixture
async def device(tmp_path):
    """Yields a function that opens a runtime as a starting agent does, and its directory. Purged afterwards."""
    prefix = f"cloudless-wasm-{uuid.uuid4().hex[:8]}"
    opened = []

    async def open_runtime():
        runtime = WasmRuntime(tmp_path / "wasm", clock=SystemClock(), cgroup_prefix=prefix)
        await runtime.start()
        opened.append(runtime)
        return runtime

    yield open_runtime
    for runtime in opened:
        await runtime.close()
    await (await open_runtime()).purge()
    assert not (tmp_path / "wasm").exists()
    groups = Cgroups.prepare(prefix)
    assert groups.existing() == []
    groups.remove_parents()


async def launch(runtime, tmp_path, name, **changes):
    await runtime.import_image(module(tmp_path, name), reference=f"test/{name}:1")
    sandbox = sandbox_of(name, **changes)
    await runtime.ensure_sandbox(sandbox)
    await runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=0)
    return sandbox


async def view_of(runtime, sandbox):
    for view in await runtime.list():
        if view.replica_id == sandbox.replica_id:
            return view.containers[0]
    return None


async def ended(runtime, sandbox):
    async def check():
        view = await view_of(runtime, sandbox)
        return view if view.state is ContainerState.EXITED else None

    return await eventually(check)


async def ready(runtime, sandbox):
    path = runtime.log_path(sandbox.replica_id, "main")

    async def check():
        return path.exists() and "ready" in path.read_text()

    await eventually(check)


async def test_a_module_runs_writes_its_log_and_ends_with_its_own_code(device, tmp_path):
    runtime = await device()
    info, _ = await runtime.describe()
    assert (info.name, info.available) == ("wasm", True)
    sandbox = await launch(runtime, tmp_path, "hello")
    view = await ended(runtime, sandbox)
    assert (view.exit_code, view.oom_killed) == (7, False)
    assert runtime.log_path(sandbox.replica_id, "main").read_text() == "hello\n"
    await runtime.remove_sandbox(sandbox.replica_id)
    assert list(await runtime.list()) == []


async def test_module_sees_only_its_own_environment(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "environment", env=(EnvVar("MODE", "prod"), EnvVar("EMPTY", "")))
    assert (await ended(runtime, sandbox)).exit_code == 0
    assert runtime.log_path(sandbox.replica_id, "main").read_bytes() == b"MODE=prod\0EMPTY=\0"


async def test_module_cannot_open_files_outside_its_directory(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "escape")
    assert (await ended(runtime, sandbox)).exit_code == 0


async def test_looping_module_is_cpu_limited_and_stops_at_once(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "loop", cpu_millis=200)
    await ready(runtime, sandbox)
    before = (await runtime.stats(sandbox.replica_id, "main")).cpu_usage_us
    began = time.monotonic()
    await asyncio.sleep(1.0)
    used_us = (await runtime.stats(sandbox.replica_id, "main")).cpu_usage_us - before
    assert used_us / (time.monotonic() - began) < 260_000, "the share of one CPU, with a limit of 200m"
    await runtime.stop_container(sandbox.replica_id, "main", grace_ms=3_600_000)  # outlasts the test
    assert (await view_of(runtime, sandbox)).exit_code == 143, "SIGKILL was not needed"


async def test_module_over_its_memory_limit_traps(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "eat", memory_bytes=16 * MIB)
    assert (await ended(runtime, sandbox)).exit_code == 134
    assert "unreachable" in runtime.log_path(sandbox.replica_id, "main").read_text()


async def test_a_restarted_agent_adopts_a_module_that_runs(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "loop")
    await ready(runtime, sandbox)
    pid = (await view_of(runtime, sandbox)).pid
    await runtime.close()
    again = await device()
    view = await view_of(again, sandbox)
    assert (view.state, view.pid) == (ContainerState.RUNNING, pid)
    assert [image.reference for image in await again.images()] == ["test/loop:1"]
    await again.remove_sandbox(sandbox.replica_id)


async def test_unrunnable_module_is_not_imported(device, tmp_path):
    runtime = await device()
    library = tmp_path / "library.wasm"
    library.write_bytes(wasmtime.wat2wasm("(module)"))
    foreign = tmp_path / "foreign.wasm"
    foreign.write_bytes(wasmtime.wat2wasm('(module (import "env" "x" (func)) (func (export "_start")))'))
    broken = tmp_path / "broken.wasm"
    broken.write_bytes(b"\0asm nonsense")
    for path, why in ((library, "exports no _start"), (foreign, "imports env"), (broken, "not a runnable module")):
        with pytest.raises(InvalidArgument, match=why):
            await runtime.import_image(path, reference="test/bad:1")
    with pytest.raises(InvalidArgument, match="does not contain a name"):
        await runtime.import_image(module(tmp_path, "hello"))
    assert list(await runtime.images()) == []
    sandbox = sandbox_of("bad")
    await runtime.ensure_sandbox(sandbox)
    with pytest.raises(FailedPrecondition) as missing:
        await runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=0)
    assert missing.value.reason == "ImageMissing"


async def test_exec_in_a_module_is_refused(device, tmp_path):
    runtime = await device()
    sandbox = await launch(runtime, tmp_path, "loop")
    with pytest.raises(FailedPrecondition, match="cannot exec in a WebAssembly module"):
        await runtime.exec(ExecRequest(sandbox.replica_id, "main", ["true"]))


async def test_one_spec_runs_on_whichever_runtime_a_device_has(device, tmp_path):
    """The container names an image, a module and a process. This device has no runtime for images."""
    wasm = await device()
    processes = ProcessRuntime(tmp_path / "process", clock=SystemClock(), cgroup_prefix=f"clv-{uuid.uuid4().hex[:8]}")
    await processes.start()
    both, only_processes = RouterRuntime((wasm, processes)), RouterRuntime((processes,))
    sources = {"image": "web:1", "module": "test/hello:1", "process": ("/bin/busybox", "sh", "-c", "exit 9")}
    try:
        [image] = await both.import_image(module(tmp_path, "hello"), reference="test/hello:1")
        assert image.digest.startswith("sha256:")
        for router, name, code in ((both, "wasm", 7), (only_processes, "process", 9)):
            sandbox = sandbox_of("any", **sources)
            assert router.runtime_name(sandbox.spec) == name
            await router.ensure_sandbox(sandbox)
            await router.start_container(sandbox, sandbox.spec.containers[0], attempt=0)
            assert (await ended(router, sandbox)).exit_code == code
            await router.remove_sandbox(sandbox.replica_id)
        chosen = sandbox_of("any", **sources)
        spec = chosen.spec
        process = WorkloadSpec(
            containers=spec.containers, security_context=SecurityContext(runtime_class_name="process")
        )
        assert both.runtime_name(process) == "process"
        with pytest.raises(FailedPrecondition, match="no runtime that runs modules"):
            await only_processes.import_image(module(tmp_path, "hello"), reference="x:1")
    finally:
        await processes.purge()
