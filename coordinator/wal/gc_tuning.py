"""Keeps Python's cyclic garbage collector from scanning objects that cannot be in a cycle.

The state and the log entries have no cycles and are freed by reference counting. But each object counts towards the
next collection, which stops all threads. Loading a state would rescan its objects repeatedly, and a full collection
scans every object in the process (up to 2 s with 30,000 users).
"""

import asyncio
import gc
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

COLLECT_INTERVAL_S: Final = 60.0
COLLECT_OBJECTS_MAX: Final = 100_000  # frequent collections of more would stall heartbeats
_CROWDED_INTERVAL_S: Final = 3600.0  # even counting many objects takes time

_guard = threading.Lock()
_paused = 0
_resume = False


@contextmanager
def paused(*, freeze: bool = False) -> Iterator[None]:
    """Disables automatic garbage collection in all threads within the block. May be nested and used from several
    threads.

    `freeze`: excludes all objects that exist at the end from future collections. Use it for rare work that creates many
    long-lived objects while the process is serving; otherwise the next collection would scan them all at once (a second
    for 100,000 replicas). Cycles that are already garbage are never freed.
    """
    global _paused, _resume
    with _guard:
        if _paused == 0:
            _resume = gc.isenabled()
            gc.disable()
        _paused += 1
    try:
        yield
    finally:
        with _guard:
            if freeze:
                gc.freeze()
            _paused -= 1
            if _paused == 0 and _resume:
                gc.enable()


def prefer_latency() -> None:
    """Tunes the interpreter for latency: short young collections, and rare full ones. Call it once the store is open.

    Existing objects (the recovered state, the code) are never scanned again. Reference counting still frees them; only
    cycles that are already garbage remain. Later cycles are collected while they are young, or after a hundred million
    allocations. The thread switch interval drops from 5 ms to 1 ms, which was measured to halve how long writes wait
    for the thread that encodes a snapshot.
    """
    sys.setswitchinterval(0.001)
    gc.collect()
    gc.freeze()
    gc.set_threshold(5_000, 5, 4000)


async def collect_old_cycles() -> None:
    """Runs full collections while they are short, and otherwise when the number of objects has doubled, because the
    excess may be garbage. After `prefer_latency`, a cycle that outlives two young collections could otherwise stay for
    months, and one frame of a traceback can hold a whole state. Runs until cancelled."""
    survivors = 0
    while True:
        await asyncio.sleep(COLLECT_INTERVAL_S if survivors <= COLLECT_OBJECTS_MAX else _CROWDED_INTERVAL_S)
        if gc.isenabled() and not COLLECT_OBJECTS_MAX < len(gc.get_objects()) < 2 * survivors:
            gc.collect()
            survivors = len(gc.get_objects())
