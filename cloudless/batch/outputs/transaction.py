"""Changes the user's files for one item in steps that can be finished, or taken back, after a crash at any point.

Each step has files in a store on its path's own file system, so that applying it takes one rename and no space:

    STEM.new   the new content; the step is pending while it exists
    STEM.old   the old content, as a hard link if possible
    STEM.gone  the deleted file; the step is pending until it exists
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import stat
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from cloudless.archive.tarstream import Kind
from cloudless.batch.files import paths
from cloudless.batch.outputs.path_states import ABSENT, DIRECTORY, LINK, decoded, state_of
from cloudless.batch.outputs.received import Written, set_date
from cloudless.host import files, portable
from cloudless.host.file_errors import writing


@dataclass(slots=True)
class Changes:
    """Holds an item's changes, by absolute paths. `deleted` has a directory's entries before the directory."""

    states: dict[str, tuple[str, str]] = field(default_factory=dict)  # before and after
    written: dict[str, Written] = field(default_factory=dict)
    deleted: list[str] = field(default_factory=list)
    is_own: bool = False  # they come from one of the user's own machines, and so keep their modes
    dated: dict[str, int] = field(default_factory=dict)  # files that only get a new modification time, in ns


class Step(NamedTuple):
    """Describes one path's change from the state `before` to `after`. The pairs have an old and a new value."""

    path: str
    before: str
    after: str
    stem: str = ""  # empty for a directory
    modes: Sequence[int] = ()  # of a directory
    times_ns: Sequence[int] = ()  # of a file whose content stays, or of a new directory

    @property
    def kept(self) -> str:
        return self.stem and f"{self.stem}.old"

    @property
    def staged(self) -> str:
        return f"{self.stem}.new"

    def is_pending(self) -> bool:
        """Returns whether a step of a file or link has yet to be applied."""
        if self.stem and self.times_ns:
            return os.path.isfile(self.path) and os.stat(self.path).st_mtime_ns == self.times_ns[0]
        if self.stem and self.after == ABSENT:
            return os.path.lexists(self.path) and not os.path.lexists(f"{self.stem}.gone")
        return bool(self.stem) and os.path.lexists(self.staged)


def prepare(changes: Changes, new_stem: Callable[[str], str], umask: int) -> list[Step]:
    """Fills the stores, and returns the steps in order. It changes none of the user's files. Raises OSError."""
    deletions, writes, directories = [], [], set[str]()
    for path in changes.deleted:
        if (before := changes.states[path][0]) == DIRECTORY:
            deletions.append(Step(path, before, ABSENT, modes=[_mode(path)] * 2))
        else:
            deletions.append(_keeping(Step(path, before, ABSENT, new_stem(path))))
    deleted = {step.path for step in deletions}
    renamed = {step.before: step.path for step in deletions}  # by content
    for path, written in sorted(changes.written.items()):
        for parent in map(str, reversed(Path(path).parents)):
            if parent not in directories and not os.path.isdir(parent):
                writes.append(Step(parent, ABSENT, DIRECTORY))
            directories.add(parent)
        before, after = changes.states.get(path, (DIRECTORY, DIRECTORY))  # of which only the mode changes
        before = ABSENT if path in deleted else before
        if after != DIRECTORY:
            writes.append(step := _keeping(Step(path, before, after, new_stem(path))))
            with writing(path):
                _stage(written, step.staged, renamed.get(after, path), 0 if changes.is_own else umask)
            continue
        directories.add(path)
        mode = _mode(path) if before == DIRECTORY else 0o777 & ~umask
        # It may only lose permissions, and none of its owner.
        modes, time_ns = (mode, mode & (written.entry.mode | 0o7700)), written.entry.mtime_ns
        writes.append(Step(path, before, after, modes=modes, times_ns=(0, time_ns) if time_ns and not before else ()))
    for path, time_ns in changes.dated.items():
        if path not in changes.written and os.path.isfile(path) and path not in deleted:
            writes.append(_keeping(Step(path, "", "", new_stem(path), times_ns=(os.stat(path).st_mtime_ns, time_ns))))
    return writes + deletions if deleted.isdisjoint(changes.written) else deletions + writes


def _mode(path: str) -> int:
    return stat.S_IMODE(os.stat(path).st_mode)


def _keeping(step: Step) -> Step:
    """Keeps the content of the regular file that the step changes, and returns the step."""
    if os.path.isfile(step.path) and not os.path.islink(step.path):
        with writing(step.path):
            link_or_copy(step.path, step.kept)
    return step


def link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # as on exFAT and Android, across file systems, or for another user's file
        shutil.copy2(source, target)
        _copy_access(source, target)


def _stage(written: Written, staged: str, earlier: str, umask: int) -> None:
    """Puts a received file or link at `staged`. A file gets no permission that it lacked at `earlier`, its path before
    the item ran, unless the umask allows that."""
    if written.entry.kind is Kind.SYMLINK:
        os.symlink(written.entry.target, staged)
        if (time_ns := written.entry.mtime_ns) is not None:
            with contextlib.suppress(OSError, OverflowError, NotImplementedError):
                os.utime(staged, ns=(time_ns, time_ns), follow_symlinks=False)
        return
    set_date(written)
    shutil.move(written.content, staged)
    if existed := os.path.isfile(earlier):
        _copy_access(earlier, staged)
    if portable.POSIX:
        os.chmod(staged, written.entry.mode & 0o777 & (~umask | (_mode(earlier) if existed else 0)))


