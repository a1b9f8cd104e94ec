"""Answers for /etc and /usr in a view that has the node's programs.

The image has little there, and a program that misses a font or a table goes on without it. A name that only the user
has therefore ends the item, and the client sends it again with the user's system.
"""

import os
import posixpath
import re
import stat
from collections.abc import Mapping

from cloudless.agent.steps.batches.views.source import Refused
from cloudless.batch.core import batches
from cloudless.batch.core.facts import OF_NODE, Entry, Layout, Refusal, hidden, is_below

_DIRECTORY = Entry(stat.S_IFDIR | 0o755)
# Every node has its own accounts and name resolution.
_DATA = re.compile(r"/etc/(?!(passwd|group|hosts|hostname|nsswitch\.conf)$).+|/usr/(local/)?share/.+")


def _is_users(layout: Layout, path: str) -> bool:
    directory, name = posixpath.split(path)
    return path not in layout.watched and hidden(name) in layout.watched.get(directory, ())


def missing(path: str) -> Refusal:
    return Refusal(batches.SYSTEM_MISSING, f"the command looks for {path[:200]}, which your system has")


def missed_on_node(layout: Layout, path: str, *, is_process: bool) -> str:
    """Returns the user's file or directory in place of which an item with stand-ins has got nothing, or the node's
    data. The node's programs and libraries count as the user's, as those of the image do in a mounted view."""
    users = path
    while users.strip("/") and not _is_users(layout, users):
        users = posixpath.dirname(users)
    is_missed = users.strip("/") and (_DATA.fullmatch(users) or (is_process and not os.path.lexists(path)))
    return users if is_missed else ""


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
        self._layout, self._watched = layout, layout.watched
        self._entries = {path: Entry(stat.S_IFLNK | 0o777, target=target) for path, target in links.items()}
        self._entries |= dict.fromkeys(layout.watched, _DIRECTORY)

    def answers_for(self, path: str) -> bool:
        return path in self._watched or posixpath.dirname(path) in self._watched

    def entry(self, path: str) -> Entry | None:
        """Raises Refused."""
        if path not in self._entries and _is_users(self._layout, path):
            raise Refused(missing(path))
        return self._entries.get(path)

    def listing(self, path: str) -> dict[str, Entry]:
        """Raises Refused if the user's would be longer."""
        inside = sorted(inner for inner in self._entries if posixpath.dirname(inner) == path)
        entries = {posixpath.basename(inner): self._entries[inner] for inner in inside}
        if not set(map(hidden, entries)).issuperset(self._watched[path]):
            raise Refused(missing(f"the files in {path}"))
        return entries
