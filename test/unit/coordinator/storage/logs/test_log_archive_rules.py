"""The log archive and `ReadLogs` on a real store and virtual time. Holders and the logs on nodes are models."""

from __future__ import annotations

import asyncio
import base64
import random
from collections import defaultdict
from contextlib import aclosing
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.logs.files import stamp
from cloudless.api.v1 import object_pb2, repair_pb2, session_pb2
from cloudless.api.v1.replica_log_pb2 import LogBlock, ReadLogsRequest
from cloudless.backups.repository.cipher import name_of
from cloudless.coordinator.apps.definitions.state import TABLE as APPS
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.log_archive import BUCKET, LABEL, NAMESPACE
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.logs import compaction, intake, merging, segments
from cloudless.coordinator.storage.logs.archive import Archive
from cloudless.coordinator.storage.logs.query import Query
from cloudless.coordinator.storage.logs.segments import Line, Segment
from cloudless.coordinator.storage.logs.selection import selection_of
from cloudless.coordinator.storage.objects.expiry import Expiry
from cloudless.core.model import Replica, ReplicaPhase, ReplicaStatus, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, Metadata, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import APP
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.problems.model import Facts
from cloudless.problems.rules.storage import problems
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import BucketSpec, ExpiryRule
from cloudless.testing import buckets
from cloudless.testing.storage.object_store import NODES, on_virtual_time

HOUR_MS = 3_600_000


class Channel:
    def __init__(self, frames):
        self._frames = frames

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self._frames.aclose()

    async def receive(self):
        return await anext(self._frames)


