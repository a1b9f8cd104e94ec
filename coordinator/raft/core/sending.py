"""Decides what the leader sends to each peer (§3.5, §10.2.1).

Batches are pipelined: `next_index` runs up to `BATCHES_IN_FLIGHT` batches ahead of the responses. A heartbeat's
`previous_index` is the last entry sent, so a peer that lost a batch rejects the next heartbeat. The leader then resumes
from the end of the peer's log, within one heartbeat and one round trip.

A commit needs only a majority. Peers that the last commit did not need are deferred: they receive the proposals of the
next `Timing.defer_ms` as one batch, with one sync and one response (a "thrifty" leader: Moraru, Andersen and Kaminsky,
SOSP 2013). To the protocol, this is just a delayed message. If a member of the majority stalls, a write waits once for
the rest of that interval; the leader then sends to all peers, and the fastest form the majority.
"""

from typing import Final

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.effects import SendSnapshot
from cloudless.coordinator.raft.core.messages import AppendEntries
from cloudless.coordinator.raft.core.model import Mode, Progress
from cloudless.coordinator.raft.core.timing import heartbeat_ms

BATCH_ENTRIES: Final = 1024
BATCHES_IN_FLIGHT: Final = 8


def replicate(step: Step, peer: str, progress: Progress) -> bool:
    """Sends the peer its next batch, if there is one and the window is open, and stores `progress` either way. Returns
    whether it sent a batch, which also carries the commit index."""
    log = step.log
    previous = progress.next_index - 1
    if progress.mode is Mode.SNAPSHOT or peer in step.deferred or step.abdicating:
        step.put(peer, progress)
        return False
    if previous < log.base_index:
        send_snapshot(step, peer, progress, index=0, offset=0)
        return False
    last = log.last_index
    in_flight = progress.in_flight
    if previous >= last or len(in_flight) >= (BATCHES_IN_FLIGHT if progress.mode is Mode.REPLICATE else 1):
        step.put(peer, progress)
        return False
    previous_term = log.term_at(previous)
    assert previous_term is not None, (log, progress)
    end = min(last, previous + BATCH_ENTRIES)
    step.send(
        peer,
        AppendEntries(step.term, previous, previous_term, step.commit_index, step.round),
        fill_to=end,
    )
    step.put(
        peer,
        Progress(
            progress.match_index,
            end + 1,
            progress.mode,
            (*in_flight, end),
            progress.round,
            progress.contact_ms,
            progress.probe_round,
            step.commit_index,
        ),
    )
    return True


def replicate_to_all(step: Step) -> None:
    """Replicates to each peer that lacks entries and is not deferred."""
    for peer, progress in step.progress.items():
        if progress.next_index <= step.log.last_index and peer not in step.deferred:
            replicate(step, peer, progress)


def defer_spare(step: Step) -> None:
    """After a commit, defers the peers that it did not need, except those that are catching up."""
    if step.timing.defer_ms and step.hand_over is None:
        step.resume_ms = step.now_ms + step.timing.defer_ms
        step.deferred = tuple(
            peer
            for peer, progress in step.progress.items()
            if progress.match_index < step.commit_index
            and progress.next_index > step.log.last_index
            and progress.mode is Mode.REPLICATE
        )


def resume(step: Step) -> None:
    """Ends all deferrals, and sends each peer its missing entries."""
    step.deferred = ()
    replicate_to_all(step)


def probe(step: Step, progress: Progress, next_index: int) -> Progress:
    """Returns `progress` reset to probing at `next_index`, one batch at a time. Neither sends nor stores anything."""
    step.round += 1
    return Progress(
        progress.match_index,
        max(next_index, progress.match_index + 1),
        Mode.PROBE,
        (),
        progress.round,
        progress.contact_ms,
        step.round,
        progress.sent_commit,
    )


def heartbeat(step: Step, peer: str, progress: Progress) -> None:
    """Sends an empty AppendEntries, which carries the commit index."""
    log = step.log
    previous = progress.next_index - 1
    previous_term = log.term_at(previous)
    if progress.mode is Mode.SNAPSHOT or previous_term is None:
        # The match point is unknown. Index 0 matches every log, so the response only proves contact.
        previous = previous_term = 0
    step.send(peer, AppendEntries(step.term, previous, previous_term, step.commit_index, step.round))
    if progress.sent_commit != step.commit_index:
        step.put(peer, progress.told(step.commit_index))


def broadcast(step: Step) -> None:
    """Starts a round with a heartbeat to every peer. Ends deferrals first, because a read on any peer may be waiting
    for committed entries."""
    if step.deferred:
        resume(step)
    step.round += 1
    step.heartbeat_due_ms = step.now_ms + heartbeat_ms(step.timing)
    for peer, progress in step.progress.items():
        heartbeat(step, peer, progress)


def tell_commit(step: Step) -> None:
    """Sends the commit index to idle peers. A peer with a batch in flight gets it after it responds."""
    commit = step.commit_index
    for peer, progress in step.progress.items():
        news = progress.sent_commit < commit and progress.sent_commit < progress.next_index - 1  # peer has the entries
        if news and progress.mode is Mode.REPLICATE and not progress.in_flight:
            heartbeat(step, peer, progress)


def send_snapshot(step: Step, peer: str, progress: Progress, *, index: int, offset: int) -> None:
    """Adds the effect that sends the snapshot from this offset, and marks the peer as transferring."""
    step.effects.append(SendSnapshot(peer, index, offset, step.round))
    step.put(peer, progress.transferring(index, offset, step.now_ms))
