"""Maps the claims of a valid ID token to an actor and role bindings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.config.oidc import OidcConfig, parse_roles
from cloudless.coordinator.access.login.provider import quoted
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import PermissionDenied, Unauthenticated

PREFIX: Final = "oidc/"  # certificate users are `user/NAME`
NAME_LENGTH_MAX: Final = 200
GROUPS_MAX: Final = 200  # most groups that a token stores


def actor_of(claims: Mapping[str, Any], config: OidcConfig) -> str:
    """Raises Unauthenticated: UserClaimInvalid, EmailNotVerified."""
    name = _claim(claims, config.user_claim)
    if not isinstance(name, str) or not 0 < len(name) <= NAME_LENGTH_MAX or not name.isprintable():
        raise Unauthenticated(
            f"the ID token has no claim {config.user_claim!r} with 1 to {NAME_LENGTH_MAX} printable characters",
            reason="UserClaimInvalid",
            remedy="ask an administrator to check oidc.user_claim and oidc.scopes",
        )
    verified = claims.get("email_verified")
    if config.user_claim == "email" and verified is not True and verified != "true":  # Cognito sends a string
        raise Unauthenticated(
            f"the identity provider has not verified the e-mail address {name}",
            reason="EmailNotVerified",
            remedy="verify it at the provider, then log in again",
        )
    return PREFIX + name


def bindings_of(claims: Mapping[str, Any], config: OidcConfig, *, actor: str) -> tuple[RoleBinding, ...]:
    """The roles of all the user's groups. Raises PermissionDenied (NoMappedGroup)."""
    groups = _groups(claims, config)
    granted = {pair for group in config.roles.keys() & groups for pair in parse_roles(config.roles[group])}
    if not granted:
        has = f"has the groups {quoted(groups)}" if groups else f"has no groups in the claim {config.groups_claim!r}"
        raise PermissionDenied(
            f"{actor} has no role in this fabric: the ID token {has}",
            reason="NoMappedGroup",
            remedy="ask an administrator to add you to a group that the setting oidc.roles lists",
        )
    return tuple(RoleBinding(Role(role), namespace) for role, namespace in sorted(granted))


def groups_of(claims: Mapping[str, Any], config: OidcConfig) -> tuple[str, ...]:
    """The user's groups that a task can name. Above `GROUPS_MAX`, groups with roles are kept first."""
    groups = {group for group in _groups(claims, config) if len(group) <= NAME_LENGTH_MAX and group.isprintable()}
    return tuple(sorted(groups, key=lambda group: (group not in config.roles, group))[:GROUPS_MAX])


def _groups(claims: Mapping[str, Any], config: OidcConfig) -> list[str]:
    found = _claim(claims, config.groups_claim)
    return [group for group in (found if isinstance(found, list) else [found]) if isinstance(group, str)]


def _claim(claims: Mapping[str, Any], name: str) -> Any:
    """The claim of this name, or else the nested one of a path such as `realm_access.roles`."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value
