"""Calls other coordinators over gRPC; implements `sessions.peer_sessions.Peers`.

One connection per coordinator carries the subscription and all relayed channels. It is replaced when this coordinator's
certificate is renewed or the peer's address changes; the old connection closes with its last stream.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Any, Final

import grpc
import grpc.aio
import structlog

from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet
from cloudless.api.v1 import (
    artifact_pb2,
    artifact_pb2_grpc,
    control_pb2,
    control_pb2_grpc,
    member_pb2,
    member_pb2_grpc,
    release_pb2,
    release_pb2_grpc,
    usage_pb2,
    usage_pb2_grpc,
)
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.rpc.call import current_or_none
from cloudless.coordinator.sessions.peer_sessions import RelayStream
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.channel import REQUEST_ID_METADATA, ServerCertificate, error_from_rpc, open_channel, write_to
from cloudless.identity.credentials import Credentials

log = structlog.get_logger(__name__)

# The actor on whose behalf a coordinator calls, such as `user/alice`. Only for logging: the caller is the coordinator.
ACTOR_METADATA: Final = "cloudless-actor"
_STATUS_TIMEOUT_S: Final = 2.0
_BEQUEST_TIMEOUT_S: Final = 60.0


class _Connection:
    """Holds a channel to one coordinator. Once replaced, it closes when its last stream ends."""

    def __init__(self, address: str, credentials: Credentials) -> None:
        self.address = address
        self.credentials = credentials
        self._channel = open_channel(address, credentials)
        self.stub: Any = member_pb2_grpc.MemberServiceStub(self._channel)  # type: ignore[no-untyped-call]
        self.cluster: Any = control_pb2_grpc.ClusterServiceStub(self._channel)  # type: ignore[no-untyped-call]
        self.releases: Any = release_pb2_grpc.ReleaseServiceStub(self._channel)  # type: ignore[no-untyped-call]
        self.usage: Any = usage_pb2_grpc.UsageServiceStub(self._channel)  # type: ignore[no-untyped-call]
        self.artifacts: Any = artifact_pb2_grpc.ArtifactServiceStub(self._channel)  # type: ignore[no-untyped-call]
        self._streams = 0
        self._retired = False

    def begin(self) -> None:
        self._streams += 1

    async def end(self) -> None:
        """Counts one stream as finished, and closes a retired channel after its last one."""
        self._streams -= 1
        await self._close_when_done()

    async def retire(self) -> None:
        """Marks the connection as retired, so that it closes once it has no streams."""
        self._retired = True
        await self._close_when_done()

    async def close(self) -> None:
        await self._channel.close()

    async def _close_when_done(self) -> None:
        """Closes the channel if the connection is retired and has no open streams, without waiting."""
        if self._retired and self._streams <= 0:
            await self._channel.close()


class GrpcPeers:
    """Implements `sessions.peer_sessions.Peers` over gRPC. Event loop only; `close` it when done."""

    def __init__(self, directory: Directory, certificate: ServerCertificate, clock: Clock) -> None:
        self._directory = directory
        self._certificate = certificate
        self._clock = clock
        self._connections: dict[str, _Connection] = {}
        self._turn: dict[str, int] = {}  # index of the address to try, by coordinator
        self._retiring = TaskSet()

    def ids(self) -> Sequence[str]:
        return [other.id for other in self._directory.others() if other.api_addresses]

    def observe(self, coordinator_id: str) -> AsyncGenerator[member_pb2.ObserveResponse]:
        return self._stream(coordinator_id, lambda connection: connection.stub.Observe(member_pb2.ObserveRequest()))

    def copy_release(
        self, coordinator_id: str, request: release_pb2.CopyReleaseRequest
    ) -> AsyncGenerator[release_pb2.CopyReleaseResponse]:
        return self._stream(coordinator_id, lambda connection: connection.releases.CopyRelease(request))

    def copy_usage_history(
        self, coordinator_id: str, request: usage_pb2.CopyUsageHistoryRequest
    ) -> AsyncGenerator[usage_pb2.CopyUsageHistoryResponse]:
        return self._stream(coordinator_id, lambda connection: connection.usage.CopyUsageHistory(request))

    async def use_artifact(
        self, coordinator_id: str, request: artifact_pb2.UseLocalArtifactRequest, *, timeout_s: float
    ) -> bytes:
        """Calls UseLocalArtifact on the other coordinator, and returns the data of its response."""
        connection = self._connection(coordinator_id)
        connection.begin()
        try:
            return bytes((await connection.artifacts.UseLocalArtifact(request, timeout=timeout_s)).data)
        except grpc.aio.AioRpcError as error:
            raise self._explain(coordinator_id, connection, error) from None
        finally:
            await connection.end()

    async def bequeath(self, coordinator_id: str, request: member_pb2.BequeathRequest) -> member_pb2.BequeathResponse:
        connection = self._connection(coordinator_id)
        connection.begin()
        try:
            answer: member_pb2.BequeathResponse = await connection.stub.Bequeath(request, timeout=_BEQUEST_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise self._explain(coordinator_id, connection, error) from None
        finally:
            await connection.end()
        return answer

    async def _stream(self, coordinator_id: str, start: Callable[[_Connection], Any]) -> AsyncGenerator[Any]:
        """Yields the responses of a streaming call to a peer, translates its errors, and cancels it after."""
        connection = self._connection(coordinator_id)
        connection.begin()
        call = start(connection)
        try:
            while (answer := await call.read()) is not grpc.aio.EOF:
                yield answer
            await self._raise_failure(coordinator_id, connection, call)
        except grpc.aio.AioRpcError as error:
            raise self._explain(coordinator_id, connection, error) from None
        except asyncio.InvalidStateError:
            await self._raise_failure(coordinator_id, connection, call)
        finally:
            call.cancel()
            await connection.end()

    async def statuses(self) -> list[control_pb2.GetStatusResponse]:
        """Returns the GetStatusResponse of each peer that responds in time."""
        return [status for status in await asyncio.gather(*map(self._status, self.ids())) if status is not None]

    async def _status(self, coordinator_id: str) -> Any:
        """Fetches another coordinator's status, or returns `None` if the call fails."""
        try:
            connection = self._connection(coordinator_id)
        except CloudlessError:
            return None  # the coordinator was removed meanwhile
        connection.begin()
        try:
            request = control_pb2.GetStatusRequest(omit_state_hash=True)
            return await connection.cluster.GetStatus(request, timeout=_STATUS_TIMEOUT_S)
        except grpc.aio.AioRpcError:
            return None
        finally:
            await connection.end()

    def relay(self, coordinator_id: str) -> RelayStream:
        """Opens a RelayChannel stream to the peer, passing on the current call's actor and request id."""
        connection = self._connection(coordinator_id)
        connection.begin()
        call = current_or_none()
        metadata: list[tuple[str, str]] = []
        if call is not None and call.principal is not None:
            metadata = [(ACTOR_METADATA, call.principal.actor), (REQUEST_ID_METADATA, call.request_id)]
        return _Relay(self, coordinator_id, connection, connection.stub.RelayChannel(metadata=metadata))

    async def close(self) -> None:
        """Ends every stream and closes every connection. Idempotent."""
        connections, self._connections = self._connections, {}
        for connection in connections.values():
            await connection.close()
        await asyncio.gather(*self._retiring, return_exceptions=True)

    def _connection(self, coordinator_id: str) -> _Connection:
        """Returns the cached connection to the coordinator, replacing it if address or credentials differ."""
        others = {other.id: other for other in self._directory.others()}
        other = others.get(coordinator_id)
        if other is None or not other.api_addresses:
            raise Unavailable(
                f"coordinator {coordinator_id} is not known to this coordinator", reason="CoordinatorUnknown"
            )
        address = other.api_addresses[self._turn.get(coordinator_id, 0) % len(other.api_addresses)]
        credentials = self._certificate.current
        known = self._connections.get(coordinator_id)
        if known is not None and known.address == address and known.credentials is credentials:
            return known
        if known is not None:
            self._retiring.spawn(known.retire())
        connection = self._connections[coordinator_id] = _Connection(address, credentials)
        return connection

    def _explain(self, coordinator_id: str, connection: _Connection, error: grpc.aio.AioRpcError) -> CloudlessError:
        """Converts a gRPC error, and moves on to the coordinator's next address if it was unreachable."""
        explained = error_from_rpc(error, credentials=connection.credentials, now_ms=self._clock.now_ms())
        if explained.reason == "CoordinatorUnreachable":
            self._turn[coordinator_id] = self._turn.get(coordinator_id, 0) + 1
        return explained

    async def _raise_failure(self, coordinator_id: str, connection: _Connection, call: Any) -> None:
        """Raises the call's error, unless it ended with OK."""
        code = await call.code()
        if code is grpc.StatusCode.OK:
            return
        error = grpc.aio.AioRpcError(
            code, await call.initial_metadata(), await call.trailing_metadata(), details=await call.details()
        )
        raise self._explain(coordinator_id, connection, error)


