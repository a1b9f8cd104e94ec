"""Runs fdatasync in a C thread, so that a busy event loop does not delay it.

A Python thread needs the GIL before and after each sync. Under load it waits milliseconds for it, which makes the disk
look slow. This thread stays in C (`syncer.c`) and communicates through two pipes.
"""

import asyncio
import ctypes
import os
import struct
import threading
from collections.abc import Callable
from importlib.util import find_spec
from typing import Final

MODULE: Final = "cloudless.coordinator.wal._syncer"
_REQUEST: Final = struct.Struct("=i")
_ANSWER: Final = struct.Struct("=qq")

type Synced = Callable[[OSError | None, float], None]
"""Called with a sync's error, or None, and its duration in seconds."""


class Syncer:
    """Runs one sync at a time in its thread. Made by `Syncer.open`; all methods and callbacks belong to the event
    loop."""

    def __init__(self, serve: Callable[[int, int], object]) -> None:
        """Starts the sync thread, with pipes for its requests and answers."""
        self._loop = asyncio.get_running_loop()
        self._synced: Synced | None = None  # the callback of the sync in progress
        self._waiting: list[asyncio.Future[None]] = []
        requests, self._requests = os.pipe()
        self._answers, answers = os.pipe()
        self._loop.add_reader(self._answers, self._answered)
        threading.Thread(target=_run, args=(serve, requests, answers), name="cloudless-sync", daemon=True).start()

    @classmethod
    def open(cls) -> Syncer | None:
        """Starts a syncer, or returns None if the C extension was not built, because the installation had no
        compiler."""
        found = find_spec(MODULE)
        if found is None or found.origin is None:
            return None
        return cls(ctypes.CDLL(found.origin).syncer_serve)

    def sync(self, descriptor: int, synced: Synced) -> None:
        """Begins to sync a file, which has to stay open until `synced` is called."""
        assert self._synced is None, "a sync is under way"
        os.write(self._requests, _REQUEST.pack(descriptor))
        self._synced = synced

    async def join(self) -> None:
        """Waits until no sync is in progress."""
        while self._synced is not None:
            self._waiting.append(self._loop.create_future())
            await self._waiting[-1]

    def close(self) -> None:
        """Stops the thread. The callback of a sync in progress is not called. Call it only once."""
        self._loop.remove_reader(self._answers)
        os.close(self._requests)
        os.close(self._answers)

    def _answered(self) -> None:
        """Reads a finished sync's result from the thread, wakes the waiters, and calls its callback."""
        number, took_ns = _ANSWER.unpack(os.read(self._answers, _ANSWER.size))
        synced, self._synced = self._synced, None
        assert synced is not None
        while self._waiting:
            if not (waiting := self._waiting.pop()).done():
                waiting.set_result(None)
        synced(OSError(number, os.strerror(number)) if number else None, took_ns / 1e9)


def _run(serve: Callable[[int, int], object], requests: int, answers: int) -> None:
    """Runs `serve` on the two pipes until it returns, and then closes them."""
    serve(requests, answers)
    os.close(requests)
    os.close(answers)
