"""Implements logs and exec of WorkloadService, which are forwarded over a channel to the replica's node.

Each message is forwarded before the next is read, so backpressure works from end to end. When the client disconnects,
the channel closes and the node stops the operation.
"""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any, Final

import structlog

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.access.core.policy.admission import Denied, admit_exec
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.services.channels import (
    frames,
    raise_failure,
    received,
    start_message,
    uploading,
)
from cloudless.coordinator.rpc.services.workload.admission import Admissions, role_in
from cloudless.coordinator.rpc.services.workload.replicas import Replicas
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.channels import Channel
from cloudless.core.model import Replica
from cloudless.core.oldest_release import is_outdated
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied
from cloudless.git_follower import names as git_follower

COMMAND_BYTES_MAX: Final = 128 * 1024
ALL_LINES: Final = -1
_SIGNAL_MAX: Final = 64

ExecStream = GrpcMessageStream[pb.ExecResponse, pb.ExecRequest]

log = structlog.get_logger(__name__)


class LogsAndExec(Replicas):
    _admissions: Admissions

    async def Logs(self, request: pb.LogsRequest, context: object) -> AsyncIterator[pb.LogsResponse]:
        if request.tail_lines < ALL_LINES or request.since_ms < 0:
            raise InvalidArgument("tail_lines must be -1 or more, and since_ms 0 or more", reason="BadLogsRequest")
        node_id, opening = self._log_source(request)
        async with await self._backend.hub.open_channel(node_id, opening) as channel:
            async for frame in frames(channel):
                kind = frame.WhichOneof("frame")
                if kind == "log":
                    chunk = frame.log
                    yield pb.LogsResponse(data=chunk.data, position=chunk.position, missed_bytes=chunk.missed_bytes)
                elif kind == "ready" and frame.ready.log_position:
                    yield pb.LogsResponse(position=frame.ready.log_position)

    def _log_source(self, request: pb.LogsRequest) -> tuple[str, session_pb2.OpenChannel]:
        """Returns the id of the node that has the log, and the channel request to send to it."""
        shared: dict[str, Any] = {
            "namespace": namespace_or_default(request.namespace),
            "follow": request.follow,
            "tail_lines": request.tail_lines,
            "since_ms": max(0, self._backend.clock.now_ms() - request.since_ms) if request.since_ms else 0,
        }
        if request.ingress or request.node_id:
            if not is_dns_label(request.ingress) or request.node_id not in self._backend.state.nodes:
                raise InvalidArgument("an access log needs the names of an ingress and a node", reason="BadLogsRequest")
            access_log = session_pb2.AccessLogOpen(ingress=request.ingress, **shared)
            return request.node_id, session_pb2.OpenChannel(access_log=access_log)
        replica_id, node_id = self._log_location(request.namespace, request.replica_id)
        logs = session_pb2.LogsOpen(
            replica_id=replica_id,
            container=request.container,
            timestamps=request.timestamps,
            previous=request.previous,
            from_position=request.from_position,
            **shared,
        )
        return node_id, session_pb2.OpenChannel(logs=logs)

    async def Exec(self, stream: ExecStream, context: object) -> None:
        start = await start_message(stream, "Exec")
        options = start.options if start.HasField("options") else None
        if options is None and not 0 < sum(len(word) for word in start.command) <= COMMAND_BYTES_MAX:
            raise InvalidArgument(f"a command of 1 to {COMMAND_BYTES_MAX} bytes is required", reason="FieldRequired")
        replica = self._entered(start.namespace, start.replica_id)
        if options is not None:
            await self._check_options(start, replica)
        opening = session_pb2.OpenChannel(
            exec=session_pb2.ExecOpen(
                replica_id=replica.id,
                container=start.container,
                command=start.command,
                tty=start.tty,
                stdin=start.stdin,
                size=start.size if start.HasField("size") else None,
                options=options,
            )
        )
        log.info(
            "exec.started", caller=current().caller.actor, replica=replica.id, user=start.options.user, tty=start.tty
        )
        async with (
            await self._backend.hub.open_channel(replica.node_id, opening) as channel,
            uploading(_to_node(stream, channel)),
        ):
            await _to_client(channel, stream)

    async def _check_options(self, start: pb.ExecStart, replica: Replica) -> None:
        """Validates the exec options, and checks the node's support and the policy for a chosen user."""
        state, options, caller = self._backend.state, start.options, current().caller
        if start.command or options.ByteSize() > COMMAND_BYTES_MAX or not 0 <= options.signal <= _SIGNAL_MAX:
            what = f"options need the command in them, at most {COMMAND_BYTES_MAX} bytes, and a valid signal"
            raise InvalidArgument(what, reason="BadExecMessage")
        if any(not name or "=" in name or "\0" in name + value for name, value in options.env.items()):
            raise InvalidArgument("a variable has no name, or a character that is not allowed", reason="BadEnvironment")
        spec = state.spec_of(replica) or WorkloadSpec()
        if not all(container.image for container in spec.containers):
            what = f"replica {replica.id} runs no image, so a command cannot have these options"
            raise FailedPrecondition(what, reason="FeatureMissing", remedy="give only the command")
        if is_outdated(state.nodes[replica.node_id].device.agent_version):
            what = f"the agent of node {replica.node_id} is too old for these options"
            raise FailedPrecondition(what, reason="FeatureMissing", remedy="upgrade it")
        if options.user:
            role = role_in(caller, replica.namespace)
            check = partial(admit_exec, state, replica, start.container, options.user, actor=caller.actor, role=role)
            try:
                await work_pool.compute(replica.namespace, check)
            except Denied as denial:
                await self._admissions.report_denial(denial, replica.namespace)
                raise

    def _log_location(self, namespace: str, text: str) -> tuple[str, str]:
        """Returns the ids of the replica and of the node that has its log. A deleted replica needs its full id, and its
        last node is found in the events. Raises the errors of `_replica` and `_placed`."""
        try:
            replica = self._placed(self._replica(namespace, text))
        except NotFound:
            resource, own = f"replica/{text}", namespace_or_default(namespace)
            for event in self._backend.state.events.newest_first():
                if event.resource == resource and event.namespace == own and event.metadata.get("node"):
                    return text, event.metadata["node"]
            raise
        return replica.id, replica.node_id

    def _entered(self, namespace: str, replica_id: str) -> Replica:
        """Returns the placed replica whose processes and files a call gets. Also raises PermissionDenied
        (ReplicaSealed)."""
        replica = self._placed(self._exact_replica(namespace, replica_id))
        if (spec := self._backend.state.spec_of(replica)) and spec.service_account == git_follower.NAME:
            what = f"{replica.workload} acts with the rights of other users, so it cannot be entered"
            raise PermissionDenied(what, reason="ReplicaSealed", remedy="its logs can be read")
        return replica

    @staticmethod
    def _placed(replica: Replica) -> Replica:
        """Returns `replica`. Raises FailedPrecondition (ReplicaNotPlaced) if it has no node."""
        if not replica.node_id:
            raise FailedPrecondition(
                f"replica {replica.id} is not placed on a node: {replica.placement.summary or 'not yet'}",
                reason="ReplicaNotPlaced",
                remedy=f"see `cloudlessctl describe replica {replica.id}`",
            )
        return replica


