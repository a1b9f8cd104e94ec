"""Manages the volume that an import or a mirror writes to: creates it, grows it, and retries the calls to its node."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, volume_pb2
from cloudless.core.syntax.labels import AWAITS_IMPORT
from cloudless.core.syntax.quantity import format_bytes
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.resources.volume import wait
from cloudless.ctl.resources.volume.resource import STUB, uses
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, NotFound, Unavailable
from cloudless.resources.volume.model import INITIAL_BYTES

_GROWTH_BYTES_MIN: Final = 256 * 2**20
_RETRY_S: Final = 1.0
_PASSING: Final = ("NodeNotConnected", "CopyKilled", "VolumeCreating", "VolumeUnavailable")


def room_for(size_bytes: int) -> int:
    """Returns a volume's first size for this much content, which saves many steps of growth; 0 means the default."""
    return 0 if size_bytes < INITIAL_BYTES // 2 else (size_bytes * 9 // 8 // INITIAL_BYTES + 1) * INITIAL_BYTES


def planned_node(app: App, workloads: Sequence[Any], volumes: Sequence[Any], key: tuple[str, str]) -> str:
    """Returns the node on which the scheduler would create the volume `key`, for these workloads or else for any.

    `workloads` and `volumes` have the `metadata` and `spec` of the API. Raises FailedPrecondition (NoNode).
    """
    request = control_pb2.PlanWorkloadsRequest()
    for workload in workloads:
        request.workloads.add(metadata=workload.metadata, spec=workload.spec).spec.ClearField("depends_on")
    for volume in volumes:
        request.volumes.add(metadata=volume.metadata, size_bytes=volume.spec.size_bytes, node=volume.spec.node)
    if not any(uses(workload, key[1]) and workload.spec.replicas for workload in workloads):
        stand_in = request.workloads.add(metadata={"namespace": key[0], "name": "volume-import"}, spec={"replicas": 1})
        for user in [workload for workload in workloads if uses(workload, key[1])][
            :1
        ]:  # a job, or a service that is scaled to 0
            stand_in.spec.placement.CopyFrom(user.spec.placement)
            for field in ("affinity", "anti_affinity", "spread"):  # these are about replicas, and not about data
                stand_in.spec.placement.ClearField(field)
        stand_in.spec.volumes.add(name="data", persistent={"name": key[1]})
        stand_in.spec.containers.add(name="main", image="none", volume_mounts=[{"name": "data", "mount_path": "/data"}])
    answer = rpc.PlanWorkloads(app.client, request)
    for data in answer.data:
        if (data.namespace, data.name) == key and data.node_id:
            return str(data.node_id)
    causes = [f"{outlook.name}: {outlook.message}" for outlook in answer.workloads if outlook.message] or [
        "no replica uses it"
    ]
    raise FailedPrecondition(
        f"no node can take volume/{key[1]} ({'; '.join(causes)})",
        reason="NoNode",
        remedy="free capacity on a node, or name one: with --node, or in x-cloudless of a Compose volume",
    )


