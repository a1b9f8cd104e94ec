"""Compares the answers of all coordinators for `doctor`: their quorum, leader, logs and clocks.

Only a client that has asked each coordinator can run these checks, so they are no rules of `find_problems`.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis
from cloudless.problems.rules.nodes import SKEW_MS
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1.control_pb2 import GetStatusResponse

BEHIND_ENTRIES: Final = 10_000
_ADD_COORDINATOR: Final = "`cloudlessctl machine add USER@HOST --role coordinator`"
_RESTORE_QUORUM: Final = (
    "bring voters back; if a majority is permanently lost: stop {survivor}, run `cloudlessctl backup "
    "restore-quorum --data-dir DIR` on its machine, and start it as the only coordinator"
)
LEADERLESS_SINCE_START: Final = Diagnosis(
    PROBLEM,
    "quorum",
    "a coordinator is running but has not seen a leader since it started",
    _RESTORE_QUORUM.format(survivor="it"),
)


def compare(statuses: Sequence[GetStatusResponse]) -> list[Diagnosis]:
    """Checks the quorum, the leader and the logs of the coordinators that answered, which must be at least one."""
    return [_check_quorum(statuses), *_check_leader(statuses), *_check_logs(statuses)]


def clocks(skews_ms: Sequence[int]) -> Diagnosis:
    """Checks that the coordinators' clocks agree, given how far each is ahead of the caller's."""
    spread_ms = max(skews_ms) - min(skews_ms)
    if spread_ms > SKEW_MS:
        text = f"the coordinators' clocks differ by {span(spread_ms)}"
        return Diagnosis(WARNING, "clocks", text, "synchronise them (NTP); skew affects events and certificates")
    return Diagnosis(OK, "clocks", f"within {max(spread_ms, 1)} ms of each other")


def own_clock(skews_ms: Sequence[int]) -> list[Diagnosis]:
    """Checks the caller's clock against the median of the coordinators', if any answered."""
    if not skews_ms:
        return []
    skew_ms = sorted(skews_ms)[len(skews_ms) // 2]
    if abs(skew_ms) > SKEW_MS:
        text = f"this machine is {span(abs(skew_ms))} {'behind' if skew_ms > 0 else 'ahead of'} the coordinators"
        return [Diagnosis(WARNING, "own clock", text, "synchronise the clock: timedatectl set-ntp true")]
    return [Diagnosis(OK, "own clock", "agrees with the coordinators")]


def _check_quorum(statuses: Sequence[GetStatusResponse]) -> Diagnosis:
    """Returns a diagnosis of whether enough voters answer, and of the fault tolerance left."""
    engine = statuses[0].store_engine
    if engine == "etcd":
        return Diagnosis(OK, "quorum", "the engine is etcd: etcd provides the quorum")
    if engine != "raft":
        text = f"the engine is {engine}: it supports only one coordinator"
        return Diagnosis(WARNING, "quorum", text, f"use store.engine raft and add two more: {_ADD_COORDINATOR}")
    members = max(statuses, key=lambda status: status.term).coordinators
    voters = [member.coordinator.id for member in members if member.role in ("leader", "voter")]
    answered = {status.coordinator_id for status in statuses}
    missing = [name for name in voters if name not in answered]
    alive, needed = len(voters) - len(missing), len(voters) // 2 + 1
    text = f"{alive} of {len(voters)} voters answer, {needed} are needed"
    if alive < needed:
        # Recover from the survivor with the newest state.
        newest = max(statuses, key=lambda status: status.applied_index).coordinator_id
        return Diagnosis(PROBLEM, "quorum", text, _RESTORE_QUORUM.format(survivor=newest))
    if len(voters) == 1:
        return Diagnosis(WARNING, "quorum", "a single coordinator", f"add two more: {_ADD_COORDINATOR}")
    if alive == needed:
        text += "; one more loss stops writes"
    if missing and (alive == needed or len(voters) % 2 == 0):
        remedy = f"bring {', '.join(missing)} back; if permanently lost: `cloudlessctl cluster remove {missing[0]}`"
        return Diagnosis(WARNING, "quorum", text, remedy)
    if len(voters) % 2 == 0:
        return Diagnosis(WARNING, "quorum", text, "an even number of voters adds no fault tolerance: add or remove one")
    return Diagnosis(OK, "quorum", text)


def _check_leader(statuses: Sequence[GetStatusResponse]) -> list[Diagnosis]:
    """Checks that all coordinators name the same leader. If none knows one, `find_problems` reports that."""
    leaders = {status.leader_id for status in statuses}
    if leaders == {""}:
        return []
    if len(leaders) > 1:
        said = ", ".join(f"{status.coordinator_id} reports {status.leader_id or 'none'}" for status in statuses)
        return [Diagnosis(WARNING, "leader", said, "retry shortly; if this persists, check the network between them")]
    return [Diagnosis(OK, "leader", f"{statuses[0].leader_id}, term {max(status.term for status in statuses)}")]


def _check_logs(statuses: Sequence[GetStatusResponse]) -> list[Diagnosis]:
    """Reports coordinators whose states differ at the same log index, or else those that are far behind."""
    states = {(status.applied_index, status.state_hash) for status in statuses}
    if len(states) > len({index for index, _ in states}):
        text = "coordinators at the same log index have different states"
        return [Diagnosis(PROBLEM, "log", text, "this is a bug: keep the data directories and restore a backup")]
    newest = max(status.commit_index for status in statuses)
    found = []
    for status in statuses:
        if (behind := newest - status.applied_index) > BEHIND_ENTRIES:
            remedy = "check its disk and network; it catches up automatically when both are healthy"
            found.append(Diagnosis(WARNING, "log", f"{status.coordinator_id} is {behind} entries behind", remedy))
    return found or [Diagnosis(OK, "log", f"committed up to {newest}, no coordinator is far behind")]
