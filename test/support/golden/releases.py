"""The golden log of releases and an upgrade."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.releases.core import upgrade as u
from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.coordinator.releases.stored.state import PutRelease
from cloudless.core.model import Event, ReleaseStatus, Severity, UpgradeResult
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice = "user/alice"
    files = (ReleaseFile("targets.json", 900, "a" * 64), ReleaseFile("cloudless-1.0.0-linux-amd64.tar.gz", 7, "b" * 64))
    first = Release(Metadata("1.0.0-1", ""), version="1.0.0", serial=1, keys=("0123", "4567"), files=files)
    second = replace(first, metadata=Metadata("1.0.0-2", ""), serial=2, downgrade=True, build="1.0.0+3f2a9c1d")
    yield alice, PutRelease(first, current=True)
    yield alice, PutRelease(first, current=True)  # unchanged
    yield alice, PutRelease(replace(first, files=files[:1]))  # rejected: other files
    yield alice, PutRelease(second, drop=("1.0.0-1", "0.1.0-1"))
    loop, result = "system/upgrade", UpgradeResult("c4", "1.0.0", "RolledBack", "Exited", "it exited", True)
    status = ReleaseStatus("0.9.0", 1, "amd64", "0123", "NoUpdater", "it has none", "c5", result)
    report = u.CoordinatorRelease(Metadata("c1", ""), 0, status, (second.id,), "the disk is full")
    yield "coordinator/c1", u.ReportCoordinatorRelease(report)
    setback = u.UpgradeSetback("node/pi", "DiskFull", "the disk is full", 2, 1, 9_000)
    upgrade = u.Upgrade(
        release=second.id,
        started_at_ms=1_000,
        backup="c1:/backups/fabric.backup",
        turns=(u.UpgradeTurn("node/pc", second.id, "n6", True, 2_000),),
        setbacks=(setback,),
        skipped=("old",),
        proven=("amd64",),
        stop=setback,
    )
    events = (Event(type="upgrade.stopped", severity=Severity.WARNING, resource="node/pi", description="it failed"),)
    yield loop, u.AdvanceUpgrade(replace(upgrade, release=first.id))  # rejected: that release was dropped
    for revision, phase in zip((0, 7, 8, 9, 10), u.UpgradePhase, strict=True):
        yield loop, u.AdvanceUpgrade(replace(upgrade, revision=revision, phase=phase), events, current=bool(revision))
    yield loop, u.AdvanceUpgrade(upgrade)  # rejected: decided on an earlier state
    yield alice, PutRelease(first, drop=(second.id,))  # the upgrade's release stays
