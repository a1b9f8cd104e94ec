"""Stores artifacts in a coordinator's data directory, as `artifacts/SCOPE/GROUP/NAME.PART`.

A part's file has a format byte, the CRC-32 of its data in four bytes, and the data.
"""

import contextlib
import hashlib
import re
import shutil
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from cloudless.batch.core import artifacts
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.errors import InvalidArgument, NotFound, ResourceExhausted, Unavailable
from cloudless.host import disk_room
from cloudless.host.files import make_private_directory, write_atomic

FORMAT: Final = b"\x01"
_SCOPE: Final = re.compile(r"[0-9]{1,19}-[0-9a-f]{16}")


def scope_of(version: WorkflowVersion) -> str:
    """Returns a workflow's artifact scope, which is the same for all its versions but not for a later workflow of its
    name."""
    return f"{version.first_uid}-{hashlib.sha256(f'{version.namespace}/{version.name}'.encode()).hexdigest()[:16]}"


def _header(data: bytes | memoryview) -> bytes:
    """Returns the file header for the data: the format marker and its CRC-32."""
    return FORMAT + zlib.crc32(data).to_bytes(4)


class ArtifactFiles:
    """Reads and writes the files of parts. The methods block, and raise InvalidArgument for a bad name and Unavailable
    for an error of the disk."""

    def __init__(self, root: Path) -> None:
        self._root = root

    @classmethod
    def of(cls, config: CoordinatorConfig) -> ArtifactFiles:
        return cls(config.data_dir / "artifacts")

    def put(self, scope: str, name: str, part: int, data: bytes, *, is_input: bool) -> None:
        """Writes a part durably. Raises ResourceExhausted if the disk is too full: for inputs earlier than for results,
        which must fit for a batch to go on."""
        path = self._path(scope, name, part)
        if not 0 < len(data) <= artifacts.PART_BYTES:
            raise InvalidArgument(f"a part has 1 to {artifacts.PART_BYTES} bytes", reason="BadArtifact")
        with _explained():
            usage = shutil.disk_usage(self._root.parent)
            kept_bytes = disk_room.reserve_bytes(usage.total) * (3 if is_input else 2)
            if usage.free - len(data) < kept_bytes:
                raise ResourceExhausted(
                    f"the coordinator's disk has {usage.free / 1e9:.1f} GB free, and keeps {kept_bytes / 1e9:.1f} GB",
                    reason=artifacts.NO_ROOM,
                    remedy="collect or cancel other batches, or free space on that disk",
                )
            make_private_directory(self._root)
            path.parent.mkdir(parents=True, exist_ok=True)
            write_atomic(path, _header(data) + data, durable=True)

    def get(self, scope: str, name: str, part: int, offset: int, length: int) -> bytes:
        """Reads a range of a part; a `length` of 0 reads to the end. Raises NotFound, also for a damaged part."""
        if offset < 0 or length < 0:
            raise InvalidArgument("offset and length must not be negative", reason="BadArtifact")
        with _explained(), contextlib.suppress(FileNotFoundError):
            stored = memoryview(self._path(scope, name, part).read_bytes())
            if stored[:5] == _header(data := stored[5:]):
                return bytes(data[offset : offset + length if length else None])
        raise NotFound(f"part {part} of artifact {name} is not stored, or is damaged", reason=artifacts.MISSING)

    def delete(self, scope: str, names: Iterable[str]) -> None:
        """Deletes the named artifacts and groups."""
        for name in names:
            if artifacts.GROUP.fullmatch(name):
                shutil.rmtree(self._directory(scope) / name, ignore_errors=True)
                continue
            path = self._path(scope, name, 0)
            with _explained():
                for file in path.parent.glob(f"{path.stem}.*"):
                    file.unlink(missing_ok=True)

    def scopes(self) -> dict[str, float]:
        """Returns the time of each scope's last write, in seconds."""
        with _explained(), contextlib.suppress(FileNotFoundError):
            found = (entry for entry in self._root.iterdir() if _SCOPE.fullmatch(entry.name))
            return {
                directory.name: max(path.stat().st_mtime for path in (directory, *directory.iterdir()))
                for directory in found
            }
        return {}

    def groups(self, scope: str) -> list[str]:
        """Returns the names of the scope's groups, or an empty list if it has no directory."""
        with _explained(), contextlib.suppress(FileNotFoundError):
            return [group.name for group in self._directory(scope).iterdir()]
        return []

    def delete_scope(self, scope: str) -> None:
        shutil.rmtree(self._directory(scope), ignore_errors=True)

    def _directory(self, scope: str) -> Path:
        """Returns the scope's directory without creating it; raises InvalidArgument for a malformed scope."""
        if not _SCOPE.fullmatch(scope):
            raise InvalidArgument(f"{scope[:80]!r} is not a scope of artifacts", reason="BadArtifact")
        return self._root / scope

    def _path(self, scope: str, name: str, part: int) -> Path:
        """Returns the path of an artifact's part; raises InvalidArgument for a bad name or part number."""
        if not artifacts.NAME.fullmatch(name) or not 0 <= part < artifacts.PARTS_MAX:
            remedy = "write GROUP/NAME, with lower-case letters, digits and hyphens; an artifact has at most 1 TiB"
            raise InvalidArgument(f"there is no part {part} of {name[:140]!r}", reason="BadArtifact", remedy=remedy)
        return self._directory(scope) / f"{name}.{part}"


@contextlib.contextmanager
def _explained() -> Iterator[None]:
    """Turns an OSError into Unavailable (FileUnusable)."""
    try:
        yield
    except OSError as error:
        what = f"cannot use the coordinator's artifacts: {error.strerror}"
        raise Unavailable(what, reason="FileUnusable", remedy="check its disk") from error