class World:
    def __init__(self, store):
        self.store, self.chunks, self.fetched, self.holders_down = store, {}, 0, False
        self.archive = Archive(store, self, lambda state: bytes(32))
        self.intake, self.compaction = intake.Intake(self.archive), compaction.Compaction(store, self.archive)
        self.logs, self.dead = defaultdict(list), set()  # by replica: (time, line); nodes
        self.workloads, self.replicas = {}, {}

    async def configure(self, spec=None, label="enabled"):
        put = buckets.put_bucket(BUCKET, spec, namespace=NAMESPACE)
        await self.store.propose(replace(put, metadata=Metadata(BUCKET, NAMESPACE, {LABEL: label})), actor="user/a")

    async def put(self, chunk, *, size, replication_factor):
        if self.holders_down:
            raise Unavailable("no quorum", reason="NoWriteQuorum")
        self.chunks[name_of(chunk)] = chunk
        extent = object_pb2.Extent(size=size, chunk=name_of(chunk), stored_size=len(chunk), holders=NODES)
        return object_pb2.Blob(size=size, ticket=self.store.applied_index, extents=[extent])

    async def get(self, extent):
        self.fetched += 1
        if extent.chunk not in self.chunks:
            raise Unavailable("its holders are offline", reason="ChunkUnavailable")
        return self.chunks[extent.chunk]

    def now_ms(self):
        return self.store.now_ms()

    @property
    def snapshot(self):
        state = self.store.snapshot.state
        for record in self.workloads.values():
            state = state.with_workload(record)
        for replica in self.replicas.values():
            state = state.with_replica(replica)
        return SimpleNamespace(state=state.with_table(APPS, Map({("default", "shop"): App()}), epoch=0))

    @property
    def usage(self):
        return usage_of(self.store.snapshot.state, self.archive.bucket())

    def start(self, replica_id, node_id="n1", *, phase=ReplicaPhase.READY, kind=WorkloadType.SERVICE, app="shop"):
        name, spec = replica_id.partition("-")[0], WorkloadSpec(type=kind, containers=(Container(name="main"),))
        self.workloads[name] = WorkloadRecord(Metadata(name, "default", {APP: app}), spec, generation=1)
        self.replicas[replica_id] = Replica(
            id=replica_id,
            namespace="default",
            workload=name,
            generation=1,
            node_id=node_id,
            status=ReplicaStatus(phase),
        )

    def prints(self, replica_id, *texts, namespace="default"):
        """Appends to the node's log, and returns what the agent would send."""
        lines = [text.encode() + b"\n" for text in texts]
        self.logs[replica_id] += [(self.now_ms(), line) for line in lines]
        return LogBlock(
            namespace=namespace,
            workload=replica_id.partition("-")[0],
            replica_id=replica_id,
            container="main",
            time_ms=self.now_ms(),
            data=b"".join(lines),
            position=1 + sum(len(line) for _, line in self.logs[replica_id]),
        )

    async def send(self, *blocks, node_id="n1"):
        await self.intake.append(list(intake.accepted(self.snapshot.state, node_id, blocks)))

    async def compact(self):
        await self.compaction.compact(await self.archive.listed([segments.RECENT]))

    async def open_channel(self, node_id, order):
        if node_id in self.dead:
            raise FailedPrecondition(f"node {node_id} is not connected", reason="NodeNotConnected")
        return Channel(self._frames(node_id, order.logs))

    async def _frames(self, node_id, asked):
        log = self.logs[asked.replica_id]
        behind = lambda count: 1 + sum(len(line) for _, line in log[:count])  # noqa: E731
        at = max(sum(t < asked.since_ms for t, _ in log), len(log) - asked.tail_lines if asked.tail_lines >= 0 else 0)
        if asked.from_position:
            at = next(count for count in range(len(log) + 1) if behind(count) == asked.from_position)
        yield session_pb2.ChannelRequest(ready={"log_position": behind(at)})
        while True:
            if node_id in self.dead:
                raise Unavailable("the channel broke", reason="ChannelBroken")
            if some := log[at : at + 2]:
                at += len(some)
                data = b"".join(stamp(line, time_ms) for time_ms, line in some)
                yield session_pb2.ChannelRequest(log={"data": data, "position": behind(at)})
            elif asked.follow and self.replicas[asked.replica_id].status.phase is ReplicaPhase.READY:
                await asyncio.sleep(0.1)
            else:
                yield session_pb2.ChannelRequest(end={})

    async def read(self, into=None, *, tail=None, follow=False, **fields):
        """Returns the texts. The gaps of the last read are in `gaps`."""
        selection = selection_of(self.snapshot.state, fields.pop("namespace", "default"), ReadLogsRequest(**fields))
        texts, self.gaps = [] if into is None else into, []
        query = Query(self, self.archive, self.open_channel, selection)
        async with aclosing(query.run(tail_lines=tail, follow=follow)) as responses:
            async for response in responses:
                texts += [line.text for line in response.lines]
                self.gaps += response.gaps
        return texts


def story(spec=None, *, archive=True):
    def decorate(tell):
        def test():
            async def main(client, clock):
                world = World(client.store)
                if archive:
                    await world.configure(spec)
                running = asyncio.create_task(world.intake.run())
                try:
                    await tell(world)
                finally:
                    running.cancel()

            on_virtual_time(main)

        return test

    return decorate


def noise(lines, seed=0):
    rng = random.Random(seed)
    return [base64.b64encode(rng.randbytes(750)).decode() for _ in range(lines)]


@story()
async def test_lines_are_read_once_and_in_order_from_nodes_and_archive(world):
    world.start("web-a"), world.start("db-b", "n2"), world.start("other-c", app="blog")
    for number in range(6):
        replica, node_id = (("web-a", "n1"), ("db-b", "n2"))[number % 2]
        block = world.prints(replica, f"line {number}")
        await world.send(block, node_id=node_id)
        await world.send(world.prints("other-c", "no"), *[block] * (node_id == "n1"))  # and a retry
        if number == 3:
            await world.compact()
    world.prints("web-a", "not sent yet")
    everything = [*(f"line {number}" for number in range(6)), "not sent yet"]
    assert await world.read(app="shop") == everything
    assert (await world.read(app="shop", tail=3), world.gaps) == (everything[-3:], [])
    assert await world.read(app="shop", tail=0) == []

    world.dead.add("n2")
    del world.replicas["web-a"], world.workloads["web"]
    assert await world.read(workload="web") == ["line 0", "line 2", "line 4"]
    assert await world.read(replica_id="web-a", tail=1) == ["line 4"]
    assert await world.read(workload="web", namespace="elsewhere") == []
    assert await world.read(workload="db", contains="LINE 3", tail=1) == ["line 3"]
    assert [(gap.node_id, gap.incomplete) for gap in world.gaps] == [("n2", False)]
    (_, (since_ms, _), (until_ms, _)) = world.logs["db-b"]
    assert await world.read(workload="db", since_time_ms=since_ms, until_time_ms=until_ms) == ["line 3"]


