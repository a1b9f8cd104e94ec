"""Creates a new fabric's recovery key. It waits in a file for the user, because a daemon's output ends up in logs."""

import asyncio
import contextlib
from pathlib import Path

import structlog

from cloudless.backups.control_plane.recovery_key import FILE, RecoveryKey
from cloudless.coordinator.core.state import State
from cloudless.coordinator.recovery.keys.state import SetRecoveryKey, recovery_key_of
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)


async def create(store: Store[State], data_dir: Path) -> RecoveryKey | None:
    """Generates, saves and registers a recovery key. Returns None if the fabric has one, or cannot get one now;
    `doctor` then asks for it."""
    if recovery_key_of(store.snapshot.state) is not None:
        return None
    key = RecoveryKey.generate()
    try:
        await asyncio.to_thread(write_private, data_dir / FILE, f"{key.text}\n".encode())
        await store.propose(SetRecoveryKey(key.sealing), actor="system/bootstrap")
    except (CloudlessError, OSError) as error:
        log.warning("recovery_key.not_created", cause=str(error), remedy="cloudlessctl backup key")
        return None
    return key


def file_of(data_dir: Path, key_id: str) -> str:
    """Returns the key file's path if it holds this key, else "". Blocks."""
    return str(data_dir / FILE) if _stored_id(data_dir) == key_id else ""


def delete_unless(data_dir: Path, key_id: str) -> None:
    """Deletes the file if it holds another key. Blocks."""
    if _stored_id(data_dir) not in ("", key_id):
        with contextlib.suppress(OSError):
            (data_dir / FILE).unlink()


def _stored_id(data_dir: Path) -> str:
    """Returns the ID of the recovery key in the data directory's file, or "" if it is unusable."""
    try:
        return RecoveryKey.parse((data_dir / FILE).read_text(errors="replace")).id
    except OSError, InvalidArgument:
        return ""
