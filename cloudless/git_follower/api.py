"""Connects to the API, through the relay of the replica's agent."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import grpc

from cloudless.api.v1 import app_follower_pb2_grpc
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import channel_options, error_from_rpc

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import app_follower_pb2

TIMEOUT_S: Final = 120.0
_UPLOAD_S: Final = 1800.0


class Api:
    """Calls GitFollowerService. Each call has its own connection, which reaches the coordinator that the agent uses at
    that time. Methods raise CloudlessError."""

    def call(self, method: str, request: Message) -> Any:
        """Opens a connection, makes one unary call by method name, and returns its response."""
        with _connected() as (stub, metadata):
            return getattr(stub, method)(request, timeout=TIMEOUT_S, metadata=metadata)

    def upload(self, requests: Iterator[app_follower_pb2.ImportBuiltImageRequest]) -> list[Any]:
        """Uploads an image archive to a node, and returns the images that it imported."""
        with _connected() as (stub, metadata):
            responses = stub.ImportBuiltImage(requests, timeout=_UPLOAD_S, metadata=metadata)
            return [image for response in responses for image in response.images]


@contextmanager
def _connected() -> Iterator[tuple[Any, Any]]:
    """Yields a stub on a new channel and the bearer metadata, converting gRPC errors."""
    credentials = grpc.ssl_channel_credentials(Path(os.environ["CLOUDLESS_CA_FILE"]).read_bytes())
    token = Path(os.environ["CLOUDLESS_TOKEN_FILE"]).read_text().strip()
    options = channel_options(os.environ["CLOUDLESS_TRUST_DOMAIN"])
    with grpc.secure_channel(os.environ["CLOUDLESS_API"], credentials, options=options) as channel:
        stub = app_follower_pb2_grpc.GitFollowerServiceStub(channel)  # type: ignore[no-untyped-call]
        try:
            yield stub, ((AUTHORIZATION_METADATA, f"Bearer {token}"),)
        except grpc.RpcError as error:
            raise error_from_rpc(error) from None
