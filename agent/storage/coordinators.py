"""Connects the storage process to one coordinator at a time, with the node's certificate. It implements `Coordinators`.

The session decides when to move to another coordinator. Calls use whichever connection there is, and are retried.
"""

import asyncio
import secrets
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.errors import CloudlessError, DeadlineExceeded, Unauthenticated, Unavailable
from cloudless.identity.channel import (
    REQUEST_AGE_METADATA,
    REQUEST_ID_METADATA,
    SESSION_OPTIONS,
    error_from_rpc,
    open_channel,
)
from cloudless.identity.credentials import Credentials

RETRY_FOR_MS: Final = 30_000
CALL_TIMEOUT_S: Final = 60.0
_CLOSE_GRACE_S: Final = 20.0
_PACKAGE: Final = "cloudless.api.v1."
_OPTIONS: Final = (*SESSION_OPTIONS, ("grpc.enable_retries", 0))


class Connection:
    def __init__(self, address: str, credentials: Credentials, clock: Clock) -> None:
        self.address, self.credentials = address, credentials
        self._clock = clock
        self._channel = open_channel(address, credentials, options=_OPTIONS)
        self._methods: dict[str, Any] = {}

    def method(self, name: str) -> Any:
        """Returns the callable for "Service/Method". The caller must have imported the service's descriptor."""
        if (found := self._methods.get(name)) is None:
            rpc = descriptor_pool.Default().FindMethodByName(_PACKAGE + name.replace("/", "."))
            kind = self._channel.stream_stream if rpc.client_streaming else self._channel.unary_unary
            found = self._methods[name] = kind(
                f"/{_PACKAGE}{name}",
                request_serializer=GetMessageClass(rpc.input_type).SerializeToString,
                response_deserializer=GetMessageClass(rpc.output_type).FromString,
            )
        return found

    def explain(self, error: BaseException) -> CloudlessError:
        """Converts a gRPC error to a CloudlessError; any other error becomes a closed connection."""
        if isinstance(error, grpc.aio.AioRpcError):
            return error_from_rpc(error, credentials=self.credentials, now_ms=self._clock.now_ms())
        return Unavailable(f"the connection to coordinator {self.address} was closed", reason="StreamClosed")

    async def close(self, *, gracefully: bool) -> None:
        await self._channel.close(_CLOSE_GRACE_S if gracefully else None)


class CoordinatorClient:
    def __init__(self, clock: Clock) -> None:
        self.connection: Connection | None = None
        self._clock = clock

    async def call(self, method: str, request: Any) -> Any:
        """Calls the RPC with one request id, and retries unavailability with backoff for a limited time."""
        metadata: tuple[tuple[str, str], ...] = ((REQUEST_ID_METADATA, secrets.token_hex(16)),)
        clock, backoff = self._clock, Backoff(first_s=0.05, max_s=1.0)
        sent_ms, sent_at_ms = clock.monotonic_ms(), clock.now_ms()
        while True:
            try:
                return await self._attempt(method, request, metadata)
            except (Unavailable, DeadlineExceeded, Unauthenticated) as error:
                # A refused certificate is about to be renewed, and is no fault of the S3 client.
                if isinstance(error, Unauthenticated) and not error.reason.startswith("Certificate"):
                    raise
                if clock.monotonic_ms() - sent_ms >= RETRY_FOR_MS:
                    raise Unavailable(error.message, reason=error.reason, remedy=error.remedy) from None
            await asyncio.sleep(backoff.fail())
            # The monotonic clock stops during suspend. Overestimating the age is safe; underestimating it is not.
            age_ms = max(clock.monotonic_ms() - sent_ms, clock.now_ms() - sent_at_ms, 1)
            metadata = (metadata[0], (REQUEST_AGE_METADATA, str(age_ms)))

    async def _attempt(self, method: str, request: Any, metadata: tuple[tuple[str, str], ...]) -> object:
        if (connection := self.connection) is None:
            raise Unavailable("no coordinator is connected", reason="CoordinatorUnreachable")
        try:
            return await connection.method(method)(request, metadata=metadata, timeout=CALL_TIMEOUT_S)
        except (grpc.aio.AioRpcError, grpc.aio.BaseError) as error:
            raise connection.explain(error) from None
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            raise connection.explain(error) from None  # gRPC raises this when the channel is closed under a call
