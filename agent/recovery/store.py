"""Stores the files of recovery copies (`control_plane.parts`). The leader decides which ones the node keeps."""

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.recovery_key import key_id
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import Corrupt, DiskFull, InvalidArgument
from cloudless.host import disk_room
from cloudless.host.files import make_private_directory, put_in_place, write_private

DIRECTORY: Final = "recovery"  # in the agent's data directory
_CARD: Final = "card"
_PARTIAL: Final = ".partial"
_BLOCK_BYTES: Final = 4096  # the least that a file occupies


class RecoveryStore:
    """Stores recovery files. Every method blocks, and may raise OSError. A listed file is complete and synced, and
    never changes."""

    def __init__(self, data_dir: Path) -> None:
        self.directory = data_dir / DIRECTORY

    def sizes(self) -> dict[str, int]:
        """Returns the sizes of the complete files, by name."""
        return {name: size for name, size in self._all_sizes().items() if parts.parse(name)}

    def path(self, name: str) -> Path:
        """Returns a file's path. Raises InvalidArgument unless `name` is that of a part."""
        if parts.parse(name) is None:
            raise InvalidArgument("this is not the name of a recovery file", reason="BadRecoveryFile")
        return self.directory / name

    def card(self) -> pb.RecoveryCard:
        """Returns the stored recovery card; an empty one if the node has none."""
        try:
            card: pb.RecoveryCard = pb.RecoveryCard.FromString((self.directory / _CARD).read_bytes())
        except FileNotFoundError, DecodeError:
            return pb.RecoveryCard()
        return card

    def put_card(self, card: pb.RecoveryCard) -> None:
        """Stores the card, keeping the verify key of a former recovery key as long as the node has files for it."""
        present, held = self.card(), {name.partition("-")[0] for name in self.sizes()}
        former = [key for key in present.verify_keys if key_id(key) in held and key not in card.verify_keys]
        merged = pb.RecoveryCard()
        merged.CopyFrom(card)
        merged.verify_keys.extend(former)
        if merged != present:
            make_private_directory(self.directory)
            write_private(self.directory / _CARD, merged.SerializeToString())

    def delete(self, names: Iterable[str]) -> None:
        for name in names:
            self.path(name).unlink(missing_ok=True)

    def begin(self, files: Sequence[pb.RecoveryFile], *, room_bytes: int) -> list[IncomingFile]:
        """Prepares to receive the files that are missing. At most one base and one segment are partial at a time.
        Raises DiskFull if they exceed `room_bytes`, or would nearly fill the disk; InvalidArgument."""
        make_private_directory(self.directory)
        incoming = [IncomingFile(self.path(file.name), file) for file in files if not self.path(file.name).exists()]
        resumed, kinds = {entry.partial for entry in incoming}, {Path(file.name).suffix for file in files}
        for kind in kinds:
            for abandoned in set(self.directory.glob(f"*{kind}{_PARTIAL}")) - resumed:
                abandoned.unlink(missing_ok=True)
        needed_bytes = sum(entry.file.size_bytes - entry.offset for entry in incoming)
        used_bytes = sum(max(size, _BLOCK_BYTES) for size in self._all_sizes().values())
        if used_bytes + needed_bytes > room_bytes:
            raise DiskFull(
                f"the copy needs {format_bytes(used_bytes + needed_bytes)}, but the owner lends "
                f"{format_bytes(room_bytes)}",
                remedy="raise owner.recovery_disk on the node",
            )
        usage = shutil.disk_usage(self.directory)
        if disk_room.nearly_full(free_bytes=usage.free - needed_bytes, total_bytes=usage.total):
            raise DiskFull(f"the disk of {self.directory} is nearly full", remedy="free space on the node")
        return incoming

    def _all_sizes(self) -> dict[str, int]:
        """Returns the size of every file in the directory by name, or nothing if it is missing."""
        found = {}
        with contextlib.suppress(FileNotFoundError), os.scandir(self.directory) as entries:
            for entry in entries:
                with contextlib.suppress(FileNotFoundError):  # deleted meanwhile
                    found[entry.name] = entry.stat().st_size
        return found


class IncomingFile:
    """Holds a file in transfer, which resumes at `offset` after an interruption."""

    def __init__(self, path: Path, file: pb.RecoveryFile) -> None:
        self.file = file
        self.partial = path.with_name(path.name + _PARTIAL)
        self.offset = self.partial.stat().st_size if self.partial.exists() else 0
        self._path = path

    def append(self, data: bytes) -> None:
        """Appends the data to the partial file, and advances the offset."""
        with self.partial.open("ab") as file:
            file.write(data)
        self.offset += len(data)

    def finish(self) -> None:
        """Verifies the file's digest and puts it in place. Raises Corrupt, as after a power cut in an earlier transfer;
        the next one then starts again."""
        with self.partial.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").digest()
        if digest != self.file.sha256:
            self.partial.unlink()
            raise Corrupt(f"{self.file.name} arrived damaged", reason="RecoveryCopyDamaged")
        put_in_place(self.partial, self._path)
