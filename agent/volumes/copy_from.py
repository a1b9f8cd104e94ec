"""Copies the files of a file volume into a persistent one (`copyFrom`).

A file is copied when it is new or has changed in the source, unless the application has changed, created or deleted it
in the volume. Only a file that was deleted in git is deleted, on the same condition. The digests of the copied files
are kept in the volume, hidden from containers; a file that matches no digest belongs to the application. If both have
changed a text file, their edits are merged by line.
"""

import enum
import errno
import fcntl
import json
import os
import signal
import stat
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple

from cloudless.agent.volumes import line_merge, merge_bases
from cloudless.archive.digests import (
    DIRECTORY,
    HASHED_BYTES_MAX,
    MERGED_BYTES_MAX,
    TOP,
    content_digests,
    large_digest,
    link_digest,
    upload_digest,
)
from cloudless.archive.tarstream import END, Entry, Kind, header, padding, parts
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.host import linux
from cloudless.host.files import opened, write_private

LEDGER: Final = "copied.json"
# Special keys in the ledger, beside the workloads' names. NEWEST: the last copy by any workload. WITHHELD: the last
# version that was not copied, which the user may copy by hand. LEFT: the files that have left the source, and stay.
# A file that returns to the source and is withheld remains in LEFT, because an older clone may have brought it.
# REMOVED: the files that a mirror has deleted, and that a replica of an earlier spec may copy again.
# BASES: not digests, but the texts of NEWEST, as `merge_bases` stores them.
NEWEST, WITHHELD, LEFT, REMOVED, BASES = "", ":withheld", ":left", ":removed", ":bases"
_SAFELY: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
# SQLite and DuckDB keep committed rows in such a file while the database itself is unchanged.
_JOURNALS: Final = ("-wal", "-journal", ".wal")
_IN_THE_WAY: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.ENOTEMPTY, errno.EEXIST)

Ledger = dict[str, dict[str, str]]


class Verdict(enum.Enum):
    """Names the action for a file that is new or has changed in the source."""

    CREATE = "create"
    REPLACE = "replace"
    PRESENT = "present"  # the volume has that content already
    MERGE = "merge"  # the application has changed other lines of it
    KEEP = "keep"  # the application has changed, created or deleted it


class Source(NamedTuple):
    """Holds what is known of a source besides its files."""

    deleted: Collection[str] = ()  # in git
    is_whole: bool = False  # it has no other files
    texts: Mapping[str, bytes] = MappingProxyType({})  # of the files for which `compare` tries a merge


class Merged(NamedTuple):
    content: bytes
    status: os.stat_result  # of the volume's file, whose owner and mode stay: the application may have added a secret

    def mode(self, source: os.stat_result) -> int:
        return stat.S_IMODE(self.status.st_mode) & ~0o111 | source.st_mode & 0o111


_UNKNOWN: Final = Source()


def compare(data: Path, digests: Mapping[str, str], *, workload: str, known: Source = _UNKNOWN) -> dict[str, Verdict]:
    """Returns the verdicts that `copy_changed` would reach now for these files. Blocks. Raises OSError, BadArchive."""
    with opened(data, os.O_DIRECTORY) as root:
        ledger = read_ledger(data)
        note_copied_by_hand(root, ledger)
        decided = verdicts(root, ledger, digests, workload=workload)
        for name in [name for name, verdict in decided.items() if verdict is Verdict.KEEP]:
            if known.deleted and _gives_way(root, ledger, name, known.deleted):
                decided[name] = Verdict.CREATE
            elif name in known.texts and merged(root, ledger, name, known.texts[name]) is not None:
                decided[name] = Verdict.MERGE
        return decided


