"""Runs services on one node: virtual IPs, the DNS resolver and namespace isolation.

All three follow the node's copy of the service catalog, combined with local state: a local replica that is no longer
ready gets no new connections, even while no coordinator is reachable.
"""

import asyncio
import contextlib
import dataclasses
import functools
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network, ip_network
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Histogram

from cloudless.agent.core.routing.backends import Backends, Key, backends_of, entrances_on, within, without
from cloudless.agent.core.routing.locality import distance_from
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.network import denials, load_balancer
from cloudless.agent.network.addresses import gateway
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.dns.resolver import Resolver
from cloudless.agent.network.dns.upstream import HostServers, Upstream
from cloudless.agent.network.isolation import Isolation, elsewhere
from cloudless.agent.network.kernel import conntrack, netfilter, nft
from cloudless.agent.network.kernel.families import families
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.network.node_ports import NodePorts
from cloudless.agent.network.outlier_detection import OutlierDetector
from cloudless.agent.network.sleep.node import NodeSleep
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.state.status import PacedReader, StatusReports
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import run_to_completion
from cloudless.api.v1.session_pb2 import EgressDenial
from cloudless.api.v1.sleep_pb2 import WakeRequest
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.overlay import host_networks
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.subnets import holds, merged
from cloudless.core.service import UNREADY_PHASES, CatalogueService, ServiceEndpoint, is_reachable
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)
PROGRAMMED_SECONDS = Histogram(
    "cloudless_services_programmed_seconds",
    "Time from a service catalog change until it is applied in the kernel",
    buckets=(0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5),
)

_GATHER_S: Final = 0.01
_PORTS_INTERVAL_S: Final = 2.0
_RETRY_S_MAX: Final = 300.0  # a device without nftables must not flood its log; its features report the lack
# The time that all nodes need to act on an endpoint's removal, which they receive simultaneously.
_SPREAD_S: Final = 0.5
# A stop must not wait long for an unreachable coordinator.
_WITHDRAWAL_S: Final = 2.0
_ROUTING_S: Final = 10.0  # a start must not wait for ever for a kernel that hangs


async def _at_once() -> None:
    """Returns immediately."""


