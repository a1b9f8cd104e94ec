"""Defines the files of an installation, which the updater writes and the daemons read.

    /opt/cloudless/release.XXXXXX     an unpacked bundle, with `root.json`, `targets.json` and a `parts/NAME` per part
    /opt/cloudless/current            link to the release that the daemons start from
    /opt/cloudless/good               link to the last confirmed release, which the updater runs from
    /opt/cloudless/upgrade.json       the `Record`
    /var/lib/cloudless/ROLE/upgrade/  a daemon's staging directory: metadata, `bundle`, `parts`, `request` and `health`

An installation without root has the same files in `~/.local/lib/cloudless-agent` and `~/.local/state/cloudless-agent`.
The updater of one release and the daemons of another share these files, so fields are only added, each with a default.
"""

import os
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import msgspec

from cloudless.core.model import UpgradeResult
from cloudless.errors import DiskFull
from cloudless.host.files import write_atomic
from cloudless.release import metadata

AGENT: Final = "agent"
COORDINATOR: Final = "coordinator"
ROLES: Final = (COORDINATOR, AGENT)  # in the order of their restart

BUNDLE: Final = "bundle"
PARTS: Final = "parts"
REQUEST: Final = "request"
HEALTH: Final = "health"

INSTALLED: Final = "Installed"
REFUSED: Final = "Refused"
ROLLED_BACK: Final = "RolledBack"

TOO_LITTLE_DISK: Final = "TooLittleDisk"
OWNER_FORBIDS: Final = "OwnerForbids"
OWNER_REMEDY: Final = "the owner can run: cloudless-agent owner set --allow-upgrades true"

_USER_STATE: Final = ".local/state/cloudless-agent"
_RESERVE_BYTES_MAX: Final = 2**30  # with 5 %, the default threshold below which an agent evicts replicas


class Request(msgspec.Struct, frozen=True):
    id: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9._-]{1,64}\Z")]
    trial_ms: int = 0  # 0: the default


class Health(msgspec.Struct, frozen=True):
    """Holds a daemon's report on its health during a trial."""

    invocation: str  # systemd's id of this start of the daemon
    waiting_for: str = ""  # what it needs from other machines; empty: it is healthy


class Attempt(msgspec.Struct, frozen=True):
    """Describes an upgrade in progress. `previous` and `candidate` are names of release directories."""

    phase: str
    role: str  # that requested it
    request: Request
    previous: str
    candidate: str
    roles: tuple[str, ...]  # that are restarted and must confirm
    version: str = ""  # empty until the metadata is verified
    interruptions: int = 0
    result: UpgradeResult | None = None  # set while it is being rolled back


class Record(msgspec.Struct, frozen=True):
    attempt: Attempt | None = None
    results: dict[str, UpgradeResult] = {}  # of the last request, by role


