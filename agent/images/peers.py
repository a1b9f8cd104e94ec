"""Fetches image blobs by digest from other nodes when no registry serves them.

The coordinator finds a node that has the blob and relays the data. The data is untrusted until it matches the requested
digest. A node that sends other data is reported to the coordinator and is not asked for that blob again for a while.
"""

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog
from cachetools import FIFOCache
from prometheus_client import Counter

from cloudless.agent.images.documents import DOCUMENT_BYTES_MAX, digest_of
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.registry import FRAME_BYTES, MISMATCH, mismatch
from cloudless.agent.images.slow_source import ThroughputMonitor
from cloudless.aio.backoff import Backoff
from cloudless.aio.flow import Receipts
from cloudless.aio.streams import MessageStream
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

log = structlog.get_logger(__name__)
ALTERED = Counter("cloudless_image_altered_blobs_total", "Blobs from other nodes that did not match their digest.")

type Stream = MessageStream[pb.FetchBlobRequest, pb.FetchBlobResponse]

NO_NEIGHBOUR: Final = "NoNeighbour"
BUSY: Final = "NeighboursBusy"
_BROKEN: Final = "NeighbourBroken"
ANSWER_TIMEOUT_S: Final = 30.0  # covers the time in which the coordinator asks several nodes
SILENCE_TIMEOUT_S: Final = 30.0
# The total wait for nodes that have the blob but are busy serving others.
BUSY_S: Final = 60.0
_AVOIDED_S: Final = 600.0
_AVOIDED_MAX: Final = 256
_FAILED_MAX: Final = 32  # a transfer gives up when more nodes than this have failed
UNKNOWN: Final = ""  # the sender of data left by an earlier attempt


