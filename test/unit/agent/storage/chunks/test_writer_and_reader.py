"""Writes and reads through holders in memory, on virtual time."""

import asyncio
import functools
import random
from dataclasses import replace

import pytest

from cloudless.agent.storage.chunks import erasure, writer
from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.window import WINDOW_MAX
from cloudless.agent.storage.chunks.writer import BlobWriter, WriteTarget
from cloudless.api.v1.object_pb2 import Extent, Shard
from cloudless.backups.repository.cipher import CHUNK_BYTES, ChunkCipher, name_of
from cloudless.core.storage.chunk_placement import Holder
from cloudless.errors import DiskFull, FailedPrecondition, NotFound, Unavailable
from cloudless.testing import simloop

TARGET = WriteTarget(ChunkCipher(bytes(32)), 3)
DATA = random.Random(1).randbytes(8 * CHUNK_BYTES + 17)
HANG_S = 60


class Store:
    """Both the view and the holders. `faults` has an error to raise, or "hang", by node."""

    node_id, ticket, inline_max_bytes = "n1", 10, 4096

    def __init__(self, count=3, memory_bytes=0):
        names = [f"n{number + 1}" for number in range(count)]
        self.holders = {name: Holder(name, online=True, capacity_bytes=1 << 30) for name in names}
        self.chunks = {name: {} for name in names}
        self.faults, self.stamps, self.puts, self.gets = {}, {}, 0, 0
        self.in_flight = 0
        self.reader = ChunkReader(self, self, device_memory_bytes=memory_bytes)
        self.writer = BlobWriter(self, self, self.reader)

    async def wait_for_ticket(self, above):
        self.ticket = above + 10

    async def reach(self, node_id):
        self.in_flight += 1
        await asyncio.sleep(HANG_S if self.faults.get(node_id) == "hang" else 0.01)
        self.in_flight -= 1
        if fault := self.faults.get(node_id):
            raise Unavailable("no answer") if fault == "hang" else fault

    async def put(self, node_id, name, data, ticket):
        await self.reach(node_id)
        self.puts += 1
        self.chunks[node_id][name], self.stamps[node_id, name] = data, ticket

    async def confirm(self, node_id, names, ticket):
        await self.reach(node_id)
        present = [name for name in names if name in self.chunks[node_id]]
        self.stamps.update({(node_id, name): ticket for name in present})
        return present

    async def get(self, node_id, name):
        self.gets += 1
        await self.reach(node_id)
        if name not in self.chunks[node_id]:
            raise NotFound("no such chunk")
        return self.chunks[node_id][name]

    async def write(self, data=DATA, piece=70_001):
        async def body():
            for start in range(0, len(data), piece):
                yield data[start : start + piece]

        return await self.writer.write(TARGET, body())

    def pieces(self, blob, start, stop, first=None):
        async def more(start, stop):
            return [each for each in blob.extents if each.offset + each.size > start and each.offset < stop][:3]

        return self.reader.read(TARGET.cipher, blob.extents[:2] if first is None else first, more, start, stop)

    async def read(self, blob, start=0, stop=None, first=None):
        return b"".join([piece async for piece in self.pieces(blob, start, blob.size if stop is None else stop, first)])


def on_virtual_time(test):
    @functools.wraps(test)
    def run(**arguments):
        simloop.run(lambda loop: test(**arguments))

    return run


def now():
    return asyncio.get_running_loop().time()


