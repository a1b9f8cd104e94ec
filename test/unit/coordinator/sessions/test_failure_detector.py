"""The leader's failure detector under stalls, backlogs and sessions on other coordinators."""

import asyncio
from pathlib import Path

from cloudless.config import SessionConfig
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.sessions.failure_detector import HERE, FailureDetector
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import JoinToken, NodeState
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.simloop import SimClock, run


class Rig:
    """A leader with one ready node that has just sent a heartbeat. Its failure detector starts then."""

    def __init__(self, loop):
        self.loop, self.clock, self.disk = loop, SimClock(loop), SimDisk(1)

    async def open(self, holder):
        self.store = await Store.open(
            Path("/data"),
            machine=FabricMachine("fabric.example"),
            clock=self.clock,
            filesystem=self.disk,
            run_blocking=self.disk.run_blocking,
            seconds=self.disk.seconds,
        )
        token = JoinToken(id="t1", node_pattern="*", max_uses=9, expires_at_ms=2**50)
        for command in (c.CreateToken(token), c.EnrollNode(token_id="t1", node_id="n1", public_key_sha256="k")):
            await self.store.propose(command, actor="user/test")
        await self.ready()
        self.leases = FailureDetector(
            self.store,
            self.clock,
            SessionConfig(),
            actor="coordinator/c1",
            connected_nodes=lambda: {"n1": (holder, self.now())},
            shared=lambda: True,
        )
        self.leases.start()

    def now(self):
        return self.clock.monotonic_ms()

    async def ready(self):
        await self.store.propose(c.ReportNode("n1", NodeState.READY, "connected"), actor="node/n1")

    def state(self):
        return self.store.snapshot.state.nodes["n1"].state

    def given_up(self):
        return sum(event.type == "node.unreachable" for event in self.store.snapshot.state.events)


def scenario(holder=HERE):
    def decorate(story):
        def test():
            async def main(loop):
                rig = Rig(loop)
                await rig.open(holder)
                await story(rig)
                await rig.leases.stop()
                await rig.store.close()

            run(main)

        test.__name__, test.__doc__ = story.__name__, story.__doc__
        return test

    return decorate


@scenario()
async def test_node_that_moved_during_a_leader_stall_stays_ready(rig):
    await asyncio.sleep(3)
    rig.loop.advance(10)
    # The backlog is read at once: a last heartbeat, before its delay is noticed, and the end of the session.
    rig.leases.heard("n1", at_ms=rig.now())
    await asyncio.sleep(0.01)
    rig.leases.disconnected("n1", left="")
    for _ in range(20):
        await asyncio.sleep(1)
        rig.leases.heard("n1", at_ms=rig.now() - 500, holder="c2")
        assert rig.state() is NodeState.READY


@scenario()
async def test_leader_stall_past_a_timeout_does_not_mark_the_node_unreachable(rig):
    """The node's heartbeats are still unread when the detector's timer fires."""
    for _ in range(3):
        await asyncio.sleep(1)
    rig.leases.heard("n1", at_ms=rig.now())
    await asyncio.sleep(1.9)
    rig.loop.advance(2.7)
    await asyncio.sleep(0.05)
    assert rig.state() is NodeState.READY


@scenario()
async def test_leader_stall_during_a_proposal_does_not_affect_other_nodes(rig):
    await rig.store.propose(c.EnrollNode(token_id="t1", node_id="n2", public_key_sha256="k"), actor="user/test")
    await rig.store.propose(c.ReportNode("n2", NodeState.READY, "connected"), actor="node/n2")
    propose = rig.store.propose

    async def by_a_slow_majority(*args, **options):
        await asyncio.sleep(0.1)
        return await propose(*args, **options)

    rig.store.propose = by_a_slow_majority
    for _ in range(20):
        await asyncio.sleep(1)
        for name in ("n1", "n2"):
            rig.leases.heard(name, at_ms=rig.now())
    rig.leases.disconnected("n2", left="left")
    await asyncio.sleep(0.05)
    rig.loop.advance(40)
    await asyncio.sleep(0.05)
    rig.leases.heard("n1", at_ms=rig.now())
    await asyncio.sleep(0.5)
    assert rig.store.snapshot.state.nodes["n2"].state is NodeState.UNREACHABLE
    assert rig.state() is NodeState.READY


@scenario("c2")
async def test_node_seen_only_in_the_log_flaps_no_faster_than_the_timeout(rig):
    """The node's coordinator can write to the log, but cannot relay its observations to this one."""
    rig.leases.holder_lost("c2")
    for _ in range(30):
        await asyncio.sleep(1)
        if rig.state() is not NodeState.READY:
            await rig.ready()
            rig.leases.recorded_ready("n1")
    assert 4 <= rig.given_up() <= 6


@scenario()
async def test_ready_entry_in_the_log_does_not_override_a_disconnect(rig):
    rig.leases.heard("n1", at_ms=rig.now())
    rig.leases.recorded_ready("n1")
    rig.leases.disconnected("n1", left="left: told to")
    await asyncio.sleep(0.3)
    assert rig.state() is NodeState.UNREACHABLE


@scenario()
async def test_read_backlog_is_not_counted_as_node_silence(rig):
    for _ in range(150):  # long enough that two missed heartbeats mark it unreachable
        await asyncio.sleep(1)
        rig.leases.heard("n1", at_ms=rig.now(), late_ms=0)
    for _ in range(70):  # the others' heartbeats are read six seconds late, and this node's are not read yet
        await asyncio.sleep(0.1)
        for other in ("n2", "n3", "n4"):
            rig.leases.heard(other, at_ms=rig.now(), late_ms=6_000)
    rig.leases.heard("n1", at_ms=rig.now(), late_ms=6_000)
    assert rig.given_up() == 0

    for _ in range(200):  # it has caught up, and reads the others' heartbeats on time
        await asyncio.sleep(0.1)
        for other in ("n2", "n3", "n4"):
            rig.leases.heard(other, at_ms=rig.now(), late_ms=0)
    assert rig.given_up() == 1
