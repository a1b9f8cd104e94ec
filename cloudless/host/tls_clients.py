"""Creates the TLS context of every client that verifies a server against the system's or a user's CAs."""

from __future__ import annotations

import os
import ssl


def client_context(*, ca_file: str | os.PathLike[str] | None = None, ca_pem: str | None = None) -> ssl.SSLContext:
    """Trusts the given CAs, or else those of the system. Raises OSError and ssl.SSLError."""
    context = ssl.create_default_context(cafile=ca_file, cadata=ca_pem)
    # On by default since Python 3.13. It refuses a CA without keyUsage. `openssl req -x509` makes such CAs, and curl,
    # Docker and browsers accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
