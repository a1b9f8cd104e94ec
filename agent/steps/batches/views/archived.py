"""Reads the files of a batch that release 0.4 or earlier has stored: one tar archive for all items, and one for each.

No client answers for such a batch. What its archives lack does not exist, and a file that they only name cannot be had.
"""

import contextlib
import os
import posixpath
import secrets
import stat
import tarfile
from collections.abc import Callable, Collection
from decimal import Decimal
from pathlib import Path
from typing import Final

from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.batches.views.base import DELETED, TRACE, WORK, refused, write_trace
from cloudless.agent.steps.batches.views.source import Refused, Source, Store, Taken
from cloudless.agent.steps.batches.views.tree import Tree
from cloudless.agent.steps.shared_files import entered
from cloudless.archive import tarstream
from cloudless.batch.core import batch_files, facts
from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.facts import Entry, Facts, Layout, Question, Refusal, Way
from cloudless.core.spec import BatchCommand
from cloudless.host.trees import remove_tree

_DIRECTORY_OF_0_3: Final = "/cloudless-work"  # its archives have paths from the working directory, and no modes
_STAND_IN_SIZE: Final = "SCHILY.xattr.user.cloudless.stand-in"
_CONTENT_SPAN: Final = "SCHILY.xattr.user.cloudless.content"


class ArchivedSource(Source):
    is_archived = True

    def __init__(self, store: Store, directory: Path, each: BatchCommand) -> None:
        super().__init__(store, directory)
        self._layout = Layout(each.directory or _DIRECTORY_OF_0_3, each.home)
        self._top = "/" if each.directory else _DIRECTORY_OF_0_3

    async def take(self, span: str, *, fetches: bool) -> Taken:
        told, contents = Facts(layout=self._layout), dict[str, Path]()
        (scratch := self.directory / secrets.token_hex(8)).mkdir()
        try:
            if span:
                await self.download(span, scratch / "archive")
                await blocking(self._unpack, scratch / "archive", told, contents)
            for path in (self._layout.directory, self._layout.home, *map(posixpath.dirname, list(told.entries))):
                _add_directories(path, told)
            held = [await self.hold_file(path, content) for path, content in contents.items()]
        finally:
            await blocking(remove_tree, scratch)
        held += await self._hold(told, fetches=fetches)
        return Taken(told, {*contents, *told.spans}, held)

    def _unpack(self, archive: Path, told: Facts, contents: dict[str, Path]) -> None:
        try:
            with tarfile.open(archive, "r:gz", encoding="utf-8") as members:
                for member in members:
                    path = posixpath.join(self._top, *tarstream.parts(member.name))
                    told.entries[path] = self._entry_of(member)
                    if _CONTENT_SPAN in member.pax_headers:
                        told.spans[path] = member.pax_headers[_CONTENT_SPAN]
                    elif member.isfile() and _STAND_IN_SIZE not in member.pax_headers:
                        contents[path] = archive.with_name(str(len(contents)))
                        members.makefile(member, contents[path])
        except (tarfile.TarError, EOFError, ArithmeticError) as error:
            raise ValueError(f"the archive is damaged: {error}") from None

    def _entry_of(self, member: tarfile.TarInfo) -> Entry:
        headers = member.pax_headers
        kind = stat.S_IFDIR if member.isdir() else stat.S_IFLNK if member.issym() else stat.S_IFREG
        mode = member.mode & 0o777 if self._top == "/" else 0o777
        size = Span.parse(headers[_CONTENT_SPAN]).size if _CONTENT_SPAN in headers else member.size
        mtime_ns = int(Decimal(headers.get("mtime", member.mtime)) * 10**9)
        return Entry(kind | mode, int(headers.get(_STAND_IN_SIZE, size)), mtime_ns, member.linkname)

    async def _ask(self, question: Question, is_known: Callable[[], bool]) -> None:
        kind, path = question
        if kind == facts.LISTING:
            self.known.listings[path] = {}
        elif kind == facts.WAY:
            self.known.ways[path] = Way({}, lacking=path.count("/"))
        elif kind == facts.CONTENT and not is_known():
            raise Refused(_not_sent(path))


def source_for(each: BatchCommand, store: Store, directory: Path) -> Source:
    return Source(store, directory) if each.files.startswith(facts.FOR_ALL) else ArchivedSource(store, directory, each)


def leave_changes(root: int, item: str, given: Collection[str], source: Source) -> None:
    """Reduces the copy of the files in which an item of release 0.4 has run to its changes, and writes its trace."""
    with entered(root, item) as place:
        if TRACE in os.listdir(place):
            return
        os.rename(WORK, "copy", src_dir_fd=place, dst_dir_fd=place)
        with contextlib.closing((tree := Tree(place, "copy", None, seen_at="")).watch):
            tree.entries = {path: entry for path in given if path != "/" and (entry := source.known_entry(path))}
            use = tree.use()
            lacked = [path for path in use.opened if tree.entries[path].size and not source.has_content(path)]
            states = [(path, DELETED) for path in use.deleted] + [("", refused(_not_sent(path))) for path in lacked]
            with entered(place, WORK, make=True) as work:
                tree.take(use, work)
        write_trace(place, states)


def _not_sent(path: str) -> Refusal:
    what = f"it needs {path}, which did not go along; repeat the command with the current cloudlessctl"
    return Refusal(batch_files.FILE_NOT_SENT, what)


def _add_directories(path: str, told: Facts) -> None:
    while path not in ("", "/"):
        told.entries.setdefault(path, Entry(stat.S_IFDIR | 0o777))
        path = posixpath.dirname(path)
