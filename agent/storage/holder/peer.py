"""Pools connections to the chunk server of one other node."""

import asyncio
import re
import ssl
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from cloudless.agent.storage.holder import protocol
from cloudless.agent.storage.holder.chunk_file import CHUNK_BYTES_MAX
from cloudless.aio.waiting import outcome
from cloudless.errors import Unavailable

CONNECTIONS_MAX: Final = 32
CONNECT_TIMEOUT_S: Final = 15.0
REQUEST_TIMEOUT_S: Final = 120.0  # enough for a chunk that shares a slow link with others
NEXT_ADDRESS_AFTER_S: Final = 1.0
RETRY_AFTER_S: Final = 1.0
_IDLE_S: Final = 90.0  # shorter than the server's idle timeout
_WRITE_BYTES: Final = 128 << 10  # a TLS connection keeps a buffer as large as its largest write
_HEAD: Final = re.compile(rb"HTTP/1\.1 (\d{3}) .*?\r\ncontent-length: *(\d{1,8})\r\n", re.IGNORECASE | re.DOTALL)
_BROKEN: Final = (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError)


class _Connection(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


class Peer:
    """Sends requests to one node's chunk server, which must prove that it holds the node's key; `key` is its hash, as
    the coordinators recorded it. A node whose key or addresses change gets a new `Peer`. `host` is the server name to
    send, if any."""

    def __init__(
        self, key: str, addresses: Sequence[str], tls: Callable[[], ssl.SSLContext], *, host: str = ""
    ) -> None:
        self.key, self.addresses = key, tuple(addresses)
        self._tls, self._host = tls, host
        self._loop = asyncio.get_running_loop()
        self._slots = asyncio.Semaphore(CONNECTIONS_MAX)
        self._idle: list[tuple[_Connection, float]] = []  # oldest first
        self._working = ""  # the address that answered last
        self._search: asyncio.Task[None] | None = None
        self._failure: Unavailable | None = None  # the error of the last connection attempt
        self._failed_s = 0.0
        self._silent = False  # the last connection attempt timed out
        self._closed = False

    def forgive(self) -> None:
        """Clears the last failure, so that the next request tries to connect."""
        self._failure = None

    def close(self) -> None:
        """Marks the pool as closed, and aborts its idle connections."""
        self._closed = True
        self.close_idle(0)

    def close_idle(self, idle_s: float = _IDLE_S) -> None:
        """Aborts the pooled connections that have been idle for at least `idle_s`."""
        while self._idle and self._loop.time() - self._idle[0][1] >= idle_s:
            self._idle.pop(0)[0].writer.transport.abort()

    async def request(self, method: str, target: str, body: bytes = b"") -> bytes:
        """Sends a request and returns the answer's body. Raises the holder's error, or Unavailable. Every request may
        be retried."""
        host = self._host or "holder"
        head = f"{method} {target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len(body)}\r\n\r\n".encode()
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S), self._slots:
                try:
                    return await self._exchange(await self._connection(), head, body)
                except _BROKEN:  # the pooled connections may predate a restart of the server
                    self.close_idle(0)
                    return await self._exchange(await self._connection(), head, body)
        except TimeoutError:
            raise Unavailable(f"no answer within {REQUEST_TIMEOUT_S:.0f} s", reason="HolderUnreachable") from None
        except _BROKEN as error:
            raise Unavailable(f"the connection broke: {_cause(error)}", reason="HolderUnreachable") from None

    async def _exchange(self, connection: _Connection, head: bytes, body: bytes) -> bytes:
        """Sends one request and returns the response body, pooling the connection if it is reusable."""
        reader, writer = connection
        try:
            if writer.is_closing():
                raise ConnectionResetError
            writer.writelines((head, body[:_WRITE_BYTES]))
            for start in range(_WRITE_BYTES, len(body), _WRITE_BYTES):
                writer.write(memoryview(body)[start : start + _WRITE_BYTES])
            answer = _HEAD.match(await reader.readuntil(b"\r\n\r\n"))
            if answer is None or int(answer[2]) > CHUNK_BYTES_MAX:
                raise Unavailable("its response does not follow the chunk protocol", reason="HolderFailed")
            content = await reader.readexactly(int(answer[2]))
        except BaseException:
            writer.transport.abort()
            raise
        if answer[1] in (b"200", b"404"):
            self._release(connection)
        else:  # the server may not have read the whole request
            writer.transport.abort()
        if answer[1] != b"200":
            raise protocol.decode_error(int(answer[1]), content)
        return content

    def _release(self, connection: _Connection) -> None:
        """Returns the connection to the idle pool, or aborts it if the peer is closed."""
        if self._closed:
            connection.writer.transport.abort()
        else:
            self._idle.append((connection, self._loop.time()))

    async def _connection(self) -> _Connection:
        """Returns a pooled or new connection. One attempt runs at a time, and outlives its callers, so later calls fail
        fast on a dead node."""
        self.close_idle()
        while not self._idle:
            if self._closed:
                raise Unavailable("its addresses have changed", reason="HolderUnreachable")
            failure = self._failure
            if failure is not None and self._loop.time() - self._failed_s < RETRY_AFTER_S:
                raise failure.copy()
            if self._search is None or self._search.done():
                self._search = asyncio.create_task(self._connect())
            if failure is not None and self._silent:
                raise failure.copy()
            await outcome(self._search)
            if self._failure is not None:
                raise self._failure.copy()
            self._drop_closed()
        return self._idle.pop()[0]

    def _drop_closed(self) -> None:
        """Drops the pooled connections that a stopped process has closed. The newest stays, to bound the attempts."""
        self._idle[:-1] = [idle for idle in self._idle[:-1] if not idle[0].writer.is_closing()]

    async def _connect(self) -> None:
        """Adds a connection to the pool, or notes the failure. Attempts on the peer's addresses overlap."""
        waiting = sorted(self.addresses, key=lambda address: address != self._working)
        dialling: dict[asyncio.Task[_Connection], str] = {}
        causes: dict[str, str] = {}
        silent = False
        try:
            while waiting or dialling:
                if waiting:
                    address = waiting.pop(0)
                    dialling[asyncio.create_task(self._dial(address))] = address
                patience_s = NEXT_ADDRESS_AFTER_S if waiting else None
                done, _ = await asyncio.wait(dialling, timeout=patience_s, return_when=asyncio.FIRST_COMPLETED)
                for task in [attempt for attempt in dialling if attempt in done]:
                    address = dialling.pop(task)
                    try:
                        self._release(task.result())
                    except (OSError, ValueError) as error:
                        causes[address] = _cause(error)
                        silent |= isinstance(error, TimeoutError)
                    else:
                        self._working, self._failure = address, None
                        return
        finally:
            for task in dialling:
                if not task.cancel() and task.exception() is None:
                    task.result().writer.transport.abort()
        listed = ", ".join(f"{address}: {cause}" for address, cause in list(causes.items())[:3]) or "no usable address"
        self._failure = Unavailable(f"cannot connect ({listed})", reason="HolderUnreachable")
        self._failed_s, self._silent = self._loop.time(), silent

    async def _dial(self, address: str) -> _Connection:
        """Opens a TLS connection to the address, and raises ValueError unless the peer has the pinned key."""
        host, _, port = address.rpartition(":")
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                host.strip("[]"), int(port), ssl=self._tls(), server_hostname=self._host, limit=CHUNK_BYTES_MAX
            )
        if protocol.peer_key(writer.transport) != self.key:
            writer.transport.abort()
            raise ValueError("a different node responded at this address")
        return _Connection(reader, writer)


def _cause(error: BaseException) -> str:
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    return getattr(error, "strerror", "") or str(error) or "closed by the peer"
