"""Mounts the views of one container. Only one thread may call the methods, which block and raise OSError.

A slot has a root of its own: a read-only tmpfs with the container's directories, and with the user's from an overlay
on the FUSE file system. The overlay is mounted in the server's namespace, which the container cannot reach. While a
slot's root is stacked on the container's, an `exec` starts in it, so the container needs no further privilege.
"""

import contextlib
import ctypes
import os
import socket
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches.views import system
from cloudless.batch.core.facts import OF_NODE, Layout, is_below
from cloudless.core import batch_variables
from cloudless.host import linux

_OPEN_TREE, _MOVE_MOUNT, _FSOPEN, _FSCONFIG, _FSMOUNT = 428, 429, 430, 431, 432  # on every architecture
_AT_FDCWD, _AT_RECURSIVE, _NO_FOLLOW = -100, 0x8000, 0x100
_CLONE, _FROM_DESCRIPTOR, _CREATE = 1 | os.O_CLOEXEC, 4, 6
_NO_SUID_NO_DEVICES: Final = 6
_REMOUNT, _READ_ONLY, _UNBINDABLE = 0x1020, 1, 1 << 17
# Without `volatile`, each unmount would sync the whole disk.
_OVERLAY: Final = "lowerdir=lower,upperdir={0}/upper,workdir={0}/work,userxattr,volatile,index=off,xino=off"
_DIRECTORY: Final = os.O_PATH | os.O_DIRECTORY


def _call(number: int, *arguments: int | bytes | None) -> int:
    words = (ctypes.c_long(word) if isinstance(word, int) else word for word in arguments)
    return linux.checked(linux.libc.syscall(ctypes.c_long(number), *words))


def _clone(path: str, flags: int = 0) -> int:
    """Returns a copy of the mount at the path, which is not attached yet."""
    return _call(_OPEN_TREE, _AT_FDCWD, os.fsencode(path), _CLONE | _NO_FOLLOW | flags)


def _attach(mount: int, path: str) -> None:
    _call(_MOVE_MOUNT, mount, b"", _AT_FDCWD, os.fsencode(path), _FROM_DESCRIPTOR)


def _new_tmpfs() -> int:
    context = _call(_FSOPEN, b"tmpfs", 1)
    try:
        _call(_FSCONFIG, context, _CREATE, None, None, 0)
        return _call(_FSMOUNT, context, 1, _NO_SUID_NO_DEVICES)
    finally:
        os.close(context)


def own_directories() -> None:
    """Gives the calling thread a root and a working directory of its own, which entering a namespace needs."""
    os.unshare(os.CLONE_FS)


