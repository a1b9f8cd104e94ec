"""Gives each slot a copy of the project's names on a node that cannot mount a view, such as a phone.

Where a broker holds an item's lookups, a file comes while the item waits. Elsewhere, an item that opens a stand-in is
stopped, and starts again once the content has come. The copy is not at the user's path, and an item that may notice is
left to other nodes.
"""

import asyncio
import contextlib
import os
import posixpath
import stat
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.batches.views import watch
from cloudless.agent.steps.batches.views.base import DELETED, LISTED, WORK, refused, write_trace
from cloudless.agent.steps.batches.views.beyond import Beyond
from cloudless.agent.steps.batches.views.lookups import Looked, Lookups
from cloudless.agent.steps.batches.views.source import Refused, Source
from cloudless.agent.steps.batches.views.tree import Tree, Use
from cloudless.agent.steps.shared_files import entered, remove
from cloudless.batch.core import batch_files, facts
from cloudless.batch.core.facts import Entry, Layout, Refusal, is_below
from cloudless.core.spec import BatchCommand

_STOP_S: Final = 0.3  # in which an item may open further files, which then come together
_FETCHES_AT_ONCE: Final = 8
_AHEAD_BYTES_MAX: Final = 2**30


class StandInViews:
    """Implements `Views`. `directory` is the batch's, which the replica sees at `seen_at`. `shared` has the files that
    all items get, and `stop` ends the item in a slot."""

    is_mounted = takes_copies = False  # nothing would keep a copy from the network

    def __init__(
        self,
        directory: Path,
        source: Source,
        each: BatchCommand,
        layout: Layout,
        *,
        seen_at: str,
        shared: Collection[str],
        stop: Callable[[int], None],
    ) -> None:
        self.directory, self._source, self._each, self._stop = directory, source, each, stop
        self._seen_at, self._beyond = seen_at, Beyond(source, layout, seen_at)
        self._shared, self._lately = set(shared), set[str]()  # the latter were read by the last item
        self._needed: dict[int, set[str]] = {}  # by slot: what its item has lacked in earlier starts
        self._root = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        self._trees: dict[int, Tree] = {}
        self._entries: dict[str, Entry] = {}
        self._found: dict[str, Entry] = {}  # outside the project
        self._clean: set[int] = set()
        self._adopted: set[int] = set()
        self._stopping: dict[int, asyncio.TimerHandle] = {}
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)  # to change the tree of a running item
        self._running: set[int] = set()
        self._lookups: Lookups | None = None
        with contextlib.suppress(OSError):
            self._lookups = Lookups(self._root, seen_at, self._provide)
        self.has_models = self._lookups is not None
        self._shows_reads = False

    async def open(self) -> None:
        """Raises Refused too."""
        await self._source.tree()
        self._beyond.note_copy()
        known = self._source.known
        self._shows_reads = await blocking(watch.shows_reads, self._source.directory)
        listed = (
            (posixpath.join(at, name), entry) for at, names in known.listings.items() for name, entry in names.items()
        )
        self._entries = {path: entry for path, entry in (*listed, *known.entries.items()) if entry and path != "/"}
        if self._each.at_most_once:
            await self._fetch_ahead()

    async def _fetch_ahead(self) -> None:
        """Fetches a project of moderate size but for its hidden directories, for items that cannot start again."""
        inside = self._each.directory.rstrip("/") + "/"
        files = [
            path
            for path, entry in self._entries.items()
            if stat.S_ISREG(entry.mode)
            and path.startswith(inside)
            and "/." not in posixpath.dirname(path)[len(inside) - 1 :]
        ]
        if sum(self._entries[path].size for path in files) <= _AHEAD_BYTES_MAX:
            found = await self._fetch(files)
            self._shared |= {path for path, content in found.items() if isinstance(content, Path)}

    async def close(self) -> None:
        if self._lookups is not None:
            await self._lookups.close()
        for slot, tree in self._trees.items():
            self._unwatch(slot)
            tree.watch.close()
        os.close(self._root)

    def path_of(self, slot: int) -> tuple[str, ...]:
        return (f"{batch_shell.VIEW}{slot}",)

    def start(self, slot: int, line: str) -> bool:
        self._trees[slot].watch.reset()
        if self._lookups is not None:
            self._lookups.begin(slot)
        self._running.add(slot)
        self._watch(slot)
        return False

    def _watch(self, slot: int) -> None:
        if (file := self._trees[slot].watch.file) is not None:
            asyncio.get_running_loop().add_reader(file, self._on_events, slot)

    async def _provide(self, slot: int, path: str, needs_content: bool) -> None:
        """Gives a running item what it is about to look at. `leave` finds whatever this cannot bring."""
        tree = self._trees[slot]
        with contextlib.suppress(Refused, OSError):
            entries = await self._beyond.on_the_way(path, tree.entries, is_opened=needs_content)
            last = next(reversed(entries), "")
            wanted = [last] if needs_content and last and stat.S_ISREG(entries[last].mode) else []
            fetched = await self._fetch(path for path in wanted if path not in tree.filled and entries[path].size)
            contents = {path: found for path, found in fetched.items() if isinstance(found, Path)}
            async with self._turns[slot]:
                self._found |= (new := {path: entry for path, entry in entries.items() if path not in tree.entries})
                new |= {path: entries[path] for path in contents if path not in tree.filled}
                if new and slot in self._running and slot not in self._stopping:
                    self._unwatch(slot)
                    try:
                        await blocking(tree.supply, new, contents)
                    finally:
                        self._watch(slot)

    def _on_events(self, slot: int) -> None:
        (tree := self._trees[slot]).watch.read()
        if slot not in self._stopping and any(self._lacks(tree, path) for path in tree.watch.opened):
            self._stopping[slot] = asyncio.get_running_loop().call_later(_STOP_S, self._stop, slot)

    def _unwatch(self, slot: int) -> None:
        if (file := self._trees[slot].watch.file) is not None:
            asyncio.get_running_loop().remove_reader(file)
        if (timer := self._stopping.pop(slot, None)) is not None:
            timer.cancel()

    @staticmethod
    def _lacks(tree: Tree, path: str) -> bool:
        return path not in tree.filled and path in tree.entries and tree.entries[path].size > 0

    def _wanted(self, slot: int, given: Collection[str]) -> set[str]:
        return {*self._shared, *self._lately, *self._needed.get(slot, ()), *given}

    def is_ready(self, slot: int, given: Collection[str]) -> bool:
        is_whole = slot in self._clean and self._found.keys() <= self._trees[slot].entries.keys()
        return is_whole and self._wanted(slot, given) == self._trees[slot].filled.keys()

    def _new_tree(self, slot: int) -> Tree:
        user = os.stat(batch_shell.USER, dir_fd=self._root, follow_symlinks=False)
        owner = None if user.st_uid == os.geteuid() else (user.st_uid, user.st_gid)
        if slot in self._trees:
            self._trees[slot].watch.close()
        self._trees[slot] = Tree(self._root, self.path_of(slot)[0], owner, seen_at=self._seen_at)
        return self._trees[slot]

    async def _fetch(self, paths: Iterable[str]) -> dict[str, Path | Refusal]:
        found: dict[str, Path | Refusal] = {}

        async def fetch(left: Iterable[str]) -> None:
            for path in left:
                try:
                    found[path] = self._source.directory / await self._source.content(path)
                except Refused as error:
                    found[path] = error.refusal

        await asyncio.gather(*map(fetch, [iter(paths)] * _FETCHES_AT_ONCE))
        return found

    async def enter(self, slot: int, given: Collection[str]) -> None:
        entries = {}
        if slot not in self._clean:
            self._new_tree(slot)
            await blocking(remove, self._root, *self.path_of(slot))
            entries = dict(self._entries)
        self._clean.discard(slot)
        tree, wanted = self._trees[slot], self._wanted(slot, given)
        entries |= {path: entry for path, entry in self._found.items() if path not in tree.entries}
        for path in wanted ^ tree.filled.keys():
            while path != "/" and (path in wanted or path in tree.filled or path not in tree.entries):
                entries[path] = self._source.known_entry(path) or Entry(stat.S_IFDIR | 0o755)
                path = posixpath.dirname(path)
        files = (path for path in wanted & entries.keys() if stat.S_ISREG(entries[path].mode))
        contents = {path: found for path, found in (await self._fetch(files)).items() if isinstance(found, Path)}
        await blocking(tree.place, entries, contents)
        if not (tree.watch.is_working or self._shows_reads):
            raise OSError("it has neither inotify nor times of access, so it cannot tell which files an item needs")
        self._clean.add(slot)

    def is_untouched(self, slot: int) -> bool:
        self._running.discard(slot)
        if self._turns[slot].locked():
            return False
        self._unwatch(slot)
        (found := self._trees[slot].watch).read()
        looked = self._lookups.of(slot) if self._lookups else Looked(set(), set())
        has_looked = any(not is_below(self._each.directory, path) for path in looked.in_view)
        has_looked = has_looked or any(map(self._beyond.matters, looked.on_node))
        return found.is_complete and not (found.opened or found.changed or found.listed or has_looked)

    async def leave(self, slot: int, item: str, given: Collection[str]) -> bool:
        self._running.discard(slot)
        async with self._turns[slot]:
            self._unwatch(slot)
        tree, is_adopted = self._trees[slot], slot in self._adopted
        self._clean.discard(slot)
        self._adopted.discard(slot)
        if not (tree.watch.is_complete or self._shows_reads):
            raise OSError("its node has missed which files it opened")
        use = await blocking(tree.use)
        if is_adopted:
            full = await blocking(lambda: [path for path in use.opened if not tree.is_empty(path)])
            tree.filled = {
                path: found.name for path, found in (await self._fetch(full)).items() if isinstance(found, Path)
            }
        lacking = await self._fetch([path for path in use.opened if self._lacks(tree, path)])
        refusals = [found for found in lacking.values() if isinstance(found, Refusal)]
        looked, missed = (
            await self._looked(slot, (use.opened & tree.filled.keys()) - {*given} | (use.opened & self._shared)),
            {},
        )
        try:
            missed = await self._beyond.missed(looked, use.listed & tree.entries.keys(), tree.entries)
        except Refused as error:
            refusals.append(error.refusal)
        refusals += self._beyond.of_system(looked.on_node)  # last, because a missing program can be sent instead
        self._found |= missed
        if self._each.at_most_once:
            needed = [*lacking, *(path for path, entry in missed.items() if not stat.S_ISDIR(entry.mode))]
            refusals += (
                Refusal(batch_files.NO_TRUE_VIEW, f"it needs {path}, and may not start again") for path in needed
            )
        starts_again = bool(lacking or missed) and not (refusals or self._each.at_most_once)
        self._needed[slot] = self._needed.get(slot, set()) | lacking.keys() if starts_again else set()
        if not starts_again:
            self._lately = (use.opened & tree.filled.keys()).difference(given, use.written, use.deleted)
        await blocking(self._take, tree, use, item, looked, refusals)
        if not is_adopted:
            self._clean.add(slot)
        return not starts_again

    async def _looked(self, slot: int, scripts: Collection[str]) -> Looked:
        if self._lookups is not None:
            return Looked(*map(set, self._lookups.of(slot)))  # other items go on adding to it
        contents = {
            path: self._source.directory / self._trees[slot].filled[path]
            for path in scripts
            if path in self._trees[slot].filled
        }
        return await blocking(self._beyond.named_in, contents)

    def _take(self, tree: Tree, use: Use, item: str, looked: Looked, refusals: Iterable[Refusal]) -> None:

        def is_directory(path: str) -> bool:
            return path in tree.entries and stat.S_ISDIR(tree.entries[path].mode)

        made = set(use.written)
        inside = (path for path in looked.in_view if is_directory(above := posixpath.dirname(path)) or above in made)
        tested = (path for path in inside if not is_directory(path))
        paths = (*use.written, *use.deleted, *(tested if self._lookups else ()))
        states = [(path, tree.entries[path].stamp if path in tree.entries else facts.ABSENT) for path in paths]
        states += ((path, tree.filled[path]) for path in use.opened & tree.filled.keys())
        states += ((path, DELETED) for path in use.deleted)
        states += ((path, LISTED) for path in use.listed)
        states += self._beyond.connections(looked.on_node)
        states += (("", refused(refusal)) for refusal in refusals)
        with entered(self._root, item) as place:
            remove(place, WORK)
            with entered(place, WORK, make=True) as work:
                tree.take(use, work)
            write_trace(place, states)

    async def adopt(self, slot: int) -> None:
        self._new_tree(slot).entries = dict(self._entries)
        self._adopted.add(slot)
        if self._lookups is not None:
            self._lookups.begin(slot)
