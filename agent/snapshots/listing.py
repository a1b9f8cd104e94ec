"""Lists the entries of a volume that is in use. After one walk, bringing them up to date costs only what has
changed."""

import contextlib
import errno
import operator
import os
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from cloudless.agent.snapshots import changes
from cloudless.agent.snapshots.tree import CHANGED, Tree, too_large
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Parents

UNWATCHED_MAX: Final = 1000  # entries; walking them again is quicker than looking for open files
_ROOT: Final = (manifest.ROOT,)
_GONE: Final = (*CHANGED, errno.EINVAL, errno.ENODATA)
_NO_XATTRS: Final[Mapping[bytes, bytes]] = {}

Statuses = Mapping[Parents, os.stat_result]
Check = Callable[[], None]


class Listing:
    """Holds the status of every entry of a volume. Leaves out devices, as snapshots do. `watch`: whether fanotify sees
    all writers, which it does not on a network file system. Every method blocks and raises OSError, and
    FailedPrecondition at the limits of a manifest. Call `close`."""

    def __init__(self, tree: Tree, *, watch: bool = True) -> None:
        self.tree = tree
        self.statuses: dict[Parents, os.stat_result] = {}
        self.targets: dict[Parents, bytes] = {}  # of symbolic links
        self._xattrs: dict[Parents, tuple[int, Mapping[bytes, bytes]]] = {}  # with the ctime at which they were read
        self._children: dict[Parents, set[bytes]] = {}
        self._paths: dict[int, Parents] = {}  # by inode
        self._links: dict[int, set[Parents]] = {}  # by inode: its other paths
        self._touched: set[Parents] | None = None
        self._open: set[int] = set()
        self._watch: changes.Watch | None = None
        self._may_watch, self._frozen = watch, False
        self._check: Check = lambda: None

    def close(self) -> None:
        if self._watch is not None:
            self._watch.close()

    def refresh(self) -> Iterable[Parents]:
        """Updates the listing, and returns the entries that may have changed. One that changes meanwhile may be missing
        or outdated."""
        self.tree.close()  # a directory that is still open may have been renamed
        found = self._watch.take() if self._watch is not None else changes.Changes(complete=False)
        if not found.complete:
            self._walk()
            return self.statuses
        touched = self._touched = set()
        named = sorted((*above, name) for inode, name in found.names for above in self.paths_of(inode))
        inodes = found.inodes | self._open
        for path in named:
            if path not in touched and path[:-1] in self._children:
                inodes.update(self._remove(path))
                self._add(path)
        inodes.update(self.statuses[path].st_ino for path in touched if self.statuses[path].st_ino in self._links)
        for path in sorted(path for inode in inodes for path in self.paths_of(inode) if path not in touched):
            self._update(path)
        self._touched = None
        return touched

    def prepare_pause(self) -> None:
        """Starts to count open files as changed. Call it, and then `refresh`, just before the freeze."""
        if self._watch is not None:
            self._watch.include_opens()
            self._open = changes.open_for_writing(os.fstat(self.tree.top).st_dev)

    def settle(self, check: Check) -> Iterable[Parents]:
        """Updates the listing like `refresh` while the file system is frozen. The entries are then exactly those of
        this moment."""
        self._frozen, self._check = True, check
        try:
            touched = self.refresh()
            self.read_xattrs(touched)
            return touched
        finally:
            self._frozen, self._check = False, lambda: None

    def ordered(self) -> list[tuple[Parents, os.stat_result]]:
        """Returns the paths and statuses in the order of a manifest."""
        return sorted(self.statuses.items(), key=operator.itemgetter(0))

    def files(self, wanted: Callable[[os.stat_result], bool], among: Iterable[Parents] | None = None) -> Statuses:
        """Returns the regular files that are wanted, each under one name, in order."""
        found: dict[int, Parents] = {}
        for path in self.statuses if among is None else among:
            if (status := self.statuses.get(path)) is not None and stat.S_ISREG(status.st_mode) and wanted(status):
                found[status.st_ino] = min(path, found.get(status.st_ino, path))
        return {path: self.statuses[path] for path in sorted(found.values())}

    def paths_of(self, inode: int) -> Sequence[Parents]:
        return (self._paths[inode], *self._links.get(inode, ())) if inode in self._paths else ()

    def read_xattrs(self, paths: Iterable[Parents]) -> None:
        """Caches the entries' extended attributes. Call it before a freeze, so that they are known even if they change
        later."""
        for path in sorted(paths):
            self.xattrs(path)

    def xattrs(self, path: Parents) -> Mapping[bytes, bytes]:
        """Returns the path's extended attributes, read again if its ctime changed or the volume is frozen."""
        ctime_ns = self.statuses[path].st_ctime_ns
        if (known := self._xattrs.get(path)) is None or known[0] != ctime_ns or self._frozen:
            self._check()
            known = ctime_ns, _NO_XATTRS
            try:
                known = ctime_ns, self.tree.xattrs(path[:-1], path[-1]) or _NO_XATTRS
            except OSError as error:
                self._tolerate(error)
            self._xattrs[path] = known
        return known[1]

    def _walk(self) -> None:
        """Lists the whole tree again, and starts a fanotify watch if the tree is large."""
        for table in (self.statuses, self.targets, self._children, self._paths, self._links):
            table.clear()
        limit = UNWATCHED_MAX if self._may_watch and not self._frozen else None
        if not self._add(_ROOT, limit=limit):
            self._may_watch = False
            with contextlib.suppress(OSError):  # every refresh is then a walk
                self._watch = changes.Watch(self.tree.top)
            self._walk()
        elif _ROOT not in self.statuses:
            raise OSError(errno.ENOENT, "its directory is missing")

    def _add(self, top: Parents, *, limit: int | None = None) -> bool:
        """Adds an entry with everything below it. Returns False if it stopped at `limit` entries."""
        pending: list[tuple[Parents, Iterator[bytes]]] = [(top[:-1], iter(top[-1:]))]
        statuses, paths, touched = self.statuses, self._paths, self._touched
        while pending:
            parents, names = pending[-1]
            siblings = self._children.get(parents, set())
            for name in names:
                if (count := len(statuses)) % 256 == 0:
                    self._check()
                    if limit is not None and count > limit:
                        return False
                if count >= manifest.ENTRIES_MAX or len(parents) > manifest.DEPTH_MAX:
                    raise too_large()
                path, below = (*parents, name), None
                try:
                    status = self.tree.status(parents, name)
                    if (kind := stat.S_IFMT(status.st_mode)) == stat.S_IFDIR:
                        below = self.tree.names(path)
                    elif kind == stat.S_IFLNK:
                        self.targets[path] = os.readlink(name, dir_fd=self.tree.directory(parents))
                    elif kind == stat.S_IFBLK or (kind == stat.S_IFCHR and status.st_rdev):
                        continue
                except OSError as error:
                    if path != top or error.errno != errno.ENOENT:  # a name that was reported may have been removed
                        self._tolerate(error)
                    continue
                statuses[path] = status
                siblings.add(name)
                if touched is not None:
                    touched.add(path)
                if paths.setdefault(status.st_ino, path) != path:
                    self._links.setdefault(status.st_ino, set()).add(path)
                if below is not None:
                    self._children[path] = set()
                    pending.append((path, iter(below)))
                    break
            else:
                pending.pop()
        return True

    def _remove(self, top: Parents) -> list[int]:
        """Removes an entry with everything below it. Returns the inodes that have other paths."""
        self._children.get(top[:-1], set()).discard(top[-1])
        pending, linked = [top], []
        while pending:
            if (status := self.statuses.pop(path := pending.pop(), None)) is None:
                continue
            pending += [(*path, name) for name in self._children.pop(path, ())]
            self.targets.pop(path, None)
            self._xattrs.pop(path, None)
            others = self._links.pop(status.st_ino, set())
            others.add(self._paths.pop(status.st_ino))
            others.discard(path)
            if others:
                self._paths[status.st_ino] = others.pop()
                linked.append(status.st_ino)
            if others:
                self._links[status.st_ino] = others
        return linked

    def _update(self, path: Parents) -> None:
        """Refreshes an entry's status, unless the path names another inode now: the event for that name follows."""
        assert self._touched is not None
        self._check()
        try:
            status, known = self.tree.status(path[:-1], path[-1]), self.statuses[path]
        except OSError as error:
            self._tolerate(error)
            return
        if status.st_ino == known.st_ino and stat.S_IFMT(status.st_mode) == stat.S_IFMT(known.st_mode):
            self.statuses[path] = status
            self._touched.add(path)

    def _tolerate(self, error: OSError) -> None:
        """Raises the error unless it means that an entry has changed while the volume is not frozen."""
        if self._frozen or error.errno not in _GONE:
            raise error
