"""Explains why an app's external network joins it with no other app."""

from collections.abc import Callable, Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.service import Service
from cloudless.core.syntax.labels import APP
from cloudless.resources.service.networks import app_of, are_joined

_NAMED_MAX: Final = 5


def lone_networks(state: State, namespace: str, app: str, may_see: Callable[[str], bool]) -> Iterator[str]:
    """Yields a warning for each external network of the app that joins it with no other app. It names only the
    namespaces that the caller `may_see`."""
    specs = (state.table(Service)[namespace, name].spec for name in state.links.find("Service", namespace, (APP, app)))
    if not any(network.external for spec in specs if spec.in_app for network in spec.in_app.networks):
        return
    members = [
        (key[0], app_of(service.metadata), network)
        for key, service in state.table(Service).items()
        if service.spec.in_app is not None and app_of(service.metadata)
        for network in service.spec.in_app.networks
    ]
    own = {
        joined.name: joined for home, owner, joined in members if (home, owner) == (namespace, app) and joined.external
    }
    for name, network in sorted(own.items()):
        others = [
            (home, joined)
            for home, owner, joined in members
            if joined.name == name and (home, owner) != (namespace, app)
        ]
        if any(are_joined(namespace, network, *other) for other in others):
            continue
        what = f"no other app is on the external network {name}"
        if homes := ", ".join(sorted(filter(may_see, {home for home, _ in others}))[:_NAMED_MAX]):
            yield (
                f"{what} here; it has members in namespace {homes}. To join them, give the network "
                f"`x-cloudless: {{namespaces: [{homes}]}}` in this file, and list {namespace} in theirs"
            )
        else:
            yield f"{what} yet; deploy the apps that share it in namespace {namespace}, or remove `external`"
