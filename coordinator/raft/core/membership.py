"""Implements membership changes (§4): one addition, removal or promotion at a time, effective once in the log.

`succeed` is the exception: it exchanges the only voter for another. Their quorums do not overlap, so the entry must
reach both in order. The old voter neither sends nor commits anything until the entry is on its own disk
(`Step.abdicating`). From then on it cannot act without the new voter, which acts alone only once it has the entry.
"""

from dataclasses import replace
from typing import Final

from cloudless.coordinator.raft.core.draft import Step
from cloudless.coordinator.raft.core.effects import ChangeAnswered
from cloudless.coordinator.raft.core.events import AddLearner, Promote, Remove, Succeed
from cloudless.coordinator.raft.core.model import (
    Configuration,
    Member,
    Mode,
    PendingChange,
    Progress,
    Role,
    encode_configuration,
)
from cloudless.coordinator.raft.core.sending import resume
from cloudless.coordinator.wal.record import LogEntry

# Maximum lag, in entries, at which a learner can be promoted (§4.2.1): about the number in flight under load.
PROMOTION_LAG_MAX: Final = 4096
UNCONFIRMED: Final = "Unconfirmed"


def add_learner(step: Step, event: AddLearner) -> None:
    """Adds a learner. For an existing member, only updates the address: a voter stays a voter."""
    if _not_leading(step, event.id):
        return
    configuration = step.configuration
    there = configuration.get(event.member.id)
    if event.member.id in configuration.removed:
        _refuse(step, event.id, "MemberIdUsed")
    elif there is not None and there.address == event.member.address:
        _done(step, event.id)
    elif there is None and _is_moving(configuration):
        _refuse(step, event.id, "MoveUnderWay")
    elif there is None and event.is_successor and len(configuration.members) > 1:
        _refuse(step, event.id, "SeveralMembers")
    elif _free(step, event.id):
        successor = event.member.id if event.is_successor else ""
        if there is not None:
            successor = configuration.successor
        member = Member(event.member.id, event.member.address, there is not None and there.voter)
        others = tuple(other for other in configuration.members if other.id != member.id)
        _change(step, event.id, (*others, member), configuration.removed, successor)


def promote(step: Step, event: Promote) -> None:
    """Makes a caught-up, responsive learner a voter, or refuses the request with the reason."""
    if _not_leading(step, event.id):
        return
    configuration = step.configuration
    there = configuration.get(event.member)
    if there is None:
        _refuse(step, event.id, "UnknownMember")
    elif there.voter:
        _done(step, event.id)
    elif _is_moving(configuration):
        _refuse(step, event.id, "MoveUnderWay")
    elif not _caught_up(step, event.member):
        _refuse(step, event.id, "NotCaughtUp")
    elif not _heard(step, event.member, event.after_round):
        _refuse(step, event.id, UNCONFIRMED)
    elif _free(step, event.id):
        members = tuple(
            replace(member, voter=True) if member.id == event.member else member for member in configuration.members
        )
        _change(step, event.id, members, configuration.removed)


def succeed(step: Step, event: Succeed) -> None:
    """Replaces the only voter by its successor, once that has caught up."""
    if _not_leading(step, event.id):
        return
    configuration = step.configuration
    there = configuration.get(event.member)
    if there is None or event.member != configuration.successor:
        _refuse(step, event.id, "UnknownMember")
    elif there.voter:
        _done(step, event.id)
    elif not _caught_up(step, event.member):
        _refuse(step, event.id, "NotCaughtUp")
    elif not _heard(step, event.member, event.after_round):
        _refuse(step, event.id, UNCONFIRMED)
    elif _free(step, event.id):
        _change(step, event.id, (replace(there, voter=True),), (*configuration.removed, step.id), event.member)


