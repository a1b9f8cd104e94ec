"""Builds a context without a credential from a fabric's address and its CA file or root hash."""

import hashlib
import re
import socket
import ssl
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509

from cloudless.contexts import MAX_BYTES, Context
from cloudless.ctl.arguments import usage
from cloudless.errors import CloudlessError, Unauthenticated, Unavailable
from cloudless.identity.certificates import to_pem, trust_domain_of
from cloudless.identity.tls import WITH_ROOTS

API_PORT: Final = 8443
_CONNECT_TIMEOUT_S: Final = 10
_HASH: Final = re.compile(r"(?:sha256:)?([0-9a-f]{64})")


def first_contact(address: str, *, ca_file: str, ca_hash: str) -> Context:
    """Returns a context without a credential for the address, trusting the CA file or the root with this hash."""
    host, port = _split(address)
    if bool(ca_file) == bool(ca_hash):
        raise usage(
            "an address needs either --ca-file or --ca-hash, to verify the fabric",
            "ask an administrator for the output of `cloudlessctl cluster ca bundle`",
        )
    try:
        roots = x509.load_pem_x509_certificates(_read(ca_file)) if ca_file else [_pinned_root(host, port, ca_hash)]
        trust_domain = trust_domain_of(roots[0])
    except (ValueError, x509.ExtensionNotFound, CloudlessError) as error:
        if isinstance(error, CloudlessError) and not ca_file:
            raise
        raise usage(
            f"{ca_file or ca_hash} is not a fabric's readable trust bundle",
            "ask an administrator for the output of `cloudlessctl cluster ca bundle`",
        ) from None
    dialled = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return Context("", (dialled,), trust_domain, bundle=b"".join(map(to_pem, roots)).decode())


def _split(address: str) -> tuple[str, int]:
    """Parses `HOST[:PORT]`; the port defaults to the API's."""
    try:
        parts = urlsplit(f"//{address}")
        if parts.hostname and parts.netloc == address and "@" not in address:
            return parts.hostname, parts.port or API_PORT
    except ValueError:
        pass
    raise usage(f"{address[:200]!r} is not an address", "write HOST or HOST:PORT")


def _read(path: str) -> bytes:
    """Returns the file's contents, or empty bytes if it cannot be read."""
    try:
        with Path(path).expanduser().open("rb") as file:
            return file.read(MAX_BYTES)
    except OSError:
        return b""


def _pinned_root(host: str, port: int, ca_hash: str) -> x509.Certificate:
    """Takes the root from an unverified handshake. Later connections are verified against it."""
    pin = _HASH.fullmatch(ca_hash.lower())
    if pin is None:
        raise usage("--ca-hash is not a SHA-256 hash", "write sha256: and 64 hexadecimal digits")
    for der in _presented(host, port):
        if hashlib.sha256(der).hexdigest() == pin[1]:
            return x509.load_der_x509_certificate(der)
    raise Unauthenticated(
        f"the server at {host}:{port} does not have the root certificate that --ca-hash names",
        reason="RootPinMismatch",
        remedy="check the address and the hash; the connection may be intercepted",
    )


def _presented(host: str, port: int) -> list[bytes]:
    """Returns the certificate chain that the server presents, in DER and unverified."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.set_alpn_protocols(["h2"])
    try:
        with (
            socket.create_connection((host, port), _CONNECT_TIMEOUT_S) as raw,
            tls.wrap_socket(raw, server_hostname=WITH_ROOTS) as secured,
        ):
            return list(secured.get_unverified_chain())
    except (OSError, UnicodeError) as error:
        raise Unavailable(
            f"cannot reach the coordinator at {host}:{port}: {error}",
            reason="CoordinatorUnreachable",
            remedy="check the address of its API listener",
        ) from None
