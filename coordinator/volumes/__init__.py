"""Persistent volumes, their snapshots, and their moves between nodes."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("persistent", "snapshots"),
    api=("persistent", "snapshots"),
)
