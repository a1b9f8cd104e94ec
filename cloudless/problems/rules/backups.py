"""Finds problems of backups. A good one is recent, holds the present fabric, and has a copy on another machine.

All are warnings: a fabric with one coordinator and default settings works, and `doctor` exits with status 0 for it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

INTERVALS_MAX: Final = 3
DEFAULT_INTERVAL_MS: Final = 12 * 3_600_000  # for downloads from a coordinator that schedules no backups
# The places of a `BackupCopy`.
DISK, NETWORK_DIRECTORY, BUCKET, DOWNLOAD, NODE = "disk", "network directory", "bucket", "download", "node"
_WHERE: Final = {
    NETWORK_DIRECTORY: "in a network directory",
    BUCKET: "in the external bucket",
    NODE: "on a node",
    DOWNLOAD: "downloaded to another machine",
}
RECOVERY_LAG_MS_MAX: Final = 60_000
_TAKE_ONE: Final = "cloudlessctl backup save-fabric FILE"


@dataclass(frozen=True, slots=True)
class Copy:
    """Describes the newest backup of one coordinator in one place."""

    place: str
    machine: str  # of the coordinator
    age_ms: int
    recent: bool
    complete: bool  # it has the latest important change


@dataclass(frozen=True, slots=True)
class GoodBackup:
    age_ms: int
    where: str


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields the problems of backup schedules and recovery copies, and of a missing good remote copy."""
    statuses = facts.coordinators
    failures = [problem for status in statuses if (problem := _of_schedule(status))]
    yield from failures
    yield from _of_recovery(statuses)
    if not statuses or good_backup(statuses):
        return
    if old := [status for status in statuses if not status.machine_id]:
        if not failures and any(status.last_backup_at_ms for status in old):
            cause = f"{old[0].coordinator_id} does not report what its backups hold, or whether they leave its machine"
            yield _warning("", "Unverified", cause, f"upgrade it; meanwhile, on another machine: {_TAKE_ONE}")
        return
    copies = _copies(statuses)
    if _survivor([copy for copy in copies if copy.recent]):
        cause = "the copy on another machine lacks the latest changes to nodes, workloads, volumes, secrets or buckets"
        step = f"scheduled backups follow within minutes; if you download them, run again: {_TAKE_ONE}"
        yield _warning("", "Outdated", cause, step)
        return
    if not copies:
        cause = (
            "no backup exists yet"
            if any(status.backup_interval_ms for status in statuses)
            else "scheduled backups are off"
        )
    elif _survivor(copies):
        cause = "the copy on another machine is too old"
    else:
        whose = "the coordinator's" if len(statuses) == 1 else "the coordinators'"
        cause = f"every backup is on {whose} own machine"
    if facts.offsite is not None and any(saved.failure and not saved.name for saved in facts.offsite.copies):
        cause = "the off-site target cannot confirm its copy of the control plane, and no other machine has one"
        yield _warning("", "NoRemoteCopy", cause, "see `cloudlessctl backup target`")
        return
    cause += ": if that machine is lost, so are the fabric's state, its secrets and all objects"
    step = (
        "set an off-site target with --cover all (`cloudlessctl backup target`) or set backup.s3, add a node or "
        f"coordinators on other machines, or run regularly on another machine: {_TAKE_ONE}"
    )
    yield _warning("", "NoRemoteCopy", cause, step)


def good_backup(statuses: Sequence[control_pb2.GetStatusResponse]) -> GoodBackup | None:
    """Returns the backup that outlives any one machine, is recent and holds the present fabric, or None."""
    return _survivor([copy for copy in _copies(statuses) if copy.recent and copy.complete])


def remote_backup(statuses: Sequence[control_pb2.GetStatusResponse]) -> GoodBackup | None:
    """Returns the newest backup that outlives any one machine, however old, or None."""
    return _survivor(_copies(statuses))


def metadata_survives(statuses: Sequence[control_pb2.GetStatusResponse]) -> int | None:
    """Returns how many machines can fail without losing the replicated state; None if unknown, as with etcd."""
    if not statuses or statuses[0].store_engine == "etcd":
        return None
    return len({status.machine_id or status.coordinator_id for status in statuses}) - 1


