"""Moves the files of one batch through the node's cache and by the shortest way, and serves them to other nodes."""

import asyncio
import contextlib
import os
import socket
import weakref
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import BinaryIO, Final, NamedTuple

import structlog

from cloudless.agent.cache.contents import ContentCache, Download
from cloudless.agent.rootless import host as host_network
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches.routes import CACHE, FETCHED, Routes
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Digest, Span
from cloudless.batch.transfer import direct
from cloudless.batch.transfer.direct import Answer, Request
from cloudless.errors import NotFound

log = structlog.get_logger(__name__)

OFFER_S: Final = 10.0
_THREADS: Final = 12  # of its own, because a silent peer would block those that the agent needs
_WINDOW_BYTES: Final = 16 * 2**10
_SERVED_BYTES_MIN: Final = 2**20  # a node opens no port for less


class Sharing(NamedTuple):
    """Holds what a node needs to cache and serve files. `hosts` returns the node's addresses, and `may_serve` whether
    its owner lets it serve other nodes now."""

    node: str
    cache: ContentCache
    hosts: Callable[[], Sequence[str]]
    may_serve: Callable[[], bool]


def _connect(address: tuple[str, int], timeout_s: float) -> socket.socket:
    """Connects from the device's own network, also on a rootless node."""
    connection = host_network.call(lambda: socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET))
    try:
        connection.settimeout(timeout_s)
        connection.connect(address)
    except OSError:
        connection.close()
        raise
    return connection


class _Link:
    """Implements `routes.Link`."""

    def __init__(self, offer: pb.DirectOffer, threads: ThreadPoolExecutor) -> None:
        self._client, self._threads = direct.Client(offer, _connect), threads

    async def dial(self) -> None:
        await asyncio.wrap_future(self._threads.submit(self._client.dial))

    async def ask(self, request: Request, data: bytes) -> tuple[Answer, bytes]:
        return await asyncio.wrap_future(self._threads.submit(self._client.ask, request, data))

    def close(self) -> None:
        self._client.close()


