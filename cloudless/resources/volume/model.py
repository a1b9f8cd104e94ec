"""Volumes and their validation. Each class has the fields of its message in volume.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class VolumeSpec:
    """What is asked of a persistent volume."""

    size_bytes: int = quantity("bytes", key="size")
    node: str = ""


@quick_frozen
class PersistentVolume:
    metadata: Metadata = Metadata()
    spec: VolumeSpec = VolumeSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_volume(metadata: Metadata, spec: VolumeSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
