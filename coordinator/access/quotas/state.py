"""Stores quotas. `access.core.quotas` enforces them."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.quota.model import OF_SCHEMA_17, Quota, QuotaSpec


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
_KIND: Final = PlainKind(TABLE, "quota", "quotas")
COMMANDS: Final = (
    CommandType(PutQuota, _KIND.put, since=15),
    CommandType(DeleteQuota, _KIND.delete, since=15),
)
