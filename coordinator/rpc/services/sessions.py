"""Implements SessionService, the agents' API. A node's id comes from its certificate, never from a message."""

import asyncio
import contextlib
from collections import Counter as Count
from collections.abc import Awaitable
from functools import partial
from typing import Any, Final

import structlog

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.core.commands import RenewCertificate
from cloudless.coordinator.network.core import tunnel_access
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.interceptors.authentication import is_superseded
from cloudless.coordinator.rpc.method import LOCAL, WRITE, Method, Servicer
from cloudless.coordinator.rpc.services.channels import (
    raise_failure,
    received,
    relay_port,
    start_message,
    uploading,
)
from cloudless.coordinator.rpc.services.users import ISSUED
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.channels import Channel
from cloudless.coordinator.sessions.image_peers import ImagePeers
from cloudless.coordinator.volumes.core.tasks import tasks_of
from cloudless.errors import CloudlessError, NotFound, ResourceExhausted, Unavailable
from cloudless.identity.spiffe import NODE, SpiffeId

log = structlog.get_logger(__name__)


ReachStream = GrpcMessageStream[pb.ReachReplicaResponse, pb.ReachReplicaRequest]
CopyStream = GrpcMessageStream[pb.ReachVolumeCopyResponse, pb.ReachVolumeCopyRequest]
BlobStream = GrpcMessageStream[pb.FetchBlobResponse, pb.FetchBlobRequest]
# A transfer that stalls this long is aborted, because it holds a slot that other transfers need.
_STALL_S: Final = 60.0
_EVENT_TIMEOUT_S: Final = 2.0
REACHED_MAX: Final = 64  # maximum connections from one node to replicas on other nodes


