"""Wraps `cloudless.resources.secret.manifest` for compatibility."""

from __future__ import annotations

from collections.abc import Mapping

from cloudless.core.spec import Metadata
from cloudless.manifest.decode import Decoder
from cloudless.manifest.reader import read_document
from cloudless.resources.secret.manifest import DATA, FIELDS, TEXTS, SecretManifest
from cloudless.yamlfile.loader import Mapping as MappingNode

__all__ = ["DATA", "FIELDS", "TEXTS", "read"]


def read(decoder: Decoder, root: MappingNode, namespace: str) -> tuple[Metadata, str, Mapping[str, bytes]]:
    """Returns a secret's metadata, type and data. `namespace` is the default namespace. Problems go to `decoder`."""
    document = read_document(SecretManifest, decoder, root, namespace)
    return document.metadata, document.type, document.data