def _copy_access(old: str, new: str) -> None:
    """Copies the owner, extended attributes and access lists of `old` to `new`, as far as the user may."""
    status = os.stat(old)
    with contextlib.suppress(OSError):
        if portable.POSIX:
            os.chown(new, status.st_uid, status.st_gid)
    with contextlib.suppress(OSError):
        for name in os.listxattr(old) if hasattr(os, "listxattr") else ():
            if name.startswith(("user.", "system.posix_acl")):
                os.setxattr(new, name, os.getxattr(old, name))


def apply(steps: Sequence[Step], *, is_resumed: bool = False) -> list[str]:
    """Applies the pending steps, and returns warnings. Raises OSError, also if a resumed step finds its path edited."""
    warnings = []
    for step in steps:
        path = step.path
        if step.stem and not step.is_pending():
            continue
        if is_resumed and step.stem and not step.times_ns and state_of(path) != step.before:
            raise FileExistsError(errno.EEXIST, "it has changed since", path)
        with writing(path):
            if step.stem and step.times_ns:
                os.utime(path, ns=(step.times_ns[1], step.times_ns[1]))
            elif step.stem and step.after == ABSENT:
                os.replace(path, f"{step.stem}.gone")
            elif step.stem:
                os.replace(step.staged, path)
            elif step.after == DIRECTORY:
                os.makedirs(path, exist_ok=True)
                if step.modes and step.modes[0] != step.modes[1]:
                    os.chmod(path, _mode(path) & (step.modes[1] | 0o7000))
            elif not _remove_directory(path):
                warnings.append(f"it deleted {paths.shown(path)}, which stays because it has other files here")
    for step in (step for step in steps if step.times_ns and not step.stem):  # each new entry has changed that time
        with contextlib.suppress(OSError, OverflowError):
            os.utime(step.path, ns=(step.times_ns[1], step.times_ns[1]))
    return warnings


def _remove_directory(path: str) -> bool:
    """Deletes the directory, if the path still is one. Returns False if it has entries."""
    try:
        os.rmdir(path)
    except (FileNotFoundError, NotADirectoryError):
        pass
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
            raise
        return False
    return True


def take_back(steps: Sequence[Step]) -> list[Step]:
    """Reverts the applied steps, and returns those that stay because their path was edited since. If an old content is
    lost, all stay, because the item's files may be all that is left of it. Raises OSError."""
    made = {step.after: step.path for step in steps if step.before == ABSENT}
    sources = {step.stem: _source(step, made) for step in steps if _replaces(step)}
    if any(not sources[step.stem] and not _is_in_place(step) for step in filter(_replaces, steps)):
        return list(steps)
    staying = []
    for step in reversed(steps):
        with writing(step.path):
            if not _revert(step, sources.get(step.stem, "")):
                staying.append(step)
    return staying


def _replaces(step: Step) -> bool:
    return bool(step.stem) and step.before != ABSENT and not step.before.startswith(LINK)


def _is_in_place(step: Step) -> bool:
    """Returns whether the old file is at its path, perhaps edited."""
    with contextlib.suppress(OSError):
        if os.path.samefile(step.kept, step.path):
            return True
    return state_of(step.path) == step.before


def _source(step: Step, made: Mapping[str, str]) -> str:
    """Returns a file in the store with the step's old content, or nothing. It takes a renamed file's from the new
    name."""
    if state_of(step.kept) == step.before:
        return step.kept
    if step.before not in made or state_of(made[step.before]) != step.before:
        return ""
    link_or_copy(made[step.before], step.kept)
    return step.kept


def _revert(step: Step, source: str) -> bool:
    """Gives the path its old state if it has the new one, and returns whether it then has the old one."""
    path, now = step.path, state_of(step.path)
    if step.stem and step.times_ns:
        if os.path.isfile(path) and abs(os.stat(path).st_mtime_ns - step.times_ns[1]) <= 2e9:  # FAT rounds
            os.utime(path, ns=(step.times_ns[0], step.times_ns[0]))
        return True
    if now != step.after or (step.stem and os.path.lexists(step.staged)):
        return now == step.before
    if step.before == ABSENT and step.after == DIRECTORY:
        _remove_directory(path)
    elif step.before == ABSENT:
        os.unlink(path)
    elif step.before == DIRECTORY:
        os.makedirs(path, exist_ok=True)
        if now == ABSENT or _mode(path) == step.modes[1]:
            os.chmod(path, step.modes[0])
    elif source or step.before.startswith(LINK):
        _restore(step, source)
    else:
        return now == step.before
    return True


def _restore(step: Step, source: str) -> None:
    """Atomically puts the old file or link at the step's path. `source` stays, since nodes may still fetch it."""
    os.makedirs(directory := os.path.dirname(step.path), exist_ok=True)
    beside = Path(directory, ".cloudless-map-restored")
    beside.unlink(missing_ok=True)
    try:
        if source:
            link_or_copy(source, str(beside))
            files.sync_all([beside] if beside.stat().st_nlink == 1 else [])
        else:
            os.symlink(decoded(step.before.removeprefix(LINK)), beside)
        os.replace(beside, step.path)
    finally:
        beside.unlink(missing_ok=True)
