"""Prepares the persistent volumes of a container: first contents, `copyFrom`, `fsGroup` and mapped owners.

Owners in a volume are the ids that containers see, whether or not they have a user namespace.
"""

import asyncio
import contextlib
import os
import stat
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.agent.core.volumes import VOLUME_MISSING, VOLUME_UNAVAILABLE
from cloudless.agent.runtime.containerd.oci import idmap
from cloudless.agent.runtime.containerd.plans import fs_group_of
from cloudless.agent.runtime.containerd.volumes import image_volumes, storage
from cloudless.agent.runtime.containerd.volumes.rootfs import Entry, RootFilesystem
from cloudless.agent.runtime_api import Sandbox
from cloudless.agent.volumes import copy_from, fs_group, imports
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import NEW_ROOT_MODE, VolumeStore
from cloudless.core.containers.copied_files import copied_files, is_only_mirrored
from cloudless.core.model import VolumeAttachment
from cloudless.core.spec import Container, Volume, all_containers
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import linux

log = structlog.get_logger(__name__)

# Siblings of the directory that containers see: a partial copy, a complete copy, and the marker that seeding is done.
_COPYING, _COPIED, _SEEDED = "seed.partial", "seed", "seeded"
_NO_MAPPING: Final = "remove hostUsers: false, which NFS, SMB and some other file systems do not support"
_FILES: Final = "..data"  # the directory that holds a file volume's real files

OpenImage = Callable[[], contextlib.AbstractAsyncContextManager[Sequence[Any]]]  # yields the snapshot's mounts


class PersistentVolumes:
    """Prepares persistent volumes for containers. Event loop only."""

    def __init__(self, store: VolumeStore, replica_storage: storage.Storage) -> None:
        self._store = store
        self._storage = replica_storage
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by uid: replicas share volumes

    async def prepare(
        self,
        sandbox: Sandbox,
        container: Container,
        *,
        sources: Mapping[str, Path],
        open_image: OpenImage,
        user: tuple[int, int],
        users: idmap.UserNamespace | None,
    ) -> dict[str, Path]:
        """Prepares each persistent volume that the container mounts, and returns their directories by name. `sources`:
        the directories of the volumes that `copyFrom` names; `user`: the container's uid and gid. Raises
        FailedPrecondition, and InvalidArgument if the image has a file at a mount path."""
        attachments = {attachment.name: attachment for attachment in sandbox.volumes}
        mounted = {mount.name for mount in container.volume_mounts}
        paths = {}
        for volume in sandbox.spec.volumes:
            if volume.persistent is None or volume.name not in mounted:
                continue
            if (attachment := attachments.get(volume.name)) is None:
                raise FailedPrecondition(f"volume {volume.name} is not attached", reason=VOLUME_MISSING)
            uid, name = attachment.uid, attachment.volume
            # Shielded: a start that times out must not release the lock while its thread is still writing.
            work = self._prepare(sandbox, container, volume, attachment, sources, open_image, user)
            try:
                data = await asyncio.shield(work)
                if users is not None:
                    data = await asyncio.to_thread(_map, data, self._store.mapped(uid, sandbox.replica_id), users)
            except OSError as error:
                raise FailedPrecondition(
                    f"cannot prepare volume {name}: {error.strerror}",
                    reason=VOLUME_UNAVAILABLE,
                    remedy=_NO_MAPPING
                    if self._store.external.has(uid)
                    else f"if it is full, run `cloudlessctl volume resize {name} SIZE`",
                ) from None
            paths[volume.name] = data
        return paths

    def external(self, sandbox: Sandbox) -> dict[str, bool]:
        """Returns whether each volume that is a directory or share is read-only, by name."""
        volumes = self._store.external
        return {
            attached.name: volumes.is_read_only(attached.uid)
            for attached in sandbox.volumes
            if volumes.has(attached.uid)
        }

    async def release(self, *, keep: Callable[[str], bool]) -> None:
        """Removes the mounts of every replica id that is not to be kept."""
        await asyncio.to_thread(self._store.release_mapped, keep=keep)

    async def _prepare(
        self,
        sandbox: Sandbox,
        container: Container,
        volume: Volume,
        attachment: VolumeAttachment,
        sources: Mapping[str, Path],
        open_image: OpenImage,
        user: tuple[int, int],
    ) -> Path:
        """Opens one volume, seeds it from the image, applies `copyFrom` and `fsGroup`, and returns its directory."""
        uid, name, source = attachment.uid, attachment.volume, volume.persistent
        assert source is not None
        if self._store.external.has(uid):  # its files are the user's: nothing is copied in, and no owner changes
            if source.copy_from:
                what = f"volume {name} is a directory or share, into which no files of the source are copied"
                raise FailedPrecondition(what, reason=VOLUME_UNAVAILABLE, remedy="remove copyFrom")
            return await asyncio.to_thread(self._store.open, uid, name=name)
        async with self._locks[uid]:
            data = await asyncio.to_thread(self._store.open, uid, name=name)
            was_empty = await asyncio.to_thread(imports.is_empty, data)
            changed = await asyncio.to_thread(_finish_seed, data)
            whole = [
                mount
                for mount in container.volume_mounts
                if mount.name == volume.name and not (mount.sub_path or mount.sub_path_expr)
            ]
            if whole and not source.start_empty and not await asyncio.to_thread((data.parent / _SEEDED).exists):
                async with open_image() as mounts:
                    changed |= await asyncio.to_thread(seed, data, RootFilesystem(mounts), whole[0].mount_path)
            group = fs_group_of(sandbox.spec) if _is_written(sandbox, volume) else None
            if was_empty and _is_written(sandbox, volume) and await asyncio.to_thread(imports.is_empty, data):
                await asyncio.to_thread(suit_user, data, user[0], user[1] if group is None else group)
            if is_only_mirrored(sandbox.spec, volume.name):
                await asyncio.to_thread(copy_from.finish_removals, data, workload=sandbox.workload)
            for copy in (copy for copy in copied_files(sandbox.spec) if copy.name == volume.name):
                files = sources[source.copy_from] / _FILES if source.copy_from else None
                kept = await asyncio.to_thread(
                    copy_from.copy_changed,
                    files if files is None or await asyncio.to_thread(files.exists) else files.parent,
                    data,
                    workload=sandbox.workload,
                    uid=user[0],
                    gid=user[1] if group is None else group,
                    is_new=was_empty and changed,
                    known=copy_from.Source(copy.deleted, copy.is_whole),
                )
                if kept:
                    log.warning("volume.not_copied", volume=name, files=kept[:10], cause="changed in the volume")
            if group is not None:
                marker = self._storage.seed_marker(sandbox.replica_id, f"_group-{volume.name}")
                await asyncio.to_thread(apply_group_once, data, group, marker, force=changed)
            return data


