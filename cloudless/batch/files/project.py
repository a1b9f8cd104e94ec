"""Shows the user's files as they were when a batch began, while its results are merged into them.

Paths are those of a view. Any thread may call the methods, which raise OSError. Each looks at the disk first and at
`preserve`'s record afterwards, because that is written before a path changes.
"""

from __future__ import annotations

import contextlib
import functools
import os
import posixpath
import stat
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.core import facts
from cloudless.batch.core.facts import Entry, Layout, System, Way, is_below
from cloudless.batch.files import paths
from cloudless.batch.files.contents import Catalogue, Content, Extent
from cloudless.batch.files.layout import DESCRIBING
from cloudless.core.batch_tools import LOCALE_TOOLS
from cloudless.host import portable

_LINKS_MAX: Final = 40
_KINDS: Final = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
_DIRECTORY: Final = Entry(stat.S_IFDIR | 0o755)
_PROGRAM: Final = Entry(stat.S_IFREG | 0o755, size=1)
_OF_NETWORK: Final = ("hostname", "hosts", "nsswitch.conf", "resolv.conf")  # in /etc, where they stay the node's


class _Preserved(NamedTuple):
    entry: Entry | None
    kept: str | None


class Project:
    """`is_visible` and `digest_of` take this machine's paths. `added` has files that a view has at another path.
    `lacking` has, by directory, a function for the names of what the user has and an item may lack."""

    def __init__(
        self, layout: Layout, catalogue: Catalogue, is_visible: Callable[[str], bool], digest_of: Callable[[str], str]
    ) -> None:
        self.layout, self._catalogue, self.is_visible, self._digest_of = layout, catalogue, is_visible, digest_of
        self.added: dict[str, str] = {}
        self.lacking: dict[str, Callable[[], Collection[str]]] = {facts.MODULES: tuple, facts.VARIABLES: tuple}
        names = map(posixpath.basename, (facts.PROGRAMS, facts.OF_LOCALE, *self.lacking))
        self._made_up = {facts.ADDED: dict.fromkeys(names, _DIRECTORY)}  # directories' entries
        self._made_up[facts.OF_LOCALE] = dict.fromkeys((*LOCALE_TOOLS, facts.SETLOCALE), _PROGRAM)
        self._preserved: dict[str, dict[str, _Preserved]] = defaultdict(dict)  # by directory and name
        self._contents: dict[str, tuple[Entry, Content]] = {}
        self._hashing: dict[str, threading.Lock] = {}
        self.show_system(None)

    def show_system(self, system: System | None) -> None:
        """Decides whether views have this machine's programs, with their libraries and settings."""
        layout = self.layout
        layout.system = system
        places = (*layout.places, *layout.required, *(system.directories if system else ()))
        self._places = tuple(f"{place.rstrip('/')}/" for place in places)
        targets = {name: f"etc/{name}" for name in _OF_NETWORK} | {"passwd": "passwd", "group": "group"}
        links = {name: Entry(stat.S_IFLNK | 0o777, target=facts.OF_NODE + target) for name, target in targets.items()}
        self._made_up["/etc"] = links if system else {}

    def add(self, path: str, local: str) -> None:
        """Shows a file at another path, whose directories need not exist."""
        self.added[path], entry = local, _entry_of(os.path.realpath(local))
        while entry is not None and path != "/":
            path, name = posixpath.split(path)
            self._made_up.setdefault(path, {})[name] = entry
            entry = None if self.entry(path) else _DIRECTORY

    def renew(self) -> None:
        """Shows the files as they are now."""
        self._preserved.clear()
        self._contents.clear()

    def preserve(self, local: str, kept: str | None) -> None:
        """Records a path that is about to change. `kept` has its content from now on. Only the first change counts."""
        directory, name = posixpath.split(path := paths.in_view(local))
        if self.has_changed(path):
            return
        self._preserved[directory][name] = _Preserved(self.entry(path), kept)
        if kept is not None and (known := self._contents.pop(path, None)) is not None:
            self._remember(path, known[0], Content((Extent(kept, 0, known[0].size),), known[1].digest))

    @property
    def has_changes(self) -> bool:
        return bool(self._preserved)

    def has_changed(self, path: str) -> bool:
        return self._before(path) is not None

    def _before(self, path: str) -> _Preserved | None:
        directory, name = posixpath.split(path)
        return self._preserved.get(directory, {}).get(name)

    def is_users(self, path: str) -> bool:
        """Returns whether a view has the user's file at that path, and not the node's."""
        return f"{path}/".startswith(self._places)

    def _local(self, path: str) -> str | None:
        """Returns this machine's path, or None if a view has nothing there. A node follows links itself, so a path
        that leads through one would only evade `Access`."""
        is_plain = (
            path == posixpath.normpath(path)
            and path[:2] != "//"
            and "\0" not in path
            and (os.sep == "/" or "\\" not in path)
        )
        if not is_plain or not (self.is_users(path) or any(is_below(place, path) for place in self._places)):
            return None
        local = paths.local(path)
        return (
            local if self.is_visible(local) and not is_below(path, facts.ADDED) and not _is_behind_link(local) else None
        )

    def entry(self, path: str) -> Entry | None:
        directory, name = posixpath.split(path)
        if directory == facts.PROGRAMS or directory in self.lacking:
            return self.listing(directory).get(name)
        if path == facts.ADDED or name in self._made_up.get(directory, ()):
            return self._made_up.get(directory, {}).get(name, _DIRECTORY)
        entry = _entry_of(local) if (local := self._local(path)) else None
        return before.entry if (before := self._before(path)) else entry

    def listing(self, path: str, *, whole_max: int | None = None) -> dict[str, Entry]:
        """Returns a directory's entries, and only their types if there are more than `whole_max`."""
        if path == facts.PROGRAMS:
            return _programs()
        if path in self.lacking:
            return dict.fromkeys(map(facts.hidden, self.lacking[path]()), _PROGRAM)
        listed: list[os.DirEntry[str]] = []
        if (local := self._local(path)) and not os.path.islink(local):
            with contextlib.suppress(FileNotFoundError, NotADirectoryError), os.scandir(local) as scanned:
                listed = [entry for entry in scanned if self.is_visible(entry.path)]
        is_whole = whole_max is None or len(listed) <= whole_max
        found = {entry.name: _entry_of(entry.path) if is_whole else _type_of(entry) for entry in listed}
        found |= {name: before.entry for name, before in list(self._preserved.get(path, {}).items())}
        return {name: entry for name, entry in found.items() if entry is not None} | self._made_up.get(path, {})

    def has_few(self, path: str, count_max: int) -> bool:
        """Returns whether a directory has at most so many entries, without reading a long one."""
        with contextlib.suppress(OSError), os.scandir(paths.local(path)) as scanned:
            return all(count < count_max for count, _ in enumerate(scanned))
        return True

    def below(self, top: str) -> Iterator[tuple[str, dict[str, Entry]]]:
        """Yields each directory from `top` down that can be read, with its entries."""
        todo = [top]
        while todo:
            with contextlib.suppress(PermissionError):
                entries = self.listing(path := todo.pop())
                todo += (posixpath.join(path, name) for name, entry in entries.items() if stat.S_ISDIR(entry.mode))
                yield path, entries

    def way(self, path: str) -> Way:
        found, at, left, links = dict[str, Entry](), "/", path.split("/")[::-1], 0
        while left and links < _LINKS_MAX:
            if (at := posixpath.normpath(posixpath.join(at, left.pop()))) == "/":
                continue
            if (entry := self.entry(at) or self._link_in_root(at)) is None:
                return Way(found, 1 + len(left))
            found[at] = entry
            if stat.S_ISLNK(entry.mode):
                at, links = "/" if entry.target.startswith("/") else posixpath.dirname(at), links + 1
                left += entry.target.split("/")[::-1]
        return Way(found, len(left))

    def _link_in_root(self, path: str) -> Entry | None:
        return Entry(stat.S_IFLNK | 0o777, target=target) if (target := self.layout.links.get(path[1:])) else None

    def content(self, path: str, *, remembers: bool = False) -> tuple[Entry, Content]:
        """Returns a regular file's entry and content. With `remembers`, the user may go on editing the file."""
        with self._hashing.setdefault(path, threading.Lock()):
            while (known := self._contents.get(path)) is None:
                before, entry = self._before(path), self.entry(path)
                if entry is None or not stat.S_ISREG(entry.mode):
                    raise FileNotFoundError(path)
                local = (before and before.kept) or self.added.get(path) or paths.local(path)
                try:
                    if remembers:
                        content = Content.of(Path(local).read_bytes())
                    else:
                        content = Content((Extent(local, 0, entry.size),), self._digest_of(local))
                except FileNotFoundError:
                    if self._before(path) is before:
                        raise
                if self._before(path) is before:
                    self._remember(path, entry, content)
        return known

    def sent(self) -> dict[str, Entry]:
        """Returns the user's files whose contents were offered to nodes, by this machine's paths."""
        return {paths.local(path): entry for path, (entry, _) in list(self._contents.items()) if path not in self.added}

    def had(self, path: str, digest: str) -> bool:
        """Returns False if a file has another content. One that is gone may have been merged before this call."""
        with contextlib.suppress(OSError):
            return self.content(path)[1].digest == digest
        return True

    def _remember(self, path: str, entry: Entry, content: Content) -> None:
        self._catalogue.add(content)
        self._contents[path] = entry, content


