"""Stores quotas. `access.core.quotas` enforces them."""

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
from cloudless.resources.quota.model import OF_SCHEMA_17, Quota, QuotaSpec

QUOTAS_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutQuota(Command):
    metadata: Metadata = Metadata()
    spec: QuotaSpec = QuotaSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteQuota(Command):
    namespace: str = ""
    name: str = ""


def _needs_schema_17(spec: QuotaSpec) -> bool:
    return any(name in spec.hard for name in OF_SCHEMA_17)


TABLE: Final = Table(
    kind="quota", record=Quota, field="quotas", since=9, needs=lambda quota: 11 if _needs_schema_17(quota.spec) else 9
)


def put_quota(t: Transition, command: PutQuota) -> ApplyResult:
    metadata, spec, quotas = command.metadata, command.spec, t.state.table(Quota)
    before = quotas.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"quota {metadata.namespace}/{metadata.name}")
    if before is None and len(quotas) >= QUOTAS_MAX:
        raise ResourceExhausted(f"the limit of {QUOTAS_MAX} quotas is reached", reason="TooManyQuotas")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, Quota(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_quota(t: Transition, command: DeleteQuota) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(Quota):
        raise NotFound(f"quota {command.namespace}/{command.name} does not exist", reason="QuotaNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutQuota, put_quota, since=15, needs=lambda put: 17 if _needs_schema_17(put.spec) else 15),
    CommandType(DeleteQuota, delete_quota, since=15),
)
