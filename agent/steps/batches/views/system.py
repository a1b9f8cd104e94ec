"""Answers for /etc and /usr in a mounted view that has the node's programs.

The image has little there, and a program that misses a font or a table goes on without it. A name that only the user
has therefore ends the item, and the client sends it again with the user's system.
"""

import os
import posixpath
import stat
from collections.abc import Mapping

from cloudless.agent.steps.batches.views.source import Refused
from cloudless.batch.core import batches
from cloudless.batch.core.facts import OF_NODE, Entry, Layout, Refusal, is_below

_DIRECTORY = Entry(stat.S_IFDIR | 0o755)


def links_to_image(layout: Layout) -> dict[str, str]:
    """Returns where a slot has each of the image's entries in the watched directories. Call it in the container."""
    found = {}
    for directory in filter(os.path.isdir, layout.watched):
        for path in (posixpath.join(directory, name) for name in os.listdir(directory)):
            real = os.path.realpath(path)
            is_moved = any(is_below(real, top) for top in layout.system_directories)
            found[path] = OF_NODE + real[1:] if is_moved else real
    return found | {f"/etc/{name}": OF_NODE + name for name in accounts(layout)}


def accounts(layout: Layout) -> dict[str, str]:
    """Returns the files that give the image's user the names and the home of the batch's."""
    return {
        "passwd": f"{layout.user}:x:65534:65534::{layout.home}:/bin/sh\nroot:x:0:0::/:/\n",
        "group": f"{layout.group}:x:65534:\nroot:x:0:\n",
    }


def host_files(name: str) -> dict[str, str]:
    """Returns the files of /etc for a host name. Java and others fail if they cannot resolve that."""
    return {"hostname": f"{name}\n", "hosts": f"127.0.0.1 localhost\n::1 localhost\n127.0.1.1 {name}\n"}


class WatchedSystem:
    def __init__(self, layout: Layout, links: Mapping[str, str]) -> None:
        self._watched = {directory: set(names) for directory, names in layout.watched.items()}
        self._entries = {path: Entry(stat.S_IFLNK | 0o777, target=target) for path, target in links.items()}
        self._entries |= dict.fromkeys(layout.watched, _DIRECTORY)

    def answers_for(self, path: str) -> bool:
        return path in self._watched or posixpath.dirname(path) in self._watched

    def entry(self, path: str) -> Entry | None:
        """Raises Refused."""
        directory, name = posixpath.split(path)
        if path not in self._entries and name in self._watched[directory]:
            raise Refused(Refusal(batches.SYSTEM_MISSING, f"the command looks for {path}, which your system has"))
        return self._entries.get(path)

    def listing(self, path: str) -> dict[str, Entry]:
        """Raises Refused if the user's would be longer."""
        names = {posixpath.basename(inner) for inner in self._entries if posixpath.dirname(inner) == path}
        entries = {name: self.entry(posixpath.join(path, name)) for name in sorted(names | self._watched[path])}
        return {name: entry for name, entry in entries.items() if entry is not None}
