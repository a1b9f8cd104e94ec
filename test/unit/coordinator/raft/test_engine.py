"""The Raft engine's shell: members over real files, a simulated network and virtual time."""

import asyncio
import contextlib

import pytest

from cloudless.coordinator.raft import chunk_size, metrics, proposals, replication
from cloudless.coordinator.raft import engine as raft_engine
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import DiskFull, FailedPrecondition, InvalidArgument, ResourceExhausted, Unavailable
from cloudless.testing.raft.engines import Members, run


def scenario(test):
    """Runs the decorated test with a `Members` argument."""

    def wrapped(tmp_path):
        run(tmp_path, test)

    wrapped.__name__ = test.__name__
    wrapped.__doc__ = test.__doc__
    return wrapped


# One member


@scenario
async def test_a_single_member_leads_once_it_has_applied_its_log(members: Members):
    (only,) = await members.form(1)
    assert only.running.leading
    assert only.led == [True]
    committed = await only.put("a", b"1")
    assert (committed.term, committed.outcome) == (only.running.term, f"outcome of {committed.index}")
    assert await only.running.read_index() >= committed.index
    term = only.running.term
    await only.stop()
    await only.start()
    assert only.host.values == {"a": b"1"}
    assert only.running.leading
    assert only.running.term > term
    assert only.running.cluster_id == "test"


@scenario
async def test_member_without_a_configuration_never_campaigns(members: Members):
    learner = members.member("m1")
    engine = await learner.start()
    await asyncio.sleep(5)
    assert engine.status().role == "learner"
    assert engine.term == 0
    with pytest.raises(Unavailable) as caught:
        await learner.put("a")
    assert caught.value.reason == "NoLeader"
    with pytest.raises(Unavailable):
        await engine.read_index()


@scenario
async def test_joining_with_a_log_of_its_own_is_refused(members: Members):
    (only,) = await members.form(1)
    await only.stop()
    (only.directory / "wal").rename(only.directory / "old")
    wal = Log.open(only.filesystem, only.directory / "wal", segment_bytes=4096, salt=lambda: 1)
    wal.append([LogEntry(1, 1, b"of the single engine")])
    wal.close()
    with pytest.raises(FailedPrecondition) as caught:
        await only.start()
    only.engine = None
    assert caught.value.reason == "NotEmpty"


# Three members


@scenario
async def test_a_write_is_applied_on_its_member_before_it_returns(members: Members):
    three = await members.form(3)
    for number, member in enumerate(three * 5):
        committed = await member.put(f"k{number}", b"x")
        assert member.host.values[f"k{number}"] == b"x"
        assert committed.outcome == f"outcome of {committed.index}"
    assert len(await members.converged()) == 15
    for member in three:
        assert [entry.index for entry in member.host.entries] == list(
            range(member.host.entries[0].index, member.host.applied_index + 1)
        )


@scenario
async def test_another_takes_over_when_the_leader_dies_and_nothing_is_lost(members: Members):
    await members.form(3)
    leader = await members.leader()
    await asyncio.gather(*(leader.put(f"a{i}") for i in range(50)))
    leader.crash()
    follower = members.up[0]
    began = asyncio.get_running_loop().time()
    with contextlib.suppress(Unavailable):  # requests in flight to the dead leader
        await follower.put("after")
    await follower.put("after")
    assert asyncio.get_running_loop().time() - began < 1.5
    await leader.start()
    values = await members.converged()
    assert set(values) == {*(f"a{i}" for i in range(50)), "after"}


@scenario
async def test_all_restart_at_once(members: Members):
    three = await members.form(3)
    await asyncio.gather(*(three[i % 3].put(f"a{i}") for i in range(30)))
    for member in three:
        member.crash()
    await asyncio.gather(*(member.start() for member in three))
    assert len(await members.converged()) == 30
    await three[2].put("on")


