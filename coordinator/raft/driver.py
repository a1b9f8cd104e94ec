"""Drives the Raft core: feeds it events and executes its effects.

In one turn of the event loop, the driver steps all pending events through the core, executes the effects in order,
writes the new records to disk as one group, and applies committed entries. A turn never waits: slow work runs outside
the event loop, and its result returns as an event.
"""

import asyncio
import random
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Final

import structlog

from cloudless.coordinator.engine.interface import EngineDependencies, StateHost
from cloudless.coordinator.engine.single import LEADER_CHANGES, STATE, TERM
from cloudless.coordinator.engine.storage import Storage
from cloudless.coordinator.raft import metrics
from cloudless.coordinator.raft.applier import Applier
from cloudless.coordinator.raft.batching import Batcher
from cloudless.coordinator.raft.cache import RecentEntries
from cloudless.coordinator.raft.connections import INTRODUCTION, Connections
from cloudless.coordinator.raft.core import effects, events
from cloudless.coordinator.raft.core.messages import AppendResponse, VoteResponse
from cloudless.coordinator.raft.core.model import Role, State, encode_configuration
from cloudless.coordinator.raft.core.step import step
from cloudless.coordinator.raft.forwarding import Forwarder
from cloudless.coordinator.raft.latency import RoundTrips, TailLatency
from cloudless.coordinator.raft.link import (
    AnyMessage,
    ChangeRequest,
    ChangeResponse,
    Forward,
    ForwardResponse,
    Transport,
)
from cloudless.coordinator.raft.maintenance import MaintenanceTasks
from cloudless.coordinator.raft.membership_changes import MembershipChanges
from cloudless.coordinator.raft.proposal_queue import BOUNCED_S, ProposalQueue
from cloudless.coordinator.raft.proposals import Proposal, Proposals, outcome_unknown
from cloudless.coordinator.raft.reads import ReadBatcher
from cloudless.coordinator.raft.recovery import removed
from cloudless.coordinator.raft.replication import Replication
from cloudless.coordinator.raft.roles import LeadershipNotifier, role_name
from cloudless.coordinator.raft.snapshots import LatestSnapshot, SnapshotReceiver, SnapshotSender
from cloudless.coordinator.raft.timer import Timer
from cloudless.coordinator.raft.writer import Writer
from cloudless.coordinator.wal.syncer import Syncer
from cloudless.errors import CloudlessError, DiskFull, Internal

log = structlog.get_logger(__name__)

LATE_MS: Final = 50.0  # a Tick this late indicates that the process stalled
TICK_DELAY_S: Final = 0.002
GOODBYE_S: Final = 0.3  # how long a removed member keeps running, so that the others learn of the removal

_ROLES: Final = ("leader", "follower", "candidate", "learner", "removed")


