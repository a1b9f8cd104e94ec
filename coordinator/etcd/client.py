"""Implements the etcd client: endpoint selection, timeouts, and translation of errors to Cloudless errors.

It uses gRPC's asynchronous client for the few RPCs that the engine needs. Calls go to the endpoint that last responded,
and move to the next endpoint after a call without a response.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import grpc
import grpc.aio
import structlog

from cloudless.aio.tasks import TaskSet
from cloudless.config import EtcdConfig
from cloudless.coordinator.etcd.api import rpc_pb2 as pb
from cloudless.coordinator.etcd.api import rpc_pb2_grpc
from cloudless.coordinator.etcd.auth import Authenticator, Metadata
from cloudless.coordinator.etcd.metrics import NO_SPACE
from cloudless.errors import (
    CloudlessError,
    Compacted,
    DiskFull,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    ResourceExhausted,
    Unavailable,
)
from cloudless.identity.channel import write_to

if TYPE_CHECKING:
    from google.protobuf.message import Message

stubs: Any = rpc_pb2_grpc  # the generated stubs have no type annotations
log = structlog.get_logger(__name__)

CALL_S: Final = 3.0
MESSAGE_BYTES_MAX: Final = 64 * 2**20
_OPTIONS: Final = [
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),  # a channel with a renewed certificate makes its own connection
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    ("grpc.http2.ping_timeout_ms", 3_000),  # defaults to a minute, regardless of keepalive_timeout_ms
    ("grpc.http2.max_pings_without_data", 0),  # otherwise an idle watch sends no keepalive pings
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
]

# WithRequireLeader in etcd's own client: a partitioned member closes the watch. Without it, the watch stays open and
# silent for the whole partition.
_REQUIRE_LEADER: Final = (("hasleader", "true"),)


_NO_RIGHTS: Final = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)
_NO_CERTIFICATE: Final = "user name is empty"
_RIGHTS_CHANGED: Final = "revision of auth store is old"  # any user's permissions changed during this request


def after_prefix(prefix: bytes) -> bytes:
    """Returns the end of the range of all keys that begin with `prefix`, which does not end in 0xff."""
    return prefix[:-1] + bytes((prefix[-1] + 1,))


def put(key: bytes, value: bytes, *, lease: int = 0) -> pb.RequestOp:
    """Returns a transaction's put operation."""
    return pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=lease))


def get(key: bytes, end: bytes = b"") -> Any:
    """Returns a transaction's read operation."""
    return pb.RequestOp(request_range=pb.RangeRequest(key=key, range_end=end))


def delete(key: bytes, end: bytes = b"") -> pb.RequestOp:
    """Returns a transaction's delete operation."""
    return pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=key, range_end=end))


def if_modified_at(key: bytes, revision: int) -> pb.Compare:
    """Returns a comparison that holds if the key was last written at `revision`, or, for 0, does not exist."""
    return pb.Compare(result=pb.Compare.EQUAL, target=pb.Compare.MOD, key=key, mod_revision=revision)


def if_created_at(key: bytes, revision: int) -> pb.Compare:
    """Returns the transaction condition that the key was created at this revision."""
    return pb.Compare(result=pb.Compare.EQUAL, target=pb.Compare.CREATE, key=key, create_revision=revision)