class ServiceNetwork:
    """Runs a node's virtual IPs, resolver and isolation. Call `open` before any replica starts, then `run`. `close`
    leaves the kernel unchanged, so that connections survive."""

    def __init__(
        self,
        *,
        bridge: str,
        node_id: str,
        path: Path,
        fabric: str,
        ipv6: Embedding | None = None,
        subnets: Subnets | None = None,
        descriptors: Descriptors | None = None,
        before_answering: Callable[[], Awaitable[None]] = _at_once,
        ask: Callable[[WakeRequest], None] = lambda _: None,
        assignment: Callable[[str], Assignment | None] = lambda _: None,
    ) -> None:
        """Creates the parts, which `open` and `run` start. `path` is the catalogue's file. `ipv6` is None if this node
        has no IPv6. `Resolver` explains `descriptors` and `before_answering`, and `NodeSleep` the last two."""
        self.catalogue = CatalogueCache(path, fabric=fabric, node_id=node_id)
        known = self.catalogue
        self.isolation = Isolation(
            bridge, ipv6, restrictions=known.restrictions, apps=known.apps, redirects=known.redirects
        )
        self.sleep = NodeSleep(node_id, known, self.isolation, ask=ask, assignment=assignment)
        self._ipv6 = ipv6
        self._families = families(ipv6)
        self._bridge = bridge
        self._node_id = node_id
        self.seen: dict[tuple[str, str], CatalogueService] = {}  # the services as this node sees them; updated in place
        self._with_relayed: Callable[[Collection[CatalogueService]], list[CatalogueService]] = list
        self._names = ServiceResolver(self.seen, ipv6)
        servers = HostServers(lambda address: self.resolver.is_own(address), now_s=time.monotonic)
        self.resolver = Resolver(
            self._names,
            Upstream(servers, now_s=time.monotonic),
            tell=self.isolation.tell,
            resident_at=self.isolation.resident_at,
            app_replica_at=self.isolation.app_replica_at,
            descriptors=descriptors,
            before_answering=before_answering,
        )
        self._written: Sequence[Mapping[Key, Backends]] = ()  # by family
        # The kernel table's virtual IP network, own address, name servers and spared networks. None: unknown.
        self._written_as: tuple[object, ...] | None = None
        self._spared: Collection[IPv4Network] | None = None  # what the routes leave out; None: unknown
        self.subnets = subnets or Subnets()  # for the host's networks
        self.entrances = NodePorts()
        self._programming = False  # keeps a newly reserved port from being reported before it is forwarded
        self._awaiting_isolation: list[Callable[[], None]] = []
        self._awaiting_routes: list[asyncio.Event] = []
        self._is_failing = False  # the last write to the kernel failed
        self._outliers = OutlierDetector(
            lambda: self.catalogue.network, self._endpoints, self.catalogue.changed.set, ipv6
        )
        self._local_endpoints: frozenset[str] = frozenset()  # local replicas that are endpoints in the catalog
        self._left_s: dict[str, float] = {}  # when each recently removed endpoint left the catalog
        self._synced = asyncio.Condition()
        self._reports: StatusReports | None = None  # set once all of the node's replicas are known

    @contextlib.contextmanager
    def relaying(self, expose: Callable[[Collection[CatalogueService]], list[CatalogueService]]) -> Iterator[None]:
        """Within the block, `expose` adds the relayed endpoints to the services, at local listeners."""
        self._with_relayed = expose
        self.catalogue.changed.set()
        try:
            yield
        finally:
            self._with_relayed = list

    def open(self, networks: Collection[IPv4Network]) -> None:
        """Loads the saved catalog, and starts answering DNS queries from these networks."""
        self.catalogue.load()
        seen = self._local_view(None)
        self._isolate(seen)
        self._update_dns(seen)
        self.listen(networks)

    def listen(self, networks: Collection[IPv4Network]) -> None:
        """Answers DNS queries from these networks. If the resolver cannot listen, replicas use the host's servers."""
        try:
            self.resolver.listen(networks)
        except CloudlessError as error:
            log.warning("resolver.missing", reason=error.reason, cause=error.message, remedy=error.remedy)

    async def close(self) -> None:
        """Closes the entrances and the DNS resolver, and leaves the nftables rules in place."""
        self.entrances.close()
        await self.resolver.close()

    async def run(
        self,
        reports: StatusReports,
        all_known: asyncio.Event,
        *,
        denied: Callable[[EgressDenial], None] = lambda _: None,
    ) -> None:
        """Keeps the kernel and DNS in sync with the catalog, and with the local replicas' `reports` once all replicas
        are known. `denied` receives egress denials. Runs until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.catalogue.keep())
            group.create_task(denials.watch(self.isolation, denied))
            group.create_task(self._outliers.watch())
            group.create_task(self._follow(reports, all_known))
            group.create_task(self._keep_tables())
            group.create_task(self._watch_ports())
            group.create_task(self._program(lambda: reports if all_known.is_set() else None))

    def current(self) -> Mapping[tuple[str, str], CatalogueService]:
        """Returns this node's current view of the services. `seen` follows once the kernel is updated."""
        return {key: self.sleep.as_routed(service) for key, service in self._local_view(self._reports).items()}

    async def withdrawn(self, replica_id: str) -> None:
        """Waits, with a timeout, until no node routes new connections to this local replica. Returns immediately if it
        is not an endpoint of any service."""
        if replica_id in self._local_endpoints:
            try:
                async with asyncio.timeout(_WITHDRAWAL_S), self._synced:
                    await self._synced.wait_for(lambda: replica_id not in self._local_endpoints)
            except TimeoutError:
                log.warning("services.not_withdrawn", replica=replica_id)
                return
        if (left_s := self._left_s.get(replica_id)) is not None:
            await asyncio.sleep(left_s + _SPREAD_S - time.monotonic())

    async def routed(self) -> None:
        """Waits, with a timeout, until the kernel and DNS follow the present catalog, or an attempt at that fails."""
        if self._is_failing:
            return
        self._awaiting_routes.append(done := asyncio.Event())
        self.catalogue.changed.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ROUTING_S):
                await done.wait()

    async def _note_leaving(self) -> None:
        """Records when local replicas stopped being endpoints, and wakes the callers of `withdrawn`."""
        now_s = time.monotonic()
        named = frozenset(
            endpoint.replica_id
            for service in self.catalogue.services.values()
            for endpoint in service.endpoints
            if endpoint.node_id == self._node_id
        )
        self._left_s = {replica: at_s for replica, at_s in self._left_s.items() if at_s + _SPREAD_S > now_s}
        self._left_s |= dict.fromkeys(self._local_endpoints - named, now_s)
        async with self._synced:
            self._local_endpoints = named
            self._synced.notify_all()

    async def _follow(self, reports: StatusReports, all_known: asyncio.Event) -> None:
        """Announces a catalog change after each change of the local replicas' status, once all replicas are known."""
        await all_known.wait()
        self._reports = reports
        reader = PacedReader(reports)
        while True:
            version = reports.version
            self.catalogue.announce()
            await reader.wait_beyond(version)

    async def _keep_tables(self) -> None:
        """Restores the tables when another program removes them, as `nft flush ruleset` does."""
        own = {f"{family.name} {load_balancer.table_name(self._bridge)}" for family in self._families}
        async with contextlib.aclosing(netfilter.changes()) as events:
            async for _ in events:
                try:
                    existing = netfilter.tables()
                except OSError:  # no nftables; the node's features report that
                    continue
                lost = self._written_as is not None and not own <= existing
                if self.isolation.is_lost(existing) or lost:
                    log.warning("services.tables_lost")
                    self._written_as = None
                    self.catalogue.changed.set()

    async def _watch_ports(self) -> None:
        """Retries the node ports periodically, because the kernel has no event for a port that becomes free."""
        while True:
            await self.entrances.any_wanted.wait()
            await asyncio.sleep(_PORTS_INTERVAL_S)
            with contextlib.suppress(OSError):
                if not self._programming and self.entrances.retry():
                    self.catalogue.changed.set()

    def when_isolated(self, then: Callable[[], None]) -> None:
        """Calls `then` once the kernel filters by the present catalog; never if that write fails."""
        self._awaiting_isolation.append(then)
        self.catalogue.changed.set()

    async def _program(self, reports: Callable[[], StatusReports | None]) -> None:
        """Applies each change of the catalog to isolation, load balancing and DNS, and retries failures with
        backoff."""
        changed = self.catalogue.changed
        changed.set()  # the kernel's state is unknown
        backoff = Backoff(first_s=1.0, max_s=_RETRY_S_MAX)
        while True:
            await changed.wait()
            began_s = time.monotonic()
            await asyncio.sleep(_GATHER_S)
            changed.clear()
            self._programming = True
            waiting, self._awaiting_isolation = self._awaiting_isolation, []
            starts, self._awaiting_routes = self._awaiting_routes, []
            try:
                seen = self._local_view(reports())
                await self._note_leaving()
                self._isolate(seen)
                await self.isolation.write()
                for then in waiting:
                    asyncio.get_running_loop().call_soon(then)
                try:
                    if self.catalogue.network and await self._route(seen):
                        PROGRAMMED_SECONDS.observe(time.monotonic() - began_s)
                    self.entrances.report()
                    await self._outliers.reroute_pending()
                finally:
                    self._update_dns(seen)  # last, so that DNS returns only addresses that are already routed
                    self.sleep.gate.update(seen)
                backoff.reset()
                self._is_failing = False
            except (CloudlessError, OSError, ValueError) as error:  # ValueError: possibly data from a newer coordinator
                self._written_as, self._is_failing = None, True
                self.entrances.report(f"the node cannot program nftables: {error}")
                log.warning("services.not_programmed", cause=str(error), retry_in_ms=backoff.delay_ms)
            for start in starts:
                start.set()
            if self._is_failing:
                await asyncio.sleep(backoff.fail())
                changed.set()
            self._programming = False

    async def _route(self, seen: Mapping[tuple[str, str], CatalogueService]) -> bool:
        """Holds connections to sleeping services, and then writes the backends. Returns whether a backend changed."""
        backends = self._backends(seen.values())
        self.sleep.gate.close(seen)
        await self.sleep.hold(seen, self.entrances, whole=self._written_as is None)
        return await self._write(backends)

    def _local_view(self, reports: StatusReports | None) -> dict[tuple[str, str], CatalogueService]:
        """Returns the catalog's services as this node sees them, without endpoints in unrouted subnets."""
        seen = {key: self._as_seen(service, reports) for key, service in self.catalogue.services.items()}
        if unrouted := [
            str(subnet) for subnet in self.subnets.unrouted
        ]:  # such an address is that of a host on the LAN
            return dict(zip(seen, within(seen.values(), lambda address: not holds(unrouted, address)), strict=True))
        return seen

    def _isolate(self, seen: Mapping[tuple[str, str], CatalogueService]) -> None:
        """Gives the isolation filter the catalog's current view of the other nodes and services."""
        known = self.catalogue
        self.isolation.learn(
            elsewhere(
                self._node_id,
                known.nodes.values(),
                seen.values(),
                network=known.network,
                told=known.isolated,
                replicas=known.replicas,
            )
        )

    def _update_dns(self, seen: Mapping[tuple[str, str], CatalogueService]) -> None:
        """Replaces the services that the resolver sees, and renews its names."""
        self.seen.clear()
        self.seen.update(seen)
        network = IPv4Network(self.catalogue.network) if self.catalogue.network else None
        self._names.renew(network, self._is_inside())

    def _as_seen(self, service: CatalogueService, reports: StatusReports | None) -> CatalogueService:
        """Returns the service with its local endpoints updated from, or dropped by, the replicas' current status."""
        if reports is None or all(at.node_id != self._node_id for at in service.endpoints):
            return service
        found = (
            at if at.node_id != self._node_id else _present(at, reports, not_ready=service.publish_not_ready)
            for at in service.endpoints
        )
        return dataclasses.replace(service, endpoints=tuple(at for at in found if at is not None))

    def _backends(self, services: Collection[CatalogueService]) -> list[Mapping[Key, Backends]]:
        """Reserves the node ports, and returns the services' backends, in one mapping for each address family."""
        held = self.entrances.hold(entrances_on(self._node_id, services))
        if silent := self._outliers.addresses:
            services = [without(service, silent) for service in services]
        distance = distance_from(self._node_id, self.catalogue.nodes)
        everywhere = self._with_relayed(services)  # the listeners have no IPv6 address
        found: list[Mapping[Key, Backends]] = [backends_of(everywhere, distance, held)]
        if self._ipv6 is not None:  # endpoints outside the fabric have no IPv6 address
            reached = within(services, self._is_inside())
            alike = all(service is other for service, other in zip(reached, everywhere, strict=True))
            found.append(found[0] if alike else backends_of(reached, distance, held))
        return found

    def _endpoints(self) -> frozenset[str]:
        """Returns the addresses of all service endpoints in the catalog."""
        return frozenset(at.address for service in self.catalogue.services.values() for at in service.endpoints)

    def _is_inside(self) -> Callable[[str], bool]:
        """Returns a predicate for whether an address is in one of the fabric's networks."""
        networks = merged(map(IPv4Network, self.catalogue.networks()))
        return functools.cache(lambda address: any(IPv4Address(address) in network for network in networks))

    async def _write(self, wanted: Sequence[Mapping[Key, Backends]]) -> bool:
        """Writes these backends to the kernel, and returns whether anything changed."""
        before, network = self._written, IPv4Network(self.catalogue.network)
        here = self.catalogue.nodes.get(self._node_id)
        sender = gateway(IPv4Network(here.subnets[0])).ip if here and here.subnets else None
        servers = self.entrances.name_servers
        spared = self.subnets.host.spared(network)
        whole = (network, sender, servers, spared) != self._written_as
        if whole:
            script = "".join(
                load_balancer.ruleset(
                    self._bridge, network, backends, sender=sender, family=family, name_servers=servers, spared=spared
                )
                for family, backends in zip(self._families, wanted, strict=True)
            )
        else:
            script = "".join(
                load_balancer.changes(self._bridge, old, new, family=family)
                for family, old, new in zip(self._families, before, wanted, strict=True)
            )
        if not script:
            return False
        await run_to_completion(asyncio.to_thread(self._apply, script, network, spared))
        if whole or load_balancer.of_datagrams(before[0]) != load_balancer.of_datagrams(wanted[0]):
            # After the table is written, so that new flows go to a serving replica.
            try:
                stale_flows = load_balancer.stale_flows(
                    network, wanted[0], before[0] if before else {}, is_own=conntrack.is_own
                )
                await asyncio.to_thread(conntrack.forget_datagrams, stale_flows, self._ipv6)
            except OSError as error:
                log.warning("services.flows_kept", cause=error.strerror)
        self._written, self._written_as = wanted, (network, sender, servers, spared)
        return True

    def _apply(self, script: str, network: IPv4Network, spared: Collection[IPv4Network]) -> None:
        """Runs the nftables script, and routes the service network to the bridge except spared parts."""
        nft.run(script)
        with Netlink() as kernel:
            link = kernel.link(self._bridge)
            if link is None:
                return  # no runtime gives replicas their own network
            # The route gives the node a source address that every replica can reply to. It may already exist, from this
            # agent or another agent on this machine.
            for family in self._families:
                parts = (network,) if family.embedding else host_networks.without(network, spared)
                for part in parts:
                    with contextlib.suppress(FileExistsError):
                        kernel.add_link_route(link.index, ip_network(family.address(part)))
            if spared != self._spared:
                self._remove_routes(kernel, link.index, network, spared)

    def _remove_routes(self, kernel: Netlink, link: int, network: IPv4Network, spared: Collection[IPv4Network]) -> None:
        """Removes the routes to virtual IPs that were made for other networks of the host."""
        for route in set(kernel.routes(link)) - set(host_networks.without(network, spared)):
            if isinstance(route, IPv4Network) and route.subnet_of(network):
                kernel.delete_route(link, route, metric=0)
        self._spared = spared


def _present(endpoint: ServiceEndpoint, reports: StatusReports, *, not_ready: bool) -> ServiceEndpoint | None:
    """Applies local status to an endpoint, or returns None if it does not serve. With `not_ready`, it need not be
    ready."""
    local = reports.get(endpoint.replica_id)
    if local is None or local.gone or not is_reachable(local.status.address):
        return None
    ready = local.status.phase is ReplicaPhase.READY
    if not ready and not (not_ready and local.status.phase in UNREADY_PHASES):
        return None
    return dataclasses.replace(endpoint, address=local.status.address, not_ready=not ready)
