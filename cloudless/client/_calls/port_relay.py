"""Relays one local connection to a replica's port, through a coordinator."""

from __future__ import annotations

import contextlib
import queue
import socket
import struct
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio.flow import Receipts, Window
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.errors import CloudlessError, Unavailable

if TYPE_CHECKING:
    from cloudless.client._calls.transport import Transport

_CHUNK_BYTES: Final = 64 * 1024
_ABORT: Final = struct.pack("ii", 1, 0)  # SO_LINGER: close with a reset


class PortRelay:
    """Relays one connection over its RPC. Call `open` until it succeeds, then `run`, and always `close`. All block."""

    def __init__(self, transport: Transport, local: socket.socket) -> None:
        self._transport = transport
        self._socket = local
        self._messages: Iterator[Any] = iter(())
        self._cancel: Any = None
        self._over = threading.Event()
        self._client_left = self._is_whole = False
        self._outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._window = Window()

    def close(self) -> None:
        """Closes the socket, with a reset unless both sides have ended gracefully."""
        self.cancel()
        self._window.close()
        if not self._is_whole:
            with contextlib.suppress(OSError):
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT)
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RD)  # wakes the thread that reads it
        self._socket.close()

    def cancel(self) -> None:
        """Ends the RPC. Any thread may call it."""
        self._over.set()
        self._outgoing.put(None)
        cancel, self._cancel = self._cancel, None
        if cancel is not None:
            cancel()

    def open(self, start: control_pb2.PortForwardStart) -> None:
        """Returns once the replica's side is connected. Raises CloudlessError, and has then read no data."""
        outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._outgoing = outgoing
        self._over = threading.Event()
        outgoing.put(control_pb2.PortForwardRequest(start=start))
        self._messages, self._cancel = rpc.PortForward(self._transport, iter(outgoing.get, None))
        for message in self._messages:
            if message.WhichOneof("message") == "connected":
                return
        raise Unavailable("the coordinator ended the call before the connection was established", reason="Cut")

    def _read(self, over: threading.Event) -> None:
        """Reads from the local client, on its own thread, at most one window ahead of the replica's
        acknowledgements."""
        while not over.is_set():
            try:
                data = self._socket.recv(_CHUNK_BYTES)
            except OSError:
                if not over.is_set():  # the local client has disconnected
                    self._client_left = True
                    self.cancel()
                return
            if not data:
                break
            if not self._window.take(len(data)):
                return
            self._outgoing.put(control_pb2.PortForwardRequest(data=data))
        self._outgoing.put(control_pb2.PortForwardRequest(data_end=True))

    def _write(self, incoming: queue.SimpleQueue[bytes | None]) -> None:
        """Writes to the local client, on its own thread so that acknowledgements are never blocked. Stops at b"" (the
        replica closed its side) or None (the call ended, gracefully or not)."""
        receipts = Receipts()
        try:
            while data := incoming.get():
                self._socket.sendall(data)
                if total := receipts.add(len(data)):
                    self._outgoing.put(control_pb2.PortForwardRequest(received_bytes=total))
            if data is not None:
                self._socket.shutdown(socket.SHUT_WR)
        except OSError:  # the local client has closed the connection
            if not self._over.is_set():
                self._client_left = True
                self.cancel()

    def run(self) -> None:
        """Relays data in both directions until both sides have ended. Raises Unavailable (`Cut`)."""
        incoming: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        reader = threading.Thread(target=self._read, args=(self._over,), daemon=True)
        writer = threading.Thread(target=self._write, args=(incoming,), daemon=True)
        ended = False
        reader.start()
        writer.start()
        try:
            for message in self._messages:
                kind = message.WhichOneof("message")
                if kind == "data":
                    incoming.put(message.data)
                elif kind == "received_bytes":
                    self._window.acknowledge(message.received_bytes)
                elif kind == "data_end":
                    ended = True
                    incoming.put(b"")
            if ended:
                writer.join()  # finish writing the received data
        except CloudlessError as error:
            if self._client_left:
                return
            if isinstance(error, Unavailable):
                raise Unavailable(
                    f"the connection was interrupted: {error.message}",
                    reason="Cut",
                    remedy="connect again: new connections go through another coordinator",
                ) from None
            raise
        finally:
            incoming.put(None)
        self._is_whole = ended and not self._client_left
