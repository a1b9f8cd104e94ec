"""Implements a daemon's side of an upgrade. It stages a release and requests it; only the updater installs it.

    download = staging.begin(root=..., targets=...)   # verifies the metadata
    download.append(data)                             # from `download.offset` on
    download.finish()
    staging.request("id")                             # starts the updater, which restarts the daemon
    staging.confirm()                                 # in the new release, once it is healthy

The checks here only refuse early: the updater repeats them all. Every method blocks, and can raise OSError.
"""

import contextlib
import dataclasses
import os
import time
from collections.abc import Iterable, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final

import msgspec

from cloudless.core.model import ReleaseStatus
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.host.files import write_atomic, write_private
from cloudless.host.trees import remove_tree
from cloudless.release import metadata
from cloudless.release.installation import (
    BUNDLE,
    HEALTH,
    OWNER_FORBIDS,
    OWNER_REMEDY,
    PARTS,
    REQUEST,
    Health,
    Installation,
    Request,
    check_parts,
    check_space,
    parts_in,
    release_in,
    select,
)
from cloudless.release.metadata import ROOT, TARGETS, Release, ReleaseRefused

NO_UPDATER: Final = "NoUpdater"

_REQUEST_AGE_S_MAX: Final = 3600  # the updater normally takes a request within a second
_STAGED_AGE_S_MAX: Final = 7 * 24 * 3600
_INSTALL: Final = (
    "install a release with `cloudlessctl machine add`, or with the command that `cloudlessctl join` prints"
)

_installed: Final = lru_cache(maxsize=2)(release_in)  # a release directory never changes
_key_id: Final = lru_cache(maxsize=1)(metadata.key_id)


class Download:
    """Collects the named parts of a bundle, by default all, one after the other in one file. `file` has the bundle's
    name and their size. `offset` is the number of their bytes that are there."""

    def __init__(self, path: Path, release: Release, names: Iterable[str] | None = None) -> None:
        self._path = path
        self._release = release
        self._parts = select(release, names)
        size_bytes = sum(part.size_bytes for part in self._parts)
        self.file = dataclasses.replace(release.bundle(metadata.this_architecture()), size_bytes=size_bytes)
        self.offset = path.stat().st_size if path.exists() else 0

    def locate(self, offset: int, length: int) -> tuple[int, int]:
        """Returns the offset and length in the bundle of a range of this file. The range ends with its part."""
        for part in self._parts:
            if offset < part.size_bytes:
                return part.offset + offset, min(length, part.size_bytes - offset)
            offset -= part.size_bytes
        raise ValueError("the offset lies beyond the last part")

    def append(self, data: bytes) -> None:
        """Appends the data to the file. Raises InvalidArgument for bytes beyond the signed size."""
        if self.offset + len(data) > self.file.size_bytes:
            raise InvalidArgument(f"received more than the signed size of {self.file.name}", reason="UnexpectedFrame")
        with self._path.open("ab") as file:
            file.write(data)
        self.offset += len(data)

    def discard(self) -> None:
        """Deletes the partly downloaded file, if any, and resets the offset to 0."""
        self._path.unlink(missing_ok=True)
        self.offset = 0

    def finish(self) -> None:
        """Checks the bundle and makes it durable. Raises ReleaseRefused, after which the download starts again."""
        try:
            check_parts(self._release, self._path, self._parts)
        except ReleaseRefused:
            self.discard()
            raise
        with self._path.open("rb") as file:
            os.fsync(file.fileno())