@story()
async def test_lines_that_a_power_cut_took_from_the_nodes_disk_stay_readable(world):
    world.start("web-a")
    await world.send(world.prints("web-a", "start", "panic"))
    del world.logs["web-a"][-1]
    await asyncio.sleep(60)
    await world.send(world.prints("web-a", "again"))  # at the position of the lost line
    assert await world.read(workload="web") == ["start", "panic", "again"]


@story()
async def test_a_line_is_stored_within_the_period_though_its_node_and_the_holders_are_gone(world):
    await world.send(world.prints("web-a", "first"))
    world.holders_down = True
    texts = [*noise(20), "".join(noise(15, 1)), "last words"]
    sending = asyncio.create_task(world.send(world.prints("web-a", *texts)))
    await asyncio.sleep(0.1)
    sending.cancel()
    await asyncio.sleep(intake.PERIOD_S)
    found = await world.read(workload="web")
    assert (found[:21], found[22]) == (["first", *texts[:20]], "last words")
    assert texts[20].startswith(found[21].removesuffix("…"))


@story()
async def test_a_failed_write_is_reported_to_the_node_and_loses_nothing(world):
    world.holders_down, block = True, world.prints("web-a", *noise(800))
    for reported in (False, False, True):
        with pytest.raises(Unavailable):
            await world.send(block)
        status = repair_pb2.GetStorageStatusResponse(log_archive_failure=world.intake.failure())
        assert [each.reason for each in problems(Facts(0, storage=status))] == ["LogArchiveFailing"] * reported
        await asyncio.sleep(60)
    world.holders_down = False
    await world.send(block)
    assert world.intake.failure() == ""
    world.holders_down = True
    with pytest.raises(Unavailable):
        await world.compact()
    assert await world.read(workload="web") == noise(800)


@story()
async def test_all_nodes_share_one_write_and_an_idle_archive_writes_nothing(world):
    await asyncio.gather(*(world.send(world.prints(f"web-{n}", "hello"), node_id=f"n{n}") for n in range(50)))
    assert world.usage.objects == 1
    await world.compact()
    index = world.store.applied_index
    await asyncio.sleep(3600)
    await world.compaction.lead(1)
    assert world.store.applied_index == index


@story()
async def test_a_node_cannot_write_for_a_replica_of_another(world):
    world.start("web-a", "n2")
    await world.send(world.prints("web-a", "forged"), world.prints("db-b", "bad name", namespace="a/b"))
    assert world.usage.objects == 0


@story(BucketSpec(expiry=(ExpiryRule(after_ms=8 * HOUR_MS),)))
async def test_compaction_keeps_objects_few_and_lines_expire(world):
    expiry = Expiry(world.store)
    for hour in range(14):
        await world.send(world.prints("web-a", str(hour)))
        await asyncio.sleep(3600)
        await world.compaction.lead(1)
        await expiry.scan()
    kept = await world.read(workload="web")
    assert 7 <= len(kept) <= 10
    assert kept == [str(hour) for hour in range(14 - len(kept), 14)]
    assert world.usage.objects <= len(kept) / 2 + 1


