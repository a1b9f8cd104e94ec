"""Keeps the latest storage map that this node received, as a `StorageView`."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Final

from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.core.storage.chunk_placement import Holder
from cloudless.errors import Unavailable

_TICKET_TIMEOUT_S: Final = 30.0
_TICKET_ASK_S: Final = 1.0
_NEW_CLIENT_S: Final = 5.0  # a new node may connect before the map that lists it arrives


def boottime_ms() -> int:
    """Returns the time since boot, including time in suspend."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


class MapView:
    """Holds the storage map. `monotonic_ms` should count the time in which the device was suspended."""

    def __init__(self, node_id: str, monotonic_ms: Callable[[], int]) -> None:
        self.node_id = node_id
        self.holders: dict[str, Holder] = {}  # replaced on change, never altered
        self.keys: dict[str, str] = {}  # the key hash of each client
        self.ticket = 0
        self.inline_max_bytes = 0
        self.probe: tuple[str, ...] = ()
        self.known = asyncio.Event()
        self.report_due = asyncio.Event()  # set to make the session send a report, which returns a ticket
        self.on_change: Callable[[], None] = lambda: None
        self._monotonic_ms = monotonic_ms
        self._offset_ms = 0
        self._clients: dict[str, str] = {}  # by key hash
        self._heard = asyncio.Event()

    def now_ms(self) -> int:
        return self._monotonic_ms() + self._offset_ms

    def take(self, message: pb.ConnectStorageResponse) -> None:
        """Updates the view from a coordinator's message, and notifies the waiters."""
        # The ticket may decrease: the log's index falls when a backup is restored.
        self.ticket, self.inline_max_bytes = message.ticket, message.inline_max_bytes
        self._offset_ms = message.wall_clock_ms - self._monotonic_ms()
        self.probe = tuple(message.probe)
        if message.HasField("map"):
            self._take_map(message.map)
            self.known.set()
        heard, self._heard = self._heard, asyncio.Event()
        heard.set()
        self.on_change()

    def whole(self) -> pb.ConnectStorageResponse:
        """Returns the message from which another view can `take` all that this one knows."""
        holders = [to_proto(holder, pb.StorageHolder) for holder in self.holders.values()]
        clients = [pb.StorageClient(node_id=node_id, public_key_sha256=key) for node_id, key in self.keys.items()]
        return pb.ConnectStorageResponse(
            ticket=self.ticket,
            inline_max_bytes=self.inline_max_bytes,
            wall_clock_ms=self.now_ms(),
            probe=self.probe,
            map=pb.StorageMap(full=True, holders=holders, clients=clients),
        )

    async def wait_for_ticket(self, above: int) -> None:
        """Requests reports until the upload ticket exceeds `above`, and raises Unavailable on timeout."""
        try:
            async with asyncio.timeout(_TICKET_TIMEOUT_S):
                while self.ticket <= above:
                    self.report_due.set()
                    await self._heard.wait()
                    if self.ticket <= above:
                        await asyncio.sleep(_TICKET_ASK_S)
        except TimeoutError:
            raise Unavailable("no coordinator has issued a new upload ticket", reason="NoTicket") from None

    async def client_of(self, key: str) -> str:
        """Returns the client node whose key has this hash, after a short wait for new ones; "" if there is none."""
        if key not in self._clients:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_NEW_CLIENT_S):
                    while key not in self._clients:
                        await self._heard.wait()
        return self._clients.get(key, "")

    def _take_map(self, changes: pb.StorageMap) -> None:
        """Applies a full or incremental storage map to the holders and the clients' keys."""
        holders = {} if changes.full else dict(self.holders)
        if changes.full:
            self.keys.clear()
        for node_id in changes.removed:
            holders.pop(node_id, None)
            self.keys.pop(node_id, None)
        holders.update((holder.node_id, from_proto(holder, Holder)) for holder in changes.holders)
        self.keys.update((client.node_id, client.public_key_sha256) for client in changes.clients)
        self.holders = holders
        self._clients = {key: node_id for node_id, key in self.keys.items() if key}
