"""The object store: buckets, object metadata, the nodes that hold chunks, and repair."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("buckets", "holders", "objects", "repair"),
    api=("buckets", "holders", "objects", "repair"),
)
