"""Implements port forwarding, file copies and the resource usage of replicas for WorkloadService.

Like logs and exec, these use channels. Each message is forwarded before the next is read, so backpressure works from
end to end and the coordinator does not accumulate data.
"""

import json
from typing import Final

import structlog

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import REPLICAS
from cloudless.coordinator.rpc.services.channels import (
    forward_data,
    frames,
    relay_port,
    start_message,
    uploading,
)
from cloudless.coordinator.rpc.services.usage import CONTAINERS_MAX, ask_nodes, usage_by_node
from cloudless.coordinator.rpc.services.workload.logs_exec import LogsAndExec
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.core.model import ReplicaPhase, Role
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, ResourceExhausted
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.transfer import PAUSED

PORT_MAX: Final = 65_535
PATH_BYTES_MAX: Final = 4096

_RUNNING: Final = frozenset({ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY, ReplicaPhase.STOPPING})

PortStream = GrpcMessageStream[pb.PortForwardResponse, pb.PortForwardRequest]
CopyStream = GrpcMessageStream[pb.CopyResponse, pb.CopyRequest]

log = structlog.get_logger(__name__)


class ReplicaAccess(LogsAndExec):
    async def PortForward(self, stream: PortStream, context: object) -> None:
        start = await start_message(stream, "PortForward")
        if not 0 < start.port <= PORT_MAX:
            raise InvalidArgument(f"the port must be 1 to {PORT_MAX}, not {start.port}", reason="BadPort")
        replica = self._placed(self._exact_replica(start.namespace, start.replica_id))
        opening = session_pb2.OpenChannel(port=session_pb2.PortOpen(replica_id=replica.id, port=start.port))
        log.info("port.opened", caller=current().caller.actor, replica=replica.id, port=start.port)
        channel = await self._backend.hub.open_channel(replica.node_id, opening)
        await relay_port(stream, channel, "PortForward", pb.PortForwardResponse)

    async def Copy(self, stream: CopyStream, context: object) -> None:
        """Relays a file copy between the client and a volume, a node's path or a replica's container."""
        start = await start_message(stream, "Copy")
        if not start.path or len(start.path.encode()) > PATH_BYTES_MAX or "\0" in start.path:
            raise InvalidArgument(f"a path of 1 to {PATH_BYTES_MAX} bytes is required", reason="FieldRequired")
        asked = session_pb2.CopyOpen(path=start.path, upload=start.upload, contents=start.contents)
        if start.volume:
            status = self._ready_volume(namespace_or_default(start.namespace), start.volume).status
            if start.upload and status.transfer is not None and status.transfer.phase in PAUSED:
                raise FailedPrecondition(
                    f"volume {start.volume} cannot be written during its {str(status.transfer.kind).lower()}",
                    reason="TransferInProgress",
                    remedy="try again when `cloudlessctl describe volume` shows that it has ended",
                )
            node_id, asked.volume, asked.volume_uid = status.node_id, start.volume, status.uid
            asked.keep_owners = start.keep_owners
            for field in ("compare", "import_step", "mirror"):
                if start.HasField(field):
                    getattr(asked, field).CopyFrom(getattr(start, field))
        elif start.node_id:
            self._check_node_path(start)
            node_id, asked.of_node = start.node_id, True
        else:
            replica = self._entered(start.namespace, start.replica_id)
            node_id, asked.replica_id, asked.container = replica.node_id, replica.id, start.container
        named = {"volume": asked.volume, "replica": asked.replica_id, "node": node_id}
        target = {key: name for key, name in named.items() if name}
        log.info("copy.started", caller=current().caller.actor, upload=start.upload, **target)
        async with (
            await self._backend.hub.open_channel(node_id, session_pb2.OpenChannel(copy=asked)) as channel,
            uploading(forward_data(stream, channel, "Copy", whole=start.upload)),
        ):
            async for frame in frames(channel):
                kind = frame.WhichOneof("frame")
                if kind == "data":
                    await stream.send(pb.CopyResponse(data=frame.data))
                elif kind == "data_end":
                    await stream.send(pb.CopyResponse(data_end=True))
                elif kind == "received_bytes":
                    await stream.send(pb.CopyResponse(received_bytes=frame.received_bytes))
                elif kind == "ready":
                    await stream.send(pb.CopyResponse(started=True))
                elif kind == "copied":
                    await stream.send(pb.CopyResponse(report=frame.copied))

    def _check_node_path(self, start: pb.CopyStart) -> None:
        """Raises an error unless an admin of all namespaces reads an absolute path on a known node."""
        if not current().caller.may(Role.ADMIN, EVERYWHERE):
            raise PermissionDenied(
                "reading a path on a node needs the role admin in every namespace (*)",
                remedy="ask an admin to run the import",
            )
        if start.upload or not start.path.startswith("/"):
            raise InvalidArgument("a path on a node must be absolute, and can only be read", reason="BadPath")
        if start.node_id not in self._backend.state.nodes:
            remedy = "list the nodes: cloudlessctl get nodes"
            raise NotFound(f"node {start.node_id!r:.80} does not exist", reason="NodeUnknown", remedy=remedy)

    def _ready_volume(self, namespace: str, name: str) -> PersistentVolume:
        """Returns the volume, or raises an error if it is missing, unplaced or not ready."""
        volume = self._backend.state.table(PersistentVolume).get((namespace, name))
        if volume is None or volume.deleting:
            raise NotFound(f"volume {name!r:.80} was not found in namespace {namespace}", reason="VolumeNotFound")
        if not volume.status.node_id:
            raise FailedPrecondition(
                f"volume {name} is on no node yet",
                reason="VolumeNotReady",
                remedy="apply a workload that uses it, or set its spec.node",
            )
        if volume.status.phase is not VolumePhase.READY:
            raise FailedPrecondition(
                f"volume {name} is {volume.status.phase}",
                reason="VolumeNotReady",
                remedy=f"see `cloudlessctl describe volume {name}`",
            )
        return volume

    async def ListProcesses(self, request: pb.ListProcessesRequest, context: object) -> pb.ListProcessesResponse:
        """Asks the nodes for the processes of the workload's replicas, and lists the nodes that failed."""
        replicas = self._backend.state.replicas_of(namespace_or_default(request.namespace), request.workload)
        running = (replica for replica in replicas if replica.status.phase in _RUNNING)
        response = pb.ListProcessesResponse()
        for answer in await ask_nodes(self._backend.hub, running, session_pb2.UsageOpen(processes=True)):
            if answer.failure:
                response.unreached.add(node_id=answer.node_id, message=answer.failure)
            response.containers.extend(usage for usage in answer.containers if usage.replica_id in answer.replica_ids)
        return response

    async def GetUsage(self, request: pb.GetUsageRequest, context: object) -> pb.GetUsageResponse:
        """Asks the nodes for the matching running replicas' usage, and lists the nodes that failed."""
        wanted = frozenset(request.replica_ids)
        query = listing.query(
            current(),
            request.options,
            where=lambda replica: (
                bool(replica.node_id)
                and (not wanted or replica.id in wanted)
                and (not request.workload or replica.workload == request.workload)
                and (not request.node_id or replica.node_id == request.node_id)
            ),
            filters=json.dumps([request.workload, request.node_id]),
        )
        state = self._backend.state
        running = (
            replica
            for replica in REPLICAS.table(state).values()
            if query.matches(REPLICAS, state, replica) and replica.status.phase in _RUNNING
        )
        response = pb.GetUsageResponse()
        for answer in await usage_by_node(self._backend.hub, running):
            if answer.failure:
                response.unreached.add(
                    node_id=answer.node_id, message=answer.failure, replica_ids=sorted(answer.replica_ids)
                )
            response.containers.extend(answer.containers)
            if len(response.containers) > CONTAINERS_MAX:
                raise ResourceExhausted(
                    f"more than {CONTAINERS_MAX} containers", reason="TooManyContainers", remedy="select some of them"
                )
        return response
