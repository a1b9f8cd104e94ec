"""Parts of the Raft engine: entry cache, group commit, forwarded proposals, connections."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from cloudless.coordinator.engine.interface import Committed
from cloudless.coordinator.raft import forwarding
from cloudless.coordinator.raft.cache import ENTRY_OVERHEAD_BYTES, RecentEntries
from cloudless.coordinator.raft.chunk_size import BYTES_MAX, ChunkSizer
from cloudless.coordinator.raft.connections import INTRODUCTION, STRANGERS_MAX, Connections
from cloudless.coordinator.raft.core.effects import StoreSnapshot
from cloudless.coordinator.raft.core.messages import SnapshotChunk
from cloudless.coordinator.raft.core.model import Configuration, LogShape, Member, State, Timing
from cloudless.coordinator.raft.forwarding import Forwarder
from cloudless.coordinator.raft.latency import RoundTrips, TailLatency
from cloudless.coordinator.raft.link import ChangeRequest, Forward, ForwardResponse, ForwardResult
from cloudless.coordinator.raft.proposals import Proposal, Proposals
from cloudless.coordinator.raft.snapshots import SnapshotReceiver
from cloudless.coordinator.raft.writer import Writer
from cloudless.coordinator.store.proposer import PROPOSE_TIMEOUT_S
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.incoming import IncomingSnapshotFile
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.testing import simloop
from cloudless.testing.raft.engines import LimitedDisk


def entries(first, count, *, term=1, size=10):
    return [LogEntry(index, term, bytes(size)) for index in range(first, first + count)]


# Recent entries


def test_recent_entries_against_a_plain_list():
    rng = random.Random(3)
    cache, log, term = RecentEntries(last_index=0, bytes_max=40 * (10 + ENTRY_OVERHEAD_BYTES)), [], 1
    for _ in range(3000):
        choice = rng.random()
        if choice < 0.6:
            new = entries(len(log) + 1, rng.randint(1, 5), term=term)
            log += new
            cache.extend(new)
        elif choice < 0.7 and log:
            cut = rng.randint(max(1, len(log) - 60), len(log))
            del log[cut - 1 :]
            cache.truncate_from(cut)
            term += 1
        elif choice < 0.8:
            cache.shrink(durable_index=rng.randint(0, len(log)))
        elif log:
            first = rng.randint(max(1, len(log) - 60), len(log))
            last = rng.randint(first, len(log))
            found = cache.slice(first, last, bytes_max=rng.choice((1, 35, 1000)))
            assert list(found) == log[first - 1 : first - 1 + len(found)]
            assert bool(found) == (cache.first_index <= first)
        assert cache.last_index == len(log)
        for index in range(max(1, len(log) - 50), len(log) + 2):
            assert cache.get(index) in (None, *log[index - 1 : index])
            assert cache.span(index, index + 2) == (log[index - 1 : index + 2] if cache.get(index) else [])
            assert (cache.get(index) is not None) == (cache.first_index <= index <= len(log))
    cache.shrink(durable_index=len(log))
    assert cache.size_bytes <= 40 * (10 + ENTRY_OVERHEAD_BYTES)
    cache.reset(last_index=90)
    assert (cache.first_index, cache.last_index, cache.size_bytes) == (91, 90, 0)


def test_cache_never_evicts_entries_that_are_not_durable():
    cache = RecentEntries(last_index=0, bytes_max=100)
    cache.extend(entries(1, 20))
    cache.shrink(durable_index=5)
    assert cache.first_index == 6
    assert cache.get(6) is not None


def test_cache_reuses_the_slice_for_an_identical_range():
    cache = RecentEntries(last_index=0)
    cache.extend(entries(1, 10))
    assert cache.slice(2, 9, bytes_max=1000) is cache.slice(2, 9, bytes_max=1000)
    cache.truncate_from(5)
    cache.extend(entries(5, 6, term=2))
    assert [entry.term for entry in cache.slice(2, 9, bytes_max=1000)] == [1, 1, 1, 2, 2, 2, 2, 2]


# The writer


class Written:
    """A writer over a real log, and its notifications."""

    def __init__(self, directory, *, threads=False):
        self.disk = LimitedDisk()
        self.wal = Log.open(self.disk, directory, segment_bytes=2**20, salt=lambda: 7)
        self.durable, self.full, self.room, self.errors, self.syncs = [], 0, 0, [], 0
        self.gate = asyncio.Event()
        self.tasks = set()
        sync = self.wal.sync

        def counted():
            self.syncs += 1
            sync()

        self.wal.sync = counted
        self.writer = Writer(
            self.wal,
            run_blocking=self.blocking,
            spawn=lambda work: self.tasks.add(asyncio.ensure_future(work)),
            on_durable=lambda *told: self.durable.append(told),
            on_full=self.on_full,
            on_room=self.on_room,
            on_error=self.errors.append,
        )
        if not threads:
            self.gate.set()

    async def blocking(self, work):
        await self.gate.wait()
        return work()

    def on_full(self, error):
        self.full += 1

    def on_room(self):
        self.room += 1

    def put(self, number, new, *, truncate_from=0, hard_state=None):
        self.writer.put(number, truncate_from=truncate_from, hard_state=hard_state, entries=new)


def test_writes_queued_during_a_sync_share_the_next_sync_in_order(tmp_path):
    async def main(loop):
        written = Written(tmp_path / "wal", threads=True)
        written.put(1, entries(1, 3), hard_state=HardState(1, "m1"))
        written.writer.flush()
        assert written.writer.busy
        written.put(2, entries(4, 2))
        written.put(3, entries(4, 3, term=2), truncate_from=4, hard_state=HardState(2, ""))
        written.put(4, entries(7, 1, term=2))
        written.writer.flush()
        assert written.writer.written_index == 0
        assert written.durable == []
        written.gate.set()
        while not written.writer.idle:
            await asyncio.sleep(0.001)
        assert written.durable == [(1, 3, 1), (4, 7, 2)]
        assert written.wal.hard_state == HardState(2, "")
        assert [entry.term for entry in written.wal.entries(1, 8)] == [1, 1, 1, 2, 2, 2, 2]
        assert written.syncs == 2
        assert written.writer.written_index == 7

    simloop.run(main)


@pytest.mark.parametrize("aside", [False, True])
def test_leader_syncs_in_a_thread_even_on_a_fast_disk(tmp_path, aside):
    """Any disk can stall, and a leader that blocks its event loop loses leadership."""

    async def main(loop):
        written = Written(tmp_path / "wal", threads=True)
        written.writer._pace = written.writer._append_pace = SimpleNamespace(quick=True, took=lambda sync_s: None)
        written.put(1, entries(1, 1))
        written.writer.flush(aside=aside)
        assert written.writer.busy is aside
        written.gate.set()
        await asyncio.gather(*written.tasks)
        assert written.durable == [(1, 1, 1)]

    simloop.run(main)


def test_full_disk_keeps_the_write_order_and_recovers_automatically(tmp_path):
    async def main(loop):
        written = Written(tmp_path / "wal")
        written.put(1, entries(1, 1))
        written.writer.flush()
        await asyncio.sleep(0.01)
        written.disk.full = True
        written.put(2, entries(2, 1))
        written.writer.flush()
        await asyncio.sleep(0.01)
        assert written.full == 1
        written.put(3, entries(3, 1))
        ran = []
        written.writer.put_work(lambda: ran.append(written.wal.last_index))
        written.writer.flush()
        await asyncio.sleep(5)
        assert 4 < written.full < 20, "the write is retried with backoff"
        assert written.writer.full is not None
        assert [told[0] for told in written.durable] == [1]
        written.disk.full = False
        await asyncio.sleep(1.1)
        assert written.durable == [(1, 1, 1), (3, 3, 1)]
        assert ran == [3]
        assert written.room == 1
        assert written.writer.full is None

    simloop.run(main)


def test_disk_failure_is_permanent(tmp_path):
    async def main(loop):
        written = Written(tmp_path / "wal")

        def broken():
            raise Unavailable("the disk failed", reason="DiskFailed")

        written.wal.sync = broken
        written.put(1, entries(1, 1))
        written.writer.flush()
        await asyncio.sleep(0.01)
        written.put(2, entries(2, 1))
        written.writer.flush()
        await asyncio.sleep(5)
        assert [error.reason for error in written.errors] == ["DiskFailed"]
        assert written.durable == []

    simloop.run(main)


# Forwarding


def test_forward_timeout_is_at_least_the_propose_timeout():
    """A slow link may need that long, and an earlier retry would add load."""
    assert forwarding.ANSWER_S >= PROPOSE_TIMEOUT_S


class Pair:
    """A follower's and its leader's proposal handling, connected by lists."""

    def __init__(self, loop):
        self.loop = loop
        self.follower = Proposals(seconds=loop.time)
        self.leader = Proposals(seconds=loop.time)
        self.to_leader, self.to_follower = [], []
        self.sending = True
        self.out = Forwarder(self.follower, send=self.send_out, seconds=loop.time, first_id=100)
        self.back = Forwarder(self.leader, send=self.send_back, seconds=loop.time, first_id=1)

    def send_out(self, to, message):
        if self.sending:
            self.to_leader.append(message)
        return self.sending

    def send_back(self, to, message):
        self.to_follower.append(message)
        return True

    def propose(self, data, **kwargs):
        future = self.loop.create_future()
        self.follower.add(Proposal(data, since_s=self.loop.time(), future=future, **kwargs))
        return future

    def commit(self, *, term=1):
        """Turns all pending proposals into entries, which the leader and then the follower apply."""
        taken = self.leader.take(entries_max=100, bytes_max=2**20, term=term)
        made = self.leader.appended(taken, first_index=1, term=term)
        for entry in made:
            self.leader.applied(entry, f"leader's {entry.index}")
        return made


def test_a_forwarded_proposal_returns_the_local_outcome_in_either_arrival_order():
    async def main(loop):
        pair = Pair(loop)
        first, second = pair.propose(b"a"), pair.propose(b"b")
        assert pair.out.forward("m1")
        (message,) = pair.to_leader
        assert message.entries == (b"a", b"b")
        pair.back.received("m2", message, leading=True)
        made = pair.commit()
        (answer,) = pair.to_follower
        pair.follower.applied(made[0], "own 1")
        assert not pair.out.answered("m1", answer, applied_index=1)
        assert first.result() == Committed(1, 1, "own 1")
        assert not second.done()
        pair.follower.applied(made[1], "own 2")
        assert second.result() == Committed(2, 1, "own 2")
        assert pair.follower.held == pair.leader.held == 0

    simloop.run(main)


def test_a_repeated_forward_is_proposed_once():
    async def main(loop):
        pair = Pair(loop)
        pair.propose(b"a")
        pair.out.forward("m1")
        for _ in range(3):
            pair.back.received("m2", pair.to_leader[0], leading=True)
        assert len(pair.commit()) == 1
        pair.back.received("m3", pair.to_leader[0], leading=True)  # the same number, from another member
        assert len(pair.commit()) == 1

    simloop.run(main)


def test_forward_rejected_by_a_non_leader_is_retried():
    async def main(loop):
        pair = Pair(loop)
        future = pair.propose(b"a")
        pair.out.forward("m1")
        pair.back.received("m2", pair.to_leader[0], leading=False)
        assert pair.out.answered("m1", pair.to_follower[0], applied_index=0)
        assert not future.done()
        pair.out.forward("m3")
        assert pair.to_leader[1].entries == (b"a",)
        assert pair.to_leader[1].id != pair.to_leader[0].id

    simloop.run(main)


def test_a_broken_connection_or_silence_leaves_the_outcome_unknown():
    async def main(loop):
        pair = Pair(loop)
        lost = pair.propose(b"a")
        pair.out.forward("m1")
        pair.out.lost("m3")
        assert not lost.done()
        pair.out.lost("m1")
        moved = pair.propose(b"b")
        pair.out.forward("m1")
        pair.out.leader_is("")  # the leader is unknown, so the old one may still respond
        assert not moved.done()
        pair.out.leader_is("m3")
        silent = pair.propose(b"c")
        pair.out.forward("m3")
        await asyncio.sleep(forwarding.ANSWER_S + 0.1)
        pair.out.sweep()
        for future in (lost, moved, silent):
            with pytest.raises(Unavailable) as caught:
                future.result()
            assert caught.value.reason == "OutcomeUnknown"
        # A stale response is ignored, and so is one from another member.
        number = pair.to_leader[-1].id
        assert not pair.out.answered("m3", ForwardResponse(number, (ForwardResult(1, 1),)), applied_index=0)
        assert pair.follower.held == 0

    simloop.run(main)


def test_an_unreachable_leader_leaves_the_order_as_it_was():
    async def main(loop):
        pair = Pair(loop)
        for data in (b"a", b"b", b"c"):
            pair.propose(data)
        pair.sending = False
        assert not pair.out.forward("m1")
        pair.sending = True
        assert pair.out.forward("m1")
        assert pair.to_leader[0].entries == (b"a", b"b", b"c")

    simloop.run(main)


def test_term_fenced_proposal_is_never_forwarded():
    async def main(loop):
        pair = Pair(loop)
        fenced, free = pair.propose(b"a", fence=3), pair.propose(b"b")
        assert pair.out.forward("m1")
        assert pair.to_leader[0].entries == (b"b",)
        with pytest.raises(FailedPrecondition):
            fenced.result()
        assert not free.done()

    simloop.run(main)


def test_oversized_forward_is_refused_as_a_whole():
    async def main(loop):
        pair = Pair(loop)
        pair.back.received("m2", Forward(1, (b"x" * (17 * 2**20), b"y")), leading=True)
        (answer,) = pair.to_follower
        assert [result.reason for result in answer.results] == ["ProposalQueueFull"] * 2
        assert pair.leader.held == 0

    simloop.run(main)


# Former leaders


def test_an_entry_of_a_later_term_settles_all_earlier_proposals():
    async def main(loop):
        proposals = Proposals(seconds=loop.time)
        futures = []
        for fence in (None, 2, None, None):
            future = loop.create_future()
            futures.append(future)
            proposals.add(Proposal(b"x", since_s=0, future=future, fence=fence))
        taken = proposals.take(entries_max=10, bytes_max=1000, term=2)
        made = proposals.appended(taken, first_index=5, term=2)
        proposals.deposed(leads=False)
        proposals.applied(made[0], "kept")
        assert futures[0].result() == Committed(5, 2, "kept")
        proposals.applied(LogEntry(6, 3, b"\0n"), None)
        with pytest.raises(FailedPrecondition) as caught:
            futures[1].result()
        assert caught.value.reason == "LeadershipLost"
        assert not futures[2].done()
        assert proposals.waiting == 2, "they are proposed again"
        await asyncio.sleep(11)
        proposals.sweep(leading=False)
        with pytest.raises(Unavailable) as refused:
            futures[2].result()
        assert refused.value.reason == "NoLeader"
        assert isinstance(futures[3].exception(), Unavailable)
        assert proposals.held == 0

    simloop.run(main)


# Connections


class Noted:
    def __init__(self):
        self.connected, self.refused, self.sent = [], [], []

    def connect(self, members):
        self.connected.append(dict(members))

    def refuse(self, members):
        self.refused.append(members)

    def send(self, to, message):
        self.sent.append((to, message))
        return True


def state(*configurations, commit_index):
    return State(
        "m1",
        1,
        "",
        LogShape(0, 0, 9, ((1, 1),)),
        configurations[-1],
        Timing(),
        commit_index=commit_index,
        configurations=configurations,
    )


def test_removed_member_is_disconnected_once_the_removal_commits():
    m1, m2, m3 = (Member(f"m{i}", f"m{i}:1") for i in (1, 2, 3))
    before, after = Configuration("k", (m1, m2, m3), (), 1), Configuration("k", (m1, m2), ("m3",), 5)
    noted = Noted()
    connections = Connections(noted, member="m1", address="m1:1")
    connections.update(state(before, commit_index=1))
    connections.update(state(before, after, commit_index=4))
    assert noted.connected == [{"m2": "m2:1", "m3": "m3:1"}]
    assert noted.refused == []
    connections.update(state(before, after, commit_index=5))
    assert noted.connected[-1] == {"m2": "m2:1"}
    assert noted.refused == [frozenset({"m3"})]


def test_connections_to_non_members_are_bounded():
    noted = Noted()
    connections = Connections(noted, member="m1", address="m1:1")
    known = state(Configuration("k", (Member("m1", "m1:1"), Member("m2", "m2:1")), ("bad",), 1), commit_index=1)
    connections.update(known)
    connections.introduced("bad", "bad:1", known)
    assert noted.connected == [{"m2": "m2:1"}]
    for number in range(STRANGERS_MAX + 5):
        connections.introduced(f"s{number:02}", f"s{number:02}:1", known)
    assert len(noted.connected[-1]) == 1 + STRANGERS_MAX
    assert "s00" not in noted.connected[-1]
    connections.introduced("s20", "moved:1", known)
    assert noted.connected[-1]["s20"] == "moved:1"


def test_moved_member_is_dialled_at_its_announced_address_until_the_configuration_has_it():
    noted = Noted()
    connections = Connections(noted, member="m1", address="m1:1")

    def known(address: str, index: int):
        return state(Configuration("k", (Member("m1", "m1:1"), Member("m2", address)), (), index), commit_index=index)

    connections.update(known("m2:1", 1))
    connections.introduced("m2", "elsewhere:1", known("m2:1", 1))
    connections.update(known("m2:1", 1))
    assert noted.connected == [{"m2": "m2:1"}, {"m2": "elsewhere:1"}]
    connections.update(known("elsewhere:1", 2))
    connections.update(known("back:1", 3))
    assert noted.connected[2:] == [{"m2": "back:1"}]


def test_member_introduces_itself_to_peers_it_has_not_heard_from():
    noted = Noted()
    connections = Connections(noted, member="m1", address="m1:1")
    connections.heard_from("m2")
    connections.introduce(["m1", "m2", "m3"])
    assert noted.sent == [("m3", ChangeRequest(0, INTRODUCTION, "m1", "m1:1"))]


# Incoming snapshots


def test_snapshot_transfer_restarts_when_the_leader_rewrites_the_snapshot(tmp_path):
    async def main(loop):
        told, installed = [], []

        async def blocking(work):
            return work()

        async def install(snapshot, chunk, leader):
            installed.append(snapshot.body)

        def piece(offset, total, data):
            return StoreSnapshot("m1", SnapshotChunk(1, 9, 1, offset, total, b"", data, 1), keep_log=False)

        snapshots = Snapshots(OsFilesystem(), tmp_path)
        first, second = (snapshots.save(StoredSnapshot(9, 1, body)) for body in (b"one", b"another one"))
        whole = snapshots.read_part(9, 0, 2**20)
        assert (len(whole), first < second) == (second, True)
        receiving = SnapshotReceiver(
            SimpleNamespace(
                incoming=lambda index, total: IncomingSnapshotFile(snapshots, index, total), snapshots=snapshots
            ),
            run_blocking=blocking,
            spawn=lambda work: asyncio.ensure_future(work),
            feed=told.append,
            install=install,
        )
        receiving.store(piece(0, first, whole[:10]))
        receiving.store(piece(10, second, whole[10:]))  # the rest of another snapshot
        receiving.store(piece(0, second, whole))
        await asyncio.sleep(0.1)
        assert [event.offset for event in told] == [10, 0]
        assert installed == [b"another one"]

    simloop.run(main)


# Measuring


def test_tail_latency_is_a_high_percentile_of_recent_samples():
    slowness = TailLatency()
    assert slowness.value_ms == 0
    for value in range(1000):
        slowness.add(value)
    assert 985 < slowness.value_ms < 999
    few = TailLatency()
    for value in (1, 2, 6000, 3):
        few.add(value)
    assert few.value_ms == 3, "one stall does not count"


def test_round_trips_take_one_sample_at_a_time():
    trips = RoundTrips()
    trips.sent("m2", 5, 100.0)
    trips.sent("m2", 6, 150.0)
    trips.answered("m2", 4, 160.0)
    assert trips.slowest_ms(("m2",), 170.0) == 0
    trips.answered("m2", 6, 170.0)
    trips.answered("m2", 6, 900.0)
    assert trips.slowest_ms(("m2", "m3"), 900.0) == 70.0


# Snapshot chunks


@pytest.mark.parametrize(
    ("bytes_per_s", "way_s", "disk_s", "busy_s_max", "seconds_max"),
    [
        (125_000, 0.04, (0.001,), 0.25, 260),  # DSL: heartbeats queue behind a chunk
        (1_250_000, 0.04, (0.001,), 0.15, 30),
        (1_250_000, 0.25, (0.001,), 0.5, 40),  # far away: timeouts are a multiple of the round trip
        (100_000_000, 0.001, (0.001,), 0.1, 1),
        (100_000_000, 0.001, (0.05, 0.8, 0.3, 0.5), 0.1, 30),  # a memory card: small chunks would take an hour
    ],
)
def test_chunk_size_bounds_the_time_a_link_is_busy(bytes_per_s, way_s, disk_s, busy_s_max, seconds_max):
    pieces, now_s, offset, count = ChunkSizer(), 0.0, 0, 0
    while offset < 20 * 2**20:
        size = pieces.next_size(offset, now_s)
        assert size / bytes_per_s <= busy_s_max
        now_s += way_s + size / bytes_per_s + disk_s[count % len(disk_s)]
        offset += size
        count += 1
    assert now_s < seconds_max


def test_chunk_size_halves_on_each_retry():
    pieces = ChunkSizer()
    sizes = [pieces.next_size(offset, offset / 1e6) for offset in range(0, 2_000_000, 100_000)]
    assert sizes[-1] == BYTES_MAX
    assert [pieces.next_size(1_900_000, 10.0 + late) for late in range(3)] == [BYTES_MAX // 2**n for n in (1, 2, 3)]
