"""Handles completed disk writes (§3.8, §10.2.1)."""

from cloudless.coordinator.raft.core.commit import advance_follower, advance_leader
from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.election import vote_durable
from cloudless.coordinator.raft.core.events import Persisted
from cloudless.coordinator.raft.core.model import Role
from cloudless.coordinator.raft.core.sending import resume


def persisted(step: Step, event: Persisted) -> None:
    """Advances the durable index. A write from before the last truncation does not count, even if its index and term
    match again: the truncation may be durable while the entries appended after it are not."""
    number = event.number
    if not step.durable < number <= step.written:
        return
    step.durable = number
    was_abdicating = step.abdicating
    if number >= step.cut_by:
        log = step.log
        if number == step.written:
            step.durable_index = log.last_index
        elif event.last_index > step.durable_index and log.term_at(event.last_index) == event.last_term:
            step.durable_index = event.last_index
    if step.role is Role.LEADER:
        if was_abdicating:
            resume(step)
        if step.durable_index > step.commit_index:
            advance_leader(step)
    else:
        if step.leader_commit > step.commit_index:
            advance_follower(step)
        vote_durable(step)
