"""Assembles the node's networking: replica addresses, services, the proxy and the overlay.

The proxy serves replicas that have no network namespace. Each part is enabled only if the device supports it.
"""

import asyncio
import contextlib
import os
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address
from typing import TYPE_CHECKING

from cloudless.agent.network import cut_off
from cloudless.agent.network.sleep.node import NodeSleep
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.paths import ACCESS_TABLE_FILE
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.state.journal import fabric_of
from cloudless.aio.waiting import wait_for_event
from cloudless.config import AgentConfig
from cloudless.core.overlay.embedded import IPV6_MTU_MIN, Embedding
from cloudless.errors import CloudlessError
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.agent.network.attached import AttachedReplica
    from cloudless.agent.network.catalogue import CatalogueCache
    from cloudless.agent.network.services import ServiceNetwork
    from cloudless.agent.overlay.overlaps import Overlaps
    from cloudless.agent.overlay.service import Overlay, Paths
    from cloudless.agent.proxy.dialer import Relay
    from cloudless.agent.proxy.node import NodeProxy
    from cloudless.agent.supervisor.supervisor import Supervisor
    from cloudless.api.v1.session_pb2 import EgressDenial
    from cloudless.api.v1.sleep_pb2 import WakeRequest
    from cloudless.core.model import Assignment
    from cloudless.core.overlay.paths import Endpoint


@dataclass(frozen=True, kw_only=True)
class NetworkCallbacks:
    """Holds what the network needs of the rest of the agent. The defaults serve a stand-in, which has no session."""

    credentials: Callable[[], Credentials]
    addresses: Callable[[], Sequence[str]]  # of this device
    coordinators: Callable[[], Sequence[str]]
    overlay_changed: Callable[[], None] = lambda: None
    call_back: Callable[[str], None] = lambda node_id: None  # asks that node to dial this one
    take_call: Callable[[bytes, Endpoint], None] = lambda datagram, source: None
    directions: Callable[[], Sequence[str]] = tuple
    wake: Callable[[WakeRequest], None] = lambda request: None
    assignment: Callable[[str], Assignment | None] = lambda replica_id: None