@scenario
async def test_partitioned_leader_retries_unfenced_proposals_and_fails_fenced_ones(members: Members):
    three = await members.form(3)
    old = await members.leader()
    others = members.others(old)
    term = old.running.term
    members.network.partition((old.name,), tuple(other.name for other in others))
    fenced = asyncio.ensure_future(old.put("fenced", term=term))
    free = asyncio.ensure_future(old.put("free"))
    await members.until(lambda: any(other.running.leading for other in others))
    await members.until(lambda: not old.running.leading)
    assert old.led == [True, False]
    await others[0].put("meanwhile")
    members.network.heal()
    with pytest.raises(FailedPrecondition) as caught:
        await fenced
    assert caught.value.reason == "LeadershipLost"
    assert (await free).term > term
    assert set(await members.converged()) == {"meanwhile", "free"}
    assert sum(entry.data.endswith(b"freev") for entry in three[0].host.entries) == 1


@scenario
async def test_term_fenced_proposal_is_accepted_only_by_the_leader_of_that_term(members: Members):
    await members.form(3)
    leader = await members.leader()
    term = leader.running.term
    assert (await leader.put("mine", term=term)).term == term
    for member, fence in ((leader, term + 1), (leader, term - 1), (members.others(leader)[0], term)):
        with pytest.raises(FailedPrecondition) as caught:
            await member.put("stale", term=fence)
        assert caught.value.reason == "LeadershipLost"
    await leader.running.transfer()
    with pytest.raises(FailedPrecondition):
        await leader.put("stale", term=term)
    assert set(await members.converged()) == {"mine"}


@scenario
async def test_read_on_any_member_sees_acknowledged_writes(members: Members):
    three = await members.form(3)
    for number in range(12):
        committed = await three[number % 3].put("x", str(number).encode())
        for member in three:
            assert await member.running.read_index() >= committed.index
            assert member.host.values["x"] == str(number).encode()


def slowest_round_trip_ms(member):
    others = tuple(voter for voter in member.running.state.voters if voter != member.name)
    return member.running._driver.round_trips.slowest_ms(others, asyncio.get_running_loop().time() * 1000)


@scenario
async def test_members_far_apart_answer_reads_and_keep_their_leader(members: Members):
    """This includes a member that has never campaigned, and so has no round trip from a vote request."""
    await members.form(3)
    for way_s in (0.125, 0.3):
        members.network.quality.delay_min_s = members.network.quality.delay_max_s = way_s
        await asyncio.sleep(5)
        leader = await members.leader()
        term = leader.running.term
        restarted = members.others(leader)[0]
        restarted.crash()
        await restarted.start()
        await asyncio.sleep(5)
        committed = await leader.put("x")
        for member in members.up:
            began_s = asyncio.get_running_loop().time()
            assert await member.running.read_index() >= committed.index
            ways = 2 if member is leader else 4
            assert asyncio.get_running_loop().time() - began_s < ways * way_s + 0.1
        assert leader.running.leading
        assert leader.running.term == term


@scenario
async def test_round_trip_estimates_recover_after_a_slow_link(members: Members):
    await members.form(3)
    quality = members.network.quality
    near_s = quality.delay_min_s, quality.delay_max_s
    quality.delay_min_s = quality.delay_max_s = 0.15
    first = await members.leader()
    first.crash()
    await members.leader()  # a leader that was elected over the slow link
    assert any(slowest_round_trip_ms(member) > 250 for member in members.up)
    quality.delay_min_s, quality.delay_max_s = near_s
    await first.start()
    await asyncio.sleep(60)
    assert all(slowest_round_trip_ms(member) < 10 for member in members.up), (
        "the estimate recovers; timeouts are a multiple of it"
    )


@scenario
async def test_no_read_is_answered_without_a_majority(members: Members):
    await members.form(3)
    leader = await members.leader()
    cut_off, *_ = members.others(leader)
    members.network.partition((cut_off.name,), tuple(member.name for member in members.others(cut_off)))
    await leader.put("new")
    with pytest.raises(Unavailable) as caught:
        await cut_off.running.read_index()
    assert caught.value.reason == "NoLeader"
    with pytest.raises(Unavailable) as caught:
        await cut_off.put("lost")
    assert caught.value.reason == "NoLeader"
    members.network.heal()
    await members.converged()
    assert await cut_off.running.read_index() >= 1


