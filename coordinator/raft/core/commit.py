"""Advances the commit index and handles the consequences."""

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.effects import ChangeAnswered
from cloudless.coordinator.raft.core.messages import TimeoutNow
from cloudless.coordinator.raft.core.reads import begin_round
from cloudless.coordinator.raft.core.roles import follow
from cloudless.coordinator.raft.core.sending import broadcast, defer_spare, tell_commit


def advance_leader(step: Step) -> None:
    """Commits the newest entry that is durable on a majority of the voters, if it is from the current term. Entries of
    earlier terms commit with it, never by counting replicas (§3.6.2, figure 3.7). The leader counts itself only if it
    is a voter (§4.2.2), and only up to its own durable index (§10.2.1)."""
    voters = step.voters
    if not voters or step.abdicating:
        return
    progress = step.progress
    own = step.id
    matches = []
    for voter in voters:
        if voter == own:
            matches.append(step.durable_index)
        elif (peer := progress.get(voter)) is not None:
            matches.append(peer.match_index)
        else:
            matches.append(0)
    matches.sort()
    index = matches[(len(matches) - 1) // 2]
    before = step.commit_index
    if index <= before or index < step.term_start:
        return
    step.commit_index = index
    if step.changes:
        _answer_changes(step)
    configuration = step.configuration
    if before < configuration.index <= index and _settle(step):
        return
    if before < step.term_start and step.reads.waiting and not step.reads.round:
        begin_round(step)
    tell_commit(step)
    if not step.deferred:
        defer_spare(step)


def advance_follower(step: Step) -> None:
    """Advances to the leader's commit index, but only over durable entries that are known to match the leader's.
    Durability is stricter than §3.5 requires: it keeps the applied state from being ahead of the log after a crash."""
    index = min(step.leader_commit, step.verified_index, step.durable_index)
    if index > step.commit_index:
        step.commit_index = index


def _answer_changes(step: Step) -> None:
    """Answers the pending membership changes whose entries are committed."""
    for change in step.changes:
        if change.index <= step.commit_index:
            step.effects.append(ChangeAnswered(change.id))
    step.changes = tuple(change for change in step.changes if change.index > step.commit_index)


def _settle(step: Step) -> bool:
    """Handles the commit of the current configuration: removed peers get a last heartbeat and are dropped. Returns True
    if the leader is no longer a voter and stepped down (§4.2.2), after sending TimeoutNow to the most up-to-date voter.
    """
    configuration = step.configuration
    leaves = step.id not in step.voters
    members = {member.id for member in configuration.members}
    if leaves or any(peer not in members for peer in step.progress):
        broadcast(step)
    if any(peer not in members for peer in step.progress):
        step.replace_progress({peer: progress for peer, progress in step.progress.items() if peer in members})
    if not leaves:
        return False
    heir = max(
        (voter for voter in step.voters if voter in step.progress),
        key=lambda voter: step.progress[voter].match_index,
        default="",
    )
    if heir:
        step.send(heir, TimeoutNow(step.term))
    follow(step, step.term)
    return True
