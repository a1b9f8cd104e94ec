"""Gives an agent inside the rootless namespaces access to the device's own network.

A process cannot return to the network namespace that it came from, but namespaces belong to threads. One thread
therefore stays behind. A socket that it opens, and a program that it starts, is on the device's network.

On any other node each function here does the plain thing, so callers need not know which kind of node this is.
"""

import asyncio
import contextlib
import ipaddress
import socket
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlsplit

import structlog

log = structlog.get_logger(__name__)

_CHUNK_BYTES: Final = 256 * 1024
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


@dataclass(eq=False)
class _Outside:
    loop: asyncio.AbstractEventLoop  # runs in the thread that stays behind
    thread_id: int
    links: int  # a descriptor of the device's /sys/class/net
    uid: int  # the user's id on the device
    relays: dict[tuple[str, int], asyncio.Server] = field(default_factory=dict)
    opening: threading.Lock = field(default_factory=threading.Lock)


_outside: _Outside | None = None  # like the namespaces, it belongs to the whole process


def stay_behind(*, links: int, uid: int) -> None:
    """Starts the thread that stays on the device's network. Call it once, just before the main thread leaves."""
    global _outside
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name="host-network", daemon=True)
    thread.start()
    _outside = _Outside(loop, thread.native_id or 0, links, uid)


def is_rootless() -> bool:
    """Returns whether this process has entered the rootless namespaces."""
    return _outside is not None


def call[T](work: Callable[[], T]) -> T:
    """Runs `work`, which must not block, on the device's network."""
    if _outside is None:
        return work()

    async def calling() -> T:
        return work()

    return asyncio.run_coroutine_threadsafe(calling(), _outside.loop).result()


async def run[T](work: Coroutine[Any, Any, T]) -> T:
    """Awaits `work` on the device's network. It must share no asyncio object with its caller."""
    if _outside is None:
        return await work
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, _outside.loop))


def listener(host: str, port: int) -> socket.socket:
    """Opens a listening TCP socket on the device's network. Raises OSError."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return call(lambda: socket.create_server((host, port), family=family))


def network_files() -> dict[str, str]:
    """Maps /proc/net and /sys/class/net to the paths that show the device's network; empty unless rootless."""
    if _outside is None:
        return {}
    return {
        "/proc/net": f"/proc/self/task/{_outside.thread_id}/net",
        "/sys/class/net": f"/proc/self/fd/{_outside.links}",
    }


def as_user(command: Sequence[str]) -> list[str]:
    """Wraps a command to run with the user's own id. D-Bus refuses a client that claims another id than it sees."""
    return list(command) if _outside is None else ["unshare", f"--map-user={_outside.uid}", "--", *command]


def reach(addresses: Iterable[str]) -> None:
    """Makes those addresses (host:port, or URLs) that are on the device's loopback interface work on the namespace's
    too. Containers reach neither interface. Idempotent."""
    if (outside := _outside) is None:
        return
    for host, port in filter(None, map(loopback_target, addresses)):
        with outside.opening:
            if (host, port) in outside.relays:
                continue
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            try:
                listener = socket.create_server((host, port), family=family)
            except OSError as error:
                log.warning("rootless.not_relayed", host=host, port=port, cause=error.strerror)
                continue
            serving = asyncio.start_server(_relay_to(host, port), sock=listener)
            outside.relays[host, port] = asyncio.run_coroutine_threadsafe(serving, outside.loop).result()


def loopback_target(address: str) -> tuple[str, int] | None:
    """Returns the IP address and port of host:port or a URL, or None if it is not a loopback address."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"//{address}")
        host = "127.0.0.1" if parts.hostname == "localhost" else parts.hostname or ""
        port = parts.port or _DEFAULT_PORTS.get(parts.scheme)
        if port and ipaddress.ip_address(host).is_loopback:
            return host, port
    return None


def _relay_to(host: str, port: int) -> Callable[..., Coroutine[object, object, None]]:
    """Returns a connection handler that relays each client to `host` and `port`."""

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection(host, port)
            with contextlib.closing(far_writer):
                await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))

    return relay


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copies bytes until EOF and then half-closes the writer, or closes it fully on an error."""
    try:
        while data := await reader.read(_CHUNK_BYTES):
            writer.write(data)
            await writer.drain()
        writer.write_eof()
    except OSError:
        writer.close()  # which ends the other direction too