@scenario
async def test_leadership_callbacks_alternate_and_status_agrees(members: Members):
    three = await members.form(3)
    for _ in range(4):
        leader = await members.leader()
        assert await leader.running.transfer() in {member.name for member in three}
        assert not leader.running.leading
    leader = await members.leader()
    for member in three:
        assert all(a != b for a, b in zip(member.led, member.led[1:], strict=False)), member.led
        status = member.running.status()
        assert status.leader == leader.name
        assert {m.id for m in status.members} == {m.name for m in three}
        assert [m.id for m in status.members if m.leader] == [leader.name]
    assert all(m.match_index >= 0 for m in leader.running.status().members)
    await members.until(
        lambda: all((m.round_trip_us > 0) is (m.id != leader.name) for m in leader.running.status().members)
    )


@scenario
async def test_closing_the_leader_hands_over_first(members: Members):
    await members.form(3)
    leader = await members.leader()
    waiting = [asyncio.ensure_future(leader.put(f"w{i}")) for i in range(20)]
    await asyncio.sleep(0)
    began = asyncio.get_running_loop().time()
    await leader.stop()
    assert asyncio.get_running_loop().time() - began < 0.5
    assert all(isinstance(result, proposals.Committed) for result in await asyncio.gather(*waiting))
    after = await members.leader()
    assert asyncio.get_running_loop().time() - began < 0.5
    assert set(after.host.values) == {f"w{i}" for i in range(20)}
    with pytest.raises(Unavailable) as caught:
        await leader_closed(leader)
    assert caught.value.reason == "StoreClosed"


async def leader_closed(leader):
    engine = await leader.start()
    leader.engine = None
    await engine.close()
    await engine.close()
    await engine.propose(b"x")


# Membership changes


@scenario
async def test_members_are_added_promoted_and_removed_from_any_member(members: Members):
    three = await members.form(3)
    follower = members.others(await members.leader())[0]
    four = members.member("m4")
    await four.start()
    await follower.running.add_learner("m4", "m4:1")
    await follower.running.add_learner("m4", "m4:1")  # it is already a member
    await members.until(lambda: "m4" in follower.running.state.voters)  # the learner is promoted automatically
    await four.put("here")
    await follower.running.remove("m4")
    await follower.running.remove("m4")
    await members.until(lambda: four.failures)
    assert [failure.reason for failure in four.failures] == ["MemberRemoved"]
    assert "cluster add" in four.failures[0].remedy
    for asked in (four.put("there"), four.running.read_index(), four.running.transfer("m1")):
        with pytest.raises(Unavailable) as gone:  # Unavailable tells the caller to try another member
            await asked
        assert gone.value.reason == "MemberRemoved"
    four.engine = None
    with pytest.raises(FailedPrecondition) as caught:
        await follower.running.add_learner("m4", "m4:1")
    assert caught.value.reason == "MemberIdUsed"
    with pytest.raises(FailedPrecondition) as caught:
        await follower.running.promote("nobody")
    assert caught.value.reason == "UnknownMember"
    assert set(await members.converged()) == {"here"}
    assert len(three[0].running.status().members) == 3


@scenario
async def test_lag_metric_drops_a_removed_member(members: Members):
    """Otherwise the lag alert could never clear."""

    def lagging() -> set[str]:
        return {sample.labels["member"] for family in metrics.PEER_LAG.collect() for sample in family.samples}

    await members.form(3)
    leader = await members.leader()
    others = [member.name for member in members.others(leader)]
    await members.until(lambda: lagging() == set(others))
    for count, other in enumerate(others, 1):  # the last removal leaves the leader idle
        await leader.running.remove(other)
        await members.until(lambda count=count: lagging() == set(others[count:]))


@scenario
async def test_a_leader_can_remove_itself(members: Members):
    await members.form(3)
    leader = await members.leader()
    await leader.put("before")
    follower = members.others(leader)[0]
    writes = [asyncio.ensure_future(each.put(f"{each.name}-{n}")) for n in range(20) for each in (leader, follower)]
    await leader.running.remove(leader.name)
    ended = await asyncio.gather(*writes, return_exceptions=True)
    assert all(isinstance(end, Unavailable) for end in ended if isinstance(end, BaseException)), (
        "every failed write is retryable"
    )
    assert leader.led[-1] is False
    await members.until(lambda: leader.failures)
    leader.engine = None
    after = await members.leader()
    await after.put("after")
    assert set(await members.converged()) >= {"before", "after"}
    other = members.others(after)[0]
    await after.running.remove(other.name)
    other.engine = None
    with pytest.raises(FailedPrecondition) as caught:
        await after.running.remove(after.name)
    assert caught.value.reason == "LastVoter"


