"""Whom the names of a login admit, and what the application is told."""

from __future__ import annotations

import pytest

from cloudless.config.oidc import OidcConfig
from cloudless.coordinator.access.login import audiences
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.model import Ingress, IngressSpec

NONE = OidcConfig()
PROVIDER = OidcConfig(issuer="https://id.test", client_id="fabric", user_claim="preferred_username")
EVERYONE = ("user/ann", "oidc/ann", "oidc/user/ann")


def site(*users: str, groups: tuple[str, ...] = (), own_names: bool = False) -> Ingress:
    return Ingress(spec=IngressSpec(login=IngressLogin(users, groups)), own_names=own_names)


@pytest.mark.parametrize(
    ("ingress", "config", "admitted"),
    [
        (site("ann"), PROVIDER, {"oidc/ann"}),
        (site("ann"), NONE, set()),  # the provider was taken away
        (site("ann", own_names=True), NONE, {"user/ann"}),
        (site("ann", own_names=True), PROVIDER, {"user/ann"}),  # the provider came later
        (site("oidc/ann", own_names=True), PROVIDER, {"oidc/ann"}),
        (site("user/ann"), PROVIDER, {"user/ann"}),
        (site("user/ann", groups=("staff",)), PROVIDER, {"user/ann", "oidc/ann"}),
    ],
)
def test_a_name_never_changes_whom_it_means(ingress, config, admitted):
    assert {each for each in EVERYONE if audiences.admits(ingress, each, ("staff",), config)} == admitted


def test_an_application_can_tell_namesakes_apart():
    assert audiences.name_for_site(site("user/ann"), "user/ann", PROVIDER) == "ann"
    both = site("user/ann", "ann")
    assert [audiences.name_for_site(both, each, PROVIDER) for each in EVERYONE[:2]] == ["user/ann", "ann"]
