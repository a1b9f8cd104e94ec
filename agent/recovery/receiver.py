"""Carries out the leader's changes to the node's recovery files."""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from typing import Final

from cloudless.agent.channels.frames import Stream, send
from cloudless.agent.recovery.store import RecoveryStore
from cloudless.agent.upgrade.transfer import pull
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.api.v1 import session_pb2

_NAMES_PER_FRAME: Final = 1000


class RecoveryReceiver:
    """Applies the leader's orders to the recovery store. `room_bytes` returns the disk space that the owner lends."""

    def __init__(self, store: RecoveryStore, room_bytes: Callable[[], int]) -> None:
        self._store, self._room_bytes = store, room_bytes
        # One for bases and one for segments: a transfer for a former leader may not have noticed its end yet.
        self._receiving: defaultdict[bool, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def receive(self, order: pb.RecoveryCopyOpen, stream: Stream) -> None:
        """Carries out one order: stores its card, and deletes, receives or lists files. Raises CloudlessError,
        OSError."""
        store = self._store
        if order.HasField("card"):
            await asyncio.to_thread(store.put_card, order.card)
        if order.delete:
            await asyncio.to_thread(store.delete, order.delete)
        if order.put:
            async with self._receiving[order.put[0].name.endswith(".base")]:
                for incoming in await asyncio.to_thread(store.begin, order.put, room_bytes=self._room_bytes()):
                    await pull(incoming, stream)
                    await asyncio.to_thread(incoming.finish)
        if order.list:
            sizes = await asyncio.to_thread(store.sizes)
            files = [pb.RecoveryFile(name=name, size_bytes=size) for name, size in sizes.items()]
            for start in range(0, len(files), _NAMES_PER_FRAME):
                listing = pb.RecoveryListing(files=files[start : start + _NAMES_PER_FRAME])
                await send(stream, session_pb2.ChannelRequest(recovery_listing=listing))
