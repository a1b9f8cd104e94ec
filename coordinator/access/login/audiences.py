"""Decides whom the login of an ingress admits. Its functions are pure.

`user/NAME` is one of the fabric's own users, and `oidc/NAME` a person of the provider. A bare name keeps the meaning
that it had when the login was added (`Ingress.own_names`), so neither a new user nor a new provider gets in unasked.
"""

import re
from collections.abc import Collection
from typing import Final

from cloudless.config.oidc import OidcConfig
from cloudless.coordinator.access.core.accounts import OWN, PROVIDED
from cloudless.coordinator.core.state import State
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import NotFound
from cloudless.resources.ingress import authentication
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.hosts import hosts_of, wildcard_of
from cloudless.resources.ingress.model import Ingress

_ORIGIN: Final = re.compile(r"https?://([a-z0-9._-]{1,253})(:[0-9]{1,5})?")


def ingress_of(state: State, name: str, *, origin: str) -> Ingress:
    """Returns the ingress NAMESPACE/NAME. Raises NotFound unless it has a login and serves the origin."""
    namespace, _, name = name.partition("/")
    found, parsed = state.table(Ingress).get((namespace, name)), _ORIGIN.fullmatch(origin)
    if found and found.spec.login and parsed and {parsed[1], wildcard_of(parsed[1])} & {*hosts_of(found.spec)}:
        return found
    raise NotFound("no ingress has a login for this site", reason="IngressNotFound")


def names(ingress: Ingress, config: OidcConfig) -> list[str]:
    """Returns `login.users`, each with its prefix. Without a provider, its users are left out."""
    found = []
    for name in (ingress.spec.login or IngressLogin()).users:
        if name.startswith(OWN) or (ingress.own_names and is_dns_label(name)):
            found.append(OWN + name.removeprefix(OWN))
        elif config.issuer:
            found.append(PROVIDED + name.removeprefix(PROVIDED))
    return found


def has_own_people(ingress: Ingress, config: OidcConfig) -> bool:
    """Returns whether the ingress's login lists one of the fabric's own users."""
    return any(name.startswith(OWN) for name in names(ingress, config))


def of_provider(ingress: Ingress, config: OidcConfig) -> IngressLogin | None:
    """Returns the part of the login that is for the provider's users, or None if there is none."""
    users = tuple(name for name in names(ingress, config) if name.startswith(PROVIDED))
    groups = ingress.spec.login.groups if ingress.spec.login and config.issuer else ()
    return IngressLogin(users, groups) if users or groups else None


def admits(ingress: Ingress, actor: str, groups: Collection[str], config: OidcConfig) -> bool:
    if actor.startswith(OWN):
        return actor in names(ingress, config)
    login, user = of_provider(ingress, config), actor.removeprefix(PROVIDED)
    if login is None or user in names(ingress, config):  # the application would take `user/ann` for the fabric's ann
        return False
    return authentication.admits(login, user, groups, by_email=config.user_claim == "email")


def name_for_site(ingress: Ingress, actor: str, config: OidcConfig) -> str:
    """Returns the user name that the application receives. It has the prefix only where a user of the provider could
    have the same name."""
    if not actor.startswith(OWN):
        return actor.removeprefix(PROVIDED)
    is_ambiguous = config.user_claim != "email" and of_provider(ingress, config) is not None
    return actor if is_ambiguous else actor.removeprefix(OWN)