def seed(data: Path, image: RootFilesystem, path: str) -> bool:
    """Fills a volume that has never had files with the image's directory at `path`, and returns whether anything
    changed. As in Docker, if the image has no files there, a later image may seed the volume. Blocks. Raises OSError,
    InvalidArgument."""
    source = image.resolve(path)
    if source is None:
        return False
    if not source.is_directory:
        raise InvalidArgument(
            f"cannot mount a volume at {path!r}: the image has a file there",
            reason="BadMountPath",
            remedy="name a directory in mountPath, or mount one file of the volume with subPath",
        )
    root = data.stat()
    adopted = (root.st_uid, root.st_gid, stat.S_IMODE(root.st_mode)) == (0, 0, NEW_ROOT_MODE)
    if adopted:
        image_volumes.copy_metadata(source, data, 0)
    if any(data.iterdir()):
        with contextlib.suppress(OSError):  # a full volume must still start, so that its application can free space
            storage.mark(data.parent / _SEEDED)
    elif image.children(source):
        _stage(data.parent, image, source)
        return _finish_seed(data)
    return adopted


def suit_user(data: Path, uid: int, gid: int) -> None:
    """Gives a world-writable directory to the container's user, because programs such as initdb change the mode of
    their data directory or check its owner. Other users lose nothing. Raises OSError."""
    if uid and data.stat().st_mode & stat.S_IWOTH:
        os.chown(data, uid, gid)


def _stage(top: Path, image: RootFilesystem, source: Entry) -> None:
    """Copies the image's directory to a staging directory under `top`, and marks it complete once it is synced."""
    partial = top / _COPYING
    partial.mkdir(mode=0o700, exist_ok=True)
    try:
        storage.empty(partial)
        image_volumes.copy_tree(image, source, partial, 0)
    except OSError:
        storage.empty(partial)  # frees the space
        raise
    linux.sync_filesystem(str(top))
    partial.rename(top / _COPIED)


def _finish_seed(data: Path) -> bool:
    """Moves a complete copy, possibly left by a crash, into the volume, and returns whether there was one. `data`
    itself is kept, because another container may have it mounted."""
    copied = data.parent / _COPIED
    if not copied.exists():
        return False
    for entry in copied.iterdir():
        if not os.path.lexists(data / entry.name):
            entry.rename(data / entry.name)
    storage.mark(data.parent / _SEEDED)
    storage.empty(copied)
    copied.rmdir()
    return True


def apply_group_once(root: Path, gid: int, marker: Path, *, force: bool = False) -> None:
    """Applies `fsGroup` once per replica. An application such as PostgreSQL may then restrict the modes, and another
    container's start does not reset them. Raises OSError."""
    if force or not (marker.exists() or fs_group.is_applied(root, gid)):
        fs_group.apply(root, gid)
    if not marker.exists():
        marker.parent.parent.mkdir(parents=True, exist_ok=True, mode=0o711)
        storage.mark(marker)


def _is_written(sandbox: Sandbox, volume: Volume) -> bool:
    """Returns whether any container mounts the volume read-write."""
    mounts = (mount for container in all_containers(sandbox.spec) for mount in container.volume_mounts)
    return any(mount.name == volume.name and not mount.read_only for mount in mounts)


def _map(data: Path, target: Path, users: idmap.UserNamespace) -> Path:
    """Mounts `data` id-mapped at `target`, unless that is mounted already, and returns `target`."""
    if not filesystems.is_mounted(target):
        target.mkdir(parents=True, exist_ok=True, mode=0o711)
        idmap.mount_mapped(data, target, users)
    return target
