"""Defines when a coordinator's disk counts as nearly full: other writers stop, and users are warned."""

from __future__ import annotations

from typing import Final

LEFT_BYTES_MIN: Final = 2 * 10**9  # same threshold as the alert CloudlessLogDiskFilling
SMALL_DISK_SHARE: Final = 10  # on a small disk, the threshold is a tenth of its size


def reserve_bytes(total_bytes: int) -> int:
    """Returns the bytes to keep free: a fixed amount, or a share of a small disk if that is less."""
    return min(LEFT_BYTES_MIN, total_bytes // SMALL_DISK_SHARE)


def nearly_full(*, free_bytes: int, total_bytes: int) -> bool:
    """Returns whether the remaining space must be reserved for the log, which accepts no writes on a full disk."""
    return free_bytes < reserve_bytes(total_bytes)
