"""Secret manifests, in the Kubernetes format: `data` holds base64 and `stringData` plain text.

Problems never quote a value, because they end up in terminals and CI logs.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Self

from cloudless.core.secret import OPAQUE
from cloudless.core.secret_rules import validate_secret
from cloudless.resources import registered
from cloudless.resources.document import Document, Reader
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Scalar

DATA: Final = "data"
TEXTS: Final = "stringData"
FIELDS: Final[Mapping[str, str]] = {
    "metadata": "Names the secret.",
    "type": "Secret type: kubernetes.io/dockerconfigjson for registries, kubernetes.io/tls, or Opaque (default).",
    TEXTS: "Values as text. For a registry: server, username and password, or a .dockerconfigjson written by "
    "`docker login`.",
    DATA: "Values in base64; stringData takes precedence.",
}


@dataclass(frozen=True, slots=True)
class SecretManifest(Document):
    """`data` holds the decoded values. Neither `repr` nor `body` shows them."""

    type: str
    data: Mapping[str, bytes] = field(repr=False)

    kind = registered("Secret")
    field_docs = FIELDS

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        metadata, type, texts = reader.metadata(), reader.text("type") or OPAQUE, _entries(reader, TEXTS)
        data = _entries(reader, DATA) | texts
        stated = DATA in reader.root.items or TEXTS in reader.root.items
        for violation in () if reader.failed else validate_secret(metadata, type, data, may_be_empty=stated):
            path = violation.path
            key = path.removeprefix(f"{DATA}.")
            if path.startswith(DATA) and (key in texts or (texts and key == path)):
                path = TEXTS + path.removeprefix(DATA)
            reader.report(path, violation.message, violation.remedy)
        return cls(reader.file, reader.root.line, metadata, type, data)

    def body(self) -> dict[str, Any]:
        return {"type": self.type}


def _entries(reader: Reader, path: str) -> dict[str, bytes]:
    node = reader.root.items.get(path)
    if node is None or (isinstance(node, Scalar) and node.kind == "null"):
        return {}
    if not isinstance(node, MappingNode):
        reader.report(path, "expected a mapping", "write key: value lines under it")
        return {}
    found: dict[str, bytes] = {}
    for key, value in node.items.items():
        here = f"{path}.{key}"
        reader.mark(here, node.keys[key])
        if not isinstance(value, Scalar) or value.kind != "str":
            reader.report(here, "expected text", "write a string, in quotes if it looks like a number")
            continue
        try:
            found[key] = value.text.encode() if path == TEXTS else _decoded(value.text)
        except (binascii.Error, ValueError):
            reader.report(here, "this is not base64", f"encode it, or put the plain text under {TEXTS}")
    return found


def _decoded(text: str) -> bytes:
    """The `base64` program wraps lines at 76 characters, and Kubernetes accepts that."""
    return base64.b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
