"""Linux interfaces that are missing from Python builds made against old headers, such as conda's."""

from __future__ import annotations

import ctypes
import errno
import os
from typing import Final

# The same numbers on every architecture.
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_MFD_CLOEXEC: Final = 1

_libc = ctypes.CDLL(None, use_errno=True)


def open_process(pid: int) -> int:
    """A handle of a process (pidfd_open(2)): who holds it signals or awaits that very process, whoever has its pid
    later. It can be read once the process has exited; the caller closes it. Raises ProcessLookupError, and other
    OSErrors where the kernel (before 5.3) or a filter has none."""
    return _result(_libc.syscall(ctypes.c_long(_PIDFD_OPEN), ctypes.c_long(pid), ctypes.c_long(0)))


def send_signal(process: int, number: int) -> None:
    """To the process of a handle. Raises ProcessLookupError where it has ended."""
    words = map(ctypes.c_long, (_PIDFD_SEND_SIGNAL, process, number, 0, 0))
    _result(_libc.syscall(*words))


def memory_file(name: str) -> int:
    """A file that no disk sees (memfd_create(2)), empty, closed on exec; `name` is for people. Raises OSError where the
    system has none."""
    create = getattr(_libc, "memfd_create", None)
    if create is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    return _result(create(os.fsencode(name), ctypes.c_uint(_MFD_CLOEXEC)))


def sync_filesystem(folder: str) -> None:
    """Writes all that the file system of a folder has in memory to its disk (syncfs(2)). Blocks for as long as that
    takes. Raises OSError, also where something could not be written (since Linux 5.8)."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        _result(_libc.syncfs(ctypes.c_int(descriptor)))
    finally:
        os.close(descriptor)


def _result(value: int) -> int:
    if value < 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))
    return int(value)
