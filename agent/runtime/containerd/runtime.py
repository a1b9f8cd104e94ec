"""Runs replicas as containerd containers, each replica with its own network.

All state is stored on containerd's records (see `labels`), from which a restarted agent recovers it. Sandboxes are
cached in memory; records are changed only under the replica's lock.
"""

import asyncio
import contextlib
import json
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import structlog
from google.protobuf import empty_pb2
from opentelemetry import trace

from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.reference import PullSecrets
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.network.addresses import ServerFor
from cloudless.agent.network.isolation import Isolation
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.runtime import freezer, step_variables
from cloudless.agent.runtime.connections import accepted_in
from cloudless.agent.runtime.containerd import files, host, labels, stats
from cloudless.agent.runtime.containerd.api import (
    containers_pb2,
    process_pb2,
    tasks_pb2,
)
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.containers import Containers, list_records
from cloudless.agent.runtime.containerd.events import subscribe
from cloudless.agent.runtime.containerd.execs import ContainerdExec
from cloudless.agent.runtime.containerd.image_store.image_service import ImageService
from cloudless.agent.runtime.containerd.image_store.images import ImageStore, this_platform
from cloudless.agent.runtime.containerd.kept_layers import KeptLayers
from cloudless.agent.runtime.containerd.oci import apparmor, spec
from cloudless.agent.runtime.containerd.oci.exec_users import read_account_file, with_user
from cloudless.agent.runtime.containerd.persistent_volumes import PersistentVolumes
from cloudless.agent.runtime.containerd.pipes import AbandonedFifos
from cloudless.agent.runtime.containerd.planner import Planner
from cloudless.agent.runtime.containerd.plans import signal_number, user_of
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Directories
from cloudless.agent.runtime.containerd.sandbox.sandboxes import Sandboxes
from cloudless.agent.runtime.containerd.secret_env import Process
from cloudless.agent.runtime.containerd.tasks import KeptLayer, Plan, Tasks
from cloudless.agent.runtime.containerd.volumes.replica_secrets import ReplicaSecrets
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime.disk_use import measure
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime.secret_source import ReadSecret, no_secrets
from cloudless.agent.runtime.service_accounts import ServiceAccounts
from cloudless.agent.runtime_api import (
    ContainerState,
    ContainerStats,
    ContainerView,
    DiskUse,
    ExecRequest,
    ExecSession,
    FileAccess,
    Image,
    ImageBlob,
    RuntimeEvent,
    Sandbox,
    SandboxView,
    StepDirectory,
)
from cloudless.agent.volumes.store import VolumeStore
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import cancel_all
from cloudless.config import RegistriesConfig, RuntimeConfig
from cloudless.core.containers.downward import NodeFacts
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.core.spec import Container, all_containers
from cloudless.errors import (
    CloudlessError,
    FailedPrecondition,
    NotFound,
    Unavailable,
)
from cloudless.host import process_trees, traffic
from cloudless.observe import tracing

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.agent.runtime")

_CREATES_MAX = 8  # concurrent creates; more would only wait for the disk and the kernel
_SHIM_OPEN_TIMEOUT_S = 30.0  # how long a shim tries to open the output of an exec
_PULL_PROGRESS_S = 0.5  # the interval of a pull's progress messages


@dataclass(frozen=True, slots=True)
class _Connection:
    """Holds the objects that depend on one containerd client."""

    client: Client
    tasks: Tasks
    containers: Containers
    layers: KeptLayers
    images: ImageService


