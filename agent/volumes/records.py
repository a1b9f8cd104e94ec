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


@dataclass(frozen=True, slots=True)
class Record:
    namespace: str
    name: str
    filesystem: str
    size_bytes: int  # the file system's size; the image is larger during growth. Thin: its last known use
    epoch: int = 0
    format: int = _FORMAT

    def save(self, directory: Path) -> None:
        write_private(directory / _FILE, json.dumps(asdict(self)).encode())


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
                if (found := dict(fields).get("format", _FORMAT)) > _FORMAT:
                    raise OSError(errno.ENOTSUP, f"{path} has format {found}, which needs a newer agent; upgrade it")
                namespace, name, kind = (str(fields[key]) for key in ("namespace", "name", "filesystem"))
                if kind not in (filesystems.XFS, filesystems.EXT4, filesystems.POOL):
                    raise ValueError(kind)
                self._known[uid] = Record(namespace, name, kind, int(fields["size_bytes"]), int(fields["epoch"]))
            except ValueError, LookupError, TypeError:
                raise OSError(errno.EINVAL, f"{path} is damaged") from None
        return self._known[uid]

    def write(self, uid: str, record: Record) -> None:
        record.save(self._root / uid)
        self._known[uid] = record