class Neighbours:
    """Fetches blobs from other nodes, and remembers those to avoid. Event loop only. `dial` opens a stream on the
    session's connection, and raises Unavailable if there is none. `imported` asks what was imported under a name.
    Without them, no other node is asked."""

    def __init__(
        self,
        *,
        dial: Callable[[], Stream] | None = None,
        imported: Callable[[str], Awaitable[pb.GetImportedImageResponse]] | None = None,
        jitter: Callable[[], float] = random.random,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """`jitter` gives numbers in [0, 1), `now_s` is monotonic."""
        self.dial, self.imported = dial, imported
        self.jitter = jitter
        self.now_s = now_s
        # by digest: the nodes to avoid, and until when
        self._avoided = FIFOCache[str, dict[str, float]](_AVOIDED_MAX)

    @property
    def reachable(self) -> bool:
        """Returns whether other nodes can be asked at all."""
        return self.dial is not None

    async def document(self, reference: Reference, digest: str, progress: Progress) -> bytes | None:
        """Fetches and verifies a small blob. Returns None if no other node provides it."""
        transfer = Transfer(self, reference, digest=digest, size=None, progress=progress)
        while True:
            data = bytearray()
            try:
                async with contextlib.aclosing(transfer.pieces(0)) as pieces:
                    async for piece in pieces:
                        data += piece
                if digest_of(bytes(data)) == digest:
                    return bytes(data)
            except CloudlessError as error:
                if error.reason != MISMATCH:
                    return None
            transfer.refuse()

    def avoid(self, digest: str, node: str) -> None:
        """Excludes a node as a source of a blob for a while."""
        self._avoided.setdefault(digest, {})[node] = self.now_s() + _AVOIDED_S

    def avoided(self, digest: str) -> set[str]:
        """Returns the nodes that are currently excluded as sources of a blob."""
        now_s = self.now_s()
        return {node for node, until_s in self._avoided.get(digest, {}).items() if now_s < until_s}


@dataclass(eq=False)
class Transfer:
    """Transfers one blob, from one node after another until it is complete. `size` is None if it is unknown; the size
    limit of a document then applies."""

    neighbours: Neighbours
    reference: Reference
    _: KW_ONLY
    digest: str
    size: int | None
    progress: Progress

    def __post_init__(self) -> None:
        self._senders: list[str] = []  # the senders of the bytes so far, in order
        self._failed: set[str] = set()  # nodes that disconnected or were too slow
        self._altered_by = ""  # a node that sent wrong data, to be reported

    async def pieces(self, offset: int) -> AsyncGenerator[bytes]:
        """Yields the bytes from `offset`, in chunks of at most 1 MiB. Raises FailedPrecondition: `NoNeighbour`, or
        `DigestMismatch` for an oversized document. Call `refuse` after `DigestMismatch`, and if the digest turns out
        wrong."""
        if offset == 0:
            self._senders.clear()
        elif not self._senders:
            self._senders.append(UNKNOWN)
        most = DOCUMENT_BYTES_MAX if self.size is None else self.size
        position, complete = offset, self.size is not None and offset >= self.size
        while not complete:
            stream, frame = await self._open(position), bytearray()
            try:
                pace = ThroughputMonitor(self.neighbours.now_s())
                with self._sending() as node:
                    async with contextlib.aclosing(self._received(stream, pace)) as received:
                        async for data in received:
                            room = most - position - len(frame)
                            if len(data) > room and self.size is None:
                                raise mismatch(f"{self.digest} from node {node} exceeds the size limit for documents")
                            frame += data[:room]
                            while len(frame) >= FRAME_BYTES:
                                full = bytes(frame[:FRAME_BYTES])
                                del frame[:FRAME_BYTES]
                                position += len(full)
                                before_s = self.neighbours.now_s()
                                yield full
                                pace.excuse(self.neighbours.now_s() - before_s)
                            if len(data) > room:
                                break  # the data so far may still match the digest
                complete = self.size is None or position + len(frame) == self.size
                if not complete:
                    self._fail("it sent an incomplete blob")
            except CloudlessError as error:
                if error.reason == MISMATCH:
                    raise
                self._fail(error.message)
            finally:
                await stream.close()
            if frame:
                position += len(frame)
                yield bytes(frame)

    @property
    def senders(self) -> frozenset[str]:
        return frozenset(self._senders) - {UNKNOWN}

    def refuse(self) -> None:
        """Records that the data did not match the digest and was discarded. Its first sender is not asked again, unless
        the data began in an earlier attempt."""
        senders, self._senders = self._senders, []
        if not senders or senders[0] == UNKNOWN:
            return
        self.neighbours.avoid(self.digest, senders[0])
        log.warning("image.blob_altered", blob=self.digest, image=str(self.reference), from_node=senders[0])
        ALTERED.inc()
        if set(senders) == {senders[0]}:
            self._altered_by = senders[0]

    async def _open(self, offset: int) -> Stream:
        """Opens a stream whose next message is data, and waits while the nodes are busy. Raises FailedPrecondition
        (NoNeighbour)."""
        waited_s, backoff = 0.0, Backoff(first_s=1.0, max_s=8.0)
        while True:
            stream = None
            try:
                assert self.neighbours.dial is not None
                stream = self.neighbours.dial()
                start = self._start(offset)
                await stream.send(pb.FetchBlobRequest(start=start))
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    first = await stream.receive()
                if first is None or first.source.node_id in ("", *start.not_from):
                    raise Unavailable("the coordinator knows no other source", reason=_BROKEN)
                self._altered_by = ""
                self._senders.append(first.source.node_id)
                return stream
            except (CloudlessError, TimeoutError) as error:
                if stream is not None:
                    await stream.close()
                busy = isinstance(error, CloudlessError) and error.reason == BUSY
                if not busy or waited_s >= BUSY_S:
                    why = error.message if isinstance(error, CloudlessError) else "the coordinator does not respond"
                    log.info("image.no_neighbour", blob=self.digest, image=str(self.reference), cause=why)
                    raise FailedPrecondition(
                        f"no other node can provide {self.digest}: {why}", reason=NO_NEIGHBOUR
                    ) from None
            except BaseException:
                if stream is not None:
                    await stream.close()
                raise
            delay_s = backoff.fail() * (0.5 + self.neighbours.jitter())
            await asyncio.sleep(delay_s)
            waited_s += delay_s

    def _start(self, offset: int) -> pb.FetchBlobStart:
        """Builds the request for the blob from an offset, excluding failed and avoided nodes."""
        return pb.FetchBlobStart(
            image=str(self.reference),
            digest=self.digest,
            offset=offset,
            not_from=sorted(self._failed | self.neighbours.avoided(self.digest)),
            altered_by=self._altered_by,
        )

    async def _received(self, stream: Stream, pace: ThroughputMonitor) -> AsyncGenerator[bytes]:
        """Yields the data to its end. Raises Unavailable if the stream breaks or is too slow."""
        async with _acknowledging(stream) as took:
            while True:
                try:
                    async with asyncio.timeout(SILENCE_TIMEOUT_S):
                        message = await stream.receive()
                except TimeoutError:
                    raise Unavailable("it stopped sending", reason=_BROKEN) from None
                kind = message.WhichOneof("message") if message is not None else None
                if message is None or kind not in ("data", "data_end"):
                    raise Unavailable("the stream was interrupted", reason=_BROKEN)
                if kind == "data_end":
                    return
                yield message.data
                took(len(message.data))
                if not pace.keeps(len(message.data), self.neighbours.now_s()):
                    raise Unavailable("it is too slow", reason=_BROKEN)

    def _fail(self, cause: str) -> None:
        """Excludes the current sender from this transfer. Raises FailedPrecondition once too many have failed."""
        node = self._senders[-1]
        log.info("image.neighbour_failed", blob=self.digest, from_node=node, cause=cause)
        self._failed.add(node)
        if len(self._failed) > _FAILED_MAX:
            raise FailedPrecondition(f"too many nodes failed to provide {self.digest}", reason=NO_NEIGHBOUR)

    @contextlib.contextmanager
    def _sending(self) -> Iterator[str]:
        """Shows the current sender in the progress."""
        node = self._senders[-1]
        self.progress.senders.append(node)
        try:
            yield node
        finally:
            self.progress.senders.remove(node)


@contextlib.asynccontextmanager
async def _acknowledging(stream: Stream) -> AsyncIterator[Callable[[int], None]]:
    """Acknowledges received data in a separate task. It must not alternate with reading, because a write to an ended
    call fails only after all received data has been read."""
    receipts, due, total = Receipts(), asyncio.Event(), 0

    def took(count: int) -> None:
        """Counts received bytes, and signals when an acknowledgement is due."""
        nonlocal total
        if new := receipts.add(count):
            total = new
            due.set()

    async def acknowledge() -> None:
        with contextlib.suppress(CloudlessError):  # the reader reports the end of the stream
            while True:
                await due.wait()
                due.clear()
                await stream.send(pb.FetchBlobRequest(received_bytes=total))

    acknowledging = asyncio.ensure_future(acknowledge())
    try:
        yield took
    finally:
        acknowledging.cancel()
        await asyncio.wait((acknowledging,))
