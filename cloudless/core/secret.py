"""Secrets as immutable domain objects: their visible metadata and their stored, encrypted data.

The classes mirror `proto/cloudless/api/v1/secret.proto` and `log.proto` field for field. None of them holds plaintext,
which exists as a `Mapping[str, bytes]` only between the writer and the coordinator's encryption, and where it is used.
"""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

# Kubernetes' names, so that its manifests hold here.
REGISTRY: Final = "kubernetes.io/dockerconfigjson"
OPAQUE: Final = "Opaque"
TLS: Final = "kubernetes.io/tls"


@quick_frozen
class SecretEntry:
    key: str = ""
    size_bytes: int = 0


@quick_frozen
class Secret:
    """All that is shown of a secret. `version` is that of its data, from 1; `entries` are by key."""

    metadata: Metadata = Metadata()
    type: str = ""
    version: int = 0
    entries: tuple[SecretEntry, ...] = ()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


@quick_frozen
class SealedData:
    """A secret's data under a key of its own, and that key under the master key of this number."""

    data: bytes = b""
    data_key: bytes = b""
    master_key: int = 0


@quick_frozen
class SecretRecord:
    secret: Secret = Secret()
    sealed: SealedData = SealedData()
