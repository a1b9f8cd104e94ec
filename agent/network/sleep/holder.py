"""Holds new TCP connections to sleeping services, by keeping their SYN in a kernel queue.

The queue comes before connection tracking. A released SYN is therefore translated and filtered like any other: the
replica sees the client's address, policies apply, and the connection does not depend on the agent.
"""

import asyncio
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from cloudless.agent.core.routing.backends import Entrance
from cloudless.agent.network import load_balancer
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.isolation import Isolation
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import Family
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.agent.network.sleep.gate import WAITING_MAX, Gate, Key
from cloudless.agent.network.sleep.queue import ACCEPT, DROP, REPEAT, Attempt, PacketQueue
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.aio.waiting import run_to_completion
from cloudless.core.model import Assignment
from cloudless.core.service import EVERYBODY, WILDCARDS, CatalogueService, ServiceEndpoint
from cloudless.core.sleep import SleepPhase
from cloudless.core.spec import Protocol
from cloudless.errors import ResourceExhausted

_REFUSED: Final = 0x0C100000  # a packet mark
_PROBE_TIMEOUT_S: Final = 15.0
_PROBED_MAX: Final = 16
_LINGER_S: Final = 2.0  # for the service's other ports


@dataclass(frozen=True, slots=True)
class _Port:
    """Identifies a port of a service's virtual IP, or a node port."""

    key: Key
    number: int
    on_node: bool = False

    def index(self, service: CatalogueService) -> int | None:
        """Returns the position of this TCP port among the service's ports, or `None`."""
        for at, (port, node_port) in enumerate(zip(service.ports, service.node_ports(), strict=True)):
            number = node_port if self.on_node else 0 if port.node_only else port.port
            if number == self.number and port.protocol in (None, Protocol.TCP):
                return at
        return None

    def targets(self, service: CatalogueService) -> list[tuple[ServiceEndpoint, int]]:
        at = self.index(service)
        return [(endpoint, self.number if at is None else endpoint.ports[at]) for endpoint in service.endpoints]


