"""How the coordinator's HTTP/2 server accepts connections, before authentication."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest

from cloudless.coordinator.rpc.http2 import listener
from cloudless.coordinator.rpc.http2.listener import Listener
from cloudless.testing import waiting


class Port(socket.socket):
    full = False

    def accept(self) -> Any:
        if self.full:
            raise OSError(errno.EMFILE, "Too many open files")
        return super().accept()


@pytest.fixture
async def port() -> AsyncIterator[Port]:
    port = Port()
    port.bind(("127.0.0.1", 0))
    port.listen(100)
    yield port
    port.close()


def come(port: Port, said: bytes) -> socket.socket:
    client = socket.create_connection(port.getsockname())
    client.sendall(said)
    client.setblocking(False)
    return client


eventually = partial(waiting.eventually, timeout_s=30, poll_s=0)


async def test_one_connection_is_accepted_per_loop_iteration(port: Port) -> None:
    loop, turn, met = asyncio.get_running_loop(), 0, list[int]()

    def count() -> None:
        nonlocal turn
        turn += 1
        loop.call_soon(count)

    def connect() -> asyncio.Protocol:
        met.append(turn)
        return asyncio.Protocol()

    clients = [come(port, b"hello") for _ in range(50)]
    count()
    listening = Listener(port, None, connect)
    await eventually(lambda: len(met), lambda count: count == len(clients))
    assert len(set(met)) == len(met)
    listening.close()
    for client in clients:
        client.close()


async def test_silent_client_is_disconnected(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "_HANDSHAKE_TIMEOUT_S", 0.05)
    listening = Listener(port, None, asyncio.Protocol)
    client = come(port, b"")
    assert await asyncio.wait_for(asyncio.get_running_loop().sock_recv(client, 1), 30) == b""
    listening.close()
    client.close()


async def test_accept_resumes_after_file_descriptor_exhaustion(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "_PAUSE_S", 0.01)
    met = asyncio.Event()

    def connect() -> asyncio.Protocol:
        met.set()
        return asyncio.Protocol()

    port.full = True
    listening = Listener(port, None, connect)
    client = come(port, b"hello")
    await eventually(lambda: listening._pause)
    port.full = False
    await asyncio.wait_for(met.wait(), 30)
    listening.close()
    client.close()


async def test_close_disconnects_pending_clients(port: Port) -> None:
    listening = Listener(port, None, asyncio.Protocol)
    silent, speaking = come(port, b""), come(port, b"hello")
    await eventually(lambda: listening._idle)
    listening.close()
    listening.close()
    loop = asyncio.get_running_loop()
    for client in (silent, speaking):
        with contextlib.suppress(ConnectionResetError):  # if the server closed with unread data
            assert await asyncio.wait_for(loop.sock_recv(client, 1), 30) == b""
        client.close()
