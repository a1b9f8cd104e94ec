"""Implements linearizable reads without log entries: ReadIndex (§6.4)."""

from dataclasses import replace

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.effects import ReadAnswered
from cloudless.coordinator.raft.core.events import Read
from cloudless.coordinator.raft.core.messages import ReadRequest, ReadResponse
from cloudless.coordinator.raft.core.model import NO_READS, ForwardedRead, PendingRead, ReadQueue, Role
from cloudless.coordinator.raft.core.roles import refuse_read
from cloudless.coordinator.raft.core.sending import broadcast
from cloudless.coordinator.raft.core.timing import read_timeout_ms


def read(step: Step, event: Read) -> None:
    """Starts a read: confirms it as leader, forwards it to the leader, or refuses it without one."""
    if step.role is Role.LEADER:
        _ask(step, "", event.id)
    elif step.leader:
        step.read_serial += 1
        deadline_ms = step.now_ms + read_timeout_ms(step)
        step.forwarded = (*step.forwarded, ForwardedRead(step.read_serial, event.id, deadline_ms))
        step.send(step.leader, ReadRequest(step.term, step.read_serial))
    else:
        step.effects.append(ReadAnswered(event.id, 0))


def read_request(step: Step, sender: str, message: ReadRequest) -> None:
    """Starts confirming a peer's read as leader, or else refuses it with index 0."""
    if step.role is Role.LEADER:
        _ask(step, sender, message.id)
    else:
        step.send(sender, ReadResponse(step.term, message.id, 0))


def read_response(step: Step, sender: str, message: ReadResponse) -> None:
    """Answers a forwarded read. The response holds even in a new term: its sender led after the read was requested."""
    for position, forwarded in enumerate(step.forwarded):
        if forwarded.serial == message.id:
            step.forwarded = step.forwarded[:position] + step.forwarded[position + 1 :]
            step.effects.append(ReadAnswered(forwarded.id, max(message.index, 0)))
            return


def begin_round(step: Step) -> None:
    """Starts a heartbeat round for the waiting reads."""
    reads = step.reads
    if step.voters == (step.id,):
        step.reads = NO_READS
        for pending in reads.waiting:
            _answer(step, pending, step.commit_index)
        return
    broadcast(step)
    join_round(step)


def join_round(step: Step) -> None:
    """Adds the waiting reads to the round that just began. The leader must know the commit index: the reads return it
    once a majority has responded. On a high-latency link several rounds overlap, so a read waits for one round trip and
    one heartbeat interval, not for the previous round to end."""
    reads = step.reads
    if reads.waiting:
        joined = [replace(pending, round=step.round, index=step.commit_index) for pending in reads.waiting]
        step.reads = ReadQueue(reads.round or step.round, (*reads.asked, *joined))


def confirm(step: Step) -> None:
    """Answers the reads whose round has reached a majority. Reads that arrived meanwhile join the next round."""
    reads = step.reads
    confirmed = 0
    left = reads.asked
    while left and (left[0].round == confirmed or _is_answered(step, left[0].round)):
        confirmed = left[0].round
        _answer(step, left[0], left[0].index)
        left = left[1:]
    if confirmed:
        step.reads = _reads(left, reads.waiting)
        if reads.waiting:
            begin_round(step)


def expire(step: Step) -> None:
    """Refuses the reads whose deadline has passed."""
    now_ms = step.now_ms
    while step.forwarded and step.forwarded[0].deadline_ms <= now_ms:
        step.effects.append(ReadAnswered(step.forwarded[0].id, 0))
        step.forwarded = step.forwarded[1:]
    reads = step.reads
    late = [read for read in (*reads.asked, *reads.waiting) if read.deadline_ms <= now_ms]
    if late:
        for pending in late:
            refuse_read(step, pending)
        asked = tuple(read for read in reads.asked if read.deadline_ms > now_ms)
        waiting = tuple(read for read in reads.waiting if read.deadline_ms > now_ms)
        step.reads = _reads(asked, waiting)


def _ask(step: Step, origin: str, read_id: int) -> None:
    """Queues a read on the leader, and starts a round for it if none is running."""
    reads = step.reads
    pending = PendingRead(origin, read_id, step.now_ms + read_timeout_ms(step))
    step.reads = ReadQueue(reads.round, reads.asked, (*reads.waiting, pending))
    # A new leader knows the commit index only after it commits an entry of its own term (§6.4, step 1).
    if not reads.round and step.commit_index >= step.term_start:
        begin_round(step)


def _reads(asked: tuple[PendingRead, ...], waiting: tuple[PendingRead, ...]) -> ReadQueue:
    return ReadQueue(asked[0].round if asked else 0, asked, waiting) if asked or waiting else NO_READS


def _is_answered(step: Step, round_: int) -> bool:
    """Returns whether a majority has answered this heartbeat round."""
    return step.majority_of(lambda progress: progress.round >= round_)


def _answer(step: Step, pending: PendingRead, index: int) -> None:
    """Sends the read index to the peer that asked, or answers the local read."""
    if pending.origin:
        step.send(pending.origin, ReadResponse(step.term, pending.id, index))
    else:
        step.effects.append(ReadAnswered(pending.id, index))
