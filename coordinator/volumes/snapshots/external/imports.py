"""Validates and applies the import of a snapshot from an external bucket."""

import hashlib
import re
from collections.abc import Iterator
from typing import Annotated, Final

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, SNAPSHOTS
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.core.access.master_key import SealedKey
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.rules.stateful import volume_size_violations
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation
from cloudless.errors import AlreadyExists, ResourceExhausted
from cloudless.resources.volume.policy import SnapshotDestination, destination_violations
from cloudless.resources.volumesnapshot.model import (
    SnapshotPhase,
    SnapshotTrigger,
    VolumeRepository,
    VolumeSnapshot,
    VolumeSnapshotSpec,
    VolumeSnapshotStatus,
)

_AMOUNT_MAX: Final = 2**53
_TIME_MS_MAX: Final = 2**47


@quick_frozen
class ExternalSnapshot:
    destination: SnapshotDestination = SnapshotDestination()
    repository: str = ""
    id: int = 0
    root: str = ""
    volume: str = ""
    taken_at_ms: int = 0
    size_bytes: int = 0
    files: int = 0
    volume_size_bytes: int = 0
    include_deleted: bool = False


@quick_frozen
class ImportVolumeSnapshot(Command):
    metadata: Metadata = Metadata()
    snapshot: ExternalSnapshot = ExternalSnapshot()
    credentials: Annotated[SealedKey | None, Since(18)] = None  # in place of the destination's secret


def credentials_name(metadata: Metadata) -> str:
    """Returns the name under which the credentials of an imported snapshot are sealed."""
    return f"import/{metadata.namespace}/{metadata.name}"


def violations(command: ImportVolumeSnapshot) -> Iterator[Violation]:
    found = command.snapshot
    yield from validate_metadata(command.metadata, dotted=True)
    yield from destination_violations(found.destination, "snapshot.destination")
    yield from volume_size_violations(found.volume_size_bytes, "snapshot.volumeSizeBytes")
    valid = {
        "repository": re.fullmatch("[0-9a-f]{32}", found.repository),
        "id": found.id > 0,
        "root": re.fullmatch("[0-9a-f]{64}", found.root),
        "volume": is_dns_name(found.volume),
        "takenAtMs": 0 <= found.taken_at_ms <= _TIME_MS_MAX,
        "sizeBytes": 0 <= found.size_bytes <= _AMOUNT_MAX,
        "files": 0 <= found.files <= _AMOUNT_MAX,
        "volumeSizeBytes": found.volume_size_bytes,
    }
    for field in (field for field, is_valid in valid.items() if not is_valid):
        yield Violation(f"snapshot.{field}", "it is missing or invalid", "use `cloudlessctl backup restore`")


def import_snapshot(t: Transition, command: ImportVolumeSnapshot) -> ApplyResult:
    """Records an external snapshot. Each import gets a repository record of its own, because this fabric may also be
    writing to the repository."""
    found, (namespace, name) = command.snapshot, (command.metadata.namespace, command.metadata.name)
    to = replace(found.destination, secret=command.credentials.name) if command.credentials else found.destination
    repository = VolumeRepository(destination=to, imported_from=found.repository, include_deleted=found.include_deleted)
    before = t.state.table(VolumeSnapshot).get((namespace, name))
    if before is None:
        if why := captures.limit_reached(t.state, namespace, found.volume):
            raise ResourceExhausted(why, reason="TooManySnapshots", remedy="delete older snapshots")
    elif before.deleting or (before.status.trigger, before.status.root) != (SnapshotTrigger.IMPORT, found.root):
        raise AlreadyExists(
            f"volume snapshot {namespace}/{name} already exists", reason="SnapshotExists", remedy="use another name"
        )
    if command.credentials is not None:
        sealed_keys.add(t, command.credentials, name=credentials_name(command.metadata), namespace="")
    elif sealed_keys.find(t.state, credentials_name(command.metadata)) is not None:
        sealed_keys.remove(t, credentials_name(command.metadata))
    own_name = hashlib.sha256(f"import/{namespace}/{name}".encode()).hexdigest()[:32]
    repository = replace(repository, metadata=Metadata(own_name, namespace))
    if before is not None:
        stored = t.state.table(VolumeRepository).get((namespace, own_name))
        if stored is not None and replace(stored, revision=0) == repository and command.credentials is None:
            return t.accepted("unchanged", revision=before.revision)
        t.put(REPOSITORIES, repository)  # the same snapshot, by another route
        return t.accepted("updated")
    status = VolumeSnapshotStatus(
        SnapshotPhase.READY,
        SnapshotTrigger.IMPORT,
        id=found.id,
        repository=own_name,
        root=found.root,
        volume_size_bytes=found.volume_size_bytes,
        started_at_ms=found.taken_at_ms,
        finished_at_ms=found.taken_at_ms,
        size_bytes=found.size_bytes,
        files=found.files,
    )
    snapshot = VolumeSnapshot(command.metadata, VolumeSnapshotSpec(found.volume), 0, t.now_ms, t.now_ms, status)
    t.put(REPOSITORIES, repository)
    t.put(SNAPSHOTS, snapshot)
    source = f"{found.destination.endpoint}/{found.destination.bucket}"
    captures.emit(t, snapshot, "snapshot_imported", f"snapshot {name} was imported from {source}")
    return t.accepted("created")
