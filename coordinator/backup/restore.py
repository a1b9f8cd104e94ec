"""Restores a backup into an empty data directory, as a new cluster with one member.

`backup restore-fabric FILE` verifies the backup and puts it in the directory (`control_plane.file_format.place`),
where the coordinator's first start finds it. The files appear in this order:

    DATA_DIR/
      restore.backup       the request
      .restoring/          the identity files and a store with only a snapshot and tables; discarded if incomplete
      .restored/           the same, complete; a start that finds it resumes from here
      ca/ tokens.key log/  moved up from .restored/
      restored-at          stays; scheduled backups from before its time are kept until `storage resume`
      restored.json        exists until the old coordinators' records are removed (`after_restore`)

`backup restore-fabric NODE` adds the log entries that followed the backup (`control_plane.recovered`). They are
replayed in .restoring/, and the log continues at the index that the command chose.

restore.backup and .restored/ are then deleted. The directory now looks like a first start that was interrupted before
its last step, so `bootstrap` finishes it and writes the admin context.

The snapshot gets an index far above the backup's. Agents ignore assignments with a lower revision than they have, and
clients resume watches by index. At the backup's own index, the restored fabric would reuse the lost fabric's indexes,
so agents and clients would mistake old data for new. No agent or client is expected to be more than `REVISION_GAP`
entries ahead of the backup. The term is kept, and only `suspension` changes the state.

The store has no member configuration, so its first start creates a new cluster, whose id keeps the old coordinators
out. The restore is refused while they run (`cluster.stale_members`). If they return later, they learn that they were
removed and exit (`cluster.membership`).
"""

import shutil
import time
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import structlog

from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import histories, recovered
from cloudless.backups.control_plane.file_format import FORCE_FILE, LOCK_FILE, REQUEST_FILE, STATE, TABLES, BackupInfo
from cloudless.backups.control_plane.target_copies import MARKER_FILE
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.backup import copy_replay, fence, quorum_recovery
from cloudless.coordinator.backup.directory import RESTORED_FILE
from cloudless.coordinator.cluster import stale_members
from cloudless.coordinator.cluster.join import AUTHORITY, IDENTITY_FILES, IDENTITY_OPTIONAL
from cloudless.coordinator.core.commands import RecordEvent, RemoveCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm import snapshot as states
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables import offline
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget, suspend
from cloudless.coordinator.wal import gc_tuning
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.core.model import Severity
from cloudless.errors import Compacted, Corrupt, FailedPrecondition, InvalidArgument, WatchLagged
from cloudless.host.files import sync_directory, write_private

REVISION_GAP: Final = histories.REVISION_GAP
LOG: Final = "log"
PENDING_FILE: Final = "restored.json"

_DRAFT: Final = ".restoring"
_WHOLE: Final = ".restored"

log = structlog.get_logger(__name__)


def restore_if_asked(config: CoordinatorConfig) -> BackupInfo | None:
    """Restores a backup if the data directory holds a request, or completes an interrupted restore. Returns the
    backup's info until `after_restore` has finished, else None. Blocks; call it with the directory locked, before
    anything else is created in it.

    Raises Corrupt, DiskFull, OSError; FailedPrecondition: DataDirNotEmpty, BackupTooNew, OldCoordinatorsRun;
    InvalidArgument: WrongTrustDomain, CoordinatorIdUsed; and as `quorum_recovery.begin_if_asked`. On these errors the
    directory is unchanged.
    """
    data_dir = config.data_dir
    quorum_recovery.begin_if_asked(config)
    if (data_dir / _WHOLE).exists():
        _publish(data_dir)
    elif (data_dir / REQUEST_FILE).exists():
        info = backup.verify(data_dir / REQUEST_FILE)
        if config.identity.trust_domain not in ("", info.trust_domain):
            raise InvalidArgument(
                f"the backup belongs to trust domain {info.trust_domain}, but identity.trust_domain is "
                f"{config.identity.trust_domain}",
                reason="WrongTrustDomain",
                remedy=f"set identity.trust_domain to {info.trust_domain}",
            )
        restore(data_dir / REQUEST_FILE, data_dir, coordinator_id=config.id)
    elif (data_dir / recovered.SEGMENTS_FILE).exists():
        raise Corrupt(
            f"the recovery into {data_dir} was interrupted", reason="BackupMissing", remedy="run the same command again"
        )
    pending = data_dir / PENDING_FILE
    return backup.decode_header(pending.read_bytes()) if pending.exists() else None