def _is_behind_link(local: str) -> bool:
    return any(map(os.path.islink, Path(local).parents))


def _entry_of(local: str) -> Entry | None:
    """Returns None also for a socket, a pipe or a device."""
    try:
        status = os.lstat(local)
        if (kind := stat.S_IFMT(status.st_mode)) not in _KINDS:
            return None
        target = os.readlink(local) if kind == stat.S_IFLNK else ""
    except OSError:
        return None
    if os.sep != "/" and target:
        target = paths.in_view(os.path.realpath(local))
    return Entry(kind | portable.mode_of(status), status.st_size, status.st_mtime_ns, target)


def _type_of(entry: os.DirEntry[str]) -> Entry | None:
    if entry.is_symlink():
        return Entry(stat.S_IFLNK, -1)
    return Entry(stat.S_IFREG, -1) if entry.is_file() else Entry(stat.S_IFDIR, -1) if entry.is_dir() else None


@functools.cache
def _programs() -> dict[str, Entry]:
    """Returns an entry for each program on the user's PATH."""
    names: set[str] = set()
    for directory in filter(os.path.isabs, os.get_exec_path()):
        with contextlib.suppress(OSError):
            names.update(name.removesuffix(".exe") for name in os.listdir(directory))
    return dict.fromkeys(names - DESCRIBING, _PROGRAM)
