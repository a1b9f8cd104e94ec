"""Opens gRPC channels and listeners with mutual TLS, and converts failed calls into `CloudlessError`s.

Clients dial any address of a coordinator and verify the name `coordinator.<trust-domain>`, which the CA puts only into
coordinators' certificates. All transport options are defined here.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import grpc
import grpc.aio
from grpc._cython import cygrpc

from cloudless import __version__, errors
from cloudless.errors import CloudlessError, Unauthenticated, Unavailable
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.credentials import NEW_FOR_A_PERSON, Credentials
from cloudless.identity.spiffe import COORDINATOR, NODE, USER, server_name

MAX_MESSAGE_BYTES = 4 * 2**20  # that a coordinator takes from anybody
# That a coordinator may say: what a node shall run goes in one message, which no single workload may make too large.
MAX_ANSWER_BYTES = 128 * 2**20
KEEPALIVE_INTERVAL_MS = 10_000
KEEPALIVE_TIMEOUT_MS = 5_000
# gRPC also has the system give up what is not acknowledged for so long (TCP_USER_TIMEOUT). The system counts from the
# first packet that was lost until all of them have come, whatever came meanwhile: on a link that loses a third of its
# packets a connection that works would be given up every time. So coordinators are patient with who is gone, and agents
# leave it to their heartbeats to notice it.
SERVER_KEEPALIVE_TIMEOUT_MS = 600_000
# How long gRPC itself waits for the answer to a ping. A coordinator that stands still acknowledges packets, so only
# this notices it: after half a minute, where gRPC would take more than one. On a link that loses a third of its packets
# an answer rarely takes so long.
PING_TIMEOUT_MS = 20_000
_NEVER = 2**31 - 1  # as gRPC has it

# Metadata of an answer that carries an error: its code, its reason, and its remedy (binary: any text).
ERROR_TRAILER = "cloudless-error"
REASON_TRAILER = "cloudless-reason"
REMEDY_TRAILER = "cloudless-remedy-bin"
REQUEST_ID_METADATA = "cloudless-request-id"
IDEMPOTENCY_KEY_METADATA = "idempotency-key"  # over HTTP also the request id; it starts a workflow once
# Of a write that is repeated under its request id: how many ms ago it was sent for the first time.
REQUEST_AGE_METADATA = "cloudless-request-age"
# How new a read has to be (`coordinator.rpc.interceptors.consistency`).
CONSISTENCY_METADATA = "cloudless-consistency"
LINEARIZABLE = "linearizable"
STALE = "stale"
# Of a request: what it knows of the coordinators' addresses (`addresses_digest`). Of an answer, as a trailer and only
# where that is not what they are: the addresses, with commas between.
COORDINATORS_METADATA = "cloudless-coordinators"
COORDINATORS_NOW_TRAILER = "cloudless-coordinators-now"
# Of an answer, once the CA was rotated: the `bundle_digest` of the current trust bundle, then " renew" if the caller's
# certificate is not of the signing root.
TRUST_TRAILER = "cloudless-trust"

_STATUS_TIMEOUT_S = 1.0
_BEGIN = b"-----BEGIN"
_RETIRED_ROOTS_SENT = 4

Option = tuple[str, Any]

CLIENT_OPTIONS: tuple[Option, ...] = (
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_receive_message_length", MAX_ANSWER_BYTES),
    ("grpc.keepalive_time_ms", KEEPALIVE_INTERVAL_MS),
    ("grpc.keepalive_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    ("grpc.http2.ping_timeout_ms", PING_TIMEOUT_MS),
    ("grpc.http2.max_pings_without_data", 0),
    # A channel with a renewed certificate must make its own connection, not share the old one's.
    ("grpc.use_local_subchannel_pool", 1),
    # Our callers wait and repeat by rules of their own; gRPC may not wait for two minutes between attempts.
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.enable_http_proxy", 0),
)

SESSION_OPTIONS: tuple[Option, ...] = (("grpc.keepalive_time_ms", _NEVER), ("grpc.http2.ping_timeout_ms", _NEVER))

SERVER_OPTIONS: tuple[Option, ...] = (
    ("grpc.max_send_message_length", MAX_ANSWER_BYTES),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.keepalive_time_ms", KEEPALIVE_INTERVAL_MS),
    ("grpc.keepalive_timeout_ms", SERVER_KEEPALIVE_TIMEOUT_MS),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    # Clients ping idle connections every ten seconds. gRPC's own limit is one ping in five minutes; a connection with
    # nothing but a quiet watch on it would be closed as abusive after half a minute.
    ("grpc.http2.min_ping_interval_without_data_ms", KEEPALIVE_INTERVAL_MS // 2),
    # Two coordinators on one port would answer at random.
    ("grpc.so_reuseport", 0),
)


def addresses_digest(addresses: Iterable[str]) -> str:
    """Stands for a set of addresses, in any order."""
    return hashlib.sha256("\n".join(sorted(addresses)).encode()).hexdigest()[:16]


def channel_options(trust_domain: str, options: Sequence[Option] = ()) -> list[Option]:
    """The options of every client channel into this fabric; `options` win."""
    # Each once: of two that are the same, gRPC takes the first.
    return list(dict([*CLIENT_OPTIONS, ("grpc.ssl_target_name_override", server_name(trust_domain)), *options]).items())


class _Bearer(grpc.AuthMetadataPlugin):  # type: ignore[misc]
    def __init__(self, token: Callable[[], str]) -> None:
        self._token = token

    def __call__(self, context: Any, callback: Any) -> None:
        try:
            metadata = ((AUTHORIZATION_METADATA, f"Bearer {self._token()}"),)
        except CloudlessError as error:
            callback((), error)
        else:
            callback(metadata, None)


def _channel_credentials(credentials: Credentials) -> grpc.ChannelCredentials:
    if not credentials.key_pem:
        tls = grpc.ssl_channel_credentials(root_certificates=credentials.bundle_pem)
        if credentials.token is None:
            return tls
        return grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(_Bearer(credentials.token)))
    return grpc.ssl_channel_credentials(
        root_certificates=credentials.bundle_pem,
        private_key=credentials.key_pem,
        certificate_chain=credentials.chain_pem,
    )


def open_channel(address: str, credentials: Credentials, *, options: Sequence[Option] = ()) -> grpc.aio.Channel:
    """A channel to a coordinator's mTLS listener, `host:port`. Connects with the first call; a renewed certificate
    needs a new channel. Call inside a running event loop."""
    return grpc.aio.secure_channel(
        address, _channel_credentials(credentials), options=channel_options(credentials.trust_domain, options)
    )


def open_sync_channel(address: str, credentials: Credentials, *, options: Sequence[Option] = ()) -> grpc.Channel:
    """As `open_channel`, for programs without an event loop."""
    return grpc.secure_channel(
        address, _channel_credentials(credentials), options=channel_options(credentials.trust_domain, options)
    )


class ServerCertificate:
    """The certificate that listeners present now. `replace` takes effect with the next connection; those that
    stand go on. Written by one task, read by gRPC's threads."""

    def __init__(self, credentials: Credentials) -> None:
        self.current = credentials

    def replace(self, credentials: Credentials) -> None:
        """Presents these from the next handshake on."""
        self.current = credentials


