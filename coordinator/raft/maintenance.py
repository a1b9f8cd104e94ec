"""Runs a member's periodic tasks: expiring requests, measuring latency, and the leader's housekeeping."""

import asyncio
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.coordinator.raft import metrics
from cloudless.coordinator.raft.core.effects import Send
from cloudless.coordinator.raft.core.events import Compacted, Measured
from cloudless.coordinator.raft.core.model import Role
from cloudless.coordinator.raft.latency import PING
from cloudless.errors import FailedPrecondition, Unavailable

if TYPE_CHECKING:
    from cloudless.coordinator.raft.driver import Driver

log = structlog.get_logger(__name__)

PERIOD_S: Final = 0.2
MEASURE_S: Final = 1.0
HAND_OVER_AGAIN_S: Final = 1.0  # pause between the transfer attempts of a leader with a full disk
# The leader refuses writes after this many consecutive transfers found no member with free space. This is a count, not
# a timeout, because a local stall is no evidence about the others' disks.
HAND_OVERS_MAX: Final = 5


class MaintenanceTasks:
    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._measured_s = self._loop.time()
        self._handed_over_s = self._measured_s - HAND_OVER_AGAIN_S
        self.handing_over = False  # a leadership transfer is in progress because the disk is full
        self._hand_overs = 0  # attempts since the last write to the log
        self._writes = 0  # counts writes as last index minus term: each term adds at most one non-write entry
        self._announcing = False
        self._stopped = False

    def arm(self) -> None:
        """Called after each turn. Starts the periodic timer, except on an idle single member."""
        if self._timer is None and not self._stopped and self._needed():
            self._timer = self._loop.call_later(PERIOD_S, self._do)

    def stop(self) -> None:
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def _needed(self) -> bool:
        """Returns whether there are other members, pending proposals or reads, or a full disk."""
        driver = self._driver
        return bool(
            len(driver.state.configuration.members) > 1
            or driver.proposals.held
            or not driver.reads.idle
            or driver.writer.full is not None
        )

    def _do(self) -> None:
        """Runs the periodic tasks once, and wakes the driver."""
        self._timer = None
        driver, now_s = self._driver, self._loop.time()
        state = driver.state
        leads = state.role is Role.LEADER
        if driver.log_first_index > state.log.base_index + 1:
            driver.feed(Compacted(driver.log_first_index, 0, 0))
        driver.proposals.sweep(leading=leads)
        driver.forwarder.sweep()
        driver.reads.sweep()
        driver.snapshot_sender.sweep()
        if now_s - self._measured_s >= MEASURE_S:
            self._measured_s = now_s
            self._measure()
        if leads and state.hand_over is None:
            self._lead_on()
        if state.role is not Role.FOLLOWER:
            driver.connections.introduce(member.id for member in state.configuration.members)
        self._announce_when_moved()
        driver.wake()

    def _measure(self) -> None:
        """Feeds the measured latencies to the core, pings voters as follower, and sets the lag metric."""
        driver = self._driver
        state = driver.state
        others = tuple(voter for voter in state.voters if voter != state.id)
        driver.feed(Measured(driver.round_trips.slowest_ms(others, self._loop.time() * 1000), driver.sync_ms.value_ms))
        if state.role is Role.FOLLOWER:
            for voter in others:
                driver.replication.send(Send(voter, PING))
        for member, progress in state.progress.items():
            metrics.PEER_LAG.labels(member).set(state.log.last_index - progress.match_index)

    def _lead_on(self) -> None:
        """Promotes a learner that has caught up, or transfers leadership if the disk is full."""
        driver = self._driver
        state = driver.state
        if driver.writer.full is not None and len(state.voters) > 1:
            self.hand_over()
        elif not driver.changes.under_way and not state.configuration.successor:
            learner = next(
                (peer.id for peer in state.configuration.members if not peer.voter and self._caught_up(peer.id)), ""
            )
            if learner:
                driver.spawn(self._ask("promote", learner))

    def hand_over(self) -> bool:
        """Starts a leadership transfer because the disk is full. Returns whether writes should wait for a new
        leader."""
        now_s, state = self._loop.time(), self._driver.state
        if len(state.voters) < 2:
            return False
        writes = state.log.last_index - state.term
        if writes > self._writes:
            self._hand_overs = 0
        self._writes = writes
        if self.handing_over or now_s - self._handed_over_s < HAND_OVER_AGAIN_S:
            return self.handing_over or self._hand_overs < HAND_OVERS_MAX
        self._hand_overs += 1
        self._handed_over_s = now_s
        self.handing_over = True
        self._driver.spawn(self._hand_over())
        return True

    async def _hand_over(self) -> None:
        """Requests a transfer of leadership, and then clears `handing_over` and wakes the driver."""
        try:
            await self._ask("transfer", "")
        finally:
            self.handing_over = False
            self._driver.wake()

    def _caught_up(self, member: str) -> bool:
        """Returns whether a learner has an entry of this term. It is a cheap pre-check; the core makes the decision."""
        state = self._driver.state
        progress = state.progress.get(member)
        return progress is not None and progress.match_index >= state.term_start > 0

    async def _ask(self, kind: str, member: str) -> None:
        """Performs a membership change on this leader, and logs the result."""
        reason, leader = await self._driver.changes.here(kind, member)
        log.info("raft.asked", change=kind, member=member, reason=reason, leader=leader)

    def _announce_when_moved(self) -> None:
        """Starts announcing this member's address if it differs from the configured one."""
        state = self._driver.state
        own = state.configuration.get(state.id)
        moved = own is not None and own.address != self._driver.connections.address
        if moved and state.leader and not self._announcing:
            self._announcing = True
            self._driver.spawn(self._announce())

    async def _announce(self) -> None:
        """Announces this member's current address to the others."""
        member, address = self._driver.state.id, self._driver.connections.address
        try:
            await self._driver.changes.change("add", member, address)
        except (FailedPrecondition, Unavailable) as error:
            log.info("raft.not_announced", member=member, address=address, cause=error.message)
        finally:
            self._announcing = False
