"""Keeps the TLS buffers of thousands of connections out of resident memory."""

from __future__ import annotations

import contextlib
import ctypes
import functools
from typing import Final

CONNECTIONS_MIN: Final = 500  # below, the buffers do not matter, and large messages are faster from the heap
_M_MMAP_THRESHOLD: Final = -3  # mallopt(3)
_TLS_BUFFER_BYTES: Final = 256 * 2**10


@functools.cache
def map_large_buffers() -> None:
    """uvloop gives each TLS connection a read buffer, of which an agent's messages use one page. glibc raises its mmap
    threshold above that size as large messages are freed, and then serves the buffers from pages that are resident
    already. A fixed threshold gives each an untouched mapping. Other C libraries have no such setting."""
    with contextlib.suppress(AttributeError, OSError):
        ctypes.CDLL(None).mallopt(_M_MMAP_THRESHOLD, _TLS_BUFFER_BYTES)
