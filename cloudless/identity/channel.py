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
from cloudless.request_size import MAX_MESSAGE_BYTES as MAX_MESSAGE_BYTES

# The largest response. A node's assignments are one message, which no single workload may make too large.
MAX_ANSWER_BYTES = 128 * 2**20
KEEPALIVE_INTERVAL_MS = 10_000
KEEPALIVE_TIMEOUT_MS = 5_000
# gRPC also sets this as TCP_USER_TIMEOUT. The kernel counts from the first lost packet until everything is
# acknowledged, whatever arrives meanwhile, so a short timeout would always drop a working connection on a link with one
# third packet loss. Coordinators therefore wait long, and agents detect failures by their heartbeats.
SERVER_KEEPALIVE_TIMEOUT_MS = 600_000
# gRPC's own timeout for a ping. A hung coordinator still acknowledges TCP packets, so only pings detect it. That takes
# 30 s, against over 60 s by default. Even with one third packet loss, a reply rarely takes this long.
PING_TIMEOUT_MS = 20_000
_NEVER = 2**31 - 1  # gRPC's value for "never"

# The trailers of an error response: its code, its reason, and its remedy (binary, to allow any text).
ERROR_TRAILER = "cloudless-error"
REASON_TRAILER = "cloudless-reason"
REMEDY_TRAILER = "cloudless-remedy-bin"
FINDINGS_TRAILER = "cloudless-findings-bin"  # of a successful write: a ChangePlan
REQUEST_ID_METADATA = "cloudless-request-id"
IDEMPOTENCY_KEY_METADATA = "idempotency-key"  # deduplicates workflow starts; over HTTP, it is also the request id
# On a write retried under its request id: the ms since it was first sent.
REQUEST_AGE_METADATA = "cloudless-request-age"
# The consistency level of a read (`coordinator.rpc.interceptors.consistency`).
CONSISTENCY_METADATA = "cloudless-consistency"
LINEARIZABLE = "linearizable"
STALE = "stale"
# A request carries the `addresses_digest` of the coordinator addresses that the client knows. If the digest is
# outdated, the response's trailer lists the current addresses, separated by commas.
COORDINATORS_METADATA = "cloudless-coordinators"
COORDINATORS_NOW_TRAILER = "cloudless-coordinators-now"
# A response trailer after a CA rotation: the `bundle_digest` of the current trust bundle, then " renew" if the caller's
# certificate is not under the signing root.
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
    # A channel with a renewed certificate must make its own connection, not share the old channel's.
    ("grpc.use_local_subchannel_pool", 1),
    # Callers have their own retry policies, so gRPC must not back off for two minutes between attempts.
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
    """Returns an order-independent digest of a set of addresses."""
    return hashlib.sha256("\n".join(sorted(addresses)).encode()).hexdigest()[:16]


def channel_options(trust_domain: str, options: Sequence[Option] = ()) -> list[Option]:
    """Returns the options of every client channel into this fabric; `options` override them."""
    # Deduplicate, because gRPC uses the first of two options with the same name.
    return list(dict([*CLIENT_OPTIONS, ("grpc.ssl_target_name_override", server_name(trust_domain)), *options]).items())


class _Bearer(grpc.AuthMetadataPlugin):  # type: ignore[misc]
    def __init__(self, token: Callable[[], str]) -> None:
        self._token = token

    def __call__(self, context: object, callback: Any) -> None:
        """Passes the current token to gRPC's callback as authorization metadata, or else the error."""
        try:
            metadata = ((AUTHORIZATION_METADATA, f"Bearer {self._token()}"),)
        except CloudlessError as error:
            callback((), error)
        else:
            callback(metadata, None)


def _channel_credentials(credentials: Credentials) -> grpc.ChannelCredentials:
    """Returns mutual TLS credentials if there is a key, else TLS with the bearer token, if any."""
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


class Tunnelled(str):
    """Marks a local gRPC target behind which the caller itself does the TLS. No configured address is of this type."""

    __slots__ = ()


def open_channel(address: str, credentials: Credentials, *, options: Sequence[Option] = ()) -> grpc.aio.Channel:
    """Opens a channel to a coordinator's mTLS listener, `host:port`. Connects with the first call; a renewed
    certificate needs a new channel. Call inside a running event loop."""
    if isinstance(address, Tunnelled):
        return grpc.aio.insecure_channel(address, options=channel_options(credentials.trust_domain, options))
    return grpc.aio.secure_channel(
        address, _channel_credentials(credentials), options=channel_options(credentials.trust_domain, options)
    )


def open_sync_channel(address: str, credentials: Credentials, *, options: Sequence[Option] = ()) -> grpc.Channel:
    """Opens a channel as `open_channel` does, for programs without an event loop."""
    if isinstance(address, Tunnelled):
        return grpc.insecure_channel(address, options=channel_options(credentials.trust_domain, options))
    return grpc.secure_channel(
        address, _channel_credentials(credentials), options=channel_options(credentials.trust_domain, options)
    )


class ServerCertificate:
    """Holds the certificate that listeners present. `replace` affects new connections; existing ones continue. Written
    by one task, read by gRPC's threads."""

    def __init__(self, credentials: Credentials) -> None:
        self.current = credentials

    def replace(self, credentials: Credentials) -> None:
        self.current = credentials


