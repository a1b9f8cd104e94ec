"""Reads every chunk of this node, so that damage is found while other copies exist. The position is kept on the disk,
so a device that is rarely on still finishes."""

from collections.abc import Callable
from typing import Final, Literal

import msgspec
from prometheus_client import Counter

from cloudless.agent.storage.interfaces import ChunkStore, Coordinators, StorageView, Terms
from cloudless.agent.storage.repair.pacing import Pacer
from cloudless.api.v1 import repair_pb2 as pb
from cloudless.core.storage.chunk_digest import PREFIXES
from cloudless.errors import Corrupt, DiskFull, NotFound

SCRUBBED = Counter("cloudless_storage_scrubbed_bytes_total", "Bytes that this holder's scrubs have verified.")

_SAVE_INTERVAL_MS: Final = 60_000


class Progress(msgspec.Struct):
    """Records a scrub's progress. It is stored as JSON, in the chunk store's note."""

    version: Literal[1] = 1
    started_at_ms: int = 0
    request: int = 0  # the last `storage scrub` request before this scrub started
    running: bool = False
    after: bytes = b""  # the last name that was verified
    chunks: int = 0
    damaged: int = 0


class Scrubber:
    def __init__(self, view: StorageView, coordinators: Coordinators, store: ChunkStore, terms: Terms) -> None:
        self._view, self._coordinators, self._store, self._terms = view, coordinators, store, terms
        self._pacer = Pacer()
        self.progress: Progress | None = None

    async def step(self, orders: Callable[[], pb.PollRepairResponse]) -> None:
        """Runs a due scrub until it ends or the owner's terms interrupt it. Raises CloudlessError."""
        progress = self.progress = self.progress or await self._load()
        interval_ms, now_ms = orders().scrub_interval_ms, self._view.now_ms()
        expired = not progress.running and 0 < interval_ms <= abs(now_ms - progress.started_at_ms)
        if expired or orders().scrub > progress.request:
            progress = self.progress = Progress(started_at_ms=now_ms, request=orders().scrub, running=True)
        if progress.running and not self._terms.resting:
            if await self._read(progress, orders):
                result = pb.ScrubResult(request=progress.request, chunks=progress.chunks, damaged=progress.damaged)
                await self._coordinators.call("RepairService/ReportChunks", pb.ReportChunksRequest(scrub=result))
                progress.running = False
            await self._save(progress)

    async def _read(self, progress: Progress, orders: Callable[[], pb.PollRepairResponse]) -> bool:
        """Verifies chunks from the saved position on. Returns True at the end, and False if it was interrupted."""
        saved_at_ms = 0
        for prefix in range(progress.after[0] if progress.after else 0, PREFIXES):
            for name in await self._store.names(bytes([prefix])):
                if name <= progress.after:
                    continue
                if self._terms.resting or orders().scrub > progress.request:
                    return False
                size = 0
                try:
                    size = len(await self._store.get(name))
                except Corrupt:  # the store has set the copy aside, and the worker reports the damage
                    progress.damaged += 1
                except NotFound:  # discarded since the listing
                    continue
                progress.after, progress.chunks = name, progress.chunks + 1
                SCRUBBED.inc(size)
                if abs(self._view.now_ms() - saved_at_ms) >= _SAVE_INTERVAL_MS:
                    await self._save(progress)
                    saved_at_ms = self._view.now_ms()
                await self._pacer.spend(size, orders().scrub_bytes_per_s)
        return True

    async def _load(self) -> Progress:
        """Returns the saved progress, or saves and returns a new one, running if the note was unreadable."""
        note = await self._store.load_note()
        try:
            return msgspec.json.decode(note, type=Progress)
        except msgspec.DecodeError:  # a new disk needs no scrub yet; a disk with an unreadable note does
            progress = Progress(started_at_ms=self._view.now_ms(), running=bool(note))
            await self._save(progress)
            return progress

    async def _save(self, progress: Progress) -> None:
        """Saves the progress on the disk, and ignores a full disk."""
        try:
            await self._store.save_note(msgspec.json.encode(progress))
        except DiskFull:
            return  # a full disk is scrubbed too; a restart then repeats some of the work
