"""The threshold at which a coordinator's disk counts as nearly full: other writers stop, and users are warned."""

from __future__ import annotations

from typing import Final

LEFT_BYTES_MIN: Final = 2 * 10**9  # as the alert CloudlessLogDiskFilling has it
SMALL_DISK_SHARE: Final = 10  # of a small disk, a tenth


def nearly_full(*, free_bytes: int, total_bytes: int) -> bool:
    """Whether what is left belongs to the log. Without room for it, no write is accepted."""
    return free_bytes < min(LEFT_BYTES_MIN, total_bytes // SMALL_DISK_SHARE)
