"""Requests quorum recovery: a surviving coordinator starts a new single-member cluster from its own data.

The request is a file in the data directory of a stopped coordinator, which carries it out at its next start
(`coordinator.backup.quorum_recovery`).
"""

import os
from pathlib import Path
from typing import Final

from cloudless.backups.control_plane.file_format import LOCK_FILE
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.host.files import write_private

REQUEST_FILE: Final = "recover.request"


def ask(data_dir: Path) -> None:
    """Writes the recovery request. Idempotent; blocks. Raises NotFound (LogMissing) if the directory has no coordinator
    log, FailedPrecondition (DataDirectoryInUse) if the coordinator is running, OSError."""
    try:
        found = list((data_dir / "log" / "wal").iterdir())
    except FileNotFoundError, NotADirectoryError:
        found = []
    if not found:
        raise NotFound(
            f"{data_dir} contains no coordinator log",
            reason="LogMissing",
            remedy="run this on the coordinator's machine, with the directory in its data_dir setting; if the log is "
            "lost, restore a backup: cloudlessctl backup restore-fabric",
        )
    _refuse_running(data_dir)
    write_private(data_dir / REQUEST_FILE, b"")


def _refuse_running(data_dir: Path) -> None:
    """Rejects a running coordinator, which would see the request only at some later start."""
    import fcntl  # cloudlessctl also runs on Windows, where no coordinator has a log

    try:
        descriptor = os.open(data_dir / LOCK_FILE, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise FailedPrecondition(
            f"a coordinator is running on {data_dir}",
            reason="DataDirectoryInUse",
            remedy="stop it first: sudo systemctl stop cloudless-coordinator",
        ) from None
    finally:
        os.close(descriptor)  # releases the lock
