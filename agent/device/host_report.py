"""Reads the reports that the program on a Mac or a Windows PC writes into its Linux guest (`host_report_file`)."""

import zoneinfo
from datetime import timedelta, timezone, tzinfo
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec

KEEP_AWAKE_FILE: Final = "keep-awake"  # while it exists beside the report, the host does not fall asleep from idleness
SILENT_AFTER_MS: Final = 10_000
_SIZE_MAX: Final = 4096


class HostReport(msgspec.Struct, rename="camel", frozen=True):
    """Holds one report. None means that the host does not know. `busy_percent` leaves out the guest's own CPU use."""

    version: Literal[1]
    power: Literal["mains", "battery", "unknown"]
    battery_percent: Annotated[float, msgspec.Meta(ge=-1, le=100)] = -1
    idle_seconds: Annotated[float, msgspec.Meta(ge=0, le=1e12)] | None = None
    busy_percent: Annotated[float, msgspec.Meta(ge=0, le=100)] | None = None
    metered: bool | None = None
    time_zone: str = ""
    utc_offset_seconds: Annotated[float, msgspec.Meta(gt=-86_400, lt=86_400)] | None = None

    @property
    def zone(self) -> tzinfo | None:
        """Returns the host's time zone, or else its UTC offset as a zone, or None."""
        try:
            return zoneinfo.ZoneInfo(self.time_zone) if self.time_zone else self._offset()
        except KeyError, ValueError, OSError:
            return self._offset()

    def _offset(self) -> tzinfo | None:
        """Returns the host's time zone as a fixed UTC offset, or `None` if it is not reported."""
        return None if self.utc_offset_seconds is None else timezone(timedelta(seconds=self.utc_offset_seconds))


def read(path: Path) -> HostReport | None:
    """Returns the report, however old it is, or None if it is missing or invalid."""
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(_SIZE_MAX), type=HostReport)
    except OSError, ValueError, RecursionError:
        return None


class HostReports:
    """Follows the file. A report's age counts from when its arrival was seen, because a guest's wall clock jumps. The
    file that is there at the start may therefore have any age."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._stamp = stamp(path)
        self.latest = read(path)
        self.expires_at_ms = 0  # on the monotonic clock; 0: no valid report has been seen to arrive

    def refresh(self, *, now_ms: int) -> None:
        """Rereads the report if its file has changed, and resets its expiry."""
        found = stamp(self.path)
        if found != self._stamp:
            self._stamp, self.latest = found, read(self.path)
            self.expires_at_ms = 0 if self.latest is None else now_ms + SILENT_AFTER_MS

    def is_silent(self, *, now_ms: int) -> bool:
        return now_ms >= self.expires_at_ms


def stamp(path: Path) -> object:
    """Returns a value that changes whenever the file is written, replaced or removed."""
    try:
        stat = path.stat()
    except OSError:
        return None
    return stat.st_mtime_ns, stat.st_size, stat.st_ino
