"""Asks the client of a batch about the user's files, and stores their contents by digest. Event loop only.

A question waits for as long as the client is away, unless it has left the answer with the coordinators.
"""

import asyncio
import contextlib
import os
import posixpath
import secrets
import weakref
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from cloudless.agent.steps.artifacts import blocking
from cloudless.aio.backoff import Backoff
from cloudless.batch.core import artifacts, batches, facts
from cloudless.batch.core.artifacts import Digest, Span
from cloudless.batch.core.facts import Entry, Facts, Question, Refusal, Way
from cloudless.errors import NotFound

_LEFT_BEHIND_S: Final = 1.0
_WAITING_S: Final = 5.0  # after which the node says that it waits
_RECENT_ITEMS: Final = 16  # a file that none of so many items has read again is freed
_RETRIES: Final = 3


class Store(Protocol):
    async def read(self, span: Span, write: Callable[[bytes], object]) -> None: ...

    async def ask(self, name: str, question: str) -> bytes | None:
        """Returns the client's answer, or with no question the artifact of that name. None: there is none yet."""


class Refused(Exception):
    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


class Taken(NamedTuple):
    """Holds facts, the paths of the files whose contents came with them, and the digests that `release` must get."""

    told: Facts
    files: set[str]
    held: list[str]


class Source:
    """`directory` gets the contents. The methods that ask raise Refused, OSError and ValueError."""

    is_archived = False

    def __init__(self, store: Store, directory: Path) -> None:
        self._store, self.directory = store, directory
        self.known = Facts()
        self._digests: dict[str, str] = {}  # by path
        self._holders, self._readers = Counter[str](), Counter[str]()  # by digest
        self._recent: deque[Collection[str]] = deque()
        self._turns: weakref.WeakValueDictionary[object, asyncio.Lock] = weakref.WeakValueDictionary()
        self._left_behind: dict[str, bytes] = {}
        self._waiting = 0

    @property
    def problem(self) -> str:
        return batches.CLIENT_AWAY if self._waiting else ""

    async def take(self, span: str, *, fetches: bool) -> Taken:
        """Learns the facts in a span, and keeps their contents. Raises NotFound."""
        told = await self._load(span) if span else Facts()
        return Taken(told, {*told.data, *told.spans}, await self._hold(told, fetches=fetches))

    async def download(self, span: str, path: Path) -> None:
        with path.open("wb") as file:
            await self._store.read(Span.parse(span), file.write)

    async def _load(self, span: str) -> Facts:
        data = bytearray()
        await self._store.read(Span.parse(span), data.extend)
        return Facts.decode(bytes(data))

    async def _hold(self, given: Facts, *, fetches: bool) -> list[str]:
        digests = await self._learn(given, holds=True)
        try:
            for text in given.spans.values() if fetches else ():
                await self._fetch(Span.parse(text))
        except BaseException:
            self.release(digests, ())
            raise
        return digests

    async def hold_file(self, path: str, partial: Path) -> str:
        """Moves a content from `partial` in the directory to the others, and returns its digest, for `release`."""
        digest, status = await blocking(_examined, partial)
        self._digests[path], self.known.entries[path] = digest, Entry(0o100644, status.st_size, status.st_mtime_ns)
        self._holders[digest] += 1
        os.replace(partial, self.directory / digest)
        return digest

    def release(self, held: Iterable[str], read: Iterable[str]) -> None:
        """Frees the contents of an item that has ended: those that it `held`, and in time those that only it `read`."""
        held = list(held)
        self._holders.subtract(held)
        self._recent.append(others := set(read).difference(held))
        self._readers.update(others)
        oldest = self._recent.popleft() if len(self._recent) > _RECENT_ITEMS else ()
        for digest in (*held, *oldest):
            if self._holders[digest] <= 0 and self._readers[digest] <= (digest in oldest):
                del self._holders[digest], self._readers[digest]
                (self.directory / digest).unlink(missing_ok=True)

    def known_entry(self, path: str) -> Entry | None:
        """Returns the whole entry of a path, if that was told."""
        directory, name = posixpath.split(path)
        entry = self.known.entries.get(path) or self.known.listings.get(directory, {}).get(name)
        return entry if entry is not None and entry.size >= 0 else None

    def has_content(self, path: str) -> bool:
        """Returns whether a file's content has come, or can be fetched without a question."""
        return path in self._digests

    async def entry(self, path: str) -> Entry | None:
        directory, name = posixpath.split(path)

        def is_known() -> bool:
            is_absent = name not in self.known.listings.get(directory, (name,))
            return is_absent or path in self.known.entries or self.known_entry(path) is not None

        await self._ask(Question(facts.ENTRY, path), is_known)
        return self.known_entry(path)

    async def listing(self, path: str) -> dict[str, Entry]:
        await self._ask(Question(facts.LISTING, path), lambda: path in self.known.listings)
        return self.known.listings[path]

    async def way(self, path: str) -> Way:
        await self._ask(Question(facts.WAY, path), lambda: path in self.known.ways)
        return self.known.ways[path]

    async def tree(self) -> None:
        """Learns all listings of the project."""
        await self._ask(Question(facts.TREE, "/"), lambda: facts.TREE in self.known.listings)

    async def content(self, path: str) -> str:
        """Stores a file's content, and returns its digest."""

        def is_stored() -> bool:
            return path in self._digests and (self.directory / self._digests[path]).exists()

        before, failures = self.known_entry(path), 0
        while not is_stored():
            await self._ask(Question(facts.CONTENT, path), lambda: is_stored() or path in self.known.spans)
            if before not in (None, self.known_entry(path)):
                raise Refused(Refusal(batches.INPUT_MISSING, f"{path} changed during the batch"))
            try:
                if not is_stored():
                    await self._fetch(Span.parse(self.known.spans[path]))
            except NotFound as error:  # a client that has started again supplies the file once it is asked for it
                self.known.spans.pop(path, None)
                if (failures := failures + (error.message != batches.CLIENT_AWAY)) >= _RETRIES:
                    raise Refused(Refusal(batches.INPUT_MISSING, error.message)) from None
        return self._digests[path]

    async def _fetch(self, span: Span) -> None:
        async with self._turns.setdefault(span.digest, asyncio.Lock()):
            if not (path := self.directory / span.digest).exists():
                partial = path.with_suffix(".new")
                try:
                    await self.download(str(span), partial)
                    partial.replace(path)
                finally:
                    partial.unlink(missing_ok=True)

    async def _learn(self, told: Facts, *, holds: bool = False) -> list[str]:
        """Adds to what is known, stores the contents that came with it, and returns the digests of all."""
        told = await self._load(told.more) if told.more else told
        digests = {path: Span.parse(text).digest for path, text in told.spans.items()}
        for path, data in told.data.items():
            (digest := Digest()).update(data)
            digests[path] = str(digest)
            if not (stored := self.directory / digests[path]).exists():
                stored.with_suffix(".small").write_bytes(data)
                stored.with_suffix(".small").replace(stored)
        self._holders.update(digests.values() if holds else ())
        self._digests |= digests
        self.known.update(Facts(told.entries, told.listings, spans=told.spans, ways=told.ways))
        return list(digests.values())

    async def _ask(self, question: Question, is_known: Callable[[], bool]) -> None:
        if is_known():
            return
        now_s = asyncio.get_running_loop().time
        name, backoff = f"{artifacts.ANSWER_GROUP}/{secrets.token_hex(16)}", Backoff(first_s=0.005, max_s=0.5)
        with contextlib.ExitStack() as stack:
            began_s, is_waiting = now_s(), False
            while not is_known():
                if (data := await self._store.ask(name, question.encode())) is not None:
                    if (told := Facts.decode(data)).refusal is not None:
                        raise Refused(told.refusal)
                    with contextlib.suppress(NotFound):
                        await self._learn(told)
                    name = f"{artifacts.ANSWER_GROUP}/{secrets.token_hex(16)}"
                elif now_s() > began_s + _LEFT_BEHIND_S:
                    await self._learn_left_behind()
                if not is_waiting and now_s() > began_s + _WAITING_S:
                    is_waiting, self._waiting = True, self._waiting + 1
                    stack.callback(self._stop_waiting)
                if not is_known():
                    await asyncio.sleep(backoff.fail())

    def _stop_waiting(self) -> None:
        self._waiting -= 1

    async def _learn_left_behind(self) -> None:
        for name in facts.LEFT_BEHIND:
            if (data := await self._store.ask(name, "")) not in (None, self._left_behind.get(name)) and data:
                with contextlib.suppress(NotFound):
                    await self._learn(Facts.decode(data), holds=True)
                    self._left_behind[name] = data


def _examined(path: Path) -> tuple[str, os.stat_result]:
    with path.open("rb") as file:
        return digest_of(file.fileno()), path.stat()


def digest_of(file: int) -> str:
    """Returns the artifact digest of the whole open file, without moving its offset."""
    digest, offset = Digest(), 0
    while data := os.pread(file, artifacts.PART_BYTES, offset):
        digest.update(data)
        offset += len(data)
    return str(digest)