def news(
    data: Path, kept: Collection[str], digests: Mapping[str, str], *, workload: str, known: Source
) -> tuple[list[str], list[str]]:
    """Returns the differences that `copy_changed` would add: those of `kept`, and the files that would newly stay
    although they have left the source. Blocks. Raises OSError, BadArchive."""
    with opened(data, os.O_DIRECTORY) as root:
        ledger = read_ledger(data)
        leaving = _leaving(ledger, digests, workload, known) - ledger.get(LEFT, {}).keys()
        present = (name for name in sorted(leaving) if stored(root, name) is not None)
        left = [name for name in present if not (name in known.deleted and may_delete(root, ledger, name))]
    return [name for name in kept if ledger.get(WITHHELD, {}).get(name) != digests[name]], left


def copy_changed(
    source: Path | None,
    data: Path,
    *,
    workload: str,
    uid: int,
    gid: int,
    is_new: bool = False,
    known: Source = _UNKNOWN,
) -> list[str]:
    """Copies the new and changed files of `source` into the volume, and returns those that the application's changes
    prevent. `source` is written by the agent alone, and None if it has no files; `data` is as `VolumeStore.open`
    returns it. `is_new`: the volume has only the image's files, which are replaced. The copies belong to `uid` and
    `gid`. Blocks. Raises OSError."""
    found = sorted(source.rglob("*")) if source else []
    files = {path.relative_to(source or "").as_posix(): path for path in found if path.is_file()}
    digests = {name: upload_digest(path.read_bytes(), path.stat().st_mode) for name, path in files.items()}
    kept = []
    with editing(data) as (root, ledger):
        if known.is_whole:
            _remove_again(root, ledger, workload, carried=digests)
        for name in sorted(_leaving(ledger, digests, workload, known)):
            is_gone = stored(root, name) is None
            if name in known.deleted and (is_gone or (may_delete(root, ledger, name) and move(None, "", root, name))):
                forget(ledger, name)
            elif not is_gone:
                ledger[LEFT][name] = ""
        for name in digests.keys() & {str(parent) for gone in known.deleted for parent in Path(gone).parents}:
            for directory in _below(root, name)[1]:  # a file takes its place, once it is empty
                if move(None, "", root, directory, is_directory=True):
                    forget(ledger, directory)
        own, newest, withheld = ledger.setdefault(workload, {}), ledger[NEWEST], ledger[WITHHELD]
        for name in own.keys() - digests.keys() - newest.keys():  # a mirror deleted it, and a rollback brings it back
            del own[name]
        for name in withheld.keys() - digests.keys() if known.is_whole else ():
            del withheld[name]
        decided = verdicts(root, ledger, digests, workload=workload)
        for name, digest in digests.items():
            verdict = Verdict.CREATE if is_new else decided.get(name)
            if verdict is Verdict.REPLACE and is_open_for_writing(root, name):
                verdict = Verdict.KEEP  # another container would go on writing to the replaced file
            elif verdict is Verdict.KEEP and _merge(root, ledger, name, files[name]):
                verdict = Verdict.MERGE
            if verdict in (Verdict.CREATE, Verdict.REPLACE) and not _copy(root, name, files[name], uid=uid, gid=gid):
                verdict = Verdict.KEEP
            if verdict is Verdict.KEEP:
                kept.append(name)
                withheld[name] = digest
                continue
            ledger[LEFT].pop(name, None)
            own[name] = digest
            if verdict is not None or newest.get(name) == digest:
                newest[name] = digest
                withheld.pop(name, None)
        arrived = (name for name, digest in digests.items() if newest.get(name) == digest)
        merge_bases.remember(ledger[BASES], arrived, lambda name: files[name].read_bytes())
    return kept


def finish_removals(data: Path, *, workload: str) -> None:
    """Deletes again what a mirror has deleted, for a workload that carries no files. Blocks. Raises OSError."""
    with editing(data) as (root, ledger):
        _remove_again(root, ledger, workload, carried=())


