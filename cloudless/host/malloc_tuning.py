"""Tunes glibc's malloc to use less memory, because our processes share their device with the workloads."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import functools
import gc
import time
from typing import Final

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8  # of mallopt(3)
_TRIM_INTERVAL_S: Final = 10.0
_COLLECT_EVERY: Final = 360  # quiet intervals
_BUSY_CPU_S: Final = 1.0  # in one interval


def limit_arenas(count: int = 2) -> None:
    """Limits the number of malloc arenas; the default is one per thread. Call it before any thread starts."""
    _call_libc("mallopt", _M_ARENA_MAX, count)


def reuse_large_buffers() -> None:
    """Makes malloc reuse buffers of up to 4 MiB. By default glibc maps and unmaps each buffer of a chunk's size, and
    the page faults cost more than hashing it."""
    _call_libc("mallopt", _M_MMAP_THRESHOLD, 4 * 2**20)
    _call_libc("mallopt", _M_TRIM_THRESHOLD, 32 * 2**20)


def map_large_buffers() -> None:
    """Gives each large buffer pages of its own, which take no memory until they are written. In the heap, it would
    keep the pages resident that freed objects have used. `reuse_large_buffers` ends this."""
    _call_libc("mallopt", _M_MMAP_THRESHOLD, 128 * 2**10)


async def trim_when_quiet(*, collects: bool = True) -> None:
    """Returns freed memory to the system, except under load, which would soon need it again. Runs until cancelled.

    `collects`: also collects reference cycles, which stalls a process with many objects."""
    quiet = 0
    while True:
        before_s = time.process_time()
        await asyncio.sleep(_TRIM_INTERVAL_S)
        quiet = 0 if time.process_time() - before_s >= _BUSY_CPU_S else quiet + 1
        if collects and quiet % _COLLECT_EVERY == 1:
            gc.collect()  # a quiet process allocates too little to trigger a full collection
        if quiet:
            _call_libc("malloc_trim", 0)


def _call_libc(function: str, *arguments: int) -> None:
    """Calls the function of the C library, and does nothing if it is missing."""
    with contextlib.suppress(AttributeError, OSError):  # another C library
        getattr(_libc(), function)(*arguments)


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None)
