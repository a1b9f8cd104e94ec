"""Implements Dask's transport over the channels of links.

Each cluster has a scheme of its own, so one process can have several. A worker's address is `SCHEME://NODE:PORT`, and
workers know the scheduler as `SCHEME://scheduler:0`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from distributed.comm import addressing, core, registry
from distributed.comm.utils import from_frames, to_frames
from distributed.protocol.utils import pack_frames, unpack_frames

from cloudless.dask.links import Channel

SCHEDULER: Final = "scheduler:0"


class Comm(core.Comm):
    def __init__(self, channel: Channel, *, local: str, peer: str, deserialize: bool) -> None:
        super().__init__(deserialize=deserialize)
        self._channel, self._local_addr, self._peer_addr = channel, local, peer

    async def read(self, deserializers: Any = None) -> Any:
        try:
            frames = unpack_frames(await self._channel.receive())
        except OSError as error:
            raise core.CommClosedError(f"{self._peer_addr} has closed the connection") from error
        except asyncio.CancelledError:  # the next reader would get this one's answer
            self.abort()
            raise
        return await from_frames(frames, self.deserialize, deserializers, self.allow_offload)

    async def write(self, msg: Any, serializers: Any = None, on_error: Any = "message") -> int:
        context = {"sender": self.local_info, "recipient": self.remote_info, **self.handshake_options}
        frames = await to_frames(msg, self.allow_offload, serializers=serializers, on_error=on_error, context=context)
        try:
            await self._channel.send(message := pack_frames(frames))
        except OSError as error:
            raise core.CommClosedError(f"{self._peer_addr} has closed the connection") from error
        return len(message)

    async def close(self) -> None:
        self.abort()

    def abort(self) -> None:
        with contextlib.suppress(RuntimeError):  # a destructor may call this after the event loop has ended
            self._channel.close()

    def closed(self) -> bool:
        return self._channel.is_closed

    @property
    def local_address(self) -> str:
        return self._local_addr

    @property
    def peer_address(self) -> str:
        return self._peer_addr


class Listener(core.BaseListener):
    def __init__(self, address: str, handle: Callable[[Comm], Any], *, deserialize: bool, options: Any) -> None:
        super().__init__()
        self._address, self._handle, self._deserialize, self._options = address, handle, deserialize, options
        self.prefix = f"{addressing.parse_address(address)[0]}://"
        self._is_listening = False

    async def start(self) -> None:
        self._is_listening = True

    def stop(self) -> None:
        self._is_listening = False

    async def serve(self, channel: Channel, peer: str) -> None:
        """Performs Dask's handshake on an incoming channel, then runs the handler or aborts the comm."""
        comm = Comm(channel, local=self._address, peer=peer, deserialize=self._deserialize)
        comm.allow_offload = self._options.get("allow_offload", True)
        with contextlib.suppress(core.CommClosedError):
            await self.on_connection(comm, self._options.get("handshake_overrides"))
        if self._is_listening and not comm.closed():
            await self._handle(comm)
        else:
            comm.abort()

    @property
    def listen_address(self) -> str:
        return self._address

    contact_address = listen_address


class Backend(registry.Backend, core.Connector):
    """Implements the transport of one process, which has one listener, at the address `own`. `open_channel` takes an
    address without its scheme, and raises OSError. Event loop only."""

    def __init__(self, scheme: str, *, own: str, open_channel: Callable[[str], Awaitable[Channel]]) -> None:
        self._scheme, self._own, self._open_channel = scheme, own, open_channel
        self._loop = asyncio.get_running_loop()
        self._listener: Listener | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        registry.backends[scheme] = self

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs the coroutine as a background task, which closing the backend cancels."""
        self._tasks.add(task := self._loop.create_task(work))
        task.add_done_callback(self._tasks.discard)

    def accept(self, channel: Channel, peer: str) -> None:
        """Serves an incoming channel in a new task, or closes it if there is no listener."""
        if self._listener is None:
            channel.close()
        else:
            self.spawn(self._listener.serve(channel, f"{self._scheme}://{peer}"))

    def close(self) -> None:
        """Removes the backend's scheme from Dask's registry, and cancels its tasks."""
        registry.backends.pop(self._scheme, None)
        for task in self._tasks:
            task.cancel()

    async def connect(self, address: str, deserialize: bool = True, **_: Any) -> Comm:
        """Opens a comm to a worker; raises FatalCommClosedError if it is gone or the loop is another."""
        if asyncio.get_running_loop() is not self._loop:
            raise core.FatalCommClosedError("only a client from `cluster.get_client()` reaches workers directly")
        try:
            channel = await self._open_channel(address)
        except OSError as error:  # a worker never returns, so Dask need not try again
            raise core.FatalCommClosedError(f"the worker {address} is gone") from error
        scheme = self._scheme
        return Comm(channel, local=f"{scheme}://{self._own}", peer=f"{scheme}://{address}", deserialize=deserialize)

    def get_connector(self) -> Backend:
        return self

    def get_listener(self, loc: str, handle_comm: Any, deserialize: bool, **options: Any) -> Listener:
        self._listener = Listener(f"{self._scheme}://{loc}", handle_comm, deserialize=deserialize, options=options)
        return self._listener

    def get_address_host(self, loc: str) -> str:
        return self.get_address_host_port(loc)[0]

    def get_address_host_port(self, loc: str) -> tuple[str, int]:
        return addressing.parse_host_port(loc)

    def resolve_address(self, loc: str) -> str:
        return loc

    def get_local_address_for(self, loc: str) -> str:
        return self._own
