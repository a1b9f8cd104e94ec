"""Doctor checks of coordinator disks, backups, the CA, the master key, and coordinators that never finished joining.

The checks use each coordinator's own status report. A version that does not report a value causes no finding.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from cloudless import disk_room
from cloudless.ctl.output.times import span
from cloudless.findings import OK, PROBLEM, WARNING, Finding

FULL_BYTES: Final = 64 * 2**20
BACKUP_INTERVALS_MAX: Final = 3
AUTHORITY_LEFT_MS: Final = 90 * 24 * 3_600_000
JOIN_TIME_MS: Final = 10 * 60_000  # by then, a new coordinator votes, or something keeps it from it


def of_all(statuses: Sequence[Any]) -> list[Finding]:
    """`statuses`: a GetStatusResponse of each that answers, at least one."""
    return [*members(statuses), *_disks(statuses), *_backups(statuses), *_authority(statuses), *_master_key(statuses)]


def members(statuses: Sequence[Any]) -> list[Finding]:
    """Who was admitted and is no voter yet, long after. Only the leader knows how far a learner is."""
    said = max(statuses, key=lambda status: (status.term, status.leader_id == status.coordinator_id))
    if said.store_engine != "raft":
        return []
    found = []
    for view in said.coordinators:
        name = view.coordinator.id
        since_ms = said.wall_clock_ms - view.coordinator.joined_at_ms
        if view.role not in ("", "learner") or not view.coordinator.joined_at_ms or since_ms < JOIN_TIME_MS:
            continue
        if view.role == "learner":
            behind = f", {max(0, said.last_index - view.match_index)} entries behind" if view.match_index >= 0 else ""
            text = f"{name} was admitted {span(since_ms)} ago and is not a voter yet{behind}"
            remedy = "check its log, its disk and that its port 8444 is reachable"
        else:
            text = f"{name} was admitted {span(since_ms)} ago and never joined"
            remedy = "start it with its data directory and check its log"
        found.append(Finding(WARNING, "members", text, f"{remedy}; or remove it: cloudlessctl cluster remove {name}"))
    return found


def _disks(statuses: Sequence[Any]) -> list[Finding]:
    telling = [status for status in statuses if status.data_total_bytes]
    found = []
    for status in telling:
        free_bytes = status.data_free_bytes
        left = f"{status.coordinator_id} has {_size(free_bytes)} left for its log"
        if free_bytes < FULL_BYTES:
            remedy = "free space on that disk now; when it is full, the coordinator accepts no writes"
            found.append(Finding(PROBLEM, "disk", left, remedy))
        elif disk_room.nearly_full(free_bytes=free_bytes, total_bytes=status.data_total_bytes):
            remedy = "free space on that disk; scheduled backups to it are skipped until then"
            found.append(Finding(WARNING, "disk", left, remedy))
    if telling and not found:
        least = min(status.data_free_bytes for status in telling)
        return [Finding(OK, "disk", f"{_size(least)} or more is free for each log")]
    return found


def _backups(statuses: Sequence[Any]) -> list[Finding]:
    """Of those that make them. One that has just started, and has neither made one nor failed, is given time."""
    found, ages_ms = [], []
    for status in statuses:
        interval_ms, made_at_ms = status.backup_interval_ms, status.last_backup_at_ms
        if not interval_ms or not (made_at_ms or status.backup_failure):
            continue
        age_ms = max(0, status.wall_clock_ms - made_at_ms)
        newest = f"the latest backup of {status.coordinator_id} is {span(age_ms)} old"
        newest = newest if made_at_ms else f"{status.coordinator_id} has no backup"
        if status.backup_failure:
            remedy = "fix the cause (it retries automatically), or back up elsewhere: cloudlessctl cluster backup FILE"
            found.append(Finding(WARNING, "backups", f"{newest}: {status.backup_failure}", remedy))
        elif age_ms > BACKUP_INTERVALS_MAX * interval_ms:
            remedy = "look for `backup` in its log; meanwhile: cloudlessctl cluster backup FILE"
            found.append(Finding(WARNING, "backups", f"{newest}, but one is due every {span(interval_ms)}", remedy))
        else:
            ages_ms.append(age_ms)
    if ages_ms and not found:
        return [Finding(OK, "backups", f"the latest backup is {span(min(ages_ms))} old")]
    return found


def _authority(statuses: Sequence[Any]) -> list[Finding]:
    """Each coordinator has a copy; the one that ends first says it."""
    telling = [status for status in statuses if status.authority_expires_at_ms]
    if not telling:
        return []
    first = min(telling, key=lambda status: status.authority_expires_at_ms)
    left_ms = first.authority_expires_at_ms - first.wall_clock_ms
    if left_ms > AUTHORITY_LEFT_MS:
        return [Finding(OK, "authority", f"the CA can issue certificates for another {span(left_ms)}")]
    remedy = "put root.key back into ca/ in its data directory until it logs authority.issuing_renewed"
    if left_ms <= 0:
        text = f"the issuing certificate of {first.coordinator_id} has expired: it cannot issue certificates"
        return [Finding(PROBLEM, "authority", text, remedy)]
    text = f"the issuing certificate of {first.coordinator_id} expires in {span(left_ms)}; no certificate outlives it"
    return [Finding(WARNING, "authority", text, remedy)]


def _master_key(statuses: Sequence[Any]) -> list[Finding]:
    found = []
    for status in statuses:
        if status.master_key_problem:
            remedy = "give it the fabric's key in master_key.source; until then it serves no secret's values"
            found.append(Finding(PROBLEM, "master key", status.master_key_problem, remedy))
        elif status.master_key_notice:
            found.append(
                Finding(WARNING, "master key", status.master_key_notice, "cloudlessctl secret migrate-master-key")
            )
    if not found and all(status.master_key_source not in ("", "derived") for status in statuses):
        return [Finding(OK, "master key", "every coordinator that answers has the external key")]
    return found


def _size(size_bytes: int) -> str:
    return f"{size_bytes / 1e9:.1f} GB" if size_bytes >= 10**9 else f"{size_bytes / 1e6:.0f} MB"
