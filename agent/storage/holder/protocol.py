"""Defines the chunk protocol: HTTP/1.1 over TLS 1.3, in which both nodes present their certificates.

    PUT  /v1/chunks/NAME?ticket=N     the chunk
    GET  /v1/chunks/NAME              -> the chunk
    POST /v1/confirm?ticket=N         names of 32 bytes each -> those that the holder has
    GET  /v1/ping

NAME is in hex. Success is status 200. An error has another status, and its code, reason and message as JSON.

Pings have connections of their own, with `PING_HOST` as the TLS server name and the Host header. The agent answers
these while the storage process is stopped.
"""

import hashlib
import json
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from cloudless.errors import CloudlessError, Unavailable, from_code

PING_HOST: Final = "ping.holder.invalid"
PING_TARGET: Final = "/v1/ping"
NAME_BYTES: Final = 32
CONFIRM_NAMES_MAX: Final = 1024
_TEXT_MAX: Final = 300


def peer_key(transport: Any) -> str:
    """Returns the SHA-256 of the public key that the peer authenticated with in the handshake; empty if none."""
    tls = transport.get_extra_info("ssl_object")
    try:
        key = x509.load_der_x509_certificate(tls.getpeercert(binary_form=True)).public_key()
    except Exception:  # the parser raises many types for hostile bytes
        return ""
    return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def split_names(joined: bytes) -> list[bytes]:
    """Splits concatenated chunk names into a list, and drops an incomplete last one."""
    return [joined[start : start + NAME_BYTES] for start in range(0, len(joined) - NAME_BYTES + 1, NAME_BYTES)]


def encode_error(error: CloudlessError) -> bytes:
    return json.dumps({"code": error.code, "reason": error.reason, "message": error.message}).encode()


def decode_error(status: int, body: bytes) -> CloudlessError:
    """Returns the error in a response's JSON body, or Unavailable if the body is malformed."""
    try:
        found = json.loads(body[:4096])
        code, reason, message = (
            "".join(filter(str.isprintable, found[key][:_TEXT_MAX])) for key in ("code", "reason", "message")
        )
    except ValueError, KeyError, TypeError, RecursionError:
        return Unavailable(f"it answered with status {status}", reason="HolderFailed")
    return from_code(code, message, reason=reason)
