"""Implements log replication on the leader (§3.5)."""

from cloudless.coordinator.raft.core import commit, leadership_transfer, reads
from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.events import Propose, Unreachable
from cloudless.coordinator.raft.core.messages import AppendResponse
from cloudless.coordinator.raft.core.model import Mode, Progress, Role
from cloudless.coordinator.raft.core.roles import follow
from cloudless.coordinator.raft.core.sending import heartbeat, probe, replicate, replicate_to_all, resume


def propose(step: Step, event: Propose) -> None:
    """Appends proposals, and sends them to the peers before they are durable on the leader (§10.2.1)."""
    if step.role is Role.LEADER and step.hand_over is None and event.count > 0:
        step.append_proposals(event.count)
        if event.forwarded:
            resume(step)
        else:
            replicate_to_all(step)


def append_response(step: Step, sender: str, message: AppendResponse) -> None:
    """Updates the peer's progress from its AppendResponse, and confirms pending reads."""
    if message.term > step.term:
        follow(step, message.term)
        return
    if message.term < step.term or step.role is not Role.LEADER:
        return
    progress = step.progress.get(sender)
    if progress is None or message.round > step.round or message.match_index > step.log.last_index:
        return
    if message.success:
        _agreed(step, sender, progress, message)
    else:
        _refused(step, sender, progress, message)
    if step.reads.round and message.round >= step.reads.round and step.role is Role.LEADER:
        reads.confirm(step)


def unreachable(step: Step, event: Unreachable) -> None:
    """Returns the peer to probing, because messages in flight may be lost; the next heartbeat probes. If the peer has
    not responded in this term, its match index is unknown. Probing then resumes at `next_index` instead of at the start
    of the log."""
    progress = step.progress.get(event.member)
    if step.role is Role.LEADER and progress is not None:
        next_index = progress.match_index + 1 if progress.round else min(progress.next_index, step.log.last_index + 1)
        if step.deferred:  # the quorum may need the deferred peers now
            resume(step)
        step.put(event.member, probe(step, progress, next_index))


def _agreed(step: Step, sender: str, progress: Progress, message: AppendResponse) -> None:
    """Advances the peer's progress (never backward) and the commit index, and sends it more entries."""
    match_index = progress.match_index
    in_flight = progress.in_flight
    next_index = progress.next_index
    mode = progress.mode
    advanced = message.match_index > match_index
    if advanced:
        match_index = message.match_index
        if match_index >= next_index:
            next_index = match_index + 1
        if in_flight and in_flight[0] <= match_index:
            in_flight = tuple([end for end in in_flight if end > match_index])
    if mode is Mode.SNAPSHOT:
        if match_index >= step.log.base_index:  # the peer does not need a snapshot
            mode = Mode.PROBE
            next_index = match_index + 1
    elif message.round >= progress.probe_round:
        mode = Mode.REPLICATE
    progress = Progress(
        match_index,
        next_index,
        mode,
        in_flight,
        message.round if message.round > progress.round else progress.round,
        step.now_ms,
        progress.probe_round,
        progress.sent_commit,
        progress.snapshot_index,
        progress.snapshot_offset,
        progress.snapshot_ms,
    )
    step.put(sender, progress)
    if advanced and match_index > step.commit_index:
        commit.advance_leader(step)
        if step.role is not Role.LEADER:
            return
        if sender not in step.progress:
            return
        progress = step.progress[sender]
    told = next_index <= step.log.last_index and replicate(step, sender, progress)
    if not told and not in_flight and progress.sent_commit < step.commit_index:
        heartbeat(step, sender, step.progress[sender])
    if step.hand_over is not None:
        leadership_transfer.caught_up(step)


def _refused(step: Step, sender: str, progress: Progress, message: AppendResponse) -> None:
    """Moves `next_index` back, whole terms at a time, to the leader's newest entry whose index and term do not exceed
    the peer's hint (§3.5, last paragraph). A stale rejection only counts as contact."""
    rejected = message.refused_index
    stale = (
        message.round < progress.probe_round
        or not progress.match_index < rejected < progress.next_index
        or progress.mode is Mode.SNAPSHOT
    )
    progress = progress.answered(message.round, step.now_ms)
    if stale:
        step.put(sender, progress)
        return
    log = step.log
    hint = max(min(message.hint_index, rejected - 1), 0)
    if hint >= log.base_index:
        agrees = log.newest_at_most(hint, message.hint_term)
        # The search stops at the base without checking it: that entry's term may be newer than the hint.
        next_index = agrees + 1 if agrees > log.base_index or log.base_term <= message.hint_term else agrees
    else:
        next_index = hint + 1
    replicate(step, sender, probe(step, progress, max(next_index, 1)))
