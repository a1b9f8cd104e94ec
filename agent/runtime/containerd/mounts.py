"""Prepares a container's volume mounts and its writable layer."""

from __future__ import annotations

import asyncio
import stat
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeAlias

from cloudless.agent.runtime.containerd.image_volumes import Seed, declared
from cloudless.agent.runtime.containerd.plans import Room, fs_group_of
from cloudless.agent.runtime.containerd.storage import VARIABLES, Storage
from cloudless.agent.runtime.variables import check_secrets
from cloudless.agent.runtime_api import Sandbox
from cloudless.agent.volumes import fs_group
from cloudless.core.spec import Container, Volume, secrets_of
from cloudless.errors import FailedPrecondition, InvalidArgument

ReadSecret: TypeAlias = Callable[[str, str], Awaitable[Mapping[str, bytes]]]
"""What the secret of this namespace and name holds now, by key. Raises CloudlessError (SecretMissing,
SecretUnavailable, ...)."""


async def no_secrets(namespace: str, name: str) -> Mapping[str, bytes]:
    """Where nobody has any."""
    raise FailedPrecondition(
        f"cannot fetch secret {namespace}/{name}: this runtime has no secret source", reason="SecretUnavailable"
    )


class Rooms:
    def __init__(self, storage: Storage, read_secret: ReadSecret) -> None:
        self._storage = storage
        self._read_secret = read_secret

    async def read_secrets(self, sandbox: Sandbox, container: Container) -> Mapping[str, Mapping[str, bytes]]:
        """What those volumes of the container hold that are secrets and not here yet, by the volume's name. A replica
        keeps what it has begun with, also where nobody can be asked any more."""
        found = {}
        for volume in _mounted(sandbox, container):
            if volume.secret is None:
                continue
            if await asyncio.to_thread(self._storage.secret, sandbox.replica_id, volume.name) is None:
                found[volume.name] = await self._read_secret(sandbox.namespace, volume.secret.name)
        return found

    async def keep_secrets(self, replica_id: str, volumes: Mapping[str, Mapping[str, bytes]]) -> None:
        for name, files in volumes.items():
            await asyncio.to_thread(self._storage.keep_secret, replica_id, name, files)

    async def read_variables(self, sandbox: Sandbox, container: Container) -> Mapping[str, bytes]:
        """The secrets in a container's environment by the variable's name, where they are not here yet. Raises as
        `ReadSecret` and `check_secrets` do, and FailedPrecondition (SecretKeyMissing)."""
        wanted = secrets_of(container)
        if not wanted or await asyncio.to_thread(self._variables, sandbox.replica_id, container) is not None:
            return {}
        data = {name: await self._read_secret(sandbox.namespace, name) for name in {w.name for w in wanted.values()}}
        for reference in wanted.values():
            if reference.key not in data[reference.name]:
                raise FailedPrecondition(
                    f"secret {sandbox.namespace}/{reference.name} has no key {reference.key}", reason="SecretKeyMissing"
                )
        values = {variable: data[reference.name][reference.key] for variable, reference in wanted.items()}
        check_secrets(values)  # before the replica keeps them, so that it starts once the secret is corrected
        return values

    async def keep_variables(self, replica_id: str, container: str, values: Mapping[str, bytes]) -> None:
        await asyncio.to_thread(self._storage.keep_secret, replica_id, container, values, kind=VARIABLES)

    def _variables(self, replica_id: str, container: Container) -> Path | None:
        return self._storage.secret(replica_id, container.name, kind=VARIABLES)

    async def make(self, sandbox: Sandbox, container: Container, *, owner: int) -> Room:
        """Volumes as they were left, and an empty layer for this attempt if that has a limit. `owner`: root inside, by
        the host's count. Raises FailedPrecondition (SecretUnavailable: `read_secrets` comes first)."""
        volumes = {}
        for volume in _mounted(sandbox, container):
            if volume.persistent is not None:
                continue  # `PersistentVolumes` adds these, once the image is known
            volumes[volume.name] = await asyncio.to_thread(self._volume, sandbox.replica_id, volume, owner)
            if volume.ephemeral is not None and (group := fs_group_of(sandbox.spec)) is not None:
                await asyncio.to_thread(_give_to_group, volumes[volume.name], owner + group)
        layer = None
        if limit := container.resources.limits.storage_bytes:
            layer = await asyncio.to_thread(self._storage.layer, sandbox.replica_id, container.name, size_bytes=limit)
        return Room(volumes, layer, await asyncio.to_thread(self._environment, sandbox.replica_id, container))

    async def with_image_volumes(
        self, room: Room, sandbox: Sandbox, container: Container, image_config: Mapping[str, Any], *, owner: int
    ) -> Room:
        """`room` with the image's VOLUMEs, and with the seeds of all volumes that start with its files. Raises
        InvalidArgument, FailedPrecondition (StorageUnavailable)."""
        replica = sandbox.replica_id
        from_image = {each.name for each in sandbox.spec.volumes if each.ephemeral and each.ephemeral.from_image}
        group = None if (gid := fs_group_of(sandbox.spec)) is None else owner + gid
        seeds = [
            Seed(mount.mount_path, room.volumes[mount.name], self._storage.seed_marker(replica, mount.name), group)
            for mount in container.volume_mounts
            if mount.name in from_image
        ]
        volumes = {}
        for path in declared(image_config, container):
            volumes[path], marker = await asyncio.to_thread(
                self._storage.image_volume, replica, container.name, path, owner=owner
            )
            seeds.append(Seed(path, volumes[path], marker))
        return replace(room, image_volumes=volumes, seeds=tuple(seeds))

    def _environment(self, replica_id: str, container: Container) -> Mapping[str, str]:
        wanted = secrets_of(container)
        if not wanted:
            return {}
        if (kept := self._variables(replica_id, container)) is None:
            raise FailedPrecondition(
                "the secrets for the container's environment are not available", reason="SecretUnavailable"
            )
        return {name: (kept / name).read_bytes().decode("utf-8", "surrogateescape") for name in wanted}

    def _volume(self, replica_id: str, volume: Volume, owner: int) -> Path:
        if volume.secret is not None:
            kept = self._storage.secret(replica_id, volume.name)
            if kept is None:
                raise FailedPrecondition(
                    f"the secret of volume {volume.name} is not available", reason="SecretUnavailable"
                )
            return kept
        if volume.config is not None:
            files = {name: text.encode() for name, text in volume.config.files.items()}
            return self._storage.config(replica_id, volume.name, files)
        size_bytes = volume.ephemeral.size_limit_bytes if volume.ephemeral else 0
        return self._storage.volume(replica_id, volume.name, size_bytes=size_bytes, owner=owner)


def _give_to_group(directory: Path, gid: int) -> None:
    """An ephemeral volume is empty when it gets its group, and its files inherit that."""
    try:
        if not fs_group.is_applied(directory, gid):
            if directory.stat().st_gid == gid:  # it is in use, and the modes below it are the application's
                directory.chmod(directory.stat().st_mode | stat.S_ISGID)
            else:
                fs_group.apply(directory, gid)
    except OSError as error:
        raise FailedPrecondition(f"cannot apply fsGroup: {error.strerror}", reason="StorageUnavailable") from None


def _mounted(sandbox: Sandbox, container: Container) -> list[Volume]:
    """With the volumes that these copy from."""
    volumes = {volume.name: volume for volume in sandbox.spec.volumes}
    for mount in container.volume_mounts:
        if mount.name not in volumes:
            raise InvalidArgument(f"there is no volume {mount.name!r}", reason="UnknownVolume")
    names = [mount.name for mount in container.volume_mounts]
    names += [source.copy_from for name in names if (source := volumes[name].persistent) and source.copy_from]
    return [volumes[name] for name in dict.fromkeys(names)]
