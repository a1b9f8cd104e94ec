"""Maps the claims of a valid ID token to an actor and role bindings."""

from collections.abc import Mapping
from typing import Any, Final

from cloudless.config.oidc import OidcConfig, parse_roles
from cloudless.coordinator.access.login.provider import quoted
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import PermissionDenied, Unauthenticated

PREFIX: Final = "oidc/"  # certificate users are `user/NAME`
NAME_LENGTH_MAX: Final = 200
GROUPS_MAX: Final = 200  # most groups that a token stores
_VERIFICATIONS: Final = ("email_verified", "xms_edov")  # Entra ID has only the second


def actor_of(claims: Mapping[str, object], config: OidcConfig) -> str:
    """Returns the actor `oidc/NAME` for the claims. Raises Unauthenticated: UserClaimInvalid, EmailNotVerified."""
    name = _claim(claims, config.user_claim)
    if not isinstance(name, str) or not 0 < len(name) <= NAME_LENGTH_MAX or not name.isprintable():
        raise Unauthenticated(
            f"the ID token has no claim {config.user_claim!r} with 1 to {NAME_LENGTH_MAX} printable characters",
            reason="UserClaimInvalid",
            remedy="ask an administrator to check oidc.user_claim and oidc.scopes",
        )
    verified = _email_verified(claims)
    if config.user_claim == "email" and verified is None:
        raise Unauthenticated(
            f"the identity provider does not state that it has verified the e-mail address {name}",
            reason="EmailNotVerified",
            remedy="ask an administrator to have it send email_verified (Entra ID: the optional claim xms_edov), or to "
            "set oidc.user_claim to a claim that users cannot change",
        )
    if config.user_claim == "email" and not verified:
        raise Unauthenticated(
            f"the identity provider has not verified the e-mail address {name}",
            reason="EmailNotVerified",
            remedy="verify it at the provider, then log in again",
        )
    return PREFIX + name


def bindings_of(claims: Mapping[str, object], config: OidcConfig, *, actor: str) -> tuple[RoleBinding, ...]:
    """Returns the role bindings of all the user's groups. Raises PermissionDenied (NoMappedGroup)."""
    groups = _groups(claims, config)
    granted = {pair for group in config.roles.keys() & groups for pair in parse_roles(config.roles[group])}
    if not granted:
        has = f"has the groups {quoted(groups)}" if groups else f"has no groups in the claim {config.groups_claim!r}"
        raise PermissionDenied(
            f"{actor} has no role in this fabric: the ID token {has}",
            reason="NoMappedGroup",
            remedy="ask an administrator to add you to a group that the setting oidc.roles lists"
            + ("" if groups else ", or to check oidc.scopes: Authelia and Okta need the scope groups"),
        )
    return tuple(RoleBinding(Role(role), namespace) for role, namespace in sorted(granted))


def groups_of(claims: Mapping[str, object], config: OidcConfig) -> tuple[str, ...]:
    """Returns the user's groups that a task can name. Above `GROUPS_MAX`, groups with roles are kept first."""
    groups = {group for group in _groups(claims, config) if len(group) <= NAME_LENGTH_MAX and group.isprintable()}
    return tuple(sorted(groups, key=lambda group: (group not in config.roles, group))[:GROUPS_MAX])


def is_complete(claims: Mapping[str, object], config: OidcConfig) -> bool:
    """Returns whether an ID token has all needed claims, so that no request for UserInfo is necessary."""
    if config.user_claim == "email" and _email_verified(claims) is None:
        return False
    return all(_claim(claims, name) is not None for name in (config.user_claim, config.groups_claim))


def completed(claims: Mapping[str, Any], user_info: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the claims that an ID token lacks. A verification counts only for the address that it came with."""
    email = claims.get("email", user_info.get("email"))
    return {
        name: value
        for source in (user_info, claims)
        for name, value in source.items()
        if name not in _VERIFICATIONS or source.get("email") == email
    }


def _email_verified(claims: Mapping[str, object]) -> bool | None:
    """Returns whether the e-mail address is verified, or None if the provider does not say. Cognito and Entra ID may
    send a string."""
    return next((str(claims[name]).lower() in ("true", "1") for name in _VERIFICATIONS if name in claims), None)


def _groups(claims: Mapping[str, object], config: OidcConfig) -> list[str]:
    """Returns the strings in the configured groups claim, which may be one value or a list."""
    found = _claim(claims, config.groups_claim)
    return [group for group in (found if isinstance(found, list) else [found]) if isinstance(group, str)]


def _claim(claims: Mapping[str, object], name: str) -> object:
    """Returns the claim of this name, or else the nested one at a path such as `realm_access.roles`, or None."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value
