"""Implements the containerd gRPC client: one channel, one namespace, and errors mapped to `cloudless.errors`.

Every call carries the namespace; calls inside `lease()` also carry the lease. The channel reconnects automatically.
While the daemon is down, a call raises Unavailable and the caller retries.
"""

import contextlib
import contextvars
import datetime
import math
import time
import uuid
from collections.abc import AsyncGenerator, AsyncIterator
from typing import TYPE_CHECKING, Any

import grpc
import grpc.aio
import structlog

from cloudless.agent.runtime.containerd.api import (
    containers_pb2_grpc,
    content_pb2_grpc,
    diff_pb2_grpc,
    events_pb2_grpc,
    images_pb2_grpc,
    introspection_pb2,
    introspection_pb2_grpc,
    leases_pb2,
    leases_pb2_grpc,
    namespaces_pb2,
    namespaces_pb2_grpc,
    sandbox_store_pb2_grpc,
    snapshots_pb2_grpc,
    tasks_pb2_grpc,
    version_pb2_grpc,
)
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    DeadlineExceeded,
    FailedPrecondition,
    Internal,
    InvalidArgument,
    NotFound,
    ResourceExhausted,
    Unavailable,
)

if TYPE_CHECKING:
    from google.protobuf.message import Message

log = structlog.get_logger(__name__)

CALL_TIMEOUT_S = 10.0
# Creating a task forks, mounts and sets up cgroups; a stalled SD card must not make it time out.
TASK_TIMEOUT_S = 120.0
_DEADLINE_SLACK_S = 0.05  # both sides round a deadline, and gRPC caches its clock
_CONTEXT_ERRORS = ("context canceled", "context deadline exceeded")  # Go's texts
_MESSAGE_BYTES_MAX = 64 * 2**20
_LEASE_HOURS = 24  # so that a killed agent's lease expires
_KEPT_HOURS = 7 * 24  # covers all attempts, because data written while a lease expires is lost

_ERRORS: dict[grpc.StatusCode, type[CloudlessError]] = {
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.ALREADY_EXISTS: AlreadyExists,
    grpc.StatusCode.INVALID_ARGUMENT: InvalidArgument,
    grpc.StatusCode.FAILED_PRECONDITION: FailedPrecondition,
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.CANCELLED: Unavailable,
    grpc.StatusCode.DEADLINE_EXCEEDED: DeadlineExceeded,
    grpc.StatusCode.RESOURCE_EXHAUSTED: ResourceExhausted,
}

_current_lease: contextvars.ContextVar[str] = contextvars.ContextVar("containerd_lease", default="")


def _deadline_s(timeout: float | None) -> float:
    """Returns the monotonic time at which the timeout ends, or infinity for `None`."""
    return math.inf if timeout is None else time.monotonic() + timeout


def translate(error: grpc.aio.AioRpcError, *, deadline_s: float = math.inf) -> CloudlessError:
    """Maps containerd's status to a CloudlessError; an unknown one becomes Internal with containerd's message.
    `deadline_s` is monotonic."""
    details = error.details() or error.code().name
    # At the deadline, the daemon resets the stream and ends its handler's context. The reset or the handler's error may
    # arrive before gRPC's own timer fires.
    has_ended = error.code() is grpc.StatusCode.UNKNOWN and any(text in details for text in _CONTEXT_ERRORS)
    if (has_ended or error.code() is grpc.StatusCode.CANCELLED) and time.monotonic() >= deadline_s - _DEADLINE_SLACK_S:
        return DeadlineExceeded("containerd: Deadline Exceeded")
    if error.code() is grpc.StatusCode.UNAVAILABLE:
        return Unavailable(
            f"containerd does not respond: {details}", reason="RuntimeUnavailable", remedy="is containerd running?"
        )
    # The daemon may detect the deadline first.
    if error.code() is grpc.StatusCode.UNKNOWN and details.startswith("context deadline exceeded"):
        return DeadlineExceeded(f"containerd: {details}")
    # containerd 1.6 has no specific status for a daemon that is shutting down, or for a shim that has exited.
    if error.code() is grpc.StatusCode.UNKNOWN and details.endswith((": ttrpc: closed", "ttrpc: closed: unknown")):
        return Unavailable(f"containerd: {details}", reason="RuntimeUnavailable")
    return _ERRORS.get(error.code(), Internal)(f"containerd: {details}")