@scenario
async def test_removal_does_not_rely_on_a_voter_that_just_died(members: Members):
    await members.form(3)
    leader = await members.leader()
    follower, dead = members.others(leader)
    dead.crash()
    asked = [
        change(member.name)
        for member in (leader, follower)
        for change in (leader.running.remove, follower.running.check_removal)
    ]
    refusals = await asyncio.gather(*asked, return_exceptions=True)
    assert [getattr(refusal, "reason", refusal) for refusal in refusals] == ["MajoritySilent"] * 4
    await follower.put("after")
    await leader.running.remove(dead.name)
    assert set(leader.running.state.voters) == {leader.name, follower.name}


@scenario
async def test_a_learner_that_just_died_is_not_promoted(members: Members):
    (leader,) = await members.form(1)
    learner = members.member("m2")
    await learner.start()
    await leader.running.add_learner("m2", "m2:1")
    while leader.running.state.progress["m2"].match_index < leader.running.state.log.last_index:
        await asyncio.sleep(0.0001)
    assert leader.running.state.voters == ("m1",)
    learner.crash()
    with pytest.raises(FailedPrecondition) as caught:
        await leader.running.promote("m2")
    assert caught.value.reason == "NotCaughtUp"
    await asyncio.sleep(5)
    await leader.put("after")


@scenario
async def test_moved_member_announces_its_address(members: Members):
    await members.form(3)
    follower = members.others(await members.leader())[0]
    await follower.stop()
    follower.address = "elsewhere:2"
    await follower.start()
    leader = await members.leader()
    await members.until(lambda: leader.running.state.configuration.get(follower.name).address == "elsewhere:2")
    assert follower.name in leader.running.state.voters


@scenario
async def test_members_that_moved_together_find_each_other(members: Members):
    """As after a power cut with a new router: no leader exists to announce the new addresses."""
    three = await members.form(3)
    await three[0].put("before")
    for member in three:
        await member.stop()
    for number, member in enumerate(three[1:]):
        member.address = f"elsewhere:{number}"
    for member in three:
        await member.start()
    await members.until(lambda: any(member.running.leading for member in three))
    leader = next(member for member in three if member.running.leading)
    await leader.put("after")
    for member in three[1:]:  # a real member requests this through the API, in `joining.find_others`
        await three[0].running.add_learner(member.name, member.address)
    assert set(await members.converged()) == {"before", "after"}
    assert len(leader.running.state.voters) == 3


@scenario
async def test_lagging_member_responds_to_an_unknown_leader(members: Members):
    """The member that lags has never heard of the leader's address: the leader introduces itself."""
    three = await members.form(3)
    lagging = members.others(await members.leader())[0]
    lagging.crash()
    new = await members.add("m4")
    while await members.leader() is not new:
        with contextlib.suppress(Unavailable):  # fails until m4 is connected to enough voters
            await (await members.leader()).running.transfer("m4")
    third = next(member for member in three if member is not lagging and not member.running.leading)
    await lagging.start()
    await new.put("x")
    third.crash()
    await new.put("needs the one that lagged")
    assert "x" in await members.converged()


# Snapshots


async def fill(member, count, *, size=64):
    for start in range(0, count, 50):
        await asyncio.gather(*(member.put(f"k{i}", bytes(size)) for i in range(start, min(start + 50, count))))


@scenario
async def test_a_member_that_fell_behind_the_log_gets_a_snapshot(members: Members):
    await members.form(3, snapshot_entries=8)
    leader = await members.leader()
    away = members.others(leader)[0]
    await away.stop()
    for _ in range(3):
        await fill(leader, 200)
        await leader.running.save_snapshot(leader.host.snapshot())
    await members.until(lambda: leader.running.status().first_index > 200)
    await away.start(snapshot_entries=8)
    await members.until(lambda: away.host.installed)
    await away.put("after")
    assert len(await members.converged()) == 201
    await away.stop()
    await away.start(snapshot_entries=8)  # restarts from the installed snapshot
    assert len(await members.converged()) == 201


