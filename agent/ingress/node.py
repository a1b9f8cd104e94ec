"""Keeps a node's proxy in sync with its route table and the service catalogue, restarts it, and reports."""

import asyncio
import contextlib
import functools
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import REGISTRY

from cloudless.agent.access.devices import Devices
from cloudless.agent.core.routing.locality import distance_from
from cloudless.agent.ingress import access_log, buckets, closed_ports, metrics, private, proxy, tables
from cloudless.agent.ingress.auth.addresses import PublicAddresses
from cloudless.agent.ingress.auth.sockets import Coordinator, Sockets, no_coordinator
from cloudless.agent.ingress.checker_endpoints import checker_endpoints, obstacles_of
from cloudless.agent.ingress.endpoints import Endpoints, endpoints_of
from cloudless.agent.ingress.health.monitor import BackendMonitor
from cloudless.agent.ingress.health.probe import probe
from cloudless.agent.ingress.health.targets import backend_of, backends_of
from cloudless.agent.ingress.routes import Routing, checked
from cloudless.agent.network import addresses
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.runtime.process import memory
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1.convert import fill
from cloudless.api.v1.ingress_table_pb2 import IngressReport, IngressTable
from cloudless.config.agent import IngressConfig
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.backend_checks import IngressBackendChecks
from cloudless.resources.ingress.closed_ports import IngressClosedPort

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S: Final = 0.5
_RETRY_DELAY_S_MIN: Final = 0.5
_PAUSE_S_MAX: Final = 0.3
_FIREWALL_PERIOD_S: Final = 60.0
_BLOCKED_PERIOD_S: Final = 5.0  # someone is probably mending it
_REJECTIONS_MAX: Final = 1000  # per report
_STEERED_FILE: Final = "steered"  # in memory: the catalog revision of the proxy's endpoints
_network: Final = functools.cache(IPv4Network)


@dataclass(frozen=True, slots=True)
class NodeContext:
    """Holds what the ingress needs from the rest of the agent. `services`: this node's view of the services. `meshed`:
    whether this node reaches other nodes' replicas."""

    node_id: str
    fabric: str
    catalogue: CatalogueCache
    services: Callable[[], Mapping[tuple[str, str], CatalogueService]]
    meshed: bool
    coordinator: Callable[[], Coordinator] = field(default=no_coordinator, kw_only=True)
    s3_gateway: Callable[[], Awaitable[tuple[str, str]]] | None = field(default=None, kw_only=True)  # address, token
    sealed: Callable[[], Awaitable[IngressTable | None]] | None = field(default=None, kw_only=True)
    # Gives the relayed endpoints of these services local addresses; the others of earlier calls lose theirs.
    with_relayed: Callable[[Iterable[CatalogueService]], Mapping[tuple[str, str], CatalogueService]] = field(
        default=lambda _: {}, kw_only=True
    )


