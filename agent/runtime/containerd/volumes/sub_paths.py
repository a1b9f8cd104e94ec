"""Mounts a file or directory within a volume that containers can write to.

A container can replace any part of the path with a symbolic link at any moment, so the runtime never gets that path.
The agent opens one name after the other without following links, and bind-mounts the open file at a private path. The
runtime mounts that, and the bind is released once the container has started.

The binds lead into users' data, so neither they nor any of their parent directories are ever deleted recursively.
"""

import contextlib
import ctypes
import errno
import os
import secrets
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.core.rules.file import path_parts, relative_path_problem
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

_MS_BIND: Final = 0x1000
_ROOT: Final = "root."


class SubPaths:
    """Pins subPaths with bind mounts. Blocks: call it in a thread. Calls for one replica must not overlap."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def bind(self, replica_id: str, volume: Path, sub_path: str, *, name: str, create: bool) -> Path:
        """Pins the file or directory now at `sub_path`, and returns a path to it that is valid until `release`. `name`
        is the volume's. `create`: make missing directories, with the mode and owner of the volume's root. Raises
        FailedPrecondition (BadSubPath)."""
        what = f"cannot mount the subPath {sub_path!r:.80} of volume {name}"
        if problem := relative_path_problem(sub_path):
            raise FailedPrecondition(f"{what}: it {problem}", reason="BadSubPath")
        try:
            with contextlib.ExitStack() as opened:
                descriptor = os.open(volume, os.O_PATH | os.O_CLOEXEC)
                opened.callback(os.close, descriptor)
                root = os.fstat(descriptor)
                for part in path_parts(sub_path):
                    descriptor = _open(descriptor, part, like=root if create else None)
                    opened.callback(os.close, descriptor)
                    if stat.S_ISLNK(os.fstat(descriptor).st_mode):
                        raise FailedPrecondition(f"{what}: {part!r:.80} is a symbolic link", reason="BadSubPath")
                return self._bind(replica_id, descriptor)
        except OSError as error:
            raise FailedPrecondition(f"{what}: {error.strerror}", reason="BadSubPath") from None

    def bind_root(self, replica_id: str, container: str, pinned: Path) -> Path:
        """Returns another path to a pinned directory, for use as a container's root. runc changes to that path for each
        exec, so it stays as an empty directory when the bind is released with `keep_roots`. Raises OSError."""
        for earlier in (self._folder / replica_id).glob(f"{_ROOT}{container}.*"):
            earlier.rmdir()
        descriptor = os.open(pinned, os.O_PATH | os.O_CLOEXEC)
        try:
            return self._bind(replica_id, descriptor, prefix=f"{_ROOT}{container}.")
        finally:
            os.close(descriptor)

    def release(self, replica_id: str, *, keep_roots: bool = False) -> None:
        """Removes the replica's binds. Idempotent. Containers keep their existing mounts. Raises OSError."""
        own = self._folder / replica_id
        if not own.is_dir():
            return
        for target in list(own.iterdir()):
            linux.detach_mounts(target)
            if not (keep_roots and target.name.startswith(_ROOT)):
                (target.rmdir if target.is_dir() else target.unlink)()
        if not os.listdir(own):
            own.rmdir()

    def release_all(self, *, keep_roots: bool = False) -> None:
        """Releases all binds, including binds left by an agent killed during a start. Raises OSError."""
        if self._folder.is_dir():
            for replica_id in os.listdir(self._folder):
                self.release(replica_id, keep_roots=keep_roots)
            if not os.listdir(self._folder):
                self._folder.rmdir()

    def _bind(self, replica_id: str, descriptor: int, prefix: str = "") -> Path:
        """Bind-mounts an open file at a new, random path of the replica, and returns that path."""
        own = self._folder / replica_id
        for folder in (self._folder, own):
            folder.mkdir(mode=0o711, exist_ok=True)
        target = own / (prefix + secrets.token_hex(16))  # a name that other users of the node cannot guess
        (target.mkdir if stat.S_ISDIR(os.fstat(descriptor).st_mode) else target.touch)()
        source = f"/proc/self/fd/{descriptor}".encode()
        linux.checked(linux.libc.mount(source, os.fsencode(target), None, ctypes.c_ulong(_MS_BIND), None))
        return target


def make_directories(volume: Path, paths: Iterable[str]) -> None:
    """Creates the missing directories, like the volume's root. It leaves out those that it cannot create, as in a full
    volume or below a symbolic link, so that the container still starts."""
    root = volume.stat()
    for path in paths:
        with contextlib.suppress(OSError), contextlib.ExitStack() as opened:
            opened.callback(os.close, descriptor := os.open(volume, os.O_PATH | os.O_CLOEXEC))
            for part in path_parts(path):
                opened.callback(os.close, descriptor := _open(descriptor, part, like=root))


def _open(parent: int, name: str, *, like: os.stat_result | None) -> int:
    """Opens a symbolic link itself, not its target. With `like`, a missing name is created as a directory."""
    try:
        return os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)
    except FileNotFoundError:
        if like is None:
            raise
    try:
        _make_directory(parent, name, like)
    except FileExistsError:  # another replica was faster
        return _open(parent, name, like=None)
    descriptor = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)
    try:
        os.fchown(descriptor, like.st_uid, like.st_gid)
        os.fchmod(descriptor, stat.S_IMODE(like.st_mode))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _make_directory(parent: int, name: str, like: os.stat_result) -> None:
    """Creates a private directory in `parent`, as the owner of `like` if the agent's id is unmapped."""
    try:
        os.mkdir(name, 0o700, dir_fd=parent)
    except OSError as error:
        if error.errno != errno.EOVERFLOW:
            raise
        # The volume is mapped for a user namespace, which has no id for the agent. These calls affect only this thread.
        gid, uid = linux.libc.setfsgid(like.st_gid), linux.libc.setfsuid(like.st_uid)
        try:
            os.mkdir(name, 0o700, dir_fd=parent)
        finally:
            linux.libc.setfsuid(uid)
            linux.libc.setfsgid(gid)
