"""Chunked snapshot transfer between members (§5)."""

from __future__ import annotations

import pytest

from cloudless.coordinator.raft.core import effects as fx
from cloudless.coordinator.raft.core import events as ev
from cloudless.coordinator.raft.core.messages import AppendEntries, AppendResponse, SnapshotChunk, SnapshotResponse
from cloudless.coordinator.raft.core.model import LogShape, Mode, Role, encode_configuration
from cloudless.testing.raft.member import CoreMember, configuration, entries

MEMBERS = encode_configuration(configuration("abcd"))


def behind() -> CoreMember:
    """A leader whose log starts after the last entry of `b`. `c` is up to date."""
    leader = CoreMember("a", term=1, terms=[1] * 20, base_index=100, base_term=1).lead()
    leader.acknowledge("c")
    leader.effects.clear()
    leader.receive(
        "b", AppendResponse(2, False, round=leader.state.round, refused_index=120, hint_index=30, hint_term=1)
    )
    return leader


def asked(leader: CoreMember) -> list[tuple[int, int]]:
    return [(e.index, e.offset) for e in leader.took(fx.SendSnapshot) if isinstance(e, fx.SendSnapshot)]


def test_member_behind_the_compacted_log_gets_a_snapshot_and_then_entries() -> None:
    leader = behind()
    assert asked(leader) == [(0, 0)]
    assert leader.state.progress["b"].mode is Mode.SNAPSHOT
    for offset in (10, 20):
        leader.receive("b", SnapshotResponse(2, 100, offset, round=leader.state.round))
        assert asked(leader) == [(100, offset)]
    leader.receive("b", SnapshotResponse(2, 100, 20))
    leader.receive("b", SnapshotResponse(2, 99, 15))
    assert asked(leader) == [], "responses without progress or for another snapshot are ignored"
    sent = leader.receive("b", SnapshotResponse(2, 100, 25, installed=True, round=leader.state.round))
    assert [(to, m.previous_index, len(m.entries)) for to, m in sent if isinstance(m, AppendEntries)] == [
        ("b", 100, 21)
    ]
    leader.receive("b", AppendResponse(2, True, 121, leader.state.round))
    assert (leader.state.progress["b"].mode, leader.state.progress["b"].match_index) == (Mode.REPLICATE, 121)


def test_no_snapshot_is_read_for_a_silent_peer() -> None:
    """Each chunk costs half a megabyte of reading, and a leader sends twenty heartbeats a second."""
    fresh = CoreMember("a", term=1, terms=[1] * 20, base_index=100, base_term=1).lead()
    fresh.feed(ev.Unreachable("b"))
    assert fresh.state.progress["b"].next_index > 100, "there is no evidence that it lacks entries"
    leader = behind()
    leader.feed(ev.Unreachable("b"))
    leader.effects.clear()
    for _ in range(40):
        leader.acknowledge("c")
        leader.tick()
    assert len(asked(leader)) <= 10, "chunks are read only while the silence may be brief"
    for _ in range(20):
        leader.acknowledge("c")
        leader.tick()
    assert asked(leader) == []
    leader.receive("b", AppendResponse(2, True, 0, leader.state.round))
    leader.tick()
    assert asked(leader) == [(0, 0)], "the transfer restarts when the peer responds again"


def test_heartbeats_during_a_snapshot_transfer_match_any_log() -> None:
    leader = behind()
    beat = next(m for to, m in leader.tick() if to == "b")
    assert isinstance(beat, AppendEntries)
    assert (beat.previous_index, beat.previous_term) == (0, 0)
    receiver = CoreMember("b", term=1, terms=[1] * 30)
    ((_, answer),) = receiver.receive("a", beat)
    assert isinstance(answer, AppendResponse)
    assert answer.success
    assert receiver.state.commit_index == 0
    leader.receive("b", answer)
    assert leader.state.progress["b"].mode is Mode.SNAPSHOT
    assert leader.state.progress["b"].round == beat.round