@scenario
async def test_a_leader_tracks_the_start_of_its_compacted_log(members: Members):
    """This happens after a snapshot is installed: compacted entries can no longer be sent."""
    await members.form(1, snapshot_entries=8)
    leader = await members.leader()
    await fill(leader, 300)
    storage = leader.running._storage
    await leader.running.save_snapshot(leader.host.snapshot())
    await members.add("m2")
    await fill(leader, 300)
    storage.save_snapshot(leader.host.snapshot())
    assert storage.wal.first_index > leader.running.state.log.base_index + 1
    await members.until(lambda: storage.wal.first_index == leader.running.state.log.base_index + 1)


@scenario
async def test_new_member_gets_a_snapshot_in_chunks_during_writes(members: Members):
    await members.form(3, snapshot_entries=8)
    leader = await members.leader()
    await fill(leader, 100, size=20_000)
    await leader.running.save_snapshot(leader.host.snapshot())
    await fill(leader, 100, size=20_000)
    await leader.running.save_snapshot(leader.host.snapshot())
    await members.until(lambda: leader.running.status().first_index > 50)
    four = members.member("m4")
    await four.start(snapshot_entries=8)
    adding = asyncio.ensure_future(leader.running.add_learner("m4", "m4:1"))
    for number in range(100):
        await leader.put(f"meanwhile{number}")
    await adding
    await members.until(lambda: "m4" in four.running.state.voters)
    assert four.host.installed
    assert len(await members.converged()) == 200
    third = members.others(leader)[0]
    third.crash()
    await four.put("with its vote")


@scenario
async def test_a_leader_that_restarted_serves_the_snapshot_it_finds(members: Members):
    (only,) = await members.form(1, snapshot_entries=8)
    for _ in range(2):
        await fill(only, 100)
        await only.running.save_snapshot(only.host.snapshot())
    await only.stop()
    await only.start(snapshot_entries=8)
    await members.until(lambda: only.running.status().first_index > 50)
    two = await members.add("m2", snapshot_entries=8)
    assert two.host.installed
    assert len(await members.converged()) == 100


@scenario
async def test_slightly_lagging_followers_get_entries(members: Members):
    await members.form(3)
    leader = await members.leader()
    away = members.others(leader)[0]
    away.crash()
    await fill(leader, 300)
    await leader.running.save_snapshot(leader.host.snapshot())
    await fill(leader, 300)
    await leader.running.save_snapshot(leader.host.snapshot())
    await away.start()
    assert len(await members.converged()) == 300
    assert not away.host.installed


# Disks


@scenario
async def test_a_full_disk_refuses_before_anything_is_accepted_and_takes_writes_again(members: Members):
    (only,) = await members.form(1)
    await only.put("before")
    last = only.running.state.log.last_index
    only.filesystem.told_free = 100
    for _ in range(3):
        with pytest.raises(DiskFull):
            await only.put("refused")
    assert only.running.state.log.last_index == last
    only.filesystem.told_free = None
    await only.put("after")
    assert set(await members.converged()) == {"before", "after"}


@scenario
async def test_unexpected_full_disk_loses_no_writes_and_recovers(members: Members):
    (only,) = await members.form(1)
    await only.put("before")
    only.filesystem.full = True
    with pytest.raises(Unavailable) as caught:
        await only.put("unknown")
    assert caught.value.reason == "OutcomeUnknown"
    with pytest.raises(DiskFull):
        await only.put("refused")
    assert await only.running.read_index() >= 1
    only.filesystem.full = False
    await members.until(lambda: "unknown" in only.host.values)
    await only.put("after")
    assert set(await members.converged()) == {"before", "unknown", "after"}
    assert not only.failures


@scenario
async def test_a_leader_with_a_full_disk_hands_over(members: Members):
    await members.form(3)
    leader = await members.leader()
    leader.filesystem.full = True
    await asyncio.gather(leader.put("x"), return_exceptions=True)
    others = members.others(leader)
    await members.until(lambda: any(other.running.leading for other in others))
    await others[0].put("elsewhere")
    leader.filesystem.full = False
    await leader.put("here")
    assert {"elsewhere", "here"} <= set(await members.converged())


