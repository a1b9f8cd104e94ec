"""Drains queued proposals: appends them while this member is the leader, and otherwise forwards them."""

import asyncio
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.coordinator.engine.interface import EngineDependencies
from cloudless.coordinator.raft.core.effects import Persist
from cloudless.coordinator.raft.core.events import Event, Propose
from cloudless.coordinator.raft.core.model import Role, State
from cloudless.coordinator.raft.forwarding import Forwarder
from cloudless.coordinator.raft.proposals import Proposal, Proposals
from cloudless.coordinator.raft.writer import STALL_S, Writer
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import DiskFull

ENTRIES_MAX: Final = 4096  # proposals appended per turn
BYTES_MAX: Final = 8 * 2**20
UNREACHABLE_S: Final = 0.02  # pause before forwarding is retried
BOUNCED_S: Final = 0.005

# Disk space reserved for the term and vote, a segment header, and entries that were already accepted.
RESERVE_BYTES: Final = 8 * 2**10
RECORD_BYTES: Final = 64  # record overhead per entry


@dataclass(eq=False, repr=False)
class ProposalQueue:
    """Appends or forwards queued proposals. `step` passes an event to the core and executes its effects. `hand_over`
    returns whether leadership may still pass to a member with free disk space."""

    parts: EngineDependencies
    proposals: Proposals
    forwarder: Forwarder
    writer: Writer
    _: KW_ONLY
    step: Callable[[Event], None]
    wake: Callable[[], None]
    hand_over: Callable[[], bool]

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._taken: list[Proposal] = []  # the proposals of the Propose event being stepped
        self._resting = False  # forwarding is paused
        self._looking = False  # a check for a stalled disk is scheduled

    def pass_on(self, state: State) -> None:
        """Appends the queued proposals on the leader, or else forwards them; called once per turn. Proposals that
        arrive while a group is being written form the next group, which is sent to the peers at once: they may commit
        it before the local disk finishes the first. Later proposals stay queued."""
        if state.role is Role.LEADER:
            if state.hand_over is not None:
                return
            if not self.writer.behind:
                self._append(state.term)
            elif not self._looking:
                self._looking = True
                self._loop.call_later(STALL_S, self._look)
        elif state.leader:
            if not self._resting and not self.forwarder.forward(state.leader):
                self.rest(UNREACHABLE_S)
        else:
            self.proposals.refuse_fenced()

    def rest(self, seconds: float) -> None:
        """Pauses forwarding for `seconds`."""
        if not self._resting:
            self._resting = True
            self._loop.call_later(seconds, self._rested)

    def entries(self, effect: Persist) -> list[LogEntry]:
        """Turns the offered proposals into the entries that `effect` describes."""
        assert effect.proposals == len(self._taken), (effect, len(self._taken))
        taken, self._taken = self._taken, []
        return self.proposals.appended(taken, first_index=effect.first_index, term=effect.term)

    def _look(self) -> None:
        """Ends the wait for a stalled disk, and asks for a turn."""
        self._looking = False
        self.wake()

    def _rested(self) -> None:
        """Ends the pause in forwarding, and wakes the driver."""
        self._resting = False
        self.wake()

    def _append(self, term: int) -> None:
        """Appends the queued proposals to the log, if the disk has space for them."""
        taken = self.proposals.take(entries_max=ENTRIES_MAX, bytes_max=BYTES_MAX, term=term)
        if not taken:
            return
        if (full := self._full(taken)) is not None:
            if self.hand_over():  # the next leader gets the proposals
                self.proposals.again(taken)
                return
            for proposal in taken:
                self.proposals.refuse(proposal, full)
            return
        self._taken = taken
        self.step(Propose(len(taken), forwarded=any(proposal.batch is not None for proposal in taken)))
        if self._taken:  # the core did not accept the proposals
            self.proposals.again(self._taken)
            self._taken = []

    def _full(self, taken: list[Proposal]) -> DiskFull | None:
        """Returns DiskFull if the proposals would not fit. It checks before the append, while a refusal is still
        definite."""
        if self.writer.full is not None:
            return self.writer.full
        needed = RESERVE_BYTES + self.writer.unwritten_bytes
        for proposal in taken:
            needed += len(proposal.data) + RECORD_BYTES
        directory = self.parts.directory
        free = self.parts.filesystem.free_bytes(directory)
        if free >= needed:
            return None
        return DiskFull(
            f"the log cannot be written: {free} bytes are free at {directory}; nothing was accepted",
            remedy="free space on the coordinator's disk; writes resume as soon as space is available",
        )
