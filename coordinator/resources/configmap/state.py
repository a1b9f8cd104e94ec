"""Stores configmaps."""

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
from cloudless.resources.configmap.model import ConfigMap, ConfigMapSpec

CONFIGMAPS_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutConfigMap(Command):
    metadata: Metadata = Metadata()
    spec: ConfigMapSpec = ConfigMapSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteConfigMap(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="configmap", record=ConfigMap, field="configmaps", since=8)


def put_config_map(t: Transition, command: PutConfigMap) -> ApplyResult:
    metadata, spec, configmaps = command.metadata, command.spec, t.state.table(ConfigMap)
    before = configmaps.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"configmap {metadata.namespace}/{metadata.name}")
    if before is None and len(configmaps) >= CONFIGMAPS_MAX:
        raise ResourceExhausted(f"the limit of {CONFIGMAPS_MAX} configmaps is reached", reason="TooManyConfigMaps")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, ConfigMap(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_config_map(t: Transition, command: DeleteConfigMap) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(ConfigMap):
        raise NotFound(f"configmap {command.namespace}/{command.name} does not exist", reason="ConfigMapNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutConfigMap, put_config_map, since=14),
    CommandType(DeleteConfigMap, delete_config_map, since=14),
)
