"""Starts the `access` package when a coordinator makes this node a gateway, or did so before a restart."""

import asyncio
import time
from typing import TYPE_CHECKING

import structlog

from cloudless.agent.device import network as device_network
from cloudless.agent.device.system import System
from cloudless.agent.ingress_role import IngressRole
from cloudless.agent.paths import ACCESS_TABLE_FILE
from cloudless.api.v1.access_pb2 import AccessReport, AccessTable
from cloudless.config import AgentConfig
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.agent.access.gateway import Gateway
    from cloudless.agent.network.services import ServiceNetwork

log = structlog.get_logger(__name__)


class AccessRole:
    """Runs the private access gateway while this node has that role. Event loop only.

    Call `open` before `ingress` runs, so that the proxy's first configuration has the devices.
    """

    def __init__(self, config: AgentConfig, ingress: IngressRole) -> None:
        self._config, self._ingress = config, ingress
        self._file = config.data_dir / ACCESS_TABLE_FILE
        self._table = AccessTable()
        self._gateway: Gateway | None = None
        self._learned = asyncio.Event()
        self._report: AccessReport | None = None
        self._reported = asyncio.Event()  # replaced with a new event each time it is set

    @property
    def running(self) -> bool:
        return bool(self._table.network) or self._file.exists()

    def open(self, *, fabric: str) -> None:
        """Loads the saved access table, if there is one, and admits its devices at the ingress."""
        if self._file.exists():
            from cloudless.agent.access import devices

            if (saved := devices.load(self._file, fabric=fabric)) is not None:
                self._ingress.admit(devices.admitted(saved, now_ms=time.time_ns() // 10**6))
            self.learn(saved or AccessTable())

    def learn(self, table: AccessTable) -> None:
        """Takes a new access table from the coordinator, and wakes the role to apply it."""
        self._table = table
        self._learned.set()
        self.wake()

    async def next_report(self, last: AccessReport | None) -> AccessReport:
        """Waits for a report other than `last`, and returns the latest."""
        while self._report is None or self._report is last:
            await self._reported.wait()
        return self._report

    async def run(self, services: ServiceNetwork | None, *, node_id: str, fabric: str) -> None:
        """Serves or removes the gateway as the table says, until cancelled, which leaves the devices connected."""
        while True:
            await self._learned.wait()
            self._learned.clear()
            if not self._table.network:
                await self._remove()
            elif services is None:
                self._publish(AccessReport(problem="a gateway needs root and the containerd runtime"))
            else:
                await self._serve(services, node_id=node_id, fabric=fabric)

    async def _serve(self, services: ServiceNetwork, *, node_id: str, fabric: str) -> None:
        """Creates the gateway for private devices, and runs it on the current table."""
        from cloudless.agent.access.gateway import Gateway

        self._gateway = Gateway(
            self._config,
            services,
            node_id=node_id,
            fabric=fabric,
            proxy=self._ingress.device_ports,
            router=lambda: device_network.router(System.here()),
            on_devices=self._ingress.admit,
            on_report=self._publish,
        )
        await self._gateway.run(lambda: self._table)

    async def _remove(self) -> None:
        """Removes the gateway. It keeps the key, so that the devices' configurations work again if the label
        returns."""
        from cloudless.agent.access import tunnel

        self._gateway = self._report = None
        self._ingress.admit(None)
        try:
            await asyncio.to_thread(tunnel.remove, self._config.runtime.bridge)
            self._file.unlink(missing_ok=True)
        except (CloudlessError, OSError) as error:
            log.warning("access.gateway_not_removed", cause=str(error))
        else:
            log.info("access.gateway_removed")

    def wake(self) -> None:
        """Makes the gateway apply its configuration again. Call it when the ingress's ports may have changed."""
        if self._gateway is not None:
            self._gateway.due.set()

    def _publish(self, report: AccessReport) -> None:
        """Stores a changed report, logs a change in its problem, and wakes the waiters."""
        if report == self._report:
            return
        if self._report is None or report.problem != self._report.problem:
            if report.problem:
                log.error("access.gateway_failed", cause=report.problem)
            else:
                log.info("access.gateway_serving", implementation=report.implementation)
        self._report = report
        reported, self._reported = self._reported, asyncio.Event()
        reported.set()
