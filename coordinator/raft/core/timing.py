"""Adapts timeouts to measured latency (§9.3, §9.5), and computes when the next Tick is due."""

from typing import Final

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.events import Measured
from cloudless.coordinator.raft.core.model import Role, Timing

# An election takes two round trips (pre-vote, vote) and a vote sync on both sides. The first heartbeat adds half a
# round trip. The election timeout must be well above that total.
_ROUNDS_PER_ELECTION: Final = 5
_SHRINK: Final = 0.8  # factor per measurement, so that a single fast sample does not restore the short timeout
_HEARTBEATS_PER_ELECTION: Final = 5


def measured(step: Step, event: Measured) -> None:
    """Adapts the election timeout, which grows at once and shrinks gradually."""
    timing = step.timing
    needed = _ROUNDS_PER_ELECTION * (max(event.round_trip_ms, 0.0) + max(event.sync_ms, 0.0))
    wanted = min(max(timing.election_ms, needed), timing.election_ms * max(timing.stretch_max, 1.0))
    step.election_ms = max(wanted, step.election_ms * _SHRINK)


def heartbeat_ms(timing: Timing) -> float:
    """Returns the heartbeat interval, capped so that a few lost heartbeats do not cause an election."""
    return min(timing.heartbeat_ms, timing.election_ms / _HEARTBEATS_PER_ELECTION)


def read_timeout_ms(step: Step) -> float:
    """Returns the read timeout, which is long enough to span an election."""
    return 2 * step.election_ms


def restart_election_timer(step: Step) -> None:
    """Sets the election timer to a random time between one and two election timeouts (§3.4)."""
    step.election_due_ms = step.now_ms + step.election_ms * (1.0 + step.jitter)


def schedule(step: Step) -> None:
    """Sets when the next Tick is due."""
    due = step.heartbeat_due_ms if step.role is Role.LEADER else step.election_due_ms
    if step.deferred and step.resume_ms < due:
        due = step.resume_ms
    if step.forwarded:
        due = min(due, step.forwarded[0].deadline_ms)
    if step.hand_over is not None:
        due = min(due, step.hand_over.deadline_ms)
    step.due_ms = due
