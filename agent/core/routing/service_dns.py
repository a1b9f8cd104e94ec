"""Resolves service names from the node's copy of the service catalog.

web.shop.svc.cloudless                 the virtual IP; for a headless service, every ready replica
web-x7k2p.web.shop.svc.cloudless       one ready replica
_http._tcp.web.shop.svc.cloudless      SRV: port and name of the service; for a headless service, of each replica
1.0.192.10.in-addr.arpa                PTR: the service of a virtual IP

`service_names` has the other forms of these names. Names have IPv4 addresses, and IPv6 addresses if the service
specifies them. External endpoints have only IPv4.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_names import KUBERNETES_ZONE, ZONE, Directory, Labels, NameMatch, zone_of
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.service import IPV4, IPV6, CatalogueReplica, CatalogueService, ServiceEndpoint
from cloudless.core.spec import Protocol

TTL_S: Final = 5
_KUBE_DNS: Final = ("kube-dns", "kube-system")  # the name of the resolver in configurations for Kubernetes
_REVERSE: Final = ("in-addr", "arpa")
_REVERSE_IPV6: Final = ("ip6", "arpa")
_NEGATIVE: Final = (dns.soa(ZONE, ttl_s=TTL_S),)


@dataclass(frozen=True, slots=True)
class Client:
    """Describes a querying client. `namespace` is empty for the node itself. `server` is the address that it
    queried."""

    namespace: str = ""
    server: str = ""
    in_app: CatalogueReplica | None = None  # the client, if it is a replica of a Compose app


_NODE_ITSELF: Final = Client()


@dataclass(frozen=True, slots=True)
class Referral:
    """Holds an answer whose CNAME `records` end at `target`, a name that only the upstream servers know."""

    query: dns.Query
    records: tuple[dns.Record, ...]
    target: Labels

    def completed(self, upstream: bytes, *, bytes_max: int) -> bytes:
        """Returns the response, completed with the addresses in the `upstream` response for `target`."""
        make = dns.a if self.query.type == dns.A else dns.aaaa
        try:
            found = sorted(ip for ip in dns.read_addresses(upstream)[1] if (":" in ip) == (make is dns.aaaa))
            code = dns.read_upstream(upstream).code
        except ValueError:
            found, code = [], dns.SERVER_FAILURE
        records = [*self.records, *(make(ip, ttl_s=TTL_S, owner=self.target) for ip in found)]
        return dns.answer(self.query, records, code=code, authoritative=False, bytes_max=bytes_max)


class ServiceResolver:
    """Answers queries from `services`, which is keyed by namespace and name and read at each query."""

    def __init__(self, services: Mapping[tuple[str, str], CatalogueService], ipv6: Embedding | None = None) -> None:
        """`ipv6` is None if this node has no IPv6. Until the first `renew`, queries in the fabric's zones get SERVFAIL,
        so that clients retry."""
        self._services = services
        self._directory = Directory(services)
        self._ipv6 = ipv6
        self._by_address: dict[str, tuple[str, str]] = {}
        self._network: IPv4Network | None = None
        self._is_inside: Callable[[str], bool] = lambda _: True

    def renew(self, network: IPv4Network | None, is_inside: Callable[[str], bool] = lambda _: True) -> None:
        """Rebuilds the indexes; call it when the services change. `network` is the virtual IP range, None until a
        coordinator has sent it. `is_inside`: whether an address belongs to the fabric."""
        self._directory = Directory(self._services)
        self._network = network
        self._is_inside = is_inside
        self._by_address = {service.virtual_ip: key for key, service in self._services.items() if service.virtual_ip}

    def answer(self, query: dns.Query, *, bytes_max: int, client: Client = _NODE_ITSELF) -> bytes | Referral | None:
        """Returns the response, a Referral if upstream servers must complete it, or None if the name is outside the
        fabric."""
        labels = query.labels
        if labels[-2:] == _REVERSE and len(labels) == 6:
            return self._reverse(query, labels[:4], bytes_max)
        if labels[-2:] == _REVERSE_IPV6 and len(labels) == 34 and (digits := self._carried(labels[:32])):
            return self._reverse(query, digits, bytes_max)
        zone = zone_of(labels)
        if zone and self._network is None:
            return dns.answer(query, code=dns.SERVER_FAILURE, bytes_max=bytes_max)
        if (found := self._directory.find(labels, client.namespace, client.in_app)) is not None:
            return self._of(query, found, bytes_max)
        if not zone:
            return None
        if labels[: -len(zone)] == _KUBE_DNS and client.server:
            records = [dns.a(client.server, ttl_s=TTL_S)] if query.type in (dns.A, dns.ANY) else []
            return self._addresses(query, records, bytes_max)
        return self._nothing(query, bytes_max, exists=labels == zone)

    def unqualified(self, query: dns.Query, *, bytes_max: int, client: Client) -> bytes | None:
        """Returns the answer for NAME.NAMESPACE of another namespace, used if the upstream servers have none. It serves
        clients that skip the search list: nginx always, and musl for a name with two dots."""
        found = self._directory.qualified(query.labels, client.namespace, client.in_app)
        answer = None if found is None else self._of(query, found, bytes_max)
        return answer if isinstance(answer, bytes) else None

    def _of(self, query: dns.Query, found: NameMatch, bytes_max: int) -> bytes | Referral:
        """Returns the response for a matched name, or a Referral if its CNAMEs lead outside the fabric."""
        if found.port is not None or (query.type == dns.SRV and not found.external_name and not found.replicas):
            return self._ports(query, found.services[0], found.port, bytes_max)
        try:
            chain, last = self._directory.follow(found)
        except ValueError:
            return dns.answer(query, code=dns.SERVER_FAILURE, bytes_max=bytes_max)
        owners = (None, *chain)
        records = [dns.cname(target, ttl_s=TTL_S, owner=owner) for owner, target in zip(owners, chain, strict=False)]
        if last is None and zone_of(chain[-1]):
            return dns.answer(query, records, code=dns.NO_SUCH_NAME, authority=_NEGATIVE, bytes_max=bytes_max)
        if last is None and query.type in (dns.A, dns.AAAA):
            return Referral(query, tuple(records), chain[-1])
        for service in last.services if last is not None else ():
            chosen = last.replicas if last is not None else ()
            own = [service.virtual_ip] if service.virtual_ip and not chosen else None
            addresses = own or _rotated(chosen or service.endpoints, query.id)
            records += self._records(service, addresses, query.type, owners[-1])
        return self._addresses(query, records, bytes_max)

    def _records(
        self, service: CatalogueService, addresses: Iterable[str], kind: int, owner: tuple[str, ...] | None = None
    ) -> list[dns.Record]:
        """Returns the address records of query type `kind` for these addresses of the service."""
        addresses, families, found = tuple(addresses), service.ip_families or (IPV4,), []
        if IPV4 in families and kind in (dns.A, dns.ANY):
            found += [dns.a(address, ttl_s=TTL_S, owner=owner) for address in addresses]
        if IPV6 in families and kind in (dns.AAAA, dns.ANY) and self._ipv6 is not None:
            inside = (self._ipv6.of(address) for address in addresses if self._is_inside(address))
            found += [dns.aaaa(address, ttl_s=TTL_S, owner=owner) for address in inside]
        return found

    def _addresses(self, query: dns.Query, records: Sequence[dns.Record], bytes_max: int) -> bytes:
        """Builds a response with these records, or a negative one if there are none."""
        return dns.answer(query, records, authority=() if records else _NEGATIVE, bytes_max=bytes_max)

    def _ports(
        self, query: dns.Query, service: CatalogueService, port: tuple[str, Protocol] | None, bytes_max: int
    ) -> bytes:
        """Builds a response with the SRV records of one port, or of all without `port`. As in CoreDNS, peers use the
        latter to find each other."""
        listed = [at for at, entry in enumerate(service.ports) if not entry.node_only]
        places = [at for at in listed if port in (None, (service.ports[at].name, service.ports[at].protocol))]
        if port is not None and not places:
            return self._nothing(query, bytes_max)
        zone = KUBERNETES_ZONE if zone_of(query.labels) == KUBERNETES_ZONE else ZONE
        targets: list[tuple[Labels, str, list[int]]] = []
        if service.virtual_ip:
            numbers = [service.ports[at].port for at in places]
            targets.append(((service.name, service.namespace, *zone), service.virtual_ip, numbers))
        for endpoint in () if service.virtual_ip else service.endpoints:
            if host := endpoint.hostname or endpoint.replica_id:
                # Use the name that `hostname -f` prints in the replica.
                name = (
                    *host.split("."),
                    service.name,
                    service.namespace,
                    *(KUBERNETES_ZONE if endpoint.hostname else zone),
                )
                targets.append(
                    (
                        name,
                        endpoint.address,
                        [endpoint.ports[at] for at in places if endpoint.ports[at]] if places else [0],
                    )
                )
        records: list[dns.Record] = []
        beside: list[dns.Record] = []
        for name, address, numbers in targets if query.type in (dns.SRV, dns.ANY) else ():
            records += [dns.srv(number, name, ttl_s=TTL_S) for number in dict.fromkeys(numbers)]
            beside += self._records(service, [address] if numbers else [], dns.ANY, name)
        authority = () if records else _NEGATIVE
        return dns.answer(query, records, authority=authority, additional=beside, bytes_max=bytes_max)

    def _carried(self, digits: Sequence[str]) -> list[str]:
        """Returns the reversed octets of the IPv4 address embedded in an ip6.arpa name (RFC 3596, 2.5), for
        `_reverse`."""
        try:
            address = bytes.fromhex("".join(reversed(digits)))
        except ValueError:
            return []
        found = self._ipv6.read(address) if self._ipv6 is not None and len(address) == 16 else b""
        return [str(part) for part in reversed(found)]

    def _reverse(self, query: dns.Query, digits: Sequence[str], bytes_max: int) -> bytes | None:
        """Answers a reverse lookup of a virtual IP; None if the address is outside their range."""
        address = ".".join(reversed(digits))
        key = self._by_address.get(address)
        if key is not None:
            target = (key[1], key[0], *ZONE)
            records = [dns.ptr(target, ttl_s=TTL_S)] if query.type in (dns.PTR, dns.ANY) else []
            return dns.answer(query, records, authority=() if records else _NEGATIVE, bytes_max=bytes_max)
        try:
            inside = self._network is not None and IPv4Address(address) in self._network
        except ValueError:
            inside = False
        return self._nothing(query, bytes_max) if inside else None  # upstream cannot resolve virtual IPs

    def _nothing(self, query: dns.Query, bytes_max: int, *, exists: bool = False) -> bytes:
        """Builds a response without answers: NXDOMAIN, or no error if the name `exists`."""
        code = dns.NO_ERROR if exists else dns.NO_SUCH_NAME
        return dns.answer(query, code=code, authority=_NEGATIVE, bytes_max=bytes_max)


def _rotated(endpoints: Sequence[ServiceEndpoint], turn: int) -> list[str]:
    """Returns the addresses rotated by `turn`, because many clients use only the first."""
    start = turn % len(endpoints) if endpoints else 0
    return [endpoint.address for endpoint in (*endpoints[start:], *endpoints[:start])]