def _remove_again(root: int, ledger: Ledger, workload: str, *, carried: Collection[str]) -> None:
    """Deletes what a mirror has deleted, and an earlier spec of the workload has copied since. That copy is not
    prevented, because the earlier spec may need the file, and goes on running if the deployment fails."""
    for name, digest in sorted(ledger.get(REMOVED, {}).items()):
        if name in carried:
            continue
        if ledger[WITHHELD].get(name) == digest:
            del ledger[WITHHELD][name]
        is_back = ledger.get(workload, {}).get(name) == digest and digest in (stored(root, name) or ())
        if is_back and may_delete(root, ledger, name) and move(None, "", root, name):
            forget(ledger, name)
            ledger[REMOVED][name] = digest  # another replica may still have the earlier spec
            for parent in (str(above) for above in Path(name).parents[:-1] if str(above) not in ledger[NEWEST]):
                move(None, "", root, parent, is_directory=True)


def _leaving(ledger: Ledger, digests: Mapping[str, str], workload: str, known: Source) -> set[str]:
    """Returns the copied files that the source lacks. Another project may share the volume, and bring newer files, so
    only a workload that has copied none yet, as after a rename, answers for all."""
    newest = ledger.get(NEWEST, {})
    brought = {*known.deleted, *((ledger.get(workload) or newest) if known.is_whole else ())}
    return {name for name in brought - digests.keys() - {TOP} if newest.get(name, DIRECTORY) != DIRECTORY}


def _gives_way(root: int, ledger: Ledger, name: str, deleted: Collection[str]) -> bool:
    """Returns whether only files that will be deleted are in this file's way, as when a file became a directory."""
    above = [str(parent) for parent in Path(name).parents[:-1] if stored(root, str(parent)) not in (None, {DIRECTORY})]
    obstacles = above[-1:] or _below(root, name)[0]
    return bool(obstacles) and all(path in deleted and may_delete(root, ledger, path) for path in obstacles)


def _below(root: int, name: str) -> tuple[list[str], list[str]]:
    """Returns the files below a directory, and its directories with the deepest first. Follows no link."""
    files, directories = list[str](), list[str]()
    if DIRECTORY in (stored(root, name) or ()):
        with parent_of(root, name) as (folder, leaf):
            for path, _, names, _ in os.fwalk(leaf, topdown=False, dir_fd=folder):
                directories.append(str(Path(name).parent / path))
                files += (f"{directories[-1]}/{entry}" for entry in names)
    return files, directories


def note_copied_by_hand(root: int, ledger: Ledger) -> bool:
    """Counts each withheld version that the volume has by now as copied. Returns whether there was one."""
    arrived = [name for name, digest in ledger.get(WITHHELD, {}).items() if digest in (stored(root, name) or ())]
    for name in arrived:
        digest = ledger[WITHHELD][name]
        forget(ledger, name)  # the versions before must be copied again if the source returns to them
        ledger.setdefault(NEWEST, {})[name] = digest
    return bool(arrived)


def forget(ledger: Ledger, name: str) -> None:
    """Removes a file name from every entry of the ledger."""
    for files in ledger.values():
        files.pop(name, None)


@contextmanager
def editing(data: Path) -> Iterator[tuple[int, Ledger]]:
    """Yields the opened `data` and its ledger, and stores the ledger if it has changed."""
    with locked(data), opened(data, os.O_DIRECTORY) as root:
        ledger: Ledger = {NEWEST: {}, WITHHELD: {}, LEFT: {}, BASES: {}} | read_ledger(data)
        before = json.dumps(ledger)
        note_copied_by_hand(root, ledger)
        yield root, ledger
        if json.dumps(ledger) != before:
            write_ledger(data, ledger)


@contextmanager
def locked(data: Path) -> Iterator[None]:
    """Excludes other threads from the agent's files beside `data`. Not re-entrant."""
    with opened(data.parent, os.O_DIRECTORY) as top:
        fcntl.flock(top, fcntl.LOCK_EX)
        yield


def write_ledger(data: Path, ledger: Ledger) -> None:
    """Syncs the volume's file system, and then writes the ledger beside its data."""
    linux.sync_filesystem(str(data))
    write_private(data.parent / LEDGER, json.dumps(ledger).encode())