async def _to_client(channel: Channel, stream: ExecStream) -> None:
    """Relays the command's start, output and exit code to the client; raises if the channel fails."""
    while True:
        frame = await received(channel)
        kind = frame.WhichOneof("frame")
        if kind == "stdout":
            await stream.send(pb.ExecResponse(stdout=frame.stdout))
        elif kind == "stderr":
            await stream.send(pb.ExecResponse(stderr=frame.stderr))
        elif kind == "ready":
            await stream.send(pb.ExecResponse(started=True))
        elif kind == "end":
            raise_failure(frame.end)
            await stream.send(pb.ExecResponse(exit_code=frame.end.exit_code))
            return


async def _to_node(stream: ExecStream, channel: Channel) -> None:
    """Forwards input until the client ends its side, which closes standard input. Closes the channel on an unexpected
    message."""
    closed = False
    async for message in stream:
        kind = message.WhichOneof("message")
        if kind == "stdin":
            await channel.send(session_pb2.ChannelResponse(stdin=message.stdin))
        elif kind == "resize":
            await channel.send(session_pb2.ChannelResponse(resize=message.resize))
        elif kind == "signal":
            await channel.send(session_pb2.ChannelResponse(signal=message.signal))
        elif kind == "stdin_closed":
            closed = True
            await channel.send(session_pb2.ChannelResponse(stdin_closed=True))
        else:
            await channel.close()
            raise InvalidArgument("only the first message of Exec may be `start`", reason="BadExecMessage")
    if not closed:
        await channel.send(session_pb2.ChannelResponse(stdin_closed=True))
