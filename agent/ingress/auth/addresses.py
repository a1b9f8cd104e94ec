"""Resolves checkers outside the fabric. A tenant chooses the name, and the proxy connects from the node itself. The
proxy therefore never resolves it, and gets only public addresses that are not on one of the node's own networks."""

import asyncio
import socket
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Network
from typing import Final

import psutil

from cloudless.aio.waiting import wait_for_event

_REFRESH_S: Final = 30.0
_ADDRESSES_MAX: Final = 8
_LOOKUPS_MAX: Final = 4


def permitted(addresses: Iterable[str], local: Collection[IPv4Network]) -> tuple[str, ...]:
    """Returns a limited number of the addresses that are public and not on a local network."""
    public = (
        address
        for address in sorted(set(map(IPv4Address, addresses)))
        if address.is_global and not address.is_multicast
    )
    return tuple(str(address) for address in public if not any(address in network for network in local))[
        :_ADDRESSES_MAX
    ]


def local_networks() -> list[IPv4Network]:
    """Returns the IPv4 network of each address of this machine's interfaces, including loopback."""
    found = (entry for link in psutil.net_if_addrs().values() for entry in link if entry.family == socket.AF_INET)
    return [IPv4Network((entry.address, entry.netmask or 32), strict=False) for entry in found]


def resolve(name: str) -> tuple[str, ...]:
    """Returns the permitted IPv4 addresses of a name. It skips IPv6, because the hosts of a LAN have public addresses
    there. Blocks. Raises OSError."""
    found = socket.getaddrinfo(name, None, socket.AF_INET, socket.SOCK_STREAM)
    return permitted((str(info[4][0]) for info in found), local_networks())


class PublicAddresses:
    """Resolves the wanted names periodically. `known` lacks a name until its first lookup has ended. Event loop
    only."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self.known: dict[str, tuple[str, ...]] = {}
        self._names: set[str] = set()
        self._wanted = asyncio.Event()
        self._on_change = on_change

    def want(self, names: set[str]) -> None:
        """Sets the names to resolve, and triggers a refresh if they have changed."""
        if names != self._names:
            self._names = names
            self._wanted.set()

    async def run(self) -> None:
        """Resolves the wanted names periodically and on demand, and forgets the others, until cancelled."""
        pool = ThreadPoolExecutor(_LOOKUPS_MAX, "checker-dns")  # a slow name server must not hold the agent's threads
        try:
            while True:
                await wait_for_event(self._wanted, _REFRESH_S if self._names else None)
                self._wanted.clear()
                self.known = {name: addresses for name, addresses in self.known.items() if name in self._names}
                await asyncio.gather(*(self._refresh(name, pool) for name in self._names))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)

    async def _refresh(self, name: str, pool: ThreadPoolExecutor) -> None:
        """Resolves one name, keeping its old addresses on failure, and calls `on_change` if they differ."""
        try:
            found = await asyncio.get_running_loop().run_in_executor(pool, resolve, name)
        except OSError:
            found = self.known.get(name, ())
        if found != self.known.get(name):
            self.known[name] = found
            self._on_change()
