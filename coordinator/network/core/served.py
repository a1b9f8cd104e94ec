"""Computes ingresses as they are served: with the settings of their namespace's proxy configs."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.core import allowance
from cloudless.core.model import Node
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.exposure.closed import AMBIGUOUS
from cloudless.exposure.proxies import Effective, effective
from cloudless.resources.ingress.model import INGRESS_LABEL, Ingress
from cloudless.resources.proxyconfig.model import USERS_MAX, ProxyConfig, ProxyConfigSpec

_KEPT_MAX: Final = 10_000
_ROUTE_UNITS: Final = 100  # work allowance for applying a proxy's settings to one route
_known: dict[Key, tuple[Ingress, object, Effective]] = {}  # the last result, and the records that it came from


def effective_of(state: State, ingress: Ingress) -> Effective:
    """Returns the ingress's spec with its namespace's proxy configs applied. Results are cached."""
    if ingress.spec.proxy is None:
        return Effective(ingress.spec)
    key, configs = (ingress.metadata.namespace, ingress.metadata.name), state.table(ProxyConfig)
    if (known := _known.get(key)) is not None and known[0] is ingress and known[1] is configs:
        return known[2]
    allowance.spend(_ROUTE_UNITS)
    found = effective(ingress.metadata, ingress.spec, (config for at, config in configs.items() if at[0] == key[0]))
    if len(_known) >= _KEPT_MAX:
        _known.clear()
    _known[key] = ingress, configs, found
    return found


def served(state: State) -> Iterator[tuple[Key, Ingress]]:
    """Yields each ingress with its effective spec."""
    for key, ingress in state.table(Ingress).items():
        yield key, ingress if ingress.spec.proxy is None else replace(ingress, spec=effective_of(state, ingress).spec)


def _may_use(route: Effective, config: str) -> bool:
    """Returns whether the route uses this proxy config, or might because its config is ambiguous."""
    is_undecided = not route.config and route.closed is not None and route.closed.reason == AMBIGUOUS
    return is_undecided or route.config == config


def remains_of(state: State, key: Key) -> ProxyConfigSpec | None:
    """Returns the spec that must outlive a deleted proxy config if other projects use it or can join its networks, and
    None otherwise."""
    config = state.table(ProxyConfig).get(key)
    if config is None or config.spec.removed or not config.spec.program:
        return None
    project = config.metadata.labels.get(COMPOSE_PROJECT)
    routes = (ingress for at, ingress in state.table(Ingress).items() if at[0] == key[0])
    users = {
        route.metadata.labels.get(COMPOSE_PROJECT, "")
        for route in routes
        if _may_use(effective_of(state, route), key[1])
    }
    others = tuple(sorted(user for user in users if user != project))[:USERS_MAX]
    if not others and all(network.startswith(f"{project}_") for network in config.spec.networks):
        return None
    middlewares = tuple(
        replace(middleware, defined_by=None) for middleware in config.spec.middlewares
    )  # viewers can read it
    return replace(config.spec, middlewares=middlewares, removed=key[1], used_by=others)


def is_ingress_node(node: Node) -> bool:
    """Returns whether an administrator or a join token has given the node the label for serving ingresses."""
    # Not `device.labels`, which the node reports itself: no node may make itself an ingress node.
    return node.labels.get(INGRESS_LABEL) == "true"
