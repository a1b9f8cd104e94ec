"""Implements the connection on which a node hands out its recovery copy. All functions block.

It is TLS 1.3 on the TCP port with the number of the node's overlay port. The node accepts only a client certificate
that a recovery key has signed. The client has no CA yet, so it accepts any node: the files authenticate themselves.

    node:    a `RecoveryOffer`
    client:  a `RecoveryWanted`, or it closes
    node:    each wanted file

Each item follows its length, in 8 bytes.
"""

import datetime
import os
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from google.protobuf.message import DecodeError

from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer, RecoveryWanted
from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.recovery_key import RecoveryKey, key_id
from cloudless.discovery.choice import at_host, host_of
from cloudless.errors import PermissionDenied, Unavailable
from cloudless.identity.tls import load_pem

PORT: Final = 8445
_HANDSHAKE_S: Final = 10.0
_SILENCE_S: Final = 60.0
_MESSAGE_BYTES_MAX: Final = 16 * 2**20  # the names of 150,000 files
_PIECE_BYTES: Final = 2**18
_PEM: Final = serialization.Encoding.PEM


def accepting(chain_and_key_pem: bytes, verify_keys: Iterable[bytes]) -> ssl.SSLContext:
    """Returns a TLS server context that accepts only clients whose certificate one of these recovery keys has signed.
    Raises ValueError, ssl.SSLError for unusable keys."""
    context = _context(ssl.PROTOCOL_TLS_SERVER, chain_and_key_pem)
    context.verify_mode, context.num_tickets = ssl.CERT_REQUIRED, 0
    # TLS wants a trust anchor as a certificate. Only its name and key count, so any key may sign it.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    for verify_key in verify_keys:
        public = Ed25519PublicKey.from_public_bytes(verify_key)
        anchor = _certificate(key_id(verify_key), public, issuer="anchor", signer=Ed25519PrivateKey.generate(), ca=True)
        context.load_verify_locations(cadata=anchor.decode())
    return context


def serve(
    plain: socket.socket, context: ssl.SSLContext, offer: Callable[[], RecoveryOffer], path: Callable[[str], Path]
) -> None:
    """Serves one client, and closes the socket. It gets only the files of its own key. Raises OSError, ValueError."""
    plain.settimeout(_HANDSHAKE_S)
    with plain, context.wrap_socket(plain, server_side=True) as link:
        link.settimeout(_SILENCE_S)
        issuer = x509.load_der_x509_certificate(link.getpeercert(binary_form=True) or b"").issuer
        made = offer()
        names = {name for name in made.names if (part := parts.parse(name)) and _name(part.key_id) == issuer}
        made.names[:] = sorted(names)
        _send(link, made.SerializeToString())
        try:
            wanted = RecoveryWanted.FromString(_read_message(link))
        except DecodeError, EOFError:
            return
        for name in wanted.names:
            if name not in names:
                return
            with path(name).open("rb") as file:
                link.sendall(os.fstat(file.fileno()).st_size.to_bytes(8))
                while piece := file.read(_PIECE_BYTES):
                    link.sendall(piece)


@dataclass(frozen=True)
class NodeSource:
    """Implements `retrieval.Source` for a node. `address` is the IP address and port at which it answered."""

    address: str
    offer: RecoveryOffer
    key: RecoveryKey

    @classmethod
    def ask(cls, address: str, key: RecoveryKey) -> NodeSource:
        """Connects to a node, and returns it with its offer. Raises Unavailable, PermissionDenied
        (WrongRecoveryKey)."""
        with _connected(address, key) as (link, offer):
            return cls(at_host(address, link.getpeername()[0]), offer, key)

    @property
    def label(self) -> str:
        return f"node/{self.offer.node_id[:63]} at {self.address}"

    def fetch(self, names: Sequence[str]) -> Iterator[Iterator[bytes]]:
        """Requests the named files from the node, and yields an iterator over the content of each."""
        with _connected(self.address, self.key) as (link, _):
            _send(link, RecoveryWanted(names=names).SerializeToString())
            for _name in names:
                yield self._file(link)

    def _file(self, link: ssl.SSLSocket) -> Iterator[bytes]:
        """Reads a length from the connection, and yields that many bytes in pieces."""
        with _translating_errors(self.address):
            yield from _pieces(link, _read_length(link))