def test_an_unacknowledged_chunk_is_requested_again() -> None:
    leader = behind()
    leader.receive("b", SnapshotResponse(2, 100, 10, round=leader.state.round))
    leader.effects.clear()
    ticks = 0
    while not (found := asked(leader)):
        leader.tick()
        for peer in "bc":
            leader.receive(peer, AppendResponse(2, True, 0, leader.state.round))
        ticks += 1
        assert ticks < 30
    assert found == [(100, 10)]


def test_snapshot_transfer_restarts_after_the_receiver_loses_it_or_is_unreachable() -> None:
    leader = behind()
    leader.receive("b", SnapshotResponse(2, 100, 10, round=leader.state.round))
    leader.effects.clear()
    leader.receive("b", SnapshotResponse(2, 100, 0, round=leader.state.round))
    assert asked(leader) == []
    assert leader.state.progress["b"].snapshot_index == 0
    leader.feed(ev.Unreachable("b"))
    assert leader.state.progress["b"].mode is Mode.PROBE
    leader.tick()
    assert asked(leader) == [(0, 0)]


def test_peer_within_the_retained_log_needs_no_snapshot() -> None:
    leader = behind()
    sent = leader.receive("b", AppendResponse(2, True, 110, leader.state.round))
    assert [(m.previous_index, len(m.entries)) for _, m in sent if isinstance(m, AppendEntries)] == [(110, 11)]


def piece(offset: int, size: int = 4, *, index: int = 50, term: int = 3, last_term: int = 2) -> SnapshotChunk:
    return SnapshotChunk(term, index, last_term, offset, 10, MEMBERS, b"x" * size, 1)


def receiver(terms: list[int] | None = None) -> CoreMember:
    return CoreMember("b", term=3, terms=terms or [1, 1])


def stored(member: CoreMember) -> list[tuple[int, bool]]:
    return [(e.chunk.offset, e.keep_log) for e in member.took(fx.StoreSnapshot) if isinstance(e, fx.StoreSnapshot)]


def test_chunks_are_stored_in_order_and_the_snapshot_replaces_the_log() -> None:
    member = receiver()
    assert member.receive("a", piece(0)) == []
    assert member.state.leader == "a", "a chunk counts as contact with the leader"
    member.receive("a", piece(0))
    assert stored(member) == [(0, False)], "a duplicate chunk is dropped"
    assert member.feed(ev.SnapshotStored("a", 3, 50, 4)) == [("a", SnapshotResponse(3, 50, 4, False, 1))]
    assert member.receive("a", piece(8, 2)) == [("a", SnapshotResponse(3, 50, 4, False, 1))], (
        "a chunk after a gap is not stored"
    )
    assert member.receive("a", piece(0)) == [("a", SnapshotResponse(3, 50, 4, False, 1))]
    member.receive("a", piece(4))
    member.feed(ev.SnapshotStored("a", 3, 50, 8))
    member.receive("a", piece(8, 2))
    assert stored(member) == [(4, False), (8, False)]
    # During the installation, it appends nothing and requests no votes.
    answer = member.receive("a", AppendEntries(3, 2, 1, 60, 7, entries(3, [3])))
    assert answer == [("a", AppendResponse(3, True, 2, 7))]
    assert member.state.log.last_index == 2
    member.tick()
    assert member.state.role is Role.FOLLOWER
    member.receive("a", AppendEntries(3, 2, 1, 0, 8))
    member.effects.clear()
    answer = member.feed(ev.SnapshotInstalled("a", 50, 2, MEMBERS))
    assert answer == [
        ("a", SnapshotResponse(3, 50, 10, True, 1)),
        ("a", AppendResponse(3, True, 50, 1)),
    ]
    state = member.state
    assert (state.log, state.commit_index, state.snapshot_index) == (LogShape(50, 2, 50), 50, 50)
    assert state.voters == ("a", "b", "c", "d")
    assert member.took(fx.Commit) == [], "the shell has already applied the snapshot"
    member.receive("a", AppendEntries(3, 50, 2, 51, 9, entries(51, [3])))
    assert member.state.commit_index == 51