def restore(path: Path, data_dir: Path, *, coordinator_id: str) -> BackupInfo:
    """Restores the backup at `path` into an empty data directory, as a new cluster with only this coordinator. Blocks.
    See the module.

    Raises Corrupt (nothing was restored), FailedPrecondition (DataDirNotEmpty, BackupTooNew, OldCoordinatorsRun),
    InvalidArgument (CoordinatorIdUsed), DiskFull, OSError.
    """
    known = {path.name for path in data_dir.iterdir() if quorum_recovery.may_stay(path.name)}
    if (data_dir / recovered.SEGMENTS_FILE).exists():
        known |= {recovered.SEGMENTS_FILE, recovered.FILE, recovered.STAGING}
    backup.refuse_used(
        data_dir, except_for=frozenset({REQUEST_FILE, LOCK_FILE, FORCE_FILE, MARKER_FILE, _DRAFT}) | known
    )
    draft = data_dir / _DRAFT
    shutil.rmtree(draft, ignore_errors=True)
    try:
        info, index = _extract(path, draft, coordinator_id)
    except BaseException:
        shutil.rmtree(draft, ignore_errors=True)
        raise
    write_private(draft / RESTORED_FILE, b"")
    write_private(draft / PENDING_FILE, backup.encode_header(info))
    draft.rename(data_dir / _WHOLE)
    sync_directory(data_dir)
    _publish(data_dir)
    log.warning(
        "restore.done", source=str(path), index=info.index, continues_at=index, term=info.term,
        state_hash=info.state_hash, trust_domain=info.trust_domain,
    )  # fmt: skip
    return info


