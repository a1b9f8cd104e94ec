"""Defines how the ingress proxy tells its node's S3 gateway which route a request took.

The proxy sets one header: `TOKEN MODE NAMESPACE BUCKET DOMAIN SCHEME CLIENT`. Replicas reach the same gateway, so the
header counts only with the token, which is in a private file of the agent.
"""

import contextlib
import re
import secrets
from pathlib import Path
from typing import Final

from cloudless.host.files import write_private

HEADER: Final = "x-cloudless-bucket-route"
NO_DOMAIN: Final = "-"
_FILE: Final = "storage-ingress-token"


def read_token(data_dir: Path) -> str:
    """Returns the stored token; empty if there is none."""
    with contextlib.suppress(OSError, ValueError):
        if re.fullmatch("[0-9a-f]{64}", token := (data_dir / _FILE).read_text()):
            return token
    return ""


def ensure_token(data_dir: Path) -> str:
    """Returns the token, creating it if necessary. It is kept, because the proxy outlives the agent. Raises OSError."""
    if not (token := read_token(data_dir)):
        write_private(data_dir / _FILE, (token := secrets.token_hex(32)).encode())
    return token
