"""Serves the console and webhooks to ingress nodes, through their own connections. It needs no `listen.http`."""

import asyncio
import contextlib
import contextvars
import socket
from collections.abc import Callable
from functools import cached_property
from typing import Final

from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import site_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.connections.probation import ProtocolFactory
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.resources.ingress.git_webhook import webhook_path
from cloudless.resources.ingress.model import INGRESS_LABEL, Ingress

_CHUNK_BYTES: Final = 64 * 1024
_Stream = GrpcMessageStream[pb.ReachConsoleResponse, pb.ReachConsoleRequest]


def console_hosts(state: State) -> set[str]:
    return {rule.host for entry in state.table(Ingress).values() if entry.spec.console for rule in entry.spec.rules}


def publishes_webhook(state: State, host: str, path: str) -> bool:
    """Returns whether a git webhook ingress has this host and path, within its own namespace's paths."""
    return any(
        (rule.host, rule.path) == (host, path) and path.startswith(webhook_path(namespace, ""))
        for (namespace, _), ingress in state.table(Ingress).items()
        if ingress.spec.git_webhook
        for rule in ingress.spec.rules
    )


def require_ingress_node(state: State) -> None:
    """Raises FailedPrecondition (NotIngressNode) unless the caller is an ingress node, which alone may speak for
    browsers."""
    node = state.nodes.get(current().caller.name)
    if node is None or node.labels.get(INGRESS_LABEL) != "true":
        raise FailedPrecondition("the caller is not an ingress node", reason="NotIngressNode")


class Tunnels(BaseHandlers):
    create_server: Callable[[], ProtocolFactory]  # set by the RPC server, whose pipeline the console calls

    @cached_property
    def _server(self) -> ProtocolFactory:
        return self.create_server()

    async def ReachConsole(self, stream: _Stream, context: object) -> None:
        """Tunnels an ingress node's byte stream to the console's HTTP server until that closes it."""
        require_ingress_node(self._backend.state)
        near, far = socket.socketpair()
        # The browser's calls must not inherit the identity of this call.
        accepting = asyncio.get_running_loop().connect_accepted_socket(self._server, far)
        await asyncio.create_task(accepting, context=contextvars.Context())
        reader, writer = await asyncio.open_connection(sock=near)
        upload = asyncio.create_task(_upload(stream, writer))
        try:
            with contextlib.suppress(OSError):
                while data := await reader.read(_CHUNK_BYTES):
                    await stream.send(pb.ReachConsoleResponse(data=data))
        finally:
            writer.transport.abort()
            await cancel_all([upload])


async def _upload(stream: _Stream, writer: asyncio.StreamWriter) -> None:
    """Copies the stream's data to the writer until it ends, and then closes the writer."""
    with contextlib.closing(writer), contextlib.suppress(Unavailable, OSError):
        while (message := await stream.receive()) is not None and message.data:
            writer.write(message.data)
            await writer.drain()


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SiteService"], Tunnels, (Method("ReachConsole", AGENT, LOCAL, None),)
)
