"""Implements the Runtime protocol for WebAssembly modules: the process runtime, with `host.py` as the program."""

import asyncio
import importlib.util
import os
import shutil
import stat
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.agent import parts
from cloudless.agent.images.pull_policy import ImageManager
from cloudless.agent.images.pulls import Pulls
from cloudless.agent.images.reference import PullSecrets, names_registry
from cloudless.agent.images.registries import manifest_cache
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.images.registries.registry import Registry
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.agent.runtime import ids
from cloudless.agent.runtime.process import landlock, memory, records, state
from cloudless.agent.runtime.process.confine import Confinement, loader_rules
from cloudless.agent.runtime.process.replica_secrets import files_directory
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime.secret_source import ReadSecret, no_secrets
from cloudless.agent.runtime.wasm.host import SIGSYS
from cloudless.agent.runtime.wasm.image_store import ModuleStore
from cloudless.agent.runtime.wasm.modules import HOST, Module, Modules, probe_engine
from cloudless.agent.runtime.wasm.pull import ModulePuller
from cloudless.agent.runtime_api import ContainerView, ExecRequest, Image, Sandbox, StepDirectory
from cloudless.aio.clock import Clock
from cloudless.config import RegistriesConfig
from cloudless.core.access.signatures import SIGNATURE_MISSING
from cloudless.core.containers.downward import NodeFacts
from cloudless.core.model import Feature, RuntimeInfo, SignatureDemand
from cloudless.core.replacing import replace
from cloudless.core.rules.volume import mount_target
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host.files import link_or_copy
from cloudless.release.parts import WASM

# The host process's overhead beyond the module's memory: the interpreter, the engine and the compiled code.
HOST_BYTES: Final = 96 * 2**20
MODULE: Final = ".module.wasm"  # in the replica's directory
HOST_PIDS: Final = 32  # threads of the engine while it compiles
_IDENTITY: Final = "module"  # a key in an attempt's record
_PARTIAL_KEPT_S: Final = 24 * 3600.0


