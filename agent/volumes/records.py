"""Reads and writes `volume.json`, the record of each volume below one directory."""

import errno
import json
import re
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk import filesystems
from cloudless.host.files import write_private

UID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_FILE: Final = "volume.json"
_FORMAT: Final = 1  # of the record and the directory's layout; also of a record that states none
PLAIN_FORMAT: Final = 2  # of a plain volume only, so that the last release still opens the others


@dataclass(frozen=True, slots=True)
class Record:
    namespace: str
    name: str
    filesystem: str
    size_bytes: int  # the file system's size; the image is larger during growth. Thin: its last known use
    epoch: int = 0
    format: int = _FORMAT
    stated_bytes: int = 0  # of a plain volume, whose `size_bytes` is its last known use; 0: it is thin

    @property
    def is_measured(self) -> bool:
        """Returns whether it shares a file system, so that only a walk finds its use."""
        return self.filesystem in (filesystems.POOL, filesystems.PLAIN)

    def save(self, directory: Path) -> None:
        fields = asdict(self)
        if self.format < PLAIN_FORMAT:
            del fields["stated_bytes"]
        write_private(directory / _FILE, json.dumps(fields).encode())


class Records:
    """Caches the records, so each is read once. The caller holds the volume's lock. Methods raise OSError."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._known: dict[str, Record] = {}

    def directory(self, uid: str) -> Path:
        """Returns the path of the volume's directory, and raises OSError for a malformed uid."""
        if not UID.fullmatch(uid):
            raise OSError(errno.EINVAL, f"{uid!r:.80} is not a volume uid")
        return self._root / uid

    def thin_uids(self) -> list[str]:
        return [uid for uid, record in list(self._known.items()) if record.filesystem == filesystems.POOL]

    def forget(self, uid: str) -> None:
        self._known.pop(uid, None)

    def get(self, uid: str) -> Record:
        """Returns the volume's cached record; raises OSError if it is missing, damaged or too new."""
        if uid not in self._known:
            path = self.directory(uid) / _FILE
            try:
                fields = json.loads(path.read_bytes())
                if (found := dict(fields).get("format", _FORMAT)) > PLAIN_FORMAT:
                    raise OSError(errno.ENOTSUP, f"{path} has format {found}, which needs a newer agent; upgrade it")
                namespace, name, kind = (str(fields[key]) for key in ("namespace", "name", "filesystem"))
                if kind not in (filesystems.XFS, filesystems.EXT4, filesystems.POOL, filesystems.PLAIN):
                    raise ValueError(kind)
                size_bytes, epoch, stated_bytes = fields["size_bytes"], fields["epoch"], fields.get("stated_bytes", 0)
                self._known[uid] = Record(namespace, name, kind, int(size_bytes), int(epoch), found, int(stated_bytes))
            except ValueError, LookupError, TypeError:
                raise OSError(errno.EINVAL, f"{path} is damaged") from None
        return self._known[uid]

    def write(self, uid: str, record: Record) -> None:
        record.save(self._root / uid)
        self._known[uid] = record