class EtcdClient:
    """Calls one etcd cluster. Belongs to one event loop."""

    def __init__(self, config: EtcdConfig) -> None:
        """Raises InvalidArgument (BadSetting) if a TLS file cannot be read or the set of files is incomplete."""
        authority, certificate, key = (path != Path() for path in (config.ca_file, config.cert_file, config.key_file))
        if certificate != key or (certificate and not authority):
            raise InvalidArgument(
                "one of store.etcd.ca_file, cert_file and key_file is missing",
                reason="BadSetting",
                remedy="set all three; only ca_file if etcd requires no client certificate; "
                "none if it does not use TLS",
            )
        self._endpoints = config.endpoints
        self._tls = (config.ca_file, config.key_file, config.cert_file) if authority else ()
        self._pems = _read(self._tls)
        self._authenticator = Authenticator(config.username, config.password_file)
        self._channels: dict[str, grpc.aio.Channel] = {}
        self._watches: dict[Any, str] = {}  # active watch calls and their endpoints
        self._closing = TaskSet()
        self._at = 0

    @property
    def endpoint(self) -> str:
        return self._endpoints[self._at % len(self._endpoints)]

    async def at_any[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Runs the idempotent `work`, retrying on Unavailable with one attempt per endpoint. Raises the errors of
        `work`; Unavailable only from the last attempt."""
        for _ in self._endpoints[1:]:
            with contextlib.suppress(Unavailable):
                return await work()
        return await work()

    async def range(
        self, key: bytes, end: bytes = b"", *, revision: int = 0, limit: int = 0, newest_first: bool = False
    ) -> Any:
        """Reads keys linearizably, in key order, at `revision` if given. Raises Compacted if etcd has compacted
        that."""
        order = pb.RangeRequest.DESCEND if newest_first else pb.RangeRequest.ASCEND
        request = pb.RangeRequest(key=key, range_end=end, revision=revision, limit=limit, sort_order=order)
        return await self._call(stubs.KVStub, "Range", request)

    async def txn(
        self, compare: Sequence[pb.Compare], success: Sequence[pb.RequestOp], failure: Sequence[pb.RequestOp] = ()
    ) -> Any:
        """Runs a transaction. Raises Unavailable if the outcome is unknown. After DiskFull the transaction may also
        have been applied: etcd applies the write that exceeds its quota, but still reports "no space"."""
        return await self._call(stubs.KVStub, "Txn", pb.TxnRequest(compare=compare, success=success, failure=failure))

    async def delete(self, key: bytes, end: bytes = b"") -> int:
        """Deletes a key or a range, and returns the number of deleted keys."""
        answer = await self._call(stubs.KVStub, "DeleteRange", pb.DeleteRangeRequest(key=key, range_end=end))
        return int(answer.deleted)

    async def compact(self, revision: int) -> None:
        """Discards the history before `revision`. Raises PermissionDenied if only etcd's root user may compact, as in
        recent releases with authentication enabled."""
        await self._call(stubs.KVStub, "Compact", pb.CompactionRequest(revision=revision))

    async def grant(self, ttl_s: int) -> tuple[int, int]:
        """Creates a lease. Returns its id and its TTL in seconds, which etcd may have increased."""
        answer = await self._call(stubs.LeaseStub, "LeaseGrant", pb.LeaseGrantRequest(TTL=ttl_s))
        return int(answer.ID), int(answer.TTL)

    async def keep_alive(self, lease: int, *, timeout_s: float) -> int:
        """Renews a lease once. Returns its TTL in seconds, or 0 if it has expired."""
        metadata = await self._metadata(timeout_s)
        endpoint = self.endpoint
        call = stubs.LeaseStub(self._channel()).LeaseKeepAlive(timeout=timeout_s, metadata=metadata)
        try:
            await write_to(call, pb.LeaseKeepAliveRequest(ID=lease))
            await call.done_writing()
            answer = await call.read()
        except grpc.RpcError as error:
            raise self._failed(error, endpoint, metadata) from None
        finally:
            call.cancel()
        return 0 if answer is grpc.aio.EOF else int(answer.TTL)

    async def revoke(self, lease: int) -> None:
        """Revokes a lease, which may already have expired."""
        with contextlib.suppress(NotFound):
            await self._call(stubs.LeaseStub, "LeaseRevoke", pb.LeaseRevokeRequest(ID=lease))

    async def watch(self, prefix: bytes, *, from_revision: int) -> AsyncIterator[pb.WatchResponse]:
        """Yields all changes under `prefix` from `from_revision` on, in order. All events of one revision are in one
        response. The revision in a response's header is etcd's latest, and may be ahead of the events.

        Raises Unavailable, also when this etcd member has no leader: resume the watch after the last event. Raises
        Compacted, or ResourceExhausted if the backlog is too large for one response: reload the current keys.
        """
        metadata = await self._metadata(CALL_S)
        endpoint, at = self.endpoint, self._at
        call = stubs.WatchStub(self._channel()).Watch(metadata=(*_REQUIRE_LEADER, *metadata))
        try:
            create = pb.WatchCreateRequest(key=prefix, range_end=after_prefix(prefix), start_revision=from_revision)
            await write_to(call, pb.WatchRequest(create_request=create))
            # Register only now: waiting for the connection of a call that is cancelled meanwhile would hang.
            self._watches[call] = endpoint
            if at != self._at:
                raise Unavailable(f"etcd at {endpoint} did not answer another call", reason="EtcdUnavailable")
            while True:
                answer = await call.read()
                if answer is grpc.aio.EOF:
                    self._avoid(endpoint)
                    raise Unavailable(f"etcd at {endpoint} closed the watch", reason="EtcdUnavailable")
                if answer.compact_revision:
                    raise Compacted(f"etcd compacted the revisions before {answer.compact_revision}")
                if answer.canceled:
                    self._authenticator.forget(metadata)  # etcd 3.4 does not report whether the token was the cause
                    raise Unavailable(f"etcd cancelled the watch: {answer.cancel_reason}", reason="EtcdUnavailable")
                yield answer
        except grpc.RpcError as error:
            raise self._failed(error, endpoint, metadata) from None
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if call in self._watches or (task is not None and task.cancelling()):
                raise
            raise Unavailable(f"etcd at {endpoint} did not answer another call", reason="EtcdUnavailable") from None
        finally:
            self._watches.pop(call, None)
            call.cancel()

    async def close(self) -> None:
        channels, self._channels = self._channels, {}
        for channel in channels.values():
            await channel.close()
        await asyncio.gather(*self._closing)

    def _channel(self) -> grpc.aio.Channel:
        """Returns the cached gRPC channel to the current endpoint, and opens it if needed."""
        endpoint = self.endpoint
        channel = self._channels.get(endpoint)
        if channel is None:
            if self._pems:
                credentials = grpc.ssl_channel_credentials(*self._pems)
                channel = grpc.aio.secure_channel(endpoint, credentials, options=_OPTIONS)
            else:
                channel = grpc.aio.insecure_channel(endpoint, options=_OPTIONS)
            self._channels[endpoint] = channel
        return channel

    async def _metadata(self, timeout_s: float) -> Metadata:
        """Returns the gRPC metadata with the auth token, logging in to etcd if needed."""
        endpoint = self.endpoint
        try:
            return await self._authenticator.metadata(self._channel(), timeout_s=timeout_s)
        except grpc.RpcError as error:
            raise self._failed(error, endpoint) from None

    async def _call(self, stub: Any, method: str, request: Message, *, again: bool = True) -> Any:
        """Makes one etcd call, and retries it once if the auth token was outdated."""
        metadata = await self._metadata(CALL_S)
        endpoint = self.endpoint
        try:
            return await getattr(stub(self._channel()), method)(request, timeout=CALL_S, metadata=metadata)
        except grpc.RpcError as error:
            if method == "Compact" and error.code() is grpc.StatusCode.PERMISSION_DENIED:
                raise PermissionDenied(f"etcd: {error.details()}") from None
            if not again or not self._authenticator.outdated(str(error.details() or ""), metadata):
                raise self._failed(error, endpoint, metadata) from None
        return await self._call(stub, method, request, again=False)

    def _avoid(self, endpoint: str) -> None:
        """Moves the next call and the watches to another endpoint; watches would hang for a long time on a frozen or
        partitioned member. If several calls fail at one endpoint, only the first failure switches."""
        if endpoint == self.endpoint:
            self._at += 1
        for call in [call for call, at in self._watches.items() if at == endpoint]:
            del self._watches[call]
            call.cancel()
        self._renew()

    def _renew(self) -> None:
        """Reloads renewed certificates. An open connection keeps its original certificates, but a reconnect would fail
        once they have expired."""
        try:
            pems = _read(self._tls)
        except InvalidArgument as error:
            log.warning("etcd.certificates_not_read", cause=error.message)
            return
        if pems == self._pems:
            return
        self._pems = pems
        log.info("etcd.certificates_renewed")
        channels, self._channels = self._channels, {}
        for channel in channels.values():  # calls in progress get time to finish
            self._closing.spawn(channel.close(CALL_S))

    def _failed(self, error: grpc.RpcError, endpoint: str, metadata: Metadata = ()) -> CloudlessError:
        """Translates a gRPC error to a Cloudless error. Switches endpoints if the error may be specific to this one."""
        status, details = error.code(), str(error.details() or "")
        if self._authenticator.outdated(details, metadata):
            return Unavailable(f"etcd at {endpoint} requires a new token: {details}", reason="EtcdUnavailable")
        if status is grpc.StatusCode.OUT_OF_RANGE and "compacted" in details:
            return Compacted(f"etcd: {details}")
        if status is grpc.StatusCode.RESOURCE_EXHAUSTED and "space" in details:
            NO_SPACE.inc()
            return DiskFull(
                f"etcd is out of space: {details}",
                remedy="free space in etcd (compact and defrag it or raise its quota), then run `etcdctl alarm disarm`",
            )
        if status is grpc.StatusCode.NOT_FOUND:
            return NotFound(f"etcd: {details}")
        # Without these texts the status means a connection reset, and the request may have been executed.
        if status is grpc.StatusCode.RESOURCE_EXHAUSTED and ("etcdserver" in details or "larger than" in details):
            return ResourceExhausted(f"etcd: {details}", reason="EtcdBusy", remedy="try again in a moment")
        of_rights = _NO_CERTIFICATE in details or _RIGHTS_CHANGED in details
        if status is grpc.StatusCode.INVALID_ARGUMENT and not of_rights:
            return InvalidArgument(f"etcd: {details}", reason="TooLarge" if "too large" in details else "EtcdRefused")
        self._avoid(endpoint)
        if status in _NO_RIGHTS or _NO_CERTIFICATE in details:
            return Unavailable(
                f"etcd at {endpoint} denied access to this coordinator: {details or status.name}",
                reason="EtcdRefused",
                remedy="grant the etcd user (store.etcd.username, or else the common name of the certificate in "
                "store.etcd.cert_file) read and write access to the keys under store.etcd.prefix",
            )
        remedy = "check that etcd runs and has a quorum (`etcdctl endpoint status --cluster`)"
        if "failed to connect" in details:
            remedy += ", and check the TLS files in store.etcd: etcd may require TLS, or a certificate may have expired"
        return Unavailable(
            f"etcd at {endpoint} does not answer: {details or status.name}", reason="EtcdUnavailable", remedy=remedy
        )


def _read(paths: Sequence[Path]) -> tuple[bytes | None, ...]:
    """Returns the contents of the files, with None for an unset path. Empty without TLS."""
    read: list[bytes | None] = []
    for path in paths:
        try:
            read.append(None if path == Path() else path.read_bytes())
        except OSError as error:
            raise InvalidArgument(
                f"cannot read {path}: {error.strerror}",
                reason="BadSetting",
                remedy="correct store.etcd, or let the coordinator's user read that file",
            ) from None
    return tuple(read)