def _extract(path: Path, draft: Path, coordinator_id: str) -> tuple[BackupInfo, int]:
    """Unpacks and checks a backup in `draft`, and returns its header and the index at which the log continues."""
    info = backup.extract(path, draft)
    if info.schema > SCHEMA:
        raise FailedPrecondition(
            f"the backup requires log schema {info.schema}, but this coordinator supports up to schema {SCHEMA}",
            reason="BackupTooNew",
            remedy=f"restore it with version {info.version} or later",
        )
    found = {str(file.relative_to(draft)) for file in draft.rglob("*") if file.is_file()} - {STATE, TABLES}
    mismatched = found - set(IDENTITY_FILES) or set(IDENTITY_FILES) - IDENTITY_OPTIONAL - found
    if mismatched:
        raise _unusable(path, f"its identity files are not those of a coordinator: {', '.join(sorted(mismatched))}")
    with gc_tuning.paused():
        state, _, _ = states.decode((draft / STATE).read_bytes())
        if state.trust_domain != info.trust_domain:
            raise _unusable(path, f"its state belongs to trust domain {state.trust_domain}")
        # Hashing the decoded state shows whether this version dropped fields that it does not know.
        if states.state_hash(state) != info.state_hash:
            raise _unusable(path, "this version does not understand all of its state")
        index = info.index + REVISION_GAP
        _place_tables(path, draft, rows_index=state.rows_index, index=index)
        if (recovery := recovered.read(draft.parent)) is not None:
            state, info = copy_replay.replay(draft, state, info, recovery)
            index = recovery.first_index
            former = (record.api_addresses for record in state.coordinators.values() if not record.removed)
            write_private(
                draft / recovered.FILE, replace(recovery, former=tuple(sorted(set().union(*former)))).encode()
            )
        elif later := fence.superseded_by(draft.parent):
            index = histories.first_index(seen=max(later, info.index), now_ms=time.time_ns() // 1_000_000)
        if (draft.parent / MARKER_FILE).exists():
            transition = Transition(state, index=index, now_ms=info.created_at_ms, actor="", request_id="")
            suspend(transition, SuspendOffsiteTarget(info.created_at_ms))
            state = transition.state
        known = state.coordinators.get(coordinator_id)
        if known is not None and known.removed:
            raise InvalidArgument(
                f"coordinator {coordinator_id} was removed from this fabric; its id cannot be reused",
                reason="CoordinatorIdUsed",
                remedy="set id to one that this fabric has never used",
            )
        body = states.encode(state, index=index, term=info.term)
    stale_members.refuse_running(state, draft.parent, root=draft / AUTHORITY / "root.pem")
    Snapshots(OsFilesystem(), draft / LOG / "snapshots").save(StoredSnapshot(index, info.term, body))
    (draft / STATE).unlink()
    return info, index


def _place_tables(path: Path, draft: Path, *, rows_index: int, index: int) -> None:
    """Checks the backup's tables, and moves them into the draft's log. The restored fabric continues at `index`."""
    if not (draft / TABLES).exists():
        if rows_index:
            log.warning("restore.no_tables", source=str(path), cause="the client that took it asked for format 1")
            offline.create_empty(draft / LOG, index=rows_index)
        return
    with closing(offline.table_file(draft / LOG)) as file:
        try:
            found = file.examine(draft / TABLES)
        except Corrupt as error:
            raise _unusable(path, "its tables are damaged") from error
        if not rows_index <= found <= index:
            raise _unusable(path, f"its tables are of entry {found}, which does not fit its state")
        file.filesystem.make_dir(file.path.parent)
        file.replace(draft / TABLES)
    sync_directory(draft)


def _publish(data_dir: Path) -> None:
    """Moves the completed restore into place. Safe to repeat after an interruption."""
    whole = data_dir / _WHOLE
    for made in sorted(whole.iterdir()):
        made.rename(data_dir / made.name)
    sync_directory(data_dir)
    for name in (REQUEST_FILE, FORCE_FILE, recovered.SEGMENTS_FILE, fence.FILE):
        (data_dir / name).unlink(missing_ok=True)
    whole.rmdir()
    sync_directory(data_dir)


async def after_restore(store: Store[State], info: BackupInfo, own_id: str, *, data_dir: Path) -> None:
    """Removes the old coordinators from the restored fabric and records an event, once this coordinator has announced
    itself. The restored coordinator runs it in the background; the next start repeats it if it is interrupted. Raises
    as `Store.propose` does."""
    await _wait_until_announced(store, own_id)
    actor = f"coordinator/{own_id}"
    # Request ids must be stable across retries. They must also differ between restores, because the state may still
    # cache an earlier restore's results.
    origin = f"restore/{info.state_hash[:32]}/{info.created_at_ms}"
    description = f"restored from a backup of index {info.index}; later changes are lost"
    if (recovery := recovered.read(data_dir)) is not None:
        moment = datetime.fromtimestamp(recovery.at_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        description = (
            f"recovered from {recovery.source} with every change up to {moment}, index {info.index}; later changes "
            "are lost, so repeat any later removal of a node and revocation of a user or token"
        )
    known = store.snapshot.state.coordinators
    for name in sorted(known):
        if name != own_id and not known[name].removed:
            await store.propose(RemoveCoordinator(name), actor=actor, request_id=f"{origin}/remove/{name}")
    await store.propose(
        RecordEvent(
            type="cluster.restored",
            severity=Severity.WARNING,
            resource=actor,
            description=description,
            metadata={
                "index": str(info.index),
                "term": str(info.term),
                "state_hash": info.state_hash,
                "created_at_ms": str(info.created_at_ms),
                "version": info.version,
            },
        ),
        actor=actor,
        request_id=f"{origin}/event",
    )
    (data_dir / PENDING_FILE).unlink(missing_ok=True)
    sync_directory(data_dir)
    log.info("restore.finished", index=info.index, coordinator=own_id)


async def _wait_until_announced(store: Store[State], own_id: str) -> None:
    """Waits until this coordinator has a record in the replicated state."""
    while own_id not in store.snapshot.state.coordinators:
        with suppress(WatchLagged, Compacted), closing(store.watch()) as batches:
            while own_id not in store.snapshot.state.coordinators:
                await anext(batches)


def _unusable(path: Path, cause: str) -> Corrupt:
    return Corrupt(
        f"{path} cannot be restored: {cause}", reason="BackupDamaged", remedy="use another backup; nothing was changed"
    )
