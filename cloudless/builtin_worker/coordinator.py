"""Connects the worker to the API, through the relay of its agent."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

import grpc

from cloudless.api.v1 import builtin_pb2_grpc
from cloudless.errors import DeadlineExceeded, Unauthenticated, Unavailable
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import channel_options, error_from_rpc

if TYPE_CHECKING:
    from google.protobuf.message import Message

TIMEOUT_S: Final = 15.0
_CLOSE_GRACE_S: Final = 60.0


class Coordinator:
    """Calls the coordinators. `environment` has the variables of a replica with a service account."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._channel: Any = None
        self._closing: dict[asyncio.Task[None], Any] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        """Closes the current gRPC channel and those that were waiting to be closed."""
        for channel in filter(None, (self._channel, *self._closing.values())):
            await channel.close()

    async def call(self, method: str, request: Message, *, wait_s: float = 0) -> Any:
        """Makes one attempt at a call of BuiltinWorkerService. Raises CloudlessError."""
        channel = self._channel = self._channel or self._open()
        metadata = ((AUTHORIZATION_METADATA, f"Bearer {self._read('CLOUDLESS_TOKEN_FILE').decode().strip()}"),)
        invoke = getattr(builtin_pb2_grpc.BuiltinWorkerServiceStub(channel), method)  # type: ignore[no-untyped-call]
        try:
            return await invoke(request, timeout=TIMEOUT_S + wait_s, metadata=metadata)
        except grpc.RpcError as error:
            failure = error_from_rpc(error)
        if isinstance(failure, Unavailable | DeadlineExceeded | Unauthenticated) and channel is self._channel:
            # A new connection goes to the coordinator that the agent now uses, and trusts the current bundle.
            self._channel = None
            closing = asyncio.create_task(channel.close(_CLOSE_GRACE_S))
            self._closing[closing] = channel
            closing.add_done_callback(self._closing.pop)
        raise failure

    def _open(self) -> object:
        """Opens a TLS channel to the API, with the address, CA and trust domain from the environment."""
        credentials = grpc.ssl_channel_credentials(self._read("CLOUDLESS_CA_FILE"))
        options = channel_options(self._environment["CLOUDLESS_TRUST_DOMAIN"])
        return grpc.aio.secure_channel(self._environment["CLOUDLESS_API"], credentials, options=options)

    def _read(self, variable: str) -> bytes:
        """Returns the contents of the file that the environment variable names."""
        return Path(self._environment[variable]).read_bytes()
