"""Prepares a container's volume mounts and its writable layer."""

import asyncio
import stat
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import structlog

from cloudless.agent.runtime import sources
from cloudless.agent.runtime.containerd.file_mounts import FileMounts
from cloudless.agent.runtime.containerd.plans import ContainerStorage, fs_group_of
from cloudless.agent.runtime.containerd.volumes import root_volume
from cloudless.agent.runtime.containerd.volumes.image_volumes import Seed, declared
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime.containerd.volumes.sub_paths import SubPaths, make_directories
from cloudless.agent.runtime.containerd.volumes.volume_files import Parts
from cloudless.agent.runtime_api import Sandbox
from cloudless.agent.volumes import fs_group
from cloudless.core.containers.downward import ReplicaFacts
from cloudless.core.rules.file import is_file_volume, path_parts
from cloudless.core.rules.volume import mount_target
from cloudless.core.spec import Container, EphemeralVolume, all_containers
from cloudless.errors import FailedPrecondition
from cloudless.workflow import step_jobs

log = structlog.get_logger(__name__)


class Mounter:
    """Prepares mounts. The caller holds the replica's lock. In all methods, `owner` is the host uid of the container's
    root."""

    def __init__(self, storage: Storage, sub_paths: SubPaths) -> None:
        self._storage = storage
        self._sub_paths = sub_paths
        self._cached: dict[str, dict[str, object]] = {}  # by replica and container: the sources of its current files

    async def make(
        self, sandbox: Sandbox, container: Container, facts: ReplicaFacts, *, owner: int
    ) -> ContainerStorage:
        """Prepares ephemeral volumes (keeping their contents) and the sources of `copyFrom`. A writable layer with a
        limit starts empty, unless the sandbox keeps its layers. Raises FailedPrecondition."""
        replica, volumes = sandbox.replica_id, {}
        files = FileMounts(self._storage, sandbox, container, facts, owner=owner)
        mounted = sources.mounted_volumes(sandbox, container)
        copied = {volume.persistent.copy_from for volume in mounted if volume.persistent is not None}
        for volume in sources.file_volumes(sandbox, container):
            if volume.name in copied:
                volumes[volume.name] = await asyncio.to_thread(files.copy, volume)
        for volume in mounted:  # `PersistentVolumes` adds persistent volumes once the image is known
            if (ephemeral := volume.ephemeral) is not None:
                volumes[volume.name] = await asyncio.to_thread(
                    self._storage.volume,
                    replica,
                    volume.name,
                    size_bytes=_memory_size(ephemeral, facts) if ephemeral.memory else ephemeral.size_limit_bytes,
                    owner=owner,
                    mode=ephemeral.mode,
                    memory=ephemeral.memory,
                )
                if (group := fs_group_of(sandbox.spec)) is not None:
                    await asyncio.to_thread(_give_to_group, volumes[volume.name], owner + group)
        layer = None
        if limit := container.resources.limits.storage_bytes:
            layer = await asyncio.to_thread(
                self._storage.layer, replica, container.name, size_bytes=limit, keep=sandbox.keeps_layers
            )
        return ContainerStorage(volumes, layer)

    async def step_volume(self, sandbox: Sandbox, *, owner: int) -> Path:
        """Creates and returns the directory that `make` mounts for the volume of a workflow's step."""
        (volume,) = (
            listed.ephemeral for listed in sandbox.spec.volumes if listed.name == step_jobs.VOLUME and listed.ephemeral
        )
        return await asyncio.to_thread(
            self._storage.volume, sandbox.replica_id, step_jobs.VOLUME, size_bytes=volume.size_limit_bytes, owner=owner
        )

    async def with_mounts(
        self, storage: ContainerStorage, sandbox: Sandbox, container: Container, facts: ReplicaFacts, *, owner: int
    ) -> ContainerStorage:
        """Adds the source of each mount to `storage`, which has the roots of all volumes other than file volumes.
        `container` is resolved. Call `started` after the start, whatever its result. Raises FailedPrecondition."""
        if not container.volume_mounts:
            return storage
        volumes = {volume.name: volume for volume in sandbox.spec.volumes}
        found: dict[Parts, Path] = {}
        for mount in container.volume_mounts:
            if is_file_volume(volume := volumes[mount.name]):
                continue
            source = storage.volumes[mount.name]
            if mount.sub_path:
                create = volume.host_path is None or not mount.read_only
                source = await asyncio.to_thread(
                    self._sub_paths.bind, sandbox.replica_id, source, mount.sub_path, name=mount.name, create=create
                )
            found[path_parts(mount.mount_path)] = source
        files = FileMounts(self._storage, sandbox, container, facts, owner=owner)
        found |= await asyncio.to_thread(files.create, found)
        self._cached.setdefault(sandbox.replica_id, {})[container.name] = _file_sources(sandbox)
        return replace(storage, mounts={"/" + "/".join(parts): source for parts, source in found.items()})

    def with_root_volume(
        self,
        document: Mapping[str, object],
        replica_id: str,
        container: Container,
        storage: ContainerStorage,
        image: RootFilesystem,
    ) -> dict[str, object]:
        """Returns the OCI spec with the volume that is mounted at / as its root. Blocks. Raises FailedPrecondition,
        InvalidArgument."""
        volumes = {mount_target(mount.mount_path): mount.name for mount in container.volume_mounts}
        name = volumes.pop("/")
        own = {path for path, volume in volumes.items() if volume == name}
        try:
            layout = root_volume.layout_of(image, own=own, others=volumes.keys() - own)
            root = self._sub_paths.bind_root(replica_id, container.name, storage.mounts["/"])
            make_directories(root, layout.directories)
        except OSError as error:
            what = f"cannot mount volume {name} at /: {error.strerror}"
            raise FailedPrecondition(what, reason="StorageUnavailable") from None
        aliases = {}
        for path, real in layout.aliases.items():
            outer = root_volume.mount_of(real, own) or "/"
            below = real.removeprefix(outer).lstrip("/")
            aliases[path] = self._sub_paths.bind(replica_id, storage.mounts[outer], below, name=name, create=True)
        return root_volume.rooted(document, root, layout, aliases)

    async def started(self, replica_id: str, container: Container) -> None:
        """Releases the temporary bind mounts that the container's start needed."""
        if container.volume_mounts:  # a subPath or a host path may be pinned
            await asyncio.to_thread(self._sub_paths.release, replica_id, keep_roots=True)

    async def forget(self, replica_id: str) -> None:
        """Drops the replica's cached mounts, and releases its sub-path mounts."""
        self._cached.pop(replica_id, None)
        await asyncio.to_thread(self._sub_paths.release, replica_id)

    def outdated(self, sandbox: Sandbox) -> list[Container]:
        """Returns the containers whose files may be older than their sources. Needs no lock."""
        shown, wanted = self._cached.get(sandbox.replica_id, {}), _file_sources(sandbox)
        containers = (container for container in all_containers(sandbox.spec) if container.volume_mounts)
        return [container for container in containers if shown.get(container.name) != wanted]

    async def update_files(self, sandbox: Sandbox, facts: ReplicaFacts, *, owner: int) -> None:
        """Rewrites the file volumes of the outdated containers. Raises FailedPrecondition (StorageUnavailable)."""
        for container in self.outdated(sandbox):
            files = FileMounts(self._storage, sandbox, container, facts, owner=owner)
            if changed := await asyncio.to_thread(files.update):
                log.info(
                    "container.files_updated", replica=sandbox.replica_id, container=container.name, volumes=changed
                )
            self._cached.setdefault(sandbox.replica_id, {})[container.name] = _file_sources(sandbox)

    async def with_image_volumes(
        self,
        storage: ContainerStorage,
        sandbox: Sandbox,
        container: Container,
        image_config: Mapping[str, object],
        *,
        owner: int,
    ) -> ContainerStorage:
        """Returns `storage` with the image's VOLUMEs, and with the seeds of all volumes that start with the image's
        files. Raises InvalidArgument, FailedPrecondition (StorageUnavailable)."""
        replica = sandbox.replica_id
        from_image = {
            volume.name for volume in sandbox.spec.volumes if volume.ephemeral and volume.ephemeral.from_image
        }
        group = None if (gid := fs_group_of(sandbox.spec)) is None else owner + gid
        seeds = [
            Seed(mount.mount_path, storage.volumes[mount.name], self._storage.seed_marker(replica, mount.name), group)
            for mount in container.volume_mounts
            if mount.name in from_image
        ]
        volumes = {}
        for path in declared(image_config, container):
            volumes[path], marker = await asyncio.to_thread(
                self._storage.image_volume, replica, container.name, path, owner=owner
            )
            seeds.append(Seed(path, volumes[path], marker))
        return replace(storage, image_volumes=volumes, seeds=tuple(seeds))


def _file_sources(sandbox: Sandbox) -> object:
    """Returns the sandbox's config maps and labels, from which volume files are generated."""
    return sandbox.config_maps, sandbox.labels


def _memory_size(volume: EphemeralVolume, facts: ReplicaFacts) -> int:
    """Returns the size of a memory volume. As in Kubernetes, it is at most the replica's memory limit, because the
    files outlive the container that was charged for them."""
    limits = [container.resources.limits.memory_bytes for container in all_containers(facts.spec)]
    sizes = (volume.size_limit_bytes, sum(limits) if all(limits) else 0, facts.node.lent.memory_bytes)
    return min((size for size in sizes if size), default=0)


def _give_to_group(directory: Path, gid: int) -> None:
    """Applies fsGroup to an ephemeral volume. It is empty when it gets its group, and its files inherit that group."""
    try:
        if not fs_group.is_applied(directory, gid):
            if directory.stat().st_gid == gid:  # the volume is in use, and the application owns the modes in it
                directory.chmod(directory.stat().st_mode | stat.S_ISGID)
            else:
                fs_group.apply(directory, gid)
    except OSError as error:
        raise FailedPrecondition(f"cannot apply fsGroup: {error.strerror}", reason="StorageUnavailable") from None
