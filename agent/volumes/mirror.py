"""Makes a volume follow a directory of settings on the user's machine, by the rules and with the ledger of `copyFrom`.

Unlike `copyFrom`, it takes files of any size, links and directories, and deletes what has left the source, unless the
application has changed it. Every function takes the path of `data`, blocks, and raises OSError or BadArchive.
"""

from __future__ import annotations

import errno
import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import copy_from, imports
from cloudless.agent.volumes.copy_from import NEWEST, WITHHELD, Ledger, Verdict
from cloudless.archive.digests import DELETED, DIRECTORY, FORGOTTEN, TOP
from cloudless.errors import FailedPrecondition
from cloudless.host.files import opened

_STAGING: Final = "mirror"
_LEDGER_BYTES_MAX: Final = 48 * 2**20  # it must fit the root of a snapshot
_READ_BYTES: Final = 2**20
_IN_THE_WAY: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.ENOTEMPTY, errno.EEXIST)


def listing(data: Path) -> bytes:
    """The digest of each entry that was copied, by path, as JSON."""
    return json.dumps(copy_from.read_ledger(data).get(NEWEST, {})).encode()


def stage(data: Path) -> Path:
    """An empty directory for the new entries. Each is named by the index of its path among the sorted digests."""
    staging = data.parent / _STAGING
    imports.discard(staging)
    staging.mkdir(mode=0o700)
    return staging


def apply(data: Path, digests: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Moves the staged entries into place, and deletes those whose digest is DELETED. Returns the paths that changed,
    and those that stay as the application left them. Raises FailedPrecondition too."""
    staged = {name: str(index) for index, name in enumerate(sorted(digests))}
    gone = {name for name, digest in digests.items() if digest in (DELETED, FORGOTTEN)}
    wanted = {name: digest for name, digest in sorted(digests.items()) if name not in gone and name != TOP}
    changed, kept = list[str](), list[str]()
    with (
        copy_from.locked(data),
        opened(data, os.O_DIRECTORY) as root,
        opened(data.parent / _STAGING, os.O_DIRECTORY) as staging,
    ):
        ledger = copy_from.read_ledger(data)
        newest, withheld = ledger.setdefault(NEWEST, {}), ledger.setdefault(WITHHELD, {})
        _check(staging, {staged[name]: each for name, each in wanted.items()}, ledger)
        if TOP in digests and imports.is_empty(data):
            top = os.stat(staged[TOP], dir_fd=staging, follow_symlinks=False)
            os.chown(root, top.st_uid, top.st_gid)
            os.chmod(root, stat.S_IMODE(top.st_mode))
        if TOP in digests:
            newest[TOP] = digests[TOP]
        for name in sorted(gone & newest.keys(), reverse=True):
            if digests[name] == DELETED and copy_from.stored(root, name) is not None:
                (changed if _delete(root, name, ledger) else kept).append(name)
            del newest[name]
            withheld.pop(name, None)
        for name, verdict in copy_from.verdicts(root, ledger, wanted, workload=NEWEST).items():
            is_due = verdict in (Verdict.CREATE, Verdict.REPLACE)
            if verdict is Verdict.KEEP and _is_same(staging, staged[name], root, name):
                _move(staging, staged[name], root, name)  # a large file gets the time that is in its digest
            elif verdict is Verdict.KEEP or (is_due and not _move(staging, staged[name], root, name)):
                kept.append(name)
                withheld[name] = wanted[name]
                continue
            changed += [name] if is_due else []
            newest[name] = wanted[name]
            withheld.pop(name, None)
        copy_from.write_ledger(data, ledger)
    imports.discard(data.parent / _STAGING)
    return changed, kept


def _check(staging: int, digests: Mapping[str, str], ledger: Ledger) -> None:
    if any(digest not in (copy_from.stored(staging, name) or ()) for name, digest in digests.items()):
        raise FailedPrecondition("a file changed while it was read", reason="SourceChanged", remedy="apply again")
    if digests and len(json.dumps(ledger)) > _LEDGER_BYTES_MAX:
        raise FailedPrecondition(
            "the directory has too many files for settings",
            reason="TooManyFiles",
            remedy="list it under x-cloudless.data in the Compose file",
        )


def _is_same(staging: int, staged: str, root: int, name: str) -> bool:
    try:
        with copy_from.opened_file(staging, staged) as one, copy_from.opened_file(root, name) as other:
            while (data := os.read(one, _READ_BYTES)) == os.read(other, _READ_BYTES):
                if not data:
                    return True
    except OSError:
        pass
    return False


def _delete(root: int, name: str, ledger: Ledger) -> bool:
    found = copy_from.stored(root, name) or frozenset()
    if not copy_from.is_uploaded(ledger, name, found) or copy_from.has_changed_database(root, ledger, {}, name):
        return False
    return _move(None, "", root, name, is_directory=DIRECTORY in found)


def _move(staging: int | None, staged: str, root: int, name: str, *, is_directory: bool = False) -> bool:
    """Replaces an entry with a staged one, which gets its owner; without `staging`, with nothing. Returns False if
    something of the application is in the way."""
    try:
        with copy_from.parent_of(root, name) as (folder, leaf):
            if copy_from.stored(root, name) is not None:
                old = os.stat(leaf, dir_fd=folder, follow_symlinks=False)
                if stat.S_ISREG(old.st_mode) and copy_from.is_open_for_writing(root, name):
                    return False
                if staging is not None:
                    os.chown(staged, old.st_uid, old.st_gid, dir_fd=staging, follow_symlinks=False)
            if staging is None:
                (os.rmdir if is_directory else os.unlink)(leaf, dir_fd=folder)
            else:
                os.rename(staged, leaf, src_dir_fd=staging, dst_dir_fd=folder)
    except OSError as error:
        if error.errno not in _IN_THE_WAY:
            raise
        return False
    return True
