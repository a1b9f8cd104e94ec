"""Compares this node's chunks with the metadata (anti-entropy), reports the differences and discards garbage."""

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from prometheus_client import Counter

from cloudless.agent.storage.interfaces import ChunkStore, Coordinators, StorageView
from cloudless.agent.storage.repair.batches import verify
from cloudless.api.v1 import repair_pb2 as pb
from cloudless.core.storage.chunk_digest import COMPARED_MAX, DIGESTS_MAX, NAME_BYTES, PREFIXES, digest, prefix_range

FILES = Counter(
    "cloudless_storage_compared_files_total",
    "Files in which this holder differed from the metadata: lost, restored (from the trash), adopted or discarded.",
    ["outcome"],
)


class Comparison:
    def __init__(self, view: StorageView, coordinators: Coordinators, store: ChunkStore) -> None:
        self._view, self._coordinators, self._store = view, coordinators, store

    async def everything(self) -> None:
        """Compares all chunks, listing only the prefixes whose digests differ. Raises CloudlessError."""
        garbage = False
        for first in range(0, PREFIXES, DIGESTS_MAX):
            request = pb.GetChunkDigestsRequest(first_prefix=first, count=DIGESTS_MAX)
            response = await self._coordinators.call("RepairService/GetChunkDigests", request)
            for prefix, expected in enumerate(response.digests, start=first):
                names = await self._store.names(bytes([prefix]))
                if digest(names) != expected:
                    garbage |= await self._range(names, *prefix_range(prefix))
            await asyncio.sleep(0.01)
        if garbage:
            await self._coordinators.call("RepairService/ReportChunks", pb.ReportChunksRequest(garbage=True))

    async def absent(self, name: bytes) -> None:
        """Reports a file as lost, if the metadata lists it here and it is still absent."""
        await self._range([], name, name)

    async def _range(self, names: Sequence[bytes], first: bytes, last: bytes) -> bool:
        """Compares and settles a range of names, and returns whether garbage is left for a later sweep."""
        garbage = False
        while True:
            start = bisect_left(names, first)
            some = names[start : min(start + COMPARED_MAX, bisect_right(names, last))]
            request = pb.CompareChunksRequest(
                first=first, last=some[-1] if len(some) == COMPARED_MAX else last, names=some
            )
            response = await self._coordinators.call("RepairService/CompareChunks", request)
            garbage |= await self._settle(response)
            if response.last >= last:
                return garbage
            first = (int.from_bytes(response.last) + 1).to_bytes(NAME_BYTES)

    async def _settle(self, answer: pb.CompareChunksResponse) -> bool:
        """Restores or reports missing files, reports needed ones, and discards garbage. Returns whether garbage is
        left."""
        store = self._store
        # A missing file may have arrived since the listing, or be in the trash after a restore.
        back = set(await store.confirm(answer.missing, answer.index)) if answer.missing else set()
        lost = [name for name in answer.missing if name not in back]
        found = [name for name in answer.needed if await verify(store, name, answer.index)]
        if lost or found:
            report = pb.ReportChunksRequest(index=answer.index, lost=lost, found=found)
            await self._coordinators.call("RepairService/ReportChunks", report)
        gone = await store.discard(answer.garbage, answer.horizon, self._view.now_ms()) if answer.garbage else ()
        for outcome, files in (("lost", lost), ("restored", back), ("adopted", found), ("discarded", gone)):
            FILES.labels(outcome).inc(len(files))
        return len(gone) < len(answer.garbage)
