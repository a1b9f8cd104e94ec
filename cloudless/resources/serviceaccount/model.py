"""Defines and validates service accounts. Each class has the fields of its message in serviceaccount.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.model import Role
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation


@quick_frozen
class ServiceAccountSpec:
    role: str = ""  # in the account's namespace; empty: none


@quick_frozen
class ServiceAccount:
    metadata: Metadata = Metadata()
    spec: ServiceAccountSpec = ServiceAccountSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


# Never admin: every operator of the namespace can read a replica's token with `exec`, or change what the replica runs.
ROLES = {"viewer": Role.VIEWER, "operator": Role.OPERATOR}


def validate_service_account(metadata: Metadata, spec: ServiceAccountSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if spec.role == "admin":
        what = "a service account cannot be an admin, because every operator of its namespace can use it"
        yield Violation("spec.role", what, "use operator, or an API token: `cloudlessctl auth token create`")
    elif spec.role and spec.role not in ROLES:
        yield Violation("spec.role", f"{spec.role[:40]!r} is not a role", "use viewer or operator")
