"""Lets the node's load balancer reach relayed endpoints, through listeners on the bridge's address."""

import asyncio
import contextlib
import socket
from collections.abc import Collection
from ipaddress import IPv4Network
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.network.addresses import gateway
from cloudless.agent.network.firewall import host_firewall
from cloudless.agent.proxy.dialer import Relay
from cloudless.agent.proxy.relays import Relays, as_the_node
from cloudless.aio.waiting import run_to_completion, wait_for_event
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.service import CatalogueService
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.agent.network.services import ServiceNetwork

log = structlog.get_logger(__name__)

_SO_ORIGINAL_DST: Final = 80
_CHECK_INTERVAL_S: Final = 10.0  # a firewall that reloads drops the rules


class BalancedRelays:
    """Serves the relay listeners of the load balancer, and keeps their ports open in the firewall. Event loop only."""

    def __init__(self, services: ServiceNetwork, *, node_id: str, relay: Relay) -> None:
        self._services = services
        self._node_id = node_id
        self._relays = Relays(services.catalogue.relayed, relay, self._identify)
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Keeps the relay ports open in the host's firewall and the isolation rules, until cancelled."""
        isolation, opened = self._services.isolation, frozenset[tuple[str, int]]()
        with contextlib.closing(self._relays), self._services.relaying(self._expose):
            while True:
                await wait_for_event(self._changed, _CHECK_INTERVAL_S if opened else None)
                self._changed.clear()
                replace, opened = isolation.relays != opened, isolation.relays
                ports = sorted((isolation.bridge, port) for _, port in opened)
                allow = asyncio.to_thread(host_firewall.allow_relay_ports, isolation.bridge, ports, replace=replace)
                try:
                    await run_to_completion(allow)
                    await isolation.write()
                except (CloudlessError, OSError) as error:
                    log.warning("services.relay_ports_not_opened", cause=str(error))

    def _expose(self, services: Collection[CatalogueService]) -> list[CatalogueService]:
        """Opens listeners for the relayed endpoints, and returns the services as the load balancer should see them."""
        here = self._services.catalogue.nodes.get(self._node_id)
        address = str(gateway(IPv4Network(here.subnets[0])).ip) if here and here.subnets else ""
        found = self._relays.expose(services, address)
        if (listening := self._relays.addresses) != self._services.isolation.relays:
            self._services.isolation.relays = listening
            self._changed.set()
        return list(found.values())

    def _identify(self, client: socket.socket, service: CatalogueService) -> pb.ReachReplicaStart | None:
        """Returns who is behind a connection, or None to refuse it.

        Only connections that the load balancer has forwarded count. Node ports are open to everyone.
        """
        original = b""
        with contextlib.suppress(OSError):
            original = client.getsockopt(socket.SOL_IP, _SO_ORIGINAL_DST, 16)
        if not original or (socket.inet_ntoa(original[4:8]), int.from_bytes(original[2:4])) == client.getsockname():
            return None
        source = client.getpeername()[0]
        resident = self._services.isolation.resident_at(source)
        if socket.inet_ntoa(original[4:8]) != service.virtual_ip:
            return as_the_node(client, service)
        if resident is None:
            return None
        return pb.ReachReplicaStart(
            namespace=resident.namespace, client_replica_id=self._services.isolation.id_at(source)
        )
