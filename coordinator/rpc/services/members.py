"""Implements MemberService: calls between coordinators. The caller's id comes from its certificate, never from a
message."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final

import structlog

from cloudless.api.v1 import member_pb2 as pb
from cloudless.coordinator.cluster import move, moved_files
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.rpc.access import MEMBER
from cloudless.coordinator.rpc.backend import BaseHandlers, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.connections.addresses import split
from cloudless.coordinator.rpc.method import LOCAL, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.peers import ACTOR_METADATA
from cloudless.coordinator.rpc.services.channels import start_message
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.channels import relay
from cloudless.coordinator.usage import copies
from cloudless.core.model import Severity
from cloudless.errors import PermissionDenied, Unavailable

log = structlog.get_logger(__name__)


RelayCall = GrpcMessageStream[pb.RelayChannelResponse, pb.RelayChannelRequest]


class Members(BaseHandlers):
    """Refuses callers that are not coordinators of this fabric: PermissionDenied (CoordinatorUnknown,
    CoordinatorRemoved). `Observe` and `RelayChannel` use only this process's sessions, so they need no leader."""

    async def FetchIdentity(self, request: pb.FetchIdentityRequest, context: Any) -> pb.FetchIdentityResponse:
        """Returns the CA's files and the token key. It records an event first, so that the log has every copy of the
        CA."""
        backend = self._backend
        name = await self._admitted()
        await backend.write(
            RecordEvent(
                type="security.identity_fetched",
                severity=Severity.WARNING,
                resource=f"coordinator/{name}",
                description=f"{name} fetched the fabric's authority and the key of join tokens",
                metadata={"peer": context.peer()[:200]},
            )
        )
        files = await asyncio.to_thread(read_identity, backend.config.data_dir)
        log.warning("security.identity_fetched", coordinator=name, peer=context.peer())
        return pb.FetchIdentityResponse(
            files=[pb.IdentityFile(path=path, content=content) for path, content in files.items()]
        )

    async def AddLearner(self, request: pb.AddLearnerRequest, context: object) -> pb.AddLearnerResponse:
        """Adds the calling coordinator as a learner, or as a successor, and returns the cluster's id."""
        name = await self._admitted()
        address = required(request.member_address, "member_address")
        split(address, "member_address")  # only a valid address may enter the log
        store = self._backend.store
        if any(member.id == request.replaces for member in store.status().members):
            await store.membership.add_successor(name, address)
        else:
            await store.membership.add_learner(name, address)
        log.info("member.added", coordinator=name, member_address=address)
        return pb.AddLearnerResponse(cluster_id=self._backend.cluster_id())

    async def Observe(self, request: pb.ObserveRequest, context: object) -> AsyncIterator[pb.ObserveResponse]:
        async with aclosing(self._backend.hub.observe()) as answers:
            async for answer in answers:
                yield answer

    async def RelayChannel(self, stream: RelayCall, context: object) -> None:
        """Relays a channel to a node that is connected here. The coordinator that the user called has already checked
        the user's permissions. Raises the errors of `SessionHub.open_channel_here`."""
        start = await start_message(stream, "RelayChannel")
        node_id = required(start.node_id, "node_id")
        call = current()
        # Usage samples are fetched every minute.
        (log.debug if start.open.HasField("usage_samples") else log.info)(
            "channel.relayed",
            node=node_id,
            kind=start.open.WhichOneof("open") or "unknown",
            actor=str(call.metadata.get(ACTOR_METADATA, ""))[:200],
            coordinator=call.caller.name,
        )
        async with await self._backend.hub.open_channel_here(node_id, start.open) as channel:
            await relay(channel, stream)

    async def Supersede(self, request: pb.SupersedeRequest, context: object) -> pb.SupersedeResponse:
        """Tells this coordinator that the caller has superseded it. The caller began after this coordinator's log
        ended, so only its certificate can admit it."""
        await self._backend.supersede(request.first_index)
        return pb.SupersedeResponse()

    async def Bequeath(self, request: pb.BequeathRequest, context: object) -> pb.BequeathResponse:
        """Receives files, usage history and node addresses from the coordinator that this one succeeds. Raises
        Unavailable (SuccessorNotReady), and as `moved_files.receive`."""
        backend, offset = self._backend, 0
        if problem := await self._why_not_ready(request.identity_files):
            raise Unavailable(f"coordinator {backend.config.id} {problem}", reason="SuccessorNotReady")
        if request.HasField("file"):
            offset = await asyncio.to_thread(moved_files.receive, backend.config.data_dir, request.file)
        if request.HasField("usage") and backend.config.metrics.history_bytes:
            await backend.usage_history.run(partial(copies.merge, backend.usage_history, request.usage))
        former = next((address for other in backend.directory.others() for address in other.api_addresses), "")
        backend.expect_nodes(request.node_addresses, through=former)
        return pb.BequeathResponse(offset=offset)

    async def _why_not_ready(self, identity_files: Sequence[str]) -> str:
        """Returns why this successor cannot take over yet (lag, master key or CA keys), or else ""."""
        backend = self._backend
        if move.pending_successor(backend.store.status()) != backend.config.id or not backend.ready():
            return "has not caught up yet"
        if backend.keyring.problem:
            return f"cannot serve secrets: {backend.keyring.problem}"
        if identity_files and set(identity_files) - set(
            await asyncio.to_thread(read_identity, backend.config.data_dir)
        ):
            return "lacks keys of the CA; remove it with `cloudlessctl cluster remove`, and move again"
        return ""

    async def _admitted(self) -> str:
        """Returns the calling coordinator's name. Raises PermissionDenied unless it was admitted and not removed."""
        name = current().caller.name
        await self._backend.store.read_barrier()  # another coordinator may have admitted or removed it just now
        known = self._backend.state.coordinators.get(name)
        if known is None:
            raise PermissionDenied(
                f"coordinator {name} is not known to this fabric",
                reason="CoordinatorUnknown",
                remedy=f"admit it: cloudlessctl cluster add {name}",
            )
        if known.removed:
            raise PermissionDenied(
                f"coordinator {name} was removed from this fabric",
                reason="CoordinatorRemoved",
                remedy="empty its data directory and add it under a new id with `cloudlessctl cluster add`",
            )
        return name


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["MemberService"],
    Members,
    (
        Method("FetchIdentity", MEMBER, LOCAL, None, audit=Audit.CALLS),
        Method("AddLearner", MEMBER, WRITE, None),
        Method("Observe", MEMBER, LOCAL, None),
        Method("RelayChannel", MEMBER, LOCAL, None),
        Method("Supersede", MEMBER, LOCAL, None),
        Method("Bequeath", MEMBER, LOCAL, None),
    ),
)
