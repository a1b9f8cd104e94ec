"""Finds what an item with stand-ins has missed beyond its copy of the project: files, the system, and servers.

Where the node reports lookups, the client is asked whether the user has those paths. Elsewhere, only the text of the
files that the item has read can tell.
"""

import functools
import os
import posixpath
import re
import stat
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import step_variables
from cloudless.agent.runtime.batch_shell import CONNECTED
from cloudless.agent.steps.batches.views import system
from cloudless.agent.steps.batches.views.base import CLOSED, NETWORKED
from cloudless.agent.steps.batches.views.lookups import Looked
from cloudless.agent.steps.batches.views.source import Refused, Source
from cloudless.batch.core.batch_files import NO_TRUE_VIEW
from cloudless.batch.core.facts import Entry, Layout, Refusal, is_below
from cloudless.machine import network_identity, system_identity

_SCRIPT_BYTES_MAX: Final = 2**20
_PORT: Final = re.compile(r"[0-9]{1,5}")
_LOCAL_PORT: Final = re.compile(r"(?:localhost|127\.0\.0\.1)(?::|['\"], *)([0-9]{2,5})\b")


class Beyond:
    """`seen_at` is the path at which the replica sees the batch's directory."""

    def __init__(self, source: Source, layout: Layout, seen_at: str) -> None:
        self._source, self._layout, self._seen_at = source, layout, seen_at
        self._places = tuple(f"{place}/" for place in (*layout.places, *layout.required))
        self._copied: set[str] = set()
        self._texts: dict[str, list[str]] = {}  # by digest: the paths that a content names
        is_process = seen_at != step_variables.MOUNT_PATH
        self._has_localhost = is_process and bool(own := network_identity()) and own == layout.network_identity
        self._has_system = is_process and os.path.isdir("/usr") and system_identity() == layout.system_identity
        self._missed_on_node = functools.lru_cache(4096)(
            functools.partial(system.missed_on_node, layout, is_process=is_process)
        )

    def matters(self, path: str) -> bool:
        """Returns whether the lookup of a path on the node belongs into an item's trace."""
        return self.is_users(path) or path.startswith(CONNECTED) or any(self.of_system([path]))

    def of_system(self, on_node: Collection[str]) -> Iterator[Refusal]:
        """Yields a refusal for each name in the user's /usr and /etc that an item has missed."""
        if not self._has_system:
            yield from map(system.missing, sorted(set(filter(None, map(self._missed_on_node, on_node)))))

    def connections(self, on_node: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yields the states of a trace for an item's connections. A server of the node is not the user's either."""
        ports = [path.removeprefix(CONNECTED) for path in on_node if path.startswith(CONNECTED)]
        if ports:
            yield "", NETWORKED
        if not self._has_localhost:  # the client tries only the first, and the kernel hands out the high ones
            yield from ((str(port), CLOSED) for port in sorted(map(int, filter(_PORT.fullmatch, ports))))

    def is_users(self, path: str) -> bool:
        """Returns whether a path on the node may mean one of the user's, and does not just lead to the batch's own."""
        leads_there = any(is_below(own, path) for own in (self._seen_at, sys.base_prefix, sys.prefix))
        return path.startswith(self._places) and not leads_there

    def is_known(self, path: str) -> bool:
        """Returns whether the copy shows the truth about a path."""
        directory, name = posixpath.split(path)
        if directory in self._copied:
            listing = self._source.known.listings[directory]
            return name not in listing or not listing[name].target
        if is_below(self._layout.directory, path) or not path.startswith(self._places):
            return True
        return (
            self.is_known(directory) and directory.startswith(self._places) and not self._source.known_entry(directory)
        )

    async def missed(self, looked: Looked, listed: Collection[str], has: Collection[str]) -> dict[str, Entry]:
        """Returns the user's entries that the item has looked for, other than those that its view `has`. Raises Refused
        for an absolute path, which no copy can show."""
        for path in filter(self.is_users, sorted(looked.on_node)):
            # One name may be lacking: the item may have tried to create it. Not so in the batch's directory, which can
            # be the node's /tmp.
            lacking_max = 0 if is_below(path, self._seen_at) else 1
            if (await self._source.way(path)).lacking <= lacking_max:
                raise Refused(Refusal(NO_TRUE_VIEW, f"it looked for {path[:200]}, which its node cannot show"))
        found: dict[str, Entry] = {}
        for path in (path for path in looked.in_view if path not in has and not self.is_known(path)):
            found |= (await self._source.way(path)).entries
        for path in listed:
            found |= await self._unlisted(path)
        return {path: entry for path, entry in found.items() if path not in has}

    async def on_the_way(self, path: str, has: Mapping[str, Entry], *, is_opened: bool) -> dict[str, Entry]:
        """Returns the user's entries that a lookup needs, the one to which the path leads last. Raises Refused."""
        if path in has and not has[path].target:
            found = {path: has[path]}
        elif self.is_known(path) or (way := await self._source.way(path)).entries == {}:
            return {}
        else:
            found = way.entries
        last = next(reversed(found))
        is_listed = (
            is_opened and stat.S_ISDIR(found[last].mode) and posixpath.basename(last) == posixpath.basename(path)
        )
        return (await self._unlisted(last) if is_listed else {}) | found

    async def _unlisted(self, directory: str) -> dict[str, Entry]:
        """Returns the entries of a directory outside the project."""
        if directory in self._copied:
            return {}
        paths = [posixpath.join(directory, name) for name in await self._source.listing(directory)]
        return {path: entry for path in paths if (entry := await self._source.entry(path))}

    def note_copy(self) -> None:
        """Notes that each view has the directories that are listed now."""
        self._copied = set(self._source.known.listings)

    def named_in(self, files: Mapping[str, Path]) -> Looked:
        """Returns the paths and ports that stand in small text files, as if the item had looked them up. It blocks."""
        looked, layout = Looked(set(), set()), self._layout
        for path, content in files.items():
            if content.name not in self._texts and content.exists() and content.stat().st_size <= _SCRIPT_BYTES_MAX:
                code = "" if "\0" in (text := os.fsdecode(content.read_bytes())) else re.sub(r"(?m)^\s*#.*", "", text)
                self._texts[content.name] = re.findall(r"(?<![\w./:}])(?:~|\.\.)?/[\w.][^\s'\"`;,)$]*", code)[:100]
                self._texts[content.name] += (CONNECTED + port for port in _LOCAL_PORT.findall(code)[:100])
            for word in self._texts.get(content.name, ()):
                if word[0] == "/":
                    looked.on_node.add(posixpath.normpath(word))
                else:
                    starts = (layout.home,) if word[0] == "~" else (layout.directory, posixpath.dirname(path))
                    looked.in_view.update(posixpath.normpath(f"{start}/{word.lstrip('~')}") for start in starts)
        return looked
