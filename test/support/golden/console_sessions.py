"""The golden log of logouts from a coordinator's console."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken, EndConsoleSessions
from cloudless.coordinator.core.commands import Command
from cloudless.core.model import Role, RoleBinding


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "oidc/ada", EndConsoleSessions("01")  # rejected: there is no such token
    token = ApiToken("01", "oidc/ada", bindings=(RoleBinding(Role.VIEWER, "shop"),))
    yield "oidc/ada", CreateApiToken(token, 3_600_000)
    yield "oidc/ada", EndConsoleSessions("01")
    yield "oidc/ada", EndConsoleSessions("01")
