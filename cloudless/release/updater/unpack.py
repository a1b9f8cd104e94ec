"""Turns a staged release into a release directory. Only the updater's private copy is verified and unpacked."""

import os
import tarfile
import zlib
from collections.abc import Collection
from pathlib import Path
from typing import Final

from cloudless.host.files import write_atomic
from cloudless.host.linux import sync_filesystem
from cloudless.host.trees import remove_tree
from cloudless.release import metadata, parts
from cloudless.release.installation import BUNDLE, PARTS, check_parts, check_space, select
from cloudless.release.metadata import ROOT, TARGETS, Release, ReleaseRefused
from cloudless.release.updater.inbox import Inbox

MEMBERS_MAX: Final = 200_000
UNPACKED_BYTES_MAX: Final = 4 * 2**30
_BLOCK_BYTES: Final = 4096


def verified_metadata(inbox: Inbox, *, pin: bytes) -> Release:
    """Reads the staged metadata, and verifies it against the pinned root. Raises ReleaseRefused or OSError."""
    root, targets = (inbox.read(name, bytes_max=metadata.METADATA_BYTES_MAX + 1) for name in (ROOT, TARGETS))
    release = metadata.parse(root=root, targets=targets)
    release.verify(pin)
    return release


def unpack(release: Release, inbox: Inbox, *, roles: Collection[str], work: Path, destination: Path) -> None:
    """Creates `destination` from the staged parts, which must include those of the roles. It is durable on return. The
    copy of the bundle stays in the empty directory `work`. Raises ReleaseRefused, DiskFull or OSError."""
    names, copy, top = inbox.message(PARTS, list[str]), work / BUNDLE, work / "unpacked"
    if names is not None and metadata.WHOLE in names:
        names = None
    needed = {parts.NODE, *(name for role in roles for name in parts.OF_ROLE[role])}
    if names is not None and (lacking := release.parts(metadata.this_architecture(), needed.difference(names))):
        raise FileNotFoundError(f"the part {lacking[0].name} is not staged")
    staged = select(release, names)
    size_bytes = sum(part.size_bytes for part in staged)
    check_space(work, size_bytes)
    inbox.copy(BUNDLE, copy, bytes_max=size_bytes + 1)
    check_parts(release, copy, staged)
    _unpack_archive(copy, top)
    if not (top / "units").is_dir():
        raise _malformed("it has no units")
    for name, data in ((ROOT, release.root), (TARGETS, release.targets)):
        (top / name).write_bytes(data)
    top.rename(destination)
    sync_filesystem(str(destination))


def add_part(archive: Path, name: str, *, release: Path) -> None:
    """Adds a verified part to a release directory that may be in use. The part counts only once its marker is there, so
    this can be repeated after an interruption. Raises as `unpack`."""
    top, marker = release / ".unpacking", Path(PARTS, name)
    remove_tree(top, ignore_errors=True)
    try:
        _unpack_archive(archive, top)
        for directory, _, names in os.walk(top):
            below = Path(directory).relative_to(top)
            (release / below).mkdir(exist_ok=True)
            (release / below).chmod(0o755)  # whatever the umask: the engine of modules runs as nobody
            for file in {below / file_name for file_name in names} - {marker}:
                (top / file).replace(release / file)
        sync_filesystem(str(release))
        write_atomic(release / marker, b"", mode=0o644, durable=True)
    finally:
        remove_tree(top, ignore_errors=True)


def _unpack_archive(path: Path, top: Path) -> None:
    """Extracts a gzipped tar archive, and refuses it if it is malformed or a link leaves it."""
    try:
        with tarfile.open(path, "r:gz") as archive:
            _extract(archive, top)
    except (tarfile.TarError, EOFError, zlib.error, KeyError, FileExistsError, NotADirectoryError) as error:
        raise _malformed(str(error)) from None


def _extract(archive: tarfile.TarFile, into: Path) -> None:
    size_bytes = 0
    for count, member in enumerate(archive, 1):
        size_bytes += member.size + _BLOCK_BYTES
        if count > MEMBERS_MAX or size_bytes > UNPACKED_BYTES_MAX:
            raise _malformed(f"it has more than {MEMBERS_MAX} files or {UNPACKED_BYTES_MAX} bytes")
    check_space(into.parent, size_bytes)
    into.mkdir()
    archive.extractall(into, filter="data")


def _malformed(cause: str) -> ReleaseRefused:
    return ReleaseRefused(f"the bundle is malformed: {cause}", reason="ReleaseMalformed", remedy="build it again")
