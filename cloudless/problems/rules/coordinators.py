"""Finds problems of coordinators: the leader, members, disks, the CA and the master key.

A version that does not report a value causes no problem.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.host import disk_room
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import counted, span

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

FULL_BYTES: Final = 64 * 2**20
AUTHORITY_LEFT_MS: Final = 90 * 24 * 3_600_000
JOIN_TIME_MS: Final = 10 * 60_000  # by then a new coordinator votes, unless something prevents it
SILENT_MS: Final = 10_000
UNREACHABLE_STEP: Final = "start it or check the network; if its disk is lost, remove it and add one with a new id"
MOVED_STEP: Final = (
    "a running node on its LAN finds it within a minute; for others, give the coordinator its former address, "
    "or set coordinators to the new one on the node"
)


def problems(facts: Facts) -> Iterator[Problem]:
    if not facts.coordinators:
        return
    yield from _leader(facts.coordinators)
    yield from _members(facts.coordinators)
    for status in facts.coordinators:
        yield from _address(status)
        yield from _disk(status)
        yield from _master_key(status)
    yield from _authority(facts.coordinators)


def size(size_bytes: int) -> str:
    """Formats bytes in decimal units: GB with one decimal, or else whole MB."""
    return f"{size_bytes / 1e9:.1f} GB" if size_bytes >= 10**9 else f"{size_bytes / 1e6:.0f} MB"


def _leader(statuses: Sequence[control_pb2.GetStatusResponse]) -> Iterator[Problem]:
    """Yields a critical problem if no coordinator knows a leader."""
    if not any(status.leader_id for status in statuses):
        step = "bring a majority of the voters back"
        if statuses[0].store_engine == "etcd":
            step = "restore etcd or free space in it: `etcdctl endpoint status --cluster`, `etcdctl alarm list`"
        yield Problem(Severity.CRITICAL, "coordinator", "", "NoLeader", "no coordinator knows a leader", step)


def _members(statuses: Sequence[control_pb2.GetStatusResponse]) -> Iterator[Problem]:
    """Yields the silent voters and the members that never came to vote, from the status of the leader, which alone
    knows."""
    said = max(statuses, key=lambda status: (status.term, status.leader_id == status.coordinator_id))
    if said.store_engine != "raft":
        return
    for view in said.coordinators:
        name = view.coordinator.id
        if view.role == "voter" and not view.asked and view.contact_age_ms > SILENT_MS:
            cause = f"{name} has not answered the leader for {span(view.contact_age_ms)}"
            yield Problem(Severity.ERROR, "coordinator", name, "Silent", cause, UNREACHABLE_STEP)
        since_ms = said.wall_clock_ms - view.coordinator.joined_at_ms
        if view.role not in ("", "learner") or not view.coordinator.joined_at_ms or since_ms < JOIN_TIME_MS:
            continue
        if view.role == "learner":
            behind = f", {max(0, said.last_index - view.match_index)} entries behind" if view.match_index >= 0 else ""
            cause = f"{name} was admitted {span(since_ms)} ago and is not a voter yet{behind}"
            step = "check its log, its disk and that its port 8444 is reachable"
        else:
            cause = f"{name} was admitted {span(since_ms)} ago and never joined"
            step = "start it with its data directory and check its log"
        step += f"; or remove it: cloudlessctl cluster remove {name}"
        yield Problem(Severity.WARNING, "coordinator", name, "NotVoting", cause, step)


def _address(status: control_pb2.GetStatusResponse) -> Iterator[Problem]:
    """Yields a problem if nodes have not reconnected since a coordinator's address changed."""
    if not status.left_behind:
        return
    name, nodes = status.coordinator_id, sorted(status.left_behind)
    now = next(
        (address for view in status.coordinators if view.asked for address in view.coordinator.api_addresses), ""
    )
    former = ", ".join(sorted(set(status.left_behind.values())))
    named = ", ".join(nodes[:5]) + (", ..." if len(nodes) > 5 else "")
    cause = (
        f"the address of {name} has changed from {former}, and it advertises {now}; "
        f"not connected since then: {counted(len(nodes), 'node')} ({named})"
    )
    yield Problem(Severity.WARNING, "coordinator", name, "AddressChanged", cause, MOVED_STEP)


def _disk(status: control_pb2.GetStatusResponse) -> Iterator[Problem]:
    """Yields a problem if a coordinator's disk is nearly full."""
    if not status.data_total_bytes:
        return
    name, free_bytes = status.coordinator_id, status.data_free_bytes
    cause = f"{name} has {size(free_bytes)} left for its log"
    if free_bytes < FULL_BYTES:
        step = "free space on that disk now; when it is full, the coordinator accepts no writes"
        yield Problem(Severity.CRITICAL, "coordinator", name, "DiskLow", cause, step)
    elif disk_room.nearly_full(free_bytes=free_bytes, total_bytes=status.data_total_bytes):
        step = "free space on that disk; scheduled backups to it are skipped until then"
        yield Problem(Severity.WARNING, "coordinator", name, "DiskLow", cause, step)


def _master_key(status: control_pb2.GetStatusResponse) -> Iterator[Problem]:
    """Yields a critical problem or else a warning, if the coordinator reports one of its master key."""
    name = status.coordinator_id
    if status.master_key_problem:
        step = "give it the fabric's key in master_key.source; until then it serves no secret's values"
        yield Problem(Severity.CRITICAL, "coordinator", name, "MasterKey", status.master_key_problem, step)
    elif status.master_key_notice:
        step = "cloudlessctl secret migrate-master-key"
        yield Problem(Severity.WARNING, "coordinator", name, "MasterKey", status.master_key_notice, step)


def _authority(statuses: Sequence[control_pb2.GetStatusResponse]) -> Iterator[Problem]:
    """Yields a problem if the first of the coordinators' issuing certificates to expire has expired or soon will."""
    telling = [status for status in statuses if status.authority_expires_at_ms]
    if not telling:
        return
    first = min(telling, key=lambda status: status.authority_expires_at_ms)
    name, left_ms = first.coordinator_id, first.authority_expires_at_ms - first.wall_clock_ms
    step = "put root.key back into ca/ in its data directory until it logs authority.issuing_renewed"
    if left_ms <= 0:
        cause = f"the issuing certificate of {name} has expired: it cannot issue certificates"
        yield Problem(Severity.CRITICAL, "coordinator", name, "AuthorityExpiring", cause, step)
    elif left_ms <= AUTHORITY_LEFT_MS:
        cause = f"the issuing certificate of {name} expires in {span(left_ms)}; no certificate outlives it"
        yield Problem(Severity.WARNING, "coordinator", name, "AuthorityExpiring", cause, step)
