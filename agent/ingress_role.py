"""Starts the `ingress` package when a coordinator makes this an ingress node, or did so before a restart."""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from cloudless.agent.paths import INGRESS_DIRECTORY
from cloudless.api.v1.ingress_table_pb2 import IngressReport, IngressTable
from cloudless.api.v1.session_pb2 import AccessLogOpen
from cloudless.api.v1.sleep_pb2 import RecentClient, TrafficOpen
from cloudless.config import AgentConfig
from cloudless.findings import PROBLEM, Diagnosis

if TYPE_CHECKING:
    from cloudless.agent.access.devices import Devices
    from cloudless.agent.ingress.auth.sockets import Coordinator
    from cloudless.agent.ingress.node import IngressNode
    from cloudless.agent.node_network import NodeNetwork
    from cloudless.agent.offline.keeper import Keeper
    from cloudless.agent.proxy.dialer import Relay


class IngressRole:
    """Runs the ingress proxy while this node has that role. Event loop only."""

    def __init__(
        self,
        config: AgentConfig,
        coordinator: Callable[[], Coordinator],
        s3_gateway: Callable[[], Awaitable[tuple[str, str]]],
        *,
        keeper: Keeper,
        on_change: Callable[[], None],
    ) -> None:
        """Creates the role. `on_change` is called when `device_ports` may have changed."""
        self._coordinator = coordinator
        self._s3_gateway = s3_gateway
        self._config = config
        self._on_change = on_change
        self._keeper = keeper
        self._devices: Devices | None = None
        self._directory = config.data_dir / INGRESS_DIRECTORY
        self._node: IngressNode | None = None
        self._table: IngressTable | None = None
        self._wanted = asyncio.Event()
        self._report: IngressReport | None = None
        self._reported = asyncio.Event()  # replaced with a new event each time it is set

    @property
    def running(self) -> bool:
        return self._directory.exists() or self._node is not None or self._wanted.is_set()

    def learn(self, parts: Sequence[IngressTable]) -> None:
        """Merges the parts of a new ingress table, and applies it or starts the ingress."""
        table = IngressTable()
        for part in parts:
            table.MergeFrom(part)
        table.more = False
        self._table = table
        self._keeper.learn_table(table)
        if self._node is not None:
            self._node.take(table)
        elif table.enabled or self.running:
            self._wanted.set()

    def admit(self, devices: Devices | None) -> None:
        """Sets the private devices; None unless this node is a gateway."""
        self._devices = devices
        if self._node is not None:
            self._node.admit(devices)

    def device_ports(self) -> dict[int, tuple[str, int]] | None:
        """Returns the proxy's address for each port that private devices use, as `access.rules.Fabric.proxy` has it.

        Returns None while the proxy starts, and no ports if it does not run (another program may have them) or does not
        know the devices (it would not confine them).
        """
        if self._node is None or self._report is None:
            return None if self.running else {}
        proxy = self._node.proxy
        if proxy.generation is None or not all(route.device_network for route in proxy.serving.routes):
            return {}
        return {
            port: ("" if listener.hosts[0] == "0.0.0.0" else listener.hosts[0], listener.port)  # noqa: S104
            for scheme, listener in proxy.listeners.items()
            for port in (443 if scheme == "https" else 80, listener.public_port)
            if ":" not in listener.hosts[0]
        }

    async def next_report(self, last: IngressReport | None) -> IngressReport:
        """Waits for a report other than `last`, and returns the latest."""
        while self._report is None or self._report is last:
            await self._reported.wait()
        return self._report

    def findings(self, node_id: str) -> list[Diagnosis]:
        """Returns a finding for each closed port of the ingress, for `network doctor`."""
        from cloudless.resources.ingress.closed_ports import IngressClosedPort

        closed = [] if self._report is None else self._report.closed
        ports = (IngressClosedPort(port.scheme, port.port, port.reason, port.cause, port.remedy) for port in closed)
        return [Diagnosis(PROBLEM, "ingress", port.on(node_id), port.remedy) for port in ports]

    async def refresh_metrics(self) -> None:
        if self._node is not None:
            await self._node.proxy.refresh_metrics()

    async def in_flight(self) -> dict[tuple[str, str], int]:
        return {} if self._node is None else await self._node.proxy.in_flight()

    async def take_request_counts(self) -> dict[tuple[str, str, str], tuple[int, int]]:
        return {} if self._node is None else await self._node.proxy.take_request_counts()

    async def last_clients(self, asked: TrafficOpen) -> list[RecentClient]:
        """Returns the most recent clients of the asked services, from the proxy. Raises OSError."""
        if self._node is None:
            return []
        from cloudless.agent.ingress.configuration import sleep

        _, shown = await self._node.proxy.stats([f"show map {sleep.CLIENTS_MAP}"])
        wanted = {f"{asked.namespace}/{name}" for name in asked.services}
        return [client for service, client in sleep.last_clients(shown, now_s=time.time()) if service in wanted]

    def access_log(self, asked: AccessLogOpen) -> AsyncGenerator[bytes]:
        """Returns a generator of the requested lines of this node's ingress access log."""
        from cloudless.agent.ingress import log_reader

        return log_reader.read(self._directory, asked)

    async def run(self, network: NodeNetwork, *, node_id: str, fabric: str, relay: Relay) -> None:
        """Runs the ingress whenever it is enabled, until cancelled, which leaves the proxy running."""
        if self._directory.exists():
            self._wanted.set()
        while True:
            await self._wanted.wait()
            from cloudless.agent.ingress.node import IngressNode, NodeContext
            from cloudless.agent.network.catalogue import CatalogueCache
            from cloudless.agent.proxy.relays import Relays

            catalogue = network.catalogue or CatalogueCache(self._directory / "catalogue", fabric=fabric)
            services = catalogue.services.copy if network.services is None else network.services.current
            meshed = network.overlay is not None and bool(self._config.mesh.listen)
            relays = Relays(catalogue.relayed, relay)
            around = NodeContext(
                node_id,
                fabric,
                catalogue,
                services,
                meshed,
                coordinator=self._coordinator,
                s3_gateway=self._s3_gateway,
                sealed=self._keeper.ingress_table,
                with_relayed=partial(relays.expose, address="127.0.0.1"),
            )
            self._node = IngressNode(self._config.ingress, self._directory, around, self._publish)
            self._node.admit(self._devices)
            if self._table is not None:
                self._node.take(self._table)
            self._wanted.clear()
            with contextlib.closing(relays):
                await self._node.run()
            self._node = self._report = None
            if self._table is not None and self._table.enabled:  # re-enabled during the removal
                self._wanted.set()

    def _publish(self, report: IngressReport) -> None:
        """Stores the ingress report, wakes the waiters, and calls the change callback."""
        self._report = report
        reported, self._reported = self._reported, asyncio.Event()
        reported.set()
        self._on_change()
