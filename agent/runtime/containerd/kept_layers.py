"""Keeps the writable layer of a container while no task uses it: between two attempts, and between two replicas.

containerd collects a snapshot that no record names. So a kept layer has a record of its own, without a task, which
lasts until the layer is discarded.
"""

import contextlib
from collections import defaultdict
from typing import Final

from google.protobuf import any_pb2

from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.api import containers_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.tasks import RUNTIME, SPEC_TYPE, KeptLayer, Tasks
from cloudless.errors import AlreadyExists

_FILES: Final = "cloudless.dev/kept-files"
_DIGEST: Final = "cloudless.dev/kept-from"  # the image that the layer was first made on


class KeptLayers:
    """Tracks the kept layers of one containerd connection, by the id of their files. Event loop only."""

    def __init__(self, client: Client, tasks: Tasks) -> None:
        self._client, self._tasks = client, tasks
        self._records: defaultdict[str, dict[str, containers_pb2.Container]] = defaultdict(dict)  # then by record id

    async def load(self) -> None:
        request = containers_pb2.ListContainersRequest(filters=[f'labels."{_FILES}"'])
        async for message in self._client.stream(self._client.containers.ListStream, request):
            self._records[message.container.labels[_FILES]][message.container.id] = message.container

    def ids(self) -> set[str]:
        return set(self._records)

    def find(self, files_id: str, container: str) -> KeptLayer | None:
        record = self._records.get(files_id, {}).get(_record_id(files_id, container))
        return None if record is None else KeptLayer(record.snapshotter, record.snapshot_key, record.labels[_DIGEST])

    async def keep(self, files_id: str, owner: containers_pb2.Container) -> KeptLayer | None:
        """Keeps the layer of a container's record, unless one is kept for that container already. Returns the kept
        one."""
        name = owner.labels[labels.CONTAINER]
        if owner.snapshot_key and self.find(files_id, name) is None:
            record = containers_pb2.Container(
                id=_record_id(files_id, name),
                labels={_FILES: files_id, _DIGEST: labels.container_view(owner.labels).image_digest},
                runtime=containers_pb2.Container.Runtime(name=RUNTIME),
                spec=any_pb2.Any(type_url=SPEC_TYPE, value=b"{}"),
                snapshotter=owner.snapshotter,
                snapshot_key=owner.snapshot_key,
            )
            request = containers_pb2.CreateContainerRequest(container=record)
            with contextlib.suppress(AlreadyExists):  # the answer to an earlier call was lost
                await self._client.call(self._client.containers.Create, request)
            self._records[files_id][record.id] = record
        return self.find(files_id, name)

    async def discard(self, files_id: str) -> None:
        """Deletes the layers with their records. Idempotent."""
        for record_id in list(self._records.get(files_id, ())):
            await self._tasks.remove(record_id)
        self._records.pop(files_id, None)


def _record_id(files_id: str, container: str) -> str:
    return labels.container_id(files_id, f"{container}.kept")  # a container's own name has no dot