@pytest.mark.slow
@scenario
async def test_writes_after_the_leaders_disk_refused_one_wait_for_the_next_leader(members: Members):
    await members.form(3)
    leader = await members.leader()
    fail_transfers(leader, 0.5)
    leader.filesystem.full = True
    await asyncio.gather(leader.put("x"), return_exceptions=True)
    writes = []
    for number in range(3000):  # before the transfer, during the election and after it
        writes.append(asyncio.ensure_future(leader.put(f"n{number}")))
        await asyncio.sleep(0.001)
    assert not leader.running.leading
    leader.filesystem.full = False
    answers = await asyncio.gather(*writes, return_exceptions=True)
    assert [answer for answer in answers if isinstance(answer, Exception)] == []


@scenario
async def test_proposals_to_a_leader_low_on_disk_go_to_the_next_leader(members: Members):
    await members.form(3)
    leader = await members.leader()
    leader.filesystem.told_free = 100
    await asyncio.gather(*(leader.put(f"n{number}") for number in range(20)))
    assert not leader.running.leading
    await members.until(lambda: any(other.running.leading for other in members.others(leader)))
    leader.filesystem.told_free = None
    assert len(await members.converged()) == 20


@scenario
async def test_leader_with_a_full_disk_holds_writes_while_it_retries_a_transfer(members: Members):
    await members.form(3)
    leader = await members.leader()
    fail_transfers(leader, 0)
    leader.filesystem.told_free = 100
    await leader.put("kept")
    assert not leader.running.leading
    leader.filesystem.told_free = None
    assert set(await members.converged()) == {"kept"}


def fail_transfers(member, *after_s: float) -> None:
    """Makes the member's next leadership transfers fail, each after the given number of seconds."""
    changes, left = member.running._driver.changes, list(after_s)
    ask = changes.here

    async def here(kind, target):
        if not left:
            return await ask(kind, target)
        await asyncio.sleep(left.pop(0))
        return "TransferFailed", ""

    changes.here = here


@scenario
async def test_leader_with_a_full_disk_holds_writes_through_a_stall(members: Members):
    """After a stall, no follower has been heard from recently, so the next transfer fails at once."""
    await members.form(3)
    leader = await members.leader()
    fail_transfers(leader, 6, 0)
    leader.filesystem.told_free = 100
    await leader.put("kept")
    assert set(await members.converged()) == {"kept"}


@scenario
async def test_reelected_leader_with_a_full_disk_holds_writes_again(members: Members):
    await members.form(3)
    full = await members.leader()
    full.filesystem.told_free = 100
    for number in range(8):
        await full.put(f"n{number}")
        await asyncio.sleep(2)
        await (await members.leader()).running._driver.changes.change("transfer", full.name)
        fail_transfers(full, 0)
    assert len(await members.converged()) == 8


@scenario
async def test_leader_refuses_writes_when_all_disks_are_full(members: Members):
    await members.form(3)
    leader = await members.leader()
    for member in members.up:
        member.filesystem.told_free = 100
    fail_transfers(leader, *[0.25] * 100)
    async with asyncio.timeout(6):
        with pytest.raises(DiskFull):
            await leader.put("refused")


@scenario
async def test_writes_are_refused_while_all_members_are_low_on_disk(members: Members):
    await members.form(3)
    leader = await members.leader()
    await leader.put("before")
    every = [leader, *members.others(leader)]
    for member in every:
        member.filesystem.told_free = 100
    answers = await asyncio.gather(*(leader.put(f"n{number}") for number in range(5)), return_exceptions=True)
    assert all(isinstance(answer, DiskFull | Unavailable) for answer in answers), answers
    for member in every:
        member.filesystem.told_free = None
    await members.until(lambda: any(member.running.leading for member in every))
    await leader.put("after")
    assert {"before", "after"} <= set(await members.converged())


@scenario
async def test_read_request_ids_differ_between_restarts(members: Members):
    """A response to a request from before the restart may still be in flight."""
    await members.form(3)
    follower = members.others(await members.leader())[0]
    asked = []
    for _ in range(2):
        first = follower.running.state.read_serial
        await follower.running.read_index()
        last = follower.running.state.read_serial
        assert last > first, "the read request was sent to the leader"
        asked.append(range(first, last + 1000))
        follower.crash()
        await follower.start()
    assert not set(asked[0]) & set(asked[1])