def _pinnable_roots(credentials: Credentials) -> bytes:
    """The roots that a join token may pin. Older agents check only the last one, so that is the one of new tokens."""
    trusted = [_BEGIN + part for part in credentials.bundle_pem.split(_BEGIN)[1:]]
    return b"".join((*credentials.former_bundles[-_RETIRED_ROOTS_SENT:], *reversed(trusted)))


def bundle_digest(bundle_pem: bytes) -> str:
    """Stands for a trust bundle in `TRUST_TRAILER`."""
    return hashlib.sha256(b"".join(bundle_pem.split())).hexdigest()[:16]


def server_credentials(certificate: ServerCertificate, *, require_client: bool) -> grpc.ServerCredentials:
    """Credentials of a listener that follow `certificate` live.

    With `require_client` only holders of a valid certificate of the fabric get through the handshake (API listener).
    Without, nobody is asked, and the root is sent along, so that a device with a join token can check it against
    the token's pin (enrolment listener).
    """

    def configuration(credentials: Credentials) -> grpc.ServerCertificateConfiguration:
        chain = credentials.chain_pem if require_client else credentials.chain_pem + _pinnable_roots(credentials)
        return grpc.ssl_server_certificate_configuration(
            [(credentials.key_pem, chain)], root_certificates=credentials.bundle_pem if require_client else None
        )

    shown = certificate.current

    def fetch() -> grpc.ServerCertificateConfiguration | None:
        nonlocal shown
        latest = certificate.current
        if latest is shown:
            return None  # as before
        shown = latest
        return configuration(latest)

    return grpc.dynamic_ssl_server_credentials(
        configuration(shown), fetch, require_client_authentication=require_client
    )


