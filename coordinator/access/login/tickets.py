"""Seals the state of a login in progress. The caller keeps it, so any coordinator can continue the login and
unauthenticated clients use no memory."""

import base64
import json
from collections.abc import Mapping
from typing import Final

from cryptography.fernet import Fernet, InvalidToken

from cloudless.errors import Unauthenticated

LOG_IN_AGAIN: Final = "start the login again"


class Tickets:
    def __init__(self, key: bytes) -> None:
        self._fernet = Fernet(base64.urlsafe_b64encode(key))

    def seal(self, flow: str, values: Mapping[str, str], *, expires_at_ms: int) -> str:
        return self._fernet.encrypt(json.dumps([flow, expires_at_ms, values]).encode()).decode()

    def open(self, flow: str, ticket: str, *, now_ms: int) -> dict[str, str]:
        """Decrypts a ticket of this flow and returns its values. Raises Unauthenticated: LoginUnknown, LoginExpired."""
        try:
            sealed_flow, expires_at_ms, values = json.loads(self._fernet.decrypt(ticket))
        except InvalidToken, ValueError:
            sealed_flow = None
        if sealed_flow != flow:
            raise Unauthenticated("this fabric did not start this login", reason="LoginUnknown", remedy=LOG_IN_AGAIN)
        if expires_at_ms <= now_ms:
            raise expired()
        return dict(values)


def expired() -> Unauthenticated:
    """Returns the error for a login that was not completed in time."""
    return Unauthenticated("the login was not completed in time", reason="LoginExpired", remedy=LOG_IN_AGAIN)
