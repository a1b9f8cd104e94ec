"""The golden log of secret versions, audiences, immutability and access tokens."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from cloudless.coordinator.access.secrets.access_tokens import CreateAccessToken, RevokeAccessTokens, UseAccessToken
from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret
from cloudless.coordinator.core import commands as c
from cloudless.core.secret import AccessToken, Secret
from cloudless.testing.golden.kinds.secrets import sealed, secret

_LATER_MS = 4_000_000_000_000


def _db(version: int, *audiences: str) -> Secret:
    return replace(secret("db", version=version), audiences=audiences)


def commands() -> Iterator[tuple[str, c.Command]]:
    """The comments say the index of each entry."""
    alice = "user/alice"
    yield alice, PutSecret(_db(1), sealed("one"), 2, 0)  # 1
    yield alice, PutSecret(_db(2), sealed("two"), 2, 0)  # 2: it exists
    yield alice, PutSecret(_db(2), sealed("two"), 2, 1)  # 3
    yield alice, PutSecret(_db(3), sealed("three"), 2)  # 4
    yield alice, PutSecret(replace(_db(4, "a", "b"), restored_version=1), sealed("four"), 2)  # 5: drops version 1
    yield alice, CreateAccessToken("team", "db", AccessToken("t1", "a", _LATER_MS, 1))  # 6
    yield alice, CreateAccessToken("team", "db", AccessToken("t2", "b", _LATER_MS, 2))  # 7
    yield alice, CreateAccessToken("team", "db", AccessToken("t3", "c", _LATER_MS))  # 8: no audience of the secret
    yield alice, UseAccessToken("team", "db", "t1")  # 9
    yield alice, UseAccessToken("team", "db", "t1")  # 10: used up
    yield alice, PutSecret(_db(4, "a"), history_max=2, based_on=5)  # 11: the same values, one audience less
    yield alice, UseAccessToken("team", "db", "t2")  # 12: its audience is gone
    yield alice, RevokeAccessTokens("team", "db", "t2")  # 13
    yield alice, UseAccessToken("team", "db", "t2")  # 14: revoked
    yield alice, PutSecret(replace(_db(5), immutable=True, expires_at_ms=1), sealed("five"), 2)  # 15
    yield alice, PutSecret(_db(6), sealed("six"), 2)  # 16: immutable
    yield alice, CreateAccessToken("team", "db", AccessToken("t4", "a", _LATER_MS))  # 17: the secret has expired
    yield alice, DeleteSecret("team", "db")  # 18
    yield alice, UseAccessToken("team", "db", "t1")  # 19: deleted with the secret