class _Relay:
    def __init__(self, peers: GrpcPeers, coordinator_id: str, connection: _Connection, call: Any) -> None:
        self._peers = peers
        self._coordinator_id = coordinator_id
        self._connection = connection
        self._call = call
        self._closed = False

    async def send(self, message: member_pb2.RelayChannelRequest) -> None:
        if self._closed:
            raise Unavailable("the stream is closed", reason="StreamClosed")
        try:
            await write_to(self._call, message)
        except grpc.aio.AioRpcError as error:
            raise self._peers._explain(self._coordinator_id, self._connection, error) from None
        except asyncio.InvalidStateError:
            await self._raise_failure()
            raise Unavailable("the stream has ended", reason="StreamClosed") from None

    async def receive(self) -> member_pb2.RelayChannelResponse | None:
        """Returns the next message, or None at the stream's clean end; a failed stream raises."""
        try:
            message = await self._call.read()
        except grpc.aio.AioRpcError as error:
            raise self._peers._explain(self._coordinator_id, self._connection, error) from None
        except asyncio.InvalidStateError:
            message = grpc.aio.EOF
        if message is not grpc.aio.EOF:
            return message  # type: ignore[no-any-return]
        await self._raise_failure()
        return None

    async def close(self) -> None:
        """Cancels the call and releases its use of the connection, once."""
        if not self._closed:
            self._closed = True
            self._call.cancel()
            await self._connection.end()

    async def _raise_failure(self) -> None:
        await self._peers._raise_failure(self._coordinator_id, self._connection, self._call)