def _survivor(copies: Sequence[Copy]) -> GoodBackup | None:
    """Returns the newest of these copies that outlives the loss of any one machine, or None."""
    found = [GoodBackup(copy.age_ms, _WHERE[copy.place]) for copy in copies if copy.place in _WHERE]
    by_machine: dict[str, int] = {}
    for copy in copies:
        if copy.place == DISK:
            by_machine[copy.machine] = min(copy.age_ms, by_machine.get(copy.machine, copy.age_ms))
    if len(by_machine) > 1:  # the second newest survives the loss of any one machine
        found.append(GoodBackup(sorted(by_machine.values())[1], f"on {len(by_machine)} machines"))
    return min(found, key=lambda backup: backup.age_ms, default=None)


def _copies(statuses: Sequence[control_pb2.GetStatusResponse]) -> list[Copy]:
    """Returns the coordinators' backup copies, each rated as recent and as complete or not."""
    changed_at_ms = max((status.fabric_changed_at_ms for status in statuses), default=0)
    key_saved = not any(status.recovery_key_file for status in statuses)
    return [
        Copy(
            copy.place,
            status.machine_id,
            age_ms,
            recent=age_ms <= INTERVALS_MAX * (status.backup_interval_ms or DEFAULT_INTERVAL_MS),
            complete=copy.fabric_changed_at_ms >= changed_at_ms or (copy.continuous and age_ms <= RECOVERY_LAG_MS_MAX),
        )
        for status in statuses
        for copy in status.backup_copies
        if not copy.continuous or (key_saved and copy.machine_id != status.machine_id)
        for age_ms in (max(0, status.wall_clock_ms - copy.current_at_ms),)
    ]


def _of_recovery(statuses: Sequence[control_pb2.GetStatusResponse]) -> Iterator[Problem]:
    """Yields warnings about a missing or unsaved recovery key, and failing or lagging recovery copies."""
    if statuses and all(status.HasField("recovery_key_id") and not status.recovery_key_id for status in statuses):
        cause = "the fabric has no recovery key, so no node keeps a copy of the coordinators' state"
        yield _warning("", "NoRecoveryKey", cause, "create one, and store it safely: cloudlessctl backup key")
    for status in statuses:
        name = status.coordinator_id
        if status.recovery_key_file:
            cause = f"the recovery key is still in {status.recovery_key_file} on {name}, and would be lost with it"
            step = "store it elsewhere and delete the file, or get a new key: cloudlessctl backup key --replace"
            yield _warning(name, "RecoveryKeyNotSaved", cause, step)
        ages_ms = [status.wall_clock_ms - copy.current_at_ms for copy in status.backup_copies if copy.continuous]
        if status.recovery_failures:
            cause = f"a recovery copy cannot be updated: {'; '.join(status.recovery_failures)}"
            yield _warning(name, "RecoveryCopyFailing", cause, "fix the cause; it retries automatically")
        elif min(ages_ms, default=0) > RECOVERY_LAG_MS_MAX:
            cause = f"the newest recovery copy is {span(min(ages_ms))} behind"
            yield _warning(
                name, "RecoveryCopyBehind", cause, "check the links to its places: cloudlessctl backup status"
            )


def _of_schedule(status: control_pb2.GetStatusResponse) -> Problem | None:
    """Returns the problem of a coordinator whose scheduled backups fail or are overdue, or None."""
    name, interval_ms, made_at_ms = status.coordinator_id, status.backup_interval_ms, status.last_backup_at_ms
    age_ms = max(0, status.wall_clock_ms - made_at_ms)
    newest = f"the latest backup of {name} is {span(age_ms)} old" if made_at_ms else f"{name} has no backup"
    if interval_ms and status.backup_failure:
        step = f"fix the cause (it retries automatically), or back up elsewhere: {_TAKE_ONE}"
        return _warning(name, "Failing", f"{newest}: {status.backup_failure}", step)
    if interval_ms and made_at_ms and age_ms > INTERVALS_MAX * interval_ms:
        cause = f"{newest}, but one is due every {span(interval_ms)}"
        return _warning(name, "Overdue", cause, f"look for `backup` in its log; meanwhile: {_TAKE_ONE}")
    return None


def _warning(name: str, reason: str, cause: str, step: str) -> Problem:
    return Problem(Severity.WARNING, "backup", name, reason, cause, step)
