"""Single-server membership changes (§4) and ReadIndex reads (§6.4)."""

from __future__ import annotations

import pytest

from cloudless.coordinator.raft.core import effects as fx
from cloudless.coordinator.raft.core import events as ev
from cloudless.coordinator.raft.core.messages import (
    AppendEntries,
    AppendResponse,
    ReadRequest,
    ReadResponse,
    RequestVote,
    TimeoutNow,
    VoteResponse,
)
from cloudless.coordinator.raft.core.model import (
    CONFIGURATION,
    Configuration,
    LogShape,
    Member,
    Role,
    Timing,
    decode_configuration,
    encode_configuration,
)
from cloudless.coordinator.raft.core.start import initial
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.testing.raft.member import CoreMember, configuration, entries, pump

NEW = Member("d", "d:1", False)


def led(voters: str = "abc", **how: object) -> CoreMember:
    """A leader whose first entry is committed."""
    leader = CoreMember("a", voters, **how).lead()  # type: ignore[arg-type]
    leader.acknowledge(*(m.id for m in leader.state.configuration.members if m.id != "a"))
    leader.effects.clear()
    return leader


def answers(member: CoreMember) -> list[fx.Effect]:
    return member.took(fx.ChangeAnswered)


def test_a_member_joins_without_a_vote_and_gets_one_when_it_has_caught_up() -> None:
    leader = led()
    leader.feed(ev.AddLearner(1, NEW))
    assert leader.state.configuration.members[3] == NEW
    assert leader.state.voters == ("a", "b", "c"), "a learner has no vote"
    (changed,) = [e for e in leader.effects if isinstance(e, fx.ConfigurationChanged)]
    assert changed
    learner = CoreMember("d", "")
    leader.acknowledge("b")
    assert answers(leader) == [fx.ChangeAnswered(1)]
    leader.feed(ev.Promote(2, "d"))
    assert answers(leader) == [fx.ChangeAnswered(2, "NotCaughtUp")]
    pump(leader, learner, first=[("a", to, m) for to, m in leader.tick()])
    assert learner.state.configuration == leader.state.configuration
    leader.feed(ev.Promote(3, "d"))
    assert leader.state.voters == ("a", "b", "c", "d")
    leader.acknowledge("b")
    assert answers(leader) == [], "two of four voters are not a majority"
    leader.acknowledge("d")
    assert answers(leader) == [fx.ChangeAnswered(3)]


def test_one_change_at_a_time() -> None:
    leader = led()
    leader.feed(ev.AddLearner(1, NEW))
    leader.feed(ev.Remove(2, "c"))
    leader.feed(ev.AddLearner(3, NEW))
    assert answers(leader) == [fx.ChangeAnswered(2, "ChangeUnderWay")]
    leader.acknowledge("b")
    assert answers(leader) == [fx.ChangeAnswered(1), fx.ChangeAnswered(3)], "a repeated change waits for the first"


def test_no_change_before_an_entry_of_the_current_term_is_committed() -> None:
    """The known bug of single-server changes: a leader that missed its predecessor's change made another one, and the
    two majorities did not overlap (raft-dev, 10 July 2015)."""
    leader = CoreMember("a", "abcd").lead()
    leader.feed(ev.Remove(1, "d"))
    assert answers(leader) == [fx.ChangeAnswered(1, "ChangeUnderWay")]
    leader.acknowledge("b")
    leader.feed(ev.Remove(2, "d"))
    assert answers(leader) == [fx.ChangeAnswered(2, "ChangeUnderWay")]
    leader.acknowledge("c")
    leader.feed(ev.Remove(3, "d"))
    assert leader.state.voters == ("a", "b", "c")


def test_redundant_membership_changes_succeed_and_invalid_ones_give_a_reason() -> None:
    leader = led("ab", learners=["l"])
    leader.feed(ev.Remove(1, "l"))
    leader.acknowledge("b")
    for event in (
        ev.AddLearner(10, Member("b", "b:1", False)),
        ev.Promote(11, "b"),
        ev.Remove(12, "l"),
        ev.AddLearner(13, Member("l", "l:1", False)),
        ev.Promote(14, "x"),
        ev.Remove(15, "x"),
        ev.Promote(16, "l"),
    ):
        leader.feed(event)
    assert answers(leader)[1:] == [
        fx.ChangeAnswered(10),
        fx.ChangeAnswered(11),
        fx.ChangeAnswered(12),
        fx.ChangeAnswered(13, "MemberIdUsed"),
        fx.ChangeAnswered(14, "UnknownMember"),
        fx.ChangeAnswered(15, "UnknownMember"),
        fx.ChangeAnswered(16, "UnknownMember"),
    ]
    alone = led("a")
    alone.feed(ev.Remove(1, "a"))
    assert answers(alone) == [fx.ChangeAnswered(1, "LastVoter")]
    follower = CoreMember("b")
    for number, event in enumerate((ev.AddLearner(0, NEW), ev.Promote(1, "c"), ev.Remove(2, "c"))):
        follower.feed(event)
        assert answers(follower) == [fx.ChangeAnswered(number, "NotLeader")]


