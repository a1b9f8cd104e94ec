"""Recovers from a permanent loss of quorum: a surviving coordinator starts a new cluster from its whole log.

Without a quorum, the survivor cannot know which of its last entries are committed, and serves only its last snapshot.
Recovery applies every entry, which includes all acknowledged writes that reached this member. It turns the log into a
backup and restores that in place. `control_plane.recovery` writes the request; the files appear in this order:

    DATA_DIR/
      recover.request          the request
      survivor.backup          a complete backup of this member's data
      before-recovery-INDEX/   the previous contents of the directory, except scheduled backups
      restore.backup           survivor.backup, renamed; from here on it is a normal restore (`restore`)

If a start is interrupted at any point, the next one completes the recovery.
"""

import hashlib
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import structlog

from cloudless import __version__
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery, recovery_key
from cloudless.backups.control_plane.file_format import BackupInfo, BackupWriter
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.backup import fence, schedule
from cloudless.coordinator.cluster import join, stale_members
from cloudless.coordinator.core import versions
from cloudless.coordinator.fsm import snapshot as states
from cloudless.coordinator.tables import offline
from cloudless.coordinator.wal import gc_tuning
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.host.files import make_private_directory, sync_directory
from cloudless.identity.certificates import load_certificate, trust_domain_of

LEFT: Final = "before-recovery-"

_SAVED: Final = "survivor.backup"
_FOLDER: Final = "log"

log = structlog.get_logger(__name__)


def begin_if_asked(config: CoordinatorConfig) -> None:
    """Turns a recovery request into a restore request. Blocks; call it with the data directory locked.

    Raises Corrupt, DiskFull, OSError; FailedPrecondition: NothingToRecover, OldCoordinatorsRun, MemberRemoved,
    CoordinatorTooOld. On these errors the directory is unchanged.
    """
    data_dir = config.data_dir
    request, saved = data_dir / recovery.REQUEST_FILE, data_dir / _SAVED
    info = backup.verify(saved) if saved.exists() else None
    if info is not None and not (data_dir / f"{LEFT}{info.index}").exists():
        saved.unlink()  # nothing was moved yet, and the log may have grown since
        info = None
    if info is None and not request.exists():
        return
    if not (data_dir / backup.REQUEST_FILE).exists():
        with ExitStack() as temporaries:
            info = info or _write_backup(config, saved, temporaries)
        _move_away(data_dir, data_dir / f"{LEFT}{info.index}")
        saved.rename(data_dir / backup.REQUEST_FILE)
        sync_directory(data_dir)
        log.warning("recovery.begun", index=info.index, term=info.term, state_hash=info.state_hash)
    request.unlink(missing_ok=True)  # from here on, the recovery no longer needs the request
    sync_directory(data_dir)


def _write_backup(config: CoordinatorConfig, path: Path, temporaries: ExitStack) -> BackupInfo:
    """Replays this member's whole log, and writes the result as a backup, unless a check forbids the recovery."""
    data_dir = config.data_dir
    as_before = f"to cancel the recovery, remove {data_dir / recovery.REQUEST_FILE}"
    identity = join.read_identity(data_dir)
    if lacking := set(join.IDENTITY_FILES) - join.IDENTITY_OPTIONAL - set(identity):
        raise Corrupt(
            f"{data_dir} lacks {', '.join(sorted(lacking))}, which recovery requires",
            reason="IdentityMissing",
            remedy=f"restore a backup; {as_before}",
        )
    root = data_dir / join.AUTHORITY / "root.pem"
    trust_domain = trust_domain_of(load_certificate(root))
    with gc_tuning.paused():
        replayed = offline.replayed(data_dir / _FOLDER, trust_domain=trust_domain)
        state, index, term, tables = temporaries.enter_context(replayed)
        encoded = states.encode(state, index=0, term=0)
    if not state.users:
        raise FailedPrecondition(
            f"the log in {data_dir / _FOLDER} contains no fabric yet",
            reason="NothingToRecover",
            remedy=f"recover another survivor, or restore a backup; {as_before}",
        )
    own = state.coordinators.get(config.id)
    if own is not None and own.removed:
        raise FailedPrecondition(
            f"coordinator {config.id} was removed from the fabric, which has continued without it",
            reason="MemberRemoved",
            remedy=f"recover another survivor, or restore a backup; {as_before}",
        )
    stale_members.refuse_running(state, data_dir, root=root, instead=as_before)
    written = max(file.stat().st_mtime for file in (data_dir / _FOLDER / "wal").glob("*.wal"))
    info = BackupInfo(
        trust_domain=state.trust_domain,
        index=index,
        term=term,
        state_hash=hashlib.sha256(encoded).hexdigest(),
        created_at_ms=int(written * 1000),
        version=__version__,
        schema=versions.schema_of_all(state),
        engine=config.store.engine,
    )
    with BackupWriter(path) as writer:
        for piece in backup.pieces(info, encoded, identity, tables):
            writer.write(piece)
        return writer.finish()


def _move_away(data_dir: Path, target: Path) -> None:
    """Moves the data directory's contents to `target`. Safe to repeat after an interruption."""
    make_private_directory(target)
    stay = {backup.LOCK_FILE, backup.FORCE_FILE, recovery.REQUEST_FILE, _SAVED}
    for path in sorted(data_dir.iterdir()):
        if path.name not in stay and not may_stay(path.name):
            path.rename(target / path.name)
    sync_directory(target)
    sync_directory(data_dir)


def may_stay(name: str) -> bool:
    """Returns whether a restore target may contain this entry: scheduled backups, data set aside by a recovery, the
    index of a later history, which the restored log must pass, or a recovery key that the user has not saved yet."""
    return name in (schedule.FOLDER, fence.FILE, recovery_key.FILE) or name.startswith(LEFT)
