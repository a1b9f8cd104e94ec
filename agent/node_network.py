"""Assembles the node's networking: replica addresses, services, the proxy and the overlay.

The proxy serves replicas that have no network namespace. Each part is enabled only if the device supports it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable, Mapping, Sequence
from ipaddress import IPv4Address
from typing import TYPE_CHECKING

from cloudless.agent.network import cut_off
from cloudless.agent.network.sleep.node import NodeSleep
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.overlay.service import Overlay, Paths
from cloudless.agent.paths import ACCESS_TABLE_FILE
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.state.journal import fabric_of
from cloudless.aio.waiting import wait_for_event
from cloudless.config import AgentConfig
from cloudless.core.overlay.embedded import IPV6_MTU_MIN, Embedding
from cloudless.errors import CloudlessError
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.agent.network.catalogue import CatalogueCache
    from cloudless.agent.network.isolation import AttachedReplica
    from cloudless.agent.network.services import ServiceNetwork
    from cloudless.agent.overlay.overlaps import Overlaps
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
        descriptors: Descriptors,
    ) -> None:
        self._config = config
        self._descriptors = descriptors
        self._serving = asyncio.Event()
        node_id, fabric = credentials.spiffe_id.name, fabric_of(credentials.first_bundle_pem)
        self._fabric = fabric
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
        self.sleep = self.services.sleep if self.services is not None else NodeSleep(node_id, self.catalogue)
        self.overlay: Overlay | None = None
        self.overlaps: Overlaps | None = None
        if self.services is not None:
            from cloudless.agent.overlay import overlaps

            self.overlaps = overlaps.Overlaps(self.membership, self.services.catalogue, bridge=config.runtime.bridge)
            self.services.subnets = self.subnets
            self.services.resolver.descriptors = descriptors
            self.membership.lookups.when_admitted = self.services.when_isolated

    @classmethod
    async def create(
        cls,
        config: AgentConfig,
        credentials: Credentials,
        *,
        addresses: Callable[[], Sequence[str]],
        descriptors: Descriptors,
    ) -> NodeNetwork:
        ipv6 = await asyncio.to_thread(_ipv6, config, credentials.spiffe_id.trust_domain)
        return cls(config, credentials, ipv6=ipv6, addresses=addresses, descriptors=descriptors)

    def open(self, *, answer_within_s: float) -> None:
        """Loads the saved network state and opens the sockets for replicas. An answer depends on the replica that asks,
        so DNS queries wait for `serve`, or for that time."""
        self._load()
        if self.services is not None:
            self.services.resolver.before_answering = lambda: wait_for_event(self._serving, answer_within_s)
        if self.proxy is not None:
            self.proxy.open(self._descriptors)

    def stand_in(self, residents: Mapping[str, AttachedReplica]) -> None:
        """Replaces `open` in a process that serves the replicas of an agent that is away."""
        self._load()
        if self.services is not None:
            self.services.isolation.stand_in(residents)
            self.subnets.use(frozenset(self.subnets.of(each.address) for each in residents.values()))

    def _load(self) -> None:
        self.membership.load()
        if self.services is not None and self.overlaps is not None:
            self.services.open(self.subnets.own)
            self.subnets.watch(self._listen_on_subnets)
            self.overlaps.refresh()
            self._answer_devices(self.services)

    def _answer_devices(self, services: ServiceNetwork) -> None:
        """A gateway's devices have no other DNS server, so the stand-in answers them too."""
        path = self._config.data_dir / ACCESS_TABLE_FILE
        if path.exists():
            from cloudless.agent.access import devices, names

            if (table := devices.load(path, fabric=self._fabric)) is not None:
                with contextlib.suppress(CloudlessError):  # the gateway retries, and reports it
                    names.serve(services.resolver, devices.admitted(table, now_ms=time.time_ns() // 10**6))

    async def preload(self) -> None:
        """Imports the overlay's code, so that no packet waits for that."""
        if self.overlay is not None:
            await self.overlay.preload()

    def serve(self, paths: Paths) -> None:
        """Call when the node's replicas are known, before the overlay runs. `paths` are the previous process's."""
        self._serving.set()
        if self.services is not None:
            self.services.isolation.doubt()
        if self.overlay is not None:
            self.overlay.resume(paths)

    def paths(self) -> Paths:
        return self.overlay.paths() if self.overlay is not None else {}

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
        if self.overlaps is not None:
            self.overlaps.coordinators = coordinators
            self.overlaps.refresh()
            self.overlay = Overlay(
                self._config.mesh,
                self.membership,
                bridge=self._config.runtime.bridge,
                credentials=credentials,
                own=own,
                changed=changed,
                call=call,
                coordinators=coordinators,
                descriptors=self._descriptors,
            )
            self.overlay.access_port = self._config.access.port
            overlaps = self.overlaps
            self.overlay.overlaps = lambda: overlaps.features

    async def evict_cut_off(self, evict: Callable[[str, str, str], bool], all_known: asyncio.Event) -> None:
        """Evicts each replica whose address is outside the node's subnets. Runs until cancelled."""
        await all_known.wait()
        await cut_off.evict_cut_off(self.subnets, self._addresses, evict)

    def _addresses(self) -> dict[str, IPv4Address]:
        residents = self.services.isolation.residents if self.services is not None else {}
        return {replica_id: each.address for replica_id, each in residents.items()}

    @property
    def catalogue(self) -> CatalogueCache | None:
        """The node's copy of the service catalog; None if nothing on this node needs it."""
        if self.services is not None:
            return self.services.catalogue
        return self.proxy.catalogue if self.proxy is not None else None

    def _listen_on_subnets(self) -> None:
        """Makes the resolver listen on all of the node's current subnets."""
        if self.services is not None:
            self.services.listen({*self.subnets.own, *self.subnets.on_bridge})
            self.services.catalogue.changed.set()  # the host's networks may have changed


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
