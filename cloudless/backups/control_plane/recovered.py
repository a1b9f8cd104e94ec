"""Manages the files through which `cloudlessctl backup restore-fabric` hands a recovery copy to a coordinator.

DATA_DIR/
  restore.segments   the copy's segments in plaintext: each a 4-byte length and a `RecoverySegment`
  recovered.json     `Recovered`; stays, because the coordinator keeps fencing its predecessors
  restore.backup     the copy's base; written last, so it marks the request as complete (`file_format`)
"""

import dataclasses
import json
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.api.v1.recovery_copy_pb2 import RecoverySegment
from cloudless.backups.control_plane.file_format import FORCE_FILE, LOCK_FILE, REQUEST_FILE, refuse_used
from cloudless.errors import Corrupt
from cloudless.host import portable
from cloudless.host.files import PRIVATE_DIRECTORY, PRIVATE_FILE, make_private_directory, put_in_place

FILE: Final = "recovered.json"
SEGMENTS_FILE: Final = "restore.segments"
STAGING: Final = ".recovering"
_LENGTH_BYTES: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """Describes a recovery, whose copy ends at entry `index` and has every write acknowledged before `at_ms`."""

    index: int
    at_ms: int
    source: str
    first_index: int  # see `histories.first_index`
    recovered_at_ms: int
    former: tuple[str, ...] = ()  # host:port of the former coordinators; the first start adds them
    contacts: Mapping[str, str] = field(default_factory=dict)  # where each node takes calls (host:port), by its id

    def encode(self) -> bytes:
        return json.dumps(dataclasses.asdict(self)).encode()


def read(data_dir: Path) -> Recovered | None:
    """Returns the record of the recovery that this coordinator began with, or None. Raises Corrupt, OSError."""
    try:
        found = Recovered(**json.loads((data_dir / FILE).read_bytes()))
    except FileNotFoundError:
        return None
    except (ValueError, TypeError) as error:
        raise Corrupt(
            f"{data_dir / FILE} is damaged: {error}",
            reason="BackupDamaged",
            remedy="if this coordinator has run before, delete the file; otherwise repeat the recovery",
        ) from None
    return dataclasses.replace(found, former=tuple(found.former))


@contextmanager
def staging(data_dir: Path) -> Iterator[Path]:
    """Yields the path of a temporary directory for the plaintext. `data_dir` must be absent, empty, or have only an
    earlier attempt. Raises FailedPrecondition (DataDirNotEmpty), OSError."""
    make_private_directory(data_dir.resolve())  # systemd makes it a symlink, whose target may have been removed
    earlier = {FILE, SEGMENTS_FILE, REQUEST_FILE} if (data_dir / SEGMENTS_FILE).exists() else set()
    refuse_used(data_dir, except_for=frozenset({LOCK_FILE, FORCE_FILE, STAGING, *earlier}))
    data_dir.chmod(PRIVATE_DIRECTORY)
    shutil.rmtree(data_dir / STAGING, ignore_errors=True)
    try:
        yield data_dir / STAGING
    finally:
        shutil.rmtree(data_dir / STAGING, ignore_errors=True)


def place(plaintext: Path, data_dir: Path, record: Recovered, *, force: bool) -> None:
    """Moves a copy from below `staging` into place, for the directory's owner. Raises OSError."""
    (plaintext / FILE).write_bytes(record.encode())
    (plaintext / FORCE_FILE).touch()
    (data_dir / REQUEST_FILE).unlink(missing_ok=True)
    owner = data_dir.stat()
    for name in (SEGMENTS_FILE, FILE, *([FORCE_FILE] if force else []), REQUEST_FILE):
        (plaintext / name).chmod(PRIVATE_FILE)
        if portable.POSIX and os.geteuid() == 0:
            os.chown(plaintext / name, owner.st_uid, owner.st_gid)
        put_in_place(plaintext / name, data_dir / name)


def framed(segment: bytes) -> bytes:
    return len(segment).to_bytes(_LENGTH_BYTES) + segment


def segments(path: Path) -> Iterator[RecoverySegment]:
    """Yields the segments in a file of length-prefixed ones. Raises Corrupt, OSError."""
    with path.open("rb") as file:
        while length := file.read(_LENGTH_BYTES):
            try:
                yield RecoverySegment.FromString(file.read(int.from_bytes(length)))
            except DecodeError:
                raise Corrupt(f"{path} is damaged", reason="BackupDamaged", remedy="repeat the recovery") from None
