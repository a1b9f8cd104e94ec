"""Derives the state and exit status of a replica's containers from containerd's records and tasks."""

import asyncio
import contextlib
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.api import containers_pb2, process_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.oci import cgroups, spec
from cloudless.agent.runtime.containerd.oci.missing_capability import last_output, missing_capability
from cloudless.agent.runtime.containerd.tasks import Tasks
from cloudless.agent.runtime.written_files import has_own_files, is_unwritten
from cloudless.agent.runtime_api import ContainerView, ReplicaVolume
from cloudless.core.containers.temporary_paths import is_temporary
from cloudless.errors import FailedPrecondition, NotFound

log = structlog.get_logger(__name__)

_LOCK_PATIENCE_S: Final = 2.0  # how long a listing waits for an operation on one replica
# Matches the directories of `Storage.image_volume` and `Storage.volume`, below the replica's directory.
_VOLUME: Final = r"/(?:layers/([^/]+)/)?volumes/([a-z0-9-]+)"
_ANY_VOLUME: Final = re.compile(_VOLUME.encode() + b'"')


def _volumes(record: containers_pb2.Container, replica_id: str) -> tuple[ReplicaVolume, ...]:
    """Returns the replica's own volumes that the container mounts, read from its OCI spec."""
    if not _ANY_VOLUME.search(record.spec.value):  # fast path for every listing: most have no volume
        return ()
    found = []
    for mount in json.loads(record.spec.value).get("mounts", ()):
        if match := re.fullmatch(f"(.*/{re.escape(replica_id)}){_VOLUME}", mount.get("source", "")):
            replica, container, name = match.groups()
            marker = Path(replica, "seeded", f"{container}.{name}" if container else name)
            found.append(ReplicaVolume(mount["destination"], Path(match[0]), marker, of_image=bool(container)))
    return tuple(found)


async def list_records(client: Client, replica_id: str = "") -> Sequence[containers_pb2.Container]:
    """Returns the records of the sandboxes and containers of one replica, or of all."""
    filters = [f'{labels.FILTER}=="{replica_id}"' if replica_id else labels.FILTER]
    request = containers_pb2.ListContainersRequest(filters=filters)
    return [message.container async for message in client.stream(client.containers.ListStream, request)]


