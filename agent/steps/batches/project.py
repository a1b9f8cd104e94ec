"""Manages the files that all items of a batch get, on one node. Methods block, and raise OSError.

No runtime offers copy-on-write to every user, so a view has its own copy of the small files, and a link to the large
ones. An item can write through such a link. `damaged` finds that; the attempts that had the link are then void, and
the node goes on with a copy of that file in each view.
"""

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence, Set
from typing import Final

from cloudless.agent.steps.batches.bundle import Given, digest_of
from cloudless.agent.steps.shared_files import entered

PROJECT: Final = "project"
COPIED_BYTES_MAX: Final = 16 * 2**20  # for each view
_AHEAD_BYTES: Final = 64 * 2**20
_AHEAD_ENTRIES: Final = 4000


@contextlib.contextmanager
def opened(directory: int, name: str) -> Iterator[int]:
    """Opens a regular file, which may have several links, for reading."""
    if not stat.S_ISREG(os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode):
        raise FileNotFoundError(name)
    file = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY, dir_fd=directory)
    try:
        if not stat.S_ISREG(os.fstat(file).st_mode):
            raise FileNotFoundError(name)
        yield file
    finally:
        os.close(file)


class Project:
    """Decides which of the batch's files are copied or linked. `root` is the batch's directory. The files at the paths
    in `private` are never linked."""

    def __init__(self, root: int, entries: Sequence[Given], private: Set[str]) -> None:
        """Chooses which files are linked rather than copied, and how many views may be staged ahead."""
        self.entries, self._root = entries, root
        self.linked: dict[str, Given] = {}
        self._ctimes_ns: dict[str, int] = {}  # by content: the time at which it was last known to be intact
        copied_bytes = 0
        for entry in sorted((given for given in entries if given.kind == "file"), key=lambda one: one.size):
            if entry.path in private or copied_bytes + entry.size <= COPIED_BYTES_MAX:
                copied_bytes += entry.size
            else:
                self.linked[entry.path] = entry
        # Short items are staged ahead of their start, each with a view of its own.
        self.ahead_max = min(_AHEAD_BYTES // (copied_bytes + 1), _AHEAD_ENTRIES // (len(entries) + 1))

    def link(self, entry: Given, directory: int, name: str) -> None:
        """Makes the entry in a view's directory. Android denies hard links, so there it is a symbolic one."""
        with entered(self._root, PROJECT) as bundle:
            was_intact = self._ctimes_ns.get(entry.content) == _status(bundle, entry).st_ctime_ns
            try:
                os.link(entry.content, name, src_dir_fd=bundle, dst_dir_fd=directory, follow_symlinks=False)
            except PermissionError:
                os.symlink(self.link_target(entry), name, dir_fd=directory)
            if was_intact:
                self.trust(bundle, entry)

    @staticmethod
    def link_target(entry: Given) -> str:
        return "../" * (entry.path.count("/") + 2) + f"{PROJECT}/{entry.content}"

    def trust(self, bundle: int, entry: Given) -> None:
        """Records that the content is intact now, which saves reading it."""
        self._ctimes_ns[entry.content] = _status(bundle, entry).st_ctime_ns

    def damaged(self) -> set[str]:
        """Returns the paths of the linked files whose content, mode or date an item has changed."""
        if not self.linked:
            return set()
        with entered(self._root, PROJECT) as bundle:
            return {path for path, entry in self.linked.items() if not self._is_intact(bundle, entry)}

    def _is_intact(self, bundle: int, entry: Given) -> bool:
        """Returns whether a stored file still has its entry's size, mode, modification time and digest."""
        status = _status(bundle, entry)
        if (status.st_size, stat.S_IMODE(status.st_mode)) != (entry.size, entry.mode):
            return False
        if not is_same_time(status.st_mtime_ns, entry.mtime_ns):
            return False
        if status.st_ctime_ns != self._ctimes_ns.get(entry.content):
            with opened(bundle, entry.content) as file:
                if digest_of(file) != entry.digest:
                    return False
            self._ctimes_ns[entry.content] = status.st_ctime_ns
        return True


def is_same_time(found_ns: int, given_ns: int) -> bool:
    """Some file systems keep only the seconds of a time."""
    return found_ns in (given_ns, given_ns - given_ns % 10**9)


def _status(bundle: int, entry: Given) -> os.stat_result:
    return os.stat(entry.content, dir_fd=bundle, follow_symlinks=False)
