"""Stores service accounts."""

from typing import Final

from cloudless.coordinator.access.api_tokens import state as api_tokens
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.serviceaccount.model import ServiceAccount, ServiceAccountSpec


@quick_frozen
class PutServiceAccount(Command):
    metadata: Metadata = Metadata()
    spec: ServiceAccountSpec = ServiceAccountSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteServiceAccount(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="serviceaccount", record=ServiceAccount, field="serviceaccounts", since=9)
TABLES: Final = (api_tokens.TABLE,)  # API tokens are not a kind, and are registered with this one
_KIND: Final = PlainKind(TABLE, "service account", "service accounts")
COMMANDS: Final = (
    CommandType(PutServiceAccount, _KIND.put, since=15),
    CommandType(DeleteServiceAccount, _KIND.delete, since=15),
    *api_tokens.COMMANDS,
)