def test_a_voter_that_moved_keeps_its_vote() -> None:
    leader = led()
    leader.feed(ev.AddLearner(1, Member("b", "elsewhere:9", False)))
    assert leader.state.configuration.get("b") == Member("b", "elsewhere:9", True)
    assert leader.state.voters == ("a", "b", "c")


def test_removal_is_refused_if_the_remaining_voters_lack_a_responsive_quorum() -> None:
    leader = led()
    leader.now_ms += leader.state.election_ms
    leader.acknowledge("b")  # c has been silent since then
    leader.feed(ev.Remove(1, "b"))
    assert answers(leader) == [fx.ChangeAnswered(1, "MajoritySilent")]
    leader.feed(ev.Remove(2, "a"))
    assert answers(leader) == [fx.ChangeAnswered(2, "MajoritySilent")], "removing the leader itself is refused too"
    leader.feed(ev.Remove(3, "c"))
    leader.acknowledge("b")
    assert answers(leader) == [fx.ChangeAnswered(3)], "a silent voter can be removed"
    leader.feed(ev.Remove(4, "b"))
    assert leader.state.voters == ("a",)


def test_new_leader_counts_peers_as_silent_until_they_respond() -> None:
    """Leadership is transferred before a leader is removed, so the successor cannot yet tell which peer is dead."""
    leader = CoreMember("a", "abc").lead()
    leader.acknowledge("b")
    answers(leader)
    leader.feed(ev.Remove(1, "b"))
    assert answers(leader) == [fx.ChangeAnswered(1, "MajoritySilent")]
    leader.acknowledge("c")
    leader.feed(ev.Remove(2, "b"))
    assert leader.state.voters == ("a", "c")


def test_removal_waits_for_a_response_to_a_round_after_the_request() -> None:
    leader = led()
    leader.acknowledge("b", "c")
    removal = ev.Remove(1, "b", after_round=leader.state.round)
    leader.feed(removal)
    leader.feed(ev.Read(9))  # begins a round
    leader.acknowledge("b")  # the member that leaves does not count
    leader.feed(removal)
    assert answers(leader) == [fx.ChangeAnswered(1, "Unconfirmed")] * 2
    assert leader.state.voters == ("a", "b", "c")
    leader.acknowledge("c")
    leader.feed(removal)
    assert leader.state.voters == ("a", "c")


def test_removal_dry_run_changes_nothing() -> None:
    leader = led()
    before = leader.state.configuration
    leader.feed(ev.Remove(1, "b", check=True))
    leader.now_ms += leader.state.election_ms
    leader.acknowledge("b")  # c has been silent since then
    leader.feed(ev.Remove(2, "b", check=True))
    assert answers(leader) == [fx.ChangeAnswered(1), fx.ChangeAnswered(2, "MajoritySilent")]
    assert leader.state.configuration == before


def test_configuration_applies_on_append_and_reverts_on_truncation() -> None:
    follower = CoreMember("b", term=1, terms=[1]).follow("a", 1)
    first = follower.state.configuration
    new = configuration("abcd", index=2)
    entry = LogEntry(2, 1, encode_configuration(new))
    follower.receive("a", AppendEntries(1, 1, 1, 1, 2, (entry,)))
    assert follower.state.configuration == new
    assert follower.state.voters == ("a", "b", "c", "d")
    assert follower.state.configuration_at(1) == first
    follower.effects.clear()
    follower.receive("c", AppendEntries(2, 1, 1, 1, 1, entries(2, [2])))
    assert follower.state.configuration == first
    assert len(follower.took(fx.ConfigurationChanged)) == 1


def test_a_configuration_that_cannot_be_read_is_not_appended() -> None:
    follower = CoreMember("b", term=1, terms=[1]).follow("a", 1)
    follower.receive("a", AppendEntries(1, 1, 1, 1, 2, (LogEntry(2, 1, CONFIGURATION + b"{"),)))
    assert follower.state.log.last_index == 1