def read_ledger(data: Path) -> Ledger:
    """Returns the ledger stored beside the data directory, or an empty one if there is none."""
    path = data.parent / LEDGER
    return json.loads(path.read_bytes()) if path.exists() else {}


def verdicts(root: int, ledger: Ledger, digests: Mapping[str, str], *, workload: str) -> dict[str, Verdict]:
    """Returns the action for each source file that is new or has changed since it was last copied."""
    decided = {}
    own, newest = ledger.get(workload, {}), ledger.get(NEWEST, {})
    for name, digest in digests.items():
        # Workloads that share the volume may bring the same files, or different ones under one name.
        if digest in (own.get(name), newest.get(name)):
            continue
        found = stored(root, name)
        if found is None:
            verdict = Verdict.KEEP if name in newest else Verdict.CREATE
        elif is_uploaded(ledger, name, found):
            verdict = Verdict.REPLACE
        else:
            verdict = Verdict.PRESENT if digest in found else Verdict.KEEP
        if verdict is not Verdict.PRESENT and has_changed_database(root, ledger, digests, name):
            verdict = Verdict.KEEP
        decided[name] = verdict
    return decided


def merged(root: int, ledger: Ledger, name: str, text: bytes) -> Merged | None:
    """Returns the volume's file with the edits that lead from its last copy to `text`. Returns None if they conflict
    with the application's, if that copy's text is unknown, or if the file is being written."""
    base = merge_bases.recall(ledger.get(BASES, {}), name, ledger.get(NEWEST, {}).get(name, ""))
    if base is None or (present := text_of(root, name)) is None or is_open_for_writing(root, name):
        return None
    content = line_merge.merged(base, source=text, volume=present)
    if content is None or has_changed_database(root, ledger, {}, name):
        return None
    with opened_file(root, name) as file:
        return Merged(content, os.fstat(file))


def text_of(root: int, name: str) -> bytes | None:
    """Returns the content of a regular file that is small enough to be merged; None for any other entry."""
    with suppress(OSError), opened_file(root, name) as file, open(file, "rb", closefd=False) as stream:
        return stream.read() if os.fstat(file).st_size <= MERGED_BYTES_MAX else None
    return None


def is_uploaded(ledger: Ledger, name: str, found: frozenset[str]) -> bool:
    """Returns whether any source in the ledger records the file with one of the `found` digests."""
    return any(files.get(name) in found for files in ledger.values())


def may_delete(root: int, ledger: Ledger, name: str) -> bool:
    """Returns whether the file is as it was copied, and is no part of a database that the application has changed."""
    is_unchanged = is_uploaded(ledger, name, stored(root, name) or frozenset())
    return is_unchanged and not has_changed_database(root, ledger, {}, name)


def has_changed_database(root: int, ledger: Ledger, digests: Mapping[str, str], name: str) -> bool:
    """Returns whether the application has written another file of the database that this one is part of."""
    for other in _same_database(name):
        found = stored(root, other)
        if found is None or digests.get(other) in found or is_uploaded(ledger, other, found):
            continue
        if upload_digest(b"", 0) not in found:
            return True
    return False


def _same_database(name: str) -> list[str]:
    """Returns the other files of a database, such as its journals, that must stay consistent with this file."""
    base = next((name.removesuffix(suffix) for suffix in (*_JOURNALS, "-shm") if name.endswith(suffix)), name)
    return [other for other in (base, *(base + suffix for suffix in _JOURNALS)) if other != name and parts(other)]


