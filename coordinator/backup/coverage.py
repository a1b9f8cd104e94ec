"""Decides whether a backup covers the current fabric, and when a change requires an early backup."""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.core.spec import WorkloadType
from cloudless.resources import KINDS

# Scheduled snapshots are left out: like objects and runs, they change often. The backup interval bounds their loss.
_IMPORTANT: Final = frozenset(kind.singular for kind in KINDS if kind.name != "VolumeSnapshot")
# The other tables that decide who may do what, or that a user would have to set up again.
_ACCESS: Final = frozenset(
    {"account", "apitoken", "second-factor", "second-factor-requirement", "hostaudience", "authority", "masterkey"}
    | {"recovery-key", "accessdevice", "bucket", "bucketkey", "certificate", "acme-agreement", "channel"}
    | {"importedimage", "secrettokens"}
)
DOWNLOADED: Final = "cluster.backup_downloaded"
GAP_MS_MIN: Final = 2_500
GAP_MS_MAX: Final = 5 * 60_000
_DUTY_FACTOR: Final = 20  # early backups take at most a twentieth of the time


@dataclass(frozen=True, slots=True)
class BackupCopy:
    """Describes the newest backup in one place. It was last known to be current at `current_at_ms`, and holds the
    important changes up to `fabric_changed_at_ms`."""

    place: str
    current_at_ms: int
    fabric_changed_at_ms: int
    continuous: bool = False  # a recovery copy; the remaining fields are only for those
    node_id: str = ""
    machine_id: str = ""
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class RecoveryStatus:
    """Holds the `recovery_` fields of GetStatusResponse, and the recovery copies."""

    key_id: str | None
    key_file: str = ""
    copies: tuple[BackupCopy, ...] = ()
    failures: tuple[str, ...] = ()


def fabric_changed_at_ms(state: State) -> int:
    """Returns when a node or resource was last added or changed. Status reports, scaling and deletions do not count."""
    return max(_change_times_ms(state), default=0)


def _change_times_ms(state: State) -> Iterator[int]:
    """Yields the last change time of each node, workload and important record."""
    yield from (node.enrolled_at_ms for node in state.nodes.values())
    for workload in state.workloads.values():
        if workload.spec.step is None and workload.spec.batch is None:
            yield workload.history[-1].created_at_ms if workload.history else workload.created_at_ms
    for contents in state.tables.values():
        if contents.table.kind in _IMPORTANT:
            yield from (getattr(record, "secret", record).updated_at_ms for record in contents.records.values())


def fingerprint(state: State) -> str:
    """Returns a digest that changes with each node, resource, user, credential, finished service and deletion."""
    marks: list[tuple[str, object, object]] = [
        ("node", key, (node.enrolled_at_ms, sorted(node.labels.items()))) for key, node in state.nodes.items()
    ]
    marks += (("user", key, user.revision) for key, user in state.users.items())
    marks += (("token", key, token.revoked) for key, token in state.tokens.items())
    for key, workload in state.workloads.items():
        if workload.spec.step is None and workload.spec.batch is None:
            marks.append(
                ("workload", key, (workload.deleting, [revision.generation for revision in workload.history[-1:]]))
            )
            if workload.spec.restart_policy.keep_finished or workload.spec.type is WorkloadType.JOB:
                # A fabric that is restored from an earlier copy would run it again.
                marks += (("finished", replica.id, "") for replica in state.replicas_of(*key) if is_result(replica))
    for contents in state.tables.values():
        kind, records = contents.table.kind, contents.records.items()
        if kind in _ACCESS:
            marks += ((kind, key, record.revision) for key, record in records)
        elif kind == "volume":  # one that has no node in a backup would start empty after its restore
            marks += (
                (kind, key, (volume.updated_at_ms, volume.status.uid, volume.status.phase)) for key, volume in records
            )
        elif kind in _IMPORTANT:
            marks += ((kind, key, getattr(record, "secret", record).updated_at_ms) for key, record in records)
    return hashlib.sha256("\n".join(sorted(map(repr, marks))).encode()).hexdigest()[:32]


def at_target(state: State, place: str) -> BackupCopy | None:
    """Returns the copy at the off-site target, if the latest attempt to store or find it has succeeded."""
    saved = (copy.saved_at_ms for copy in protection_of(state).saved_copies if not copy.name and copy.saved_at_ms)
    return next((BackupCopy(place, at_ms, at_ms) for at_ms in saved), None)


def last_download(state: State, place: str) -> BackupCopy | None:
    """Returns the newest backup that a user downloaded to another machine, while its event is retained."""
    for event in state.events.newest_first():
        if event.type == DOWNLOADED:
            return BackupCopy(place, int(event.metadata["taken_at_ms"]), int(event.metadata["fabric_changed_at_ms"]))
    return None


@dataclass(frozen=True, slots=True)
class BackupThrottle:
    """Spaces early backups: the first follows a change at once, and the gap doubles while changes keep coming."""

    gap_ms: int = GAP_MS_MIN
    not_before_ms: int = 0  # on the monotonic clock

    def after_backup(self, *, now_ms: int, took_ms: int) -> BackupThrottle:
        """Returns the throttle that applies after a backup that took `took_ms`."""
        quiet = now_ms - took_ms - self.not_before_ms > GAP_MS_MAX
        gap_ms = GAP_MS_MIN if quiet else min(2 * self.gap_ms, GAP_MS_MAX)
        return BackupThrottle(gap_ms, now_ms + max(gap_ms, _DUTY_FACTOR * took_ms))