class WasmRuntime(ProcessRuntime):
    """Runs WebAssembly modules. `directory` is laid out like the process runtime's, but is separate, and stores the
    modules."""

    name = "wasm"
    runs_programs = False
    user_ids = ids.MODULES

    def __init__(
        self,
        directory: Path,
        *,
        clock: Clock,
        cgroup_prefix: str = "cloudless",
        registries: RegistriesConfig | None = None,
        ask_secrets: AskSecrets | None = None,
        node: Callable[[], NodeFacts] = NodeFacts,
        read_secret: ReadSecret = no_secrets,
    ) -> None:
        super().__init__(
            directory / "replicas",
            clock=clock,
            cgroup_prefix=f"{cgroup_prefix}/wasm",
            node=node,
            read_secret=read_secret,
        )
        self._top = directory
        self._modules = Modules(directory / "modules")
        self._registries = registries or RegistriesConfig()
        self._ask_secrets = ask_secrets
        self._manager: ImageManager | None = None
        self._version = ""  # of the engine, once it has run the probe's module
        self._found: dict[tuple[str, str], tuple[Path, Module]] = {}  # the starting module, by (replica, container)

    async def start(self) -> None:
        """Starts the runtime and its image manager, and drops old partial pulls; raises without wasmtime."""
        if why := _missing():
            raise FailedPrecondition(why, reason="FeatureMissing", remedy="pip install wasmtime")
        self._top.mkdir(mode=0o711, parents=True, exist_ok=True)
        await super().start()
        if self._manager is None:
            cache = manifest_cache.ManifestCache(self._top / manifest_cache.DIRECTORY)
            registry = Registry(self._registries, ask_secrets=self._ask_secrets, cache=cache)
            store = ModuleStore(self._modules)
            puller = ModulePuller(self._modules, registry, now_ms=self._clock.now_ms)
            pulls = Pulls(
                puller.pull, at_once=self._registries.pulls_at_once, credentials_changed=registry.credentials_changed
            )
            self._manager = ImageManager(store, registry, pulls, SignatureVerifier(store, registry))
            await asyncio.to_thread(self._modules.drop_partial, older_than_s=_PARTIAL_KEPT_S, now_s=time.time())

    async def close(self) -> None:
        """Closes the image manager and the process runtime, and leaves the replicas running."""
        manager, self._manager = self._manager, None
        if manager is not None:
            await manager.close()
        await super().close()

    async def purge(self) -> None:
        """Removes all sandboxes and state, as the process runtime does, and also the modules."""
        await super().purge()
        await asyncio.to_thread(state.delete, self._top)

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        if why := _missing():
            return RuntimeInfo(self.name, "", False, why), ()
        if not self._version and not parts.OWN.missing([WASM]):
            try:
                self._version = await asyncio.to_thread(probe_engine, self._top)
            except FailedPrecondition as error:
                return RuntimeInfo(self.name, "", False, error.message), ()
        info, features = await super().describe()
        confined = {feature.name: feature for feature in features}
        lacking = [
            name
            for name in ("process.files", "process.syscalls", "process.cpu-limit", "process.memory-limit")
            if not confined[name].available
        ]
        detail = f"the engine's process runs without {', '.join(lacking)}" if lacking else ""
        if not self._version:
            detail = "; ".join(filter(None, ("the engine is fetched on demand, so it was not tried at start", detail)))
        network = Feature("wasm.network", False, "modules have no network")
        secrets = replace(confined["process.secrets"], name="wasm.secrets")
        return RuntimeInfo(self.name, self._version, info.available, detail), (network, secrets)

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        if not container.module:
            raise InvalidArgument(f"container {container.name} specifies no module", reason="NoModule")
        return await super().start_container(sandbox, container, attempt=attempt)

    async def _launch(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, attempt: int
    ) -> ContainerView:
        """Verifies the module's signatures if required, marks it as used, and starts its process."""
        found = await asyncio.to_thread(self._modules.find, container.module)
        demands = _signature_demands(sandbox, container)
        # A module that already ran here is exempt from later policy changes. Any other module is verified again, as it
        # may have changed since `prepare_image`.
        if demands and self._ran(sandbox, container) != found[1].identity:
            await self._images().verify(container.module, found[1].identity, demands)
        await asyncio.to_thread(self._modules.touch, container.module, now_ms=self._clock.now_ms())
        key = (sandbox.replica_id, container.name)
        self._found[key] = found
        try:
            return await super()._launch(sandbox, container, folder, attempt)
        finally:
            del self._found[key]

    def _ran(self, sandbox: Sandbox, container: Container) -> str:
        """Returns the identity of the module that this container last ran; empty if it never started."""
        attempt = state.ReplicaDirectory(self._directory, sandbox.replica_id).attempt(container.name)
        return records.one(attempt.spec(), _IDENTITY) if attempt is not None else ""

    def _own_variables(self, container: Container, folder: state.ReplicaDirectory) -> Mapping[str, str]:
        """Returns no variables, because a module has its secret volumes at their mount paths."""
        return {}  # a module has its secret volumes at their mount paths

    def _has_own_mounts(self) -> bool:
        return False

    def _program(self, container: Container, folder: state.ReplicaDirectory) -> Container:
        """Links the module into the replica's directory, and returns the container with `host.py` as its process."""
        path, _ = self._found[folder.replica_id, container.name]
        # Link the module into the replica's directory, as the sandbox can see no other file of the agent.
        link = folder.work / MODULE
        link.unlink(missing_ok=True)
        if self._ready().has("proot"):  # it may emulate a hard link with a symbolic one that leads out of the sandbox
            shutil.copyfile(path, link)
        else:
            link_or_copy(path, link)
        limits = container.resources.limits
        argv = [sys.executable, "-I", str(HOST), "run", MODULE, f"--name={container.module}"]
        if limits.memory_bytes:
            argv.append(f"--memory={limits.memory_bytes}")
        argv += [f"--env={variable.name}" for variable in container.env]
        for files in _secret_files(container, folder):
            argv += [
                f"--files={files}",
                *(f"--mount={mount_target(mount.mount_path)}" for mount in container.volume_mounts),
            ]
        argv += ["--data=.", *(f"--argument={argument}" for argument in container.args)]
        resources = replace(
            container.resources,
            limits=replace(
                limits,
                memory_bytes=limits.memory_bytes + HOST_BYTES if limits.memory_bytes else 0,
                pids=limits.pids + HOST_PIDS if limits.pids else 0,
            ),
        )
        return replace(container, process=tuple(argv), module="", image="", command=(), args=(), resources=resources)

    def _record(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, group: str
    ) -> dict[str, object]:
        """Returns the launch record for a module, with Landlock rules for the engine's files."""
        confinement = self._ready()
        fields = super()._record(sandbox, container, folder, group)
        # No private /tmp: the interpreter may be installed there, and a module cannot see /tmp anyway.
        fields.pop("private_tmp", None)
        fields.pop("private_terminals", None)
        fields["home"] = str(folder.work)
        fields[_IDENTITY] = self._found[sandbox.replica_id, container.name][1].identity
        if abi := confinement.landlock_abi:
            fields["landlock_rule"] = [
                *landlock.rules(abi, own=(str(folder.work),)),
                *landlock.to_read(abi, [*_interpreter(), *_secret_files(container, folder)]),
                *loader_rules(confinement),
            ]
        if confinement.root and not _everyone_reaches():
            # Run as root without any capability. Landlock restricts its reads as it would another user's.
            _require_landlock(confinement)
            fields["uid"] = fields["gid"] = 0
        return fields

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        return StepDirectory(self._folder(sandbox.replica_id).work, "/data")

    async def exec(self, request: ExecRequest) -> Any:
        """Raises `FailedPrecondition`, because a module cannot run another command."""
        raise FailedPrecondition(
            "cannot exec in a WebAssembly module", reason="FeatureMissing", remedy="read its logs instead"
        )

    def _images(self) -> ImageManager:
        """Returns the image manager of the started runtime."""
        self._ready()
        assert self._manager is not None
        return self._manager

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Fetches the engine and the secrets, and pulls a module whose name includes a registry; others must have been
        imported."""
        if not container.module:
            return ""
        await parts.OWN.ensure(WASM, tell=tell)
        await self._fetch_secrets(sandbox, container)
        demands, manager = _signature_demands(sandbox, container), self._images()
        ran = self._ran(sandbox, container) if demands else ""
        if names_registry(container.module):
            secrets = PullSecrets.of(sandbox.namespace, sandbox.spec)
            manager.pulls.note_replica(sandbox.replica_id, container.module)
            return await manager.prepare(container, tell=tell, secrets=secrets, demands=demands, ran=ran)
        _, module = await asyncio.to_thread(self._modules.find, container.module)
        if demands and ran != module.identity:
            raise FailedPrecondition(
                f"{demands[0].policy} requires a signature, but the module {container.module} was imported from a "
                "file: push it to a registry, sign it, and use that reference",
                reason=SIGNATURE_MISSING,
            )
        return ""

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        """Fetches the engine if it is missing, and then pulls the module."""
        await parts.OWN.ensure(WASM, tell=tell)
        return await self._images().pull(reference, tell=tell)

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Removes and returns the modules unused for this long, except those kept or being pulled."""
        pulling = self._manager.pulls.in_progress if self._manager is not None else frozenset()
        return await asyncio.to_thread(
            self._modules.prune,
            keep.union(map(str, pulling)),
            unused_for_ms=unused_for_ms,
            now_ms=self._clock.now_ms,
            enough=enough,
        )

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        """Fetches the engine if it is missing, stores the module file, and returns it in a list of one."""
        await parts.OWN.ensure(WASM)  # the engine checks the module
        return [await asyncio.to_thread(self._modules.add, archive, reference)]

    async def images(self) -> Sequence[Image]:
        return await asyncio.to_thread(self._modules.all)


