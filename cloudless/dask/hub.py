"""Opens the caller's link to each worker, as `port-forward` does, and relays between workers."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import socket
import ssl
import threading

from cloudless.api.v1 import control_pb2
from cloudless.client._calls.port_relay import PortRelay
from cloudless.client._calls.transport import Transport
from cloudless.dask import comms, links
from cloudless.errors import CloudlessError


class Hub:
    """Holds the links to the workers. Event loop only. A worker's address is `NODE:PORT`."""

    def __init__(self, name: str, transport: Transport, context: ssl.SSLContext) -> None:
        self._transport, self._context = transport, context
        self._links: dict[str, links.Link] = {}
        self._backend = comms.Backend(name, own=comms.SCHEDULER, open_channel=self._open_channel)

    async def connect(self, address: str, start: control_pb2.PortForwardStart) -> None:
        """Opens a link to a worker, and serves it until it ends. Raises CloudlessError or OSError if it never opens."""
        near, far = socket.socketpair()
        relay = PortRelay(self._transport, far)
        opened: concurrent.futures.Future[None] = concurrent.futures.Future()
        opened.set_running_or_notify_cancel()

        def forward() -> None:
            """Opens the port forward, reports the outcome to `opened`, and relays until it ends."""
            with contextlib.closing(relay):
                try:
                    relay.open(start)
                    opened.set_result(None)
                    relay.run()
                except CloudlessError as error:
                    if not opened.done():
                        opened.set_exception(error)

        threading.Thread(target=forward, name=f"dask link {address}", daemon=True).start()
        with contextlib.closing(near):
            try:
                await asyncio.wrap_future(opened)
                streams = await asyncio.open_connection(sock=near, ssl=self._context, server_hostname="")
                link = links.Link(*streams, is_dialer=True, on_open=functools.partial(self._route, address))
                self._links[address] = link
                await link.run()
            finally:
                self._links.pop(address, None)
                relay.cancel()

    def _route(self, source: str, channel: links.Channel, destination: str) -> None:
        """Connects a channel that a worker has opened to the scheduler or to another worker, or else closes it."""
        if destination == comms.SCHEDULER:
            self._backend.accept(channel, source)
        elif destination in self._links:
            self._backend.spawn(links.relay(channel, self._links[destination].open(destination)))
        else:
            channel.close()

    async def _open_channel(self, address: str) -> links.Channel:
        """Opens a channel on the existing link to the worker; raises ConnectionError without one."""
        if address not in self._links:
            raise ConnectionError(f"there is no link to {address}")
        return self._links[address].open(address)

    def close(self) -> None:
        """Closes the links to all workers, and the backend."""
        for link in list(self._links.values()):
            link.close()
        self._backend.close()