class Transfers(Artifacts):
    """Transfers a batch's files. What it writes may reach only the client, so it is for results, not checkpoints."""

    def __init__(
        self,
        replica_id: str,
        call: Callable[[pb.UseReplicaArtifactRequest], Awaitable[pb.UseReplicaArtifactResponse]],
        *,
        namespace: str,
        sharing: Sharing,
    ) -> None:
        super().__init__(replica_id, call)
        self._namespace, self._sharing, self._cache = namespace, sharing, sharing.cache
        self._threads = ThreadPoolExecutor(_THREADS, "batch-transfer")
        self._routes = Routes(
            sharing.node,
            call=self._call_once,
            use=self._use,
            link=lambda offer: _Link(offer, self._threads),
            offer=lambda: self._server.offer(sharing.hosts()) if self._server else pb.DirectOffer(),
            on_offered=lambda: self._server.offered() if self._server else None,
        )
        self._server: direct.Server | None = None
        self._has_tried_server = False
        self._served: dict[str, Span] = {}  # by name: other nodes get only the shared files of this batch
        self._downloads: dict[str, Download] = {}  # by digest
        self._window, self._window_lock = ("", 0, 0, b""), asyncio.Lock()  # an artifact, a part, an offset, and data
        self._turns: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    @property
    def problem(self) -> str:
        return super().problem or self._routes.problem

    async def run(self) -> None:
        """Keeps the node's offer current, until cancelled."""
        await self._routes.refresh()
        while True:
            await asyncio.sleep(OFFER_S)
            if self._server is not None:
                await self._routes.refresh()

    def close(self) -> None:
        """Closes the connections and the server. Call it once nothing reads any more, as a read may open the port."""
        self._routes.close()
        if self._server is not None:
            self._server.close()
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def read(self, span: Span, write: Callable[[bytes], object]) -> None:
        """Passes a span's content to `write`, from the node's cache or by downloading it."""
        if not span.is_supplied:
            is_small = span.size <= _WINDOW_BYTES // 8 and len(list(span.ranges())) == 1
            await (self._read_small(span, write) if is_small else super().read(span, write))
            return
        if is_shared := span.group == artifacts.SHARED_GROUP:
            await self._serve(span)
        async with self._turns.setdefault(span.digest, asyncio.Lock()):  # a second item waits for the first's copy
            if not await self._read_cached(span, write):
                await self._download(span, write, is_shared=is_shared)

    async def ask(self, name: str, question: str) -> bytes | None:
        return await self._routes.ask(name, question)

    async def _read_small(self, span: Span, write: Callable[[bytes], object]) -> None:
        """Reads a small span through a read-ahead window, as the archives of a page's items lie in the order of use."""
        part, offset, length = next(span.ranges())
        async with self._window_lock:
            name, at, start, data = self._window
            if (name, at) != (span.name, part) or not start <= offset <= start + len(data) - length:
                get = pb.GetArtifactRequest(name=span.name, part=part, offset=offset, length=_WINDOW_BYTES)
                start, data = offset, await self._use(pb.UseReplicaArtifactRequest(get=get))
                self._window = span.name, part, start, data
        (digest := Digest()).update(data := data[offset - start : offset - start + length])
        span.check(digest)
        await blocking(write, data)

    async def _read_cached(self, span: Span, write: Callable[[bytes], object]) -> bool:
        """Writes the cached copy of a file, and returns whether there was an intact one. A damaged one is deleted."""
        if (file := await blocking(self._cache.open, self._namespace, span.digest)) is None:
            return False
        with file:
            digest = Digest()
            with contextlib.suppress(OSError):
                await _copy(file, span, digest.update)
            if str(digest) != span.digest:
                await blocking(self._cache.drop, self._namespace, span.digest)
                return False
            await _copy(file, span, write)
        FETCHED.labels(CACHE).inc(span.size)
        return True

    async def _download(self, span: Span, write: Callable[[bytes], object], *, is_shared: bool) -> None:
        """Streams the span to `write` and the cache, verifies its digest, and distrusts a bad source."""
        digest, download = Digest(), None

        def begin() -> None:
            """Starts the cache's copy of the download, and registers it if the cache accepts it."""
            nonlocal download
            download = self._cache.begin(self._namespace, span.digest, span.size, is_shared=is_shared)
            if download is not None:
                self._downloads[span.digest] = download

        def take(data: bytes) -> None:
            """Adds a part to the digest, to the cache's copy, and to the caller's file."""
            digest.update(data)
            if download is not None:
                download.write(data)
            try:
                write(data)
            except ValueError:  # an archive that is damaged shows that before its end
                self._routes.distrust(span)
                raise

        try:
            await blocking(begin)
            with self._routes.fetching(span):
                for part, _, length in span.ranges():
                    await blocking(take, await self._routes.get(span, part, length))
        finally:
            if download is not None:
                await blocking(lambda: download.end(is_whole=str(digest) == span.digest))
                del self._downloads[span.digest]
        try:
            span.check(digest)
        except NotFound:
            self._routes.distrust(span)
            raise

    async def _put(self, put: pb.PutArtifactRequest) -> None:
        """Uploads one part of an artifact, and then clears the reported problem."""
        await self._routes.put(put)
        self._problem = ""

    async def _serve(self, span: Span) -> None:
        """Lets other nodes fetch a shared file, and starts the server for the first large one, if the owner allows."""
        self._served[span.name] = span
        if self._has_tried_server or span.size < _SERVED_BYTES_MIN or not self._sharing.may_serve():
            return
        self._has_tried_server = True

        def start() -> None:
            self._server = direct.Server(host_network.call(direct.open_listener), self._answer)

        try:
            await blocking(start)
        except OSError as error:
            log.info("batch.not_serving", replica=self._replica_id, cause=str(error))
        await self._routes.refresh(at_once=True)

    def _answer(self, request: Request, _: bytes) -> tuple[Answer, bytes]:
        """Answers another node's request with a part from the cache or a running download. Runs in a server thread."""
        if request.size or (span := self._served.get(request.name)) is None or not self._sharing.may_serve():
            return Answer.NO, b""
        offset, download = request.part * artifacts.PART_BYTES, self._downloads.get(span.digest)
        length = max(0, min(artifacts.PART_BYTES, span.size - offset))
        with contextlib.suppress(OSError):
            if file := self._cache.open(self._namespace, span.digest) or (download and download.partial.open("rb")):
                with file:
                    if len(data := os.pread(file.fileno(), length, offset)) == length:
                        return Answer.OK, data
        return self._routes.answer_for(span.digest, asker=request.node) if download else Answer.NO, b""


async def _copy(file: BinaryIO, span: Span, write: Callable[[bytes], object]) -> None:
    """Reads the span's parts from a local file, and passes each to `write` in a thread."""

    def copy(part: int, length: int) -> None:
        write(os.pread(file.fileno(), length, part * artifacts.PART_BYTES))

    for part, _, length in span.ranges():
        await blocking(copy, part, length)