def _secret_files(container: Container, folder: state.ReplicaDirectory) -> list[str]:
    """Returns a list with the directory of the container's secret volumes; empty if it has none."""
    in_memory = memory.find(folder.path) if container.volume_mounts else None
    return [] if in_memory is None else [str(files_directory(in_memory, container.name))]


def _signature_demands(sandbox: Sandbox, container: Container) -> list[SignatureDemand]:
    return [demand for demand in sandbox.signatures if demand.reference == container.module]


def _missing() -> str:
    """Returns why modules cannot run here, or "". An engine that is a part of the release is fetched for the first
    module."""
    return "" if parts.OWN.missing([WASM]) or importlib.util.find_spec("wasmtime") else "wasmtime is not installed"


def _interpreter() -> list[str]:
    """Returns the paths that the host process reads: Python, its packages, the engine and `host.py`."""
    spec = importlib.util.find_spec("wasmtime")
    engine = [str(Path(spec.origin).parent.parent)] if spec is not None and spec.origin else []
    return sorted({sys.prefix, sys.base_prefix, *engine, str(HOST), SIGSYS})


def _everyone_reaches() -> bool:
    """Returns whether other users can traverse all directories above the interpreter and `host.py`."""
    places = [Path(os.path.realpath(sys.executable)), Path(sys.prefix), *map(Path, _interpreter())]
    return all(parent.stat().st_mode & stat.S_IXOTH for place in places for parent in place.parents)


def _require_landlock(confinement: Confinement) -> None:
    """Raises FailedPrecondition if the kernel has no Landlock to confine the engine with."""
    if not confinement.landlock_abi:
        raise FailedPrecondition(
            f"other users cannot access {sys.prefix}, and this device has no other way to confine the engine",
            reason="FeatureMissing",
            remedy="install the agent in a world-readable directory, such as /opt",
        )