class ContainerdRuntime:
    """Implements Runtime. Event loop only."""

    name = "containerd"

    def __init__(
        self,
        config: RuntimeConfig,
        *,
        data_dir: Path,
        clock: Clock,
        node_name: str = "",
        registries: RegistriesConfig | None = None,
        ask_secrets: AskSecrets | None = None,
        read_secret: ReadSecret = no_secrets,
        neighbours: Neighbours | None = None,
        resolver: ServerFor | None = None,
        subnets: Subnets | None = None,
        isolation: Isolation | None = None,
        volume_store: VolumeStore | None = None,
        host_access: HostAccess | None = None,
        node: Callable[[], NodeFacts] = NodeFacts,
        accounts: ServiceAccounts | None = None,
    ) -> None:
        """Does not connect yet. Raises InvalidArgument(reason="BadSetting").

        `data_dir` is the agent's, and `node_name` is passed to the replicas. `ask_secrets` fetches workloads'
        `imagePullSecrets`, and `read_secret` the secrets of their volumes. `neighbours` supplies the blobs that
        registries do not. `resolver` returns the DNS server for a replica with its own address (None or empty: the
        host's). `subnets` provides replica addresses (None: the configured subnet), and `isolation` is kept informed of
        them.
        """
        self._config = config
        self._registries = registries or RegistriesConfig()
        self._ask_secrets = ask_secrets
        self._neighbours = neighbours or Neighbours()
        self._clock = clock
        self._folders = Directories(data_dir)
        self._storage = Storage(self._folders.volumes)
        self._host = self._detect()
        self._app_armor = apparmor.DefaultProfile()
        self._creating = asyncio.Semaphore(_CREATES_MAX)
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by replica
        self._sandboxes = Sandboxes(
            config,
            self._folders,
            self._storage,
            resolver=resolver,
            subnets=subnets or Subnets(config.subnet),
            isolation=isolation,
        )
        self._planner = Planner(
            config=config,
            clock=clock,
            node_name=node_name,
            node=node,
            host=lambda: self._host,
            host_access=host_access or HostAccess(),
            folders=self._folders,
            storage=self._storage,
            secrets=ReplicaSecrets(self._storage, read_secret),
            persistent=PersistentVolumes(volume_store or VolumeStore(data_dir), self._storage),
            accounts=accounts or ServiceAccounts(),
            sandboxes=self._sandboxes,
            app_armor=self._app_armor,
        )
        self._processes: dict[str, Process] = {}  # by container id
        self._set_aside: set[str] = set()  # the ids of the files that `Storage` may keep
        self._listeners: set[asyncio.Task[Any]] = set()
        self._abandoned: AbandonedFifos | None = None
        self._connection: _Connection | None = None

    def _detect(self) -> spec.Host:
        return host.detect(architecture=this_platform().architecture, cgroup_prefix=self._config.cgroup_prefix)

    async def _refresh_host(self) -> None:
        """Loads the AppArmor profile and detects the host again, as profiles can be loaded and unloaded at any time."""
        await asyncio.to_thread(self._app_armor.ensure_loaded)
        self._host = await asyncio.to_thread(self._detect)

    async def start(self) -> None:
        """Connects to containerd, and adopts its existing replicas. Beside the errors of `Runtime.start`, raises
        FailedPrecondition(reason="NetworkUnavailable") if the bridge cannot be created."""
        if self._connection is not None:
            return
        client = Client(self._config.containerd_address, self._config.containerd_namespace)
        try:
            await client.ensure_namespace()
            images = ImageStore(client, now_ms=self._clock.now_ms)
            images.snapshotter = await client.choose_snapshotter(self._config.containerd_snapshotter)
            await asyncio.to_thread(self._folders.prepare)
            await asyncio.to_thread(self._storage.adopt_secrets)
            await asyncio.to_thread(self._planner.sub_paths.release_all, keep_roots=True)
            self._close_fifos()
            self._abandoned = await asyncio.to_thread(AbandonedFifos, self._folders.fifos)
            asyncio.get_running_loop().call_later(_SHIM_OPEN_TIMEOUT_S, self._abandoned.close)
            records = await list_records(client)
            tasks = Tasks(client, snapshotter=images.snapshotter)
            layers = KeptLayers(client, tasks)
            await layers.load()
            self._set_aside = await asyncio.to_thread(self._storage.kept)
            await self._sandboxes.adopt(records)
        except BaseException:
            await client.close()
            raise
        self._processes.clear()
        self._connection = _Connection(
            client,
            tasks,
            Containers(
                tasks, records, cgroup_prefix=self._config.cgroup_prefix, lock=self._lock, log_of=self._folders.log
            ),
            layers,
            ImageService(
                client,
                images,
                self._registries,
                ask_secrets=self._ask_secrets,
                neighbours=self._neighbours,
                spool=self._folders.root / "spool",
                manifests=self._folders.manifests,
            ),
        )
        await self._remove_strays(records)
        await self._add_tag_digests(records)
        log.info(
            "runtime.started",
            runtime=self.name,
            namespace=client.namespace,
            replicas=len(self._sandboxes),
            snapshotter=images.snapshotter,
        )

    async def close(self) -> None:
        """Closes the connection to containerd and its listeners, and leaves the containers running."""
        connection, self._connection = self._connection, None
        await cancel_all(self._listeners)
        self._close_fifos()
        if connection is not None:
            await connection.images.manager.close()
            await connection.client.close()
            await self._sandboxes.close()

    def _close_fifos(self) -> None:
        """Closes the abandoned FIFOs that the runtime holds, if there are any."""
        if self._abandoned is not None:
            self._abandoned.close()

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        """Returns the runtime's version and availability, and the features that the host supports."""
        await self._refresh_host()
        connection = self._connection
        snapshotter = connection.images.store.snapshotter if connection else self._config.containerd_snapshotter
        features = await asyncio.to_thread(
            host.features,
            self._host,
            seccomp_dir=self._config.seccomp_dir,
            overlay=snapshotter == "overlayfs",
            folder=self._folders.root,
            state=Path(self._config.containerd_address).parent,
            resolves=self._sandboxes.resolves(),
            ipv6=self._sandboxes.ipv6,
            app_armor_failure=self._app_armor.failure,
        )
        try:
            client = self._client
            answer = await client.call(client.version.Version, empty_pb2.Empty())
        except CloudlessError as error:
            return RuntimeInfo(self.name, "", False, error.message), features
        return RuntimeInfo(self.name, answer.version, True), features

    async def list(self) -> Sequence[SandboxView]:
        """Returns every known sandbox with the current state of its containers, sorted by replica id."""
        client = self._client
        records = await list_records(client)
        tasks = await client.call(client.tasks.List, tasks_pb2.ListTasksRequest())
        running = {task.id: task for task in tasks.tasks}
        known = self._containers
        observations = [
            known.observe(record, running.get(record.id)) for record in records if labels.CONTAINER in record.labels
        ]
        found: defaultdict[str, list[ContainerView]] = defaultdict(list)
        for view in await asyncio.gather(*observations):
            if view is not None:
                found[view.replica_id].append(view)
        return [self._sandboxes[replica].view(found[replica]) for replica in sorted(self._sandboxes)]

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        """Creates the replica's sandbox or repairs the existing one, and returns it with its containers."""
        client = self._client
        replica = labels.check_replica_id(sandbox.replica_id)
        with tracing.span(tracer, "runtime.ensure_sandbox"):
            async with self._lock(replica):
                known = self._sandboxes.get(replica)
                if known is None:
                    known = await self._sandboxes.make(client, self._tasks, sandbox)
                else:
                    await self._sandboxes.repair(known)
                return known.view(await self._containers.of(replica))

    async def remove_sandbox(self, replica_id: str) -> None:
        """Removes the replica's containers, storage and sandbox, and does nothing for an unknown replica."""
        self._connected()
        async with self._lock(replica_id):
            if replica_id not in self._sandboxes:
                return
            await self._remove_containers(replica_id)
            await self._planner.release(replica_id)
            await self._sandboxes.remove(self._tasks, replica_id)

    async def _remove_containers(self, replica_id: str, *, files_id: str = "") -> None:
        """Kills and removes the replica's containers. With `files_id`, their layers are kept under it."""

        async def remove(record: containers_pb2.Container) -> None:
            is_kept = files_id and labels.CONTAINER in record.labels
            await self._tasks.remove(record.id, kept=await self._layers.keep(files_id, record) if is_kept else None)
            self._containers.forget(record.id)
            self._processes.pop(record.id, None)
            self._planner.secret_wrapper.forget(record.id)

        own = labels.sandbox_id(replica_id)
        mine = [record for record in await list_records(self._client, replica_id) if record.id != own]
        await asyncio.gather(*map(remove, mine))
        await self._images.store.mark_released(record.image for record in mine)

    async def set_files_aside(self, replica_id: str, files_id: str) -> None:
        async with self._lock(replica_id):
            if replica_id in self._sandboxes:
                self._set_aside.add(labels.check_replica_id(files_id))
                await self._remove_containers(replica_id, files_id=files_id)
                await self._planner.mounter.forget(replica_id)
                await asyncio.to_thread(self._storage.set_aside, replica_id, files_id)

    def kept_files(self) -> frozenset[str]:
        return frozenset(self._set_aside | self._layers.ids()) if self._connection else frozenset()

    async def discard_files(self, files_id: str) -> None:
        await self._layers.discard(files_id)
        if files_id in self._set_aside:
            await asyncio.to_thread(self._storage.discard, files_id)
            self._set_aside.discard(files_id)

    async def processes(self, replica_id: str) -> Sequence[int]:
        """Returns the pids at the roots of the process trees of the replica's running containers."""
        pids = [view.pid for view in await self._containers.of(replica_id) if view.pid]
        return [root for pid in pids for root in process_trees.container_roots(pid)]

    async def accepted_connections(self, replica_id: str, *, with_outgoing: bool) -> int | None:
        try:
            network = self._sandboxes.network_namespace(replica_id)
            return await accepted_in(network, with_outgoing=with_outgoing) if network else None
        except KeyError, OSError:  # its sandbox is gone
            return None

    async def set_frozen(self, replica_id: str, frozen: bool) -> None:
        await asyncio.to_thread(freezer.set_frozen, replica_id, await self.processes(replica_id), frozen)

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """Sets which replicas receive new connections through their host ports."""
        self._connected()
        await self._sandboxes.set_serving(replica_ids)

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        self._connected()
        replica = sandbox.replica_id
        with tracing.span(tracer, "runtime.start_container"):
            async with self._lock(replica):
                if replica not in self._sandboxes:
                    raise NotFound(f"replica {replica} has no sandbox on this node")
                await self._sandboxes.repair_network(replica)
                container_id = labels.container_id(replica, container.name)
                with self._containers.starting(container_id):
                    try:
                        return await self._start(sandbox, container, container_id, attempt)
                    finally:
                        await self._planner.mounter.started(replica, container)

    async def update_files(self, sandbox: Sandbox) -> None:
        """Updates the replica's outdated mounted files, unless another operation holds its lock."""
        lock = self._lock(sandbox.replica_id)
        # A slow start must not delay the files of other replicas; a busy replica waits for the next call.
        if self._planner.outdated(sandbox) and not lock.locked():
            async with lock:
                await self._planner.update_files(sandbox)

    async def stop_container(self, replica_id: str, container: str, *, grace_ms: int) -> None:
        """Stops a running container with its stop signal and grace period, and keeps its record."""
        record = await self._containers.record(replica_id, container)
        task = await self._tasks.process(record.id)
        if task is None or task.status == process_pb2.STOPPED:
            return
        number = signal_number(labels.stop_signal_of(record.labels))
        await self._tasks.stop(record.id, number=number, grace_ms=grace_ms)

    def log_path(self, replica_id: str, container: str) -> Path:
        return self._folders.log(replica_id, container)

    async def exec(self, request: ExecRequest) -> ExecSession:
        client = self._client
        container_id = labels.container_id(request.replica_id, request.container)
        # Cached for each run, because health checks exec every few seconds.
        if (own := self._processes.get(container_id)) is None:
            record = await self._containers.record(request.replica_id, request.container)
            own = await asyncio.to_thread(self._planner.secret_wrapper.process, container_id)
            own = self._processes[container_id] = own or Process(json.loads(record.spec.value)["process"])
        if request.security is not None or request.entrypoint:
            own, request = await self._with_image(own, request)
        return await ContainerdExec.start(client, container_id, own, request, self._folders.fifos)

    async def _with_image(self, own: Process, request: ExecRequest) -> tuple[Process, ExecRequest]:
        """Applies the parts of an exec that depend on the container's image: its entrypoint and its accounts."""
        record, task = await self._containers.running(request.replica_id, request.container)
        store = self._images.store
        image = await store.resolve(record.image)
        if request.entrypoint:
            wanted = Container(request.container, args=tuple(request.command))
            request = replace(request, command=spec.arguments(wanted, image.config))
        if request.security is None:
            return own, request
        root = f"/proc/{task.pid}/root" if files.is_on_host_kernel(record) else ""
        found = [root and await asyncio.to_thread(read_account_file, root, name) for name in ("passwd", "group")]
        if not all(found):
            found = [live or kept for live, kept in zip(found, await store.account_files(image), strict=True)]
        process = with_user(own.spec, request.security, passwd=found[0] or "", group=found[1] or "")
        return replace(own, spec=process), request

    async def stats(self, replica_id: str, container: str) -> ContainerStats:
        """Returns the running container's CPU, memory, process and network counters."""
        record, task = await self._containers.running(replica_id, container)
        if not self._host.has_cgroups:
            return replace(await asyncio.to_thread(stats.of_processes, task.pid), traffic=traffic.of_process(task.pid))
        found = replace(await stats.read(self._client, record.id), traffic=traffic.of_process(task.pid))
        if "memory" in self._host.controllers:
            return found
        cgroup = spec.cgroup_path(self._config.cgroup_prefix, record.id)
        return replace(found, memory_bytes=await asyncio.to_thread(stats.resident_bytes, cgroup))

    async def disk_use(self, replica_id: str) -> Sequence[DiskUse]:
        """Measures the replica's storage directory and the writable layers of its containers."""
        own = self._storage.directory(replica_id)
        layers = [await self._containers.layer(record) for record in await list_records(self._client, replica_id)]
        apart = (layer for layer in layers if layer is not None and not layer.is_relative_to(own))
        return await asyncio.to_thread(measure, [own, *apart])

    async def over_limit(self, sandbox: Sandbox) -> str:
        """Returns which storage limit the replica has exceeded, or an empty string."""
        spec = sandbox.spec
        layers = {container.name: container.resources.limits.storage_bytes for container in all_containers(spec)}
        volumes = {volume.name: volume.ephemeral.size_limit_bytes for volume in spec.volumes if volume.ephemeral}
        return await asyncio.to_thread(self._storage.over_limit, sandbox.replica_id, layers=layers, volumes=volumes)

    async def files(self, replica_id: str, container: str) -> FileAccess:
        """Returns what the copier needs to access the running container's files."""
        record, task = await self._containers.running(replica_id, container)
        return files.access(record, task.pid)

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        """Prepares the replica's step volume, and returns its paths on the host and in the container."""
        async with self._lock(sandbox.replica_id):
            if (known := self._sandboxes.get(sandbox.replica_id)) is None:
                raise NotFound(f"replica {sandbox.replica_id} has no sandbox on this node")
            path = await self._planner.mounter.step_volume(sandbox, owner=known.first_user)
        return StepDirectory(path, step_variables.MOUNT_PATH)

    async def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yields containerd's events for known containers, and records out-of-memory kills."""
        async for container_id, kind in subscribe(self._client, self._listeners):
            if kind == "oom":
                self._containers.ran_out_of_memory(container_id)
            names = self._containers.names(container_id)
            if names is not None:
                yield RuntimeEvent(names[0], names[1], kind)

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Fetches the container's secrets, and makes its image available and verified on this node."""
        if not container.image:
            return ""
        await self._planner.fetch_secrets(sandbox, container, self._lock(sandbox.replica_id))
        if builtin := self._images.builtin.get(container.image):
            await builtin.ensure(tell)
        record = None
        if sandbox.signatures:
            record = await self._tasks.find(labels.container_id(sandbox.replica_id, container.name))
        ran = labels.container_view(record.labels).image_digest if record is not None else ""
        secrets = PullSecrets.of(sandbox.namespace, sandbox.spec)
        self._images.manager.pulls.note_replica(sandbox.replica_id, container.image)
        return await self._images.pins.prepare(
            container,
            sandbox.image_digests.get(container.image, ""),
            tell=tell,
            secrets=secrets,
            demands=sandbox.signatures,
            ran=ran,
        )

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        return await self._images.manager.pull(reference, tell=tell, every_s=_PULL_PROGRESS_S)

    async def fetch_ahead(self, sandbox: Sandbox, *, tell: Callable[[str, str], None]) -> str:
        """Pulls and checks the sandbox's image in advance, and returns its manifest digest."""
        (container,) = sandbox.spec.containers
        self._images.manager.pulls.end_backoff(container.image)
        await self.prepare_image(sandbox, container, tell=tell)
        name = await self._images.pins.local_name(container, sandbox.image_digests.get(container.image, ""))
        image = await self._images.store.resolve(name)
        user_of(sandbox, container, image, await self._images.store.account_files(image))
        return await self._images.store.manifest_digest(name)

    async def was_pulled(self, reference: str) -> bool:
        return await self._images.store.origin(reference) is Origin.PULLED

    async def resolve_tag(self, reference: str, *, cached: bool, secrets: PullSecrets | None) -> str:
        return await self._images.pins.resolve(reference, cached=cached, secrets=secrets)

    async def check_platform(self, name: str, digest: str, *, cached: bool, secrets: PullSecrets | None) -> None:
        await self._images.pins.check_platform(name, digest, cached=cached, secrets=secrets)

    async def pull_digest(
        self, reference: str, digest: str, *, tell: Callable[[str, str], None], secrets: PullSecrets | None
    ) -> None:
        await self._images.pins.pull(reference, digest, tell=tell, secrets=secrets)

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Removes and returns the images unused for this long, except those kept or used by a container."""
        used = frozenset(record.image for record in await list_records(self._client) if record.image)
        used_before_ms = self._clock.now_ms() - unused_for_ms
        return await self._images.prune(keep | used, used_before_ms=used_before_ms, enough=enough)

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        return await self._images.store.import_archive(archive, reference=reference)

    async def images(self) -> Sequence[Image]:
        return sorted(await self._images.store.list(), key=lambda image: image.reference)

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        return await self._images.exporter.blob(repository, digest)

    def _connected(self) -> _Connection:
        """Returns the connection to containerd, or raises `Unavailable` if the runtime is not started."""
        if self._connection is None:
            raise Unavailable("the runtime is not started", reason="RuntimeUnavailable")
        return self._connection

    @property
    def _client(self) -> Client:
        return self._connected().client

    @property
    def _tasks(self) -> Tasks:
        return self._connected().tasks

    @property
    def _containers(self) -> Containers:
        return self._connected().containers

    @property
    def _layers(self) -> KeptLayers:
        return self._connected().layers

    @property
    def _images(self) -> ImageService:
        return self._connected().images

    async def _remove_strays(self, records: Sequence[containers_pb2.Container]) -> None:
        """Removes resources that a killed agent left partly created or removed. A failure does not block the node; it
        is retried at the next start."""
        for record in records:
            if record.labels[labels.REPLICA] not in self._sandboxes:
                try:
                    await self._tasks.remove(record.id)
                except CloudlessError as error:
                    log.warning("container.stray_kept", container=record.id, cause=str(error))
                    continue
                self._containers.forget(record.id)
                log.info("container.stray_removed", container=record.id)
        await self._planner.persistent.release(keep=frozenset(self._sandboxes).__contains__)
        await self._sandboxes.remove_strays()

    async def _add_tag_digests(self, records: Sequence[containers_pb2.Container]) -> None:
        """Labels the containers that an older agent started, so that their tags are pinned to the running images."""
        for record in records:
            if labels.CONTAINER not in record.labels or labels.TAG_DIGEST in record.labels:
                continue
            with contextlib.suppress(CloudlessError):  # its next start then reports the digest
                image = await self._images.store.resolve(record.image)
                reported = await self._images.pins.to_report(image.name, image.target, "")
                if reported and image.digest == labels.container_view(record.labels).image_digest:
                    await self._tasks.add_labels(record.id, {labels.TAG_DIGEST: reported})

    async def _start(self, sandbox: Sandbox, container: Container, container_id: str, attempt: int) -> ContainerView:
        """Starts the container's attempt and returns its view, or the existing one if it already ran."""
        present = await self._containers.present(container_id)
        is_interrupted = present is not None and present.state is ContainerState.CREATED
        if present and not is_interrupted and (present.state is ContainerState.RUNNING or present.attempt >= attempt):
            return present
        kept = await self._earlier_files(sandbox, container.name, has_record=present is not None)
        if is_interrupted:
            await self._tasks.remove(container_id, kept=kept)
        self._containers.add(container_id, sandbox.replica_id, container.name)
        if not apparmor.why_unavailable():
            await self._refresh_host()
        images = self._images.store
        prepared = await self._planner.prepare(sandbox, container)
        if sandbox.spec.share_process_namespace:
            prepared = replace(prepared, pid_namespace=await self._sandboxes.pause(self._tasks, sandbox, self._host))
        container = prepared.resolved.container
        async with self._creating:
            pins, digest = self._images.pins, sandbox.image_digests.get(container.image, "")
            image = await images.resolve(await pins.local_name(container, digest))
            # An image that already ran here is exempt from later policy changes. Any other image is verified again, as
            # it may have changed since `prepare_image`.
            if present is None or present.image_digest != image.digest:
                await self._images.manager.verify(container.image, image.target, sandbox.signatures)
            await images.touch(image.name, now_ms=self._clock.now_ms())
            plan, process = await self._planner.plan(sandbox, prepared, images, image, attempt=attempt)
            plan = await self._with_layer(plan, kept)
            if reported := await pins.to_report(image.name, image.target, digest):
                plan = replace(plan, labels={**plan.labels, labels.TAG_DIGEST: reported})
            try:
                pid = await self._tasks.start(plan)
            except FailedPrecondition as error:
                if error.reason == "ImageMissing":
                    images.forget(image.digest)
                raise
            self._processes[container_id] = process
        log.info(
            "container.started",
            replica=sandbox.replica_id,
            container=container.name,
            attempt=attempt,
            image=image.digest,
        )
        return labels.container_view(plan.labels, pid=pid)

    async def _earlier_files(self, sandbox: Sandbox, container: str, *, has_record: bool) -> KeptLayer | None:
        """Takes over the files of the replica's predecessor, and returns the layer that the container continues on."""
        replica, files_id = sandbox.replica_id, sandbox.files_id or sandbox.replica_id
        if files_id in self._set_aside:
            await asyncio.to_thread(self._storage.take_over, replica, files_id)
        if not sandbox.keeps_layers:
            return None
        if has_record:
            return await self._layers.keep(files_id, await self._containers.record(replica, container))
        return self._layers.find(files_id, container)

    async def _with_layer(self, plan: Plan, kept: KeptLayer | None) -> Plan:
        """Returns the plan on the kept layer, with a label that locates it if its snapshot does not."""
        plan = replace(plan, kept=kept)
        if kept is None or kept.key == plan.snapshot_key:
            return plan
        upper = await self._tasks.layer(kept.snapshotter, kept.key)
        return replace(plan, labels={labels.UPPER: str(upper or ""), **plan.labels})

    def _lock(self, replica_id: str) -> asyncio.Lock:
        return self._locks.setdefault(replica_id, asyncio.Lock())