class Driver:
    """Drives one member. Inactive until `start`."""

    def __init__(
        self,
        parts: EngineDependencies,
        host: StateHost,
        storage: Storage,
        transport: Transport,
        state: State,
        *,
        address: str,
    ) -> None:
        self._parts = parts
        self._storage = storage
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._random = random.Random(parts.random_bits(64))  # noqa: S311 - timeout jitter, drawn for each step
        self._seconds = parts.seconds
        self.state = state
        self.failure: CloudlessError | None = None
        self._stopped = False
        self._inbox: list[events.Event] = []
        self._scheduled = False  # whether a turn is scheduled
        self._in_turn = False
        self._durable = state.durable  # the newest Persist that is on the disk
        self._held: list[effects.Send] = []
        self._sent = False  # whether this turn sent a message
        self._tick_delayed = False
        self._known_leader = ""
        self._tasks: set[asyncio.Task[None]] = set()
        self.sync_ms = TailLatency()
        self.round_trips = RoundTrips()

        self.compacting = threading.Lock()  # lets only one thread at a time remove log files
        self.leadership = LeadershipNotifier()
        self.proposals = Proposals(seconds=self._seconds)
        self.batcher = Batcher(seconds=self._seconds, ready=self._gathered, resting=self._resting)
        self.reads = ReadBatcher(seconds=self._seconds, wake=self.wake)
        self.cache = RecentEntries(last_index=state.log.last_index)
        self.timer = Timer(parts.clock, on_due=self._turn)
        self.writer = Writer(
            storage.wal,
            run_blocking=parts.run_blocking,
            spawn=self.spawn,
            on_durable=self._on_durable,
            on_full=self._on_full,
            on_room=self.wake,
            on_error=self._on_bug,
            syncer=Syncer.open() if parts.real_io else None,
        )
        self.replication = Replication(
            storage.wal,
            self.cache,
            transport,
            self.round_trips,
            run_blocking=parts.run_blocking,
            spawn=self.spawn,
            feed=self.feed,
            leads_in=self._leads_in,
            now_ms=lambda: self._loop.time() * 1000,
        )
        self.forwarder = Forwarder(
            self.proposals, send=self.replication.tell, seconds=self._seconds, first_id=parts.random_bits(48)
        )
        self.changes = MembershipChanges(
            member=parts.member,
            feed=self.feed,
            send=transport.send,
            leads=self._leads,
            leader=lambda: self.state.leader,
            heartbeat_round=lambda: self.state.round,
            first_id=parts.random_bits(48),
        )
        self.connections = Connections(transport, member=parts.member, address=address)
        self.applier = Applier(
            host,
            storage.wal,
            self.cache,
            self.proposals,
            self.reads,
            run_blocking=parts.run_blocking,
            seconds=self._seconds,
            spawn=self.spawn,
            on_bug=self._on_bug,
            on_applied=self._on_applied,
            on_configuration=self._on_configuration_applied,
            on_installed=self._on_installed,
            tables=parts.tables,
        )
        self.snapshot_sender = SnapshotSender(
            storage,
            transport,
            run_blocking=parts.run_blocking,
            seconds=self._seconds,
            spawn=self.spawn,
            feed=self.feed,
            term=self._leads_in,
            tables=parts.tables,
        )
        self.snapshot_receiver = SnapshotReceiver(
            storage,
            run_blocking=parts.run_blocking,
            spawn=self.spawn,
            feed=self.feed,
            install=self.applier.install,
            tables=parts.tables,
        )
        self.maintenance = MaintenanceTasks(self)
        self.proposal_queue = ProposalQueue(
            parts,
            self.proposals,
            self.forwarder,
            self.writer,
            step=self._step,
            wake=self.wake,
            hand_over=self.maintenance.hand_over,
        )
        self._carry_out: dict[type, Callable[[Any], None]] = {
            effects.Persist: self._persist,
            effects.Send: self._send,
            effects.Commit: self._commit,
            effects.RoleChanged: self._role_changed,
            effects.ConfigurationChanged: lambda _: self.connections.update(self.state),
            effects.ReadAnswered: self._read_answered,
            effects.ChangeAnswered: lambda effect: self.changes.answered(effect.id, effect.reason),
            effects.SendSnapshot: self.snapshot_sender.send,
            effects.StoreSnapshot: self.snapshot_receiver.store,
        }

    def start(self) -> None:
        """Offers the stored snapshot for sending, starts the transport and connections, and wakes the loop."""
        start = self._storage.start
        if start is not None:
            configuration = start.configuration or encode_configuration(self.state.configuration_at(start.index))
            self.snapshot_sender.stored(LatestSnapshot(start.index, start.term, configuration))
        self._transport.start(self._on_message, self._on_lost)
        self.connections.update(self.state)
        self._show_role()
        self.wake()

    def stop(self) -> None:
        """Stops taking turns."""
        self._stopped = True
        self.timer.stop()
        self.writer.stop()
        self.applier.stop()
        self.maintenance.stop()
        self.snapshot_sender.stop()

    async def join(self) -> None:
        """After `stop`, waits for the work that still runs outside the event loop."""
        await self.writer.close()
        while self._tasks:
            await asyncio.wait(tuple(self._tasks))

    def fail(self, error: CloudlessError) -> None:
        """Stops this member permanently because of a fatal error."""
        if self.failure is not None or self._stopped:
            return
        self.failure = error
        log.critical("raft.failed", member=self._parts.member, reason=error.reason, cause=error.message)
        self.stop()
        self.leadership.set(False)
        self.refuse_all(error)
        self._parts.on_failure(error)

    def refuse_all(self, error: CloudlessError) -> None:
        """Fails all pending forwards, proposals, reads and membership changes with the error."""
        self.forwarder.refuse_all(error.message)
        self.proposals.refuse_all(error)
        self.reads.refuse_all(error)
        self.changes.fail(error)

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        """Runs the coroutine as a tracked task, whose exception fails the driver."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._on_bug(error)

    def _on_bug(self, error: BaseException) -> None:
        """Fails the driver with the error, which is logged and wrapped unless it is a CloudlessError."""
        if isinstance(error, CloudlessError):
            self.fail(error)
            return
        log.error("raft.bug", member=self._parts.member, exc_info=error)
        self.fail(Internal(f"bug in the replicated log: {error!r}", remedy="restart, and report this"))

    def wake(self) -> None:
        """Schedules a turn, unless one is already scheduled."""
        if not self._scheduled and not self._stopped:
            self._scheduled = True
            self._loop.call_soon(self._turn)

    def propose(self, proposal: Proposal) -> None:
        """Queues the proposal for the next batch, without waiting for its result."""
        self.proposals.add(proposal)
        self.batcher.begin()

    def _resting(self) -> bool:
        """Returns whether none of this member's proposals is in flight."""
        return not (self.proposals.appended_count or self.forwarder.under_way)

    def _gathered(self) -> None:
        """Takes a turn at once for a completed batch of proposals, unless one is scheduled."""
        if not self._scheduled:
            self._turn()

    @property
    def log_first_index(self) -> int:
        """Returns the index of the oldest readable entry. The core learns of a change slightly later."""
        return self._storage.wal.first_index

    def feed(self, event: events.Event) -> None:
        """Queues an event for the core, and schedules a turn."""
        self._inbox.append(event)
        self.wake()

    def _on_message(self, sender: str, message: AnyMessage) -> None:
        """Handles forwards and membership messages directly, and queues all others for the core."""
        if self._stopped:
            return
        kind = type(message)
        if kind is AppendResponse:
            self.round_trips.answered(sender, message.round, self._loop.time() * 1000)  # type: ignore[union-attr]
        elif kind is VoteResponse:
            self.round_trips.answered(sender, 0, self._loop.time() * 1000)
        elif kind is Forward:
            self.forwarder.received(sender, message, leading=self._leads())  # type: ignore[arg-type]
            self.wake()
            return
        elif kind is ForwardResponse:
            if self.forwarder.answered(sender, message, applied_index=self.applier.index):  # type: ignore[arg-type]
                self.proposal_queue.rest(BOUNCED_S)
            return
        elif kind is ChangeRequest:
            self._on_request(sender, message)  # type: ignore[arg-type]
            return
        elif kind is ChangeResponse:
            self.changes.response(sender, message)  # type: ignore[arg-type]
            return
        self.connections.heard_from(sender)
        self._inbox.append(events.Received(sender, message))  # type: ignore[arg-type]
        self.wake()

    def _on_request(self, sender: str, request: ChangeRequest) -> None:
        """Handles a member's introduction, or passes on its request for a membership change."""
        if request.kind == INTRODUCTION:
            self.connections.introduced(sender, request.address, self.state)
        else:
            self.changes.received(sender, request)

    def _on_lost(self, member: str) -> None:
        """Tells all components and the core that the connection to the member was lost."""
        if self._stopped:
            return
        self.round_trips.lost(member)
        self.forwarder.lost(member)
        self.changes.lost(member)
        self.feed(events.Unreachable(member))

    def _turn(self) -> None:
        """Runs one turn of the driver, and fails the member on an unexpected exception."""
        self._scheduled = False
        if self._stopped:
            return
        self._in_turn = True
        try:
            self._take_turn()
        except Exception as error:
            self._on_bug(error)
        except BaseException:  # the process or the simulated machine is terminating
            self.stop()
            raise
        finally:
            self._in_turn = False

    def _take_turn(self) -> None:
        """Feeds queued events, reads and proposals to the core, then flushes the log and applies."""
        self._sent = False
        inbox, self._inbox = self._inbox, []
        for event in inbox:
            self._step(event)
        for number in self.reads.ask():
            self._step(events.Read(number))
        if self.proposals.waiting and not self.batcher.under_way:
            self.proposal_queue.pass_on(self.state)
        self._tick_when_due()
        if self._stopped:
            return
        if not self.writer.idle:
            if self._sent and self.state.role is Role.LEADER:
                # Send first, so that the peers' disks work in parallel with this one, and sync off the event loop. A
                # majority may finish before this disk does. If this disk stalls, the loop must still handle responses
                # and send heartbeats.
                self._transport.flush()
                self._sent = False
                self.writer.flush(aside=True)
            else:
                self.writer.flush()
        if self._sent:
            self._transport.flush()
        self.applier.run()
        self.timer.set(self.state.due_ms)
        self.maintenance.arm()

    def _step(self, event: events.Event) -> None:
        """Runs the core on one event, and executes the resulting effects."""
        if self._stopped:
            return
        jitter = self._random.random()
        before = self.state
        self.state, todo = step(before, event, now_ms=self._parts.clock.monotonic_ms(), jitter=jitter)
        if self.state.hand_over is not before.hand_over:
            self._check_leading()
        carry_out = self._carry_out
        for effect in todo:
            carry_out[type(effect)](effect)

    def _tick_when_due(self) -> None:
        """Steps a Tick if one is due, after one short delay if this process has stalled."""
        late_ms = self._parts.clock.monotonic_ms() - self.state.due_ms
        if late_ms < 0:
            return
        if late_ms > LATE_MS and not self._tick_delayed:
            # First handle the messages that arrived while this process was stalled.
            self._tick_delayed = True
            self._loop.call_later(TICK_DELAY_S, self.wake)
            return
        self._tick_delayed = False
        self._step(events.Tick())

    def _persist(self, effect: effects.Persist) -> None:
        """Applies the truncation and new entries to the cache, and queues them for the disk writer."""
        if effect.truncate_from:
            self.cache.truncate_from(effect.truncate_from)
        entries: Any = effect.entries
        if effect.proposals:
            entries = self.proposal_queue.entries(effect)
        if entries:
            self.cache.extend(entries)
        self.writer.put(
            effect.number, truncate_from=effect.truncate_from, hard_state=effect.hard_state, entries=entries
        )

    def _send(self, effect: effects.Send) -> None:
        """Sends the message, or holds it until the write that it depends on is durable."""
        if effect.after > self._durable:
            self._held.append(effect)
        elif self.replication.send(effect):
            self._sent = True

    def _commit(self, effect: effects.Commit) -> None:
        """Passes the new commit index to the applier."""
        self.applier.committed(effect.index)

    def _read_answered(self, effect: effects.ReadAnswered) -> None:
        self.reads.answered(effect.id, effect.index, applied_index=self.applier.index)

    def _role_changed(self, effect: effects.RoleChanged) -> None:
        """Informs the proposals, forwards, reads and membership changes of the new role or leader."""
        state = self.state
        self._check_leading()
        leads = state.role is Role.LEADER
        if not leads or state.term != self.proposals.term:
            self.proposals.deposed(leads=leads)
        self.forwarder.leader_is(state.leader)
        self.changes.role_changed()
        self.round_trips.forget()
        self.reads.leader_is(state.leader)
        self._show_role()
        if self.proposals.waiting:
            self.wake()

    def _on_durable(self, number: int, last_index: int, last_term: int) -> None:
        """Sends the messages that waited for this write, and reports it to the core."""
        if self._stopped:
            return
        self._durable = number
        if self._held:
            released = [send for send in self._held if send.after <= number]
            self._held = [send for send in self._held if send.after > number]
            for send in released:
                self.replication.send(send)
            self._transport.flush()  # peers wait for these messages; the rest of this method is not urgent
        self.sync_ms.add(self._storage.wal.last_sync_s * 1000)
        self._step(events.Persisted(number, last_index, last_term))
        if self.cache.crowded:
            self.cache.shrink(durable_index=self.writer.written_index)
        if not self._in_turn:
            self.wake()

    def _on_full(self, error: DiskFull) -> None:
        """Fails the proposals that were appended but not yet written, because the disk is full."""
        log.warning("raft.disk_full", member=self._parts.member, cause=error.message)
        unknown = outcome_unknown(f"the disk is full: {error.message}")
        self.proposals.refuse_appended(unknown, behind=self._storage.wal.last_index)
        self.wake()

    def _on_applied(self, entry_term: int) -> None:
        """Rechecks leadership once the current term's first entry is applied: the leader's state is then up to date."""
        if entry_term == self.state.term:
            self._check_leading()

    def _on_configuration_applied(self) -> None:
        """Schedules a reconnect after a committed membership change, or this member's stop if it was removed."""
        leaves = self._parts.member in self.state.configuration_at(self.applier.index).removed
        self._loop.call_later(GOODBYE_S, self._removed if leaves else self._reconnect)

    def _reconnect(self) -> None:
        """Updates the connections to match the current members, and clears the peers' lag metrics."""
        if not self._stopped:
            self.connections.update(self.state)
            metrics.PEER_LAG.clear()  # drops the series of removed members; current members are set again

    def _removed(self) -> None:
        """Stops this member because it was removed."""
        self.fail(removed(self._parts.member))

    def _on_installed(self, event: events.SnapshotInstalled) -> None:
        """Reports an installed snapshot to the core, and updates the log. No other event may reach the core before
        it."""
        if self._stopped:
            return
        index, term = event.index, event.last_term
        if index > self.state.commit_index:
            if self.state.log.term_at(index) != term:
                self.cache.reset(last_index=index)
            self.writer.put_work(lambda: self._follow(index, term))
        self._step(event)
        self.snapshot_sender.stored(LatestSnapshot(index, term, event.configuration))
        self.proposals.installed(index, term)
        self.reads.applied(index)
        self.connections.update(self.state)
        self.wake()

    def _follow(self, index: int, term: int) -> None:
        """Makes the log continue after an installed snapshot. Blocks."""
        with self.compacting:
            self._storage.follow(index, term)  # `maintenance` reports the removed entries to the core

    def _leads(self) -> bool:
        return self.state.role is Role.LEADER

    def _leads_in(self) -> int:
        """Returns the term in which this member leads, or 0."""
        return self.state.term if self.state.role is Role.LEADER else 0

    def _check_leading(self) -> None:
        """Updates `leadership`: true while this member is leader, its state is up to date, and no transfer is in
        progress."""
        state = self.state
        self.leadership.set(
            state.role is Role.LEADER
            and state.hand_over is None
            and not self._stopped
            and state.term_start > 0
            and self.applier.index >= state.term_start
        )

    def _show_role(self) -> None:
        """Logs this member's role, and updates its metrics."""
        state = self.state
        TERM.set(state.term)
        name = role_name(state)
        for role in _ROLES:
            STATE.labels(role).set(1 if role == name else 0)
        log.info(
            "raft.role",
            member=state.id,
            role=name,
            term=state.term,
            leader=state.leader,
            last_index=state.log.last_index,
        )
        if state.role is not Role.LEADER:
            metrics.PEER_LAG.clear()
        if state.role is Role.CANDIDATE:
            metrics.ELECTIONS.inc()
        if state.leader and state.leader != self._known_leader:
            self._known_leader = state.leader
            LEADER_CHANGES.inc()
