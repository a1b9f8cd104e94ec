"""Stores config maps."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition, NotFound, ResourceExhausted
from cloudless.resources.configmap.model import ConfigMap, ConfigMapSpec, size_bytes

CONFIGMAPS_MAX: Final = 1000  # every coordinator holds all records in memory
# The limit for all config maps together. A node that uses them all keeps them in its journal.
TOTAL_BYTES_MAX: Final = 64 * 2**20
_KEY_BYTES: Final = 64  # approximate memory overhead of a key, in addition to its text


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
    """Creates or updates a config map within the fabric's limits, and refuses to change immutable data."""
    metadata, spec, configmaps = command.metadata, command.spec, t.state.table(ConfigMap)
    before = configmaps.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"configmap {metadata.namespace}/{metadata.name}")
    if before is None and len(configmaps) >= CONFIGMAPS_MAX:
        what = f"the limit of {CONFIGMAPS_MAX} config maps is reached"
        raise ResourceExhausted(what, reason="TooManyConfigMaps", remedy="delete those that no workload uses")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    if before is not None and before.spec.immutable and before.spec != spec:
        raise FailedPrecondition(
            f"config map {metadata.namespace}/{metadata.name} is immutable",
            reason="Immutable",
            remedy="use another name for the new values, or delete it first",
        )
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    record = ConfigMap(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms, size_bytes=size_bytes(spec))
    if (
        _memory_bytes(record) + sum(_memory_bytes(other) for other in configmaps.values() if other is not before)
        > TOTAL_BYTES_MAX
    ):
        raise ResourceExhausted(
            f"the fabric's config maps would exceed the limit of {TOTAL_BYTES_MAX >> 20} MiB in all",
            reason="TooManyConfigMaps",
            remedy="delete those that no workload uses; `cloudlessctl get configmaps -A` shows their sizes",
        )
    t.put(TABLE, record)
    return t.accepted("created" if before is None else "updated")


def _memory_bytes(record: ConfigMap) -> int:
    return record.size_bytes + _KEY_BYTES * (len(record.spec.data) + len(record.spec.binary_data))


def delete_config_map(t: Transition, command: DeleteConfigMap) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(ConfigMap):
        raise NotFound(f"config map {command.namespace}/{command.name} does not exist", reason="ConfigMapNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutConfigMap, put_config_map, since=14),
    CommandType(DeleteConfigMap, delete_config_map, since=14),
)
