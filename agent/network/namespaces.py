"""Creates network, IPC, UTS and user namespaces that outlive the agent, each bind-mounted to a file.

The kernel keeps a namespace while it is mounted. A network namespace is created in a thread that exits right
afterwards, so no other code of the process runs inside it and no fork is needed (gRPC's threads forbid forking). A
multithreaded process cannot enter a user namespace, so external programs create user namespaces and the network
namespaces that they own.
"""

import contextlib
import ctypes
import errno
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

from cloudless.host import linux
from cloudless.host.files import opened

_CLONE_NEWNET = 0x40000000
_CLONE_FLAGS = {"net": _CLONE_NEWNET, "ipc": 0x08000000, "uts": 0x04000000}
_MS_BIND = 4096


def create(path: Path, *, users: Path | None = None, kind: Literal["net", "ipc", "uts"] = "net") -> None:
    """Binds a new namespace of this kind to `path`, replacing any earlier one. Its owner is the user namespace bound to
    `users`, or else the agent's user namespace. Raises OSError."""

    def make() -> None:
        """Moves this thread into a new namespace, and bind-mounts that to the path."""
        linux.checked(linux.libc.unshare(_CLONE_FLAGS[kind]), "unshare")
        linux.mount(f"/proc/self/task/{threading.get_native_id()}/ns/{kind}", path, flags=_MS_BIND)

    _prepare(path)
    try:
        if users is None:
            _in_thread(make)
        else:
            with _running("nsenter", f"--user={users}", "--", "unshare", f"--{kind}") as pid:
                linux.mount(f"/proc/{pid}/ns/{kind}", path, flags=_MS_BIND)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def create_users(path: Path, *, first_id: int, count: int) -> None:
    """Binds a new user namespace to `path`, replacing any earlier one. Its user and group ids 0 to `count` - 1 map to
    the host's ids starting at `first_id`. Raises OSError."""
    _prepare(path)
    try:
        with _running("unshare", "--user") as pid:
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{pid}/{name}").write_text(f"0 {first_id} {count}\n")
            linux.mount(f"/proc/{pid}/ns/user", path, flags=_MS_BIND)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def exists(path: Path) -> bool:
    """Returns whether a namespace is bound to the path, and not merely an empty file, as after a reboot."""
    try:
        return os.stat(path).st_dev == os.stat("/proc/self/ns/net").st_dev
    except FileNotFoundError:
        return False


def inside[T](path: Path, work: Callable[[], T]) -> T:
    """Runs `work` in a thread of its own inside the namespace. Raises OSError, and the errors of `work`."""

    def enter() -> T:
        """Moves this thread into the network namespace, and returns the result of `work`."""
        with opened(path) as handle:
            linux.checked(linux.libc.setns(handle, _CLONE_NEWNET), str(path))
        return work()

    return _in_thread(enter)


def remove(path: Path) -> None:
    """Unbinds the namespace and removes the file. The kernel frees it when its last process is gone. Idempotent."""
    while linux.libc.umount2(os.fsencode(path), linux.MNT_DETACH) == 0:
        pass
    number = ctypes.get_errno()
    if number not in (errno.EINVAL, errno.ENOENT):
        raise OSError(number, os.strerror(number), str(path))
    path.unlink(missing_ok=True)


def _prepare(path: Path) -> None:
    """Replaces any namespace at the path with an empty file to mount on."""
    remove(path)
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o711)
    path.touch(mode=0o444)


@contextmanager
def _running(*command: str) -> Iterator[int]:
    """Runs a waiting process in the namespaces that `command` sets up, and yields its pid."""
    streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, "--", "cat"], bufsize=0, **streams) as process:  # type: ignore[call-overload]
        try:
            with contextlib.suppress(BrokenPipeError):
                process.stdin.write(b".")
            if process.stdout.read(1) != b".":  # the echo shows that the setup has finished
                words = process.stderr.read(200).decode(errors="replace").strip()
                raise OSError(errno.EPERM, words or f"{command[0]} exited")
            yield process.pid
        finally:
            process.stdin.close()


def _in_thread[T](work: Callable[[], T]) -> T:
    """Runs the work on a new, temporary thread, and returns its result."""
    with ThreadPoolExecutor(1, "network-namespace") as thread:
        return thread.submit(work).result()
