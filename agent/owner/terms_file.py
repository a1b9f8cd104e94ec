"""Reads and writes the files that hold the owner's terms, which may change while the agent runs.

`owner.yaml` has the keys of the `owner` settings section. Each is optional and overrides the setting. `owner.pause`, in
the same directory, pauses the device while it exists, or until the time (RFC 3339) that it contains. The files are
separate so that pausing works even if `owner.yaml` is invalid.
"""

import contextlib
import dataclasses
import json
import os
import re
import zoneinfo
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from cloudless.agent.core.owner import Terms, validated
from cloudless.config import AgentConfig, OwnerConfig, OwnerTermsConfig, leaves, overlaid
from cloudless.config.files import read_file
from cloudless.errors import InvalidArgument
from cloudless.host.files import write_atomic, write_private

_SIZE_MAX: Final = 64 * 1024
_HEADER: Final = "# What the owner of this device allows; written by `cloudless-agent owner`. Keys: see its --help.\n"


@dataclasses.dataclass(frozen=True, slots=True)
class Pause:
    until_ms: int | None  # wall clock; None: until the owner resumes the device

    def holds(self, now_ms: int) -> bool:
        return self.until_ms is None or now_ms < self.until_ms


def terms_file(config: AgentConfig) -> Path:
    """Returns the configured path of the terms, by default `owner.yaml` in the data directory."""
    return config.owner.file if config.owner.file != Path() else config.data_dir / "owner.yaml"


def pause_file(config: AgentConfig) -> Path:
    return terms_file(config).with_suffix(".pause")


def good_file(config: AgentConfig) -> Path:
    """Returns the path of the copy of the last valid terms, which is used if the terms are invalid at start."""
    return config.data_dir / "owner.good.yaml"


def read_terms(settings: OwnerConfig, path: Path | None = None) -> Terms:
    """Returns the terms of the settings, overridden by the file at `path` if there is one. Raises InvalidArgument
    (BadOwnerTerms) with the cause."""
    stated = {field.name: getattr(settings, field.name) for field in dataclasses.fields(OwnerTermsConfig)}
    where = "owner"
    try:
        if path is not None and path.exists():
            where = str(path)
            if path.stat().st_size > _SIZE_MAX:
                raise ValueError(f"larger than {_SIZE_MAX} bytes")
            stated = dataclasses.asdict(overlaid(OwnerTermsConfig, path, under=stated))
        terms = validated(Terms(**stated))
        zone_of(terms)
        return terms
    except InvalidArgument as error:
        raise _bad(error.message) from None
    except (OSError, ValueError) as error:
        raise _bad(f"{where}: {error}") from None


def check(settings: OwnerConfig) -> None:
    """Raises InvalidArgument if the owner's settings are inconsistent."""
    zone_of(settings)
    read_terms(settings)


def zone_of(settings: OwnerConfig | Terms) -> zoneinfo.ZoneInfo | None:
    """Returns the time zone of the hours, or None for the device's own. Raises InvalidArgument (BadSetting)."""
    if not settings.time_zone:
        return None
    try:
        return zoneinfo.ZoneInfo(settings.time_zone)
    except KeyError, ValueError, OSError:
        raise InvalidArgument(
            f"owner.time_zone {settings.time_zone!r} is not a known time zone",
            reason="BadSetting",
            remedy="use a name such as Europe/Berlin, or leave it empty for the device's time zone",
        ) from None


def read_pause(path: Path) -> Pause | None:
    """Reads the pause file, or returns None if there is none. A pause with an unreadable time is indefinite."""
    try:
        text = path.read_text("utf-8")[:_SIZE_MAX].strip()
    except FileNotFoundError:
        return None
    except OSError, ValueError:
        return Pause(None)
    try:
        return Pause(int(datetime.fromisoformat(text).timestamp() * 1000)) if text else Pause(None)
    except ValueError, OverflowError, OSError:
        return Pause(None)


def write_pause(path: Path, *, until_ms: int | None) -> None:
    """Pauses from now on. Raises OSError."""
    text = "" if until_ms is None else datetime.fromtimestamp(until_ms / 1000, UTC).isoformat(timespec="seconds") + "\n"
    _write(path, text.encode())


def stated_in(path: Path) -> dict[str, object]:
    """Returns the file's keys and values as written, or none without a file. Raises InvalidArgument as `read_terms`."""
    if not path.exists():
        return {}
    read_terms(OwnerConfig(), path)
    known = {leaf.path: leaf for leaf in leaves(OwnerTermsConfig)}
    return {name: value for (name,), value in read_file(path, known).items()}


def write_terms(settings: OwnerConfig, path: Path, stated: Mapping[str, object]) -> Terms:
    """Validates these keys against the settings, then replaces the file atomically. Raises InvalidArgument
    (BadOwnerTerms), which leaves the file unchanged, and OSError."""
    plain = {name: _plain(value) for name, value in stated.items()}
    data = (_HEADER + (_to_yaml(plain) if plain else "")).encode()
    trial = path.with_name(f".{path.name}.trial")
    write_private(trial, data)
    try:
        found = read_terms(settings, trial)
    except InvalidArgument as error:
        raise InvalidArgument(
            re.sub(rf"{re.escape(str(trial))}(:\d+)?: ", "", error.message), reason=error.reason
        ) from None
    finally:
        trial.unlink(missing_ok=True)
    _write(path, data)
    return found


def _write(path: Path, data: bytes) -> None:
    """Writes a file atomically. Root gives it to its directory's owner, whose agent could not read it otherwise."""
    directory = path.parent.stat()
    is_foreign = os.geteuid() == 0 and directory.st_uid != 0
    write_atomic(path, data, durable=True, owner=(directory.st_uid, directory.st_gid) if is_foreign else None)


def _plain(value: Any) -> object:
    """Unquotes a number or boolean for readability, if its text stays the same."""
    with contextlib.suppress(ValueError, TypeError, RecursionError):
        parsed = json.loads(value)
        if isinstance(parsed, bool | int | float) and _to_yaml([parsed]) == f"- {value}\n":
            return parsed
    return value


def _bad(message: str) -> InvalidArgument:
    return InvalidArgument(
        message, reason="BadOwnerTerms", remedy="correct the file, then check it with `cloudless-agent owner show`"
    )


def _to_yaml(value: object) -> str:
    import yaml  # most agents never write the file

    return yaml.safe_dump(value, sort_keys=False)
