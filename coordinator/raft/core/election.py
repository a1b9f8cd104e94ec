"""Implements leader election (§3.4) with pre-vote (§9.6), leader stickiness and quorum checks (§4.2.3, §6.2)."""

from typing import Final

from cloudless.coordinator.raft.core import leadership_transfer, reads, snapshots
from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.messages import RequestVote, TimeoutNow, VoteResponse
from cloudless.coordinator.raft.core.model import NO_OP, Progress, Role
from cloudless.coordinator.raft.core.roles import end_hand_over, follow
from cloudless.coordinator.raft.core.sending import broadcast, replicate_to_all, resume
from cloudless.coordinator.raft.core.timing import heartbeat_ms, restart_election_timer
from cloudless.coordinator.wal.record import LogEntry

_LATE_HEARTBEATS: Final = 2  # a Tick that is more than this many intervals late indicates a stalled loop


def tick(step: Step) -> None:
    """Sends due heartbeats or reacts to an election timeout, and expires reads and transfers."""
    if step.role is Role.LEADER:
        if step.now_ms >= step.heartbeat_due_ms:
            _lead_on(step)
        elif step.deferred and step.now_ms >= step.resume_ms:
            resume(step)
    elif step.now_ms >= step.election_due_ms:
        _leader_lost(step)
    reads.expire(step)
    leadership_transfer.expire(step)


def request_vote(step: Step, sender: str, message: RequestVote) -> None:
    """Grants one vote per term, to a candidate whose log is at least as up to date as the local log (§3.6.1). Refuses
    while in contact with a leader, except for a leadership transfer (§4.2.3). The candidate may be unknown here,
    because its configuration may be newer (§4.1)."""
    term = message.term
    loyal = not message.transfer and (
        step.role is Role.LEADER or (step.leader != "" and step.now_ms - step.contact_ms < step.election_ms)
    )
    log = step.log
    up_to_date = (message.last_term, message.last_index) >= (log.last_term, log.last_index)
    if message.pre:
        free = term > step.term or (term == step.term and step.vote in ("", sender) and not step.leader)
        granted = free and up_to_date and not loyal
        step.send(sender, VoteResponse(term if granted else step.term, granted, True))
        return
    if term < step.term:
        step.send(sender, VoteResponse(step.term, False))
        return
    if loyal:
        return  # ignore the term too: a partitioned or removed member must not depose a healthy leader
    if term > step.term:
        follow(step, term)
    granted = up_to_date and step.vote in ("", sender) and step.role is Role.FOLLOWER
    if granted:
        if step.vote != sender:
            step.remember(term, sender)
        restart_election_timer(step)
    step.send(sender, VoteResponse(step.term, granted), after=step.hard_by if granted and not step.hard_durable else 0)


def vote_response(step: Step, sender: str, message: VoteResponse) -> None:
    """Counts a vote or pre-vote, and campaigns or becomes leader on a majority."""
    if message.pre and message.granted:
        if step.role is Role.PRE_CANDIDATE and message.term == step.term + 1 and _count(step, sender):
            campaign(step)
    elif message.term > step.term:
        follow(step, message.term)
    elif message.granted and step.role is Role.CANDIDATE and message.term == step.term and _count(step, sender):
        _lead(step)


def timeout_now(step: Step, sender: str, message: TimeoutNow) -> None:
    """Starts an election for a leadership transfer (§3.10): without pre-vote, and marked as a transfer."""
    if message.term == step.term and step.leader == sender and step.role is Role.FOLLOWER and _may_stand(step):
        campaign(step, transfer=True)


def vote_durable(step: Step) -> None:
    """Counts the candidate's own vote once it is durable. Until then, a crash would lose it."""
    if step.role is Role.CANDIDATE and step.hard_durable and _count(step, step.id):
        _lead(step)


def campaign(step: Step, *, transfer: bool = False) -> None:
    """Starts an election in a new term (§3.4). The requests are sent once the term and vote are durable."""
    step.remember(step.term + 1, step.id)
    step.verified_index = step.commit_index
    step.role = Role.CANDIDATE
    step.leader = ""
    step.votes = ()
    restart_election_timer(step)
    request = RequestVote(step.term, step.log.last_index, step.log.last_term, transfer=transfer)
    for voter in step.voters:
        if voter != step.id:
            step.send(voter, request, after=step.hard_by)


def _leader_lost(step: Step) -> None:
    """Starts a pre-vote, so that a partitioned member does not rejoin with an inflated term (§9.6)."""
    step.leader = ""
    restart_election_timer(step)
    if not _may_stand(step):
        if step.role is not Role.FOLLOWER:
            follow(step, step.term)
        return
    step.role = Role.PRE_CANDIDATE
    step.votes = ()
    if _count(step, step.id):
        campaign(step)
        return
    request = RequestVote(step.term + 1, step.log.last_index, step.log.last_term, pre=True)
    for voter in step.voters:
        if voter != step.id:
            step.send(voter, request)


def _may_stand(step: Step) -> bool:
    """Returns whether this member may be a candidate. Besides voters, a member whose removal is uncommitted may
    campaign, as it may have the only up-to-date log (§4.2.2, figure 4.6). It does not count its own vote then."""
    if snapshots.replacing_log(step):
        return False
    if step.id in step.voters:
        return True
    configurations = step.configurations
    pending = len(configurations) > 1 and configurations[-1].index > step.commit_index
    return pending and step.id in configurations[-2].voters


def _count(step: Step, voter: str) -> bool:
    """Counts a vote, and returns whether there is a majority."""
    if voter not in step.voters:
        return False
    if voter not in step.votes:
        step.votes = (*step.votes, voter)
    return step.majority(len(step.votes))


def _lead(step: Step) -> None:
    """Becomes leader and appends a no-op. Only an entry of its own term lets it commit the entries of earlier leaders
    and learn the commit index (§3.6.2, §6.4)."""
    step.role = Role.LEADER
    step.leader = step.id
    step.votes = ()
    step.round = 1
    index = step.log.last_index + 1
    step.term_start = index
    step.heartbeat_due_ms = step.now_ms + heartbeat_ms(step.timing)
    step.replace_progress(
        {
            member.id: Progress(next_index=index, contact_ms=step.now_ms)
            for member in step.configuration.members
            if member.id != step.id
        }
    )
    step.append((LogEntry(index, step.term, NO_OP),), step.log.appended(index, step.term))
    replicate_to_all(step)
    end_hand_over(step, step.id)


def _lead_on(step: Step) -> None:
    """Sends heartbeats, or steps down if no majority has responded for an election timeout (CheckQuorum, §6.2): there
    may be another leader. Time for which this member was stalled does not count, up to one extra timeout."""
    late_ms = step.now_ms - step.heartbeat_due_ms
    if late_ms <= _LATE_HEARTBEATS * heartbeat_ms(step.timing):
        late_ms = 0.0
    since_ms = step.now_ms - step.election_ms - min(late_ms, step.election_ms)
    if not step.majority_of(lambda progress: progress.contact_ms > since_ms):
        follow(step, step.term)
        return
    broadcast(step)
    if step.commit_index >= step.term_start:
        reads.join_round(step)
    if step.reads.round:
        reads.confirm(step)  # the quorum may have shrunk
    snapshots.resend(step)
    leadership_transfer.caught_up(step)
