"""Tunes glibc's malloc to use less memory, because the agent shares its device with the workloads."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
from typing import Final

_ARENA_MAX: Final = -8  # M_ARENA_MAX of mallopt(3)
_HEAPS: Final = 2
_SETTLED_S: Final = 10.0


def limit_arenas() -> None:
    """Limits malloc to two arenas instead of one per thread. Call before any thread starts."""
    with contextlib.suppress(AttributeError, OSError):
        ctypes.CDLL(None).mallopt(_ARENA_MAX, _HEAPS)


def trim_later() -> None:
    """Schedules `malloc_trim`, to return the memory freed after startup to the system."""
    with contextlib.suppress(AttributeError, OSError):
        asyncio.get_running_loop().call_later(_SETTLED_S, ctypes.CDLL(None).malloc_trim, 0)
