"""Finds a peer node that can serve an image blob to a node that cannot get it from the registry.

There is no index of which node has which blob. Connected nodes are queried a few at a time, likely and nearby ones
first, and their responses are cached briefly. Queries use the session hub's channels and do not depend on gRPC.
"""

import asyncio
import contextlib
import re
from collections import Counter as Count
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

import structlog
from cachetools import FIFOCache
from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import image_access
from cloudless.coordinator.sessions.channels import Channel
from cloudless.core.model import NodeUsage, Severity
from cloudless.errors import (
    CloudlessError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    ResourceExhausted,
    Unavailable,
)

log = structlog.get_logger(__name__)
FETCHES = Counter("cloudless_image_fetches_total", "Blob requests between nodes, by outcome.", ["result"])

BUSY: Final = "NeighboursBusy"
_NODE_BUSY: Final = "NeighbourBusy"  # the reason that a single node gives
NO_NEIGHBOUR: Final = "NoNeighbour"
ASKED_MAX: Final = 24  # nodes queried per blob
_ASKED_AT_ONCE: Final = 4
ASK_TIMEOUT_S: Final = 15.0
PER_NODE_MAX: Final = 4  # concurrent transfers to one node, so that it cannot starve the others
_LACKING_MS: Final = 30_000
_HAVING_MS: Final = 3_600_000
_REMEMBERED_MAX: Final = 512  # keys (images or blobs) per cache
_NODES_MAX: Final = 64  # nodes cached per key
_EXCLUDED_MAX: Final = 1024
_IMAGE_LENGTH_MAX: Final = 512
_METADATA_MAX: Final = 256  # characters; the log's limit
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")


class Hub(Protocol):
    async def open_channel(self, node_id: str, request: session_pb2.OpenChannel) -> Channel: ...
    def usages(self) -> Mapping[str, NodeUsage]: ...
    def pulled_by_hand(self, node_id: str) -> Collection[str]: ...


@dataclass(frozen=True, slots=True)
class BlobSource:
    """Holds an open channel whose next frames are the blob's data."""

    node_id: str
    blob_bytes: int
    channel: Channel


class ImagePeers:
    """Finds peers that serve blobs, on the event loop only. `at_once` limits the concurrent transfers, each of which
    takes 4 MiB on this coordinator."""

    def __init__(self, hub: Hub, state: Callable[[], State], clock: Clock, *, at_once: int) -> None:
        self._hub = hub
        self._state = state
        self._clock = clock
        self._at_once = at_once
        self._transfers: Count[str] = Count()  # by receiving node
        self._having = _ExpiringNodeSets()  # by repository: nodes that served a blob of it
        self._lacking = _ExpiringNodeSets()  # by repository and digest: nodes that cannot serve it
        self._given = _ExpiringNodeSets()  # by receiver and digest: nodes that served it

    @contextlib.asynccontextmanager
    async def source(self, node_id: str, wanted: session_pb2.FetchBlobStart) -> AsyncIterator[BlobSource]:
        """Yields a peer that serves the blob to this node; its channel is open within the block. Raises InvalidArgument
        (`BadDigest`), PermissionDenied (`ImageNotAssigned`), NotFound (`NoNeighbour`), ResourceExhausted
        (`NeighboursBusy`: there may be one later)."""
        with _counted():
            self._check(node_id, wanted)
            if self._transfers.total() >= self._at_once or self._transfers[node_id] >= PER_NODE_MAX:
                raise ResourceExhausted(
                    "this coordinator has reached its limit of concurrent image transfers",
                    reason=BUSY,
                    remedy="the node retries soon; session.image_transfers_at_once raises the limit",
                )
            self._transfers[node_id] += 1
        try:
            with _counted("found"):
                source = await self._find(node_id, wanted)
            log.info("image.blob_found", node=node_id, from_node=source.node_id, image=wanted.image, blob=wanted.digest)
            async with source.channel:
                yield source
        finally:
            self._transfers[node_id] -= 1
            if not self._transfers[node_id]:
                del self._transfers[node_id]

    def altered(self, node_id: str, wanted: session_pb2.FetchBlobStart) -> RecordEvent | None:
        """Returns the event for a node's report of corrupt data; None if there is no report, or the named peer did not
        serve the blob."""
        by, digest = wanted.altered_by, wanted.digest
        if not by or by not in self._given.of(f"{node_id} {digest}", self._clock.monotonic_ms()):
            return None
        return RecordEvent(
            type="security.image_altered",
            severity=Severity.WARNING,
            resource=f"node/{by}",
            description=f"node {node_id} received data from {by} that does not match {digest} of {wanted.image}; "
            "it was discarded",
            metadata={"node": by, "to": node_id, "digest": digest, "image": wanted.image[:_METADATA_MAX]},
        )

    def _check(self, node_id: str, wanted: session_pb2.FetchBlobStart) -> None:
        """Raises unless the request is well-formed and the node was assigned to run or pull the image."""
        if not _DIGEST.fullmatch(wanted.digest) or wanted.offset < 0 or len(wanted.image) > _IMAGE_LENGTH_MAX:
            raise InvalidArgument("a blob request needs an image and a sha256 digest", reason="BadDigest")
        if len(wanted.not_from) > _EXCLUDED_MAX:
            raise InvalidArgument(f"more than {_EXCLUDED_MAX} nodes are excluded", reason="TooManyNodes")
        repository = image_access.repository(wanted.image)
        by_hand = any(image_access.repository(image) == repository for image in self._hub.pulled_by_hand(node_id))
        if not by_hand and not image_access.is_assigned(self._state(), node_id, wanted.image):
            log.warning("image.fetch_refused", node=node_id, image=wanted.image, blob=wanted.digest)
            raise PermissionDenied(
                f"node {node_id} was not assigned to run or pull {wanted.image}", reason="ImageNotAssigned"
            )

    async def _find(self, node_id: str, wanted: session_pb2.FetchBlobStart) -> BlobSource:
        """Returns a peer that is ready to send the blob. Raises NotFound, or ResourceExhausted if candidates are
        busy."""
        state, now_ms = self._state(), self._clock.monotonic_ms()
        repository = "/".join(image_access.repository(wanted.image))
        blob = f"{repository} {wanted.digest}"
        asked = image_access.candidates(
            state,
            self._hub.usages(),
            asker=node_id,
            likely=image_access.running(state, wanted.image) | self._having.of(repository, now_ms),
            without={*wanted.not_from, *self._lacking.of(blob, now_ms)},
            most=ASKED_MAX,
        )
        search = _Search(self._hub, repository, wanted)
        try:
            async with asyncio.timeout(ASK_TIMEOUT_S):
                source = await search.run(asked)
        except TimeoutError:
            source = None
        for peer in search.lacking:
            self._lacking.add(blob, peer, until_ms=now_ms + _LACKING_MS)
        if source is None and search.busy:
            raise ResourceExhausted(
                f"{', '.join(sorted(search.busy)[:3])} may have {wanted.digest}, but is busy serving other nodes",
                reason=BUSY,
            )
        if source is None:
            raise NotFound(
                f"none of {len(asked)} other nodes can serve {wanted.digest} of {wanted.image}", reason=NO_NEIGHBOUR
            )
        self._having.add(repository, source.node_id, until_ms=now_ms + _HAVING_MS)
        self._given.add(f"{node_id} {wanted.digest}", source.node_id, until_ms=now_ms + _HAVING_MS)
        return source