class Sessions:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._tunnels: Count[str] = Count()  # connections to replicas on other nodes, by node
        self._neighbours = ImagePeers(
            backend.hub,
            lambda: backend.state,
            backend.clock,
            at_once=backend.config.session.image_transfers_at_once,
        )

    async def Connect(self, stream: GrpcMessageStream[pb.ConnectResponse, pb.ConnectRequest], context: Any) -> None:
        """Serves the calling node's session stream until it ends."""
        caller = current().caller
        await self._backend.hub.serve(
            caller.name, stream, address=context.peer(), is_other=lambda node: is_superseded(caller, node)
        )

    async def Channel(self, stream: GrpcMessageStream[pb.ChannelResponse, pb.ChannelRequest], context: object) -> None:
        await self._backend.hub.accept_channel(current().caller.name, stream)

    async def FetchBlob(self, stream: BlobStream, context: object) -> None:
        """Relays a blob from another node. Backpressure works from end to end, so little is buffered here."""
        node_id, wanted = current().caller.name, await start_message(stream, "FetchBlob")
        await self._report_altered(node_id, wanted)
        async with self._neighbours.source(node_id, wanted) as source:
            found = pb.BlobSource(node_id=source.node_id, blob_bytes=source.blob_bytes)
            await stream.send(pb.FetchBlobResponse(source=found))
            ended = asyncio.Event()
            async with uploading(_acknowledge(stream, source.channel, ended)):
                while (frame := await _unless_stalled(received(source.channel))).WhichOneof("frame") == "data":
                    await _unless_stalled(stream.send(pb.FetchBlobResponse(data=frame.data)))
                if not frame.data_end:
                    raise_failure(frame.end)
                    raise Unavailable(f"node {source.node_id} ended the blob early", reason="ChannelBroken")
                await stream.send(pb.FetchBlobResponse(data_end=True))
                # Let both nodes end their calls. Ending a call here would fail a node that is still writing.
                with contextlib.suppress(CloudlessError):
                    await _unless_stalled(received(source.channel))
                    await _unless_stalled(ended.wait())

    async def ReachReplica(self, stream: ReachStream, context: object) -> None:
        """Tunnels a connection from a node that has no path to other nodes. The source namespace must be allowed to
        connect to the replica."""
        node_id, wanted = current().caller.name, await start_message(stream, "ReachReplica")
        admit = partial(tunnel_access.admit, client_id=wanted.client_replica_id)
        if wanted.service:
            admit = partial(tunnel_access.admit_published, service=wanted.service)
        replica = admit(
            self._backend.state, node_id, namespace=wanted.namespace, replica_id=wanted.replica_id, port=wanted.port
        )
        if self._tunnels[node_id] >= REACHED_MAX:
            raise ResourceExhausted(
                f"node {node_id} has {REACHED_MAX} connections to other nodes through this coordinator",
                reason="TooManyConnections",
            )
        self._tunnels[node_id] += 1
        try:
            opening = pb.OpenChannel(port=pb.PortOpen(replica_id=replica.id, port=wanted.port))
            log.info("port.reached", node=node_id, namespace=wanted.namespace, replica=replica.id, port=wanted.port)
            channel = await self._backend.hub.open_channel(replica.node_id, opening)
            await relay_port(stream, channel, "ReachReplica", pb.ReachReplicaResponse)
        finally:
            self._tunnels[node_id] -= 1
            if not self._tunnels[node_id]:
                del self._tunnels[node_id]

    async def ReachVolumeCopy(self, stream: CopyStream, context: object) -> None:
        """Joins the source of a volume's round to its target. They encrypt the stream, and leave it for a direct path
        if they have one."""
        node_id, wanted = current().caller.name, await start_message(stream, "ReachVolumeCopy")
        tasks = (entry.task for entry in tasks_of(self._backend.state, node_id))
        if (send := next((task.send for task in tasks if task.id == wanted.task_id), None)) is None:
            raise NotFound(f"node {node_id} has no such task", reason="TaskNotAssigned")
        opening = pb.OpenChannel(volume_round=pb.VolumeRoundOpen(volume_uid=send.to_uid, round=send.round))
        channel = await self._backend.hub.open_channel(send.to_node, opening)
        await relay_port(stream, channel, "ReachVolumeCopy", pb.ReachVolumeCopyResponse)

    async def _report_altered(self, node_id: str, wanted: pb.FetchBlobStart) -> None:
        """Logs and records an event that a peer node served an altered image blob."""
        event = self._neighbours.altered(node_id, wanted)
        if event is None:
            return
        log.warning("image.altered", node=node_id, from_node=wanted.altered_by, blob=wanted.digest)
        once = f"image-altered/{wanted.altered_by}/{wanted.digest}"
        with contextlib.suppress(CloudlessError, TimeoutError):  # without a leader, only the log line remains
            async with asyncio.timeout(_EVENT_TIMEOUT_S):
                await self._backend.store.propose(event, actor=f"node/{node_id}", request_id=once)

    async def RenewCertificate(
        self, request: pb.RenewCertificateRequest, context: object
    ) -> pb.RenewCertificateResponse:
        """Renews a node's certificate, only for the caller's own id; otherwise raises InvalidArgument (CsrIdMismatch).
        Records the certificate before returning it, so that every certificate of a node is in the log."""
        backend, name = self._backend, current().caller.name
        issued = backend.authority.sign_csr(
            request.csr_der,
            SpiffeId(backend.trust_domain, NODE, name),
            backend.config.identity.node_certificate_ttl_ms,
        )
        await backend.write(
            RenewCertificate(
                node_id=name,
                public_key_sha256=issued.public_key_sha256,
                certificate_serial=issued.serial,
                certificate_expires_at_ms=issued.expires_at_ms,
            )
        )
        ISSUED.labels(NODE).inc()
        log.info("security.cert_issued", node=name, serial=issued.serial, expires_at_ms=issued.expires_at_ms)
        return pb.RenewCertificateResponse(
            certificate_chain_pem=issued.chain_pem.decode(),
            expires_at_ms=issued.expires_at_ms,
            enroll_addresses=backend.directory.enroll_addresses(),
        )


async def _unless_stalled[T](work: Awaitable[T]) -> T:
    """Awaits the work, and raises `TransferStalled` if it takes too long."""
    try:
        async with asyncio.timeout(_STALL_S):
            return await work
    except TimeoutError:
        raise Unavailable(f"the transfer stalled for {_STALL_S:.0f} s", reason="TransferStalled") from None


async def _acknowledge(stream: BlobStream, channel: Channel, ended: asyncio.Event) -> None:
    """Forwards the receiver's acknowledgements, and closes the channel when the receiver ends its side."""
    try:
        async for message in stream:
            if message.WhichOneof("message") == "received_bytes":
                with contextlib.suppress(CloudlessError):  # the receiving side reports that the channel ended
                    await channel.send(pb.ChannelResponse(received_bytes=message.received_bytes))
    finally:
        ended.set()
        await channel.close()


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"],
    Sessions,
    (
        Method("Connect", AGENT, LOCAL, None),
        Method("Channel", AGENT, LOCAL, None),
        Method("RenewCertificate", AGENT, WRITE, None),
        Method("FetchBlob", AGENT, LOCAL, None),
        Method("ReachReplica", AGENT, LOCAL, None),
        Method("ReachVolumeCopy", AGENT, LOCAL, None),
    ),
)
