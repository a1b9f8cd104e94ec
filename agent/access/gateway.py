"""Keeps a gateway in sync with its table, the service catalogue and the clock, and reports."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from ipaddress import IPv4Network
from typing import Final

import structlog

from cloudless.agent.access import devices, names, rules, tunnel
from cloudless.agent.access.devices import Devices
from cloudless.agent.network.addresses import gateway
from cloudless.agent.network.kernel import netfilter
from cloudless.agent.network.services import ServiceNetwork
from cloudless.agent.overlay.port_mapping import PortMapper
from cloudless.agent.paths import ACCESS_KEY_FILE, ACCESS_TABLE_FILE
from cloudless.agent.storage.sockets import split
from cloudless.aio.waiting import run_to_completion, wait_for_event
from cloudless.api.v1.access_pb2 import AccessReport, AccessTable
from cloudless.config import AgentConfig
from cloudless.core.overlay.subnets import endpoint, merged
from cloudless.errors import CloudlessError, FailedPrecondition

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S: Final = 3.0  # for handshakes, expiry, and a wireguard-go that has exited
_PAUSE_S: Final = 0.02  # batches a burst of changes


@dataclass(eq=False, repr=False)
class Gateway:
    """Runs a gateway, on the event loop only. `proxy` returns `rules.Fabric.proxy`, or None while that is unknown.
    `router` returns the default router's address."""

    config: AgentConfig
    services: ServiceNetwork
    _: KW_ONLY
    node_id: str
    fabric: str
    proxy: Callable[[], Mapping[int, tuple[str, int]] | None]
    router: Callable[[], str]
    on_devices: Callable[[Devices], None]
    on_report: Callable[[AccessReport], None]

    def __post_init__(self) -> None:
        port = self.config.access.port
        self.due = asyncio.Event()
        self._file = self.config.data_dir / ACCESS_TABLE_FILE
        self._saved: AccessTable | None = None
        self._tunnel = tunnel.Tunnel(self.config.runtime.bridge, self.config.data_dir / ACCESS_KEY_FILE, port)
        self._mapper = PortMapper(port, self.router, self.due.set)

    async def run(self, table: Callable[[], AccessTable]) -> None:
        """Keeps the gateway in sync until `table` disables it. Set `due` when that changes. The kernel's state is left
        in place."""
        self.services.catalogue.followers.append(self.due.set)
        try:
            async with asyncio.TaskGroup() as group:
                helpers = [group.create_task(self._watch_rules())]
                if self.config.mesh.open_port:
                    helpers.append(group.create_task(self._mapper.run(release=lambda: not table().network)))
                await self._wait_for_proxy()
                while table().network:
                    self.due.clear()
                    self.on_report(await self._step(table()))
                    await asyncio.sleep(_PAUSE_S)
                    await wait_for_event(self.due, _POLL_INTERVAL_S)
                for helper in helpers:
                    helper.cancel()
        finally:
            self.services.catalogue.followers.remove(self.due.set)

    async def _wait_for_proxy(self) -> None:
        """Waits briefly until the proxy's addresses are known. After a restart, rules that were written before the
        proxy is adopted would interrupt private ingresses."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_POLL_INTERVAL_S):
                while self.proxy() is None:
                    self.due.clear()
                    await self.due.wait()

    async def _step(self, table: AccessTable) -> AccessReport:
        """Saves the table if it changed, applies it to the tunnel, and returns the gateway's report."""
        report = AccessReport(endpoint=self._endpoint())
        if table != self._saved and await asyncio.to_thread(devices.save, table, self._file, fabric=self.fabric):
            self._saved = table
        try:
            report.handshakes_ms.update(await self._sync(devices.admitted(table, now_ms=time.time_ns() // 10**6)))
        except CloudlessError as error:
            report.problem = "; ".join(filter(None, (error.message, error.remedy)))
        except (OSError, ValueError) as error:
            report.problem = f"cannot set up WireGuard: {error}"
        report.public_key, report.implementation = self._tunnel.public_key, self._tunnel.implementation
        return report

    async def _sync(self, admitted: Devices) -> dict[str, int]:
        """Applies the admitted devices to the tunnel and the resolver, and returns their last handshakes."""
        try:
            fabric = self._fabric()
        except FailedPrecondition:
            await asyncio.to_thread(self._tunnel.shut)
            raise
        handshakes = await run_to_completion(asyncio.to_thread(self._tunnel.sync, admitted, fabric))
        self.on_devices(admitted)
        names.serve(self.services.resolver, admitted)
        return handshakes

    def _fabric(self) -> rules.Fabric:
        """Returns the services, policies and networks that the rules need; raises without a subnet."""
        catalogue = self.services.catalogue
        here = catalogue.nodes.get(self.node_id)
        if here is None or not here.subnets:
            raise FailedPrecondition("the node has no subnet yet", remedy="see `cloudlessctl network doctor`")
        inside = merged(map(IPv4Network, catalogue.networks()))
        return rules.Fabric(
            services=tuple(self.services.current().values()),
            policies=catalogue.restrictions(),
            sender=str(gateway(IPv4Network(here.subnets[0])).ip),
            inside=tuple(map(str, inside)),
            proxy=self.proxy() or {},
        )

    def _endpoint(self) -> str:
        """Returns the gateway's public endpoint: the advertised one, or else the mapped port."""
        settings = self.config.access
        host, port = self._mapper.endpoint or ("", settings.port)
        if settings.advertise:
            host, stated = split(settings.advertise)
            port = stated or port
        return endpoint(host, port)

    async def _watch_rules(self) -> None:
        """Triggers a sync whenever another program has removed the gateway's nftables rules."""
        async with contextlib.aclosing(netfilter.changes()) as events:
            async for _ in events:
                with contextlib.suppress(OSError):  # no nftables, which the report shows
                    if self._tunnel.has_lost_rules():
                        self.due.set()
