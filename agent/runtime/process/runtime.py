"""Implements the Runtime protocol with host processes. All state is recovered from the directories of `state`."""

import asyncio
import contextlib
import fcntl
import os
import platform
import signal
import sys
import weakref
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import structlog
from opentelemetry import trace

from cloudless import __version__
from cloudless.agent.runtime import environment, freezer, ids, sources
from cloudless.agent.runtime.disk_use import measure
from cloudless.agent.runtime.process import (
    confine,
    consent,
    exec,
    findings,
    memory,
    processes,
    records,
    state,
    users,
    volumes,
)
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.events import EventHub
from cloudless.agent.runtime.process.failures import refused
from cloudless.agent.runtime.process.replica_secrets import DIRECTORY_VARIABLE, Fetched, ReplicaSecrets, files_directory
from cloudless.agent.runtime.process.watches import ExitWatcher, Key, group_of
from cloudless.agent.runtime.secret_source import ReadSecret, no_secrets
from cloudless.agent.runtime.service_accounts import ServiceAccounts
from cloudless.agent.runtime_api import (
    BLOB_NOT_FOUND,
    ContainerStats,
    ContainerView,
    DiskUse,
    ExecRequest,
    FileAccess,
    Image,
    ImageBlob,
    RuntimeEvent,
    Sandbox,
    SandboxView,
    StepDirectory,
)
from cloudless.aio.clock import Clock
from cloudless.core.containers.downward import NodeFacts
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.core.spec import Container, EnvVar, all_containers
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.host import process_trees
from cloudless.observe import tracing

if TYPE_CHECKING:
    from cloudless.agent.runtime.containerd.file_mounts import FileMounts

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.agent")

SHIM = Path(__file__).with_name("shim.py")
ACCOUNT = "serviceaccount"  # a directory in the replica's `memory`
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "armv6l": "arm", "armv8l": "arm"}


