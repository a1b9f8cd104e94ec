"""Registers the tables and commands of volume snapshots and transfers."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, SNAPSHOTS, UPLOAD_SCHEMA
from cloudless.coordinator.volumes.snapshots import (
    captures,
    checks,
    keepers,
    leases,
    losses,
    results,
    rounds,
    scrubs,
    uploads,
)
from cloudless.coordinator.volumes.snapshots import commands as c
from cloudless.coordinator.volumes.snapshots.copies import transfers
from cloudless.coordinator.volumes.snapshots.external import imports, passwords

TABLE: Final = SNAPSHOTS
TABLES: Final = (REPOSITORIES,)
COMMANDS: Final = (
    CommandType(c.PutVolumeSnapshot, captures.put_snapshot, since=16),
    CommandType(imports.ImportVolumeSnapshot, imports.import_snapshot, since=17),
    CommandType(c.DeleteVolumeSnapshot, captures.delete_snapshot, since=16),
    CommandType(c.ScheduleVolumeSnapshot, captures.schedule_snapshot, since=16),
    CommandType(c.BeginVolumeSnapshot, captures.begin_snapshot, since=16),
    CommandType(c.FailVolumeSnapshot, captures.fail_snapshot, since=16),
    CommandType(c.RecordVolumeTask, results.record_task, since=16),
    CommandType(c.AdvanceSnapshotUpload, uploads.advance_upload, since=UPLOAD_SCHEMA),
    CommandType(checks.BeginSnapshotCheck, checks.begin_check, since=17),
    CommandType(leases.LeaseVolumeRepository, leases.lease_repository, since=18),
    CommandType(passwords.RecordRepositoryPassword, passwords.record_password, since=18),
    CommandType(losses.RecordReadBack, losses.record_read_back, since=19),
    CommandType(keepers.SetRepositoryKeepers, keepers.set_keepers, since=19),
    CommandType(c.RetryVolumeFill, results.retry_fill, since=16),
    CommandType(c.PruneVolumeRepository, results.prune_repository, since=16),
    CommandType(c.StartVolumeTransfer, transfers.start_transfer, since=16),
    CommandType(c.AdvanceVolumeTransfer, transfers.advance_transfer, since=16),
    CommandType(c.KeepVolumeCopy, transfers.keep_copy, since=16),
    CommandType(c.AdvanceVolumeStandby, rounds.advance_standby, since=17),
    CommandType(scrubs.BeginVolumeScrub, scrubs.begin_scrub, since=18),
    CommandType(scrubs.FailVolumeScrub, scrubs.fail_scrub, since=18),
)
