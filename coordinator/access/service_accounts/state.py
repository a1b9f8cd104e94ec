"""Stores service accounts."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.access.api_tokens import state as api_tokens
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.serviceaccount.model import ServiceAccount, ServiceAccountSpec

SERVICEACCOUNTS_MAX: Final = 1000  # every coordinator holds all records in memory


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


def put_service_account(t: Transition, command: PutServiceAccount) -> ApplyResult:
    metadata, spec, serviceaccounts = command.metadata, command.spec, t.state.table(ServiceAccount)
    before = serviceaccounts.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"service account {metadata.namespace}/{metadata.name}")
    if before is None and len(serviceaccounts) >= SERVICEACCOUNTS_MAX:
        raise ResourceExhausted(
            f"the limit of {SERVICEACCOUNTS_MAX} service accounts is reached", reason="TooManyServiceAccounts"
        )
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, ServiceAccount(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_service_account(t: Transition, command: DeleteServiceAccount) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(ServiceAccount):
        raise NotFound(
            f"service account {command.namespace}/{command.name} does not exist", reason="ServiceAccountNotFound"
        )
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutServiceAccount, put_service_account, since=15),
    CommandType(DeleteServiceAccount, delete_service_account, since=15),
    *api_tokens.COMMANDS,
)
