"""Resolves service names from the node's copy of the service catalog.

web.shop.svc.cloudless                 the virtual IP; for a headless service, every ready replica
web-x7k2p.web.shop.svc.cloudless       one ready replica
_http._tcp.web.shop.svc.cloudless      SRV: port and name of the service; for a headless service, of each replica
1.0.192.10.in-addr.arpa                PTR: the service of a virtual IP

Names have IPv4 addresses, and IPv6 addresses if the service specifies them. External endpoints have only IPv4.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from cloudless.agent.core import dns
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.service import DOMAIN, IPV4, IPV6, CatalogueService, ServiceEndpoint
from cloudless.core.spec import Protocol

TTL_S: Final = 5
_ZONE: Final = tuple(DOMAIN.split("."))
_REVERSE: Final = ("in-addr", "arpa")
_REVERSE_IPV6: Final = ("ip6", "arpa")
_NEGATIVE: Final = (dns.soa(_ZONE, ttl_s=TTL_S),)


class Names:
    """Answers from `services`, by namespace and name, as they are at each question."""

    def __init__(self, services: Mapping[tuple[str, str], CatalogueService], ipv6: Embedding | None = None) -> None:
        """`ipv6`: None where this node has none. Nothing is known before the first `renew`: who asks is told to ask
        again."""
        self._services = services
        self._ipv6 = ipv6
        self._by_address: dict[str, tuple[str, str]] = {}
        self._network: IPv4Network | None = None
        self._is_inside: Callable[[str], bool] = lambda _: True

    def renew(self, network: IPv4Network | None, is_inside: Callable[[str], bool] = lambda _: True) -> None:
        """The services have changed; `network` is that of virtual IPs, None as long as no coordinator has said it.
        `is_inside`: whether an address is of the fabric."""
        self._network = network
        self._is_inside = is_inside
        self._by_address = {each.virtual_ip: key for key, each in self._services.items() if each.virtual_ip}

    def answer(self, query: dns.Query, *, bytes_max: int) -> bytes | None:
        """The answer; None: the name is not of this fabric."""
        labels = query.labels
        if labels[-2:] == _ZONE:
            return self._of_zone(query, labels[:-2], bytes_max)
        if labels[-2:] == _REVERSE and len(labels) == 6:
            return self._reverse(query, labels[:4], bytes_max)
        if labels[-2:] == _REVERSE_IPV6 and len(labels) == 34 and (digits := self._carried(labels[:32])):
            return self._reverse(query, digits, bytes_max)
        return None

    def _of_zone(self, query: dns.Query, labels: tuple[str, ...], bytes_max: int) -> bytes:
        if self._network is None:
            return dns.answer(query, code=dns.SERVER_FAILURE, bytes_max=bytes_max)
        service = self._services.get((labels[-1], labels[-2])) if len(labels) >= 2 else None
        if service is None:
            return self._nothing(query, bytes_max, exists=not labels)
        if len(labels) == 2:
            addresses = [service.virtual_ip] if service.virtual_ip else _rotated(service.endpoints, query.id)
            return self._addresses(query, self._records(service, addresses, query.type), bytes_max)
        if len(labels) == 3:
            found = [each.address for each in service.endpoints if each.replica_id == labels[0]]
            if not found:
                return self._nothing(query, bytes_max)
            return self._addresses(query, self._records(service, found, query.type), bytes_max)
        if len(labels) == 4 and labels[0].startswith("_") and labels[1] in ("_tcp", "_udp"):
            return self._ports(query, service, labels[0][1:], Protocol(labels[1][1:].upper()), bytes_max)
        return self._nothing(query, bytes_max)

    def _records(
        self, service: CatalogueService, addresses: Iterable[str], kind: int, owner: tuple[str, ...] | None = None
    ) -> list[dns.Record]:
        """What a question of this kind asks for, of these addresses of the service."""
        addresses, families, found = tuple(addresses), service.ip_families or (IPV4,), []
        if IPV4 in families and kind in (dns.A, dns.ANY):
            found += [dns.a(each, ttl_s=TTL_S, owner=owner) for each in addresses]
        if IPV6 in families and kind in (dns.AAAA, dns.ANY) and self._ipv6 is not None:
            inside = (self._ipv6.of(each) for each in addresses if self._is_inside(each))
            found += [dns.aaaa(each, ttl_s=TTL_S, owner=owner) for each in inside]
        return found

    def _addresses(self, query: dns.Query, records: Sequence[dns.Record], bytes_max: int) -> bytes:
        return dns.answer(query, records, authority=() if records else _NEGATIVE, bytes_max=bytes_max)

    def _ports(
        self, query: dns.Query, service: CatalogueService, name: str, protocol: Protocol, bytes_max: int
    ) -> bytes:
        at = next((at for at, p in enumerate(service.ports) if p.name == name and p.protocol is protocol), None)
        if at is None:
            return self._nothing(query, bytes_max)
        own = (service.name, service.namespace, *_ZONE)
        records: list[dns.Record] = []
        beside: list[dns.Record] = []
        if query.type in (dns.SRV, dns.ANY):
            if service.virtual_ip:
                records = [dns.srv(service.ports[at].port, own, ttl_s=TTL_S)]
                beside = self._records(service, [service.virtual_ip], dns.ANY, own)
            for each in () if service.virtual_ip else service.endpoints:
                if each.ports[at]:
                    target = (each.replica_id, *own)
                    records.append(dns.srv(each.ports[at], target, ttl_s=TTL_S))
                    beside += self._records(service, [each.address], dns.ANY, target)
        authority = () if records else _NEGATIVE
        return dns.answer(query, records, authority=authority, additional=beside, bytes_max=bytes_max)

    def _carried(self, digits: Sequence[str]) -> list[str]:
        """What `_reverse` takes, for the IPv4 address in one of IPv6 that is written as a name (RFC 3596, 2.5)."""
        try:
            address = bytes.fromhex("".join(reversed(digits)))
        except ValueError:
            return []
        found = self._ipv6.read(address) if self._ipv6 is not None and len(address) == 16 else b""
        return [str(part) for part in reversed(found)]

    def _reverse(self, query: dns.Query, digits: Sequence[str], bytes_max: int) -> bytes | None:
        address = ".".join(reversed(digits))
        key = self._by_address.get(address)
        if key is not None:
            target = (key[1], key[0], *_ZONE)
            records = [dns.ptr(target, ttl_s=TTL_S)] if query.type in (dns.PTR, dns.ANY) else []
            return dns.answer(query, records, authority=() if records else _NEGATIVE, bytes_max=bytes_max)
        try:
            inside = self._network is not None and IPv4Address(address) in self._network
        except ValueError:
            inside = False
        return self._nothing(query, bytes_max) if inside else None  # others know nothing of our addresses

    def _nothing(self, query: dns.Query, bytes_max: int, *, exists: bool = False) -> bytes:
        code = dns.NO_ERROR if exists else dns.NO_SUCH_NAME
        return dns.answer(query, code=code, authority=_NEGATIVE, bytes_max=bytes_max)


def _rotated(endpoints: Sequence[ServiceEndpoint], turn: int) -> list[str]:
    """Each question has another address first: many clients take that one."""
    start = turn % len(endpoints) if endpoints else 0
    return [each.address for each in (*endpoints[start:], *endpoints[:start])]
