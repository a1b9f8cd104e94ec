"""Runs a process, an image and a module through this node's runtimes, so that the installer reports what really ran.

It is for a node without root and without containers. The runtimes work in a temporary directory, beside the agent.
"""

import asyncio
import contextlib
import dataclasses
import hashlib
import io
import json
import tarfile
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from cloudless.agent import parts
from cloudless.agent.core.owner import Terms
from cloudless.agent.images.this_platform import this_platform
from cloudless.agent.runtime.process import consent
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime.proot import launcher
from cloudless.agent.runtime.proot.runtime import proot_runtime
from cloudless.agent.runtime.wasm.host import PROBE
from cloudless.agent.runtime.wasm.runtime import WasmRuntime
from cloudless.agent.runtime_api import ContainerState, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.config import AgentConfig
from cloudless.core.spec import Container, EnvVar, SecurityContext, WorkloadSpec
from cloudless.errors import CloudlessError
from cloudless.release.parts import WASM

PROCESS, IMAGE, MODULE = "process", "image", "module"

_NAME: Final = "trial"
_IMAGE: Final = "cloudless.local/trial:1"
_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.05
_NOT_CONFIGURED: Final = "runtime.names does not list its runtime"


async def failures(config: AgentConfig, terms: Terms) -> dict[str, str]:
    """Returns for PROCESS, IMAGE and MODULE why it did not run, or "" if it ran. A module counts as run while its
    engine is not fetched, which the node does for its first module. Raises OSError."""
    with tempfile.TemporaryDirectory(prefix=f"{_NAME}-", dir=config.data_dir) as name:
        directory, clock, prefix = Path(name), SystemClock(), f"{config.runtime.cgroup_prefix}-{_NAME}"
        own = dataclasses.replace(
            config, data_dir=directory, runtime=dataclasses.replace(config.runtime, cgroup_prefix=prefix)
        )
        processes = ProcessRuntime(
            directory / "process",
            clock=clock,
            cgroup_prefix=prefix,
            owner_refuses=lambda: consent.refuses(config.data_dir, terms),
        )
        images = proot_runtime(own, clock, allowed=lambda: terms.allow_unsandboxed)
        modules = WasmRuntime(directory / "wasm", clock=clock, cgroup_prefix=prefix)
        found = dict.fromkeys((PROCESS, IMAGE, MODULE), _NOT_CONFIGURED)
        if "process" in config.runtime.names:
            found[PROCESS] = await _failure(processes, _prepare_process, directory)
            found[IMAGE] = await _failure(images, _image, directory)
        if "wasm" in config.runtime.names and parts.OWN.missing([WASM]):
            found[MODULE] = ""
        elif "wasm" in config.runtime.names:
            found[MODULE] = await _failure(modules, _prepare_module, directory)
        return found


async def _failure(
    runtime: ProcessRuntime, prepare: Callable[[ProcessRuntime, Path], Awaitable[Container]], directory: Path
) -> str:
    """Starts the runtime, runs the prepared container, and purges the runtime. Returns why that failed, or ""."""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            await runtime.start()
            info, _ = await runtime.describe()
            return await _run(runtime, await prepare(runtime, directory)) if info.available else info.detail
    except TimeoutError:
        return f"it did not end within {_TIMEOUT_S:.0f} s"
    except (CloudlessError, OSError) as error:
        return str(error)
    finally:
        with contextlib.suppress(CloudlessError, OSError):  # a runtime that cannot start has left nothing
            await runtime.purge()


async def _run(runtime: ProcessRuntime, container: Container) -> str:
    """Runs the container until it exits. Returns its exit status and last log line, or "" if it succeeded."""
    spec = WorkloadSpec(containers=(container,), security_context=SecurityContext(allow_unsandboxed=True))
    sandbox = Sandbox(_NAME, "default", _NAME, 1, spec)
    await runtime.ensure_sandbox(sandbox)
    view = await runtime.start_container(sandbox, container, attempt=0)
    while view.state is not ContainerState.EXITED:
        await asyncio.sleep(_POLL_S)
        (view,) = (await runtime.list())[0].containers
    if not view.exit_code:
        return ""
    last_line = runtime.log_path(_NAME, _NAME).read_text(errors="replace").strip().rpartition("\n")[2]
    return f"it exited with status {view.exit_code}: {last_line[:300]}".removesuffix(": ")


async def _prepare_process(_runtime: ProcessRuntime, _directory: Path) -> Container:
    """Returns a trial container whose shell command writes and reads a file."""
    return Container(name=_NAME, process=("sh", "-c", "echo text >file && cat file"))


async def _prepare_module(runtime: ProcessRuntime, directory: Path) -> Container:
    """Imports a probe WebAssembly module, and returns a container that runs it."""
    (file := directory / "module.wat").write_text(PROBE)
    await runtime.import_image(file, reference=_NAME)
    return Container(name=_NAME, module=_NAME)


async def _image(runtime: ProcessRuntime, directory: Path) -> Container:
    """Imports an empty image, and returns a container that runs the agent's Python, which proot's guests see."""
    layer = bytes(2 * tarfile.BLOCKSIZE)
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    settings = {"architecture": this_platform().architecture, "os": "linux", "config": {}, "rootfs": rootfs}
    manifest = [{"Config": "config.json", "RepoTags": [_IMAGE], "Layers": ["layer.tar"]}]
    files = {"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(settings).encode()}
    with tarfile.open(path := directory / "image.tar", "w") as archive:
        for name, content in (files | {"layer.tar": layer}).items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    await runtime.import_image(path)
    found = await asyncio.to_thread(launcher.find, directory)
    variables = tuple(EnvVar(name, value) for name, value in found.python_variables.items())
    command = (*launcher.PYTHON, "-c", "open('/file', 'w').write('text')")
    return Container(name=_NAME, image=_IMAGE, command=command, env=variables)
