"""Serves the console behind an ingress. It has only the console's routes: the API needs a session there, not a
token."""

from aiohttp import web

from cloudless.console.server import Console
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.coordinator.rpc.gateway.console import CoordinatorHost
from cloudless.coordinator.rpc.gateway.context import HttpContext
from cloudless.coordinator.rpc.gateway.foreign import ForeignGateway, load
from cloudless.coordinator.rpc.gateway.listener import aiohttp_logger
from cloudless.coordinator.rpc.services.published_console import console_hosts, publishes_webhook


class PublishedHost(CoordinatorHost):
    def is_named(self, name: str) -> bool:
        return name in console_hosts(self._backend.state)

    async def serve_webhook(self, request: web.BaseRequest) -> web.Response | None:
        """Serves a git webhook, or returns None if no ingress publishes one at the request's address."""
        path, host = request.rel_url.raw_path, request.host.lower().partition(":")[0].removesuffix(".")
        if not path.startswith("/git/") or not publishes_webhook(self._backend.state, host, path):
            return None
        context = HttpContext(certificate=b"", metadata={}, peer=peer_name((request.remote, 0)))
        return await ForeignGateway(self._pipeline, self._authentication).serve(load("git"), request, context)


def server_of(host: PublishedHost) -> web.Server:
    """Returns an HTTP server for webhooks and the console that trusts the proxy's X-Real-IP."""
    console = Console(host)

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        # The proxy admits only HTTPS, and sets this header.
        request = request.clone(scheme="https", remote=request.headers.get("X-Real-IP", ""))
        answer = await host.serve_webhook(request)
        return await console.handle(request) if answer is None else answer

    return web.Server(handle, handler_cancellation=True, logger=aiohttp_logger())
