"""Creates the TLS context of every client that verifies a server against the system's or a user's CAs."""

from __future__ import annotations

import contextlib
import os
import ssl
from collections.abc import Iterator


def client_context(*, ca_file: str | os.PathLike[str] | None = None, ca_pem: str | None = None) -> ssl.SSLContext:
    """Returns a TLS context that trusts the given CAs, or else the system's. Raises OSError and ssl.SSLError."""
    context = ssl.create_default_context(cafile=ca_file, cadata=ca_pem)
    # On by default since Python 3.13. It refuses a CA without keyUsage. `openssl req -x509` makes such CAs, and curl,
    # Docker and browsers accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


@contextlib.contextmanager
def without_system_cas() -> Iterator[None]:
    """Contexts made in the block do not parse the system's bundle of CAs. Use it before any thread starts."""
    before = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        yield
    finally:
        if before is None:
            del os.environ["SSL_CERT_FILE"]
        else:
            os.environ["SSL_CERT_FILE"] = before
