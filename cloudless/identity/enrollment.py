"""Implements the device's side of enrolment, which exchanges a join token for credentials.

As in `kubeadm join` and `k3s agent`, the device connects to an address in the token without trusting it, and compares
the SHA-256 of the presented root with the token's pin. Only then does it make the call, verified against that root. The
device's key never leaves the device.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import secrets
import socket
import struct
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

import grpc
import grpc.aio
import structlog
from OpenSSL import SSL, crypto

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    DeadlineExceeded,
    InvalidArgument,
    Unauthenticated,
    Unavailable,
)
from cloudless.identity.channel import REQUEST_ID_METADATA, channel_options, error_from_rpc, explain_distrust
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import PrivateKey, key_pem, new_private_key
from cloudless.identity.spiffe import NODE, SpiffeId, server_name
from cloudless.identity.tokens import TokenClaims, peek

log = structlog.get_logger(__name__)

CONNECT_TIMEOUT_S = 5.0
CALL_TIMEOUT_S = 15.0
_NAME_TAKEN = (
    "give this device another name, with the line of `cloudlessctl join NAME`. Only if it replaces that node, "
    "first run `cloudlessctl node remove` for that one"
)

A = TypeVar("A")


@dataclass(frozen=True, slots=True)
class Enrollment:
    """Holds the result of enrollment: credentials (not yet saved) and the addresses of the coordinators' mTLS
    listeners. `entrances` are the enrollment addresses that were used."""

    credentials: Credentials
    coordinators: tuple[str, ...]
    entrances: tuple[str, ...] = ()


async def enroll(
    jwt: str,
    node_name: str,
    *,
    endpoints: Sequence[str] | None = None,
    key: PrivateKey | None = None,
    trusted_root_pem: bytes | None = None,
) -> Enrollment:
    """Enrols this device as `node_name`, trying each endpoint (default: the token's) once, in order.

    Give the same `key` (see `keys.ensure_private_key`) when retrying an attempt whose outcome is unknown: for the same
    token, name and key the answer is the same. `trusted_root_pem` skips fetching the presented root; the pin is still
    checked.

    Raises TokenRefused with the coordinator's reason, InvalidArgument (`BadSpiffeId`, `NoEndpoints`), Unauthenticated
    with reason `RootPinMismatch`, and Unavailable or DeadlineExceeded if no endpoint answered, which may be retried.
    """
    claims = peek(jwt)
    spiffe_id = SpiffeId(claims.trust_domain, NODE, node_name)
    key = key or new_private_key()
    request = control_pb2.EnrollRequest(token=jwt, node_name=node_name, csr_der=make_csr(key, spiffe_id))
    answer, root_pem = await ask_endpoints(
        claims,
        lambda stub, options: stub.Enroll(request, **options),
        endpoints=endpoints,
        trusted_root_pem=trusted_root_pem,
    )
    credentials = accept_certificate(
        key,
        spiffe_id,
        chain_pem=answer.certificate_chain_pem.encode(),
        bundle_pem=answer.trust_bundle_pem.encode() or root_pem,
    )
    return Enrollment(credentials, tuple(answer.coordinators), tuple(endpoints or claims.endpoints))


async def check_admission(jwt: str, node_name: str) -> None:
    """Raises what `enroll` would raise for a new device, without using the token."""
    request = control_pb2.EnrollRequest(token=jwt, node_name=node_name, dry_run=True)
    try:
        await ask_endpoints(peek(jwt), lambda stub, options: stub.Enroll(request, **options))
    except InvalidArgument as error:
        if error.reason != "CsrInvalid":  # a coordinator before 0.4 has checked only the token's signature
            raise


async def readmit(entrances: Sequence[str], credentials: Credentials, csr_der: bytes) -> tuple[bytes, int]:
    """Returns a new certificate chain (PEM) and its expiry (wall clock ms) for a device whose certificate has expired,
    from the first of these enrolment listeners that answers. Raises as `enroll` does, and PermissionDenied
    (ApprovalNeeded)."""
    if not entrances:
        raise InvalidArgument(
            "this device has no address at which to request a new certificate",
            reason="NoEndpoints",
            remedy="enrol it again with the command that `cloudlessctl join` prints",
        )
    request = control_pb2.ReadmitRequest(
        node_name=credentials.spiffe_id.name, csr_der=csr_der, held_chain_pem=credentials.chain_pem.decode()
    )
    failure: CloudlessError | None = None
    for address in entrances:
        try:
            answer = await _call(
                address,
                credentials.bundle_pem,
                credentials.trust_domain,
                lambda stub, options: stub.Readmit(request, **options),
                request_id=f"readmit-{secrets.token_hex(12)}",
            )
        except (Unavailable, DeadlineExceeded, Unauthenticated) as error:
            # Another machine may have got a coordinator's former address.
            if isinstance(error, Unauthenticated) and error.reason != "CoordinatorNotTrusted":
                raise
            failure = error
            continue
        return answer.certificate_chain_pem.encode(), answer.expires_at_ms
    assert failure is not None
    raise failure


async def ask_endpoints(
    claims: TokenClaims,
    ask: Callable[[Any, dict[str, Any]], Awaitable[A]],
    *,
    endpoints: Sequence[str] | None = None,
    trusted_root_pem: bytes | None = None,
) -> tuple[A, bytes]:
    """Makes one call of EnrollmentService at the first endpoint that answers, tried in order, each verified against
    the token's pin; returns the answer and the root (PEM). `ask(stub, options)` makes the call with these options.

    Raises as `enroll` does.
    """
    addresses = tuple(endpoints) if endpoints is not None else claims.endpoints
    if not addresses:
        raise InvalidArgument(
            "the join token contains no enrolment address",
            reason="NoEndpoints",
            remedy="specify the coordinator's address",
        )
    request_id = f"enroll-{secrets.token_hex(12)}"
    failure: CloudlessError | None = None
    for address in addresses:
        try:
            root_pem = trusted_root_pem
            if root_pem is None:
                root_pem = await asyncio.to_thread(fetch_root, address, claims)
            check_pin(root_pem, claims, address=address)
            return await _call(address, root_pem, claims.trust_domain, ask, request_id=request_id), root_pem
        except AlreadyExists as error:
            if error.reason != "NodeKeyMismatch":
                raise
            # The coordinator's remedy is part of the replicated state, so it cannot be reworded there.
            raise AlreadyExists(error.message, reason=error.reason, remedy=_NAME_TAKEN) from None
        except (Unavailable, DeadlineExceeded, Unauthenticated) as error:
            if isinstance(error, Unauthenticated) and error.reason not in ("RootPinMismatch", "CoordinatorNotTrusted"):
                raise  # the coordinator refused, and so would every other coordinator
            log.warning("enrollment.endpoint_failed", address=address, reason=error.reason, cause=error.message)
            # A wrong root is more informative than an unreachable address.
            if failure is None or isinstance(error, Unauthenticated):
                failure = error
    assert failure is not None
    raise failure


def _is_pinned(root_pem: bytes, claims: TokenClaims) -> bool:
    """Returns whether the root certificate's SHA-256 is the one in the join token."""
    try:
        root = crypto.load_certificate(crypto.FILETYPE_PEM, root_pem)
        digest = hashlib.sha256(crypto.dump_certificate(crypto.FILETYPE_ASN1, root)).hexdigest()
    except (crypto.Error, ValueError):
        return False
    return secrets.compare_digest(digest.encode(), claims.root_sha256.lower().encode())


def check_pin(root_pem: bytes, claims: TokenClaims, *, address: str) -> None:
    """Raises Unauthenticated with reason `RootPinMismatch` if the root does not match the token's pin."""
    if not _is_pinned(root_pem, claims):
        raise Unauthenticated(
            f"the server at {address} does not have the root certificate that the join token pins",
            reason="RootPinMismatch",
            remedy="the connection may be intercepted, or the fabric was recreated: create a new join token",
        )


def fetch_root(address: str, claims: TokenClaims) -> bytes:
    """Returns the pinned certificate (PEM) in the chain at `host:port`, or else its last one. See `fetch_chain`."""
    chain = fetch_chain(address, claims.trust_domain)
    return next((pem for pem in chain if _is_pinned(pem, claims)), chain[-1])


def fetch_chain(address: str, trust_domain: str) -> list[bytes]:
    """Returns the certificates (PEM) presented at `host:port`, the server's own first, not yet verified. Blocks for at
    most twice the connect timeout. Raises Unavailable."""
    host, port = split_address(address)
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    context.set_min_proto_version(SSL.TLS1_2_VERSION)
    context.set_verify(SSL.VERIFY_NONE, None)  # the pin is checked afterwards
    context.set_alpn_protos([b"h2"])
    try:
        with socket.create_connection((host, port), timeout=CONNECT_TIMEOUT_S) as raw:
            # OpenSSL needs a blocking socket, so the kernel enforces the timeout.
            raw.settimeout(None)
            for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                raw.setsockopt(socket.SOL_SOCKET, option, _timeval(CONNECT_TIMEOUT_S))
            connection = SSL.Connection(context, raw)
            connection.set_tlsext_host_name(server_name(trust_domain).encode("ascii"))
            connection.set_connect_state()
            connection.do_handshake()
            chain = connection.get_peer_cert_chain() or []
            with contextlib.suppress(SSL.Error):
                connection.shutdown()
    except (OSError, SSL.Error, UnicodeError) as error:
        raise Unavailable(
            f"cannot reach the coordinator at {address}: {_cause(error)}",
            reason="CoordinatorUnreachable",
            remedy="check the address, and that its enrolment port is open",
        ) from error
    if not chain:
        raise Unavailable(f"{address} presented no certificate", reason="CoordinatorUnreachable")
    return [crypto.dump_certificate(crypto.FILETYPE_PEM, certificate) for certificate in chain]


def split_address(address: str) -> tuple[str, int]:
    """Splits `host:port` or `[v6]:port`. Raises InvalidArgument with reason `BadAddress`."""
    host, separator, port = address.rpartition(":")
    if not separator or not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        raise InvalidArgument(
            f"{address[:200]!r} is not a valid address", reason="BadAddress", remedy="write host:port"
        )
    return host.removeprefix("[").removesuffix("]"), int(port)


async def _call(
    address: str,
    root_pem: bytes,
    trust_domain: str,
    ask: Callable[[Any, dict[str, Any]], Awaitable[A]],
    *,
    request_id: str,
) -> A:
    """Makes one EnrollmentService call over a new channel that trusts `root_pem`, and converts its errors."""
    credentials = grpc.ssl_channel_credentials(root_certificates=root_pem)
    options = channel_options(trust_domain)
    async with grpc.aio.secure_channel(address, credentials, options=options) as channel:
        stub = control_pb2_grpc.EnrollmentServiceStub(channel)  # type: ignore[no-untyped-call]
        metadata = ((REQUEST_ID_METADATA, request_id),)
        try:
            return await ask(stub, {"timeout": CALL_TIMEOUT_S, "metadata": metadata, "wait_for_ready": False})
        except grpc.aio.AioRpcError as error:
            raise explain_distrust(error, trust_domain) or error_from_rpc(error) from error


def accept_certificate(key: PrivateKey, spiffe_id: SpiffeId, *, chain_pem: bytes, bundle_pem: bytes) -> Credentials:
    """Builds credentials after checking that the certificate is for our key and id (Unauthenticated,
    CertificateInvalid). The bundle is the pinned root, plus any other roots sent by the coordinator, which is verified
    by now."""
    credentials = Credentials.from_pem(key_pem=key_pem(key), chain_pem=chain_pem, bundle_pem=bundle_pem)
    if credentials.spiffe_id != spiffe_id:
        raise Unauthenticated(
            f"the coordinator certified {credentials.spiffe_id}, not {spiffe_id}", reason="CertificateInvalid"
        )
    return credentials


def _cause(error: OSError | SSL.Error | UnicodeError) -> str:
    if isinstance(error, UnicodeError):  # as for `c2..lan`, or a label of over 63 characters
        return "invalid host name"
    if isinstance(error, OSError):
        return error.strerror or str(error) or type(error).__name__
    return f"TLS handshake failed {error}".strip()


def _timeval(seconds: float) -> bytes:
    whole = int(seconds)
    return struct.pack("@ll", whole, int((seconds - whole) * 1_000_000))
