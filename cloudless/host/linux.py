"""Wraps the Linux interfaces that are missing from Python builds made against old headers, such as conda's."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from typing import Final

from cloudless.host import sigsys

_IOPRIO_SET: Final = {("x86_64", 8): 251, ("arm", 8): 30, ("arm", 4): 314, ("riscv64", 8): 30}  # by pointer size
_IOPRIO_WHO_PROCESS: Final = 1
# These system call numbers are equal on all architectures.
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_MFD_CLOEXEC: Final = 1
MNT_DETACH: Final = 2
_AT_FDCWD, _RENAME_EXCHANGE = -100, 2

libc = ctypes.CDLL(None, use_errno=True)
# At import, so that it covers every raw call: those through `libc`, and those of asyncio and other libraries.
sigsys.answer_with_enosys()
EXTENT_LAST, EXTENT_UNWRITTEN, EXTENT_SHARED = 0x1, 0x800, 0x2000
_FIEMAP, _EXTENTS = 0xC020_660B, 1024  # the ioctl, and the extents per request
_FIEMAP_REQUEST, _EXTENT = struct.Struct("=QQIIII"), struct.Struct("=QQQ16xI12x")


def open_process(pid: int) -> int:
    """Opens a pidfd (pidfd_open(2)), which refers to this process even if its pid is reused. It becomes readable when
    the process exits; the caller closes it. Raises ProcessLookupError, or another OSError if the kernel (before 5.3) or
    a seccomp filter does not support the call."""
    return checked(libc.syscall(ctypes.c_long(_PIDFD_OPEN), ctypes.c_long(pid), ctypes.c_long(0)))


def send_signal(process: int, number: int) -> None:
    """Signals the process of a pidfd. Raises ProcessLookupError if it has exited."""
    words = map(ctypes.c_long, (_PIDFD_SEND_SIGNAL, process, number, 0, 0))
    checked(libc.syscall(*words))


def io_priority(thread: int) -> int:
    """Returns one thread's I/O priority (ioprio_get(2)). Raises OSError."""
    return checked(libc.syscall(_ioprio_set_number() + 1, _IOPRIO_WHO_PROCESS, thread))


def set_io_priority(thread: int, value: int) -> None:
    """Sets one thread's I/O priority (ioprio_set(2)). Raises OSError."""
    checked(libc.syscall(_ioprio_set_number(), _IOPRIO_WHO_PROCESS, thread, value))


def _ioprio_set_number() -> int:
    """Returns the system call number of `ioprio_set` on this machine, or raises OSError."""
    machine = os.uname().machine
    key = ("arm" if machine.startswith(("arm", "aarch")) else machine, ctypes.sizeof(ctypes.c_void_p))
    if key not in _IOPRIO_SET:
        raise OSError(errno.ENOSYS, f"ioprio_set is not known for {machine}")
    return _IOPRIO_SET[key]


def memory_file(name: str) -> int:
    """Creates an empty in-memory file (memfd_create(2)) that is closed on exec. `name` is only for display. Raises
    OSError if the system does not support it."""
    create = getattr(libc, "memfd_create", None)
    if create is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    return checked(create(os.fsencode(name), ctypes.c_uint(_MFD_CLOEXEC)))


def sync_filesystem(folder: str) -> None:
    """Flushes the file system that contains this directory to disk (syncfs(2)). Blocks until it is done. Raises
    OSError, since Linux 5.8 also for failed writes."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        checked(libc.syncfs(ctypes.c_int(descriptor)))
    finally:
        os.close(descriptor)


def mount(
    source: str, target: os.PathLike[str], kind: str = "none", *, flags: int, options: bytes | None = None
) -> None:
    """Calls mount(2). Raises OSError."""
    checked(libc.mount(os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), options))


def allocate(descriptor: int, start: int, end: int, *, mode: int = 0) -> None:
    """Calls fallocate(2). Unlike `os.posix_fallocate`, it never falls back to writing the file. Raises OSError."""
    call = getattr(libc, "fallocate64", None) or libc.fallocate
    checked(call(descriptor, mode, ctypes.c_int64(start), ctypes.c_int64(end - start)))


def extents(descriptor: int, start: int = 0) -> Iterator[tuple[int, int, int, int]]:
    """Yields the offset, device position, length and flags of each extent that ends after `start`. Raises OSError."""
    while True:
        request = _FIEMAP_REQUEST.pack(start, 2**63 - 1 - start, 0, 0, _EXTENTS, 0)
        buffer = bytearray(request + bytes(_EXTENTS * _EXTENT.size))
        fcntl.ioctl(descriptor, _FIEMAP, buffer)
        count = _FIEMAP_REQUEST.unpack_from(buffer)[3]
        for logical, physical, length, flags in _EXTENT.iter_unpack(buffer[len(request) :][: count * _EXTENT.size]):
            skipped = max(0, start - logical)
            yield logical + skipped, physical + skipped, length - skipped, flags
            start = logical + length
        if count < _EXTENTS:
            return


def exchange(one: os.PathLike[str], other: os.PathLike[str]) -> None:
    """Swaps two paths atomically (renameat2(2)). Raises OSError."""
    if (call := getattr(libc, "renameat2", None)) is None:
        raise OSError(errno.ENOSYS, "the C library has no renameat2")
    checked(call(_AT_FDCWD, os.fsencode(one), _AT_FDCWD, os.fsencode(other), _RENAME_EXCHANGE))


def detach_mounts(path: os.PathLike[str]) -> None:
    """Lazily unmounts everything that is stacked on `path`. No effect if nothing is mounted there."""
    while libc.umount2(os.fsencode(path), MNT_DETACH) == 0:
        pass


def checked(result: int, what: str = "") -> int:
    """Returns the result of a libc call. Raises OSError if it is negative; `what` prefixes the error's text."""
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{what}: {os.strerror(number)}" if what else os.strerror(number))
    return int(result)


def keep_selinux_domain() -> None:
    """Makes the programs that this process starts run in its own SELinux domain. A policy would move tools such as mkfs
    to domains that may not touch this process's files. Call it before other threads start: they inherit it."""
    if os.path.exists("/sys/fs/selinux/enforce"):
        with (
            contextlib.suppress(OSError),
            open("/proc/self/attr/current", "rb") as current,
            open("/proc/self/attr/exec", "r+b", buffering=0) as following,  # "wb" needs the right to create it
        ):
            following.write(current.read())
