"""Connects the proxy to its node's state: the service catalog, the local replicas, and the paths to other nodes."""

import asyncio
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.agent.core.routing.locality import distance_from
from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.sleep.gate import Gate
from cloudless.agent.proxy.dialer import Address, Dialer, Relay
from cloudless.agent.proxy.server import ServiceProxy
from cloudless.agent.state.descriptors import Descriptors

if TYPE_CHECKING:
    from cloudless.agent.network.services import ServiceNetwork

_PREFIXES: Final = range(8, 31)  # the prefix lengths of the fabric's networks


class NodeProxy:
    """Runs the node's proxy with its service catalog. Call `open` before any replica starts, then `run`."""

    def __init__(self, data_dir: Path, *, node_id: str, fabric: str, services: ServiceNetwork | None) -> None:
        """Creates the proxy. Without `services`, which is set if containers have own networks, it keeps the catalog
        itself."""
        self.catalogue = (
            services.catalogue if services is not None else CatalogueCache(data_dir / "catalogue", fabric=fabric)
        )
        self._server = ServiceProxy(data_dir / "proxy")
        self._keeps = services is None
        self._node_id = node_id
        self._reach = ServiceRouter(
            services.seen if services is not None else self.catalogue.services,
            self._distance,
            self.catalogue.admits_process,
            self.catalogue.relayed,
        )

    def open(self, descriptors: Descriptors) -> None:
        """Loads the catalog if this object keeps it, and opens the listener; see `ServiceProxy.open`."""
        if self._keeps:
            self.catalogue.load()
        self._server.open(descriptors)

    def close(self) -> None:
        self._server.close()

    def environment(self, replica_id: str) -> Mapping[str, str]:
        """Returns the variables by which a replica finds the proxy."""
        return self._server.environment(replica_id)

    async def run(
        self, *, home: Callable[[str], str], meshed: Callable[[], bool], relay: Relay, gate: Gate | None = None
    ) -> None:
        """Serves connections until cancelled. For `home` and `gate`, see `ServiceProxy.serve`; for the others,
        `Dialer`."""
        dialer = Dialer(self._node_id, meshed=meshed, is_inside=self._is_inside, relay=relay)
        async with asyncio.TaskGroup() as group:
            if self._keeps:
                group.create_task(self.catalogue.keep())
            group.create_task(self._server.serve(home=home, reach=self._reach, dialer=dialer, gate=gate))

    def _distance(self, node_id: str) -> int:
        return distance_from(self._node_id, self.catalogue.nodes)(node_id)

    def _is_inside(self, address: Address) -> bool:
        """Returns whether the address is in one of the fabric's IPv4 networks."""
        if not isinstance(address, IPv4Address):
            return False
        known = self.catalogue.networks()
        return any(str(IPv4Network((address, prefix), strict=False)) in known for prefix in _PREFIXES)
