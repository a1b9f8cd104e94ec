"""Applies a CA's renewal information (ARI, RFC 9773). Pure."""

import base64
import zlib
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from cryptography import x509

from cloudless.core.access.certificate import StoredCertificate
from cloudless.core.replacing import replace

INTERVAL_MS: Final = 6 * 3_600_000  # without a Retry-After, and after an error
_INTERVAL_MS_MIN: Final = 60_000
_INTERVAL_MS_MAX: Final = 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class RenewalInfo:
    window_ms: tuple[int, int] | None = None  # None: the CA suggests nothing
    interval_ms: int = INTERVAL_MS  # until the next request


def certificate_id(chain_pem: bytes) -> str:
    """Returns the leaf's ARI identifier (section 4.1), or "" if it does not name its issuer's key."""
    leaf = x509.load_pem_x509_certificate(chain_pem)
    for extension in leaf.extensions:
        if isinstance(extension.value, x509.AuthorityKeyIdentifier) and (key := extension.value.key_identifier):
            serial = leaf.serial_number.to_bytes(leaf.serial_number.bit_length() // 8 + 1, signed=True)
            return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in (key, serial))
    return ""


def parse(answer: Any, *, retry_after_ms: int) -> RenewalInfo:
    """Parses the CA's suggested renewal window. A malformed answer suggests nothing."""
    try:
        start, end = (datetime.fromisoformat(answer["suggestedWindow"][name].upper()) for name in ("start", "end"))
    except ValueError, KeyError, TypeError, AttributeError:
        return RenewalInfo()
    if start.tzinfo is None or end.tzinfo is None or end <= start:
        return RenewalInfo()
    interval_ms = min(max(retry_after_ms or INTERVAL_MS, _INTERVAL_MS_MIN), _INTERVAL_MS_MAX)
    return RenewalInfo((int(start.timestamp() * 1000), int(end.timestamp() * 1000)), interval_ms)


def issue_time(stored: StoredCertificate) -> int:
    """Returns when the certificate was issued. Unless that is stored, it inverts `renewal_time`, because a CA backdates
    `not_before_ms`."""
    return stored.issued_at_ms or stored.expires_at_ms - 3 * (stored.expires_at_ms - stored.renew_at_ms)


def rescheduled(stored: StoredCertificate, info: RenewalInfo, *, is_new: bool, now_ms: int) -> StoredCertificate:
    """Returns the certificate with its renewal moved into the CA's window. The serial number chooses the time within
    the window, so asking again does not move it. A tenth of the lifetime always remains for retries."""
    if info.window_ms is None:
        return stored
    start_ms, end_ms = info.window_ms
    if is_new and start_ms <= now_ms:  # a CA that always answers "now" must not cause a loop of orders
        return stored
    issued_at_ms = issue_time(stored)
    chosen_ms = start_ms + (end_ms - start_ms) * zlib.crc32(stored.serial.encode()) // 2**32
    latest_ms = stored.expires_at_ms - (stored.expires_at_ms - issued_at_ms) // 10
    return replace(stored, renew_at_ms=max(issued_at_ms, min(chosen_ms, latest_ms)), issued_at_ms=issued_at_ms)