class Staging:
    """Stages releases for one daemon, and exchanges messages with the updater. `code` is any path in the release that
    the daemon runs from, and `environment` is the daemon's."""

    def __init__(
        self,
        role: str,
        installation: Installation | None = None,
        *,
        code: Path = Path(__file__),
        environment: Mapping[str, str] = os.environ,
    ) -> None:
        """Finds the installed release that this code runs from; there is none outside the installed unit."""
        self._role = role
        self._installation = installation = installation or Installation.of_service(environment)
        self._directory = installation.staging(role)
        self._environment = environment
        self._confirmed: Health | None = None
        programs = installation.programs.resolve()
        self._running = next((directory for directory in code.resolve().parents if directory.parent == programs), None)
        if Path(environment.get("STATE_DIRECTORY", "")) != self._directory.parent:  # not started by the installed unit
            self._running = None
        if "TERMUX_VERSION" in environment:  # only the installer adapts a bundle to Termux
            self._running = None

    @property
    def managed(self) -> bool:
        """Returns whether the daemon runs from an installation. If not, its status never changes."""
        return self._running is not None

    def status(self, *, owner_allows: bool = True) -> ReleaseStatus:
        """Returns the confirmed release, any pending upgrade and its result, and why it cannot upgrade."""
        arch = metadata.this_architecture()
        if self._running is None:
            message = f"the {self._role} {_why_no_updater(self._environment)}"
            return ReleaseStatus(arch=arch, unable_reason=NO_UPDATER, unable_message=message)
        pending = self._pending()  # before the record: the updater records a request before it removes it
        record = self._installation.record()
        attempt = record.attempt
        confirmed = self._running.with_name(attempt.previous) if attempt else self._running
        release, root_id = None, ""
        with contextlib.suppress(ReleaseRefused):
            release = _installed(confirmed)
        with contextlib.suppress(OSError, ReleaseRefused):
            root_id = _key_id(self._installation.pin.read_bytes())
        reason = message = ""
        if not self._installation.has_updater():
            reason, message = NO_UPDATER, f"the updater is not installed or not enabled: {_INSTALL}"
        elif not root_id:
            reason, message = "NoPinnedRoot", f"{self._installation.pin} is missing or damaged: {_INSTALL}"
        elif not owner_allows:
            reason, message = OWNER_FORBIDS, f"the device's owner does not allow upgrades: {OWNER_REMEDY}"
        return ReleaseStatus(
            version=release.version if release else "",
            serial=release.serial if release else 0,
            arch=arch,
            root_id=root_id,
            unable_reason=reason,
            unable_message=message,
            installing=attempt.request.id if attempt else pending,
            result=record.results.get(self._role),
        )

    def has_request(self, request_id: str) -> bool:
        """Returns whether this request is pending, on trial, or the last one that ended."""
        status = self.status()
        return bool(request_id) and request_id in (status.installing, status.result and status.result.request_id)

    def begin(self, *, root: bytes, targets: bytes, owner_allows: bool = True) -> Download:
        """Starts or resumes the staging of a release, in place of any other, with the parts that this machine has.

        Raises ReleaseRefused, DiskFull, FailedPrecondition with the status's `unable_reason`, or Unavailable
        (UpgradeInProgress)."""
        running = self._check_idle(owner_allows=owner_allows)
        release = metadata.parse(root=root, targets=targets)
        release.verify(self._installation.pin.read_bytes())
        release.check_order(release_in(running))
        names = parts_in(running)
        listed = msgspec.json.encode([part.name for part in select(release, names)])
        if (self._read(TARGETS), self._read(PARTS)) != (targets, listed):
            self._clear()
        self._directory.mkdir(mode=0o700, exist_ok=True)
        download = Download(self._directory / BUNDLE, release, names)
        check_space(self._directory, download.file.size_bytes - download.offset)
        write_private(self._directory / PARTS, listed)
        write_private(self._directory / ROOT, root)
        write_private(self._directory / TARGETS, targets)
        return download

    def stage_directory(self, directory: Path) -> None:
        """Stages the release in a local directory. Raises as `begin`."""
        release = metadata.load(directory)
        download = self.begin(root=release.root, targets=release.targets)
        download.discard()
        with (directory / download.file.name).open("rb") as source:
            while download.offset < download.file.size_bytes:
                offset, length = download.locate(download.offset, 2**20)
                if not (block := os.pread(source.fileno(), length, offset)):
                    break
                download.append(block)
        download.finish()

    def request(self, request_id: str, *, trial_ms: int = 0) -> None:
        """Asks the updater to install the staged release, once for each id. Raises InvalidArgument, or as `begin`."""
        try:
            request = msgspec.convert({"id": request_id, "trial_ms": trial_ms}, Request)
        except msgspec.ValidationError:
            what = "a request id has 1 to 64 letters, digits, dots, hyphens or underscores"
            raise InvalidArgument(what, reason="BadRequestId") from None
        if not self.has_request(request_id):
            self._check_idle(owner_allows=True)
            write_private(self._directory / REQUEST, msgspec.json.encode(request))

    def on_trial(self) -> bool:
        """Returns whether the updater may still replace this daemon with the previous release. Until then, the daemon
        must store nothing that the previous release cannot read."""
        if self._running is None:
            return False
        attempt = self._installation.record().attempt
        return attempt is not None and attempt.candidate == self._running.name

    def confirm(self, *, waiting_for: str = "") -> None:
        """During a trial, tells the updater that this process is healthy. With `waiting_for`, it runs but depends on
        another machine; if the trial then times out, the result is retryable."""
        health = Health(self._environment.get("INVOCATION_ID", ""), waiting_for)
        if health != self._confirmed and self.on_trial():
            self._directory.mkdir(mode=0o700, exist_ok=True)
            write_atomic(self._directory / HEALTH, msgspec.json.encode(health))
            self._confirmed = health

    def tidy(self) -> None:
        """Removes a request that no updater took, and a staged release that nobody requested for a week."""
        if self._running is None or self._installation.record().attempt is not None:
            return
        with contextlib.suppress(FileNotFoundError):
            if time.time() - (self._directory / REQUEST).stat().st_mtime > _REQUEST_AGE_S_MAX:
                (self._directory / REQUEST).unlink()
        with contextlib.suppress(FileNotFoundError):
            if time.time() - self._directory.stat().st_mtime > _STAGED_AGE_S_MAX:
                self._clear()

    def _check_idle(self, *, owner_allows: bool) -> Path:
        """Returns the running release's directory. Raises if the daemon cannot be upgraded, or an upgrade is in
        progress."""
        status = self.status(owner_allows=owner_allows)
        if status.unable_reason or self._running is None:
            raise FailedPrecondition(status.unable_message, reason=status.unable_reason)
        if status.installing:
            raise Unavailable("another upgrade is in progress on this machine", reason="UpgradeInProgress")
        return self._running

    def _pending(self) -> str:
        """Returns the id of the staged upgrade request, or an empty string."""
        try:
            return msgspec.json.decode(self._read(REQUEST), type=Request).id
        except msgspec.DecodeError:
            return ""

    def _read(self, name: str) -> bytes:
        """Returns the bytes of a file in the staging directory, or b"" if it is missing."""
        try:
            return (self._directory / name).read_bytes()
        except FileNotFoundError:
            return b""

    def _clear(self) -> None:
        """Deletes the whole staging directory, if it exists."""
        with contextlib.suppress(FileNotFoundError):
            remove_tree(self._directory)


def _why_no_updater(environment: Mapping[str, str]) -> str:
    if "TERMUX_VERSION" in environment:
        return "runs in Termux, which has no updater: run a new command from `cloudlessctl join` there"
    if "/cloudless-agent/" in environment.get("CLOUDLESS_CONFIG_FILE", ""):
        return "was installed without root and without an updater: run a new command from `cloudlessctl join` there"
    if "INVOCATION_ID" not in environment and any(map(os.path.exists, ("/.dockerenv", "/run/.containerenv"))):
        return "runs in a container, which has no updater: recreate the container from the new image"
    return f"does not run as an installed service, so it has no updater: upgrade it manually, or {_INSTALL}"
