"""The entries of schema 19 for an off-site target that covers everything."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.offsite.state import RecordSavedCopies, SetOffsiteTarget
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedCopy
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget
from cloudless.core.access.master_key import SealedKey
from cloudless.resources.volume.policy import SnapshotDestination

_SINCE_MS = 1_750_000_034_000  # the time of the entry that sets the target


def commands() -> Iterator[tuple[str, Command]]:
    to = SnapshotDestination("https://s3.example.com", bucket="backups", secret="offsite/all")  # noqa: S106
    copies = (SavedCopy("image", "web:1", "sha256:ab", 5, "failure"),)
    yield "user/admin", SetOffsiteTarget(OffsiteTarget(to, covers_all=True), (SealedKey(to.secret, "", b"1", 0),))
    yield "system/offsite", RecordSavedCopies(0, "image", copies)  # of an earlier target
    yield "system/offsite", RecordSavedCopies(_SINCE_MS, "image", copies)
    yield "coordinator/c1", SuspendOffsiteTarget(5)
    yield "user/admin", SetOffsiteTarget()
