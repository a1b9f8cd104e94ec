"""Starts either of the coordinator's gRPC servers (grpcio's or the built-in HTTP/2 one), for tests that cover both."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from cloudless.coordinator.rpc.grpcio_server import GrpcioServer
from cloudless.coordinator.rpc.http2 import session
from cloudless.coordinator.rpc.http2.connection import Limits
from cloudless.coordinator.rpc.http2.server import Http2Server
from cloudless.identity.channel import (
    MAX_ANSWER_BYTES,
    MAX_MESSAGE_BYTES,
    SERVER_OPTIONS,
    ServerCertificate,
    server_credentials,
)
from cloudless.identity.tls import accepting
from cloudless.testing.missing import missing

KINDS: Final = ("grpc", "http2")
LIMITS: Final = Limits(received=MAX_MESSAGE_BYTES, sent=MAX_ANSWER_BYTES)


class Bound(NamedTuple):
    """Not yet started; both kinds have `start()` and `stop(grace_s)`."""

    server: Any
    port: int


def bound(kind: str, handlers: Any, limits: Limits = LIMITS, *, certificate: ServerCertificate | None = None) -> Bound:
    """Binds a server of one of `KINDS` to a free port. It requires client certificates of the same fabric, or serves
    plaintext without `certificate`. Call inside a running event loop."""
    if kind == "http2":
        if why_not := session.why_not():
            missing(why_not)
        tls = None if certificate is None else accepting(lambda: certificate.current, protocols=("h2",))
        server = Http2Server(handlers, tls, limits=limits)
        return Bound(server, server.bind("127.0.0.1", 0))
    lengths = {
        "grpc.max_receive_message_length": limits.received,
        "grpc.max_send_message_length": limits.sent,
        "grpc.max_concurrent_streams": session.STREAMS_MAX,
    }
    options = [*((name, value) for name, value in SERVER_OPTIONS if name not in lengths), *lengths.items()]
    grpcs = GrpcioServer(handlers, options)
    credentials = None if certificate is None else server_credentials(certificate, require_client=True)
    return Bound(grpcs, grpcs.bind("127.0.0.1:0", credentials))
