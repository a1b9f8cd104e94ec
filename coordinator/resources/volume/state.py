"""Stores volumes."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec

VOLUMES_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutVolume(Command):
    metadata: Metadata = Metadata()
    spec: VolumeSpec = VolumeSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteVolume(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="volume", record=PersistentVolume, field="volumes", since=8)


def put_volume(t: Transition, command: PutVolume) -> ApplyResult:
    metadata, spec, volumes = command.metadata, command.spec, t.state.table(PersistentVolume)
    before = volumes.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"volume {metadata.namespace}/{metadata.name}")
    if before is None and len(volumes) >= VOLUMES_MAX:
        raise ResourceExhausted(f"the limit of {VOLUMES_MAX} volumes is reached", reason="TooManyVolumes")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, PersistentVolume(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_volume(t: Transition, command: DeleteVolume) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(PersistentVolume):
        raise NotFound(f"volume {command.namespace}/{command.name} does not exist", reason="VolumeNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutVolume, put_volume, since=14),
    CommandType(DeleteVolume, delete_volume, since=14),
)
