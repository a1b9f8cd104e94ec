"""Announces and finds coordinators and nodes on a LAN with DNS-SD over multicast DNS (RFC 6762, RFC 6763).

A record holds an address, a port and the fabric's tags (`choice.fabric_tags`). Import this module only when it is
needed: zeroconf is large. `python -m cloudless.discovery.mdns TAG...` prints the addresses that it finds.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import sys
from collections.abc import AsyncIterator, Collection, Sequence
from typing import Any, Final, cast

import ifaddr
from zeroconf import DNSQuestionType, InterfaceChoice, ServiceStateChange
from zeroconf.asyncio import AsyncServiceBrowser, AsyncServiceInfo, AsyncZeroconf

from cloudless.discovery.choice import is_on_lan
from cloudless.discovery.source import multicast_source

SERVICE: Final = "_cloudless._tcp.local."
NODES: Final = "_cloudless-node._udp.local."
LISTEN_S: Final = 1.5  # a responder may wait for a second before it repeats a record
_SERVICES_MAX: Final = 256
_ADDRESSES_MAX: Final = 4  # of one service


def lan_hosts() -> list[str]:
    """Returns this machine's private IPv4 addresses. Raises OSError."""
    if not _can_list_interfaces():
        return list(filter(is_on_lan, [multicast_source()]))
    every = (address.ip for adapter in ifaddr.get_adapters() for address in adapter.ips)
    return list(dict.fromkeys(host for host in every if isinstance(host, str) and is_on_lan(host)))


def _can_list_interfaces() -> bool:
    """Returns whether the interfaces can be listed; Android denies the netlink socket of getifaddrs(3)."""
    try:
        ifaddr.get_adapters()
    except PermissionError:
        return False
    return True


def _zeroconf(hosts: Sequence[str], *, unicast: bool = False) -> AsyncZeroconf:
    """Returns a zeroconf instance for these hosts, or for the default interface if interfaces cannot be listed."""
    return AsyncZeroconf(list(hosts) if _can_list_interfaces() else InterfaceChoice.Default, unicast=unicast)


@contextlib.asynccontextmanager
async def announced(
    coordinator_id: str, *, hosts: Sequence[str], port: int, tags: Sequence[str]
) -> AsyncIterator[None]:
    """Answers queries on the interfaces with these addresses during the block. Raises OSError."""
    name = "cloudless-" + hashlib.sha256(f"{tags[-1]} {coordinator_id}".encode()).hexdigest()[:12]
    async with responding(SERVICE, name, hosts=hosts, port=port, properties={"fabric": ",".join(tags)}):
        yield


@contextlib.asynccontextmanager
async def responding(
    kind: str, name: str, *, hosts: Sequence[str], port: int, properties: dict[str, str]
) -> AsyncIterator[None]:
    """Answers queries for a service of any kind during the block, as `announced` does for a coordinator."""
    service = AsyncServiceInfo(
        kind, f"{name}.{kind}", port=port, properties=properties, server=f"{name}.local.", parsed_addresses=list(hosts)
    )
    async with _zeroconf(hosts) as responder:
        await responder.zeroconf.async_wait_for_start()
        for reader in responder.zeroconf.engine.readers:
            reader.transport.set_protocol(_OnlyFromLan(cast(Any, reader.transport.get_protocol())))
        # Without probing for conflicts, another machine cannot prevent the announcement by claiming the name.
        await responder.async_register_service(service, cooperating_responders=True)
        yield


class _OnlyFromLan(asyncio.DatagramProtocol):
    """Drops datagrams from outside the LAN. zeroconf would answer them, against RFC 6762 (5.5), so that the internet
    could use a cloud server as a reflector."""

    def __init__(self, inner: asyncio.DatagramProtocol) -> None:
        self._inner = inner

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        """Passes the datagram on if its sender has a LAN address, and drops it otherwise."""
        if is_on_lan(addr[0]):
            self._inner.datagram_received(data, addr)


async def query(tags: Collection[str]) -> list[str]:
    """Returns the unverified host:port addresses announced under one of these tags. Takes `LISTEN_S`. Raises
    OSError."""
    return [
        f"{host}:{service.port}"
        for service in await browse(SERVICE, lan_hosts())
        if set(tags) & set((service.decoded_properties.get("fabric") or "").split(","))
        for host in hosts_of(service)
    ]


def hosts_of(service: AsyncServiceInfo) -> list[str]:
    """Returns the LAN addresses among the service's first few, or none if it has no port."""
    return [host for host in service.parsed_addresses()[:_ADDRESSES_MAX] if service.port and is_on_lan(host)]


async def browse(kind: str, hosts: list[str]) -> list[AsyncServiceInfo]:
    """Returns the services of this kind that answer on the interfaces with these addresses. Raises OSError."""
    if not hosts:
        return []
    # A host's firewall does not relate a unicast answer to a multicast query. A phone's Wi-Fi drops multicast unless an
    # app holds a MulticastLock. So both kinds of answer are asked for (RFC 6762, 6.7).
    answers = await asyncio.gather(_browse(kind, hosts, unicast=False), _browse(kind, hosts, unicast=True))
    complete_last = sorted((*answers[0], *answers[1]), key=lambda service: bool(hosts_of(service)))
    return list({service.name: service for service in complete_last}.values())


async def _browse(kind: str, hosts: list[str], *, unicast: bool) -> list[AsyncServiceInfo]:
    """Browses mDNS for a fixed time, and returns the services of this type that it found."""
    services: dict[str, AsyncServiceInfo] = {}
    requests: list[asyncio.Task[bool]] = []
    async with _zeroconf(hosts, unicast=unicast) as querier:
        question = DNSQuestionType.QM

        def seen(name: str, state_change: ServiceStateChange, **_: object) -> None:
            """Starts resolving a newly added service, up to a limit on their number."""
            if state_change is ServiceStateChange.Added and name not in services and len(services) < _SERVICES_MAX:
                with contextlib.suppress(Exception):  # untrusted input: a malformed name hides only its own service
                    service = services[name] = AsyncServiceInfo(kind, name)
                    request = service.async_request(querier.zeroconf, LISTEN_S * 1000, question)
                    requests.append(asyncio.ensure_future(request))

        async with AsyncServiceBrowser(querier.zeroconf, kind, handlers=[seen], question_type=question):
            await asyncio.sleep(LISTEN_S)
        for request in requests:
            request.cancel()
        await asyncio.gather(*requests, return_exceptions=True)
    return list(services.values())


if __name__ == "__main__":
    sys.stdout.write("\n".join(asyncio.run(query(sys.argv[1:]))))
