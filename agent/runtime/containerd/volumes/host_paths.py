"""Prepares the hostPath volumes of a container. Blocks: call it in a thread."""

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.volumes.sub_paths import SubPaths
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.nodes.host_access import is_written
from cloudless.core.spec import Container, HostPathVolume
from cloudless.errors import FailedPrecondition

UNAVAILABLE: Final = "HostPathUnavailable"

_TYPES: Final = {
    "Directory": stat.S_ISDIR,
    "File": stat.S_ISREG,
    "Socket": stat.S_ISSOCK,
    "CharDevice": stat.S_ISCHR,
    "BlockDevice": stat.S_ISBLK,
}
_DIRECTORY: Final = os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


def pin(sandbox: Sandbox, container: Container, access: HostAccess, pins: SubPaths) -> dict[str, Path]:
    """Checks and bind-mounts the container's host paths. Returns, by volume name, a path that stays pinned to the
    checked file until `pins` is released. Raises FailedPrecondition."""
    mounted = {mount.name for mount in container.volume_mounts}
    found = {}
    for volume in sandbox.spec.volumes:
        if (source := volume.host_path) is None or volume.name not in mounted:
            continue
        real = access.path(source.path, writes=is_written(sandbox.spec, volume))
        try:
            if source.type.endswith("OrCreate") and not os.path.lexists(real):
                _create(real, is_file=source.type == "FileOrCreate")
            os.lstat(real)
        except OSError as error:
            raise _unavailable(source, error.strerror or str(error)) from None
        found[volume.name] = pins.bind(sandbox.replica_id, Path("/"), real.lstrip("/"), name=volume.name, create=False)
        kind = source.type.removesuffix("OrCreate")
        if kind and not _TYPES[kind](found[volume.name].stat().st_mode):
            raise _unavailable(source, f"it is not of type {kind}")
    return found


def _create(path: str, *, is_file: bool) -> None:
    """Creates the path with the kubelet's modes, without following a symbolic link."""
    *parents, name = path.strip("/").split("/")
    with contextlib.ExitStack() as opened:
        directory = os.open("/", _DIRECTORY)
        opened.callback(os.close, directory)
        for part in parents if is_file else [*parents, name]:
            is_new = not is_file and _make_directory(part, directory)
            directory = os.open(part, _DIRECTORY, dir_fd=directory)
            opened.callback(os.close, directory)
            if is_new:  # set the mode regardless of the agent's umask
                os.chmod(f"/proc/self/fd/{directory}", 0o755)  # noqa: S103
        if is_file:
            with contextlib.suppress(FileExistsError):
                file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, dir_fd=directory, mode=0o600)
                opened.callback(os.close, file)
                os.fchmod(file, 0o644)


def _make_directory(name: str, parent: int) -> bool:
    """Creates a directory, and returns False if the name already exists."""
    try:
        os.mkdir(name, 0o700, dir_fd=parent)
    except FileExistsError:
        return False
    return True


def _unavailable(source: HostPathVolume, cause: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"cannot mount host path {source.path}: {cause}",
        reason=UNAVAILABLE,
        remedy="create it on the node, or change hostPath.type",
    )