def test_a_log_that_holds_the_snapshots_last_entry_is_kept() -> None:
    member = receiver([1, 1, 2, 2, 2])
    member.receive("a", piece(0, 10, index=4))
    assert stored(member) == [(0, True)]
    member.receive("a", AppendEntries(3, 5, 2, 5, 2, entries(6, [3])))
    assert (member.state.log.last_index, member.state.commit_index) == (6, 5), (
        "replication continues past the snapshot's index"
    )
    member.feed(ev.SnapshotInstalled("a", 4, 2, MEMBERS))
    assert member.state.log == LogShape.of(0, 0, [1, 1, 2, 2, 2, 3])
    assert member.state.commit_index == 5
    member.feed(ev.Compacted(4, 4, 2))
    assert member.state.log == LogShape(3, 2, 6, ((4, 2), (6, 3)))


def test_redundant_snapshot_is_acknowledged_without_being_stored() -> None:
    member = receiver([1, 1, 2]).follow("a", 3, commit_index=3)
    assert member.receive("a", piece(0, index=2, last_term=1)) == [
        ("a", SnapshotResponse(3, 2, 10, True, 1)),
        ("a", AppendResponse(3, True, 3, 1)),
    ]
    assert stored(member) == []


def test_snapshot_transfer_restarts_after_a_failed_store() -> None:
    member = receiver()
    member.receive("a", piece(0, 10))
    assert member.feed(ev.SnapshotStored("a", 3, 50, 0)) == [("a", SnapshotResponse(3, 50, 0, False, 1))]
    assert member.state.receiving is None
    member.receive("a", piece(0))
    assert stored(member) == [(0, False), (0, False)]


def test_another_leaders_snapshot_begins_at_its_first_piece() -> None:
    member = receiver()
    member.receive("a", piece(0))
    member.feed(ev.SnapshotStored("a", 3, 50, 4))
    assert member.receive("c", piece(4, term=4)) == [("c", SnapshotResponse(4, 50, 0, False, 1))]
    assert member.feed(ev.SnapshotStored("a", 3, 50, 4)) == []


@pytest.mark.parametrize("bad", [piece(0, 0), piece(-4), piece(0, 99), piece(9**9)])
def test_malformed_chunks_are_not_stored(bad: SnapshotChunk) -> None:
    member = receiver()
    member.receive("a", bad)
    assert stored(member) == []


def test_persist_of_a_log_replaced_by_a_snapshot_is_ignored() -> None:
    member = CoreMember("b", term=3, terms=[1], auto_sync=False).follow("a", 3)
    member.receive("a", AppendEntries(3, 1, 1, 0, 1, entries(2, [1, 1])))
    old = member.state.written
    member.receive("a", piece(0, 10))
    member.feed(ev.SnapshotInstalled("a", 50, 2, MEMBERS))
    member.receive("a", AppendEntries(3, 50, 2, 50, 2, entries(51, [3])))
    member.feed(ev.Persisted(old, 3, 1))
    assert (member.state.durable_index, member.state.log.last_index) == (50, 51)
    member.sync()
    assert member.state.durable_index == 51


def test_log_is_not_compacted_beyond_the_commit_index() -> None:
    member = receiver([1, 1, 2]).follow("a", 3, commit_index=2)
    member.feed(ev.Compacted(9, 8, 7))
    assert member.state.log.base_index == 0
    member.feed(ev.Compacted(3, 2, 1))
    assert member.state.log == LogShape(2, 1, 3, ((3, 2),))
    member.feed(ev.Compacted(2, 1, 1))
    assert (member.state.log.base_index, member.state.snapshot_index) == (2, 8)