def _pinnable_roots(credentials: Credentials) -> bytes:
    """Returns the roots that a join token may pin. Older agents check only the last one, so new tokens' root comes
    last."""
    trusted = [_BEGIN + part for part in credentials.bundle_pem.split(_BEGIN)[1:]]
    return b"".join((*credentials.former_bundles[-_RETIRED_ROOTS_SENT:], *reversed(trusted)))


def bundle_digest(bundle_pem: bytes) -> str:
    """Returns the digest of a trust bundle, for `TRUST_TRAILER`."""
    return hashlib.sha256(b"".join(bundle_pem.split())).hexdigest()[:16]


def server_credentials(certificate: ServerCertificate, *, require_client: bool) -> grpc.ServerCredentials:
    """Returns listener credentials that always present the current `certificate`.

    With `require_client`, only holders of a valid certificate of the fabric complete the handshake (API listener).
    Without it, no client certificate is requested, and the root is included in the chain, so that a device can check it
    against its join token's pin (enrollment listener).
    """

    def configuration(credentials: Credentials) -> grpc.ServerCertificateConfiguration:
        """Returns the server's TLS key and chain, with the roots for clients if they must authenticate."""
        chain = credentials.chain_pem if require_client else credentials.chain_pem + _pinnable_roots(credentials)
        return grpc.ssl_server_certificate_configuration(
            [(credentials.key_pem, chain)], root_certificates=credentials.bundle_pem if require_client else None
        )

    shown = certificate.current

    def fetch() -> grpc.ServerCertificateConfiguration | None:
        """Returns the configuration for a replaced certificate, or None if it is unchanged."""
        nonlocal shown
        latest = certificate.current
        if latest is shown:
            return None  # unchanged
        shown = latest
        return configuration(latest)

    return grpc.dynamic_ssl_server_credentials(
        configuration(shown), fetch, require_client_authentication=require_client
    )


async def write_to(call: Any, message: Any) -> None:
    """Writes a message to a client stream like `call.write`, but a call that the peer has ended fails with the peer's
    status: AioRpcError, or asyncio.InvalidStateError if that status is OK.

    In `call.write`, grpc.aio (1.80) records its own internal error before that status arrives, and then ignores the
    status, so a caller rejected during a write would not learn why. This function bypasses `call.write`. The status
    arrives after all of the peer's earlier messages. If those are unread, this fails with UNAVAILABLE, and the reader
    gets the real status.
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
    """Waits briefly for the status of an ended call, and returns it as an exception."""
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
    """Converts a failed call to the error in the coordinator's trailers, or else to the one for its gRPC status. With
    `credentials` and `now_ms`, also explains a failed handshake."""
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
    """Explains an UNAVAILABLE call in terms of the two certificates.

    Returns Unauthenticated with reason `CoordinatorNotTrusted` (the server is not of this fabric), or
    `CertificateExpired`, `CertificateNotYetValid` or `CertificateRefused` (the client's certificate). Returns
    Unavailable with reason `CoordinatorCertificateInvalid` (expired, by this device's clock) or
    `CoordinatorUnreachable`.
    """
    _, details, _ = _parts(error)
    distrust = _distrust(details, credentials.trust_domain)
    if distrust is not None:
        return distrust
    # In TLS 1.3, a server that rejects a client's certificate just closes the connection, so infer the cause from the
    # client's own credentials.
    if (
        credentials.key_pem
        and "failed to connect" in details
        and ("Socket closed" in details or "reset by peer" in details)
    ):
        return _explain_refusal(credentials, now_ms)
    return Unavailable(details or "the coordinator cannot be reached", reason="CoordinatorUnreachable")


def explain_distrust(error: grpc.RpcError, trust_domain: str) -> CloudlessError | None:
    """Explains a failed handshake if the server's certificate was the cause, and returns None otherwise."""
    return _distrust(_parts(error)[1], trust_domain)


def _distrust(details: str, trust_domain: str) -> CloudlessError | None:
    """Returns the error for a server certificate that failed verification, or None if `details` show another cause."""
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
    NODE: "a running agent replaces it automatically; see its log for why that failed",
    COORDINATOR: "a running coordinator renews it automatically; see its log for why that failed",
}


def _explain_refusal(credentials: Credentials, now_ms: int) -> Unauthenticated:
    """Returns the error for a rejected certificate: expired, not yet valid, or otherwise refused."""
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
    """Returns an error's status name, details and trailers; an error without them reads as UNKNOWN."""
    code = getattr(error, "code", None)
    status = code() if callable(code) else None
    details = getattr(error, "details", None)
    text = (details() if callable(details) else None) or ""
    trailing = getattr(error, "trailing_metadata", None)
    pairs: Iterable[tuple[str, str | bytes]] = (trailing() if callable(trailing) else None) or ()
    trailers = {key: value.decode("utf-8", "replace") if isinstance(value, bytes) else value for key, value in pairs}
    return (status.name if isinstance(status, grpc.StatusCode) else "UNKNOWN"), text, trailers