def stored(root: int, name: str) -> frozenset[str] | None:
    """Returns the possible digests of the volume's entry: none for a special file, and None if it does not exist."""
    try:
        with parent_of(root, name) as (folder, leaf):
            status = os.stat(leaf, dir_fd=folder, follow_symlinks=False)
            if stat.S_ISLNK(status.st_mode):
                return frozenset({link_digest(os.readlink(leaf, dir_fd=folder))})
        if stat.S_ISDIR(status.st_mode):
            return frozenset({DIRECTORY})
        if status.st_size > HASHED_BYTES_MAX:
            return frozenset({large_digest(status)})
        with opened_file(root, name) as file, open(file, "rb", closefd=False) as stream:
            return content_digests(stream.read(HASHED_BYTES_MAX + 1))
    except FileNotFoundError:
        return None
    except OSError as error:
        if error.errno not in (errno.ELOOP, errno.ENOTDIR, errno.ENXIO, errno.EAGAIN, errno.ENAMETOOLONG):
            raise
        return None if error.errno == errno.ENAMETOOLONG else frozenset()


def is_open_for_writing(root: int, name: str) -> bool:
    """Returns whether a process has the file open for writing, in which case the kernel refuses a read lease on it."""
    try:
        with opened_file(root, name) as file:
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # a broken lease sends SIGIO, which would end the agent
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except OSError as error:
        return error.errno not in (errno.EINVAL, errno.EACCES)  # these two mean that leases are unavailable
    return False


@contextmanager
def parent_of(root: int, name: str) -> Iterator[tuple[int, str]]:
    """Opens an entry's directory without following links. Yields it, and the entry's own name."""
    *above, leaf = parts(name) or (".",)
    with ExitStack() as stack:
        for part in above:
            root = os.open(part, _SAFELY | os.O_DIRECTORY, dir_fd=root)
            stack.callback(os.close, root)
        yield root, leaf


@contextmanager
def opened_file(root: int, name: str) -> Iterator[int]:
    """Opens a regular file without following links."""
    with parent_of(root, name) as (folder, leaf):
        file = os.open(leaf, _SAFELY, dir_fd=folder)
    try:
        if not stat.S_ISREG(os.fstat(file).st_mode):
            raise OSError(errno.ENXIO, "not a regular file")
        yield file
    finally:
        os.close(file)


def move(staging: int | None, staged: str, root: int, name: str, *, is_directory: bool = False) -> bool:
    """Replaces an entry with a staged one, which gets its owner; without `staging`, with nothing. Returns False if
    something of the application is in the way."""
    try:
        with parent_of(root, name) as (folder, leaf):
            if stored(root, name) is not None:
                old = os.stat(leaf, dir_fd=folder, follow_symlinks=False)
                if stat.S_ISREG(old.st_mode) and is_open_for_writing(root, name):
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


def _copy(root: int, name: str, file: Path, *, uid: int, gid: int) -> bool:
    status = file.stat()
    mode = stat.S_IMODE(status.st_mode) | stat.S_IRUSR | stat.S_IWUSR
    return _place(root, file.read_bytes(), Entry(name, Kind.FILE, mode, 0, int(status.st_mtime), uid=uid, gid=gid))


def _merge(root: int, ledger: Ledger, name: str, file: Path) -> bool:
    """Merges the source's edits into the volume's file, and returns whether it could."""
    if (result := merged(root, ledger, name, file.read_bytes())) is None:
        return False
    mode, owner = result.mode(file.stat()), result.status
    entry = Entry(name, Kind.FILE, mode, 0, int(time.time()), uid=owner.st_uid, gid=owner.st_gid)
    return _place(root, result.content, entry)


def _place(root: int, content: bytes, entry: Entry) -> bool:
    """Writes a file into the volume atomically and without following links, and returns whether it could."""
    entry, name, uid, gid = replace(entry, size=len(content)), entry.path, entry.uid, entry.gid
    unpacker = Unpacker(root, owners=Owners.ARCHIVE)
    try:
        for parent in reversed(Path(name).parents[:-1]):
            unpacker.feed(header(Entry(parent.as_posix(), Kind.DIRECTORY, 0o755, uid=uid, gid=gid)))
        unpacker.feed(header(entry) + content + padding(len(content)) + END)
        return unpacker.finish().files == 1
    finally:
        unpacker.abandon()