@pytest.mark.parametrize("size", [0, 1, 4096, 4097, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
@on_virtual_time
async def test_body_round_trips_and_only_a_small_one_is_inline(size):
    store = Store(5)
    blob = await store.write(DATA[:size], piece=2 * CHUNK_BYTES + 5 if size % 2 else 4000)
    assert (blob.size, await store.read(blob)) == (size, DATA[:size])
    assert [len(extent.holders) for extent in blob.extents] == [3 if size > 4096 else 0] * -(-size // CHUNK_BYTES)


@on_virtual_time
async def test_ranges():
    store, rng = Store(), random.Random(2)
    blob = await store.write()
    edges = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 5 * CHUNK_BYTES + 1, len(DATA)]
    for start, stop in (sorted(rng.choices(edges, k=2)) for _ in range(20)):
        assert await store.read(blob, start, stop) == DATA[start:stop]
    assert await store.read(blob, 5, 9, first=blob.extents[3:]) == DATA[5:9]


@on_virtual_time
async def test_a_hanging_holder_delays_an_upload_once_and_is_not_recorded():
    store = Store()
    store.faults["n2"] = "hang"
    blob = await store.write()
    assert now() < writer.STRAGGLER_S + 1
    assert {tuple(sorted(extent.holders)) for extent in blob.extents} == {("n1", "n3")}


@on_virtual_time
async def test_failed_or_hanging_holders_are_replaced():
    store = Store(5)
    store.faults = {"n1": "hang", "n2": "hang", "n3": DiskFull("full")}
    blob = await store.write()
    assert now() < HANG_S
    assert {tuple(sorted(extent.holders)) for extent in blob.extents} == {("n4", "n5")}


@on_virtual_time
async def test_without_a_quorum_the_error_names_each_cause():
    store = Store()
    store.holders["n2"] = replace(store.holders["n2"], online=False)
    store.faults["n3"] = Unavailable("connection refused")
    with pytest.raises(Unavailable, match=r"only 1 of the 2 .*n2: offline; n3: connection refused"):
        await store.write()
    store.faults["n3"] = DiskFull("no space")
    with pytest.raises(DiskFull, match="n3: DiskFull"):
        await store.write()
    with pytest.raises(Unavailable, match="no node lends disk space"):
        await Store(0).write()
    assert len(asyncio.all_tasks()) == 1


@on_virtual_time
async def test_one_holder_is_enough_where_there_is_no_other():
    assert (await Store(1).write()).extents[0].holders == ["n1"]


@on_virtual_time
async def test_a_copy_stamps_chunks_and_sends_only_those_with_too_few_copies():
    store = Store()
    blob = await store.write()
    del store.chunks["n1"][blob.extents[2].chunk], store.chunks["n2"][blob.extents[2].chunk]
    store.ticket, store.puts = 20, 0
    copy = await store.writer.copy(TARGET, blob.extents[1:])
    assert await store.read(copy) == DATA[CHUNK_BYTES:]
    assert store.puts == 3
    assert {store.stamps[node, extent.chunk] for extent in copy.extents for node in extent.holders} == {20}


@on_virtual_time
async def test_a_commit_renews_its_ticket_and_moves_inline_data_to_holders():
    store, refusals = Store(), ["TicketExpired", "InlineRefused", "TicketExpired"]

    async def send(blob):
        if refusals:
            raise FailedPrecondition("refused", reason=refusals.pop(0))
        return blob

    blob = await store.writer.commit(TARGET, await store.write(b"small"), send)
    assert (blob.ticket, blob.extents[0].inline, await store.read(blob)) == (30, b"", b"small")
    assert set(store.stamps.values()) == {30}
    refusals.append("QuotaExceeded")
    with pytest.raises(FailedPrecondition):
        await store.writer.commit(TARGET, blob, send)


@on_virtual_time
async def test_a_commit_adds_copies_when_holders_have_joined_since_the_write():
    store = Store()
    joined = {name: store.holders.pop(name) for name in ("n2", "n3")}

    async def send(blob):
        store.holders |= joined
        if len(blob.extents[0].holders) < 2:
            raise FailedPrecondition("refused", reason="TooFewCopies")
        return blob

    blob = await store.writer.commit(TARGET, await store.write(DATA[:5000]), send)
    assert sorted(blob.extents[0].holders) == ["n1", "n2", "n3"]


@on_virtual_time
async def test_read_skips_a_missing_copy_and_waits_once_for_a_hanging_holder():
    store = Store()
    blob = await store.write()
    store.chunks["n1"].clear()
    store.faults["n2"] = "hang"
    for extent in blob.extents:
        extent.holders.sort()
    assert await store.read(blob) == DATA
    assert now() < 3
    store.faults["n3"] = Unavailable("connection refused")
    with pytest.raises(Unavailable, match="n1: no such chunk; n2: no answer; n3: connection refused"):
        await store.read(blob)
    assert len(asyncio.all_tasks()) == 1


@on_virtual_time
async def test_a_read_follows_a_chunk_that_was_recoded_meanwhile_and_needs_four_shards():
    store = Store(6)
    blob = await store.write(DATA[:50_000])
    extent = blob.extents[0]
    stale, chunk = Extent.FromString(extent.SerializeToString()), await store.reader.fetch(extent)
    del extent.holders[:]
    for position, (node_id, shard) in enumerate(zip(store.holders, erasure.encode(chunk), strict=True)):
        store.chunks[node_id] = {name_of(shard): shard}
        extent.shards.append(Shard(position=position, chunk=name_of(shard), holders=[node_id]))
    store.chunks["n1"][extent.shards[0].chunk] = erasure.encode(chunk[::-1])[0]
    assert await store.read(blob) == DATA[:50_000], "the wrong shard of a faulty holder is passed over"
    store.faults = {"n1": "hang", "n3": Unavailable("off")}
    assert await store.read(blob, first=[stale]) == DATA[:50_000]
    store.chunks["n6"].clear()
    with pytest.raises(Unavailable, match="cannot be read"):
        await store.read(blob)


@on_virtual_time
async def test_a_slow_client_bounds_what_is_read_ahead():
    store = Store()
    blob = await store.write()
    pieces = store.pieces(blob, 0, blob.size)
    await anext(pieces)
    await asyncio.sleep(10)
    assert store.gets == WINDOW_MAX
    await pieces.aclose()
    assert len(asyncio.all_tasks()) == 1


@pytest.mark.parametrize("direction", ["upload", "download"])
@pytest.mark.parametrize(("memory_mib", "clients", "chunks"), [(512, 1, 4), (512, 4, 8), (512, 10, 10), (4096, 10, 40)])
@on_virtual_time
async def test_transfers_share_the_memory_of_a_small_device(direction, memory_mib, clients, chunks):
    store = Store(count=1, memory_bytes=memory_mib * 2**20)
    blob = await store.write()
    start = store.write if direction == "upload" else functools.partial(store.read, blob)
    transfers = asyncio.gather(*(start() for _ in range(clients)))
    await asyncio.sleep(0.015)  # the first ones began with a whole window
    assert store.in_flight == chunks
    assert await transfers == [blob if direction == "upload" else DATA] * clients
    assert store.reader.window.size == WINDOW_MAX
