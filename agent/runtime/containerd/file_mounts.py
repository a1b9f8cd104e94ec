"""Gives each mount of a file volume its own tree of files, and updates the trees of running containers."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final, Protocol

from cloudless.agent.runtime.containerd.plans import fs_group_of
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import MOUNTED_FILES
from cloudless.agent.runtime.containerd.volumes import file_trees, volume_files
from cloudless.agent.runtime.containerd.volumes.volume_files import Files, Parts
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.downward import ReplicaFacts
from cloudless.core.containers.references import secret_sources
from cloudless.core.rules.file import is_file_volume, path_parts
from cloudless.core.spec import Container, Volume, VolumeMount
from cloudless.errors import FailedPrecondition

# The limit per container. Items and mounts can repeat a value, so the limits of the sources do not bound this.
BYTES_MAX: Final = 64 * 2**20
_FILE_BYTES: Final = 512  # the overhead counted for each file, in addition to its data
_OF_THE_SANDBOX: Final = tuple(map(path_parts, MOUNTED_FILES))


class Trees(Protocol):
    def tree(self, replica_id: str, volume: Volume, use: str, /) -> Path: ...
    def secret_values(self, replica_id: str, name: str, /) -> Mapping[str, bytes] | None: ...


class FileMounts:
    """Manages the file mounts of one container. `owner`: the host uid of its root. Blocks: call it in a thread, with
    the replica's lock. Raises FailedPrecondition."""

    def __init__(
        self, storage: Trees, sandbox: Sandbox, container: Container, facts: ReplicaFacts, *, owner: int
    ) -> None:
        self._storage = storage
        self._sandbox = sandbox
        self._container = container
        self._facts = facts
        group = fs_group_of(sandbox.spec)
        self._owner = file_trees.Ownership(owner, None if group is None else owner + group)
        volumes = {volume.name: volume for volume in sandbox.spec.volumes if is_file_volume(volume)}
        self._mounts = [
            (index, mount, volumes[mount.name])
            for index, mount in enumerate(container.volume_mounts)
            if mount.name in volumes
        ]
        self._files: dict[str, Files] = {}
        self._total_bytes = 0

    def copy(self, volume: Volume) -> Path:
        """Creates and returns a directory with the volume's files as they are now, for `copyFrom`."""
        return self._create(volume, "copy", self._files_of(volume), mountpoints={}, follows=False)

    def create(self, others: Mapping[Parts, Path]) -> dict[Parts, Path]:
        """Writes the trees, and returns the paths to mount, by mount path. `others`: such paths for the other
        mounts."""
        found: dict[Parts, Path] = {}
        is_directory = dict.fromkeys(_OF_THE_SANDBOX, False) | {
            path: source.is_dir() for path, source in others.items()
        }
        # Create inner mounts first, because a tree needs to know whether each mount within it is a file.
        for index, mount, volume in sorted(self._mounts, key=lambda entry: -len(path_parts(entry[1].mount_path))):
            target = path_parts(mount.mount_path)
            found[target] = self._create(
                volume,
                str(index),
                volume_files.below(self._files_of(volume), volume, mount.sub_path),
                mountpoints={parts: is_directory[target + parts] for parts in self._within(mount)},
                follows=not mount.sub_path and volume_files.may_change(volume, self._sandbox),
            )
            is_directory[target] = found[target].is_dir()
        return found

    def update(self) -> list[str]:
        """Updates the trees that have no subPath, and returns the names of the volumes whose files have changed."""
        changed = []
        for index, mount, volume in self._mounts:
            if mount.sub_path or mount.sub_path_expr:
                continue
            try:
                files = self._counted(self._files_of(volume))
            except FailedPrecondition:
                continue  # as in Kubernetes, a container keeps its files when a source disappears
            try:
                folder = self._storage.tree(self._sandbox.replica_id, volume, f"{self._container.name}.{index}")
                if file_trees.update(folder, files, self._owner, mountpoints=self._within(mount)):
                    changed.append(volume.name)
            except OSError as error:
                raise _write_error(volume, error) from None
        return changed

    def _create(
        self, volume: Volume, use: str, files: Files, *, mountpoints: Mapping[Parts, bool], follows: bool
    ) -> Path:
        """Writes a new file tree for one use of the volume, and returns its path."""
        folder = self._storage.tree(self._sandbox.replica_id, volume, f"{self._container.name}.{use}")
        try:
            return file_trees.create(
                folder, self._counted(files), self._owner, mountpoints=mountpoints, follows=follows
            )
        except OSError as error:
            raise _write_error(volume, error) from None

    def _files_of(self, volume: Volume) -> Files:
        """Returns the volume's files, computed once and cached; raises if its secret is unavailable."""
        if volume.name not in self._files:
            secrets = (
                self._storage.secret_values(self._sandbox.replica_id, volume.name) if secret_sources(volume) else {}
            )
            if secrets is None:
                what = f"the secret of volume {volume.name} is not available"
                raise FailedPrecondition(what, reason="SecretUnavailable")
            self._files[volume.name] = volume_files.files_of(volume, self._sandbox, self._facts, secrets)
        return self._files[volume.name]

    def _counted(self, files: Files) -> Files:
        """Adds the files' size to the container's total, and returns them. Raises FailedPrecondition above the
        limit."""
        self._total_bytes += sum(_FILE_BYTES * max(1, len(parts)) + len(file.data) for parts, file in files.items())
        if self._total_bytes > BYTES_MAX:
            what = f"the container's file volumes exceed the limit of {BYTES_MAX >> 20} MiB; mount fewer files"
            raise FailedPrecondition(what, reason="FilesTooLarge")
        return files

    def _within(self, outer: VolumeMount) -> set[Parts]:
        """Returns the mount points within a mount, relative to it."""
        target = path_parts(outer.mount_path)
        targets = (*_OF_THE_SANDBOX, *(path_parts(mount.mount_path) for mount in self._container.volume_mounts))
        return {parts[len(target) :] for parts in targets if parts[: len(target)] == target} - {()}


def _write_error(volume: Volume, error: OSError) -> FailedPrecondition:
    what = f"cannot write the files of volume {volume.name}: {error.strerror}"
    return FailedPrecondition(what, reason="StorageUnavailable")
