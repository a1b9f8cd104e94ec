"""Turns a staged release into a release directory. Only the updater's private copy is verified and unpacked."""

from __future__ import annotations

import os
import shutil
import tarfile
import zlib
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.host.linux import sync_filesystem
from cloudless.release import metadata
from cloudless.release.installation import BUNDLE, check_space
from cloudless.release.metadata import ROOT, TARGETS, Release, ReleaseRefused
from cloudless.release.updater.inbox import Inbox

MEMBERS_MAX: Final = 200_000
UNPACKED_BYTES_MAX: Final = 4 * 2**30
_BLOCK_BYTES: Final = 4096


def verified_metadata(inbox: Inbox, *, pin: bytes) -> Release:
    """Raises ReleaseRefused or OSError."""
    root, targets = (inbox.read(name, bytes_max=metadata.METADATA_BYTES_MAX + 1) for name in (ROOT, TARGETS))
    release = metadata.parse(root=root, targets=targets)
    release.verify(pin)
    return release


def unpack(release: Release, inbox: Inbox, *, work: Path, destination: Path) -> None:
    """Creates `destination`, which is durable on return, and leaves the copy of the bundle in the empty directory
    `work`. Raises ReleaseRefused, DiskFull or OSError."""
    bundle, copy, top = release.bundle(metadata.this_architecture()), work / BUNDLE, work / "unpacked"
    check_space(work, bundle.size_bytes)
    inbox.copy(BUNDLE, copy, bytes_max=bundle.size_bytes + 1)
    release.check_file(copy, bundle.name)
    try:
        with tarfile.open(copy, "r:gz") as archive:
            _extract(archive, top)
    except (tarfile.TarError, EOFError, zlib.error, KeyError, FileExistsError, NotADirectoryError) as error:
        raise _malformed(str(error)) from None
    if not (top / "units").is_dir():
        raise _malformed("it has no units")
    for directory, directories, names in os.walk(top):
        for path in (Path(directory, name) for name in (*directories, *names)):
            if path.is_symlink() and not Path(os.path.realpath(path)).is_relative_to(top.resolve()):
                raise _malformed(f"the link {path.relative_to(top)} leaves it")
    for name, data in ((ROOT, release.root), (TARGETS, release.targets)):
        (top / name).write_bytes(data)
    top.rename(destination)
    sync_filesystem(str(destination))


def _extract(archive: tarfile.TarFile, into: Path) -> None:
    """Creates links last, so that nothing is written through one. Python 3.11.2 has no extraction filters."""
    members, size_bytes = [], 0
    for member in archive:
        name = PurePosixPath(member.name)
        if name.is_absolute() or ".." in name.parts or member.isdev():
            raise _malformed(f"{member.name[:200]!r} is a device, or lies outside of it")
        members.append(member)
        size_bytes += member.size + _BLOCK_BYTES
        if len(members) > MEMBERS_MAX or size_bytes > UNPACKED_BYTES_MAX:
            raise _malformed(f"it has more than {MEMBERS_MAX} files or {UNPACKED_BYTES_MAX} bytes")
    check_space(into.parent, size_bytes)
    into.mkdir()
    for member in members:
        path = into / member.name
        (path if member.isdir() else path.parent).mkdir(parents=True, exist_ok=True)
        if not member.issym() and (source := archive.extractfile(member)) is not None:
            with path.open("xb") as file:
                shutil.copyfileobj(source, file)
                os.fchmod(file.fileno(), 0o755 if member.mode & 0o100 else 0o644)
            os.utime(path, (member.mtime, member.mtime))  # bytecode is valid only for its source's time
    for member in members:
        if member.issym():
            (into / member.name).symlink_to(member.linkname)


def _malformed(cause: str) -> ReleaseRefused:
    return ReleaseRefused(f"the bundle is malformed: {cause}", reason="ReleaseMalformed", remedy="build it again")