@story(BucketSpec(quota_bytes=2**20))
async def test_endless_output_stays_within_its_budget_and_the_quota_and_displaces_only_itself(world):
    await world.send(world.prints("quiet-a", "the oldest line"))
    for hour in range(8):
        written = sum(map(len, world.chunks.values()))
        await world.send(*(world.prints("flood-a", *noise(50, 100 * hour + part)) for part in range(20)))
        assert sum(map(len, world.chunks.values())) - written < 2**20 / 4
        await asyncio.sleep(3600)
        await world.compaction.lead(1)
        assert world.usage.size_bytes <= compaction.FULL * 2**20
    assert await world.read(workload="quiet") == ["the oldest line"]
    flood = await world.read(workload="flood")
    assert flood[-1] == noise(50, 719)[-1]
    assert "[cloudless: 800 lines are not archived" in flood[0]


@story()
async def test_a_tail_reads_few_segments_and_an_unreadable_one_is_reported(world):
    for part in range(12):
        await world.send(world.prints("web-a", *noise(8, part)))
    assert await world.read(workload="web", tail=10) == [*noise(8, 10)[-2:], *noise(8, 11)]
    assert world.fetched <= 4
    lost = world.chunks.popitem()
    await world.compact()
    assert len(await world.read(workload="web")) == 88
    assert [gap.incomplete for gap in world.gaps] == [True]
    world.chunks.update([lost])
    assert len(await world.read(workload="web")) == 96


@story(archive=False)
async def test_without_an_archive_a_dead_node_makes_the_result_incomplete(world):
    world.start("web-a"), world.start("web-b", "n2")
    world.prints("web-a", "here"), world.prints("web-b", "gone")
    world.dead.add("n2")
    assert await world.read(workload="web") == ["here"]
    assert [(gap.replica_id, gap.incomplete) for gap in world.gaps] == [("web-b", True)]


@story(archive=False)
async def test_following_takes_up_new_replicas_and_resumes_after_an_outage(world):
    world.start("web-a")
    world.prints("web-a", "old", "tail")
    following = asyncio.create_task(world.read(texts := [], app="shop", tail=1, follow=True))
    await asyncio.sleep(5)
    world.dead.add("n1")
    world.prints("web-a", "offline")
    world.start("db-b", "n2"), world.prints("db-b", "new replica")
    await asyncio.sleep(30)
    assert (texts, len(world.gaps)) == (["tail", "new replica"], 1)
    world.dead.clear()
    await asyncio.sleep(5)
    assert texts == ["tail", "new replica", "offline"]
    assert not following.done()
    following.cancel()


@story(archive=False)
async def test_following_a_job_ends_with_its_last_line(world):
    world.start("job-a", kind=WorkloadType.JOB)
    following = asyncio.create_task(world.read(workload="job", follow=True))
    await asyncio.sleep(5)
    world.prints("job-a", "done")
    world.start("job-a", kind=WorkloadType.JOB, phase=ReplicaPhase.SUCCEEDED)
    assert await asyncio.wait_for(following, 60) == ["done"]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({}, InvalidArgument),
        ({"workload": "../x"}, InvalidArgument),
        ({"workload": "a", "tail_lines": 10_001}, InvalidArgument),
        ({"workload": "a", "contains": "x" * 257}, InvalidArgument),
        ({"workload": "a", "since_time_ms": 5, "until_time_ms": 5}, InvalidArgument),
        ({"workload": "a", "until_time_ms": 5, "follow": True}, InvalidArgument),
        ({"app": "none"}, NotFound),
    ],
)
def test_bad_requests_are_refused(fields: dict, error: type[CloudlessError]) -> None:
    with pytest.raises(error):
        selection_of(State.empty("fabric.example"), "default", ReadLogsRequest(**fields))


def line(time_ms: int, replica: str = "a", position: int = 0, text: str = "") -> Line:
    return Line(time_ms, replica, "main", position, "default", "web", "n1", text)


def test_the_stored_format_stays_readable_and_other_objects_are_refused() -> None:
    stored = (
        b'{"time_ms":5,"replica":"a","container":"main","position":3,"namespace":"default","workload":"web",'
        b'"node":"n1","text":"hi"}\n'
    )
    assert segments.unpack(segments.zstd.compress(stored)) == [line(5, position=3, text="hi")]
    for data in (b"text", segments.zstd.compress(b"{}"), segments.zstd.compress(stored * 100_000)):
        with pytest.raises(Corrupt):
            segments.unpack(data)
    assert segments.parse_key("default/web/notes.txt", 10) is None