class Containers:
    """Tracks the containers of one containerd connection, by id. `lock` returns a replica's lock. Event loop only."""

    def __init__(
        self,
        tasks: Tasks,
        records: Sequence[containers_pb2.Container],
        *,
        cgroup_prefix: str,
        lock: Callable[[str], asyncio.Lock],
        log_of: Callable[[str, str], Path],
    ) -> None:
        self._tasks = tasks
        self._cgroup_prefix = cgroup_prefix
        self._lock = lock
        self._log_of = log_of  # takes the replica id and the container name
        self._names = {  # values: (replica id, container name)
            record.id: (record.labels[labels.REPLICA], record.labels[labels.CONTAINER])
            for record in records
            if labels.CONTAINER in record.labels
        }
        self._oom: set[str] = set()  # containers with an OOM event
        self._starting: set[str] = set()

    def names(self, container_id: str) -> tuple[str, str] | None:
        """Returns the container's replica id and name; None if it is unknown."""
        return self._names.get(container_id)

    def add(self, container_id: str, replica_id: str, name: str) -> None:
        """Registers a new attempt."""
        self._names[container_id] = (replica_id, name)
        self._oom.discard(container_id)

    def forget(self, container_id: str) -> None:
        """Drops the container's cached name and its out-of-memory mark."""
        self._names.pop(container_id, None)
        self._oom.discard(container_id)

    def ran_out_of_memory(self, container_id: str) -> None:
        """Records an OOM event for the container."""
        self._oom.add(container_id)

    @contextlib.contextmanager
    def starting(self, container_id: str) -> Iterator[None]:
        """Marks the container as starting, so that it does not count as lost while it has no task."""
        self._starting.add(container_id)
        try:
            yield
        finally:
            self._starting.discard(container_id)

    async def record(self, replica_id: str, container: str) -> containers_pb2.Container:
        """Returns containerd's record of the container. Raises NotFound."""
        record = await self._tasks.find(labels.container_id(replica_id, container))
        if record is None:
            raise NotFound(f"replica {replica_id} has no container {container} on this node")
        return record

    async def running(self, replica_id: str, container: str) -> tuple[containers_pb2.Container, process_pb2.Process]:
        """Returns a running container's record and task. Raises NotFound, FailedPrecondition (ContainerNotRunning)."""
        record = await self.record(replica_id, container)
        task = await self._tasks.process(record.id)
        if task is None or task.status == process_pb2.STOPPED:
            raise FailedPrecondition(
                f"container {container} of {replica_id} is not running", reason="ContainerNotRunning"
            )
        return record, task

    async def of(self, replica_id: str) -> Sequence[ContainerView]:
        """Returns the current state of each container of the replica."""
        views = []
        for container_id, (replica, _) in list(self._names.items()):
            if replica == replica_id and (view := await self.present(container_id)):
                views.append(view)
        return views

    async def present(self, container_id: str, *, settle: bool = True) -> ContainerView | None:
        """Returns the container's current state, and records a new exit. The caller holds the replica's lock, or
        tolerates a concurrent change. A caller that must not wait passes `settle=False`, which leaves an exit
        unrecorded."""
        if container_id not in self._names:
            return None
        record = await self._tasks.find(container_id)
        if record is None:
            return None
        return await self._view(record, await self._tasks.process(container_id), settle=settle)

    async def observe(self, record: containers_pb2.Container, task: process_pb2.Process | None) -> ContainerView | None:
        """Returns a listed container's state and volumes. A new exit is recorded under the lock. A container with
        neither task nor exit is queried again, because containerd omits slow shims from its list. A hanging operation
        on the replica does not block the listing of others."""
        view = await self._observe(record, task)
        volumes = _volumes(record, view.replica_id) if view is not None else ()
        if view is None or not volumes:
            return view
        return replace(
            view,
            volumes=volumes,
            has_image_volumes=any(volume.of_image and not is_temporary(volume.path) for volume in volumes),
        )

    async def _observe(
        self, record: containers_pb2.Container, task: process_pb2.Process | None
    ) -> ContainerView | None:
        """Returns a listed container's state. One that is stopped or seems lost is queried again, under the lock if
        possible."""
        lost = task is None and labels.read_exit(record.labels) is None and record.id not in self._starting
        if lost or (task is not None and task.status == process_pb2.STOPPED):
            lock = self._lock(record.labels[labels.REPLICA])
            try:
                async with asyncio.timeout(_LOCK_PATIENCE_S):
                    await lock.acquire()
            except TimeoutError:
                return await self.present(record.id, settle=False)
            try:
                return await self.present(record.id)
            finally:
                lock.release()
        return await self._view(record, task)

    async def _view(
        self, record: containers_pb2.Container, task: process_pb2.Process | None, *, settle: bool = True
    ) -> ContainerView:
        """Builds a container's state from its record and task. With `settle`, records an exit and deletes the stopped
        task."""
        if task is None:
            return labels.container_view(record.labels, starting=record.id in self._starting)
        if task.status == process_pb2.CREATED:  # never ran: an agent may have been killed before starting it
            return labels.container_view(record.labels, starting=True)
        if task.status == process_pb2.STOPPED:
            written: Mapping[str, str] = record.labels
            if labels.read_exit(written) is None:
                ended = await self._end_of(record.id, task)
                more = labels.exit_labels(ended) | ({labels.WROTE_FILES: "true"} if await self._wrote(record) else {})
                written = {**written, **more}
                if settle:
                    await self._settle(record.id, ended, more)
                    if ended.code and not ended.oom_killed:
                        written = {**written, **await self._diagnose(record)}
            elif settle:
                await self._tasks.delete_task(record.id)
            return labels.container_view(written)
        return labels.container_view(record.labels, pid=task.pid)

    async def layer(self, record: containers_pb2.Container) -> Path | None:
        """Returns the directory of the container's writable layer, or None if it has none."""
        upper = record.labels.get(labels.UPPER)
        return Path(upper) if upper else await self._tasks.layer(record.snapshotter, record.snapshot_key)

    async def _wrote(self, record: containers_pb2.Container) -> bool:
        """Returns whether the container has files of its own in its layer or in a VOLUME of its image."""
        layer = await self.layer(record)
        mounts = {mount["destination"] for mount in json.loads(record.spec.value or "{}").get("mounts", ())}
        volumes = [volume for volume in _volumes(record, record.labels[labels.REPLICA]) if volume.of_image]

        def examine() -> bool:
            in_layer = layer is not None and has_own_files(layer, mount_points=mounts)
            return in_layer or not all(is_temporary(volume.path) or is_unwritten(volume) for volume in volumes)

        return await asyncio.to_thread(examine)

    async def _diagnose(self, record: containers_pb2.Container) -> dict[str, str]:
        """Records the capability that a failed container seems to have lacked, and returns the new labels."""
        log_file = self._log_of(record.labels[labels.REPLICA], record.labels[labels.CONTAINER])
        held = json.loads(record.spec.value or "{}").get("process", {}).get("capabilities", {}).get("permitted", ())
        name = missing_capability(await asyncio.to_thread(last_output, log_file), held=held)
        found = {labels.MISSING_CAPABILITY: name} if name else {}
        if found:
            await self._tasks.add_labels(record.id, found)
        return found

    async def _end_of(self, container_id: str, task: process_pb2.Process) -> labels.Exit:
        """Returns the exit code and time of a stopped task, and whether it was OOM-killed."""
        kills = await asyncio.to_thread(cgroups.oom_kills, spec.cgroup_path(self._cgroup_prefix, container_id))
        return labels.Exit(
            code=task.exit_status,
            finished_at_ms=task.exited_at.ToMilliseconds(),
            # The OOM kill of a child does not count if the program exits with 0.
            oom_killed=task.exit_status != 0 and (kills > 0 or container_id in self._oom),
        )

    async def _settle(self, container_id: str, ended: labels.Exit, written: Mapping[str, str]) -> None:
        """Records a task's exit, then deletes the task. Its shim then exits, its output is complete, and the record
        survives a reboot. If interrupted, this is repeated at the next observation."""
        await self._tasks.add_labels(container_id, written)
        await self._tasks.delete_task(container_id)
        replica, name = self._names.get(container_id, ("", ""))
        log.info("container.exited", replica=replica, container=name, exit_code=ended.code, oom_killed=ended.oom_killed)
