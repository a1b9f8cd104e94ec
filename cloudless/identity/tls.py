"""Provides mutual TLS 1.3 for connections other than gRPC's: both sides present a certificate of the fabric."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import Final

from cloudless.host.files import temporary_file
from cloudless.identity.credentials import Credentials

# A client that asks for this server name (SNI) also gets the roots, to check them against a pinned hash.
WITH_ROOTS: Final = "roots.cloudless.invalid"
NO_CHECK_TIME: Final = 0x200000  # X509_V_FLAG_NO_CHECK_TIME


@dataclass(frozen=True, slots=True)
class MutualTls:
    """Holds the TLS contexts for one set of credentials. A peer without a valid certificate of the same fabric fails
    the handshake. The caller must check the peer's identity."""

    accepting: ssl.SSLContext
    dialling: ssl.SSLContext

    @classmethod
    def of(cls, credentials: Credentials) -> MutualTls:
        """Builds the server and client contexts. Raises ssl.SSLError, OSError for credentials that cannot be used."""
        accepting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        accepting.num_tickets = 0  # no session resumption: every connection proves its certificate
        dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        dialling.check_hostname = True
        with _readable(credentials.chain_pem + credentials.key_pem) as path:
            for context in (accepting, dialling):
                context.minimum_version = ssl.TLSVersion.TLSv1_3
                context.verify_mode = ssl.CERT_REQUIRED
                context.load_verify_locations(cadata=credentials.bundle_pem.decode("ascii"))
                context.load_cert_chain(path)
        return cls(accepting, dialling)


def accepting(
    credentials: Callable[[], Credentials], *, protocols: Sequence[str] = (), require_client: bool = True
) -> ssl.SSLContext:
    """Returns a listener's context, which presents the current credentials at each handshake, and negotiates one of
    these protocols (ALPN). Without `require_client`, a client may present no certificate, but not an invalid one.
    Raises as `MutualTls.of`."""

    def made(current: Credentials) -> ssl.SSLContext:
        """Builds the listener's context for these credentials."""
        context = MutualTls.of(current).accepting
        if not require_client:
            context.verify_mode = ssl.CERT_OPTIONAL
        if protocols:
            context.set_alpn_protocols(list(protocols))
        return context

    shown = credentials()
    latest = first = made(shown)
    with_roots: ssl.SSLContext | None = None

    def follow(connection: ssl.SSLSocket | ssl.SSLObject, name: str | None, _context: ssl.SSLContext) -> None:
        """Gives a new connection the context of the current credentials, with the roots if it asks for WITH_ROOTS."""
        nonlocal shown, latest, with_roots
        if (current := credentials()) is not shown:
            shown, latest, with_roots = current, made(current), None
        if name == WITH_ROOTS:
            with_roots = with_roots or made(replace(current, chain_pem=current.chain_pem + current.bundle_pem))
            connection.context = with_roots
        else:
            connection.context = latest

    first.sni_callback = follow  # also called for clients that send no server name
    return first


def load_pem(context: ssl.SSLContext, chain_and_key: bytes) -> None:
    """Makes a context present this certificate chain. Raises as `MutualTls.of`."""
    with _readable(chain_and_key) as path:
        context.load_cert_chain(path)


def failure_reason(error: BaseException) -> str:
    """Returns the refusal reason for a failed handshake; "" if it shows nothing about the peer, as after a disconnect.

    One of CertificateMissing, CertificateExpired, CertificateNotYetValid, CertificateInvalid (wrong purpose, or
    malformed), NotTrusted (another CA), HandshakeTimeout, HandshakeFailed (no TLS 1.3, or the peer refused us).
    """
    if isinstance(error, ssl.SSLCertVerificationError):
        return _BY_VERIFY_CODE.get(error.verify_code, "CertificateInvalid")
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return ""
    if isinstance(error, ssl.SSLError):
        missing = "PEER_DID_NOT_RETURN_A_CERTIFICATE" in (error.reason or "")
        return "CertificateMissing" if missing else "HandshakeFailed"
    if isinstance(error, TimeoutError) or "handshake" in str(error):
        return "HandshakeTimeout"
    return ""


_BY_VERIFY_CODE = {  # X509_V_ERR_..., x509_vfy.h
    9: "CertificateNotYetValid",
    10: "CertificateExpired",
    **dict.fromkeys((2, 7, 18, 19, 20, 21), "NotTrusted"),
}


@contextmanager
def _readable(secret: bytes) -> Iterator[str]:
    """Yields a path from which this process can read the secret, as the ssl module accepts only files. The file is in
    memory where the system allows that, and otherwise a private temporary file."""
    with ExitStack() as stack:
        try:
            from cloudless.host import linux

            descriptor = linux.memory_file("credentials")
            stack.callback(os.close, descriptor)
            os.write(descriptor, secret)
            path = f"/proc/self/fd/{descriptor}"
            os.close(os.open(path, os.O_RDONLY))  # Android lets an app use such a file, but not open it again
        except (ImportError, OSError):
            path = stack.enter_context(temporary_file(secret))
        yield path