class IngressNode:
    """Runs the ingress role of a node. `on_report` gets each changed report. Event loop only."""

    def __init__(
        self, settings: IngressConfig, directory: Path, context: NodeContext, on_report: Callable[[IngressReport], None]
    ) -> None:
        self.proxy = proxy.Proxy(settings, directory, Sockets(context.coordinator))
        self._settings, self._directory, self._context, self._on_report = settings, directory, context, on_report
        self._table: IngressTable | None = None
        self._served_revision = 0
        self._devices: Devices | None = None
        self._failure: tuple[str, str] = ("", "")  # reason and message
        self._obstacles: dict[str, str] = {}  # by route id
        self._services: Mapping[tuple[str, str], CatalogueService] = {}  # as the proxy last got them
        self._reported: IngressReport | None = None
        self._needs_load, self._needs_steering = asyncio.Event(), asyncio.Event()
        self._force_reload = False
        self._public = PublicAddresses(self._needs_steering.set)
        self._monitor = BackendMonitor(probe, self.proxy.stats, self._report_checks)
        self._checks = IngressBackendChecks()
        self._blocked: tuple[IngressClosedPort, ...] = ()
        self._firewall_due_s = 0.0

    def take(self, table: IngressTable) -> None:
        """Accepts a new route table, and schedules its load."""
        self._table = table
        self._needs_load.set()

    def admit(self, devices: Devices | None) -> None:
        """Accepts the gateway's private devices, and schedules a load if they have changed."""
        if devices != self._devices:
            self._devices = devices
            self._needs_load.set()

    async def run(self) -> None:
        """Serves the route table until one disables the proxy, which it then removes. Cancellation leaves the proxy
        running."""
        fabric = self._context.fabric
        kept = await asyncio.to_thread(tables.load, memory.find(self._directory), fabric=fabric)
        if kept is None and self._table is None:
            public = await asyncio.to_thread(tables.load, self._directory, fabric=fabric)
            kept = tables.with_sealed(public, await self._context.sealed() if self._context.sealed else None)
        self._table = self._table or kept
        self._needs_load.set()
        REGISTRY.register(self.proxy.metrics)
        self._context.catalogue.followers.append(self._needs_steering.set)
        try:
            async with asyncio.TaskGroup() as group:
                helpers = [
                    group.create_task(job()) for job in (self._follow_catalogue, self._watch, self._copy_access_log)
                ]
                helpers += [
                    group.create_task(part.run()) for part in (self._public, self.proxy.draining, self._monitor)
                ]
                await self._follow_table()
                for helper in helpers:
                    helper.cancel()
            await self._remove()
        finally:
            self._context.catalogue.followers.remove(self._needs_steering.set)
            REGISTRY.unregister(self.proxy.metrics)
            await self.proxy.sockets.close()

    async def _follow_table(self) -> None:
        """Loads each new route table into the proxy and retries failures, until a table disables ingress."""
        loaded, backoff = None, Backoff(first_s=_RETRY_DELAY_S_MIN, max_s=10.0)
        while True:
            await wait_for_event(self._needs_load, backoff.delay_s if self._failure[0] else None)
            self._needs_load.clear()
            if (table := self._table) is None:
                continue
            if not table.enabled:
                return
            began_s = time.monotonic()
            try:
                await self._load(table, keep=table is not loaded)
                loaded, self._failure = table, ("", "")
                backoff.reset()
            except (CloudlessError, OSError) as error:
                self._failed(error)
                backoff.fail()
            self._report()
            if self._table is not table:  # batches a burst of changes
                await asyncio.sleep(min(time.monotonic() - began_s, _PAUSE_S_MAX))

    async def _load(self, table: IngressTable, *, keep: bool) -> None:
        """Checks a route table and loads it into the proxy; with `keep`, also saves it."""
        fabric = self._context.fabric
        if keep:
            await asyncio.to_thread(tables.save, table, self.proxy.memory(), fabric=fabric, secrets=True)
        routing = await asyncio.to_thread(checked, table)
        self._public.want({checker.server_name for checker in routing.checkers if not checker.service})
        routing = await self._with_buckets(routing)
        routing = private.admitting(routing, self._devices)
        force, self._force_reload = self._force_reload, False
        try:
            await self.proxy.load(routing, self._endpoints(routing), force=force)
        finally:
            self._needs_steering.set()
        await self._check_firewall()
        self._follow_backends()  # the report of this revision must not have the verdicts of earlier routes
        self._served_revision = table.revision
        if keep:
            try:
                await asyncio.to_thread(tables.save, table, self._directory, fabric=fabric, secrets=False)
            except OSError as error:  # a full disk
                log.warning("ingress.table_not_kept", cause=error.strerror)

    async def _with_buckets(self, routing: Routing) -> Routing:
        """Returns the routing with its bucket routes connected to the S3 gateway, or marked unreachable."""
        if self._context.s3_gateway is None or not any(route.bucket for route in routing.routes):
            return routing
        try:
            address, token = await self._context.s3_gateway()
        except (CloudlessError, OSError) as error:
            return buckets.unreachable(routing, error.message if isinstance(error, CloudlessError) else str(error))
        return buckets.connected(routing, address=address, token=token)

    async def _remove(self) -> None:
        """Removes the proxy from this node, and resets its metrics."""
        await asyncio.to_thread(proxy.remove, self._directory)
        metrics.RUNNING.set(0)
        metrics.REJECTED.set(0)
        log.info("ingress.proxy_removed")

    def _failed(self, error: CloudlessError | OSError) -> None:
        """Records a failure of the proxy for the next report, counts it, and logs it if it is new."""
        if isinstance(error, CloudlessError):
            failure = (error.reason, "; ".join(filter(None, (error.message, error.remedy))))
        else:
            failure = ("ProxyFailed", str(error) or "HAProxy does not respond")
        metrics.FAILURES.inc()
        if failure != self._failure:
            log.error("ingress.proxy_failed", reason=failure[0], cause=failure[1])
        self._failure = failure

    async def _follow_catalogue(self) -> None:
        """Updates the running proxy's endpoints whenever they change, and requests a reload if it must."""
        while True:
            await self._needs_steering.wait()
            self._needs_steering.clear()
            try:
                if self.proxy.generation is None or not self._catalogue_is_current():
                    continue
                generation, endpoints = self.proxy.generation, self._endpoints(self.proxy.serving)
                if not await self.proxy.steer(endpoints) and generation is self.proxy.generation:
                    self._force_reload = True
                    if not self._failure[0]:  # otherwise a retry is already due
                        self._needs_load.set()
            except CloudlessError, OSError:  # the proxy has exited, or is being replaced
                await asyncio.sleep(_RETRY_DELAY_S_MIN)
                self._needs_steering.set()
                continue
            self._follow_backends()
            obstacles = obstacles_of(self.proxy.serving.routes, endpoints)
            if obstacles != self._obstacles:
                self._obstacles = obstacles
                self._report()

    def _catalogue_is_current(self) -> bool:
        """Returns False if the proxy has newer endpoints than the saved catalogue, as it may after an agent crash.
        Otherwise records the catalogue's revision."""
        catalogue, root = self._context.catalogue, memory.find(self._directory)
        if root is not None:
            with contextlib.suppress(OSError, ValueError):
                if not catalogue.told and int((root / _STEERED_FILE).read_text()) > catalogue.revision:
                    return False
            with contextlib.suppress(OSError):
                (root / _STEERED_FILE).write_text(str(catalogue.revision))
        return True

    def _endpoints(self, routing: Routing) -> dict[str, Endpoints]:
        """Returns the endpoints of each route and checker, and remembers the services that they came from."""
        context = self._context
        distance = distance_from(context.node_id, context.catalogue.nodes)
        services = context.services()
        checkers = checker_endpoints(routing.checkers, services, distance, self._obstacle, self._public.known)
        routed = {(route.namespace, route.service) for route in routing.routes}
        self._services = {**services, **context.with_relayed(services[key] for key in routed if key in services)}
        found = checkers | endpoints_of(routing.routes, self._services, distance, self._obstacle)
        if (here := context.catalogue.nodes.get(context.node_id)) is not None and here.subnets:
            source = str(addresses.gateway(_network(here.subnets[0])).ip)
            found |= {route: replace(servers, source=source) for route, servers in found.items() if servers.wakes}
        if failing := {
            failure.backend for failure in self._checks.failures
        }:  # a monitor must not be told that all is well
            dead = (served.id for served in routing.routes if backend_of(served) in failing)
            found |= {route: replace(found[route], asleep=False) for route in dead}
        return found

    def _follow_backends(self) -> None:
        """Tells the health monitor which backends the served routes have."""
        self._monitor.follow(backends_of(self.proxy.serving.routes, self._services, self._obstacle))

    def _report_checks(self) -> None:
        """Sends a report if the backends' health checks have changed since the last one."""
        if self._reported is not None and self._monitor.ledger.checks() != self._checks:
            self._report()

    def _obstacle(self, endpoint: ServiceEndpoint, port: int) -> str:
        """Returns why this node's proxy cannot use an endpoint's port, or ""."""
        context = self._context
        if not context.catalogue.admits_process(endpoint, port):
            return f"a network policy closes port {port} to the proxy: allow the port with a rule that has no peers"
        if not endpoint.replica_id and self._is_inside(endpoint.address):  # may belong to another namespace
            return f"the external address {endpoint.address} is in the fabric's own networks: select replicas instead"
        if not (context.meshed or endpoint.relayed) and endpoint.node_id not in ("", context.node_id):
            return "this node has no overlay network to reach other nodes: it needs root, containerd and mesh.listen"
        return ""

    def _is_inside(self, address: str) -> bool:
        """Returns whether an address is in one of the fabric's own networks."""
        catalogue, ip = self._context.catalogue, IPv4Address(address)
        return any(ip in _network(cidr) for cidr in catalogue.networks())

    async def _copy_access_log(self) -> None:
        """Copies the proxy's access log from memory to disk at intervals, ignoring OS errors."""
        while True:
            with contextlib.suppress(OSError):
                if (root := memory.find(self._directory)) is not None:
                    await access_log.keep(root, self._directory, bytes_max=self._settings.access_log_bytes)
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _watch(self) -> None:
        """Polls for an exited proxy, a freed port and firewall changes, until cancelled."""
        while True:
            await asyncio.sleep(_POLL_INTERVAL_S)
            with contextlib.suppress(OSError):
                if await self.proxy.exited():
                    metrics.FAILURES.inc()
                    log.error("ingress.proxy_exited")
                    self._needs_load.set()
                elif not self._failure[0] and self._has_free_port():
                    self._needs_load.set()
            if await self._check_firewall():
                self._report()

    def _has_free_port(self) -> bool:
        """Returns whether a listening port that was taken has become free."""
        return any(closed_ports.taken(closed.scheme, listener) is None for listener, closed in self.proxy.taken.items())

    async def _check_firewall(self) -> bool:
        """Rereads the firewall if that is due, and returns whether the blocked ports have changed."""
        if self.proxy.generation is None or time.monotonic() < self._firewall_due_s:
            return False
        before, self._firewall_due_s = self._blocked, time.monotonic() + _BLOCKED_PERIOD_S
        self._blocked = await asyncio.to_thread(closed_ports.blocked, self.proxy.listeners, self._settings)
        if not self._blocked:
            self._firewall_due_s = time.monotonic() + _FIREWALL_PERIOD_S
        return self._blocked != before

    def _report(self) -> None:
        """Builds the node's ingress report, and sends it if it differs from the last one."""
        running = self.proxy.generation is not None
        reason, message = self._failure
        report = IngressReport(revision=self._served_revision if running else 0, reason=reason, message=message)
        rejected = {**self._obstacles, **self.proxy.serving.rejected}
        if running:
            for scheme, listed in (("http", report.addresses), ("https", report.https_addresses)):
                listed.extend(self.proxy.listeners[scheme].advertised if scheme in self.proxy.listeners else ())
            report.challenge_tokens.extend(self.proxy.serving.challenges)
            for closed in (*self.proxy.taken.values(), *self._blocked):
                fill(closed, report.closed.add())
        for name, why in sorted(rejected.items())[:_REJECTIONS_MAX]:
            report.rejected.add(id=name, message=why)
        self._checks = self._monitor.ledger.checks()
        report.backends.SetInParent()
        fill(self._checks, report.backends)
        metrics.RUNNING.set(running)
        metrics.REJECTED.set(len(rejected))
        if report != self._reported:
            self._reported = report
            self._on_report(report)
