"""Keeps the clones of a standby's last round open, so that the next round reads only the extents that differ from them.

Clones have no name, so they vanish with the agent. A block that is rewritten meanwhile takes space twice. They are
therefore released before the file system fills up, under a heavy load of writes, when no round follows, and when the
volume is unmounted.
"""

import contextlib
import json
import os
import socket
import threading
import time
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.agent.volumes.write_load import WriteLoad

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
    is_busy: bool = False  # clones were given up under a heavy load, and no round has seen its end


class _Holding(NamedTuple):
    held: Held
    until_s: float
    load: WriteLoad


_lock: Final = threading.Lock()
_held: Final[dict[Path, _Holding]] = {}  # by mount point
_busy: Final[set[Path]] = set()
_watching: Final = threading.Lock()


def has_space(descriptor: int, *, factor: int) -> bool:
    """Returns whether the file system has room for the blocks that are rewritten while clones exist."""
    usage = os.fstatvfs(descriptor)
    floor_bytes = min(max(64 * 2**20, usage.f_blocks * usage.f_frsize // 20), 2**30)
    return usage.f_bavail * usage.f_frsize >= factor * floor_bytes


def send(channel: socket.socket, held: Held) -> None:
    """Passes clones between the agent and a worker, on a datagram socket. The caller still closes its own."""
    if held.clones or held.is_busy:
        message = json.dumps([held.token, list(held.clones), held.is_busy]).encode()
        socket.send_fds(channel, [message], list(held.clones.values()))


def receive(channel: socket.socket) -> Held:
    """Returns the clones that wait on the socket, or none. Does not block."""
    channel.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        message, descriptors, _, _ = socket.recv_fds(channel, _MESSAGE_BYTES_MAX, FILES_MAX)
        token, inodes, is_busy = json.loads(message)
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        # Fewer descriptors arrive at the limit of open files.
        return Held(token, dict(zip(inodes, descriptors, strict=False)), is_busy)
    return Held("", {})


def hold(mount: Path, held: Held) -> None:
    """Replaces the clones held for a mount, and starts the thread that closes them later."""
    release(mount)
    with _lock:
        if held.is_busy:
            _busy.add(mount)
        if held.clones:
            _held[mount] = _Holding(held, time.monotonic() + _HOLD_S, WriteLoad(_size_bytes(held)))
            if _watching.acquire(blocking=False):
                threading.Thread(target=_watch, name="held-clones", daemon=True).start()


def release(mount: Path, *, to: socket.socket | None = None) -> None:
    """Closes the clones that are held for a mount, after sending them to the socket `to` if it is given."""
    with _lock:
        held = _held.pop(mount).held if mount in _held else Held("", {})
        held = held._replace(is_busy=mount in _busy)
        _busy.discard(mount)
    try:
        if to is not None:
            send(to, held)
    finally:
        _close(held)


def _close(held: Held) -> None:
    for descriptor in held.clones.values():
        os.close(descriptor)


def _size_bytes(held: Held) -> int:
    """Returns the total apparent size of the held clones, or 0 if any cannot be read."""
    with contextlib.suppress(OSError):
        return sum(os.fstat(clone).st_size for clone in held.clones.values())
    return 0  # the file system has failed, which the watcher finds too


def _watch() -> None:
    """Periodically closes the clones that may not stay open, until none is held."""
    while True:
        time.sleep(_WATCH_INTERVAL_S)
        with _lock:
            if not _held:
                _watching.release()
                return
            # They are closed under the lock, so that an unmount after `release` finds none still open.
            for mount in [point for point in _held if not _may_stay(point)]:
                _close(_held.pop(mount).held)


def _may_stay(mount: Path) -> bool:
    """Returns whether a mount's clones may stay open; marks it as busy under a heavy write load."""
    held, until_s, load = _held[mount]
    clone, now_s = next(iter(held.clones.values())), time.monotonic()
    with contextlib.suppress(OSError):
        os.fstat(clone)  # fails once the file system has, which can be mounted again only without them
        usage = os.fstatvfs(clone)
        if load.is_heavy(usage.f_bavail * usage.f_frsize, now_s=now_s):
            _busy.add(mount)
            return False
        return now_s < until_s and has_space(clone, factor=SPACE_TO_HOLD)
    return False
