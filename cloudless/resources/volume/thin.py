"""Computes the sizes of thin volumes, which share a pool on their node and take only what they use (ADR 0059)."""

from __future__ import annotations

from typing import Final

from cloudless.resources.volume.model import INITIAL_BYTES, VolumeStatus

FEATURE: Final = "containerd.thin-volumes"
STEP_BYTES: Final = 8 * 2**20  # below the smallest size that can be stated
ROOM_BYTES: Final = 512 * 2**20  # a node gets a new thin volume only if this much of its lent space stays free


def thin_size(used_bytes: int) -> int:
    """Returns how many bytes of its node's lent space a thin volume counts for."""
    return (used_bytes // STEP_BYTES + 1) * STEP_BYTES


def full_size(status: VolumeStatus) -> int:
    """Returns the size that the volume would need as a file system of its own."""
    return size_for(0, status.size_bytes) if status.thin else status.size_bytes


def size_for(stated_bytes: int, content_bytes: int) -> int:
    """Returns the stated size, or a larger one if that leaves no space for a file system's overhead."""
    if stated_bytes >= content_bytes * 5 // 4:
        return stated_bytes
    return ((content_bytes * 5 // 4 + ROOM_BYTES // 2) // INITIAL_BYTES + 1) * INITIAL_BYTES
