"""Implements user namespaces (`hostUsers: false`): a replica's ids are unused on the host and own its files.

The image's layers are neither copied nor changed. The root file system is built from id-mapped clones of them
(mount_setattr(2); overlayfs supports these since Linux 5.19). The clones are needed only until it is mounted.
"""

import contextlib
import copy
import ctypes
import functools
import os
import struct
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.agent.network import namespaces
from cloudless.agent.runtime import ids
from cloudless.agent.runtime.containerd.api import types_pb2
from cloudless.core.rules.security import USERS_OF_A_NAMESPACE
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.commands import run_command

_SYS_OPEN_TREE, _SYS_MOVE_MOUNT, _SYS_MOUNT_SETATTR = 428, 429, 442  # the same on every architecture
_AT_FDCWD, _AT_EMPTY_PATH = -100, 0x1000
_OPEN_TREE_CLONE, _MOVE_MOUNT_F_EMPTY_PATH, _MOUNT_ATTR_IDMAP = 1, 4, 0x0010_0000
_TRIAL_TIMEOUT_S: Final = 10

_run = functools.partial(run_command, timeout_s=_TRIAL_TIMEOUT_S)


@dataclass(frozen=True, slots=True)
class UserNamespace:
    """Describes a replica's user namespace. `namespace`: the file that the replica's user namespace is bound to.
    `first_id`: the host uid of its user 0. `layers`: a directory for the clones, used during a start."""

    namespace: Path
    first_id: int
    layers: Path


def ensure(users: UserNamespace) -> None:
    """Creates the user namespace if it is missing, as after a reboot. Raises FailedPrecondition."""
    if namespaces.exists(users.namespace):
        return
    try:
        namespaces.create_users(users.namespace, first_id=users.first_id, count=USERS_OF_A_NAMESPACE)
    except OSError as error:
        raise _unsupported_error(error) from None


def shifted(mounts: Sequence[Any], users: UserNamespace) -> Sequence[types_pb2.Mount]:
    """Returns a snapshot's mounts, id-mapped for the replica. Call `release` once they are mounted. Raises
    FailedPrecondition(reason="FeatureMissing")."""
    if len(mounts) != 1 or mounts[0].type != "overlay":
        raise FailedPrecondition("hostUsers: false requires the overlayfs snapshotter", reason="FeatureMissing")
    release(users.layers)
    options = dict(option.partition("=")[::2] for option in mounts[0].options)
    clones = []
    try:
        namespace = os.open(users.namespace, os.O_RDONLY | os.O_CLOEXEC)
        try:
            for number, layer in enumerate(options["lowerdir"].split(":")):
                clones.append(users.layers / str(number))
                clones[-1].mkdir(parents=True, mode=0o711)
                _clone(layer, clones[-1], namespace)
        finally:
            os.close(namespace)
        upper = os.stat(options["upperdir"])
        if upper.st_uid < users.first_id:  # a kept layer has its owner already
            os.chown(options["upperdir"], users.first_id + upper.st_uid, users.first_id + upper.st_gid)
    except OSError as error:
        release(users.layers)
        raise _unsupported_error(error) from None
    return with_overlay_options(mounts[0], lowerdir=":".join(map(str, clones)))


def with_overlay_options(overlay: types_pb2.Mount, **options: str) -> list[types_pb2.Mount]:
    """Returns a snapshot's mounts: a copy of its overlay, in which these options are replaced or added."""
    changed = copy.deepcopy(overlay)
    kept = [option for option in overlay.options if option.partition("=")[0] not in options]
    changed.options[:] = [*kept, *(f"{name}={value}" for name, value in options.items())]
    return [changed]


def mount_mapped(source: Path, target: Path, users: UserNamespace) -> None:
    """Mounts a directory whose owners are the ids that the replica sees. Raises OSError."""
    with users.namespace.open("rb", buffering=0) as namespace:
        _clone(str(source), target, namespace.fileno())


def release(layers: Path) -> None:
    """Unmounts the clones. Mounts built from them keep working. Idempotent."""
    with contextlib.suppress(FileNotFoundError):
        for name in os.listdir(layers):
            linux.detach_mounts(layers / name)
            (layers / name).rmdir()
        layers.rmdir()


@functools.cache
def why_not(directory: Path, *, state: Path) -> str:
    """Returns why this node cannot give replicas user namespaces; empty if it can. Tries every step under `directory`,
    only once, because the kernel does not change. `state`: containerd's state directory, which such a container's root
    must traverse to reach its file system."""
    for folder in (state, *state.parents):
        with contextlib.suppress(OSError):
            if not folder.stat().st_mode & 0o001:
                return f"{folder} contains containerd's state and is accessible only to its owner"
    try:
        with tempfile.TemporaryDirectory(dir=directory, prefix=".users-") as scratch:
            place = Path(scratch)
            users = UserNamespace(place / "namespace", ids.CONTAINERS[0], place / "layers")
            for name in ("lower", "upper", "work", "merged"):
                (place / name).mkdir()
            options = [f"{name}dir={place / name}" for name in ("lower", "upper", "work")]
            try:
                ensure(users)
                (mount,) = shifted([types_pb2.Mount(type="overlay", source="overlay", options=options)], users)
                _run("mount", "-t", "overlay", "-o", ",".join(mount.options), "overlay", str(place / "merged"))
                # A container needs its own /proc, which the kernel refuses to mount if parts of the host's are hidden.
                inside = ("unshare", "--mount-proc", "--pid", "--fork", "--", "true")
                _run("nsenter", f"--user={users.namespace}", "--", *inside)
            finally:
                linux.detach_mounts(place / "merged")
                release(users.layers)
                namespaces.remove(users.namespace)
    except FailedPrecondition as error:
        return error.message
    except OSError as error:
        return f"{error}"
    return ""


def _clone(layer: str, target: Path, namespace: int) -> None:
    """Mounts a directory at `target`, id-mapped by the user namespace."""
    flags = _OPEN_TREE_CLONE | os.O_CLOEXEC
    tree = linux.checked(linux.libc.syscall(_SYS_OPEN_TREE, _AT_FDCWD, os.fsencode(layer), flags), "open_tree")
    try:
        wanted = struct.pack("=QQQQ", _MOUNT_ATTR_IDMAP, 0, 0, namespace)
        size = ctypes.c_size_t(len(wanted))
        linux.checked(linux.libc.syscall(_SYS_MOUNT_SETATTR, tree, b"", _AT_EMPTY_PATH, wanted, size), "mount_setattr")
        moving = (tree, b"", _AT_FDCWD, os.fsencode(target), _MOVE_MOUNT_F_EMPTY_PATH)
        linux.checked(linux.libc.syscall(_SYS_MOVE_MOUNT, *moving), "move_mount")
    finally:
        os.close(tree)


def _unsupported_error(error: OSError) -> FailedPrecondition:
    cause = error.strerror or str(error)
    return FailedPrecondition(f"this kernel cannot give a replica a user namespace: {cause}", reason="FeatureMissing")
