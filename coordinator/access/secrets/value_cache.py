"""Keeps decrypted values for a few seconds, so that frequent reads need no decryption."""

import asyncio
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.core.secret import SecretRecord

LIFETIME_S: Final = 5.0  # plaintext must not linger in memory, least of all that of a deleted secret
SECRETS_MAX: Final = 256
SECRET_BYTES_MAX: Final = 16 * 2**10


class ValueCache:
    """Caches decrypted values by record object, so every write of the secret invalidates them. The cache does no access
    control."""

    def __init__(self, envelope: Envelope) -> None:
        self._envelope = envelope
        # by id() of the record, which the value keeps alive
        self._opened: dict[int, tuple[SecretRecord, Mapping[str, bytes]]] = {}

    def open(self, record: SecretRecord) -> Mapping[str, bytes]:
        """Returns the record's values from the cache, or decrypts them as `Envelope.open`. Needs a running event
        loop."""
        if (cached := self._opened.get(id(record))) is not None:
            return cached[1]
        data = self._envelope.open(record)
        if len(self._opened) < SECRETS_MAX and len(record.sealed.data) <= SECRET_BYTES_MAX:
            if not self._opened:
                asyncio.get_running_loop().call_later(LIFETIME_S, self._opened.clear)
            self._opened[id(record)] = record, data
        return data