def test_a_leader_that_removes_itself_leads_until_the_commit_and_then_hands_over() -> None:
    leader = led()
    leader.feed(ev.Propose(1))
    leader.feed(ev.Remove(1, "a"))
    assert leader.state.voters == ("b", "c")
    leader.acknowledge("b")
    assert leader.state.role is Role.LEADER
    assert leader.state.commit_index == 1, "the leader does not count itself for entries after its no-op"
    sent = leader.acknowledge("c")
    assert leader.state.role is Role.FOLLOWER
    assert answers(leader) == [fx.ChangeAnswered(1)]
    assert [(to, m.commit_index) for to, m in sent if isinstance(m, AppendEntries)] == [("b", 3), ("c", 3)]
    assert [to for to, m in sent if isinstance(m, TimeoutNow)] == ["b"]
    for _ in range(5):
        assert leader.tick() == []
    assert leader.state.role is Role.FOLLOWER


def test_removed_member_is_notified_and_then_ignored() -> None:
    leader = led()
    sent = leader.feed(ev.Remove(1, "c"))
    assert [to for to, m in sent if isinstance(m, AppendEntries) and m.entries] == ["b", "c"]
    assert leader.asked("c", 9, pre=True) == VoteResponse(1, False, True), "c is answered until its removal commits"
    sent = leader.acknowledge("b")
    assert [(to, m.commit_index) for to, m in sent if isinstance(m, AppendEntries)] == [("b", 2), ("c", 2)]
    assert leader.receive("c", RequestVote(99, 99, 99, transfer=True)) == []
    leader.receive("c", AppendResponse(99, False))
    assert (leader.state.role, leader.state.term) == (Role.LEADER, 1)
    assert list(leader.state.progress) == ["b"]


def test_voter_with_an_uncommitted_removal_can_still_be_elected() -> None:
    """§4.2.2, figure 4.6: only this voter has the entry that removes it, so its log is newer than the other's."""
    before, after = configuration("ab"), configuration("b", index=2)
    member = CoreMember("a", term=1, terms=[1, 1], configurations=[before, after])
    assert [to for to, _ in member.tick()] == ["b"]
    member.receive("b", VoteResponse(2, True, True))
    member.receive("b", VoteResponse(2, True))
    assert member.state.role is Role.LEADER
    member.acknowledge("b")
    assert member.state.role is Role.FOLLOWER


def test_configurations_round_trip_and_garbage_is_an_error() -> None:
    given = Configuration("fabric", (Member("a", "h:1"), Member("b", "h:2", False)), ("old",), 7)
    assert decode_configuration(encode_configuration(given), index=7) == given
    for bad in (
        b"",
        b"\x00n",
        CONFIGURATION,
        CONFIGURATION + b"[]",
        CONFIGURATION + b"{" * 9000,
        CONFIGURATION + b"\xff",
    ):
        with pytest.raises(ValueError, match="configuration"):
            decode_configuration(bad, index=1)


def test_a_snapshot_has_the_configuration_as_of_its_index() -> None:
    known = [configuration("abc"), configuration("abcd", index=4), configuration("abd", index=9)]
    member = CoreMember("a", term=1, terms=[1] * 12, configurations=known).follow("b", 1, commit_index=12)
    assert member.state.configuration is known[2]
    assert [member.state.configuration_at(index) for index in (3, 4, 8, 9, 12)] == [known[i] for i in (0, 1, 1, 2, 2)]
    member.feed(ev.Compacted(6, 8, 1))
    assert member.state.log == LogShape(5, 1, 12, ((6, 1),))
    assert member.state.configurations == (known[1], known[2])


# Reads


def read_answers(member: CoreMember) -> list[fx.Effect]:
    return member.took(fx.ReadAnswered)


def beats(member: CoreMember, *peers: str, round_: int | None = None) -> None:
    for peer in peers:
        round_ = member.state.round if round_ is None else round_
        member.receive(peer, AppendResponse(member.state.term, True, 0, round_))


def test_a_read_is_answered_when_a_majority_still_follows() -> None:
    leader = led("abcde")
    old = leader.state.round
    leader.feed(ev.Read(1))
    beats(leader, "b", "c", "d", "e", round_=old)
    assert read_answers(leader) == [], "responses to earlier messages prove nothing"
    beats(leader, "b")
    leader.feed(ev.Read(2))
    beats(leader, "c")
    assert read_answers(leader) == [fx.ReadAnswered(1, 1)]
    beats(leader, "b", "c")
    assert read_answers(leader) == [fx.ReadAnswered(2, 1)]