class ProcessRuntime:
    """Runs replicas as host processes. `directory`: holds all state (mode 0700). `cgroup_prefix`: parent cgroup of this
    agent's containers; two agents on one machine need different prefixes. `root`: where /proc and /sys are looked for
    (tests)."""

    name = "process"
    runs_programs: ClassVar[bool] = True  # False: only an engine, which needs no broker
    secrets_in_files: ClassVar[bool] = True  # as in `ReplicaSecrets`
    user_ids: ClassVar[range] = ids.PROCESSES  # for replicas, if the agent is root

    def __init__(
        self,
        directory: Path,
        *,
        clock: Clock,
        cgroup_prefix: str = "cloudless",
        address: str = state.ADDRESS,
        root: Path = Path("/"),
        proxy: Callable[[str], Mapping[str, str]] = lambda _: {},
        node: Callable[[], NodeFacts] = NodeFacts,
        read_secret: ReadSecret = no_secrets,
        accounts: ServiceAccounts | None = None,
        owner_refuses: Callable[[], bool] = lambda: False,
    ) -> None:
        """`address` is the replicas' listen address (`CLOUDLESS_ADDRESS`), and is also reported in their status.
        `proxy` returns the variables by which a replica finds services. `owner_refuses` is as `consent.refuses`."""
        self._owner_refuses = owner_refuses
        self._directory = directory
        self._clock = clock
        self._cgroup_prefix = cgroup_prefix
        self._address = address
        self._root = root
        self._proxy = proxy
        self._node = node
        self._secrets = ReplicaSecrets(read_secret, in_files=self.secrets_in_files)
        self._accounts = accounts or ServiceAccounts()
        self._confinement: confine.Confinement | None = None
        self._users = ids.IdAllocator(self.user_ids)
        self._hub = EventHub()
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()
        self._watches = ExitWatcher(directory, clock, self._hub, lambda: self._ready().cgroups, self._close_sessions)
        self._file_sources: dict[str, object] = {}  # by replica: what its files were last updated from
        self._sessions: dict[Key, set[exec.ProcessExec]] = {}

    async def start(self) -> None:
        """Detects the confinement features, and adopts the replicas and containers found on disk."""
        if sys.platform != "linux":
            raise FailedPrecondition("the process runtime needs Linux", reason="FeatureMissing")
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        await asyncio.to_thread(state.empty_trash, self._directory)
        confinement = self._confinement = await self._detect()
        known = list(state.replicas(self._directory))
        self._users.restore({folder.replica_id: user for folder in known if (user := folder.user)})
        for folder in known:
            await asyncio.to_thread(self._secrets.adopt, folder)
            for container in folder.containers():
                attempt = folder.attempt(container)
                if attempt and attempt.exit is None:
                    await asyncio.to_thread(self._secrets.adopt_unstored, folder.replica_id, attempt)
                    self._watches.watch((folder.replica_id, container), attempt)
        if "memory" in confinement.cgroups.missing:
            self._watches.guard_memory()

    async def _detect(self) -> confine.Confinement:
        """Probes the kernel, prepares the cgroups, and returns the confinement that this device offers."""
        probes = await asyncio.to_thread(findings.run)
        cgroups = Cgroups.prepare(self._cgroup_prefix, root=self._root)
        arch = _ARCHITECTURES.get(platform.machine(), platform.machine())
        root = users.is_root()
        own_users = root and users.ids_available(self.user_ids)
        return confine.Confinement(root, arch, probes, cgroups, own_users)

    async def close(self) -> None:
        """Closes the event hub, the watches and all exec sessions, and leaves the replicas running."""
        self._hub.close()
        await self._watches.close()
        for sessions in list(self._sessions.values()):
            for session in list(sessions):
                await session.close()
        self._sessions.clear()

    async def purge(self) -> None:
        """Removes every sandbox, the cgroups and the directory, for uninstallation. Starts the runtime if necessary,
        and closes it afterwards. Idempotent."""
        await self.start()
        for folder in list(state.replicas(self._directory)):
            await self.remove_sandbox(folder.replica_id)
        await self.close()
        self._ready().cgroups.remove_parents()
        await asyncio.to_thread(state.delete, self._directory)

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        if sys.platform != "linux":
            return RuntimeInfo(self.name, __version__, False, f"needs Linux, this is {sys.platform}"), ()
        confinement = self._confinement or await self._detect()
        features = confinement.features()
        missing = [feature.name for feature in features if not feature.available]
        if self._owner_refuses():
            return RuntimeInfo(self.name, __version__, False, consent.MISSING), features
        if cause := await asyncio.to_thread(confinement.why_no_launch):
            return RuntimeInfo(self.name, __version__, False, cause), features
        detail = f"without {', '.join(missing)}" if missing else ""
        if not (confinement.root or confinement.confines_reads):
            detail = f"{consent.EXPOSED}; {detail}"
        return RuntimeInfo(self.name, __version__, True, detail), features

    def _ready(self) -> confine.Confinement:
        """Returns the detected confinement. Raises Unavailable before `start`."""
        if self._confinement is None:
            raise Unavailable("the process runtime was not started", reason="RuntimeUnavailable")
        return self._confinement

    def _lock(self, replica_id: str) -> asyncio.Lock:
        return self._locks.setdefault(replica_id, asyncio.Lock())

    def _folder(self, replica_id: str) -> state.ReplicaDirectory:
        """Returns the replica's directory, or raises `NotFound` if it has no sandbox."""
        folder = state.ReplicaDirectory(self._directory, replica_id)
        if not folder.exists():
            raise NotFound(f"replica {replica_id} has no sandbox on this node")
        return folder

    def _attempt(self, replica_id: str, container: str) -> state.Attempt:
        """Returns the container's current attempt, or raises NotFound if it has none."""
        attempt = self._watches.settled(self._folder(replica_id), container)
        if attempt is None:
            raise NotFound(f"replica {replica_id} has no container {container} on this node")
        return attempt

    def _running(self, replica_id: str, container: str) -> state.Attempt:
        """Returns the container's latest attempt. Raises NotFound, or FailedPrecondition if it has exited."""
        attempt = self._attempt(replica_id, container)
        if attempt.exit is not None:
            raise FailedPrecondition(f"{container} of {replica_id} is not running", reason="ContainerNotRunning")
        return attempt

    def _view(self, folder: state.ReplicaDirectory) -> SandboxView:
        found = [self._watches.settled(folder, container) for container in folder.containers()]
        return folder.view(tuple(attempt.view(folder.replica_id) for attempt in found if attempt is not None))

    async def list(self) -> Sequence[SandboxView]:
        self._ready()
        return [self._view(folder) for folder in state.replicas(self._directory)]

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        """Creates the replica's directory with its user and address if it is missing, and returns its view."""
        confinement = self._ready()
        folder = state.ReplicaDirectory(self._directory, sandbox.replica_id)
        async with self._lock(sandbox.replica_id):
            if not folder.exists():
                user = self._user_for(sandbox.replica_id) if confinement.root else None
                try:
                    async with self._lock("/addresses"):
                        address = self._address_for(sandbox.replica_id)
                        await asyncio.to_thread(folder.create, sandbox, user=user, address=address)
                except OSError as error:
                    await asyncio.to_thread(folder.remove)
                    self._users.release(sandbox.replica_id)
                    raise Unavailable(f"{folder.path}: {error.strerror}", reason="RuntimeUnavailable") from error
            return self._view(folder)

    def _address_for(self, replica_id: str) -> str:
        """Returns the runtime's one configured address, which all replicas share."""
        return self._address

    async def remove_sandbox(self, replica_id: str) -> None:
        """Kills the replica's containers, and removes their cgroups, its files, secrets and user."""
        confinement = self._ready()
        async with self._lock(replica_id):
            folder = state.ReplicaDirectory(self._directory, replica_id)
            for container in folder.containers():
                if attempt := folder.attempt(container):
                    await self._stop(replica_id, container, grace_ms=0, first=signal.SIGKILL)
                    await self._watches.wait_for_shim(attempt)
                await self._close_sessions((replica_id, container))
                await asyncio.to_thread(confinement.cgroups.remove, group_of(replica_id, container))
                self._watches.forget((replica_id, container))
            self._accounts.release(replica_id)
            await asyncio.to_thread(memory.remove, folder.path)
            await asyncio.to_thread(folder.remove)
            self._secrets.forget(replica_id)
            self._file_sources.pop(replica_id, None)
            self._users.release(replica_id)

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        """Launches the container, unless it runs or has had this attempt, and returns its view."""
        replica_id = sandbox.replica_id
        async with self._lock(replica_id):
            folder = self._folder(replica_id)
            present = self._watches.settled(folder, container.name)
            if present and (present.exit is None or present.number >= attempt):
                return present.view(replica_id)
            with tracing.span(tracer, "runtime.start_container"):
                return await self._launch(sandbox, container, folder, attempt)

    async def _launch(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, attempt: int
    ) -> ContainerView:
        """Prepares the container's files, secrets and cgroup, starts its shim, and returns its view."""
        confinement = self._ready()
        if self._owner_refuses():  # the scheduler may not know yet
            raise FailedPrecondition(consent.MISSING, reason="FeatureMissing")
        replica_id, group = sandbox.replica_id, group_of(sandbox.replica_id, container.name)
        run = folder.run(container.name)
        if earlier := self._watches.settled(folder, container.name):
            if earlier.exit is None:  # started by a killed agent's shim; the next call adopts it
                raise Unavailable(f"container {container.name} has just started", reason="RuntimeUnavailable")
            await self._watches.wait_for_shim(earlier)
        if confinement.root and folder.user is None:
            await self._hand_over(folder)
        await self._prepare_account(sandbox, folder)
        await self._keep_secrets(sandbox, container, folder, await self._secrets.fetch(sandbox, container, folder))
        unstored = await self._secrets.fetch_unstored(sandbox, container)
        self._file_sources.pop(replica_id, None)
        try:
            await asyncio.to_thread(self._link_volumes, sandbox, container, folder)
            container, hidden = self._resolve(sandbox, container, folder)
            container = await asyncio.to_thread(self._program, container, folder)
            fields = await asyncio.to_thread(self._record, sandbox, container, folder, group)
            if hidden:  # secrets stay out of the record, which is on the disk
                fields["env"] = [entry for entry in fields["env"] if entry.partition("=")[0] not in hidden]
                fields["secret_env"] = str(self._secrets.write_environment(folder, container.name, hidden))
            run.mkdir(mode=0o700, exist_ok=True)
            with _locked(run / "lock") as lock:
                await asyncio.to_thread(confinement.cgroups.make, group, container.resources)
                records.write(run / f"{attempt}.spec", fields | {"shim_cgroup": confinement.cgroups.shim_folders()})
                answer = await _run_shim(run, attempt, lock, records.encode({"env": unstored}))
        except ValueError as error:
            raise InvalidArgument(str(error), reason="BadValue") from None
        except OSError as error:
            raise Unavailable(f"{error.filename}: {error.strerror}", reason="RuntimeUnavailable") from error
        started = folder.attempt(container.name)
        if answer == b"ok" and started and started.number == attempt:
            folder.forget_before(container.name, attempt)
            self._watches.watch((replica_id, container.name), started)
            self._hub.publish(RuntimeEvent(replica_id, container.name, "start"))
            log.info("container.started", replica=replica_id, container=container.name, attempt=attempt)
            # Report it as running even if it has already exited; the exit is observed next.
            return replace(started, exit=None).view(replica_id)
        (run / f"{attempt}.spec").unlink(missing_ok=True)
        await asyncio.to_thread(confinement.cgroups.remove, group)
        raise refused(answer or b"setup 0 the supervisor exited without a result", in_image="proot" in fields)

    def _resolve(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory
    ) -> tuple[Container, Mapping[str, str]]:
        """Returns the container with its final variables (secrets left empty), and the values of the secret
        variables."""
        facts, own = (
            sources.facts_of(sandbox, self._node(), address=folder.address),
            self._own_variables(container, folder),
        )
        known, secrets = {**self._variables(sandbox, folder), **own}, self._secrets.variables(folder, container.name)
        resolved = environment.resolve(sandbox, container, facts=facts, known=known, secrets=secrets)
        if resolved.secret_arguments:
            raise InvalidArgument(
                f"the arguments of {container.name} refer to a secret, which every user of the node could read",
                reason="BadEnvironment",
                remedy="let the program read the variable or a file",
            )
        values = {**own, **{var.name: var.value for var in resolved.container.env}}
        env = tuple(EnvVar(*pair) for pair in (values | dict.fromkeys(resolved.secrets, "")).items())
        return replace(resolved.container, env=env), resolved.secrets

    def _own_variables(self, container: Container, folder: state.ReplicaDirectory) -> Mapping[str, str]:
        """Returns the fabric's variables for this container alone: the directories below which its mount paths are,
        because a process sees the node's file system."""
        in_memory = memory.MOUNTED_AT if self._ready().private_tmp else memory.find(folder.path)
        if not container.volume_mounts or in_memory is None:
            return {}
        return {
            DIRECTORY_VARIABLE: str(files_directory(in_memory, container.name)),
            volumes.DIRECTORY_VARIABLE: str(volumes.links_directory(in_memory, container.name)),
        }

    def _link_volumes(self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory) -> None:
        """Creates a process's volumes and the links at its mount paths. Blocks. Raises OSError, FailedPrecondition."""
        if container.volume_mounts and container.process:
            confinement, in_memory = self._ready(), self._memory(folder)
            volumes.link_for_process(
                sandbox,
                container,
                sources.facts_of(sandbox, self._node(), address=folder.address),
                in_memory=in_memory,
                seen_at=memory.MOUNTED_AT if confinement.private_tmp else str(in_memory),
                work=folder.work,
                home=confine.home_of(folder, confinement),
            )

    def _memory(self, folder: state.ReplicaDirectory) -> Path:
        """Returns the replica's memory directory, creating it if needed."""
        return memory.ensure(folder.path, other_user=self._ready().root and not self._ready().private_tmp)

    def _file_mounts(self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory) -> FileMounts:
        """Returns the FileMounts that lay out the container's file volumes. Blocks."""
        return volumes.file_mounts(
            sandbox,
            volumes.without_secret_volumes(sandbox, container) if self.secrets_in_files else container,
            sources.facts_of(sandbox, self._node(), address=folder.address),
            in_memory=self._memory(folder),
            secrets=self._secrets.variables(folder, container.name),
        )

    def _has_own_mounts(self) -> bool:
        return self._ready().private_tmp

    async def _fetch_secrets(self, sandbox: Sandbox, container: Container) -> None:
        """Fetches the container's secrets if that is needed, and stores them under the replica's lock."""
        folder = state.ReplicaDirectory(self._directory, sandbox.replica_id)
        if (fetched := await self._secrets.fetch(sandbox, container, folder)) is not None:
            async with self._lock(sandbox.replica_id):
                await self._keep_secrets(sandbox, container, folder, fetched)

    async def _keep_secrets(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, fetched: Fetched | None
    ) -> None:
        """Stores fetched secrets, if there are any and the replica still exists. Needs the replica's lock."""
        if fetched is not None and folder.exists():
            confinement = self._ready()
            _, gid = confine.user_of(confine.merged(sandbox, container), confinement, own=folder.user)
            by_path = confinement.root and not self._has_own_mounts()
            await asyncio.to_thread(self._secrets.keep, folder, container, fetched, gid=gid, by_path=by_path)

    async def _prepare_account(self, sandbox: Sandbox, folder: state.ReplicaDirectory) -> None:
        """Provides the service account's files in the replica's memory directory, if it has one."""
        if sandbox.spec.service_account:
            directory = self._memory(folder) / ACCOUNT
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
            await self._accounts.prepare(sandbox.replica_id, directory)

    def _variables(self, sandbox: Sandbox, folder: state.ReplicaDirectory) -> Mapping[str, str]:
        """Returns the variables by which a replica knows itself, and finds services and the API."""
        seen_at = memory.MOUNTED_AT if self._ready().private_tmp else memory.find(folder.path)
        return {
            **environment.identity(sandbox, node_name=self._node().name),
            **self._proxy(sandbox.replica_id),
            **self._accounts.variables(sandbox, self._account_path(f"{seen_at}/{ACCOUNT}")),
        }

    def _account_path(self, in_memory: str) -> str:
        """Returns the path at which a container sees the service account's directory. A subclass may change it."""
        return in_memory

    async def _hand_over(self, folder: state.ReplicaDirectory) -> None:
        """Moves the replica to its own user, unless a container still runs as the shared user and would lose access to
        its files."""
        attempts = [self._watches.settled(folder, container) for container in folder.containers()]
        if all(attempt is None or attempt.exit is not None for attempt in attempts):
            await asyncio.to_thread(folder.hand_over, self._user_for(folder.replica_id))

    def _user_for(self, replica_id: str) -> int:
        """Allocates a dedicated user id for the replica, or returns the shared one."""
        return self._users.allocate(replica_id) if self._ready().own_users else users.SHARED

    def _program(self, container: Container, folder: state.ReplicaDirectory) -> Container:
        """Returns the container with the process that runs it here. A subclass may change it, and may block."""
        return container

    def _record(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, group: str
    ) -> dict[str, Any]:
        """Builds the launch record for `launch.py`. Blocks. Raises InvalidArgument, FailedPrecondition, OSError."""
        proxy = self._variables(sandbox, folder)
        confinement = self._ready()
        fields = confine.record(sandbox, container, folder=folder, group=group, confinement=confinement, proxy=proxy)
        if self.runs_programs:
            fields |= confine.broker_fields(folder, confinement, is_batch=sandbox.spec.batch is not None)
        return fields

    async def stop_container(self, replica_id: str, container: str, *, grace_ms: int) -> None:
        first = records.number(self._attempt(replica_id, container).spec(), "stop_signal") or signal.SIGTERM
        await self._stop(replica_id, container, grace_ms=grace_ms, first=first)

    async def _stop(self, replica_id: str, container: str, *, grace_ms: int, first: int) -> None:
        """Stops the container's current attempt, starting with the signal `first`; raises if it has none."""
        attempt = self._attempt(replica_id, container)
        await self._watches.stop((replica_id, container), attempt, grace_ms=grace_ms, first=first)

    async def processes(self, replica_id: str) -> Sequence[int]:
        """Returns the pids at the roots of the replica's running programs and exec sessions."""
        folder, found = self._folder(replica_id), []
        for container in folder.containers():
            if (attempt := self._watches.settled(folder, container)) and attempt.exit is None:
                found += process_trees.children(attempt.shim.pid)  # the program, and its orphans
                found += [pid for session in self._sessions.get((replica_id, container), ()) if (pid := session.pid)]
        return found

    async def set_frozen(self, replica_id: str, frozen: bool) -> None:
        await asyncio.to_thread(freezer.set_frozen, replica_id, await self.processes(replica_id), frozen)

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """Does nothing: a process binds its port itself."""

    def log_path(self, replica_id: str, container: str) -> Path:
        return state.ReplicaDirectory(self._directory, replica_id).log(container)

    async def exec(self, request: ExecRequest) -> exec.ProcessExec:
        attempt = self._running(request.replica_id, request.container)
        if not request.command:
            raise InvalidArgument("a command is required", reason="NoCommand")
        session = await exec.start(attempt.spec(), request)
        key = (request.replica_id, request.container)
        sessions = self._sessions.setdefault(key, set())
        sessions -= {old for old in sessions if old.closed}
        sessions.add(session)
        now = self._watches.settled(self._folder(request.replica_id), request.container)
        if now is None or now.exit is not None or now.number != attempt.number:
            await self._close_sessions(key)  # the container exited meanwhile, which also ended its execs
        return session

    async def _close_sessions(self, key: Key) -> None:
        """Kills and forgets the container's exec sessions."""
        for session in self._sessions.pop(key, set()):
            session.kill()

    async def stats(self, replica_id: str, container: str) -> ContainerStats:
        """Returns the container's CPU, memory and pids from its cgroup, or else from its process tree."""
        attempt = self._running(replica_id, container)
        usage = self._ready().cgroups.usage(group_of(replica_id, container))
        if usage.cpu_usage_us is not None and usage.memory_bytes is not None and usage.pids is not None:
            return ContainerStats(usage.cpu_usage_us, usage.memory_bytes, usage.pids)
        tree = processes.tree_usage(attempt.shim.pid)
        return ContainerStats(
            tree.cpu_usage_us if usage.cpu_usage_us is None else usage.cpu_usage_us,
            tree.memory_bytes if usage.memory_bytes is None else usage.memory_bytes,
            tree.pids if usage.pids is None else usage.pids,
        )

    async def update_files(self, sandbox: Sandbox) -> None:
        """Refreshes the replica's stale file volumes and account, unless another operation holds its lock."""
        lock = self._lock(sandbox.replica_id)
        wanted = (sandbox.config_maps, sandbox.labels)
        stale = self._file_sources.get(sandbox.replica_id) != wanted
        if (stale or self._accounts.outdated(sandbox)) and not lock.locked():  # a busy replica waits for the next call
            async with lock:
                if (folder := state.ReplicaDirectory(self._directory, sandbox.replica_id)).exists():
                    await asyncio.to_thread(self._update_volumes, sandbox, folder)
                    self._file_sources[sandbox.replica_id] = wanted
                    await self._prepare_account(sandbox, folder)

    def _update_volumes(self, sandbox: Sandbox, folder: state.ReplicaDirectory) -> None:
        """Updates the file mounts of each container that has been started and is not a module."""
        for container in all_containers(sandbox.spec):
            if container.volume_mounts and not container.module and folder.attempt(container.name):
                self._file_mounts(sandbox, container, folder).update()

    async def disk_use(self, replica_id: str) -> Sequence[DiskUse]:
        """Measures each entry of the replica's directory, except for its logs."""
        parts = await asyncio.to_thread(lambda: list(self._folder(replica_id).path.iterdir()))
        return await asyncio.to_thread(measure, [part for part in parts if part.name != "logs"])

    async def over_limit(self, sandbox: Sandbox) -> str:
        return ""  # a process has no storage limit

    async def files(self, replica_id: str, container: str) -> FileAccess:
        """Returns file access to the replica's own directory only; all other files belong to the machine."""
        attempt = self._running(replica_id, container)
        record, folder = attempt.spec(), self._folder(replica_id)
        return FileAccess(
            root=str(folder.work),
            mounted_at=records.one(record, "home", str(folder.work)),
            working_dir=records.one(record, "working_dir") or records.one(record, "home", str(folder.work)),
            pid=attempt.program.pid,
            uid=records.number(record, "uid") if "uid" in record else None,
            gid=records.number(record, "gid"),
        )

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        """Returns the step's work directory, as the host and as the program see it."""
        folder = self._folder(sandbox.replica_id)
        return StepDirectory(folder.work, confine.home_of(folder, self._ready()))

    def events(self) -> AsyncIterator[RuntimeEvent]:
        return self._hub.listen()

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Prepares the replica's service account and secrets; a process has no image to pull."""
        if sandbox.spec.service_account:
            async with self._lock(sandbox.replica_id):
                await self._prepare_account(sandbox, self._folder(sandbox.replica_id))
        await self._fetch_secrets(sandbox, container)
        return ""

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        raise FailedPrecondition("the process runtime has no images", reason="FeatureMissing")

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        raise FailedPrecondition("the process runtime has no images", reason="FeatureMissing")

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        return []

    async def images(self) -> Sequence[Image]:
        return []

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        raise NotFound("the process runtime has no images", reason=BLOB_NOT_FOUND)


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[int]:
    """Holds the container's lock, which the shim inherits and keeps for its life. Raises Unavailable if it is taken."""
    lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield lock
    except BlockingIOError:
        raise Unavailable("the container is already starting", reason="RuntimeUnavailable") from None
    finally:
        os.close(lock)


async def _run_shim(folder: Path, attempt: int, lock: int, unstored: bytes) -> bytes:
    """Starts the shim of an attempt, and returns its answer: `ok` or a failure report. `unstored` is its input."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-I",
        "-S",
        str(SHIM),
        str(folder),
        str(attempt),
        str(lock),
        pass_fds=(lock,),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={},
        cwd="/",
    )
    answer, stderr = await process.communicate(unstored)
    if stderr:
        raise Unavailable(f"the supervisor failed: {stderr.decode(errors='replace')[-500:]}")
    return answer