async def write_to(call: Any, message: Any) -> None:
    """`call.write(message)` of a client's stream, except that a call which the peer has ended fails with the peer's
    status: AioRpcError, or asyncio.InvalidStateError where that is OK.

    grpc.aio (1.80) writes down an internal error of its own before that status has arrived, and never takes it in: a
    caller that was refused while it wrote would not learn why. That is in `call.write` alone, so this goes around it.
    The status comes behind everything that the peer had sent before. Where that is not read, this fails with
    UNAVAILABLE, and whoever reads learns the rest.
    """
    await call.wait_for_connection()
    if call.done():
        raise asyncio.InvalidStateError("the call has ended")
    try:
        await call._cython_call.send_serialized_message(message.SerializeToString())
    except cygrpc.InternalError:
        raise await _end_of(call) from None
    except asyncio.CancelledError:
        call.cancel()
        raise


async def _end_of(call: Any) -> grpc.aio.AioRpcError | asyncio.InvalidStateError:
    try:
        async with asyncio.timeout(_STATUS_TIMEOUT_S):
            code = await call.code()
    except TimeoutError:
        nothing = grpc.aio.Metadata()
        return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing, details="the peer ended the call")
    if code is grpc.StatusCode.OK:
        return asyncio.InvalidStateError("the call has ended")
    return grpc.aio.AioRpcError(
        code, await call.initial_metadata(), await call.trailing_metadata(), details=await call.details()
    )


def error_from_rpc(
    error: grpc.RpcError, *, credentials: Credentials | None = None, now_ms: int | None = None
) -> CloudlessError:
    """The error that a failed call stands for: the one that the coordinator named in its trailers, else the one
    its gRPC status means. With `credentials` and `now_ms` a broken handshake is explained as well."""
    status, details, trailers = _parts(error)
    code = trailers.get(ERROR_TRAILER, "")
    if code:
        reason, remedy = trailers.get(REASON_TRAILER, ""), trailers.get(REMEDY_TRAILER, "")
        return errors.from_code(code, details, reason=reason, remedy=remedy)
    if status == "CANCELLED":  # a server resets the stream when it stops, and at the call's deadline
        return Unavailable(details or "the coordinator ended the call")
    if status == "UNIMPLEMENTED" and "compression" not in details:
        return errors.FailedPrecondition(
            f"version skew: the coordinator does not know this call of version {__version__}",
            reason="UpgradeNotFinished",
            remedy="upgrade every coordinator, or use a client of their version; `cloudlessctl version` shows both",
        )
    if status == "UNAVAILABLE" and credentials is not None and now_ms is not None:
        return explain_handshake(credentials, error, now_ms)
    return errors.BY_GRPC_STATUS.get(status, errors.Internal)(details or f"the call failed with {status}")


