"""Compiles the part of the isolation table that keeps Compose apps apart. Pure.

A replica of an app accepts its own app and the other members of its networks, and refuses the namespace's other apps.
The namespace's rules decide about all other clients. Each app and network has one set, so the table grows linearly.
"""

import hashlib
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from cloudless.agent.network.kernel.families import Family
from cloudless.core.service import AppNetwork, CatalogueReplica
from cloudless.resources.service.networks import AppReplicas, are_joined


@dataclass(frozen=True, slots=True)
class AppAddresses:
    """Holds the replica of an app at each address."""

    replicas: Mapping[str, CatalogueReplica] = field(default_factory=dict)
    apps: AppReplicas = field(default_factory=AppReplicas)


@dataclass(frozen=True, slots=True)
class AppRules:
    entries: Mapping[str, str]  # the chain for each destination address
    chains: Mapping[str, tuple[str, ...]]
    sets: Mapping[str, tuple[str, frozenset[str]]]


def compiled(known: AppAddresses, family: Family, chain_of: Callable[[str], str]) -> AppRules:
    """Compiles the chains and sets that keep apps apart. `chain_of` returns the chain of a namespace."""
    members: defaultdict[str, set[str]] = defaultdict(set)
    sides: defaultdict[str, dict[str, tuple[str, AppNetwork]]] = defaultdict(dict)  # of each network, by set
    for address, replica in known.replicas.items():
        names = [_name("apps", replica.namespace), _name("app", replica.namespace, replica.app)]
        for network in known.apps.networks_of(replica):
            names.append(_name("network", replica.namespace, network.name, *network.namespaces))
            sides[network.name][names[-1]] = replica.namespace, network
        for name in names:
            members[name].add(family.address(address))
    entries, chains = {}, {}
    for address, replica in known.replicas.items():
        home = replica.namespace
        # Chains are deleted in the order of their names, and this one must go before its namespace's.
        entries[address] = chain = _name("service", home, replica.app, replica.compose_service)
        if chain not in chains:
            joined = (
                name
                for network in known.apps.networks_of(replica)
                for name, side in sorted(sides[network.name].items())
                if are_joined(home, network, *side)
            )
            chains[chain] = (
                *(f"{family.name} saddr @{name} accept" for name in (_name("app", home, replica.app), *joined)),
                f"{family.name} saddr @{_name('apps', home)} goto refuse",
                f"goto {chain_of(home)}",
            )
    sets = {name: (family.address_type, frozenset(addresses)) for name, addresses in members.items()}
    return AppRules(entries, chains, sets)


def _name(prefix: str, *parts: str) -> str:
    """Returns a hashed name, so that no user-supplied text becomes part of a rule."""
    return f"{prefix}_{hashlib.sha256('/'.join(parts).encode()).hexdigest()[:24]}"
