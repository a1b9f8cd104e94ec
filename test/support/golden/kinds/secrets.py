"""The golden log of secrets: create, update, delete, master key rotation, and rejection of stale entries. The
ciphertexts are not real, because apply never decrypts them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

from cloudless.coordinator.access.secrets.rotation import RewrappedKey, RotateMasterKey
from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret
from cloudless.coordinator.core import commands as c
from cloudless.core.secret import REGISTRY, SealedData, Secret, SecretEntry
from cloudless.core.spec import (
    ConfigVolume,
    EnvVar,
    Metadata,
    SecretKeyReference,
    SecretReference,
    SecretVolume,
    ValueSource,
    Volume,
)
from cloudless.testing.fakes.fabric_model import service

_ENTRIES = (SecretEntry("password", 6), SecretEntry("server", 7), SecretEntry("username", 3))


def secret(name: str = "regcred", *, version: int = 1, labels: dict[str, str] | None = None) -> Secret:
    return Secret(Metadata(name, "team", labels or {}), REGISTRY, version, _ENTRIES)


def sealed(word: str, *, master_key: int = 0) -> SealedData:
    return SealedData(f"data of {word}".encode(), f"key of {word}".encode(), master_key)


def commands() -> Iterator[tuple[str, c.Command]]:
    """The comments give the index of each entry."""
    alice, admin = "user/alice", "user/admin"
    yield alice, PutSecret(secret(), sealed("one"))  # 1
    yield alice, PutSecret(secret(), sealed("one"))  # 2: unchanged
    yield alice, PutSecret(secret(labels={"a": "b"}), sealed("one"))  # 3: the same data, another label
    yield alice, PutSecret(secret(), sealed("two"))  # 4: sealed for a version that already exists
    yield alice, PutSecret(secret(version=2), sealed("two"))  # 5
    yield alice, PutSecret(secret("Bad name"), sealed("three"))  # 6
    yield alice, PutSecret(secret("empty"), SealedData())  # 7
    yield alice, PutSecret(secret("other"), sealed("other"))  # 8
    keys = (RewrappedKey("team", "other", 8, b"other, again"), RewrappedKey("team", "regcred", 5, b"two, again"))
    yield admin, RotateMasterKey(1, keys[:1])  # 9: does not cover all secrets
    yield admin, RotateMasterKey(2, keys)  # 10: skips a key version
    yield admin, RotateMasterKey(1, keys)  # 11
    yield alice, PutSecret(secret(version=3), sealed("three"))  # 12: under the former master key
    yield alice, PutSecret(secret(version=3), sealed("three", master_key=1))  # 13
    spec = dataclasses.replace(service(replicas=1), image_pull_secrets=(SecretReference("regcred"),))
    yield alice, c.PutWorkload(Metadata("web", "team"), spec)  # 14
    yield alice, DeleteSecret("team", "regcred")  # 15
    yield alice, DeleteSecret("team", "regcred")  # 16: gone
    yield alice, PutSecret(secret(version=4), sealed("four", master_key=1))  # 17: versions restart at 1
    yield alice, PutSecret(secret(), sealed("four", master_key=1))  # 18
    volumes = (Volume("key", secret=SecretVolume("regcred")), Volume("conf", config=ConfigVolume({"a.ini": "a = 1\n"})))
    spec = dataclasses.replace(service(replicas=1), volumes=volumes)
    yield alice, c.PutWorkload(Metadata("files", "team"), spec)  # 19
    variable = EnvVar("PASSWORD", value_from=ValueSource(SecretKeyReference("regcred", "password")))
    container = dataclasses.replace(spec.containers[0], env=(variable,))
    spec = dataclasses.replace(service(replicas=1), containers=(container,))
    yield alice, c.PutWorkload(Metadata("variables", "team"), spec)  # 20