class Client:
    """Holds the gRPC stubs of one containerd namespace. Event loop only."""

    def __init__(self, address: str, namespace: str) -> None:
        """`address` is the socket's path, with or without `unix://`."""
        self.address = address.removeprefix("unix://")
        self.namespace = namespace
        self.is_closed = False
        self._channel = grpc.aio.insecure_channel(
            f"unix://{self.address}",
            options=(
                ("grpc.max_receive_message_length", _MESSAGE_BYTES_MAX),
                ("grpc.max_send_message_length", _MESSAGE_BYTES_MAX),
                ("grpc.initial_reconnect_backoff_ms", 100),
                # Despite its name, this is the timeout of one connection attempt.
                ("grpc.min_reconnect_backoff_ms", 5000),
                ("grpc.max_reconnect_backoff_ms", 1000),
                ("grpc.default_authority", "localhost"),
                # Do not share the connection with other channels of this process.
                ("grpc.use_local_subchannel_pool", 1),
            ),
        )

        def stub(generated: Any) -> Any:  # generated code carries no types
            return generated(self._channel)

        self.containers = stub(containers_pb2_grpc.ContainersStub)
        self.content = stub(content_pb2_grpc.ContentStub)
        self.diff = stub(diff_pb2_grpc.DiffStub)
        self.events = stub(events_pb2_grpc.EventsStub)
        self.images = stub(images_pb2_grpc.ImagesStub)
        self.introspection = stub(introspection_pb2_grpc.IntrospectionStub)
        self.leases = stub(leases_pb2_grpc.LeasesStub)
        self.namespaces = stub(namespaces_pb2_grpc.NamespacesStub)
        self.sandbox_store = stub(sandbox_store_pb2_grpc.StoreStub)
        self.snapshots = stub(snapshots_pb2_grpc.SnapshotsStub)
        self.tasks = stub(tasks_pb2_grpc.TasksStub)
        self.version = stub(version_pb2_grpc.VersionStub)

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the gRPC metadata with the containerd namespace and the current lease, if any."""
        lease = _current_lease.get()
        named = (("containerd-namespace", self.namespace),)
        return (*named, ("containerd-lease", lease)) if lease else named

    async def call(self, method: Any, request: Message, *, timeout: float | None = CALL_TIMEOUT_S) -> Any:
        """Makes one unary call. `timeout` in seconds; None: no limit. Raises CloudlessError."""
        if self.is_closed:  # gRPC would raise its own error type
            raise Unavailable("the connection to containerd was closed", reason="RuntimeUnavailable")
        deadline_s = _deadline_s(timeout)
        try:
            return await method(request, metadata=self.metadata, timeout=timeout)
        except grpc.aio.AioRpcError as error:
            raise translate(error, deadline_s=deadline_s) from None

    async def stream(
        self, method: Any, request: Message, *, timeout: float | None = CALL_TIMEOUT_S
    ) -> AsyncGenerator[Any]:
        """Yields the messages of one server stream. Raises CloudlessError."""
        deadline_s = _deadline_s(timeout)
        call = method(request, metadata=self.metadata, timeout=timeout)
        try:
            async for message in call:
                yield message
        except grpc.aio.AioRpcError as error:
            raise translate(error, deadline_s=deadline_s) from None
        finally:
            call.cancel()

    async def ensure_namespace(self) -> None:
        request = namespaces_pb2.CreateNamespaceRequest(namespace=namespaces_pb2.Namespace(name=self.namespace))
        with contextlib.suppress(AlreadyExists):
            await self.call(self.namespaces.Create, request)

    @contextlib.asynccontextmanager
    async def lease(self) -> AsyncIterator[None]:
        """Protects everything created in the block from garbage collection. On exit, unreferenced content is collected
        before this returns."""
        request = leases_pb2.CreateRequest(
            id=f"cloudless-{uuid.uuid4()}", labels={"containerd.io/gc.expire": _expiry(_LEASE_HOURS)}
        )
        await self.call(self.leases.Create, request)
        token = _current_lease.set(request.id)
        try:
            yield
        finally:
            _current_lease.reset(token)
            await self.drop_lease(request.id)

    @contextlib.asynccontextmanager
    async def kept_lease(self, name: str) -> AsyncIterator[None]:
        """Works like `lease`, but after a failure or an agent exit, partial results are kept for a week, so that the
        next lease with this name can resume."""
        request = leases_pb2.CreateRequest(id=name, labels={"containerd.io/gc.expire": _expiry(_KEPT_HOURS)})
        with contextlib.suppress(AlreadyExists):
            await self.call(self.leases.Create, request)
        token = _current_lease.set(name)
        try:
            yield
        finally:
            _current_lease.reset(token)
        await self.drop_lease(name)

    async def drop_lease(self, name: str) -> None:
        """Deletes a lease. Unreferenced content is collected before this returns."""
        with contextlib.suppress(NotFound):
            await self.call(self.leases.Delete, leases_pb2.DeleteRequest(id=name, sync=True), timeout=TASK_TIMEOUT_S)

    async def snapshotters(self) -> list[str]:
        """Returns the names of the snapshotters that the daemon has loaded."""
        request = introspection_pb2.PluginsRequest(filters=["type==io.containerd.snapshotter.v1"])
        answer = await self.call(self.introspection.Plugins, request)
        return [plugin.id for plugin in answer.plugins if not plugin.HasField("init_err")]

    async def choose_snapshotter(self, wanted: str) -> str:
        """Returns the wanted snapshotter if containerd has it, else `native`, which works everywhere."""
        usable = await self.snapshotters()
        if wanted in usable:
            return wanted
        if "native" in usable:
            log.warning("runtime.snapshotter_replaced", wanted=wanted, used="native")
            return "native"
        raise FailedPrecondition(f"containerd has no snapshotter {wanted}", reason="RuntimeUnavailable")

    async def close(self) -> None:
        self.is_closed = True
        await self._channel.close()


def _expiry(hours: int) -> str:
    """Returns the RFC 3339 time that is `hours` from now, for a lease's expiry label."""
    # The label holds a wall clock time, which containerd compares with its own clock.
    moment = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=hours)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")
