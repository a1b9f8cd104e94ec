"""Implements the network paths, pings and diagnostics of NodeService, which nodes run on request over a channel."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import ping_targets
from cloudless.coordinator.network.core.ping_targets import Destination
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import BaseHandlers, required
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import NODES, REPLICAS
from cloudless.coordinator.rpc.services.channels import (
    frames,
)
from cloudless.core.model import Node, NodeState
from cloudless.core.overlay import diagnosis
from cloudless.core.service import Service
from cloudless.errors import CloudlessError, DeadlineExceeded, InvalidArgument, NotFound

PORT_MAX: Final = 65_535
PINGS: Final = 4
INTERVAL_MS: Final = 1_000
DIAGNOSIS_TIMEOUT_S: Final = 30.0
NODES_AT_ONCE: Final = 64


def find_node(state: State, text: str) -> Node:
    """Returns the node with this id or unique id prefix, and raises if there is none."""
    return listing.by_prefix(NODES, state, required(text, "id"))


class NetworkProbes(BaseHandlers):
    async def GetPath(self, request: pb.GetPathRequest, context: object) -> pb.GetPathResponse:
        """Asks the source node for its overlay path to the target node, and returns it."""
        source, target = self._pair(request.source, request.target)
        opening = session_pb2.OpenChannel(path=session_pb2.PathOpen(node_id=target))
        answer = pb.GetPathResponse(source=source, target=target)
        async for frame in self._query(source, opening):
            if frame.WhichOneof("frame") == "path":
                answer.path.CopyFrom(frame.path)
        return answer

    async def Ping(self, request: pb.PingRequest, context: object) -> AsyncIterator[pb.PingResponse]:
        """Has the source node ping another node or an address and port, and yields each reply."""
        ping = session_pb2.PingOpen(
            count=request.count or PINGS,
            interval_ms=request.interval_ms or INTERVAL_MS,
            size_bytes=request.size_bytes,
        )
        if request.WhichOneof("target") in ("node", None):
            source, target = self._pair(request.source, request.node)
            ping.node_id = target
        else:
            source = find_node(self._backend.state, request.source).id
            destination = self._destination(request)
            target = f"{destination.name} ({destination.address}:{destination.port})"
            ping.address, ping.port = destination.address, destination.port
        async for frame in self._query(source, session_pb2.OpenChannel(ping=ping)):
            if frame.WhichOneof("frame") == "pong":
                yield pb.PingResponse(source=source, target=target, pong=frame.pong)

    async def DiagnoseNetwork(
        self, request: pb.DiagnoseNetworkRequest, context: object
    ) -> AsyncIterator[pb.DiagnoseNetworkResponse]:
        """Yields the network diagnosis of one node, or of all in order of name, asking several at once."""
        state = self._backend.state
        nodes = [find_node(state, request.id)] if request.id else [state.nodes[name] for name in sorted(state.nodes)]
        away = [node.id for node in state.nodes.values() if node.state is not NodeState.READY]
        turns = asyncio.Semaphore(NODES_AT_ONCE)
        asked = [
            asyncio.create_task(self._diagnosis(node, away, turns, expected=bool(request.id) or node.id not in away))
            for node in nodes
        ]
        try:
            for answer in asked:
                yield await answer
        finally:
            await cancel_all(asked)

    async def _diagnosis(
        self, node: Node, away: list[str], turns: asyncio.Semaphore, *, expected: bool
    ) -> pb.DiagnoseNetworkResponse:
        """Runs the network diagnosis on a node, and adds findings for no response and clock skew."""
        answer = pb.DiagnoseNetworkResponse(node_id=node.id)
        opening = session_pb2.OpenChannel(diagnose=session_pb2.DiagnoseOpen(away=away))
        try:
            async with turns, asyncio.timeout(DIAGNOSIS_TIMEOUT_S):
                async for frame in self._query(node.id, opening):
                    if frame.WhichOneof("frame") == "finding":
                        answer.findings.append(frame.finding)
        except (CloudlessError, TimeoutError) as error:
            failure = error if isinstance(error, CloudlessError) else DeadlineExceeded("it did not answer in time")
            remedy = failure.remedy or f"see `cloudlessctl describe node {node.id}`"
            found = diagnosis.of_silence(failure.message, remedy, expected=expected)
            answer.findings.append(to_proto(found, session_pb2.NetworkFinding))
        if (live := self._backend.hub.live(node.id)) is not None:
            answer.findings.append(to_proto(diagnosis.of_clock(live.clock_skew_ms), session_pb2.NetworkFinding))
        return answer

    async def _query(self, node_id: str, opening: session_pb2.OpenChannel) -> AsyncIterator[session_pb2.ChannelRequest]:
        """Yields a node's response frames. Raises the node's error, if any."""
        async with await self._backend.hub.open_channel(node_id, opening) as channel:
            async for frame in frames(channel):
                yield frame

    def _pair(self, one: str, other: str) -> tuple[str, str]:
        """Resolves two node names to ids, and rejects them if they are the same node."""
        source, target = (find_node(self._backend.state, text).id for text in (one, other))
        if source == target:
            raise InvalidArgument(f"{source} is both the source and the target", reason="SameNode")
        return source, target

    def _destination(self, request: pb.PingRequest) -> Destination:
        """Resolves a service or replica target. Raises NotFound, InvalidArgument, FailedPrecondition."""
        state, namespace = self._backend.state, namespace_or_default(request.namespace)
        kind = request.WhichOneof("target")
        name = required(getattr(request, kind), kind)
        if not 0 <= request.port <= PORT_MAX:
            raise InvalidArgument(f"the port must be 1 to {PORT_MAX}, not {request.port}", reason="BadPort")
        if request.size_bytes:
            raise InvalidArgument("a size applies only when the target is a node", reason="BadPing")
        service = state.table(Service).get((namespace, name)) if kind != "replica" else None
        if service is not None:
            return ping_targets.of_service(service, request.port)
        try:
            if kind == "service":
                raise NotFound("")
            replica = listing.by_prefix(REPLICAS, state, name, namespace=namespace)
        except NotFound:
            what = "service or replica" if kind == "name" else kind
            raise NotFound(f"{what} {name!r} was not found in namespace {namespace}", reason="TargetNotFound") from None
        return ping_targets.of_replica(state, replica, request.port)
