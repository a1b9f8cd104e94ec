"""Derives each replica's proxy password from its id and a key of this node.

Replicas outlive the agent and keep the environment that they started with, so the key and the port are persisted.
"""

import hashlib
import hmac
import json
import secrets
from pathlib import Path
from typing import Final

import structlog

from cloudless.host.files import write_private

log = structlog.get_logger(__name__)
_KEY_BYTES: Final = 32
_PASSWORD_LENGTH: Final = 32  # 128 bits


class ProxyCredentials:
    """Derives and checks the replicas' proxy passwords. `port` is the proxy's last port, or 0 if it never had one."""

    def __init__(self, path: Path) -> None:
        self.port = 0
        self._path = path
        self._key = b""

    def load(self) -> None:
        """Loads the saved port and key, or makes a new key. After a corrupt file, running replicas lose access to the
        proxy."""
        try:
            kept = json.loads(self._path.read_bytes())
            self.port, self._key = int(kept["port"]), bytes.fromhex(kept["key"])
        except FileNotFoundError:
            pass
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.warning("proxy.passes_not_read", path=str(self._path), cause=str(error))
        if len(self._key) != _KEY_BYTES:
            self._key = secrets.token_bytes(_KEY_BYTES)

    def keep(self, port: int) -> None:
        """Saves the port that replicas are given from now on."""
        if port == self.port:
            return
        self.port = port
        try:
            write_private(self._path, json.dumps({"port": port, "key": self._key.hex()}).encode())
        except OSError as error:  # the disk is full; the proxy still works until the agent restarts
            log.warning("proxy.passes_not_kept", path=str(self._path), cause=error.strerror)

    def password(self, replica_id: str) -> str:
        return hmac.new(self._key, replica_id.encode(), hashlib.sha256).hexdigest()[:_PASSWORD_LENGTH]

    def fits(self, replica_id: str, password: str) -> bool:
        """Returns whether the password is that of the replica."""
        return hmac.compare_digest(self.password(replica_id).encode(), password.encode())
