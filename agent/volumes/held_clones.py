"""Keeps the clones of a standby's last round open, so that the next round reads only the extents that differ from them.

Clones have no name, so they vanish with the agent. A block that is rewritten meanwhile takes space twice. They are
therefore released before the file system fills up, when no round follows, and when the volume is unmounted.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import threading
import time
from pathlib import Path
from typing import Final, NamedTuple

FILES_MAX: Final = 64
# The free space that clones need, in multiples of a floor. Held clones only save reading, so they go before those of a
# pause would be refused.
SPACE_TO_FINISH: Final = 1
SPACE_TO_CLONE: Final = 2
SPACE_TO_HOLD: Final = 3
_HOLD_S: Final = 3600.0
_WATCH_INTERVAL_S: Final = 0.1
_MESSAGE_BYTES_MAX: Final = 2**16


class Held(NamedTuple):
    token: str  # of the round whose moment they have
    clones: dict[int, int]  # descriptors, by the inode of the original


_lock: Final = threading.Lock()
_held: Final[dict[Path, tuple[Held, float]]] = {}  # by mount point, with the time at which they expire
_watching: Final = threading.Lock()


def has_space(descriptor: int, *, factor: int) -> bool:
    """Whether the file system has room for the blocks that are rewritten while clones exist."""
    usage = os.fstatvfs(descriptor)
    floor_bytes = min(max(64 * 2**20, usage.f_blocks * usage.f_frsize // 20), 2**30)
    return usage.f_bavail * usage.f_frsize >= factor * floor_bytes


def send(channel: socket.socket, held: Held) -> None:
    """Passes them between the agent and a worker, on a datagram socket. The caller still closes its own."""
    if held.clones:
        socket.send_fds(channel, [json.dumps([held.token, list(held.clones)]).encode()], list(held.clones.values()))


def receive(channel: socket.socket) -> Held:
    """Does not block."""
    channel.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        message, descriptors, _, _ = socket.recv_fds(channel, _MESSAGE_BYTES_MAX, FILES_MAX)
        token, inodes = json.loads(message)
        for each in descriptors:
            os.set_inheritable(each, False)
        return Held(token, dict(zip(inodes, descriptors, strict=False)))  # fewer arrive at the limit of open files
    return Held("", {})


def hold(mount: Path, held: Held) -> None:
    release(mount)
    if held.clones:
        with _lock:
            _held[mount] = held, time.monotonic() + _HOLD_S
            if _watching.acquire(blocking=False):
                threading.Thread(target=_watch, name="held-clones", daemon=True).start()


def release(mount: Path, *, to: socket.socket | None = None) -> None:
    with _lock:
        held, _ = _held.pop(mount, (Held("", {}), 0.0))
    try:
        if to is not None:
            send(to, held)
    finally:
        for each in held.clones.values():
            os.close(each)


def _watch() -> None:
    while True:
        time.sleep(_WATCH_INTERVAL_S)
        with _lock:
            if not _held:
                _watching.release()
                return
            unwanted = [mount for mount, (held, until_s) in _held.items() if not _may_stay(held, until_s)]
        for mount in unwanted:
            release(mount)


def _may_stay(held: Held, until_s: float) -> bool:
    clone = next(iter(held.clones.values()))
    with contextlib.suppress(OSError):
        os.fstat(clone)  # fails once the file system has, which can be mounted again only without them
        return time.monotonic() < until_s and has_space(clone, factor=SPACE_TO_HOLD)
    return False
