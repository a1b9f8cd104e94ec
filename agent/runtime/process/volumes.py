"""Provides the volumes of a replica that has no mounts: a process finds them below a directory, and proot binds them.

MEMORY/trees/<container>.<index>/   the files of a mount of a config map, a secret or a projected volume
MEMORY/volumes/<container>/         for a process: a link at each mount path
WORK/.volume-<name>/                a process's ephemeral volume
"""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.agent.runtime.process import replica_secrets
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.downward import ReplicaFacts
from cloudless.core.replacing import replace
from cloudless.core.rules.file import path_parts
from cloudless.core.spec import Container, Volume
from cloudless.host.trees import remove_tree

if TYPE_CHECKING:
    from cloudless.agent.runtime.containerd.file_mounts import FileMounts

DIRECTORY_VARIABLE: Final = "CLOUDLESS_VOLUMES_DIR"


@dataclass(frozen=True, slots=True)
class _Trees:
    in_memory: Path
    secrets: Mapping[str, bytes]  # as `ReplicaSecrets.variables` returns them

    def tree(self, replica_id: str, volume: Volume, use: str) -> Path:
        """Returns the in-memory path for this use of a volume, after creating its parent."""
        (self.in_memory / "trees").mkdir(exist_ok=True)
        (self.in_memory / "trees").chmod(0o711)
        return self.in_memory / "trees" / use

    def secret_values(self, replica_id: str, name: str) -> dict[str, bytes]:
        """Returns the stored secret values of one volume by key; `replica_id` is ignored."""
        prefix = replica_secrets.volume_prefix(name)
        return {slot.removeprefix(prefix): value for slot, value in self.secrets.items() if slot.startswith(prefix)}


def file_mounts(
    sandbox: Sandbox, container: Container, facts: ReplicaFacts, *, in_memory: Path, secrets: Mapping[str, bytes]
) -> FileMounts:
    """Returns the FileMounts that lay out and update the container's file volumes, as under containerd."""
    from cloudless.agent.runtime.containerd.file_mounts import FileMounts  # few processes need that package

    context = sandbox.spec.security_context
    spec = replace(sandbox.spec, security_context=context and replace(context, fs_group=None))  # one user owns all
    return FileMounts(_Trees(in_memory, secrets), replace(sandbox, spec=spec), container, facts, owner=0)


def without_secret_volumes(sandbox: Sandbox, container: Container) -> Container:
    """Returns the container without its mounts of secret volumes, which `ReplicaSecrets` writes for a process."""
    secret = {volume.name for volume in sandbox.spec.volumes if volume.secret is not None}
    return replace(
        container, volume_mounts=tuple(mount for mount in container.volume_mounts if mount.name not in secret)
    )


def links_directory(in_memory: Path | str, container: str) -> Path:
    return Path(in_memory, "volumes", container)


def link_for_process(
    sandbox: Sandbox, container: Container, facts: ReplicaFacts, *, in_memory: Path, seen_at: str, work: Path, home: str
) -> None:
    """Creates a process's volumes, and a link to each at its mount path below `links_directory`. The process sees
    `in_memory` at `seen_at`, and `work` at `home`. Blocks. Raises OSError, FailedPrecondition."""
    volumes = {volume.name: volume for volume in sandbox.spec.volumes}
    plain = without_secret_volumes(sandbox, container)
    targets = {}
    for mount in container.volume_mounts:
        parts, volume = path_parts(mount.mount_path), volumes[mount.name]
        if volume.secret is not None:
            targets[parts] = replica_secrets.files_directory(seen_at, container.name).joinpath(*parts)
        elif volume.ephemeral is not None:
            _make_shared(work / f".volume-{volume.name}", volume.ephemeral.mode or 0o777)
            targets[parts] = Path(home, f".volume-{volume.name}")
    if len(targets) < len(container.volume_mounts):
        trees = file_mounts(sandbox, plain, facts, in_memory=in_memory, secrets={}).create({})
        targets |= {parts: seen_at / path.relative_to(in_memory) for parts, path in trees.items()}
    root = links_directory(in_memory, container.name)
    remove_tree(root, ignore_errors=True)
    for parts, target in sorted(targets.items()):
        if any(parts[:depth] in targets for depth in range(len(parts))):
            continue  # only a secret volume can be within another, whose directory has it
        root.joinpath(*parts).parent.mkdir(parents=True, exist_ok=True)
        root.joinpath(*parts).symlink_to(target)
    for directory in (str(root.parent), *(parent for parent, _, _ in os.walk(root))):
        os.chmod(directory, 0o755)  # noqa: S103 (it holds only links)


def _make_shared(path: Path, mode: int) -> None:
    """Creates a directory with this mode unless it exists. Follows no link, because the replica can write beside it."""
    with contextlib.suppress(FileExistsError):
        path.mkdir()
        made = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            os.fchmod(made, mode)
        finally:
            os.close(made)
