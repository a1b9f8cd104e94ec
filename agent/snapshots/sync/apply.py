"""Changes a copy's files as a plan and its blocks specify. An interrupted call can be repeated.

Every function blocks and raises OSError.
"""

import contextlib
import errno
import os
import stat
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import notes, restore
from cloudless.agent.snapshots.integrity.checksums import Checksums
from cloudless.agent.snapshots.sync import received
from cloudless.agent.snapshots.sync.plan import Plan
from cloudless.agent.snapshots.sync.records import length
from cloudless.agent.snapshots.sync.wire import Kind, Record
from cloudless.agent.snapshots.tree import Tree, punch_hole, write_all
from cloudless.agent.volumes.disk import reserve
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.host import linux

_SPARE: Final = b"moved."  # with a number: a second name, beside the data, for a file that loses its own
_GONE: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def fits(top: int, plan: Plan) -> bool:
    """Returns whether the copy has the entries that the plan builds on."""
    kept = [(entry.path, stat.S_IFMT(entry.mode)) for entry in plan.entries if entry.path not in plan.created]
    with contextlib.closing(Tree(top)) as tree:
        try:
            wanted = (*kept, *((path, stat.S_IFREG) for path in plan.moved.values()))
            return all(stat.S_IFMT(tree.status(path[:-1], path[-1]).st_mode) == kind for path, kind in wanted)
        except OSError as error:
            if error.errno not in _GONE:
                raise
            return False


def apply(
    top: int, volume: Path, plan: Plan, records: Iterable[Record], checksums: Checksums, *, done: Callable[[], None]
) -> None:
    """Applies the plan and its blocks to the copy's files, and calls `done` when everything is synced. That must make
    sure that the plan is not applied again."""
    with contextlib.closing(Tree(top)) as tree, contextlib.closing(Tree(top)) as second, reserve.lent(top, volume):
        for file, path in plan.moved.items():
            if not _exists(tree, _spare(file)):
                os.link(
                    path[-1], _spare(file), src_dir_fd=tree.directory(path[:-1]), dst_dir_fd=top, follow_symlinks=False
                )
        if plan.moved:
            os.fsync(top)
        for path in plan.removed:
            _remove(tree, path)
        for entry in plan.entries:
            if entry.path in plan.created:
                _create(tree, second, plan, entry)
        files = {
            plan.files[entry.path]: entry for entry in plan.entries if stat.S_ISREG(entry.mode) and entry.link is None
        }
        for entry in files.values():  # before any write, because the copy may lack space for both
            with restore.opened(tree, entry) as file:
                os.ftruncate(file, entry.size)
        update = received.Update(checksums, tree, plan)
        _write(tree, files, update.follow(records))
        for entry in reversed(plan.entries):
            if entry.link is None:
                restore.set_metadata(tree, entry)
        if notes.read(tree) != plan.notes:
            notes.write(tree, plan.notes)
        linux.sync_filesystem(f"/proc/self/fd/{top}")
        update.finish()
        done()
        if plan.moved:
            remove_spares(top)
            update.finish()  # that has changed their ctimes


def remove_spares(top: int) -> None:
    """Deletes the spare links in the top directory, and syncs it if there were any."""
    if spares := [name for name in map(os.fsencode, os.listdir(top)) if name.startswith(_SPARE)]:
        for name in spares:
            os.unlink(name, dir_fd=top)
        os.fsync(top)


def _spare(file: int) -> bytes:
    """Returns the name of the spare hard link for a file number."""
    return b"%s%d" % (_SPARE, file)


def _exists(tree: Tree, name: bytes) -> bool:
    return os.access(name, os.F_OK, dir_fd=tree.top, follow_symlinks=False)


def _remove(tree: Tree, path: Parents) -> None:
    """Deletes the entry with everything below it, if it exists."""
    pending = [path]
    while pending:
        *parents, name = current = pending[-1]
        try:
            is_directory = stat.S_ISDIR(tree.status(tuple(parents), name).st_mode)
        except OSError as error:
            if error.errno not in _GONE:
                raise
        else:
            if is_directory and (children := tree.names(current)):
                pending += [(*current, child) for child in children]
                continue
            (os.rmdir if is_directory else os.unlink)(name, dir_fd=tree.directory(tuple(parents)))
        pending.pop()


def _create(tree: Tree, second: Tree, plan: Plan, entry: Entry) -> None:
    """Replaces whatever is at the entry's path with a link to its moved file, or with a new entry."""
    _remove(tree, entry.path)  # what an interrupted attempt created
    directory, file = tree.directory(entry.parents), plan.files[entry.path]
    if entry.link is None and stat.S_ISREG(entry.mode) and file in plan.moved:
        os.link(_spare(file), entry.name, src_dir_fd=tree.top, dst_dir_fd=directory, follow_symlinks=False)
    else:
        restore.make(tree, second, entry, plan.entries)


def _write(tree: Tree, files: dict[int, Entry], records: Iterable[Record]) -> None:
    """Writes the records' blocks and holes into the files. Those of deleted files, or beyond a file's end, are
    skipped."""
    with contextlib.ExitStack() as stack:
        current, descriptor = None, -1
        for record in records:
            if (entry := files.get(record.file)) is None or record.offset >= entry.size:
                continue
            if entry is not current:
                stack.close()
                current, descriptor = entry, stack.enter_context(restore.opened(tree, entry))
            if record.kind == Kind.HOLE:
                punch_hole(descriptor, record.offset, record.offset + length(record))
            else:
                write_all(descriptor, record.data[: entry.size - record.offset], record.offset)
