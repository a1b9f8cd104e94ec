"""The console behind an ingress. It has only the console's routes: the API needs a session there, not a token."""

from __future__ import annotations

from aiohttp import web

from cloudless.console.server import Console
from cloudless.coordinator.rpc.gateway.console import CoordinatorHost
from cloudless.coordinator.rpc.gateway.listener import aiohttp_logger
from cloudless.coordinator.rpc.services.published_console import console_hosts


class PublishedHost(CoordinatorHost):
    def is_named(self, name: str) -> bool:
        return name in console_hosts(self._backend.state)


def server_of(host: PublishedHost) -> web.Server:
    console = Console(host)

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        # The proxy admits only HTTPS, and sets this header.
        return await console.handle(request.clone(scheme="https", remote=request.headers.get("X-Real-IP", "")))

    return web.Server(handle, handler_cancellation=True, logger=aiohttp_logger())