@contextmanager
def _connected(address: str, key: RecoveryKey) -> Iterator[tuple[ssl.SSLSocket, RecoveryOffer]]:
    """Connects to a node over TLS with the recovery key, and yields the socket and the node's offer."""
    own = Ed25519PrivateKey.generate()
    pem = own.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    pem += _certificate("recovery", own.public_key(), issuer=key.id, signer=key.signing_key, ca=False)
    context = _context(ssl.PROTOCOL_TLS_CLIENT, pem)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (
        _translating_errors(address),
        socket.create_connection((host_of(address), int(address.rpartition(":")[2])), _HANDSHAKE_S) as plain,
        context.wrap_socket(plain) as link,
    ):
        link.settimeout(_SILENCE_S)
        yield link, RecoveryOffer.FromString(_read_message(link))


@contextmanager
def _translating_errors(address: str) -> Iterator[None]:
    """Raises PermissionDenied for a rejected recovery key, and Unavailable for other link errors."""
    try:
        yield
    except (OSError, EOFError, ValueError, OverflowError, DecodeError) as error:
        if isinstance(error, ssl.SSLError) and "UNKNOWN_CA" in (error.reason or ""):
            raise PermissionDenied(
                f"the node at {address} does not know this recovery key",
                reason="WrongRecoveryKey",
                remedy="use the fabric's latest recovery key; if the node was away when it was created, name another",
            ) from None
        raise Unavailable(
            f"no recovery copy from {address}: {getattr(error, 'strerror', None) or error}",
            reason="NodeUnreachable",
            remedy=f"check that its agent runs and that its TCP port (by default {PORT}) is open, or name another node",
        ) from None


def _context(protocol: ssl._SSLMethod, chain_and_key_pem: bytes) -> ssl.SSLContext:
    """Returns a TLS 1.3 context that presents the given certificate chain and key."""
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    load_pem(context, chain_and_key_pem)
    return context


def _certificate(subject: str, key: Ed25519PublicKey, *, issuer: str, signer: Ed25519PrivateKey, ca: bool) -> bytes:
    """Returns a PEM certificate that is valid at any time, because clocks may be wrong after a disaster."""
    always = datetime.datetime(1960, 1, 1, tzinfo=datetime.UTC), datetime.datetime(9999, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(_name(issuer), _name(subject), key, x509.random_serial_number())
    builder = builder.not_valid_before(always[0]).not_valid_after(always[1])
    return builder.add_extension(x509.BasicConstraints(ca, None), critical=True).sign(signer, None).public_bytes(_PEM)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])


def _send(link: ssl.SSLSocket, message: bytes) -> None:
    """Sends a message after its length in 8 bytes."""
    link.sendall(len(message).to_bytes(8) + message)


def _read_message(link: ssl.SSLSocket) -> bytes:
    """Reads one length-prefixed message, and raises ValueError if it is too long."""
    if (length := _read_length(link)) > _MESSAGE_BYTES_MAX:
        raise ValueError("its message is too long")
    return b"".join(_pieces(link, length))


def _read_length(link: ssl.SSLSocket) -> int:
    return int.from_bytes(b"".join(_pieces(link, 8)))


def _pieces(link: ssl.SSLSocket, length: int) -> Iterator[bytes]:
    """Yields exactly `length` bytes from the socket in pieces, or raises EOFError."""
    while length:
        if not (piece := link.recv(min(length, _PIECE_BYTES))):
            raise EOFError("it closed the connection")
        length -= len(piece)
        yield piece
