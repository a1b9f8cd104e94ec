"""The golden log of master keys: a migration in steps, a rotation, and rejection of stale entries."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.secrets import master_keys as m
from cloudless.coordinator.access.secrets.state import PutSecret
from cloudless.coordinator.core import commands as c
from cloudless.core.access.master_key import CoordinatorReport, ExternalKey
from cloudless.testing.golden.kinds.secrets import sealed, secret


def commands() -> Iterator[tuple[str, c.Command]]:
    """The comments say the index of each entry."""
    admin, system = "user/admin", "system/master-key"
    key = ExternalKey("file", b"salt", b"check")

    def resealed(nonce: bytes, data_key: bytes, data: bytes = b"") -> tuple[m.ResealedVersion, ...]:
        return (m.ResealedVersion("team", "regcred", nonce, data_key, data),)

    yield admin, PutSecret(secret(), sealed("one"), 9)  # 1
    yield admin, PutSecret(secret(version=2), sealed("two"), 9)  # 2
    yield admin, m.BeginRotation(b"check")  # 3: not offered
    yield admin, m.OfferExternalKey(key)  # 4
    yield system, m.ReportMasterKey(CoordinatorReport("c1", "a different key"), b"check")  # 5
    yield admin, m.BeginRotation(b"check")  # 6: not confirmed
    yield system, m.ReportMasterKey(CoordinatorReport("c1"), b"check")  # 7
    yield admin, m.BeginRotation(b"check")  # 8
    yield admin, m.OfferExternalKey(key)  # 9: one migration at a time
    yield system, m.ResealSecrets(1, resealed(b"key of one", b"only wrapped"))  # 10: skipped
    yield system, m.ResealSecrets(1, resealed(b"key of two", b"new key 2", b"new data 2"))  # 11
    yield system, m.FinishRotation(1)  # 12: the history is left
    yield system, m.ResealSecrets(1, resealed(b"key of one", b"new key 1", b"new data 1"))  # 13
    yield system, m.FinishRotation(1)  # 14
    yield system, m.ReportMasterKey(CoordinatorReport("c1"), purge_index=13)  # 15: of another purge
    yield system, m.ReportMasterKey(CoordinatorReport("c1", "a copy"), purge_index=14)  # 16
    yield admin, m.BeginRotation()  # 17
    yield system, m.ResealSecrets(1, resealed(b"new key 1", b"late"))  # 18: for the former master key
    yield system, m.ResealSecrets(2, resealed(b"new key 1", b"third 1") + resealed(b"new key 2", b"third 2"))  # 19
    yield system, m.FinishRotation(2)  # 20