@dataclass(frozen=True)
class Target:
    """Represents one volume. `timeout_ms` bounds each wait for the node. Every method raises CloudlessError."""

    app: App
    namespace: str
    name: str
    timeout_ms: int

    def get(self) -> Any | None:
        """Fetches the volume, or returns `None` if it does not exist."""
        try:
            return STUB.get(self.app, self.namespace, self.name)
        except NotFound:
            return None

    def create(self, wanted: volume_pb2.PersistentVolume, *, node: str, room_bytes: int, holds: bool) -> None:
        """Puts a volume that has no node yet on one. `wanted` has its `metadata` and `spec`. With `holds`, replicas
        wait from the first moment, also those that were waiting for the volume to exist."""
        first = volume_pb2.PutVolumeRequest(metadata=wanted.metadata, spec=wanted.spec)
        first.spec.node, first.spec.size_bytes = node, wanted.spec.size_bytes or room_bytes
        if holds:
            first.metadata.annotations[AWAITS_IMPORT] = "true"
        if first.spec.size_bytes != wanted.spec.size_bytes and self._would_be_thin(first):
            first.spec.size_bytes = 0
        rpc.PutVolume(self.app.client, first)
        if first.spec.size_bytes != wanted.spec.size_bytes:  # it keeps the room, and grows by itself from there
            self.put(first, size_bytes=0)

    def _would_be_thin(self, sized: volume_pb2.PutVolumeRequest) -> bool:
        """Returns whether the volume would be thin without a size. Raises unless the node has room for the sized
        one."""
        trial = volume_pb2.PutVolumeRequest(metadata=sized.metadata, spec=sized.spec, dry_run=True)
        rpc.PutVolume(self.app.client, trial)
        trial.spec.size_bytes = 0
        return bool(rpc.PutVolume(self.app.client, trial).volume.status.thin)

    def ready(self) -> Any:
        """Waits until the volume exists on its node, removes its `AWAITS_IMPORT` annotation, and returns it."""
        volume = wait.created(self.app, self.namespace, self.name, timeout_ms=self.timeout_ms, bound=True)
        if AWAITS_IMPORT in volume.metadata.annotations:  # from now on the node knows
            del volume.metadata.annotations[AWAITS_IMPORT]
            self.put(volume, size_bytes=volume.spec.size_bytes)
        return volume

    def put(self, volume: Any, *, size_bytes: int) -> None:
        """Creates or updates the volume with the given size."""
        request = volume_pb2.PutVolumeRequest(metadata=volume.metadata, spec=volume.spec)
        request.spec.size_bytes = size_bytes
        rpc.PutVolume(self.app.client, request)

    def start(self, **fields: Any) -> Any:
        """Returns a CopyStart message for the volume's root, with these further fields."""
        return control_pb2.CopyStart(namespace=self.namespace, volume=self.name, path="/", contents=True, **fields)

    def state(self) -> Any | None:
        """Returns the volume's `ImportState`, or None if its node's agent is too old for imports."""
        report = transfer.query(self.app, self.start(import_step={}))
        return report.import_state if report is not None and report.HasField("import_state") else None

    def send(self, pieces: Callable[[], Iterator[bytes]], on_bytes: Callable[[int], None], **fields: Any) -> Any:
        """Uploads an archive, which must be safe to repeat, and returns the node's report."""
        call = transfer.CopyCall(self.app, self.start(upload=True, **fields))
        report = self.repeated(lambda: call.send(pieces(), on_bytes))
        if report.left_out_count:
            what = f"the node cannot write {report.left_out_count} of the entries, such as {report.left_out[0]}"
            raise FailedPrecondition(what, reason="CannotWrite", remedy="correct or remove them, and try again")
        return report

    def repeated[T](self, call: Callable[[], T]) -> T:
        """Calls `call` until it succeeds: waits for an unreachable node or coordinator, and grows a volume that is
        full."""
        end_ms = 0
        while True:
            try:
                return call()
            except CloudlessError as error:
                if error.reason == "DiskFull":
                    self._grow()
                    continue
                if not isinstance(error, Unavailable | DeadlineExceeded) and error.reason not in _PASSING:
                    raise
                if not end_ms:
                    end_ms = self.app.clock.monotonic_ms() + self.timeout_ms
                    self.app.note(f"warning: volume/{self.name}: {error.message}; retrying")
                if self.app.clock.monotonic_ms() >= end_ms:
                    raise
                time.sleep(_RETRY_S)

    def _grow(self) -> None:
        """Enlarges the full volume and waits until its node has grown it, or raises `VolumeFull`."""
        volume = STUB.get(self.app, self.namespace, self.name)
        if volume.status.thin:  # its node grows it for as long as it can
            raise FailedPrecondition(
                f"volume/{self.name} is full: node/{volume.status.node_id} has no more space for volumes",
                reason="VolumeFull",
                remedy="free disk space there or lend more, then repeat the command",
            )
        size_bytes = volume.status.size_bytes
        if volume.status.node_size_bytes >= size_bytes:
            size_bytes += max(_GROWTH_BYTES_MIN, size_bytes // 8 // 2**20 * 2**20)
            self.put(volume, size_bytes=size_bytes)
            if volume.spec.size_bytes:
                self.app.note(f"note: volume/{self.name} is full, and grows to {format_bytes(size_bytes)}")
            else:
                self.put(volume, size_bytes=0)
        end_ms = self.app.clock.monotonic_ms() + self.timeout_ms
        while volume.status.node_size_bytes < size_bytes:
            if self.app.clock.monotonic_ms() >= end_ms:
                what = f"volume/{self.name} is full and has not grown: {volume.status.message or 'no report'}"
                raise FailedPrecondition(what, reason="VolumeFull", remedy="free disk space on its node")
            time.sleep(_RETRY_S / 4)
            with contextlib.suppress(Unavailable):
                volume = STUB.get(self.app, self.namespace, self.name)
