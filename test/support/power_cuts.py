"""Cuts the power of a test's disk, and interrupts an upgrade before each of its changes to it."""

from __future__ import annotations

import fcntl
import os
import struct
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cloudless.host.files import opened
from cloudless.release import metadata
from cloudless.release.installation import AGENT, Installation
from cloudless.testing.devices import SERVICES, Device

_CHANGES = frozenset({"os.rename", "os.remove", "os.symlink", "os.mkdir", "os.rmdir", "os.chmod", "os.utime"})
_CUT, _FINISHED = 70, 71
EXT4_IOC_SHUTDOWN = 0x8004587D
KEEP_JOURNAL, LOSE_JOURNAL = 1, 2  # either way, file data that was not synced is lost
LOOP_MAJOR = 7


def cut_power(directory: Path, mode: int = LOSE_JOURNAL) -> None:
    """Stops all writes to the test's ext4 image that contains `directory`."""
    with opened(directory) as descriptor:
        assert os.major(os.fstat(descriptor).st_dev) == LOOP_MAJOR
        assert os.fstat(descriptor).st_dev != os.stat("/").st_dev
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", mode))


def upgrade_until(root: Path, source: Path, *, step: int, cut: Callable[[], None] = lambda: None) -> bool:
    """Upgrades in a child process, which calls `cut` and dies before its change or sync number `step`. Returns whether
    it got that far."""
    if (child := os.fork()) == 0:
        left = step

        def count() -> None:
            nonlocal left
            if (left := left - 1) == -1:
                cut()
                os._exit(_CUT)

        def audit(event: str, arguments: tuple[Any, ...]) -> None:
            if event in _CHANGES or (event == "open" and arguments[2] & os.O_CREAT):
                count()

        try:
            device, fsync = Device(root), os.fsync
            os.fsync = lambda descriptor: count() or fsync(descriptor)  # type: ignore[assignment,func-returns-value]
            sys.addaudithook(audit)
            device.upgrade(source)
            os._exit(_FINISHED)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status in (_CUT, _FINISHED)
    return status == _CUT


def check_recovery(root: Path, source: Path, *, outcome: str, version: str) -> None:
    """Boots the device. Its files must be complete before the updater runs. The upgrade must then reach `outcome`,
    with at most one more request."""
    installation = Installation(root)
    for link in (installation.current, installation.good):
        assert metadata.load(link).version == (link / "VERSION").read_text()
        assert all(path.stat().st_size for path in link.resolve().rglob("*"))
        assert len(list(link.glob("bin/*"))) == 4
    assert all((installation.units / f"cloudless-{name}.service").read_text().endswith("\n") for name in SERVICES)
    device = Device(root)
    result = device.update()
    assert len(device.versions()) == 1
    if result is None or result.retryable:
        result = device.upgrade(source, "again")
    assert result is not None
    assert (result.outcome, device.versions()) == (outcome, {version})
    assert not device.daemons[AGENT].status().installing
    assert [path.resolve() for path in installation.programs.glob("release.*")] == [installation.good.resolve()]
