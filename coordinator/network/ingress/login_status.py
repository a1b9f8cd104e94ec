"""Explains why the users whom an ingress names cannot log in. Pure."""

from collections.abc import Iterator

from cloudless.config.oidc import OidcConfig
from cloudless.coordinator.access.core import accounts
from cloudless.coordinator.access.core.accounts import OWN
from cloudless.coordinator.access.login import audiences
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.links import published_console
from cloudless.resources.ingress.model import Ingress, IngressProblem


def problems(state: State, ingress: Ingress, *, config: OidcConfig, serves_console: bool) -> Iterator[IngressProblem]:
    """Yields the problems of an ingress's login. `serves_console` means that the coordinators serve a console."""
    if ingress.spec.login is None:
        return
    own = [name.removeprefix(OWN) for name in audiences.names(ingress, config) if name.startswith(OWN)]
    others_can = audiences.of_provider(ingress, config) is not None
    if not own and not others_can:
        message = "its login names only people of an identity provider, and the coordinator has none"
        yield IngressProblem("NoLoginPage", message, "set oidc.issuer, or list the fabric's own users as user/NAME")
    if own and not serves_console and not published_console(state):
        message = "the fabric's own users log in at the console, which browsers do not reach"
        yield IngressProblem("NoLoginPage", message, "cloudlessctl user publish-console HOST", warning=others_can)
    for name in own:
        if (user := state.users.get(name)) is None:
            message = f"its login names user {name}, who does not exist"
            yield IngressProblem("UserUnknown", message, f"cloudlessctl user invite {name}", warning=True)
        elif not (user.revoked or user.invited_by or accounts.password_hash(state, OWN + name)):
            remedy = f"{name} sets one with `cloudlessctl user password`"
            yield IngressProblem("NoPassword", f"user {name} has no password to log in with", remedy, warning=True)