def remove(step: Step, event: Remove) -> None:
    """Removes a member. Its id can never be reused, because it may have lost its votes and acknowledged entries."""
    if _not_leading(step, event.id):
        return
    configuration = step.configuration
    if event.member in configuration.removed:
        _done(step, event.id)
    elif configuration.get(event.member) is None:
        _refuse(step, event.id, "UnknownMember")
    elif configuration.voters == (event.member,):
        _refuse(step, event.id, "LastVoter")
    elif not _free(step, event.id):
        return
    elif not _majority_without(step, event.member):
        _refuse(step, event.id, "MajoritySilent")
    elif not _majority_without(step, event.member, event.after_round):
        _refuse(step, event.id, UNCONFIRMED)
    elif event.check:
        _done(step, event.id)
    else:
        members = tuple(member for member in configuration.members if member.id != event.member)
        _change(step, event.id, members, (*configuration.removed, event.member))


def _is_moving(configuration: Configuration) -> bool:
    """Returns whether a successor is waiting to replace the only voter."""
    return bool(configuration.successor) and configuration.successor not in configuration.voters


def _not_leading(step: Step, change: int) -> bool:
    """Refuses the change and returns True, unless this member is the leader."""
    if step.role is Role.LEADER:
        return False
    _refuse(step, change, "NotLeader")
    return True


def _free(step: Step, change: int) -> bool:
    """Returns whether a change may start, and refuses it if not. The previous change and an entry of this term must be
    committed. Otherwise two leaders could change the same configuration in different ways, with disjoint majorities (D.
    Ongaro, "bug in single-server membership changes", raft-dev, 10 July 2015)."""
    busy = step.configuration.index > step.commit_index or step.commit_index < step.term_start
    if busy or step.hand_over is not None:
        _refuse(step, change, "ChangeUnderWay")
        return False
    return True


def _majority_without(step: Step, member: str, after_round: int = 0) -> bool:
    """Returns whether the responsive voters would form a quorum without `member`, which they need to commit the removal
    itself. An unresponsive member can always be removed: a majority of the larger set already responds."""
    voters = [voter for voter in step.voters if voter != member]
    heard = sum(voter == step.id or _heard(step, voter, after_round) for voter in voters)
    return heard > len(voters) // 2


def _heard(step: Step, member: str, after_round: int = 0) -> bool:
    """Returns whether `member` responded recently and in this term. `contact_ms` alone is not enough: a new leader
    initialises it to its election time, even for dead peers."""
    progress = step.progress.get(member)
    return (
        progress is not None and progress.round > after_round and step.now_ms - progress.contact_ms < step.election_ms
    )


def _caught_up(step: Step, member: str) -> bool:
    """Returns whether the member is responsive, and has this term's entries up to a small lag."""
    progress = step.progress.get(member)
    return (
        progress is not None
        and progress.mode is Mode.REPLICATE
        and progress.match_index + PROMOTION_LAG_MAX >= step.log.last_index
        and progress.match_index >= step.term_start
        and _heard(step, member)
    )


def _refuse(step: Step, change: int, reason: str) -> None:
    step.effects.append(ChangeAnswered(change, reason))


def _done(step: Step, change: int) -> None:
    """Acknowledges a change that the configuration already reflects, once that configuration is committed."""
    index = step.configuration.index
    if index <= step.commit_index:
        step.effects.append(ChangeAnswered(change))
    else:
        step.changes = (*step.changes, PendingChange(change, index))


def _change(
    step: Step, change: int, members: tuple[Member, ...], removed: tuple[str, ...], successor: str = ""
) -> None:
    """Appends a new configuration to the log, puts it into effect, and replicates it."""
    index = step.log.last_index + 1
    ordered = tuple(sorted(members, key=lambda member: member.id))
    configuration = Configuration(step.configuration.cluster_id, ordered, removed, index, successor)
    data = encode_configuration(configuration)
    step.append((LogEntry(index, step.term, data),), step.log.appended(index, step.term))
    step.configure((*step.configurations, configuration))
    step.changes = (*step.changes, PendingChange(change, index))
    known = dict(step.progress)
    for member in ordered:
        if member.id != step.id and member.id not in known:
            known[member.id] = Progress(next_index=index, contact_ms=step.now_ms)
    step.replace_progress({peer: known[peer] for peer in sorted(known)})
    resume(step)
