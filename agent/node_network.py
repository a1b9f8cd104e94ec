"""Assembles the node's networking: replica addresses, services, the proxy and the overlay.

The proxy serves replicas that have no network namespace. Each part is enabled only if the device supports it.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from cloudless.agent.device.system import System
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.overlay.service import Overlay
from cloudless.agent.state.journal import fabric_of
from cloudless.config import AgentConfig
from cloudless.core.overlay.embedded import IPV6_MTU_MIN, Embedding
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.agent.network.catalogue import CatalogueCache
    from cloudless.agent.network.services import ServiceNetwork
    from cloudless.agent.proxy.node import NodeProxy


class NodeNetwork:
    """Event loop only. Call `open` before any replica starts. `addresses` returns this device's addresses. `overlay` is
    set by `join`."""

    def __init__(
        self,
        config: AgentConfig,
        credentials: Credentials,
        *,
        ipv6: Embedding | None,
        addresses: Callable[[], Sequence[str]],
    ) -> None:
        self._config = config
        node_id, fabric = credentials.spiffe_id.name, fabric_of(credentials.first_bundle_pem)
        mesh = config.mesh
        self.subnets = Subnets(config.runtime.subnet, mtu=mesh.mtu if mesh.listen else 0, ipv6=ipv6)
        self.membership = Membership(
            node_id,
            config.data_dir / "overlay",
            fabric=fabric,
            subnets=self.subnets,
            addresses=addresses,
            relays=mesh.relay_bytes > 0,
        )
        self.services = _services(config, node_id=node_id, fabric=fabric, ipv6=ipv6)
        self.proxy = _proxy(config, node_id=node_id, fabric=fabric, services=self.services)
        self.overlay: Overlay | None = None

    @classmethod
    async def open(
        cls, config: AgentConfig, credentials: Credentials, *, addresses: Callable[[], Sequence[str]]
    ) -> NodeNetwork:
        """Loads the saved network state and starts serving replicas."""
        ipv6 = await asyncio.to_thread(_ipv6, config, credentials.spiffe_id.trust_domain)
        network = cls(config, credentials, ipv6=ipv6, addresses=addresses)
        network.membership.load()
        if network.services is not None:
            network.services.open(network.subnets.own)
            network.subnets.watch(network._listen_on_subnets)
        if network.proxy is not None:
            network.proxy.open()
        return network

    async def close(self) -> None:
        """Leaves the kernel's state in place, so that connections survive."""
        if self.proxy is not None:
            self.proxy.close()
        if self.services is not None:
            await self.services.close()

    def join(
        self,
        *,
        credentials: Callable[[], Credentials],
        own: Callable[[], Sequence[str]],
        changed: Callable[[], None],
        call: Callable[[str], None],
        coordinators: Callable[[], Sequence[str]],
    ) -> None:
        """Creates the `overlay` if replicas can have their own networks. The arguments are those of `Overlay`."""
        if has_replica_networks(self._config):
            from cloudless.agent.overlay import reserved_routes

            self.membership.reserve_routes(lambda: reserved_routes.networks(System.here(), coordinators()))
            self.overlay = Overlay(
                self._config.mesh,
                self.membership,
                bridge=self._config.runtime.bridge,
                credentials=credentials,
                own=own,
                changed=changed,
                call=call,
                coordinators=coordinators,
            )

    @property
    def catalogue(self) -> CatalogueCache | None:
        """The node's copy of the service catalog; None if nothing on this node needs it."""
        if self.services is not None:
            return self.services.catalogue
        return self.proxy.catalogue if self.proxy is not None else None

    def _listen_on_subnets(self) -> None:
        """Makes the resolver listen on all of the node's current subnets."""
        if self.services is not None:
            self.services.listen({*self.subnets.own, *self.subnets.used})


def has_replica_networks(config: AgentConfig) -> bool:
    """Whether replicas here may have networks of their own."""
    return "containerd" in config.runtime.names and os.geteuid() == 0


def _ipv6(config: AgentConfig, trust_domain: str) -> Embedding | None:
    """The replicas' IPv6 addressing; None if IPv6 is unavailable (`containerd.ipv6` says why)."""
    if not has_replica_networks(config) or (config.mesh.listen and config.mesh.mtu < IPV6_MTU_MIN):
        return None
    from cloudless.agent.network.families import why_no_ipv6

    return None if why_no_ipv6() else Embedding(trust_domain)


def _services(config: AgentConfig, *, node_id: str, fabric: str, ipv6: Embedding | None) -> ServiceNetwork | None:
    """None if replicas cannot have their own networks (the feature `containerd.services` says why)."""
    if not has_replica_networks(config):
        return None
    from cloudless.agent.network.services import ServiceNetwork

    return ServiceNetwork(
        bridge=config.runtime.bridge, node_id=node_id, path=config.data_dir / "catalogue", fabric=fabric, ipv6=ipv6
    )


def _proxy(config: AgentConfig, *, node_id: str, fabric: str, services: ServiceNetwork | None) -> NodeProxy | None:
    """The proxy for replicas without their own network; None if the process runtime is not configured."""
    if "process" not in config.runtime.names:
        return None
    from cloudless.agent.proxy.node import NodeProxy

    return NodeProxy(config.data_dir, node_id=node_id, fabric=fabric, services=services)