class NodeNetwork:
    """Owns the node's networking. Event loop only. Call `open` before any replica starts, and then `join`, which
    creates the `overlay`.

    The answer to a DNS query depends on the replica that asks, so queries wait for `serve`, or for `dns_wait_s`.
    """

    def __init__(
        self,
        config: AgentConfig,
        credentials: Credentials,
        callbacks: NetworkCallbacks,
        *,
        ipv6: Embedding | None,
        descriptors: Descriptors,
        dns_wait_s: float = 0.0,
    ) -> None:
        """Builds the subnets, membership and proxy, and the service network if replicas have networks."""
        self._config, self._callbacks, self._descriptors = config, callbacks, descriptors
        self._serving = asyncio.Event()
        self._node_id, self._fabric = credentials.spiffe_id.name, fabric_of(credentials.first_bundle_pem)
        mesh = config.mesh
        self.subnets = Subnets(config.runtime.subnet, mtu=mesh.mtu if mesh.listen else 0, ipv6=ipv6)
        self.services = self._services(ipv6, dns_wait_s) if has_replica_networks(config) else None
        self.membership = Membership(
            self._node_id,
            config.data_dir / "overlay",
            fabric=self._fabric,
            subnets=self.subnets,
            addresses=callbacks.addresses,
            relays=mesh.relay_bytes > 0,
            when_admitted=self.services.when_isolated if self.services is not None else lambda then: then(),
        )
        self.proxy = _proxy(config, node_id=self._node_id, fabric=self._fabric, services=self.services)
        self.overlay: Overlay | None = None
        self.overlaps: Overlaps | None = None
        if self.services is None:
            self.sleep = NodeSleep(self._node_id, self.catalogue, ask=callbacks.wake, assignment=callbacks.assignment)
        else:
            from cloudless.agent.overlay import overlaps

            self.sleep = self.services.sleep
            self.overlaps = overlaps.Overlaps(
                self.membership,
                self.services.catalogue,
                bridge=config.runtime.bridge,
                coordinators=callbacks.coordinators,
            )

    def _services(self, ipv6: Embedding | None, dns_wait_s: float) -> ServiceNetwork:
        """Builds the service network, whose DNS answers wait up to `dns_wait_s` until the node serves."""
        from cloudless.agent.network.services import ServiceNetwork

        async def until_serving() -> None:
            await wait_for_event(self._serving, dns_wait_s)

        return ServiceNetwork(
            bridge=self._config.runtime.bridge,
            node_id=self._node_id,
            path=self._config.data_dir / "catalogue",
            fabric=self._fabric,
            ipv6=ipv6,
            subnets=self.subnets,
            descriptors=self._descriptors,
            before_answering=until_serving,
            ask=self._callbacks.wake,
            assignment=self._callbacks.assignment,
        )

    def open(self) -> None:
        """Loads the saved network state and opens the sockets for replicas."""
        self._load()
        if self.proxy is not None:
            self.proxy.open(self._descriptors)

    def stand_in(self, residents: Mapping[str, AttachedReplica]) -> None:
        """Loads the saved state with these residents, in place of `open`, in a process that stands in for the agent."""
        self._load()
        if self.services is not None:
            self.services.isolation.stand_in(residents)
            self.subnets.use(frozenset(self.subnets.of(replica.address) for replica in residents.values()))

    def _load(self) -> None:
        """Loads the saved membership, and opens the service network on the node's subnet."""
        self.membership.load()
        if self.services is not None and self.overlaps is not None:
            self.services.open(self.subnets.own)
            self.subnets.watch(self._listen_on_subnets)
            self.overlaps.refresh()
            self._answer_devices(self.services)

    def _answer_devices(self, services: ServiceNetwork) -> None:
        """Makes the resolver answer a gateway's devices, which have no other DNS server, so a stand-in does it too."""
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
        """Starts answering DNS queries, and resumes the overlay `paths` of the previous process.

        Call it when the node's replicas are known, before the overlay runs.
        """
        self._serving.set()
        if self.services is not None:
            self.services.isolation.doubt()
        if self.overlay is not None:
            self.overlay.resume(paths)

    def paths(self) -> Paths:
        """Returns the overlay's current paths to other nodes, for the next process."""
        return self.overlay.paths() if self.overlay is not None else {}

    async def close(self) -> None:
        """Closes the proxy and the services. It leaves the kernel's state in place, so that connections survive."""
        if self.proxy is not None:
            self.proxy.close()
        if self.services is not None:
            await self.services.close()

    def join(self) -> None:
        """Creates the `overlay` if replicas can have their own networks."""
        if (overlaps := self.overlaps) is None:
            return
        from cloudless.agent.overlay.service import Overlay

        overlaps.refresh()
        callbacks = self._callbacks
        self.overlay = Overlay(
            self._config.mesh,
            self.membership,
            bridge=self._config.runtime.bridge,
            credentials=callbacks.credentials,
            own=callbacks.addresses,
            changed=callbacks.overlay_changed,
            call=callbacks.call_back,
            coordinators=callbacks.coordinators,
            descriptors=self._descriptors,
            directions=callbacks.directions,
            overlaps=lambda: overlaps.features,
            on_call=callbacks.take_call,
            access_port=self._config.access.port,
        )

    def jobs(
        self, supervisor: Supervisor, *, relay: Relay, denied: Callable[[EgressDenial], None]
    ) -> list[Callable[[], Awaitable[None]]]:
        """Lists the background work, except that of `membership` and `overlay`, which must outlast it."""
        jobs: list[Callable[[], Awaitable[None]]] = [self.sleep.run]
        if self.services is not None and self.overlaps is not None:
            from cloudless.agent.proxy.balanced import BalancedRelays

            jobs += [
                partial(self.services.run, supervisor.reports, supervisor.ready, denied=denied),
                BalancedRelays(self.services, node_id=self._node_id, relay=relay).run,
                partial(self.overlaps.run, self._callbacks.overlay_changed),
                partial(self._evict_cut_off, supervisor),
            ]
        if self.proxy is not None:
            gate, home = self.sleep.gate, supervisor.namespace
            jobs.append(partial(self.proxy.run, home=home, gate=gate, meshed=self._is_meshed, relay=relay))
        return jobs

    def _is_meshed(self) -> bool:
        return self.overlay is not None and self.overlay.available

    async def _evict_cut_off(self, supervisor: Supervisor) -> None:
        """Evicts each replica whose address is outside the node's subnets. Runs until cancelled."""
        await supervisor.ready.wait()
        await cut_off.evict_cut_off(self.subnets, self._addresses, supervisor.evict)

    def _addresses(self) -> dict[str, IPv4Address]:
        """Returns the IP address of each local replica by its id."""
        residents = self.services.isolation.residents if self.services is not None else {}
        return {replica_id: replica.address for replica_id, replica in residents.items()}

    @property
    def catalogue(self) -> CatalogueCache | None:
        """Returns the node's copy of the service catalog, or None if nothing on this node needs it."""
        if self.services is not None:
            return self.services.catalogue
        return self.proxy.catalogue if self.proxy is not None else None

    def _listen_on_subnets(self) -> None:
        """Makes the resolver listen on all of the node's current subnets."""
        if self.services is not None:
            self.services.listen({*self.subnets.own, *self.subnets.on_bridge})
            self.services.catalogue.changed.set()  # the host's networks may have changed


def has_replica_networks(config: AgentConfig) -> bool:
    """Returns whether replicas here may have networks of their own."""
    return "containerd" in config.runtime.names and os.geteuid() == 0


async def ipv6_of_replicas(config: AgentConfig, credentials: Credentials) -> Embedding | None:
    """Determines in a thread how the replicas get IPv6 addresses, and returns None if they do not."""
    return await asyncio.to_thread(_ipv6, config, credentials.spiffe_id.trust_domain)


def _ipv6(config: AgentConfig, trust_domain: str) -> Embedding | None:
    """Returns the replicas' IPv6 addressing, or None if IPv6 is unavailable (`containerd.ipv6` says why)."""
    if not has_replica_networks(config) or (config.mesh.listen and config.mesh.mtu < IPV6_MTU_MIN):
        return None
    from cloudless.agent.network.kernel.families import why_no_ipv6

    return None if why_no_ipv6() else Embedding(trust_domain)


def _proxy(config: AgentConfig, *, node_id: str, fabric: str, services: ServiceNetwork | None) -> NodeProxy | None:
    """Creates the proxy for replicas without their own network, or returns None without the process runtime."""
    if "process" not in config.runtime.names:
        return None
    from cloudless.agent.proxy.node import NodeProxy

    return NodeProxy(config.data_dir, node_id=node_id, fabric=fabric, services=services)
