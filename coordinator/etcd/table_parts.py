"""Stores a copy of the on-disk tables in etcd with each snapshot, compressed and in parts, and fetches it."""

import functools
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.coordinator.engine.interface import EngineDependencies, RunBlocking
from cloudless.coordinator.etcd.client import EtcdClient
from cloudless.coordinator.etcd.layout import PART_BYTES, Keys, SnapshotPointer
from cloudless.coordinator.tables.copies import IncomingCopy, TableCopy
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.tables.view import View
from cloudless.errors import Corrupt

log = structlog.get_logger(__name__)

OMITTED = Gauge("cloudless_etcd_tables_omitted", "1 if the on-disk tables were too large for the last snapshot.")

_PIECE_BYTES: Final = PART_BYTES - 2**16  # allows for data that grows when compressed


@dataclass(frozen=True, slots=True)
class TableTransfer:
    """Transfers one coordinator's tables to and from etcd. Tables larger than `bytes_max` are not stored."""

    tables: Tables
    run_blocking: RunBlocking
    bytes_max: int

    @classmethod
    def of(cls, parts: EngineDependencies) -> TableTransfer | None:
        return (
            None
            if parts.tables is None
            else cls(parts.tables, parts.run_blocking, parts.config.etcd.tables_limit_bytes)
        )

    @asynccontextmanager
    async def copied(self) -> AsyncIterator[TableCopy | None]:
        """Yields a temporary copy of the tables, or None if there are none or they are too large. Raises as
        `Tables.copy`."""
        size = await self.tables.read(View.used_bytes)
        OMITTED.set(size > self.bytes_max)
        if size > self.bytes_max:
            log.warning(
                "etcd.tables_omitted",
                bytes=size,
                limit=self.bytes_max,
                remedy="raise store.etcd.tables_limit and etcd's quota; until then, a coordinator that is new or far "
                "behind needs a copy of another's `tables` directory",
            )
            yield None
            return
        _, copy = await self.tables.copy(lambda: None)
        try:
            yield copy
        finally:
            self.tables.discard(copy)

    async def parts(self, copy: TableCopy) -> AsyncIterator[bytes]:
        """Yields the copy in compressed parts."""
        for offset in range(0, copy.size_bytes, _PIECE_BYTES):
            yield await self.run_blocking(functools.partial(_compressed, copy, offset))

    async def fetch(self, client: EtcdClient, keys: Keys, pointer: SnapshotPointer, *, revision: int) -> None:
        """Installs the snapshot's tables, unless it has none or the local tables are at least as new. Raises Compacted,
        Corrupt, DiskFull, Unavailable."""
        tables = self.tables
        if pointer.tables_index <= tables.file.index:
            return
        incoming: IncomingCopy = await self.run_blocking(
            lambda: IncomingCopy(
                tables.file, tables.temporary(), size_bytes=pointer.tables_length, crc32=pointer.tables_crc32
            )
        )
        try:
            for number in range(-(-pointer.tables_length // _PIECE_BYTES)):
                for pair in (await client.range(keys.table_part(pointer, number), revision=revision)).kvs:
                    await self.run_blocking(functools.partial(_append, incoming, pair.value))
            await tables.install(await self.run_blocking(incoming.finish))
        except BaseException as error:
            incoming.discard()
            if isinstance(error, zlib.error | Corrupt):
                raise Corrupt(
                    f"the tables of the snapshot of entry {pointer.index} in etcd are damaged",
                    remedy="restore etcd from its backup, or start a new cluster from a backup of the fabric",
                ) from error
            raise


def _compressed(copy: TableCopy, offset: int) -> bytes:
    """Reads one piece of the table copy at the offset, and returns it compressed."""
    return zlib.compress(copy.read(offset, _PIECE_BYTES), 1)


def _append(incoming: IncomingCopy, part: bytes) -> None:
    """Decompresses a part, and appends it to the incoming copy."""
    incoming.append(zlib.decompressobj().decompress(part, _PIECE_BYTES))