class Mounts:
    """`server` and `container` are the ids of the FUSE server and the container's first process."""

    def __init__(self, layout: Layout, *, server: int, container: int) -> None:
        self._layout, self._files = layout, contextlib.ExitStack()
        self._own = self._namespace("thread-self", "root")
        self._server, self._container = self._namespace(server, "cwd"), self._namespace(container, "root")
        self._roots: dict[int, int] = {}
        self._host = _take_users_host_name(container)
        with self._inside(self._container):
            self.places, self.image_links = _places_of(layout), system.links_to_image(layout)

    def close(self) -> None:
        self._files.close()

    def _open(self, path: str, flags: int) -> int:
        self._files.callback(os.close, descriptor := os.open(path, flags))
        return descriptor

    def _namespace(self, process: int | str, directory: str) -> tuple[int, int]:
        return self._open(f"/proc/{process}/ns/mnt", os.O_RDONLY), self._open(
            f"/proc/{process}/{directory}", _DIRECTORY
        )

    @contextlib.contextmanager
    def _inside(self, place: tuple[int, int]) -> Iterator[None]:
        """Enters a namespace, with the directory as the root. Nothing may be imported there."""
        try:
            _enter(*place)
            yield
        finally:
            _enter(*self._own)

    def stack_root(self, slot: int) -> int:
        """Makes a root for the slot, in which the next `exec` starts. Returns the root's device."""
        with self._inside(self._container), contextlib.ExitStack() as stack:
            links = {name: os.readlink(name) for name in os.listdir() if os.path.islink(name)}
            replaced = set(self.places).difference(
                self._layout.system_directories
            )  # the slot's shell needs those first
            names = [name for name in os.listdir() if name not in links and f"/{name}" not in replaced]
            trees = {name: _clone(name, _AT_RECURSIVE) for name in names}
            moved = (name for name in ("etc", "usr") if f"/{name}" in self._layout.system_directories)
            trees |= {OF_NODE[1:] + name: _clone(name, _AT_RECURSIVE) for name in moved}
            for tree in trees.values():
                stack.callback(os.close, tree)
            self._files.callback(os.close, root := _new_tmpfs())
            _attach(root, "/")
            self._roots[slot] = root
            _enter(self._container[0], root)
            os.chmod("/", 0o755)  # noqa: S103
            for name, tree in trees.items():
                (os.mkdir if stat.S_ISDIR(os.fstat(tree).st_mode) else os.mknod)(name)
                _attach(tree, name)
            for name, target in (self._layout.links | links).items():
                if name not in trees and "/" not in name:
                    os.symlink(target, name)
            of_host = system.host_files(self._host) if self._host else {}
            for name, text in (system.accounts(self._layout) | of_host).items():
                Path(OF_NODE + name).write_bytes(os.fsencode(text))
                os.chmod(OF_NODE + name, 0o644)
            for name in of_host:
                for path in filter(os.path.isfile, (f"/etc/{name}", f"{OF_NODE}etc/{name}")):
                    stack.callback(os.close, file := _clone(OF_NODE + name))
                    _attach(file, os.path.realpath(path))
            for place in self.places:
                os.makedirs(place, 0o755, exist_ok=True)
            linux.mount("", Path("/"), flags=_REMOUNT | _READ_ONLY | _NO_SUID_NO_DEVICES)
            linux.mount("", Path("/"), flags=_UNBINDABLE)  # so that later slots get no copy of it
        return os.fstat(root).st_dev

    def move_root(self, slot: int, directory: str) -> None:
        """Moves the slot's root from the container's to a directory there. Its processes keep it. If roots stayed
        stacked, `..` would lead from one into the next."""
        with self._inside(self._container):
            if slot in self._roots:
                os.makedirs(directory, exist_ok=True)
                _attach(self._roots[slot], directory)

    def link_system(self, slot: int) -> None:
        """Replaces the container's directories, such as /bin, where the user's system has links."""
        if self._layout.system is None:
            return
        with self._inside((self._container[0], self._roots[slot])):
            linux.mount("", Path("/"), flags=_REMOUNT | _NO_SUID_NO_DEVICES)
            for name, target in self._layout.system.links.items():
                if os.path.isdir(path := Path("/", name)):
                    linux.detach_mounts(path)
                    path.rmdir()
                path.symlink_to(target)
            linux.mount("", Path("/"), flags=_REMOUNT | _READ_ONLY | _NO_SUID_NO_DEVICES)

    def adopt_root(self, slot: int, directory: str) -> int:
        """Takes over the root that an earlier agent has moved to the directory. Returns its device."""
        with self._inside(self._container):
            if not os.path.ismount(directory):
                raise FileNotFoundError(directory)
            self._roots[slot] = self._open(directory, _DIRECTORY)
        return os.fstat(self._roots[slot]).st_dev

    def mount_view(self, slot: int) -> None:
        """Replaces the user's directories in the slot's root with those of a new overlay on `SLOT/upper`."""
        with contextlib.ExitStack() as stack:
            trees = {}
            with self._inside(self._server):
                linux.mount(
                    "view", Path("merged"), "overlay", flags=_NO_SUID_NO_DEVICES, options=_OVERLAY.format(slot).encode()
                )
                try:
                    os.chroot("merged")  # the client decides where its links lead
                    for place in self.places:
                        trees[place] = _clone(place)
                        stack.callback(os.close, trees[place])
                finally:
                    _enter(*self._server)
                    linux.detach_mounts(Path("merged"))
            with self._inside((self._container[0], self._roots[slot])):
                for place, tree in trees.items():
                    linux.detach_mounts(Path(place))
                    _attach(tree, place)


def _take_users_host_name(container: int) -> str:
    """Gives the container the user's host name, which only own machines know. Returns it, or "" if that cannot be.
    The calling thread keeps that name too, because an agent without root could not return to its own."""
    namespace = f"/proc/{container}/ns/uts"
    with contextlib.suppress(OSError):
        name = batch_variables.host_in(batch_shell.sealed_variables(container))
        if name and not os.path.samefile(namespace, "/proc/self/ns/uts"):
            with open(namespace, "rb") as file:
                os.setns(file, os.CLONE_NEWUTS)
            socket.sethostname(name)
            return name
    return ""


def _enter(namespace: int, root: int) -> None:
    os.setns(namespace, os.CLONE_NEWNS)
    os.fchdir(root)
    os.chroot(".")


def _places_of(layout: Layout) -> Sequence[str]:
    """Returns the user's directories that are mounted in the container whose root this is."""
    found: list[str] = []
    required = {*layout.required, *layout.system_directories}
    for place in sorted({*layout.places, *required}):
        if place == "/" or place != os.path.abspath(place):
            continue
        is_taken = os.path.islink(place) or (os.path.isdir(place) and bool(os.listdir(place)))
        if (place in required or not is_taken) and not any(is_below(place, above) for above in found):
            found.append(place)
    return found
