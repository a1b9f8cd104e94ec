"""Defines secrets as immutable domain objects: their visible metadata and their stored, encrypted data.

The classes mirror `proto/cloudless/api/v1/secret.proto` and `log.proto` field for field. They hold no plaintext.
Plaintext is a `Mapping[str, bytes]`, and exists only before the coordinator encrypts it and where it is used.
"""

from __future__ import annotations

from typing import Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata

# The type names of Kubernetes, so that its manifests work unchanged.
REGISTRY: Final = "kubernetes.io/dockerconfigjson"
OPAQUE: Final = "Opaque"
TLS: Final = "kubernetes.io/tls"


@quick_frozen
class SecretEntry:
    key: str = ""
    size_bytes: int = 0
    same_since: Annotated[int, Since(18)] = 0  # the version since which it has had this value; 0: this one wrote it


@quick_frozen
class Secret:
    """Holds the visible part of a secret. `version` is the version of its data, from 1; `entries` are ordered by
    key."""

    metadata: Metadata = Metadata()
    type: str = ""
    version: int = 0
    entries: tuple[SecretEntry, ...] = ()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    # The names of the workloads and access tokens that may read the secret, sorted. Empty: all workloads, no token.
    audiences: tuple[str, ...] = ()
    immutable: bool = False
    expires_at_ms: int = 0  # 0: never
    restored_version: int = 0  # the version whose values a rollback copied; 0: this version was written


@quick_frozen
class SealedData:
    """Holds a secret's data encrypted with its own data key, and that key encrypted with the master key of this
    number."""

    data: bytes = b""
    data_key: bytes = b""
    master_key: int = 0


@quick_frozen
class SecretVersion:
    """Holds an earlier version, with its own data key. Its metadata has only the name and the namespace."""

    secret: Secret = Secret()
    sealed: SealedData = SealedData()


@quick_frozen
class SecretRecord:
    secret: Secret = Secret()
    sealed: SealedData = SealedData()
    history: tuple[SecretVersion, ...] = ()  # oldest first, without the current version


@quick_frozen
class AccessToken:
    """Holds the replicated record of an access token. The token itself is not stored."""

    id: str = ""
    audience: str = ""
    expires_at_ms: int = 0
    max_uses: int = 0  # 0: no limit
    uses: int = 0  # counted only if there is a limit
    revoked: bool = False
    created_by: str = ""
    created_at_ms: int = 0


@quick_frozen
class SecretTokens:
    """Holds the access tokens of the secret that `metadata` names."""

    metadata: Metadata = Metadata()
    tokens: tuple[AccessToken, ...] = ()  # ordered by id; never empty in the stored state
    first_expiry_ms: int = 0
    revision: int = 0


def kept_versions(record: SecretRecord) -> tuple[SecretRecord, ...]:
    """Returns each version as a record without history, oldest first and the current one last."""
    earlier = (SecretRecord(version.secret, version.sealed) for version in record.history)
    return (*earlier, SecretRecord(record.secret, record.sealed))


def is_expired(secret: Secret, *, now_ms: int) -> bool:
    """Returns whether the secret has an expiry time, and that has been reached."""
    return 0 < secret.expires_at_ms <= now_ms