@scenario
async def test_follower_with_a_full_disk_blocks_no_writes_and_catches_up(members: Members):
    await members.form(3)
    leader = await members.leader()
    follower = members.others(leader)[0]
    follower.filesystem.full = True
    await fill(leader, 100)
    durable = follower.running.state.durable_index
    assert durable < leader.running.state.commit_index
    follower.filesystem.full = False
    assert len(await members.converged()) == 100


@scenario
async def test_stalled_leader_disk_does_not_block_writes(members: Members):
    """The backlog is bounded: beyond the limit, writes wait for the disk."""
    three = await members.form(3)
    leader = await members.leader()
    writer = leader.running._driver.writer
    run_blocking, syncing = writer.run_blocking, asyncio.Event()

    async def stalled(work):
        await syncing.wait()
        return await run_blocking(work)

    writer.run_blocking = stalled
    asyncio.get_running_loop().call_later(60, syncing.set)  # ends the stall even if the test fails
    for number in range(20):
        async with asyncio.timeout(0.1):
            await leader.put(f"k{number}")
    large = [asyncio.ensure_future(leader.put(f"large{number}", bytes(2**20))) for number in range(20)]
    await asyncio.sleep(5)
    assert 8 <= sum(write.done() for write in large) < 20
    assert leader.running.leading
    syncing.set()
    await asyncio.gather(*large)
    assert len(await members.converged()) == 40
    assert all(member.running.term == leader.running.term for member in three)


@scenario
async def test_disk_failure_stops_only_that_member(members: Members):
    await members.form(3)
    leader = await members.leader()
    follower = members.others(leader)[0]

    def broken(*_):
        raise OSError(5, "Input/output error")

    follower.running._storage.wal._file.sync = broken
    await asyncio.gather(leader.put("x"), return_exceptions=True)
    await members.until(lambda: follower.failures)
    assert [failure.reason for failure in follower.failures] == ["DiskFailed"]
    with pytest.raises(Unavailable):
        await follower.put("y")
    assert follower.running.failure is follower.failures[0]
    follower.crash()
    await leader.put("on")
    await follower.start()
    assert "on" in await members.converged()


@scenario
async def test_exception_in_apply_fails_the_member(members: Members):
    (only,) = await members.form(1)

    def bug(entry):
        raise ZeroDivisionError("a bug")

    only.host.apply = bug
    only.running._driver.applier.host.apply = bug
    with pytest.raises(Exception, match="a bug"):
        await only.put("x")
    assert only.failures[0].code == "internal"
    assert only.led == [True, False]


# Bounds


@scenario
async def test_entry_size_and_proposal_queue_are_bounded(members: Members):
    await members.form(3)
    leader = await members.leader()
    with pytest.raises(InvalidArgument):
        await leader.running.propose(b"x" * (proposals.ENTRY_BYTES_MAX + 1))
    before, proposals.QUEUE_ENTRIES_MAX = proposals.QUEUE_ENTRIES_MAX, 10
    try:
        results = await asyncio.gather(*(leader.put(f"k{i}") for i in range(30)), return_exceptions=True)
    finally:
        proposals.QUEUE_ENTRIES_MAX = before
    assert sum(isinstance(result, ResourceExhausted) for result in results) == 20
    assert len(await members.converged()) == 10


@scenario
async def test_lagging_follower_gets_entries_from_the_log_after_cache_eviction(members: Members):
    await members.form(3)
    leader = await members.leader()
    leader.running._driver.cache._bytes_max = 4_000
    away = members.others(leader)[0]
    away.crash()
    await fill(leader, 500)
    assert leader.running._driver.cache.first_index > 400
    await away.start()
    await leader.put("on")
    assert len(await members.converged()) == 501
    assert not away.host.installed


@scenario
async def test_large_entry_replicates_from_every_member(members: Members):
    three = await members.form(3)
    for number, member in enumerate(three):
        await member.put(f"large{number}", bytes(3 * replication.MESSAGE_BYTES_MAX))
    assert len(await members.converged()) == 3


def test_pieces_of_snapshots_fit_into_messages():
    assert chunk_size.BYTES_MAX <= replication.MESSAGE_BYTES_MAX
    assert raft_engine.TRANSFER_S < proposals.PATIENCE_S
