"""Simulates the network's control plane: node subnets, replica addresses and service endpoints.

Nodes hold real copies of the coordinators' network state, but no packets are sent. `unreachable` reports whether
connections from each node to each service would succeed.
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.cut_off import evict_cut_off
from cloudless.agent.network.sleep.node import NodeSleep
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.runtime_api import Sandbox, SandboxView
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.api.v1.sleep_pb2 import WakeRequest
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.address_owners import address_owners_of
from cloudless.coordinator.network.services.state import PutService
from cloudless.core.model import ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import Metadata, WorkloadType
from cloudless.testing.fakes.runtime import FakeDevice, FakeRuntime
from cloudless.testing.sim.authority import TRUST_DOMAIN
from cloudless.testing.sim.workloads import NAMESPACE

if TYPE_CHECKING:
    from cloudless.testing.sim.world import World

VIRTUAL_IPS: Final = "10.192.0.0/16"
_FIRST_HOST: Final = 2  # the gateway has the first address
_PORTS: Final = (ServicePort("http", 80, "8080"),)


def services(names: tuple[str, ...]) -> list[PutService]:
    """One service named after each service workload, and one that selects them all."""
    specs = {name: ServiceSpec(workload=name, ports=_PORTS) for name in names}
    specs["all"] = ServiceSpec(selector={"kind": str(WorkloadType.SERVICE)}, ports=_PORTS)
    return [PutService(Metadata(name, NAMESPACE), spec, network=VIRTUAL_IPS) for name, spec in specs.items()]


class NodeNetwork:
    """One agent's network state. `directory` stores it for use while no coordinator is reachable."""

    def __init__(self, node_id: str, directory: Path, *, wake: Callable[[WakeRequest], None]) -> None:
        self.subnets = Subnets(mtu=1280)
        host = int(node_id[1:]) + 1
        self.membership = Membership(
            node_id,
            directory / "overlay",
            fabric=TRUST_DOMAIN,
            subnets=self.subnets,
            addresses=lambda: (f"192.0.2.{host % 255}",),
        )
        self.membership.port = 7000
        self.catalogue = CatalogueCache(directory / "catalogue", fabric=TRUST_DOMAIN)
        self.sleep = NodeSleep(node_id, self.catalogue, ask=wake)
        self.catalogue.followers.append(self._call_services)

    def _call_services(self) -> None:
        if self.membership.lookups.enabled:
            for service in self.catalogue.services.values():
                for endpoint in service.endpoints:
                    self.home(endpoint.address)

    def load(self) -> None:
        """Loads the state that the agent saved before it terminated."""
        self.membership.load()
        self.catalogue.load()

    async def evict_cut_off(self, device: FakeDevice, supervisor: Supervisor) -> None:
        def addresses() -> dict[str, IPv4Address]:
            views = {replica_id: held.view for replica_id, held in device.sandboxes.items()}
            return {replica_id: IPv4Address(view.address) for replica_id, view in views.items() if view.address}

        await supervisor.ready.wait()
        await evict_cut_off(self.subnets, addresses, supervisor.evict)

    def home(self, address: str) -> str:
        """The node to which this one routes the address; empty if there is none. Starts a lookup, as a packet does."""
        ip = IPv4Address(address)
        for peer in self.membership.everybody():
            if any(ip in IPv4Network(subnet) for subnet in peer.subnets):
                return peer.node_id
        self.membership.lookups.ask(int(ip) >> 8, lambda: None)
        return ""


class NetworkRuntime(FakeRuntime):
    """Replicas get the lowest free address of the node's subnet, and keep it."""

    def __init__(self, device: FakeDevice, subnets: Subnets) -> None:
        super().__init__(device, name="containerd")
        self._subnets = subnets
        self._tell()

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        subnet = await self._subnets.first()
        if sandbox.replica_id in self.device.sandboxes:
            return await super().ensure_sandbox(sandbox)
        await super().ensure_sandbox(sandbox)
        taken = {held.view.address for held in self.device.sandboxes.values()}
        hosts = (str(subnet[number]) for number in range(_FIRST_HOST, subnet.num_addresses - 1))
        held = self.device.sandboxes[sandbox.replica_id]
        held.view = replace(held.view, address=next(address for address in hosts if address not in taken))
        self._tell()
        return self._view(sandbox.replica_id)

    async def remove_sandbox(self, replica_id: str) -> None:
        await super().remove_sandbox(replica_id)
        self._tell()

    def _tell(self) -> None:
        addresses = [IPv4Address(held.view.address) for held in self.device.sandboxes.values()]
        self._subnets.use(frozenset(self._subnets.of(address) for address in addresses))


def unreachable(world: World, state: State) -> str:
    """Describes the first discrepancy. Empty if every node knows exactly the ready replicas of every service, and has a
    route to each."""
    running = {
        (agent.identity, held.view.address): replica_id
        for agent in world.agents
        for replica_id, held in agent.device.sandboxes.items()
    }
    for agent in world.agents:
        network = agent.network
        if network is None:
            return f"{agent.name} has no network"
        for key, service in state.table(Service).items():
            known = network.catalogue.services.get(key)
            if known is None:
                return f"{agent.name} does not know service {key[1]}"
            reached = sorted(running.get((network.home(e.address), e.address), e.address) for e in known.endpoints)
            wanted = sorted(
                replica.id
                for replica in state.replicas.values()
                if state.workloads[replica.namespace, replica.workload].spec.type is WorkloadType.SERVICE
                and service.spec.workload in ("", replica.workload)
                and replica.status.phase is ReplicaPhase.READY
                and not replica.stopping
            )
            if reached != wanted:
                return f"{agent.name} finds {reached} behind service {key[1]}, and {wanted} are ready"
        for node_id in sorted({agent.identity, *network.membership.peers, *network.catalogue.nodes}):
            entry = network.catalogue.nodes.get(node_id)
            if (entry and replace(entry, members=())) != address_owners_of(state, node_id):
                return f"{agent.name} does not know the addresses on {node_id}"
    return ""
