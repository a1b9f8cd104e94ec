"""The real HAProxy in front of a simulated fabric, and the clients that visit it.

The proxy needs real sockets and real time, so it has an event loop in a thread of its own. It runs only while the
test's thread waits for it, and calls the simulated coordinators as a node does.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Coroutine, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeVar
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import grpc
from google.protobuf.message_factory import GetMessageClass

from cloudless.agent.access.devices import admitted
from cloudless.api import rpc
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.network.devices import table as devices
from cloudless.coordinator.network.devices.state import ReportAccessGateway
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.errors import CloudlessError
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import error_from_rpc
from cloudless.resources.access import keys
from cloudless.resources.access.model import GATEWAY_LABEL, AccessGateway
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.network.echo_server import http_echo
from cloudless.testing.network.ingress_node import Answer, LocalIngress, ask, local_ingress
from cloudless.testing.sim.served.fabric import ServedFabric

T = TypeVar("T")

# Each address of 127.0.0.0/8 can be a client's, so these stand for other networks.
OFFICE: Final = "127.10.0.0/16"
IN_OFFICE: Final = "127.10.0.5"
OUTSIDE: Final = "127.200.0.1"
_DEVICES: Final = "10.193.0.0/20"
_NO_BROWSER: Final = "Sec-Fetch-Mode: cors"  # gets 401, and starts no login
_PATIENCE_S: Final = 120


def on_loopback(device_address: str) -> str:
    return device_address.replace("10.", "127.", 1)


@dataclass
class Visitor:
    """It keeps its session and its cookies for as long as the test runs, as a removed person would."""

    address: str
    person: str = ""
    session: str = ""
    cookies: dict[str, str] = field(default_factory=dict)  # by host


class Sites:
    """The proxy starts with the first route."""

    def __init__(self, fabric: ServedFabric, directory: Path, loop: asyncio.AbstractEventLoop) -> None:
        self._fabric, self._directory, self._loop = fabric, directory, loop
        self._stack = AsyncExitStack()
        self._proxy: LocalIngress | None = None
        self._backend_port = 0
        self._served: object = None

    def call(self, method: str, request: Any, *, session: str = "", pem: bytes = b"") -> Any:
        """Calls a coordinator with a session, a certificate or neither. Raises CloudlessError."""
        declared = getattr(rpc, method).descriptor
        path, response = f"/{declared.containing_service.full_name}/{method}", GetMessageClass(declared.output_type)
        stub = self._fabric.channel(pem).unary_unary(path, response_deserializer=response.FromString)
        try:
            return stub(request, timeout=30, metadata=[(AUTHORIZATION_METADATA, f"Bearer {session}")] * bool(session))
        except grpc.RpcError as error:
            raise error_from_rpc(error) from None

    async def site(self, method: str, request: Any) -> Any:
        """Stands in for the agent's session."""
        return await asyncio.to_thread(self.call, method, request, pem=self._fabric.agents[0].pem)

    def serve(self) -> bool:
        """Gives the proxy the routes and endpoints that the ingress node knows. Returns whether it has a route."""
        table = IngressTable()
        table.CopyFrom(self._fabric.agents[0].routes.table)
        if table.routes:
            state = max(
                (found.backend.store.snapshot for found in _running(self._fabric)), key=lambda seen: seen.index
            ).state
            self._wait(self._serve(table, devices.build(state, _DEVICES)))
        return bool(table.routes)

    def visit(self, visitor: Visitor, host: str) -> int:
        """Returns the status of a request, after a login if the site asks for one. With 200, the backend has got it."""
        return self._wait(self._visit(visitor, host))

    def close(self) -> None:
        self._wait(self._stack.aclose())

    def _wait(self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(_PATIENCE_S)

    async def _serve(self, table: Any, peers: Any) -> None:
        if (proxy := self._proxy) is None:
            self._backend_port = await self._stack.enter_async_context(http_echo("backend"))
            proxy = self._proxy = await self._stack.enter_async_context(local_ingress(self._directory))
            proxy.coordinator = self
        network = self._fabric.agents[0].network
        assert network is not None
        services = {}
        for key, service in network.catalogue.services.items():
            # No packet crosses the simulated network, so one server on loopback stands in for every ready replica.
            endpoint = ServiceEndpoint("any", "here", "", "127.0.0.1", (self._backend_port,) * len(service.ports))
            services[key] = CatalogueService(
                *key, ports=service.ports, endpoints=(endpoint,) if service.endpoints else ()
            )
        peers.network = on_loopback(peers.network)
        for peer in peers.peers:
            peer.address = on_loopback(peer.address)
        for route in table.routes:
            route.redirect_to_https = False
        if self._served != (wanted := (table, peers, services)):
            self._served = wanted
            proxy.catalogue.services.clear()
            proxy.catalogue.services.update(services)
            proxy.catalogue.announce()
            proxy.node.admit(admitted(peers, now_ms=0))
            await proxy.apply(*table.routes, user_lists=table.user_lists)

    async def _visit(self, visitor: Visitor, host: str) -> int:
        answer = await self._get(visitor, host, "/", visitor.cookies.get(host, ""), _NO_BROWSER)
        if answer.status == 401 and visitor.session and await self._log_in(visitor, host):
            answer = await self._get(visitor, host, "/", visitor.cookies[host], _NO_BROWSER)
        assert answer.echo or answer.status in (401, 403, 404, 503), (host, answer)
        return answer.status

    async def _get(self, visitor: Visitor, host: str, target: str, cookie: str, *headers: str) -> Answer:
        assert self._proxy is not None
        return await ask(self._proxy.port, host, target, f"Cookie: {cookie}", *headers, source=visitor.address)

    async def _log_in(self, visitor: Visitor, host: str) -> bool:
        started = await self._get(visitor, host, "/", "")
        if "location" not in started.headers:  # no coordinator answers
            return False
        asked = rpc.AuthorizeSiteLogin.request(
            site_request=dict(parse_qsl(urlsplit(started.headers["location"]).fragment))["request"]
        )
        try:
            answer = await asyncio.to_thread(self.call, "AuthorizeSiteLogin", asked, session=visitor.session)
        except CloudlessError:
            return False
        url = urlsplit(answer.redirect_url)
        finished = await self._get(visitor, host, f"{url.path}?{url.query}", started.cookies[0])
        visitor.cookies[host] = next((text for text in finished.cookies if text.startswith("cloudless-site=")), "")
        return bool(visitor.cookies[host])


def _running(fabric: ServedFabric) -> list[Any]:
    return [coordinator for coordinator in fabric.world.up() if hasattr(coordinator, "backend")]


@contextmanager
def served_sites(fabric: ServedFabric, directory: Path) -> Iterator[Sites]:
    """Makes the first node the ingress and the gateway of devices."""
    world, name = fabric.world, fabric.agents[0].name
    leader: Any = world.leader()
    enrolled_at_ms = leader.backend.state.nodes[name].enrolled_at_ms
    gateway = AccessGateway(name, keys.generate(), "192.0.2.1:51820", enrolled_at_ms=enrolled_at_ms)
    labels = UpdateNode(name, set_labels={INGRESS_LABEL: "true", GATEWAY_LABEL: "true"})
    fabric.run(world.write(labels, request_id="labels"))
    fabric.run(world.write(ReportAccessGateway(gateway), request_id="gateway"))
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name="sites", daemon=True)
    thread.start()
    sites = Sites(fabric, directory, loop)
    try:
        with mock.patch("cloudless.agent.ingress.auth.sessions.FRESH_MS", 0):  # or a removal would take that long
            yield sites
    finally:
        sites.close()
        asyncio.run_coroutine_threadsafe(loop.shutdown_default_executor(), loop).result(_PATIENCE_S)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
