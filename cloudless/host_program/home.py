"""Manages the program's directory on the host, and the records in it."""

import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.errors import Corrupt

ARCHIVE: Final = "host.pyz"
_RECORD_BYTES_MAX: Final = 2**16


@dataclass(frozen=True, slots=True)
class Installation:
    """Names the guest that this program has created. It touches no other."""

    guest: str  # the name of the Lima instance or WSL distribution; random, and recorded before the guest exists
    node: str = ""  # empty until the guest has joined


class Home:
    """Holds the program's Python, its archive, its records and, on Windows, the guest's disk."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.archive = directory / ARCHIVE
        self.disk = directory / "disk"
        self.log = directory / "service.log"

    def installation(self) -> Installation | None:
        """Returns the record of the created guest, or None if there is none. Raises Corrupt."""
        path = self.directory / "guest.json"
        try:
            record = _read(path)
            return Installation(guest=record["guest"], node=record["node"])
        except FileNotFoundError:
            return None
        except ValueError, LookupError, TypeError:
            raise Corrupt(
                f"{path} is damaged, so the guest of this computer is unknown",
                remedy="delete the guest with limactl or wsl, then delete that file",
            ) from None

    def save_installation(self, installation: Installation) -> None:
        _replace(self.directory / "guest.json", asdict(installation), durable=True)

    def service_state(self) -> dict[str, Any]:
        """Returns what the service has last written about itself, or nothing."""
        try:
            return dict(_read(self.directory / "service.json"))
        except OSError, ValueError, TypeError:
            return {}

    def save_service_state(self, state: dict[str, object]) -> None:
        _replace(self.directory / "service.json", state, durable=False)


def _read(path: Path) -> Any:
    """Returns the parsed content of a JSON file, read up to a size limit."""
    with path.open("rb") as file:
        return json.loads(file.read(_RECORD_BYTES_MAX))


def _replace(path: Path, record: dict[str, object], *, durable: bool) -> None:
    """Writes a record as JSON, and atomically replaces the file. With `durable`, it syncs the data first."""
    unfinished = path.with_suffix(".new")
    with unfinished.open("w", encoding="utf-8") as file:
        json.dump(record, file)
        if durable:
            file.flush()
            os.fsync(file.fileno())
    unfinished.replace(path)
