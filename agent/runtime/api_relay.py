"""Relays a replica's connections from its loopback interface to a coordinator's API.

The agent can reach a coordinator even where the replica cannot: on the node's loopback interface, or outside the
replica's egress rules. TLS is end to end, so the relay adds no identity of its own.
"""

import asyncio
import contextlib
import errno
import secrets
import socket
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.network import namespaces
from cloudless.aio.tasks import TaskSet

HOST: Final = "127.0.0.1"
CONNECTIONS_MAX: Final = 32  # per replica
# Above Linux's ephemeral ports, so that no outgoing connection takes the port while the agent restarts.
_PORTS: Final = range(61_000, 65_536)
_ATTEMPTS: Final = 20
_CONNECT_TIMEOUT_S: Final = 5.0
_CHUNK_BYTES: Final = 64 * 1024


class ApiRelay:
    """Relays one replica's API connections. `coordinators` returns addresses in the order in which to try them."""

    def __init__(self, coordinators: Callable[[], Sequence[str]]) -> None:
        self._coordinators = coordinators
        self._server: asyncio.Server | None = None
        self._connections = TaskSet()

    async def listen(self, network_namespace: Path | None, port: int) -> int:
        """Starts listening in the network namespace, and returns the port; `port` 0 selects a free one. Raises
        OSError."""
        if network_namespace is None:
            listener = _bound(port)
        else:
            listener = await asyncio.to_thread(namespaces.inside, network_namespace, lambda: _bound(port))
        self._server = await asyncio.start_server(self._accept, sock=listener)
        return int(listener.getsockname()[1])

    def close(self) -> None:
        """Stops listening, and cancels every relayed connection."""
        if self._server is not None:
            self._server.close()
        for task in self._connections:
            task.cancel()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Spawns a task that relays the connection, or closes it if the connection limit is reached."""
        if len(self._connections) >= CONNECTIONS_MAX:
            writer.close()
            return
        task = self._connections.spawn(self._relay(reader, writer), name="api-relay")
        task.add_done_callback(lambda _: writer.close())

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copies data both ways between the client and the first coordinator that accepts a connection."""
        for address in self._coordinators():
            host, _, port = address.rpartition(":")
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                    far_reader, far_writer = await asyncio.open_connection(host.strip("[]"), int(port))
            except OSError, ValueError:
                continue
            with contextlib.closing(far_writer):
                await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))
            return


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copies until the stream ends, then closes the writer, which also ends the copy in the other direction."""
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_CHUNK_BYTES):
            writer.write(data)
            await writer.drain()


def _bound(port: int) -> socket.socket:
    """Returns a listening loopback socket on `port`, or on a random free port if that is 0."""
    for _ in range(0 if port else _ATTEMPTS):
        try:
            return socket.create_server((HOST, secrets.choice(_PORTS)))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    return socket.create_server((HOST, port))
