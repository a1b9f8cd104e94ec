"""Freezes a file system on request, as a process of its own, and always thaws it: when asked, at a deadline, or when
its parent is gone. The kernel itself keeps a file system frozen after the process that froze it has died.

    python freeze_guard.py DESCRIPTOR

Input: a line with the longest pause in seconds (0: any), then a line to thaw; repeatedly. Output for each: "frozen" or
"failed ERRNO", then "held SECONDS" or "missed SECONDS". It imports only the standard library, to start fast.
"""

import errno
import fcntl
import os
import select
import signal
import sys
import time

_FIFREEZE, _FITHAW = 0xC004_5877, 0xC004_5878


def is_mount_root(descriptor: int) -> bool:
    """Returns whether the directory is the root of a mounted file system, and not a bare mount point."""
    return os.fstat(descriptor).st_dev != os.stat("..", dir_fd=descriptor).st_dev


def thaw(descriptor: int) -> bool:
    """Thaws the file system, and returns whether it was frozen."""
    try:
        fcntl.ioctl(descriptor, _FITHAW, 0)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return False
    return True


def _read_line() -> bytes:
    """Reads a line of the input, a byte at a time: the next request may already follow, and `select` must see it."""
    line = b""
    while not line.endswith(b"\n") and (byte := os.read(0, 1)):
        line += byte
    return line


def _serve(descriptor: int) -> None:
    """Freezes the file system for each request on stdin, thaws it, and reports whether it held."""
    while request := _read_line():
        limit_s, started_s = float(request), time.monotonic()
        try:
            if not is_mount_root(descriptor):
                raise OSError(errno.ENODEV, "not mounted")
            fcntl.ioctl(descriptor, _FIFREEZE, 0)
        except OSError as error:
            os.write(1, b"failed %d\n" % (error.errno or errno.EIO))
            return
        try:
            os.write(1, b"frozen\n")
            left_s = max(0.0, started_s + limit_s - time.monotonic()) if limit_s else None
            asked = bool(select.select([0], [], [], left_s)[0])
        finally:
            held = thaw(descriptor)
        os.write(1, b"%s %f\n" % (b"held" if asked and held else b"missed", time.monotonic() - started_s))
        _read_line()


if __name__ == "__main__":
    for ignored in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(ignored, signal.SIG_IGN)
    try:
        _serve(int(sys.argv[1]))
    except BrokenPipeError:
        sys.exit(1)
