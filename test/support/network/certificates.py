"""Self-signed server certificates, as a user would put them into a secret."""

from __future__ import annotations

import time
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from cloudless.identity.certificates import moment, to_pem
from cloudless.identity.keys import key_pem, new_private_key

DAY_MS = 86_400_000


def self_signed(
    *names: str, key: Any = None, days: tuple[int, int] = (-1, 30), usage: x509.ObjectIdentifier | None = None
) -> dict[str, bytes]:
    """The data of a TLS secret. `days`: its validity, counted from now."""
    key, now_ms = key or new_private_key(), int(time.time() * 1000)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test")])
    begin, end = (moment(now_ms + day * DAY_MS) for day in days)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number(), begin, end)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
    if usage is not None:
        builder = builder.add_extension(x509.ExtendedKeyUsage([usage]), critical=False)
    return {"tls.crt": to_pem(builder.sign(key, hashes.SHA256())), "tls.key": key_pem(key)}
