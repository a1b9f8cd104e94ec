"""Creates the IPC namespace, host name and /dev/shm that a replica's containers share, as in a Kubernetes Pod.

Each is a mount in the replica's directory, so it outlives the containers and the agent.
"""

import ctypes
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.network import namespaces
from cloudless.agent.runtime.containerd.oci.idmap import UserNamespace
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

SHM_BYTES_DEFAULT: Final = 64 * 2**20
_MS_NOSUID, _MS_NODEV, _MS_NOEXEC = 2, 4, 8


@dataclass(frozen=True, slots=True)
class SharedNamespaces:
    """Locates a replica's shared namespaces. `ipc`, `uts`: the files that the namespaces are bound to. `shm`: the mount
    point of the tmpfs."""

    ipc: Path
    uts: Path
    shm: Path


def ensure(shared: SharedNamespaces, *, shm_size_bytes: int, users: UserNamespace | None) -> None:
    """Creates the missing mounts, as after a reboot. `shm_size_bytes` 0: the default. Blocks. Raises FailedPrecondition
    (StartFailed)."""
    owner = users.namespace if users else None
    try:
        if not namespaces.exists(shared.ipc):
            namespaces.create(shared.ipc, users=owner, kind="ipc")
        if not namespaces.exists(shared.uts):
            namespaces.create(shared.uts, users=owner, kind="uts")
        if not os.path.ismount(shared.shm):
            _mount_shm(shared.shm, shm_size_bytes or SHM_BYTES_DEFAULT, users.first_id if users else 0)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot create the replica's namespaces and /dev/shm: {error}", reason="StartFailed"
        ) from None


def remove(shared: SharedNamespaces) -> None:
    """Unmounts the namespaces and /dev/shm. Idempotent. The kernel frees the memory when the last container has
    exited."""
    namespaces.remove(shared.ipc)
    namespaces.remove(shared.uts)
    linux.detach_mounts(shared.shm)


def _mount_shm(path: Path, size_bytes: int, owner: int) -> None:
    """Creates the directory, and mounts a tmpfs of this size and owner on it."""
    path.mkdir(exist_ok=True, mode=0o700)
    options = f"mode=1777,size={size_bytes},uid={owner},gid={owner}".encode()
    flags = ctypes.c_ulong(_MS_NOSUID | _MS_NODEV | _MS_NOEXEC)
    linux.checked(linux.libc.mount(b"shm", os.fsencode(path), b"tmpfs", flags, options), str(path))
