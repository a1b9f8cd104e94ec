"""Defines and validates config maps. Each class has the fields of its message in configmap.proto."""

from __future__ import annotations

import base64
import dataclasses
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.file import is_key
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation

DATA_BYTES_MAX: Final = 2**20  # as in Kubernetes
KEYS_MAX: Final = 4096


@quick_frozen
class ConfigMapSpec:
    """Holds a config map's values by key. A key is in only one of the two maps."""

    data: Mapping[str, str] = dataclasses.field(default_factory=dict)
    binary_data: Mapping[str, str] = dataclasses.field(default_factory=dict)
    immutable: bool = False


@quick_frozen
class ConfigMap:
    metadata: Metadata = Metadata()
    spec: ConfigMapSpec = ConfigMapSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    size_bytes: int = 0


def size_bytes(spec: ConfigMapSpec) -> int:
    """Returns the size of the keys and values, with binary values decoded."""
    text = sum(len(key) + len(value.encode(errors="surrogatepass")) for key, value in spec.data.items())
    return text + sum(len(key) + len(value.rstrip("=")) * 3 // 4 for key, value in spec.binary_data.items())


def validate_config_map(metadata: Metadata, spec: ConfigMapSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata, dotted=True)
    keys, size = len(spec.data) + len(spec.binary_data), size_bytes(spec)
    if keys > KEYS_MAX or size > DATA_BYTES_MAX:
        remedy = f"use at most 1 MiB in {KEYS_MAX} keys; put larger data in an image or a volume"
        yield Violation("spec", f"the config map has {size} bytes in {keys} keys", remedy)
        return
    for field, values in (("data", spec.data), ("binaryData", spec.binary_data)):
        for key in values:
            if not is_key(key) or key.startswith(".."):
                remedy = "use at most 253 letters, digits, -, _ and ., not beginning with .."
                yield Violation(f"spec.{field}.{key[:80]}", f"{key[:80]!r} is not a valid key", remedy)
    for key, value in spec.binary_data.items():
        here = f"spec.binaryData.{key[:80]}"
        if key in spec.data:
            yield Violation(here, f"the key {key[:80]!r} is also in data", "remove one of the two")
        try:
            base64.b64decode(value.replace("\r", "").replace("\n", ""), validate=True)
        except ValueError:
            yield Violation(here, "the value is not base64", "encode it, or put the plain text under data")