def explain_handshake(credentials: Credentials, error: grpc.RpcError, now_ms: int) -> CloudlessError:
    """What an UNAVAILABLE call says about the two certificates.

    Unauthenticated with reason `CoordinatorNotTrusted` (what answers is not of this fabric), `CertificateExpired`,
    `CertificateNotYetValid` or `CertificateRefused` (ours); Unavailable with reason `CoordinatorCertificateInvalid`
    (expired, by this device's clock), `CoordinatorUnreachable`.
    """
    _, details, _ = _parts(error)
    distrust = _distrust(details, credentials.trust_domain)
    if distrust is not None:
        return distrust
    # A server that refuses a client's certificate can only hang up (TLS 1.3); which client side faults are
    # possible is known here.
    if (
        credentials.key_pem
        and "failed to connect" in details
        and ("Socket closed" in details or "reset by peer" in details)
    ):
        return _refused(credentials, now_ms)
    return Unavailable(details or "the coordinator cannot be reached", reason="CoordinatorUnreachable")


def explain_distrust(error: grpc.RpcError, trust_domain: str) -> CloudlessError | None:
    """The part of `explain_handshake` that is about the server's certificate; None when it was not the cause."""
    return _distrust(_parts(error)[1], trust_domain)


def _distrust(details: str, trust_domain: str) -> CloudlessError | None:
    if "CERTIFICATE_VERIFY_FAILED" not in details and "Hostname Verification" not in details:
        return None
    if "expired" in details or "not yet valid" in details:
        return Unavailable(
            "the coordinator's certificate is not valid according to this device's clock",
            reason="CoordinatorCertificateInvalid",
            remedy="compare the clocks; if they agree, check the coordinator",
        )
    return Unauthenticated(
        f"the server at this address is not a coordinator of {trust_domain}",
        reason="CoordinatorNotTrusted",
        remedy="check the address; if the fabric was recreated, enrol again",
    )


_ONCE_EXPIRED = {
    USER: NEW_FOR_A_PERSON,
    NODE: "ask an administrator to approve the node: cloudlessctl node approve NODE",
    COORDINATOR: "a running coordinator renews it automatically; see its log for why that failed",
}


def _refused(credentials: Credentials, now_ms: int) -> Unauthenticated:
    not_before_ms, expires_at_ms = credentials.not_before_ms, credentials.expires_at_ms
    if not expires_at_ms:
        from cloudless.identity.csr import read_certificate

        try:
            info = read_certificate(credentials.chain_pem)
        except Unauthenticated as broken:
            return broken
        not_before_ms, expires_at_ms = info.not_before_ms, info.expires_at_ms
    if now_ms >= expires_at_ms:
        return Unauthenticated(
            f"the certificate of {credentials.spiffe_id} has expired",
            reason="CertificateExpired",
            remedy=_ONCE_EXPIRED[credentials.spiffe_id.kind],
        )
    if now_ms < not_before_ms:
        return Unauthenticated(
            f"the certificate of {credentials.spiffe_id} is not valid yet according to this device's clock",
            reason="CertificateNotYetValid",
            remedy="set the clock",
        )
    return Unauthenticated(
        f"the coordinator closed the connection on receiving the certificate of {credentials.spiffe_id}",
        reason="CertificateRefused",
        remedy="it belongs to another fabric, or a clock is wrong; if it was accepted before, try again",
    )


def _parts(error: grpc.RpcError) -> tuple[str, str, dict[str, str]]:
    """Status name, details and trailers; an error without them reads as UNKNOWN."""
    code = getattr(error, "code", None)
    status = code() if callable(code) else None
    details = getattr(error, "details", None)
    text = (details() if callable(details) else None) or ""
    trailing = getattr(error, "trailing_metadata", None)
    pairs: Iterable[tuple[str, str | bytes]] = (trailing() if callable(trailing) else None) or ()
    trailers = {key: value.decode("utf-8", "replace") if isinstance(value, bytes) else value for key, value in pairs}
    return (status.name if isinstance(status, grpc.StatusCode) else "UNKNOWN"), text, trailers
