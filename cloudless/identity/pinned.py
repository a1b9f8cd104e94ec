"""Sets up TLS 1.3 between two parties whom a coordinator has introduced. Every function blocks.

The listener makes a certificate for the occasion. Its hash reaches the other party through the coordinator, which has
authenticated both.
"""

from __future__ import annotations

import contextlib
import datetime
import hashlib
import socket
import ssl
from collections.abc import Callable, Generator, Sequence
from concurrent import futures
from typing import Final

ADDRESSES_MAX: Final = 8
HANDSHAKE_S: Final = 5.0
CONNECT_S: Final = 1.0


def identity() -> tuple[ssl.SSLContext, str]:
    """Returns a listener's context with a new certificate, and the hash of that."""
    from cryptography import x509  # the party that dials does without these modules
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    from cloudless.identity.tls import load_pem

    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=transfer")
    moment = datetime.datetime(2000, 1, 1)  # noqa: DTZ001 (nothing checks it)
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, moment, moment).sign(key, SHA256())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version, context.num_tickets = ssl.TLSVersion.TLSv1_3, 0
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    load_pem(context, made.public_bytes(Encoding.PEM) + private)
    return context, made.fingerprint(SHA256()).hex()


def secured(plain: socket.socket, certificate: str) -> ssl.SSLSocket:
    """Shakes hands with a listener, which must have the certificate with that hash. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # the hash is checked instead
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(context.wrap_socket(plain))
        if hashlib.sha256(connection.getpeercert(binary_form=True) or b"").hexdigest() != certificate:
            raise ConnectionError("a different node responded")
        stack.pop_all()
    return connection


def connections(
    addresses: Sequence[tuple[str, int]],
    connect: Callable[[tuple[str, int], float], socket.socket] = socket.create_connection,
) -> Generator[socket.socket]:
    """Yields a connection to each address that answers, the fastest first."""
    pool = futures.ThreadPoolExecutor(ADDRESSES_MAX)
    attempts = [pool.submit(connect, address, CONNECT_S) for address in addresses[:ADDRESSES_MAX]]
    pool.shutdown(wait=False)
    try:
        for attempt in futures.as_completed(attempts):
            if attempt.exception() is None:
                attempt.result().settimeout(HANDSHAKE_S)
                yield attempt.result()
    finally:
        for attempt in attempts:
            attempt.add_done_callback(lambda done: None if done.exception() else done.result().close())


def read(connection: socket.socket, count: int) -> bytes:
    """Returns exactly that many bytes. Raises OSError."""
    data = bytearray(count)
    left = memoryview(data)
    while left:
        if not (received := connection.recv_into(left)):
            raise ConnectionError("the peer closed it")
        left = left[received:]
    return bytes(data)
