"""A holder's chunk store in memory, with the contract of `agent.storage.interfaces.ChunkStore`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cloudless.agent.storage.interfaces import StoredChunk
from cloudless.backups.repository.cipher import name_of
from cloudless.errors import Corrupt, DiskFull, InvalidArgument, NotFound


class MemoryChunkStore:
    def __init__(self, disk_id: str) -> None:
        self.disk_id = disk_id
        self.files: dict[bytes, bytes] = {}
        self.stamps: dict[bytes, int] = {}
        self.trash: dict[bytes, tuple[bytes, int]] = {}  # with the time at which it was discarded
        self.set_aside: list[bytes] = []
        self.note = b""
        self.full = False
        self.reads = 0
        self._damage = asyncio.Event()

    async def put(self, name: bytes, data: bytes, ticket: int) -> None:
        if name_of(data) != name:
            raise InvalidArgument("the chunk does not have that name")
        if self.full:
            raise DiskFull("the disk is full")
        self.trash.pop(name, None)
        self.files[name] = data
        await self.confirm([name], ticket)

    async def confirm(self, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        for name in names:
            if name in self.trash:
                self.files[name] = self.trash.pop(name)[0]
        present = [name for name in names if name in self.files]
        self.stamps.update({name: max(ticket, self.stamps.get(name, 0)) for name in present})
        return present

    async def get(self, name: bytes) -> bytes:
        data = self.files.get(name) or self.trash.get(name, (b"", 0))[0]
        if not data:
            raise NotFound("no such chunk")
        self.reads += 1
        if name_of(data) != name:
            self.files.pop(name, None)
            self.trash.pop(name, None)
            self.set_aside.append(name)
            self._damage.set()
            raise Corrupt("the chunk is damaged")
        return data

    async def discard(self, names: Sequence[bytes], below: int, now_ms: int) -> Sequence[bytes]:
        for name in names:
            if name in self.files and self.stamps[name] < below:
                self.trash[name] = self.files.pop(name), now_ms
        return [name for name in names if name not in self.files]

    async def empty_trash(self, before_ms: int) -> None:
        self.trash = {name: each for name, each in self.trash.items() if each[1] >= before_ms}

    async def names(self, prefix: bytes) -> Sequence[bytes]:
        return sorted(name for name in self.files if name.startswith(prefix))

    async def list(self, prefix: bytes) -> Sequence[StoredChunk]:
        return [StoredChunk(name, self.stamps[name], len(self.files[name])) for name in await self.names(prefix)]

    async def damaged(self) -> Sequence[bytes]:
        while not self.set_aside:
            self._damage.clear()
            await self._damage.wait()
        return tuple(self.set_aside)

    async def discard_damaged(self, names: Sequence[bytes]) -> None:
        self.set_aside = [name for name in self.set_aside if name not in names]

    async def load_note(self) -> bytes:
        return self.note

    async def save_note(self, note: bytes) -> None:
        self.note = note
