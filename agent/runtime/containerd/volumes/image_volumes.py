"""Populates volumes from the image: its own `VOLUME`s, and ephemeral volumes with `fromImage`."""

import contextlib
import os
import posixpath
import shutil
import stat
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.agent.runtime.containerd.volumes import storage
from cloudless.agent.runtime.containerd.volumes.rootfs import Entry, RootFilesystem
from cloudless.agent.runtime_api import VolumesRequested
from cloudless.agent.volumes import fs_group
from cloudless.core.containers.temporary_paths import is_temporary
from cloudless.core.rules.volume import mount_path_problem
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.core.translated import image_volumes as keeping
from cloudless.errors import FailedPrecondition, InvalidArgument

IMAGE_VOLUMES_MAX: Final = 64
_REQUESTED_MAX: Final = 8  # limits the status size; the replica's successor requests the remaining volumes


@dataclass(frozen=True, slots=True)
class Seed:
    """Describes a copy of the image's directory `path` to `volume`. `marker` exists once the copy is complete."""

    path: str
    volume: Path
    marker: Path
    group: int | None = None  # fsGroup, as a host gid


def declared(image_config: Mapping[str, object], container: Container) -> list[str]:
    """Returns the image's `VOLUME`s that need a volume of their own, parents first. Skips paths at or below a mount of
    the manifest, and paths where nothing can be mounted (systemd images declare /sys/fs/cgroup). Raises InvalidArgument
    for too many."""
    volumes = image_config.get("Volumes")
    if not isinstance(volumes, Mapping):
        return []
    if len(volumes) > IMAGE_VOLUMES_MAX:
        raise InvalidArgument(
            f"the image declares {len(volumes)} volumes, and the limit is {IMAGE_VOLUMES_MAX}",
            reason="BadMountPath",
            remedy="rebuild the image with fewer VOLUME paths",
        )
    paths = {posixpath.normpath("/" + str(path).lstrip("/")) for path in volumes}
    mounted = [mount.mount_path for mount in container.volume_mounts]
    return sorted(
        path
        for path in paths
        if not mount_path_problem(path) and not any(map(PurePosixPath(path).is_relative_to, mounted))
    )


def with_kept(image_config: Mapping[str, object], spec: WorkloadSpec, container: Container) -> Container:
    """Drops the container's mounts of earlier images' `VOLUME`s if they would hide files of this image. Raises
    VolumesRequested if a `VOLUME` is to be kept and has no volume yet, and the errors of `declared`."""
    added = keeping.added(spec)
    if not added and not keeping.keeps(spec):
        return container
    stated = tuple(mount for mount in container.volume_mounts if mount.name not in added)
    paths = declared(image_config, replace(container, volume_mounts=stated))
    mounts = tuple(mount for mount in container.volume_mounts if mount in stated or mount.mount_path in paths)
    container = replace(container, volume_mounts=mounts)
    if keeping.keeps(spec) and (missing := declared(image_config, container)):
        raise VolumesRequested(tuple(missing[:_REQUESTED_MAX]))
    return container


def request_lasting(image_config: Mapping[str, object], container: Container) -> None:
    """Raises VolumesRequested for the `VOLUME`s without a volume, except for directories of temporary files."""
    if missing := [path for path in declared(image_config, container) if not is_temporary(path)]:
        raise VolumesRequested(tuple(missing[:_REQUESTED_MAX]))


def fill(seed: Seed, image: RootFilesystem, *, first_id: int) -> None:
    """Copies the directory with owners, modes and times, unless that was done before. `first_id`: the host uid of the
    container's root. No container may have the volume mounted yet; none starts before the marker exists. Blocks. Raises
    InvalidArgument if the image has a file at the path, FailedPrecondition (StorageUnavailable)."""
    if seed.marker.exists():
        return
    try:
        storage.empty(seed.volume)  # an earlier copy may have been interrupted
        source = image.resolve(seed.path)
        if source is not None and not source.is_directory:
            raise InvalidArgument(
                f"cannot mount a volume at {seed.path!r}: the image has a file there",
                reason="BadMountPath",
                remedy="name a directory in the image's VOLUME or in mountPath",
            )
        if source is not None:
            copy_tree(image, source, seed.volume, first_id)
        if seed.group is not None:
            fs_group.apply(seed.volume, seed.group)
        storage.mark(seed.marker)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot copy {seed.path!r} of the image to its volume: {error.strerror}",
            reason="StorageUnavailable",
            remedy="check the node's free space, limits.storage and the volume's sizeLimit",
        ) from None


def copy_tree(image: RootFilesystem, source: Entry, target: Path, first_id: int) -> None:
    """Copies a directory of the image to `target`. Symbolic links are copied as links; devices and sockets are left
    out."""
    directories = [(source, target)]
    copies: dict[tuple[int, int], Path] = {}  # by device and inode, so that hard links stay links
    for directory, destination in directories:  # the list grows in the loop; recursion would limit the depth
        for name, entry in image.children(directory).items():
            path, mode = destination / name, entry.status.st_mode
            if entry.is_directory:
                path.mkdir(mode=0o700)
                directories.append((entry, path))
                continue
            if stat.S_ISLNK(mode):
                path.symlink_to(os.readlink(entry.paths[0]))
            elif stat.S_ISFIFO(mode):
                os.mkfifo(path, 0o600)
            elif not stat.S_ISREG(mode):
                continue
            elif (first := copies.setdefault((entry.status.st_dev, entry.status.st_ino), path)) != path:
                os.link(first, path)
            else:
                shutil.copyfile(entry.paths[0], path)
            copy_metadata(entry, path, first_id)
    for directory, destination in directories:  # last, because each new entry changes its directory's time
        copy_metadata(directory, destination, first_id)


def copy_metadata(entry: Entry, path: Path, first_id: int) -> None:
    """Copies the entry's owner, shifted by `first_id`, its times, and its mode less files' set-id bits."""
    status = entry.status
    os.chown(path, first_id + status.st_uid, first_id + status.st_gid, follow_symlinks=False)
    if not stat.S_ISLNK(status.st_mode):
        # Volumes are mounted nosuid, so a set-id program would have an effect only for users of the host.
        dropped = 0 if entry.is_directory else stat.S_ISUID | stat.S_ISGID
        path.chmod(stat.S_IMODE(status.st_mode) & ~dropped)
    with contextlib.suppress(OverflowError):
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)
