"""Writes the files of one mount of a file volume, and replaces them atomically while the container runs.

Files that cannot change are plain files. The others use the Kubernetes layout, which programs watch to reload their
configuration. Each name is a link into `..data`. That links to the current version, and one rename replaces it. A tree
is written again at each start of its container, so nothing here needs to survive a power cut. Containers mount it
read-only and cannot plant links in it. All functions block, and raise OSError.
"""

import errno
import hashlib
import os
import secrets
import stat
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.volumes.volume_files import Files, Parts
from cloudless.host.trees import remove_tree

_DATA: Final = "..data"
# Other users of the node may enter the parent directories but not list them, so a random name keeps them out.
_ROOT: Final = "tree-"


@dataclass(frozen=True, slots=True)
class Ownership:
    """File owners, as host ids. `fs_group` may read every file, whatever its mode."""

    root: int = 0
    fs_group: int | None = None

    def apply(self, path: Path, mode: int) -> None:
        """Sets the owner, group and mode of a path."""
        group = self.root if self.fs_group is None else self.fs_group
        if self.root or group:
            os.chown(path, self.root, group)
        path.chmod(mode if self.fs_group is None else mode | stat.S_IRUSR | stat.S_IRGRP)

    def make_directories(self, root: Path, parts: Parts) -> Path:
        """Creates the missing directories from `root` down with this ownership, and returns the deepest."""
        for depth in range(len(parts) + 1):
            path = root.joinpath(*parts[:depth])
            if not path.is_dir():
                path.mkdir()
                self.apply(path, 0o755)
        return path


def create(folder: Path, files: Files, owner: Ownership, *, mountpoints: Mapping[Parts, bool], follows: bool) -> Path:
    """Replaces the contents of `folder` and returns the path to mount: a file if `files` has one at the root, else a
    directory. `mountpoints`: the mounts within this one, and whether each is a directory; the runtime cannot create
    them in a read-only mount. `follows`: prepare the tree for `update`."""
    remove_tree(folder, ignore_errors=True)
    folder.mkdir(mode=0o711)
    root = folder / f"{_ROOT}{secrets.token_hex(16)}"
    if () in files:
        root.write_bytes(files[()].data)
        owner.apply(root, files[()].mode)
        return root
    if follows:
        owner.make_directories(root, ())
        _publish(root, files, owner, mountpoints)
    else:
        _write(
            root, {parts: file for parts, file in files.items() if not _is_under_mountpoint(parts, mountpoints)}, owner
        )
    for parts, is_directory in sorted(mountpoints.items()):
        if is_directory:
            owner.make_directories(root, parts)
        else:
            (owner.make_directories(root, parts[:-1]) / parts[-1]).touch()
    return root


def update(folder: Path, files: Files, owner: Ownership, *, mountpoints: Collection[Parts]) -> bool:
    """Updates the tree in `folder`, and returns whether it changed; False if it is missing or does not follow its
    sources."""
    root = next(folder.glob(f"{_ROOT}*"), None)
    return root is not None and (root / _DATA).is_symlink() and _publish(root, files, owner, mountpoints)


def _publish(root: Path, files: Files, owner: Ownership, mountpoints: Collection[Parts]) -> bool:
    """Writes the files as a new version if they differ, switches `..data` to it, and returns whether they did.
    Idempotent, also after an interruption at any point."""
    if any(parts[0].startswith("..") for parts in files):
        raise OSError(errno.EINVAL, "a file name that begins with .. cannot be in a volume that follows changes")
    version, link = _version(files), root / _DATA
    changed = not link.is_symlink() or os.readlink(link) != version
    if changed:
        remove_tree(root / version, ignore_errors=True)
        _write(root / version, files, owner)
        fresh = root / f"{_DATA}_tmp"
        fresh.unlink(missing_ok=True)
        fresh.symlink_to(version)
        fresh.rename(link)
    _link(root, files, owner, mountpoints)
    for entry in root.glob("..*"):
        if entry.name not in (_DATA, version) and not entry.is_symlink() and (entry.name,) not in mountpoints:
            remove_tree(entry)
    return changed


def _link(root: Path, files: Files, owner: Ownership, mountpoints: Collection[Parts]) -> None:
    """Links each name into `..data`, and removes stale links. A mount point must outlive the versions, so its parents
    are real directories that contain links."""
    real = {parts[:depth] for parts in mountpoints for depth in range(len(parts))} | {()}
    wanted = set()
    for parts in files:
        depth = next((depth for depth in range(1, len(parts) + 1) if parts[:depth] not in real), 0)
        if depth and not _is_under_mountpoint(parts[:depth], mountpoints):
            wanted.add(parts[:depth])
    for parts in wanted:
        path = owner.make_directories(root, parts[:-1]) / parts[-1]
        if not path.is_symlink():
            path.symlink_to(Path(*[".."] * (len(parts) - 1), _DATA, *parts))
    for directory in real:
        for entry in list(owner.make_directories(root, directory).iterdir()):
            if entry.is_symlink() and (*directory, entry.name) not in wanted and entry != root / _DATA:
                entry.unlink()


def _write(root: Path, files: Files, owner: Ownership) -> None:
    """Writes the files and their directories below the root, with the given owner."""
    directories = {parts: owner.make_directories(root, parts) for parts in {(), *(parts[:-1] for parts in files)}}
    for parts, file in files.items():
        path = directories[parts[:-1]] / parts[-1]
        path.write_bytes(file.data)
        owner.apply(path, file.mode)


def _is_under_mountpoint(parts: Parts, mountpoints: Collection[Parts]) -> bool:
    return any(parts[:depth] in mountpoints for depth in range(1, len(parts) + 1))


def _version(files: Files) -> str:
    """Returns the name of the version directory: `..` and a digest of the files."""
    digest = hashlib.sha256()
    for parts, file in sorted(files.items()):
        digest.update(repr((parts, file.mode, len(file.data))).encode() + file.data)
    return f"..{digest.hexdigest()[:16]}"
