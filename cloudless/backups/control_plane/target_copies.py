"""Manages the coordinators' backups at the off-site target: uploaded backups (`remote`) with names of their own:

    fabric-TIME-target.FABRIC.INDEX.backup.enc

FABRIC tells apart the fabrics that share a prefix, and INDEX is the backup's last log entry. Everything here blocks.
"""

import hashlib
import re
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.backups.control_plane import file_format, remote
from cloudless.backups.control_plane.file_format import BackupInfo
from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.errors import Corrupt
from cloudless.s3.endpoint import S3Directory

MARKER_FILE: Final = "from-target"  # in a data directory whose backup came from an off-site target
KEEP_RECENT, KEEP_DAYS = 3, 7
_NAME: Final = re.compile(r"fabric-(\d{8}T\d{6}Z)-target\.([0-9a-f]{8})\.(\d{1,19})\.backup\.enc")


class Copy(NamedTuple):
    entry: int
    time: str
    fabric: str

    @property
    def name(self) -> str:
        return f"fabric-{self.time}-target.{self.fabric}.{self.entry}.backup.enc"


def fabric_of(credentials_name: str) -> str:
    """Returns the fabric's id in names: a hash of the random name of its sealed credentials, which a restore keeps."""
    return hashlib.sha256(credentials_name.encode()).hexdigest()[:8]


def copy_of(info: BackupInfo, fabric: str) -> Copy:
    return Copy(info.index, f"{datetime.fromtimestamp(info.created_at_ms // 1000, UTC):%Y%m%dT%H%M%SZ}", fabric)


def parse(name: str) -> Copy | None:
    """Returns the copy that an object's name stands for, or None for any other name."""
    return Copy(int(match[3]), match[1], match[2]) if (match := _NAME.fullmatch(name)) else None


def listed(objects: S3Directory) -> list[Copy]:
    """Lists the copies of all fabrics, each fabric's newest last."""
    return sorted(filter(None, map(parse, objects.sizes("fabric-"))))


def surplus(copies: Iterable[Copy], written: Copy) -> list[Copy]:
    """Returns the copies to delete once `written` is stored. Those of other fabrics, or from before a restore, stay."""
    history = (written.fabric, written.entry // REVISION_GAP)
    own = sorted(copy for copy in copies if (copy.fabric, copy.entry // REVISION_GAP) == history and copy <= written)
    first_of_day = {copy.time[:8]: copy for copy in reversed(own)}
    return [copy for copy in own[:-KEEP_RECENT] if copy not in list(first_of_day.values())[:KEEP_DAYS]]


def store(objects: S3Directory, copy: Copy, pieces: Iterable[bytes], password: str) -> None:
    """Uploads a backup, reads it back, and then deletes the surplus. Raises Corrupt, and the bucket's errors."""
    objects.upload(copy.name, remote.encrypt(pieces, password))
    for _ in remote.decrypt(objects.download(copy.name), password):
        pass
    for old in surplus(listed(objects), copy):
        objects.delete(old.name)


def fetch(objects: S3Directory, copy: Copy, password: str, path: Path) -> BackupInfo:
    """Writes the decrypted backup to `path`. Raises Corrupt, and the bucket's errors."""
    with file_format.BackupWriter(path) as writer:
        for piece in remote.decrypt(objects.download(copy.name), password):
            writer.write(piece)
        info = writer.finish()
    if copy_of(info, copy.fabric) != copy:  # with the bucket's keys alone, an old copy can be made to look new
        raise Corrupt(f"{copy.name} was written under another name", reason="BackupDamaged")
    return info