class _Search:
    """Queries nodes in order, a few at a time, until one is ready to send."""

    def __init__(self, hub: Hub, repository: str, wanted: session_pb2.FetchBlobStart) -> None:
        self._hub = hub
        self._opening = session_pb2.OpenChannel(
            serve_blob=session_pb2.ServeBlobOpen(repository=repository, digest=wanted.digest, offset=wanted.offset)
        )
        self.lacking: list[str] = []
        self.busy: list[str] = []

    async def run(self, nodes: list[str]) -> BlobSource | None:
        """Returns the first node that is ready to send the blob, or None if none can serve it."""
        waiting = iter(nodes)
        asking: dict[asyncio.Task[BlobSource | None], str] = {}
        found: BlobSource | None = None
        try:
            while found is None:
                while len(asking) < _ASKED_AT_ONCE and (node_id := next(waiting, "")):
                    asking[asyncio.create_task(self._ask(node_id))] = node_id
                if not asking:
                    return None
                done, _ = await asyncio.wait(asking, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    if found is None:
                        del asking[task]
                        found = task.result()
            return found
        finally:
            for task in asking:
                task.cancel()
            for other in await asyncio.gather(*asking, return_exceptions=True):
                if isinstance(other, BlobSource):  # this peer was ready too
                    await other.channel.close()

    async def _ask(self, node_id: str) -> BlobSource | None:
        """Returns the node as a source if it is ready to send the blob; else notes it as busy or lacking."""
        try:
            channel = await self._hub.open_channel(node_id, self._opening)
        except CloudlessError:
            return None  # it disconnected, or is too slow
        frame = None
        try:
            with contextlib.suppress(Unavailable):
                frame = await channel.receive()
        except BaseException:
            await channel.close()
            raise
        if frame is not None and frame.WhichOneof("frame") == "ready":
            return BlobSource(node_id, frame.ready.blob_bytes, channel)
        await channel.close()
        if frame is not None:
            (self.busy if frame.end.error_reason == _NODE_BUSY else self.lacking).append(node_id)
        return None


class _ExpiringNodeSets:
    """Holds sets of nodes by key, with an expiry per node. The oldest key is evicted first."""

    def __init__(self) -> None:
        self._nodes = FIFOCache[str, dict[str, int]](_REMEMBERED_MAX)

    def of(self, key: str, now_ms: int) -> set[str]:
        """Returns the unexpired nodes of the key."""
        return {node for node, until_ms in self._nodes.get(key, {}).items() if now_ms < until_ms}

    def add(self, key: str, node: str, *, until_ms: int) -> None:
        """Adds the node until a time; at a limit, first drops the oldest key or all of the key's nodes."""
        nodes = self._nodes.setdefault(key, {})
        if len(nodes) >= _NODES_MAX:
            nodes.clear()
        nodes[node] = until_ms


@contextlib.contextmanager
def _counted(success: str = "") -> Iterator[None]:
    """Counts the block's outcome in `FETCHES`: the reason of its error, or else `success` if that is given."""
    try:
        yield
    except CloudlessError as error:
        FETCHES.labels(error.reason).inc()
        raise
    if success:
        FETCHES.labels(success).inc()