class Holder:
    """Holds the SYNs for sleeping services until the gate opens. Event loop only. `assignment` finds a replica of this
    node by id. Raises OSError."""

    def __init__(
        self,
        gate: Gate,
        catalogue: CatalogueCache,
        isolation: Isolation,
        assignment: Callable[[str], Assignment | None],
    ) -> None:
        """Opens the kernel's packet queue, and starts reading it on the running event loop."""
        self._gate, self._catalogue, self._isolation, self._assignment = gate, catalogue, isolation, assignment
        self._queue = PacketQueue(isolation.bridge, length=2 * WAITING_MAX)
        self._written: list[Table] | None = None
        self._services: Mapping[Key, CatalogueService] = {}
        self._addresses: dict[str, Key] = {}
        self._node_ports: dict[tuple[str, int], Key] = {}  # by bound address ("" for all) and number
        self.opened: dict[Key, int] = {}  # the epoch in which a waking service has accepted connections
        self._packets: dict[Attempt, int] = {}  # the id of each waiting connection's newest SYN
        self._tasks = TaskSet()
        asyncio.get_running_loop().add_reader(self._queue.socket, self._read)

    async def close(self) -> None:
        """Stops reading the queue. The table stays and drops new attempts, which clients repeat until the next agent
        holds them."""
        asyncio.get_running_loop().remove_reader(self._queue.socket)
        await cancel_all(self._tasks)
        self._queue.socket.close()

    async def write(
        self, services: Mapping[Key, CatalogueService], opened: Container[Entrance], *, whole: bool
    ) -> None:
        """Holds the connections of those services that need it. `opened`: this host's node ports. `whole`: the kernel's
        state is unknown. Raises CloudlessError and OSError."""
        epochs = {key: svc.sleep.epoch for key, svc in services.items() if svc.sleep and svc.holds_connections}
        self.opened = {key: epoch for key, epoch in self.opened.items() if epochs.get(key) == epoch}
        held = [services[key] for key in epochs if key not in self.opened and services[key].virtual_ip]
        self._services = services
        self._addresses = {service.virtual_ip: service.key for service in held}
        self._node_ports = {
            ("" if port.node_address in WILDCARDS else port.node_address, number): service.key
            for service in held
            for port, number in zip(service.ports, service.node_ports(), strict=True)
            if port.protocol in (None, Protocol.TCP)
            and (("tcp", number, port.node_address) if port.node_address else ("tcp", number)) in opened
        }
        wanted = [self._table(family) for family in self._isolation.families]
        before, self._written = None if whole else self._written, None
        if before != wanted:
            await run_to_completion(asyncio.to_thread(self._apply, before, wanted))
        self._written = wanted

    def _table(self, family: Family) -> Table:
        """Builds the table that sends SYNs for the held addresses and node ports to an empty `hold` chain."""
        chains = {
            "incoming": ("tcp flags & (syn | ack) == syn jump attempts",),
            "attempts": (f"{family.name} daddr @services goto hold", "tcp dport @ports fib daddr type local goto hold"),
            "hold": (),
        }
        sets = {
            "services": (family.address_type, frozenset(map(family.address, self._addresses))),
            "ports": ("inet_service", frozenset(str(number) for _, number in self._node_ports)),
        }
        name = f"{family.name} {load_balancer.hold_table_name(self._isolation.bridge)}"
        return Table(name, "incoming", "type filter hook prerouting priority raw + 10", chains, sets)

    def _apply(self, before: list[Table] | None, wanted: list[Table]) -> None:
        """Updates the hold tables, or first creates them with their packet queue rules."""
        if before is not None:
            nft.run("".join(map(script, before, wanted)))
            return
        for table in wanted:
            # Until the queue's rule exists, an attempt is dropped and repeated instead of refused.
            nft.run(
                f"{script(None, table)}"
                f"add chain {table.name} enqueue\n"
                f"add rule {table.name} hold jump enqueue\n"
                f"add rule {table.name} hold drop\n"
                f"add chain {table.name} local {{ type filter hook output priority raw + 10; }}\n"
                f"add rule {table.name} local meta mark {_REFUSED} tcp flags == syn reject with tcp reset\n"
                f"add rule {table.name} local {table.chains['incoming'][0]}\n"
            )
            self._queue.add_rule(table.name, "enqueue")

    def _read(self) -> None:
        """Holds each queued connection attempt to a sleeping service, and accepts all other packets."""
        for packet_id, attempt in self._queue.read():
            if attempt is not None and attempt in self._packets:
                self._queue.decide(self._packets[attempt], DROP)
                self._packets[attempt] = packet_id
            elif attempt is not None and (port := self._port_of(attempt)) is not None:
                self._packets[attempt] = packet_id
                self._tasks.spawn(self._hold(attempt, port))
            else:
                self._queue.decide(packet_id, ACCEPT)

    def _port_of(self, attempt: Attempt) -> _Port | None:
        """Returns the service port that an attempt is for. Returns None if the service would refuse the connection even
        when awake, so that it wakes nothing."""
        if (key := self._addresses.get(self._fabric_address(attempt.address))) is None:
            key = self._node_ports.get((attempt.address, attempt.port)) or self._node_ports.get(("", attempt.port))
            return None if key is None else _Port(key, attempt.port, on_node=True)
        service, port = self._services[key], _Port(key, attempt.port)
        client = self._isolation.resident_at(self._fabric_address(attempt.source))
        is_listed = port.index(service) is not None
        if client is None or client.namespace == service.namespace:
            return port if is_listed or service.all_ports else None
        return port if is_listed and {EVERYBODY, client.namespace}.intersection(service.allow_from) else None

    def _fabric_address(self, address: str) -> str:
        return self._isolation.families[-1].known(address) if ":" in address else address

    async def _hold(self, attempt: Attempt, port: _Port) -> None:
        """Waits for the service to wake, and then releases or refuses the queued SYN."""
        of_member = self._is_member(attempt, port.key)
        try:
            line = -port.number if port.on_node else port.number
            is_open = await self._gate.wait(port.key, line, partial(self._accepts, port), of_member=of_member)
        except ResourceExhausted:
            is_open = False
        packet_id = self._packets.pop(attempt)
        if attempt.is_local and not port.on_node and not self._admits_host(port):
            self._queue.decide(packet_id, REPEAT, mark=_REFUSED)
        else:
            self._queue.decide(packet_id, ACCEPT)  # without an endpoint, the load balancer refuses it
        if is_open and not self._gate.waiting[port.key]:
            await self._stop_holding(port.key)

    def _is_member(self, attempt: Attempt, key: Key) -> bool:
        """Returns whether the attempt comes from a workload that sleeps and wakes with the service."""
        client = self._assignment(self._isolation.id_at(self._fabric_address(attempt.source)))
        sleep = self._services[key].sleep if key in self._services else None
        return bool(client and sleep and client.namespace == key[0] and client.workload in sleep.members)

    def _admits_host(self, port: _Port) -> bool:
        """Returns whether policies let this host's processes reach all of the port's endpoints. The kernel does not
        filter the ingress proxy, which applies policies by its choice of endpoints."""
        service = self._services.get(port.key)
        return service is None or all(self._catalogue.admits_process(*target) for target in port.targets(service))

    async def _stop_holding(self, key: Key) -> None:
        """Marks a waking service as open after a short delay, if no connection is waiting."""
        sleep = self._gate.services[key].sleep if key in self._gate.services else None
        if sleep is not None and sleep.phase is SleepPhase.WAKING:
            await asyncio.sleep(_LINGER_S)
            if not self._gate.waiting[key] and self.opened.get(key) != sleep.epoch:
                self.opened[key] = sleep.epoch
                self._catalogue.announce()

    async def _accepts(self, port: _Port, service: CatalogueService) -> bool:
        """Returns whether the service's ready endpoints listen on the port. Skips the replicas of other nodes whose
        policy would refuse this node's probe."""
        probed = [
            (endpoint.address, number)
            for endpoint, number in port.targets(service)
            if number and not endpoint.not_ready
            if self._isolation.id_at(endpoint.address) or self._catalogue.admits_process(endpoint, number)
        ]
        return all(await asyncio.gather(*(_listens(*target) for target in probed[:_PROBED_MAX])))


async def _listens(address: str, port: int) -> bool:
    """Returns whether a TCP port accepts connections. Silence counts as listening: the load balancer deals with
    endpoints that do not answer."""
    try:
        async with asyncio.timeout(_PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(address, port)
    except OSError as error:
        return isinstance(error, TimeoutError)
    writer.transport.abort()
    return True
