"""A coordinator whose route and device tables a real proxy serves, and the clients that visit it."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

import pytest

from cloudless.agent.access.devices import admitted
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import ReportNode, UpdateNode
from cloudless.coordinator.network.devices import table as devices
from cloudless.coordinator.network.devices.state import ReportAccessGateway
from cloudless.coordinator.network.ingress import table as routes
from cloudless.coordinator.network.ingress.users import Users
from cloudless.core.model import NodeState
from cloudless.core.service import CatalogueService, Service, ServiceEndpoint
from cloudless.errors import CloudlessError
from cloudless.resources.access import keys
from cloudless.resources.access.model import GATEWAY_LABEL, AccessGateway
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.deploying_user import User
from cloudless.testing.followed_app import following
from cloudless.testing.network.echo_server import http_echo
from cloudless.testing.network.ingress_node import Answer, LocalIngress, ask, local_ingress

# Each address of 127.0.0.0/8 can be a client's, so these stand for other networks.
OFFICE: Final = "127.10.0.0/16"
IN_OFFICE: Final = "127.10.0.5"
OUTSIDE: Final = "127.200.0.1"
_DEVICES: Final = "10.193.0.0/20"
_NO_BROWSER: Final = "Sec-Fetch-Mode: cors"  # gets 401, and starts no login


def on_loopback(device_address: str) -> str:
    return device_address.replace("10.", "127.", 1)


@dataclass
class Client:
    """It keeps its session and its cookies for as long as the test runs, as a removed person would."""

    address: str
    person: str = ""
    session: str = ""
    cookies: dict[str, str] = field(default_factory=dict)  # by host


class Fabric:
    def __init__(self, user: User, proxy: LocalIngress, node: Any, backend_port: int) -> None:
        self.user, self.c, self._proxy, self._node, self._backend_port = user, user.c, proxy, node, backend_port
        self._envelope = Envelope.of(self.c.coordinator.keyring)

    async def site(self, method: str, request: Any) -> Any:
        """As the agent's session."""
        fields = {each.name: value for each, value in request.ListFields()}
        return await self.c.call(method, self._node, **fields)

    async def serve(self) -> None:
        """Returns once the proxy has the present state."""
        state, proxy = self.c.state, self._proxy
        for (namespace, name), service in state.table(Service).items():
            endpoint = ServiceEndpoint("r", "here", "", "127.0.0.1", (self._backend_port,) * len(service.ports))
            entry = CatalogueService(namespace, name, ports=service.ports, endpoints=(endpoint,))
            proxy.catalogue.services[namespace, name] = entry
        proxy.catalogue.announce()
        peers = devices.build(state, _DEVICES)
        peers.network = on_loopback(peers.network)
        for peer in peers.peers:
            peer.address = on_loopback(peer.address)
        proxy.node.admit(admitted(peers, now_ms=0))
        table = routes.build(state, self._envelope, Users(self._envelope), now_ms=0).table
        for route in table.routes:
            route.redirect_to_https = False
        await proxy.apply(*table.routes, user_lists=table.user_lists)

    async def gets_in(self, client: Client, url: str) -> bool:
        """Whether the backend gets the request, after a login if the site asks for one."""
        host, _, path = url.partition("/")
        answer = await self._get(client, host, f"/{path}", client.cookies.get(host, ""), _NO_BROWSER)
        if answer.status == 401 and client.session and await self._log_in(client, host, f"/{path}"):
            answer = await self._get(client, host, f"/{path}", client.cookies[host], _NO_BROWSER)
        assert answer.echo or answer.status in (401, 403, 404, 503), (url, answer)
        return bool(answer.echo)

    async def _get(self, client: Client, host: str, target: str, cookie: str, *headers: str) -> Answer:
        return await ask(self._proxy.port, host, target, f"Cookie: {cookie}", *headers, source=client.address)

    async def _log_in(self, client: Client, host: str, path: str) -> bool:
        started = await self._get(client, host, path, "")
        request = dict(parse_qsl(urlsplit(started.headers["location"]).fragment))["request"]
        try:
            url = urlsplit((await self.c.call("AuthorizeSiteLogin", client.session, site_request=request)).redirect_url)
        except CloudlessError:
            return False
        finished = await self._get(client, host, f"{url.path}?{url.query}", started.cookies[0])
        client.cookies[host] = next(each for each in finished.cookies if each.startswith("cloudless-site="))
        return True


@contextlib.asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Fabric]:
    async with contextlib.AsyncExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)  # nothing runs
        patch.setattr("cloudless.agent.ingress.auth.sessions.FRESH_MS", 0)  # or each step would wait for that long
        user = User(await stack.enter_async_context(following(directory, patch)))
        node, store = await user.c.node("edge"), user.c.store
        await store.propose(ReportNode("edge", NodeState.READY), actor="test")
        labels = {INGRESS_LABEL: "true", GATEWAY_LABEL: "true"}
        await store.propose(UpdateNode("edge", set_labels=labels), actor="user/admin")
        enrolled_at_ms = user.c.state.nodes["edge"].enrolled_at_ms
        gateway = AccessGateway("edge", keys.generate(), "192.0.2.1:51820", enrolled_at_ms=enrolled_at_ms)
        await store.propose(ReportAccessGateway(gateway), actor="test")
        proxy = await stack.enter_async_context(local_ingress(directory))
        proxy.coordinator = fabric = Fabric(user, proxy, node, await stack.enter_async_context(http_echo("backend")))
        yield fabric
