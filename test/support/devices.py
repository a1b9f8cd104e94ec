"""An installation in a directory, with a model of systemd, for tests of staging and the updater."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable, Sequence
from pathlib import Path

from cloudless.core.model import UpgradeResult
from cloudless.release import metadata, signing
from cloudless.release.installation import AGENT, ROLES, Installation
from cloudless.release.staging import Staging
from cloudless.release.updater.driver import Updater
from cloudless.release.updater.state import Daemon
from cloudless.testing.releases import tiny_release

SERVICES = (*ROLES, "updater")


def release(
    directory: Path,
    key: signing.Key,
    version: str,
    *,
    behaviour: str = "confirms",
    padding_bytes: int = 1,
    **options: object,
) -> Path:
    """A tiny release whose agent `confirms`, `exits`, `hangs`, or `flaps` by exiting after each confirmation."""
    files = {f"units/cloudless-{name}.service": f"# {version}\n".encode() for name in SERVICES}
    files["behaviour"] = behaviour.encode()
    files["padding"] = os.urandom(padding_bytes)
    tiny_release(directory, key, version, files=files, **options)  # type: ignore[arg-type]
    return directory


def install(root: Path, source: Path, roles: Sequence[str] = ROLES) -> None:
    """Leaves the files that the installer leaves."""
    installation, signed = Installation(root), metadata.load(source)
    directory = installation.programs / "release.first"
    with tarfile.open(source / signed.bundle(metadata.this_architecture()).name) as archive:
        archive.extractall(directory)  # noqa: S202 (made by the test)
    (directory / metadata.ROOT).write_bytes(signed.root)
    (directory / metadata.TARGETS).write_bytes(signed.targets)
    for link in (installation.current, installation.good):
        link.symlink_to(directory.name)
    for parent in (installation.pin.parent, installation.units / "multi-user.target.wants"):
        parent.mkdir(parents=True)
    installation.pin.write_bytes(signed.root)
    (installation.units / "multi-user.target.wants/cloudless-updater.path").touch()
    for name in (*roles, "updater"):
        unit = f"cloudless-{name}.service"
        (installation.units / unit).write_bytes((directory / "units" / unit).read_bytes())
    for role in roles:
        installation.staging(role).parent.mkdir(parents=True)


class Device:
    """A machine that has just booted. It is the updater's `Host`; its daemons act each second of its virtual time."""

    def __init__(self, root: Path) -> None:
        self.installation = Installation(root)
        self.connected = True
        self.allowed = True
        self.restarted: list[str] = []
        self.each_second: Callable[[], None] = lambda: None
        self.daemons: dict[str, Staging] = {}
        self._running: dict[str, tuple[Path, str]] = {}  # release and invocation
        self._restarts = dict.fromkeys(ROLES, 0)
        self._now_ms = 0
        self._starts = 0
        for role in ROLES:
            if (self.installation.units / f"cloudless-{role}.service").exists():
                self._start(role)

    def upgrade(self, source: Path, request_id: str = "r1", *, role: str = AGENT) -> UpgradeResult | None:
        self.daemons[role].stage_directory(source)
        self.daemons[role].request(request_id)
        return self.update(role)

    def update(self, role: str = AGENT) -> UpgradeResult | None:
        """Runs the updater as its unit does, and returns the result that the role then reports."""
        while Updater(self.installation, self).run():
            pass
        return self.daemons[role].status().result

    def versions(self) -> set[str]:
        """The versions of both links, the units and the daemons."""
        directories = (self.installation.current, self.installation.good, *(each for each, _ in self._running.values()))
        units = {path.read_text()[2:-1] for path in self.installation.units.glob("cloudless-*.service")}
        return units | {(each / "VERSION").read_text() for each in directories}

    def stop(self, role: str) -> None:
        del self._running[role]

    def _start(self, role: str) -> None:
        self._starts += 1
        directory, invocation = self.installation.current.resolve(), f"{id(self)}-{self._starts}"
        environment = {"STATE_DIRECTORY": str(self.installation.staging(role).parent), "INVOCATION_ID": invocation}
        self.daemons[role] = Staging(role, self.installation, code=directory / "lib", environment=environment)
        self._running[role] = directory, invocation

    def _behaviour(self, role: str) -> str:
        return (self._running[role][0] / "behaviour").read_text() if role == AGENT else "confirms"

    def is_wanted(self, role: str) -> bool:
        return role in self._running

    def reload(self) -> None:
        pass

    def restart(self, roles: Sequence[str]) -> None:
        for role in roles:
            self._start(role)
            self._restarts[role] = 0
            self.restarted.append(role)

    def observe(self, role: str) -> Daemon:
        failed = self._behaviour(role) == "exits"
        return Daemon(role, self._running[role][1], running=not failed, failed=failed, restarts=self._restarts[role])

    def log(self, role: str) -> str:
        return f"the {role} {self._behaviour(role)}\n"

    def owner_allows(self, release: Path) -> bool:
        return self.allowed

    def check_updater(self, release: Path) -> None:
        if (release / "behaviour").read_text() == "has no updater":
            raise OSError(5, "No module named tuf")

    def now_ms(self) -> int:
        return self._now_ms

    def sleep(self, seconds: float) -> None:
        self._now_ms += round(seconds * 1000)
        self.each_second()
        for role in list(self._running):
            if self._behaviour(role) == "flaps" and self._now_ms % 5000 == 0:
                self._start(role)
                self._restarts[role] += 1
            if self._behaviour(role) in ("confirms", "flaps"):
                self.daemons[role].confirm(waiting_for="" if self.connected else "no coordinator is reachable")
