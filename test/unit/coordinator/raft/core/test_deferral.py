"""Deferred replication: peers outside the commit quorum get entries in one batch, or at once if a caller waits."""

from __future__ import annotations

from dataclasses import replace

import pytest

from cloudless.coordinator.raft.core import events as ev
from cloudless.coordinator.raft.core.messages import AppendEntries, Message, ReadRequest
from cloudless.coordinator.raft.core.model import Member
from cloudless.coordinator.raft.core.sending import BATCH_ENTRIES
from cloudless.testing.raft.member import CoreMember

DEFER_MS = 10.0


def batches(sent: list[tuple[str, Message]]) -> dict[str, list[int]]:
    return {to: [e.index for e in m.entries] for to, m in sent if isinstance(m, AppendEntries) and m.entries}


def leader_of(voters: str) -> CoreMember:
    leader = CoreMember("a", voters).lead()
    leader.acknowledge(*voters[1:])
    leader.state = replace(leader.state, timing=replace(leader.timing, defer_ms=DEFER_MS))
    return leader


@pytest.fixture
def leader() -> CoreMember:
    """A leader whose entry 2 was acknowledged by b before c. Entry 3 is in flight to b only."""
    leader = leader_of("abc")
    assert batches(leader.feed(ev.Propose(1))) == {"b": [2], "c": [2]}
    leader.acknowledge("b")
    assert batches(leader.feed(ev.Propose(1))) == {"b": [3]}
    assert batches(leader.acknowledge("c", index=2)) == {}
    return leader


def test_deferred_peer_gets_one_batch_after_the_deferral_period(leader: CoreMember) -> None:
    began_ms = leader.now_ms
    for index in (4, 5):
        leader.now_ms += 3
        assert [to for to, _ in leader.acknowledge("b")] == ["b"]
        assert batches(leader.feed(ev.Propose(1))) == {"b": [index]}
    assert batches(leader.tick()) == {"c": [3, 4, 5]}
    assert leader.now_ms == began_ms + DEFER_MS


def test_deferred_peer_replaces_a_stalled_faster_peer(leader: CoreMember) -> None:
    assert batches(leader.tick(DEFER_MS)) == {"c": [3]}
    leader.acknowledge("c")
    assert leader.state.commit_index == 3
    assert batches(leader.feed(ev.Propose(1))) == {"c": [4]}


@pytest.mark.parametrize(
    "event",
    [
        ev.Propose(1, forwarded=True),
        ev.Read(1),
        ev.Received("c", ReadRequest(1, 1)),
        ev.Transfer(1, "c"),
        ev.AddLearner(1, Member("d", "d:1", False)),
        ev.Unreachable("b"),
    ],
    ids=lambda event: type(event).__name__,
)
def test_entries_are_not_deferred_for_a_peer_that_a_caller_waits_for(leader: CoreMember, event: ev.Event) -> None:
    assert 3 in batches(leader.feed(event))["c"]


def test_a_deferred_peer_learns_that_its_entries_are_committed() -> None:
    leader = leader_of("abc")
    leader.feed(ev.Propose(1, forwarded=True))
    leader.acknowledge("b")
    leader.feed(ev.Propose(1))
    ((to, message),) = leader.acknowledge("c", index=2)
    assert isinstance(message, AppendEntries)
    assert (to, message.commit_index) == ("c", 2)


def test_leader_with_the_slowest_disk_defers_no_peer() -> None:
    leader = leader_of("abc")
    leader.auto_sync = False
    leader.feed(ev.Propose(1))
    leader.acknowledge("b", "c")
    assert leader.state.commit_index == 2
    assert batches(leader.feed(ev.Propose(1))) == {"b": [3], "c": [3]}


def test_leader_of_five_sends_at_once_only_to_the_two_fastest_peers() -> None:
    leader = leader_of("abcde")
    leader.feed(ev.Propose(1))
    leader.acknowledge("e", "c", "b", "d")
    assert batches(leader.feed(ev.Propose(1))) == {"c": [3], "e": [3]}


def test_a_peer_that_catches_up_is_not_slowed_down() -> None:
    leader = leader_of("abc")
    leader.feed(ev.Propose(2 * BATCH_ENTRIES))
    leader.acknowledge("b", index=1 + BATCH_ENTRIES)
    assert len(batches(leader.acknowledge("c", index=1 + BATCH_ENTRIES))["c"]) == BATCH_ENTRIES


def test_former_leader_has_no_deferral_timer(leader: CoreMember) -> None:
    leader.follow("b", 2)
    assert leader.state.due_ms == leader.state.election_due_ms
