"""Reads Secret manifests, in the Kubernetes format: `data` holds base64 and `stringData` plain text.

Problems never quote a value, because they end up in terminals and CI logs.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Self

from cloudless.core.rules.secret import EXPIRY_MS_MAX, audience_violations, validate_secret
from cloudless.core.secret import OPAQUE
from cloudless.resources import registered
from cloudless.resources.document import Document, Reader
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar
from cloudless.yamlfile.loader import Sequence as SequenceNode

DATA: Final = "data"
TEXTS: Final = "stringData"
EXPIRY: Final = "expiresAt"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
FIELDS: Final[Mapping[str, str]] = {
    "metadata": "Names the secret.",
    "type": "Secret type: kubernetes.io/dockerconfigjson for registries, kubernetes.io/tls, or Opaque (default).",
    TEXTS: "Values as text. For a registry: server, username and password, or a .dockerconfigjson written by "
    "`docker login`.",
    DATA: "Values in base64; stringData takes precedence.",
    "audiences": "List of the workloads, by name, and token audiences that may read it. Default: every workload of the "
    "namespace, and no token.",
    "immutable": "true: only labels and annotations can change until the secret is deleted.",
    EXPIRY: "Time after which it is neither delivered nor readable, such as 2030-01-31T12:00:00Z.",
}


@dataclass(frozen=True, slots=True)
class SecretManifest(Document):
    """Holds a Secret's manifest. `data` has the decoded values, which neither `repr` nor `body` shows."""

    type: str
    data: Mapping[str, bytes] = field(repr=False)
    audiences: tuple[str, ...] = ()
    immutable: bool = False
    expires_at_ms: int = 0  # 0: never

    kind = registered("Secret")
    field_docs = FIELDS

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        """Builds the manifest from `data` and `stringData`, and reports its violations to the reader."""
        metadata, type, texts = reader.metadata(), reader.text("type") or OPAQUE, _entries(reader, TEXTS)
        data = _entries(reader, DATA) | texts
        stated = DATA in reader.root.items or TEXTS in reader.root.items
        for violation in () if reader.failed else validate_secret(metadata, type, data, may_be_empty=stated):
            path = violation.path
            key = path.removeprefix(f"{DATA}.")
            if path.startswith(DATA) and (key in texts or (texts and key == path)):
                path = TEXTS + path.removeprefix(DATA)
            reader.report(path, violation.message, violation.remedy)
        settings = _read_audiences(reader), _read_immutable(reader), _read_expiry_ms(reader)
        return cls(reader.file, reader.root.line, metadata, type, data, *settings)

    def body(self) -> dict[str, Any]:
        """Returns the type and the settings that are set, without the secret's data."""
        expiry = format_time(self.expires_at_ms) if self.expires_at_ms else ""
        settings = {"audiences": list(self.audiences), "immutable": self.immutable, EXPIRY: expiry}
        return {"type": self.type} | {key: value for key, value in settings.items() if value}


def parse_time(text: str) -> int | None:
    """Returns the Unix milliseconds of an RFC 3339 time; None if it is invalid, out of range or has no offset."""
    try:
        time_ms = (datetime.fromisoformat(text) - _EPOCH) // timedelta(milliseconds=1)
    except (ValueError, TypeError, OverflowError):
        return None
    return time_ms if 0 < time_ms <= EXPIRY_MS_MAX else None


def format_time(time_ms: int) -> str:
    """Formats the time as RFC 3339 in UTC, with milliseconds only if they are not zero."""
    time = _EPOCH + timedelta(milliseconds=time_ms)
    return time.isoformat(timespec="milliseconds" if time_ms % 1000 else "seconds").replace("+00:00", "Z")


def _stated(reader: Reader, key: str) -> Node | None:
    """Returns the YAML node of a top-level key and records its position, or None if it is missing or null."""
    node = reader.root.items.get(key)
    if node is None or (isinstance(node, Scalar) and node.kind == "null"):
        return None
    reader.mark(key, reader.root.keys[key])
    return node


def _read_audiences(reader: Reader) -> tuple[str, ...]:
    """Returns the manifest's audiences, and reports invalid ones to the reader."""
    if (node := _stated(reader, "audiences")) is None:
        return ()
    items = node.items if isinstance(node, SequenceNode) else ()
    audiences = tuple(item.text for item in items if isinstance(item, Scalar) and item.kind != "null")
    if not isinstance(node, SequenceNode) or len(audiences) != len(items):
        reader.report("audiences", "expected a list of names", "write it like [billing, reports]")
    for violation in audience_violations(audiences):
        reader.report(violation.path, violation.message, violation.remedy)
    return audiences


def _read_immutable(reader: Reader) -> bool:
    """Returns the `immutable` field, or False if it is absent, and reports a non-boolean value."""
    if (node := _stated(reader, "immutable")) is None:
        return False
    word = node.text.lower() if isinstance(node, Scalar) and node.kind == "bool" else ""
    if word not in ("true", "false"):
        reader.report("immutable", "expected true or false", "write true or false, without quotes")
    return word == "true"


def _read_expiry_ms(reader: Reader) -> int:
    """Returns the expiry as Unix time, or 0 if it is absent or invalid, and reports an invalid one."""
    if (node := _stated(reader, EXPIRY)) is None:
        return 0
    time_ms = parse_time(node.text) if isinstance(node, Scalar) else None
    if time_ms is None:
        reader.report(EXPIRY, "expected a time with its offset", "write it like 2030-01-31T12:00:00Z")
    return time_ms or 0


def _entries(reader: Reader, path: str) -> dict[str, bytes]:
    """Reads the values under `data` or `stringData` as bytes, and reports those that are invalid."""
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
    """Decodes base64, ignoring line breaks: the `base64` program wraps lines, and Kubernetes accepts that."""
    return base64.b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