def test_a_segment_of_the_first_format_opens() -> None:
    """Release 39f6cd2f wrote it."""
    root = Path(__file__).parents[4] / "golden" / "log-archive-1"
    (file,) = root.rglob("*.zst")
    key, first_ms = str(file.relative_to(root)), 1_700_000_000_000
    assert segments.parse_key(key, 10) == Segment(key, "default/web/", first_ms, first_ms + 2, 10, format=1)
    texts = enumerate(("first", '"Grüße"\t日本', ""))
    expected = [line(first_ms + at, replica="web-a", position=at + 1, text=text) for at, text in texts]
    assert segments.unpack(file.read_bytes()) == expected
    assert segments.key_of("default/web/", segments.pack(expected)[0], key[-22:-10]) == key


@story()
async def test_a_segment_of_a_newer_format_is_reported_and_neither_rewritten_nor_trimmed(world):
    key_of = segments.key_of
    with mock.patch.object(segments, "key_of", lambda *given: key_of(*given).replace(".jsonl", ".v2.jsonl")):
        lines = [line(world.now_ms(), text="newer")]
        newer = await world.archive.write(segments.RECENT, lines) | await world.archive.write("default/web/", lines)
    await world.send(world.prints("web-a", "known"))
    await world.compact()
    world.dead.add("n1")
    assert await world.read(workload="web") == ["known"]
    assert any("has format 2, which needs a newer coordinator" in gap.message and gap.incomplete for gap in world.gaps)
    with mock.patch.object(compaction, "OBJECTS_MAX", 0):
        await world.compaction.trim()
    assert {each.key for each in await world.archive.listed()} == newer


def test_a_small_fabric_gets_no_warning_about_the_copies_of_its_logs() -> None:
    status = repair_pb2.GetStorageStatusResponse(holders=[{"node_id": "n1"}])
    status.buckets.add(namespace=NAMESPACE, name=BUCKET, chunks=1, degraded=1)
    status.buckets.add(namespace="default", name="photos", chunks=1, degraded=1)
    assert [each.name for each in problems(Facts(0, storage=status))] == ["photos"]


def test_a_masked_line_is_not_repeated() -> None:
    lines = [line(1000, position=9, text="key hunter2"), line(1100, position=9, text="key ***")]
    assert segments.Duplicates().dropped(lines) == lines[:1]


def test_trimming_takes_from_the_largest_namespace() -> None:
    small = [Segment("small", "a/web/", 0, 0, 100_000)]
    jobs = [Segment(f"job{n}", f"b/job{n}/", n, n, 100_000) for n in range(1, 5)]
    assert compaction.surplus([*small, *reversed(jobs)], size_bytes=150_000, objects=0) == ["job1", "job2"]
    assert len(compaction.surplus([*small, *jobs], size_bytes=0, objects=3)) == 3


@given(st.lists(st.tuples(st.booleans(), st.lists(st.integers(0, 20), min_size=1).map(sorted))), st.integers(0, 9))
def test_merging_equals_sorting(logs: list[tuple[bool, list[int]]], count: int) -> None:
    lines = [[line(time_ms, str(n), at) for at, time_ms in enumerate(times)] for n, (_, times) in enumerate(logs)]

    async def batches(some: list[Line]) -> merging.Batches:
        for each in some:
            yield [each], each.time_ms

    def sources() -> list[merging.Source]:
        bounds = ((times[0], times[-1]) if is_segment else () for is_segment, times in logs)
        return [merging.Source(batches(some), *each) for some, each in zip(lines, bounds, strict=True)]

    async def main() -> None:
        expected = sorted(each for some in lines for each in some)
        assert [each async for batch in merging.in_order(sources()) for each in batch] == expected
        assert await merging.last(sources(), count) == (expected[-count:] if count else [])

    asyncio.run(main())