@dataclass(frozen=True, slots=True)
class Installation:
    """Locates the files of an installation. `home` is the home directory of the user who has installed it without root;
    None for the system's."""

    root: Path = Path("/")
    home: Path | None = None

    @classmethod
    def of_service(cls, environment: Mapping[str, str]) -> Installation:
        """Returns the installation whose unit or launcher has set this environment; by default, the system's."""
        home, found, _ = environment.get("STATE_DIRECTORY", "").rpartition(f"/{_USER_STATE}/")
        return cls(home=Path(home or "/") if found else None)

    @property
    def programs(self) -> Path:
        return self.home / ".local/lib/cloudless-agent" if self.home else self.root / "opt/cloudless"

    @property
    def settings(self) -> Path:
        return self.home / ".config/cloudless-agent" if self.home else self.root / "etc/cloudless"

    @property
    def state(self) -> Path:
        return self.home / _USER_STATE if self.home else self.root / "var/lib/cloudless"

    @property
    def current(self) -> Path:
        return self.programs / "current"

    @property
    def good(self) -> Path:
        return self.programs / "good"

    @property
    def units(self) -> Path:
        return self.home / ".config/systemd/user" if self.home else self.root / "etc/systemd/system"

    @property
    def pin(self) -> Path:
        return self.settings / metadata.PINNED_ROOT.name

    def staging(self, role: str) -> Path:
        """Returns a role's staging directory. It is independent of `data_dir`, because the path unit must name it."""
        return self.state / role / "upgrade"

    def script(self, role: str) -> Path:
        """Returns the script that runs the role for a user who has no systemd."""
        return self.programs / ("service" if role == AGENT else f"{role}-service")

    def uses_scripts(self) -> bool:
        return any(self.script(role).exists() for role in ROLES)

    def roles(self) -> list[str]:
        """Returns the installed roles, including stopped ones."""
        units = self.units
        return [role for role in ROLES if (units / f"cloudless-{role}.service").exists() or self.script(role).exists()]

    def has_updater(self) -> bool:
        """Returns whether there is a good release, and the updater's script or systemd unit is set up."""
        if self.uses_scripts():
            return self.good.exists() and (self.programs / "updater").exists()
        return self.good.exists() and any(self.units.glob("*.wants/cloudless-updater.path"))

    def record(self) -> Record:
        """Returns the upgrade record; an empty one if the file is missing or damaged. Raises OSError."""
        try:
            return msgspec.json.decode((self.programs / "upgrade.json").read_bytes(), type=Record)
        except FileNotFoundError, msgspec.DecodeError:
            return Record()

    def save(self, record: Record) -> None:
        """Writes the upgrade record durably. Raises OSError."""
        write_atomic(self.programs / "upgrade.json", msgspec.json.encode(record), mode=0o644, durable=True)


def release_in(directory: Path) -> metadata.Release | None:
    """Returns the metadata of an installed release; None if it was installed from source. Raises ReleaseRefused or
    OSError."""
    return metadata.load(directory) if (directory / metadata.TARGETS).exists() else None


def parts_in(directory: Path) -> frozenset[str] | None:
    """Returns the names of the parts that an installed release has; None if it is not divided into parts."""
    try:
        return frozenset(os.listdir(directory / PARTS))
    except FileNotFoundError:
        return None


def select(release: metadata.Release, names: Iterable[str] | None) -> tuple[metadata.Part, ...]:
    """Returns the ranges of this machine's bundle that hold these parts; all parts are the whole bundle. Raises
    ReleaseRefused."""
    architecture = metadata.this_architecture()
    if (chosen := release.parts(architecture, names)) != release.parts(architecture):
        return chosen
    bundle = release.bundle(architecture)
    return (metadata.Part(architecture, metadata.WHOLE, 0, bundle.size_bytes, bundle.sha256),)


def check_parts(release: metadata.Release, path: Path, parts: Sequence[metadata.Part]) -> None:
    """Checks that the file consists of exactly these parts. Raises ReleaseRefused or OSError."""
    with path.open("rb") as file:
        for part in parts[:-1]:
            release.check_stream(_Window(file, part.size_bytes), release.file_of(part).name)  # type: ignore[arg-type]
        release.check_stream(file, release.file_of(parts[-1]).name)


@dataclass(slots=True)
class _Window:
    """Reads at most the next `left_bytes` of a file."""

    file: BinaryIO
    left_bytes: int

    def read(self, size_bytes: int) -> bytes:
        """Reads up to this many bytes, but not beyond the end of the window."""
        block = self.file.read(min(size_bytes, self.left_bytes))
        self.left_bytes -= len(block)
        return block


def check_space(directory: Path, needed_bytes: int) -> None:
    """Raises DiskFull if that many more bytes would cause disk pressure."""
    usage = shutil.disk_usage(directory)
    needed_bytes += min(usage.total // 20, _RESERVE_BYTES_MAX)
    if usage.free < needed_bytes:
        raise DiskFull(
            f"the upgrade needs {needed_bytes >> 20} MiB free in {directory}, which has {usage.free >> 20} MiB",
            reason=TOO_LITTLE_DISK,
            remedy="free disk space, then retry",
        )
