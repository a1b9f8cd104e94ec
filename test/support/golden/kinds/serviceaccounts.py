"""The golden log of service accounts and API tokens."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken, RevokeApiToken
from cloudless.coordinator.access.service_accounts.state import DeleteServiceAccount, PutServiceAccount
from cloudless.coordinator.core.commands import Command, PutUser
from cloudless.core.model import Role, RoleBinding, User
from cloudless.core.spec import Metadata
from cloudless.resources.serviceaccount.model import ServiceAccountSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, deployer = "user/alice", Metadata("deployer", "team")
    yield alice, PutServiceAccount(deployer, ServiceAccountSpec("viewer"), 0)
    yield alice, PutServiceAccount(deployer, ServiceAccountSpec("viewer"), 0)  # rejected: it exists
    yield alice, PutServiceAccount(deployer, ServiceAccountSpec("operator"))
    yield alice, DeleteServiceAccount("team", "deployer")
    yield alice, DeleteServiceAccount("team", "deployer")  # rejected: it is gone
    viewer, admin = (RoleBinding(Role.VIEWER, "team"),), (RoleBinding(Role.ADMIN, "team"),)
    yield "user/admin", PutUser(User("alice", viewer))
    yield alice, CreateApiToken(ApiToken("01", alice, "short", viewer, "11" * 32), 500)
    yield alice, CreateApiToken(ApiToken("02", alice, "ci", viewer, "22" * 32), 60_000)  # collects the first
    yield alice, CreateApiToken(ApiToken("03", alice, "", admin, "33" * 32), 60_000)  # rejected: more than she has
    yield "anonymous", CreateApiToken(ApiToken("04", "oidc/bob", "login", admin, "44" * 32), 60_000)
    yield alice, RevokeApiToken("02")
    yield alice, RevokeApiToken("02")  # rejected: it is gone
    yield "user/admin", PutUser(User("tina", (RoleBinding(Role.TASKS, "team"),)))
