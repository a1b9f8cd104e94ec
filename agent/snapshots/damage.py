"""Keeps the report on a copy's damaged files in `UID/damage.json`. Workers write it, and the agent passes it on."""

import contextlib
import dataclasses
import fcntl
import hashlib
import json
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_damage import FILES_MAX, INTACT, PATH_LENGTH_MAX, DamagedFile, DamageReport
from cloudless.host.files import write_private

DAMAGE_FILE: Final = "restore.damage"  # the files that the last restore could not read
_FILE: Final = "damage.json"
_LOCK: Final = "checksums.lock"
_NONE: Final = DamageReport(INTACT)


def report(
    files: Sequence[tuple[tuple[bytes, ...], int, bool]], *, missing: int, lost: Sequence[tuple[bytes, ...]] = ()
) -> DamageReport:
    """Builds the report on a copy's damaged and missing files. `files`: the path of each, its damaged bytes, and
    whether that may be a write. `lost`: the paths of those that are missing."""
    if not files and not missing:
        return _NONE
    ordered = sorted(files)
    listed = tuple(DamagedFile(shown(path), size, uncertain) for path, size, uncertain in ordered[:FILES_MAX])
    digest = hashlib.sha256(repr((ordered, missing, *lost)).encode()).hexdigest()[:16]
    paths = tuple(map(shown, lost[:FILES_MAX]))
    return DamageReport(digest, listed, len(files), missing, sum(file[2] for file in files), paths)


def shown(path: tuple[bytes, ...]) -> str:
    """Returns the path from the volume's root as printable text, keeping only the end of a long one."""
    text = "/" + b"/".join(path[1:]).decode(errors="backslashreplace")
    return "".join(char if char.isprintable() else "?" for char in text)[-PATH_LENGTH_MAX:]


def read(volume: Path) -> DamageReport:
    """Returns the damage report in the copy's directory `volume`; an intact one if there is none or it is
    unreadable."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        fields = json.loads((volume / _FILE).read_bytes())
        fields["missing_paths"] = tuple(fields.get("missing_paths", ()))
        return DamageReport(**fields | {"files": tuple(DamagedFile(**file) for file in fields["files"])})
    return _NONE


def recall_damage(work: Path, progress: Progress) -> None:
    """Reports the damage of the last restore again, as after a restart of the agent. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        progress.damaged_files, progress.damaged_paths = json.loads((work / DAMAGE_FILE).read_bytes())


def write(volume: Path, found: DamageReport) -> None:
    """Stores the damage report, or deletes it if the copy is intact. On a full disk, the earlier report stays."""
    with contextlib.suppress(OSError):
        if found == _NONE:
            (volume / _FILE).unlink(missing_ok=True)
        elif found != read(volume):
            write_private(volume / _FILE, json.dumps(dataclasses.asdict(found)).encode())


@contextlib.contextmanager
def locked(volume: Path) -> Iterator[None]:
    """Holds the report's lock, so that two workers cannot replace a newer report with an older one."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            descriptor = os.open(volume / _LOCK, os.O_RDONLY | os.O_CREAT, 0o600)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
