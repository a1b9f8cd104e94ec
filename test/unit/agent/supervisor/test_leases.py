"""Leases on virtual time: which replicas a disconnected node keeps, stops, and restarts after a reboot."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from cloudless.agent.core import leases as lease_tracker
from cloudless.agent.core.leases import LEASE_EXPIRED, Lease, TimePoint
from cloudless.agent.supervisor.leases import boottime_ms
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.nodes.leases import EARLIER_LEASE_MS as LEASE_MS
from cloudless.core.nodes.leases import LEASE_MS_MAX, LEASE_MS_MIN, lease_ms, renewal_ms
from cloudless.core.replacing import replace
from cloudless.core.spec import Disruption, RestartPolicyKind, WorkloadSpec
from cloudless.testing.fakes.leased import LeasedNode, leased
from cloudless.testing.fakes.supervised import assignment
from cloudless.testing.simloop import run

HOUR_MS = 3_600_000
DAY_S = 24 * 3600
LEASE = Lease(revision=1, digest=b"d", issued_at_ms=1_000_000, expires_at_ms=1_000_000 + LEASE_MS)


# The rules --------------------------------------------------------------------------------------------------


def _spec(lease: int) -> WorkloadSpec:
    return WorkloadSpec(disruption=Disruption(lease_duration_ms=lease))


@pytest.mark.parametrize(
    ("stated", "meant"),
    [(0, LEASE_MS), (-5, LEASE_MS), (1, LEASE_MS_MIN), (60_000, 60_000), (2**62, LEASE_MS_MAX)],
)
def test_a_lease_that_is_not_stated_is_the_default(stated: int, meant: int) -> None:
    assert lease_ms(_spec(stated)) == meant


@pytest.mark.parametrize(
    ("leases", "interval"),
    [
        ([], None),
        ([0], HOUR_MS),
        ([60_000], 20_000),
        ([10_000], 3_333),
        ([120_000], 30_000),
        ([HOUR_MS], 360_000),
        ([0, 600_000], 60_000),
        ([LEASE_MS_MAX], HOUR_MS),
    ],
)
def test_renewals_are_frequent_enough_for_the_shortest_lease(leases: list[int], interval: int | None) -> None:
    replicas = [Assignment(f"r{n}", spec=_spec(lease)) for n, lease in enumerate(leases)]
    assert renewal_ms(replicas) == interval
    assert renewal_ms(replace(each, stopping=True) for each in replicas) is None


@pytest.mark.parametrize(
    ("saved", "wall", "boottime", "trusted"),
    [
        (None, 5_000_000, 10, 5_000_000),
        (None, 5, 10, LEASE.issued_at_ms),  # a clock in 1970
        (TimePoint(3_000_000, 500, "b1"), 9_000_000, 2_500, 3_002_000),  # in the same boot, the wall clock is ignored
        (TimePoint(3_000_000, 500, "b1"), 5, 2_500, 3_002_000),
        (TimePoint(3_000_000, 500, "b0"), 9_000_000, 2_500, 9_000_000),  # another boot
        # Another boot, and the clock was reset: the uptime is added.
        (TimePoint(3_000_000, 500, "b0"), 5, 2_500, 3_002_500),
        (TimePoint(3_000_000, 9_500, ""), 5, 2_500, 3_002_500),
        (TimePoint(7, 500, "b0"), 5, 2_500, LEASE.issued_at_ms),  # not before the lease was issued
        (TimePoint(3_000_000, 9_500, "b1"), 5, 2_500, 3_000_000),  # a boot clock that went back
    ],
)
def test_trusted_time_after_a_restart(saved: TimePoint | None, wall: int, boottime: int, trusted: int) -> None:
    found = lease_tracker.resumed(LEASE, saved, wall_ms=wall, boottime_ms=boottime, boot_id="b1")
    assert found == TimePoint(trusted, boottime, "b1")


@pytest.mark.parametrize(
    ("saved", "boot_id", "rebooted"),
    [
        (None, "b1", False),
        (TimePoint(1, 1, "b1"), "b1", False),
        (TimePoint(1, 1, "b0"), "b1", True),
        (TimePoint(1, 1, ""), "b1", False),  # the earlier boot id is unknown
        (TimePoint(1, 1, "b0"), "", False),
    ],
)
def test_whether_the_device_was_restarted(saved: TimePoint | None, boot_id: str, rebooted: bool) -> None:
    assert lease_tracker.rebooted(saved, boot_id=boot_id) is rebooted


def test_uptime_is_ignored_without_a_boot_id() -> None:
    found = lease_tracker.resumed(LEASE, TimePoint(3_000_000, 500), wall_ms=5, boottime_ms=9_000_000, boot_id="")
    assert found.trusted_ms == 3_000_000


def test_each_replica_has_a_lease_of_its_own() -> None:
    short, unstated = Assignment("r1", spec=_spec(60_000)), Assignment("r2")
    now_ms = LEASE.issued_at_ms
    assert not lease_tracker.expired(LEASE, short, now_ms=now_ms + 59_999)
    assert lease_tracker.expired(LEASE, short, now_ms=now_ms + 60_000)
    assert not lease_tracker.expired(LEASE, replace(short, stopping=True), now_ms=now_ms + LEASE_MS)
    assert not lease_tracker.expired(LEASE, unstated, now_ms=now_ms + 60_000)
    assert lease_tracker.expired(LEASE, unstated, now_ms=now_ms + LEASE_MS)
    assert lease_tracker.next_end_ms(LEASE, [short, unstated], now_ms=now_ms) == now_ms + 60_000
    assert lease_tracker.next_end_ms(LEASE, [short, unstated], now_ms=now_ms + 60_000) == now_ms + LEASE_MS
    assert lease_tracker.next_end_ms(LEASE, [short], now_ms=now_ms + 60_000) is None


# The node ---------------------------------------------------------------------------------------------------


@pytest.fixture
def on_node(tmp_path: Path) -> Callable[[Callable[[LeasedNode], Awaitable[None]]], None]:
    def go(story: Callable[[LeasedNode], Awaitable[None]]) -> None:
        async def told(loop: asyncio.AbstractEventLoop) -> None:
            await story(LeasedNode(loop, tmp_path))

        run(told, limit_s=60 * DAY_S)

    return go


async def _started(node: LeasedNode, *assignments: Assignment) -> None:
    await node.told(1, *assignments)
    for each in assignments:
        await node.until_phase(each.replica_id, ReplicaPhase.READY)


def test_disconnected_node_runs_until_the_lease_expires(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent() as supervisor:
            await _started(node, leased(assignment("short"), 600_000), leased(assignment("long"), HOUR_MS))
            began_s = asyncio.get_running_loop().time()
            await asyncio.sleep(590)
            assert node.runs() == ["long", "short"]
            await node.until(lambda: node.runs() == ["long"])
            assert asyncio.get_running_loop().time() - began_s == pytest.approx(600, abs=1)
            await asyncio.sleep(1)
            status = supervisor.reports.get("short").status
            assert (status.reason, status.containers[0].state) == (LEASE_EXPIRED, "waiting")
            assert status.containers[0].last_reason == LEASE_EXPIRED
            assert ("stop_container", "short") in node.device.calls
            await asyncio.sleep(3_600)
            assert node.runs() == []
            assert node.starts() == {"short": 1, "long": 1}

    on_node(story)


def test_a_removed_node_stops_a_day_after_its_last_renewal(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent() as supervisor:
            await _started(node, leased(assignment(), LEASE_MS_MAX))
            await asyncio.sleep(3_600)
            supervisor._lease_tracker.shorten()
            await asyncio.sleep(DAY_S - 3_700)
            assert node.runs() == ["web-1"]
            await asyncio.sleep(200)
            assert node.runs() == []

    on_node(story)


def test_renewals_keep_replicas_running(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent():
            await _started(node, leased(assignment(), 60_000))
            for _ in range(20):
                await asyncio.sleep(40)
                await node.renewed()
            assert node.starts() == {"web-1": 1}
            await asyncio.sleep(59)
            assert node.runs() == ["web-1"]
            await asyncio.sleep(8)
            assert node.runs() == []

    on_node(story)


def test_expired_replica_restarts_when_a_coordinator_is_back(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        wanted = leased(assignment(), 60_000)
        async with node.agent() as supervisor:
            await _started(node, wanted)
            await asyncio.sleep(300)
            assert node.runs() == []
            await node.told(2, wanted)  # a new session resends the same set
            await node.until_phase("web-1", ReplicaPhase.READY)
            assert node.starts() == {"web-1": 2}
            assert node.restarts() == 1
            assert supervisor.reports.get("web-1").status.reason == ""

    on_node(story)


def test_expired_replica_with_restart_policy_never_fails(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent():
            await _started(node, leased(assignment(policy=RestartPolicyKind.NEVER), 60_000))
            await node.until_phase("web-1", ReplicaPhase.FAILED)
            assert node.reason() == LEASE_EXPIRED

    on_node(story)


def test_a_reboot_without_a_coordinator_starts_what_the_lease_allows(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=False):
            await _started(node, leased(assignment("short"), HOUR_MS), assignment("day"))
            await asyncio.sleep(1_800)
        await asyncio.sleep(3_600)  # the device is powered off
        node.reboot()
        async with node.agent():
            await node.until_phase("day", ReplicaPhase.READY)
            assert node.runs() == ["day"]
            await asyncio.sleep(600)
            assert node.starts() == {"short": 1, "day": 2}
            await node.until(lambda: node.supervisor.reports.get("short").status.reason == LEASE_EXPIRED)

    on_node(story)


def test_a_reboot_neither_shortens_nor_extends_a_lease(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        loop = asyncio.get_running_loop()
        async with node.agent(settled=False):
            began_s = loop.time()
            await _started(node, leased(assignment("short"), 30_000), assignment("day"))
            await asyncio.sleep(10)
        await asyncio.sleep(5)  # the device is powered off
        node.reboot()
        async with node.agent(settled=False):
            await node.until(lambda: node.runs() == ["day", "short"])
            await node.until(lambda: node.runs() == ["day"])
            assert loop.time() - began_s == pytest.approx(30, abs=1)

    on_node(story)


def test_device_without_a_clock_resumes_from_the_saved_time(on_node) -> None:
    """Time while powered off does not count. A power cut loses only the time since the last save."""

    async def story(node: LeasedNode) -> None:
        node.clock.skew_ms = -node.clock.EPOCH_MS  # the clock resets to 1970 at each boot
        async with node.agent(settled=False):
            await _started(node, leased(assignment(), 4 * HOUR_MS))
            await asyncio.sleep(3_600)
        for _ in range(3):
            await asyncio.sleep(DAY_S)  # the device is powered off
            node.reboot()
            async with node.agent(settled=False):
                await node.until_phase("web-1", ReplicaPhase.READY)
                await asyncio.sleep(2_700)  # the reboot may lose at most half an hour of this time
        node.reboot()
        async with node.agent(settled=False):
            await asyncio.sleep(5 * 1_800)
            assert node.runs() == []

    on_node(story)


def test_power_cuts_cause_no_restart_backoff(on_node) -> None:
    """A replica restarts at once after every power cut, because that is not its own failure."""

    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=False):
            await _started(node, assignment())
            await asyncio.sleep(30)
        for cuts in range(1, 9):
            node.reboot()
            async with node.agent(settled=False):
                began_s = asyncio.get_running_loop().time()
                await node.until_phase("web-1", ReplicaPhase.READY)
                assert asyncio.get_running_loop().time() - began_s < 1
                assert node.restarts() == cuts
                await asyncio.sleep(30)
        async with node.agent():  # only the agent restarts
            await node.until_phase("web-1", ReplicaPhase.READY)
            node.device.exit("web-1", "main", code=1)
            await node.until(lambda: node.reason() == "Restarting")

    on_node(story)


def test_a_clean_shutdown_saves_the_time(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        node.clock.skew_ms = -node.clock.EPOCH_MS
        async with node.agent():
            await _started(node, leased(assignment(), 60_000))
            await asyncio.sleep(50)
        node.reboot()
        async with node.agent():
            await node.until_phase("web-1", ReplicaPhase.READY)
            await asyncio.sleep(9)
            assert node.runs() == ["web-1"]
            await asyncio.sleep(8)
            assert node.runs() == []

    on_node(story)


@pytest.mark.parametrize("days", [-400, 400])
def test_wall_clock_jump_does_not_affect_leases(on_node, days: int) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent():
            await _started(node, leased(assignment(), 600_000))
            node.clock.skew_ms = days * DAY_S * 1000
            await asyncio.sleep(300)
            assert node.runs() == ["web-1"]
        async with node.agent():  # only the agent restarts
            await asyncio.sleep(270)
            assert node.runs() == ["web-1"]
            await asyncio.sleep(60)
            assert node.runs() == []
            assert node.starts() == {"web-1": 1}

    on_node(story)


def test_a_wall_clock_ahead_at_reboot_starts_nothing_until_a_coordinator_connects(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        wanted = assignment()
        async with node.agent():
            await _started(node, wanted)
        node.reboot()
        node.clock.skew_ms = 400 * DAY_S * 1000
        async with node.agent():
            await asyncio.sleep(60)
            assert node.runs() == []
            await node.told(2, wanted)
            await node.until_phase("web-1", ReplicaPhase.READY)

    on_node(story)


def test_a_replayed_older_set_lives_no_longer_than_its_lease(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent():
            await _started(node, leased(assignment("old"), HOUR_MS))
            stolen = (node.journal / "assignments").read_bytes()
            await node.told(2, leased(assignment("new"), HOUR_MS))
            await node.until(lambda: node.runs() == ["new"])
            await asyncio.sleep(1_800)
        (node.journal / "assignments").write_bytes(stolen)
        async with node.agent() as supervisor:
            assert supervisor.revision == 1
            await node.until(lambda: "old" in node.runs())
            await asyncio.sleep(1_700)
            assert "old" in node.runs()
            await asyncio.sleep(200)
            assert "old" not in node.runs()

    on_node(story)


def test_tampered_journal_starts_nothing_and_stops_nothing(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        wanted = leased(assignment(), 60_000)
        async with node.agent():
            await _started(node, wanted)
        path = node.journal / "assignments"
        path.write_bytes(path.read_bytes().replace(b"web-1", b"web-2"))
        async with node.agent() as supervisor:
            await asyncio.sleep(600)
            assert node.runs() == ["web-1"]
            assert supervisor.revision == 0
            await node.told(2, wanted)
            await node.until_phase("web-1", ReplicaPhase.READY)
            assert node.starts() == {"web-1": 1}
        path.write_bytes(path.read_bytes()[:-1])
        node.reboot()
        async with node.agent():
            await asyncio.sleep(600)
            assert node.runs() == []

    on_node(story)


def test_flapping_link_causes_few_journal_writes(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        wanted = assignment()
        async with node.agent():
            await _started(node, wanted)
            writes: list[str] = []
            write = node.supervisor._journal._write

            async def counted(name: str, payload: bytes, **how: int) -> None:
                writes.append(name)
                await write(name, payload, **how)

            node.supervisor._journal._write = counted  # type: ignore[method-assign]
            for revision in range(2, 2 + 360):  # a new session each 10 s, for an hour
                await node.told(revision, wanted)
                await asyncio.sleep(10)
            assert writes.count("assignments") == 0
            assert writes.count("lease") <= 2
            assert writes.count("clock") <= 12

    on_node(story)


def test_a_renewal_of_another_set_changes_nothing(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent() as supervisor:
            await _started(node, leased(assignment(), 60_000))
            renewal = node.grants.renewal(node.coordinator.renewal())
            await node.told(2, leased(assignment("web-2"), 60_000))
            await asyncio.sleep(50)
            assert not await supervisor.renew(renewal)
            await asyncio.sleep(20)
            assert node.runs() == []

    on_node(story)


def test_unsigned_set_never_expires_and_is_not_journaled(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent() as supervisor:
            assert await supervisor.assign(1, [leased(assignment(), 60_000)])
            await node.until_phase("web-1", ReplicaPhase.READY)
            await asyncio.sleep(3_600)
            assert node.runs() == ["web-1"]
        async with node.agent() as supervisor:
            assert supervisor.revision == 0
            assert node.runs() == ["web-1"]

    on_node(story)


def test_a_restarted_agent_stops_replicas_whose_lease_expired_meanwhile(on_node) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=False):
            await _started(node, leased(assignment(), 600_000))
        await asyncio.sleep(3_600)
        assert node.runs() == ["web-1"]
        async with node.agent():
            await asyncio.sleep(20)
            assert node.runs() == []
            assert node.starts() == {"web-1": 1}

    on_node(story)


def test_boot_clock_is_at_least_the_monotonic_clock() -> None:
    before_ms = time.monotonic_ns() // 1_000_000
    assert before_ms <= boottime_ms()
    assert boottime_ms() <= boottime_ms()