def test_pending_reads_start_a_new_round_on_the_next_heartbeat() -> None:
    leader = led()
    leader.feed(ev.Read(1))
    first = leader.state.round
    leader.feed(ev.Read(2))
    leader.tick()
    second = leader.state.round
    leader.feed(ev.Read(3))
    leader.tick()
    assert second == first + 1
    beats(leader, "b", round_=second)
    assert read_answers(leader) == [fx.ReadAnswered(1, 1), fx.ReadAnswered(2, 1)]
    beats(leader, "b", round_=second)
    assert read_answers(leader) == []
    beats(leader, "b", round_=second + 1)
    assert read_answers(leader) == [fx.ReadAnswered(3, 1)]


def test_a_new_leader_serves_no_read_before_it_commits_in_its_term() -> None:
    leader = CoreMember("a", term=1, terms=[1, 1]).lead()
    leader.feed(ev.Read(1))
    beats(leader, "b", "c")
    assert read_answers(leader) == []
    leader.acknowledge("b")
    beats(leader, "b")
    assert read_answers(leader) == [fx.ReadAnswered(1, 3)]


def test_a_heartbeat_of_a_new_leader_answers_no_read_either() -> None:
    leader = CoreMember("a", term=1, terms=[1, 1]).lead()
    leader.feed(ev.Read(1))
    leader.tick()
    beats(leader, "b", "c")
    assert read_answers(leader) == []


def test_a_single_voter_reads_at_once() -> None:
    leader = led("a")
    leader.feed(ev.Read(1))
    assert read_answers(leader) == [fx.ReadAnswered(1, 1)]


def test_a_follower_asks_its_leader() -> None:
    follower = CoreMember("b", term=1, terms=[1]).follow("a", 1)
    ((to, request),) = follower.feed(ev.Read(5))
    assert to == "a"
    assert isinstance(request, ReadRequest)
    leader = led()
    assert [type(m) for _, m in leader.receive("b", request)] == [AppendEntries, AppendEntries]
    (answer,) = leader.receive("c", AppendResponse(1, True, 1, leader.state.round))
    assert answer == ("b", ReadResponse(1, request.id, 1))
    follower.receive("a", answer[1])
    follower.receive("a", answer[1])
    assert read_answers(follower) == [fx.ReadAnswered(5, 1)]


def test_a_read_is_always_answered() -> None:
    follower = CoreMember("b", term=1, terms=[1])
    follower.feed(ev.Read(1))
    assert read_answers(follower) == [fx.ReadAnswered(1, 0)], "there is no leader"
    follower.follow("a", 1)
    follower.feed(ev.Read(2))
    follower.receive("c", AppendEntries(2, 1, 1, 1, 1))
    assert read_answers(follower) == [fx.ReadAnswered(2, 0)], "the leader has changed"
    follower.feed(ev.Read(3))
    ticks = 0
    while not (found := read_answers(follower)):
        follower.now_ms = follower.state.due_ms
        follower.receive("c", AppendEntries(2, 1, 1, 1, 1))
        follower.feed(ev.Tick())
        ticks += 1
        assert ticks < 20
    assert found == [fx.ReadAnswered(3, 0)], "the request was lost"
    assert follower.receive("x", ReadRequest(1, 4)) == [("x", ReadResponse(2, 4, 0))]


def test_a_leader_that_lost_its_majority_answers_no_read() -> None:
    leader = led()
    leader.feed(ev.Read(1))
    leader.receive("b", ReadRequest(1, 77))
    sent = []
    while leader.state.role is Role.LEADER:
        sent = leader.tick()
    assert read_answers(leader) == [fx.ReadAnswered(1, 0)]
    assert sent == [("b", ReadResponse(1, 77, 0))]


def test_read_serials_differ_between_restarts() -> None:
    serials = set()
    for jitter in (0.1, 0.2, 0.999999):
        state = initial(
            "a",
            hard_state=HardState(),
            log=LogShape(),
            configurations=[configuration("abc")],
            timing=Timing(),
            now_ms=0.0,
            jitter=jitter,
        )
        serials.add(state.read_serial)
        assert state.read_serial < 2**63 - 2**32
    assert len(serials) == 3


def test_the_stored_form_of_a_configuration_is_permanent() -> None:
    members = (Member("a", "h:1"), Member("b", "h:2", False))
    released = CONFIGURATION + b'{"cluster":"fabric","members":[["a","h:1",true],["b","h:2",false]],"removed":[]}'
    moving = released[:-1] + b',"successor":"b"}'
    for data, successor in ((released, ""), (moving, "b")):
        assert decode_configuration(data, index=7) == Configuration("fabric", members, (), 7, successor)
        assert encode_configuration(decode_configuration(data, index=7)) == data
