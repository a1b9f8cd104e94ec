"""Lays out one container's files for proot: its root, its volumes and the device's files that it sees.

REPLICA/fs/<container>/    the container's own copy of the image, new at each start
REPLICA/volumes/<name>/    an ephemeral volume, or a VOLUME of an image

A root is prepared before its container starts, so nothing else writes to it. Volumes may be in use by other
containers, and are never entered. All functions block, and raise OSError.
"""

import hashlib
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.volumes.image_volumes import declared
from cloudless.agent.runtime.process.state import ReplicaDirectory, seed_marker
from cloudless.agent.runtime.proot.unpack import entry_at, inside, remove
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.rules.volume import mount_target
from cloudless.core.spec import Container

_OF_THE_DEVICE: Final = ("/proc", "/sys", *(f"/dev/{n}" for n in ("null", "zero", "full", "random", "urandom", "tty")))
_LINKS: Final = {"fd": "", "stdin": "/0", "stdout": "/1", "stderr": "/2"}
_RESOLVERS: Final = ("/etc/resolv.conf", "/data/data/com.termux/files/usr/etc/resolv.conf")
_TEXT_BYTES_MAX: Final = 2**20


def root_of(folder: ReplicaDirectory, container: str) -> Path:
    return folder.path / "fs" / container


def volume_of(folder: ReplicaDirectory, name: str) -> Path:
    """Returns the path of the replica's named volume, after creating its parent directory."""
    (folder.path / "volumes").mkdir(mode=0o700, exist_ok=True)
    return folder.path / "volumes" / name


def read_text(root: Path, path: str) -> str:
    """Reads a small text file of the image; empty if there is none."""
    found = inside(root, path)
    if not found.is_file():
        return ""
    with found.open("rb") as file:
        return file.read(_TEXT_BYTES_MAX).decode(errors="replace")


def directories(
    sandbox: Sandbox, container: Container, config: Mapping[str, object], *, folder: ReplicaDirectory, root: Path
) -> dict[str, Path]:
    """Returns the container's ephemeral volumes and its image's VOLUMEs, by mount path. Creates those that are new."""
    ephemeral = {listed.name: listed.ephemeral for listed in sandbox.spec.volumes if listed.ephemeral is not None}
    found = {}
    for mount in container.volume_mounts:
        if (volume := ephemeral.get(mount.name)) is not None:
            path = found[mount_target(mount.mount_path)] = volume_of(folder, mount.name)
            _create(path, seed=inside(root, mount.mount_path) if volume.from_image else None, mode=volume.mode)
    for target in reversed(declared(config, container)):  # an inner one leaves the image before its parent does
        name = f"{container.name}.{hashlib.sha256(target.encode(errors='replace')).hexdigest()[:8]}"
        found[target] = volume_of(folder, name)
        _create(found[target], seed=None if inside(root, target) == root else inside(root, target), mode=0)
    return found


def _create(path: Path, *, seed: Path | None, mode: int) -> None:
    """Creates a volume's directory unless it exists, by moving `seed` there if that is a directory."""
    if path.exists():
        return
    if seed is not None and seed.is_dir():
        seed.rename(path)
    else:
        path.mkdir(mode=0o755)
    if mode:
        path.chmod(mode | stat.S_IRWXU)
    seed_marker(path).touch()


def device_files() -> dict[str, Path]:
    """Returns the device's paths that every container sees and that exist, each mapped to itself."""
    return {path: Path(path) for path in _OF_THE_DEVICE if os.path.exists(path)}


def complete(root: Path, binds: Mapping[str, Path], *, hostname: str, working_dir: str) -> None:
    """Adds what a container runtime provides, and the mount points, for which proot would otherwise write to /tmp."""
    for name, descriptor in _LINKS.items():
        _replaced(root, f"/dev/{name}").symlink_to(f"/proc/self/fd{descriptor}")
    resolvers = next((Path(path).read_text() for path in _RESOLVERS if os.access(path, os.R_OK)), "")
    hosts = f"127.0.0.1 localhost {hostname} {os.uname().nodename}\n::1 localhost\n"
    for name, text in (("resolv.conf", resolvers), ("hosts", hosts), ("hostname", f"{hostname}\n")):
        _replaced(root, f"/etc/{name}").write_text(text)
    inside(root, working_dir).mkdir(parents=True, exist_ok=True)
    for target, source in sorted(binds.items()):
        point = inside(root, target)
        point.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            point.mkdir(exist_ok=True)
        elif not point.exists():
            point.touch()


def _replaced(root: Path, path: str) -> Path:
    """Removes whatever is at `path` in the root, creates its parents, and returns its host path."""
    entry = entry_at(root, path)
    entry.parent.mkdir(parents=True, exist_ok=True)
    remove(entry)
    return entry
