"""Handles term changes and stepping down (§3.3)."""

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.effects import ChangeAnswered, ReadAnswered
from cloudless.coordinator.raft.core.messages import ReadResponse
from cloudless.coordinator.raft.core.model import NO_READS, PendingRead, Role
from cloudless.coordinator.raft.core.timing import restart_election_timer


def follow(step: Step, term: int, leader: str = "") -> None:
    """Becomes a follower in `term`, which must be at least the current term (§3.3). `leader` is "" if unknown."""
    if term > step.term:
        step.remember(term, "")
        step.verified_index = step.commit_index
    if step.role is not Role.FOLLOWER:
        if step.role is Role.LEADER:
            _abandon(step)
            step.verified_index = step.commit_index
        step.role = Role.FOLLOWER
        step.votes = ()
        restart_election_timer(step)
    step.leader = leader


def heard_from_leader(step: Step, sender: str, term: int) -> bool:
    """Follows `sender` as the leader of `term`, which must be at least the current term. Returns False if that term
    already has a different leader."""
    if term > step.term or step.role is not Role.FOLLOWER or not step.leader:
        if term == step.term and step.role is Role.LEADER:
            return False
        follow(step, term, sender)
        end_hand_over(step, sender)
    elif sender != step.leader:
        return False
    step.contact_ms = step.now_ms
    restart_election_timer(step)
    return True


def end_hand_over(step: Step, leader: str) -> None:
    """Completes a pending leadership transfer, now that `leader`, possibly this member again, was elected."""
    hand_over = step.hand_over
    if hand_over is not None:
        step.hand_over = None
        done = leader == hand_over.target or (hand_over.any and leader != step.id)
        step.effects.append(ChangeAnswered(hand_over.id, "" if done else "TransferFailed"))


def refuse_read(step: Step, read: PendingRead) -> None:
    """Answers the read with index 0, which means refusal, locally or to the member that asked."""
    if read.origin:
        step.send(read.origin, ReadResponse(step.term, read.id, 0))
    else:
        step.effects.append(ReadAnswered(read.id, 0))


def refuse_forwarded_reads(step: Step) -> None:
    """Refuses the reads that were forwarded to a former leader."""
    for read in step.forwarded:
        step.effects.append(ReadAnswered(read.id, 0))
    step.forwarded = ()


def _abandon(step: Step) -> None:
    """Refuses a leader's pending reads and changes, and clears its leader state."""
    for read in (*step.reads.asked, *step.reads.waiting):
        refuse_read(step, read)
    for change in step.changes:
        step.effects.append(ChangeAnswered(change.id, "NotLeader"))
    step.reads = NO_READS
    step.changes = ()
    step.replace_progress({})
    step.term_start = 0
    step.deferred = ()
    step.round = 0
