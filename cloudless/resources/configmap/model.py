"""ConfigMaps and their validation. Each class has the fields of its message in configmap.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class ConfigMapSpec:
    """Values by key. A key is in only one of the two maps."""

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


def validate_config_map(metadata: Metadata, spec: ConfigMapSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
