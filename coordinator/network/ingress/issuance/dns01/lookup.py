"""Finds where a challenge's record belongs, and whether its name servers have it."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final

import dns.asyncquery
import dns.asyncresolver
import dns.exception
import dns.flags
import dns.message
import dns.nameserver
import dns.rdatatype

from cloudless.config.acme import dns_address
from cloudless.coordinator.network.ingress.issuance.dns01.records import suffixes
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure

TIMEOUT_S: Final = 5
PORT: Final = 53
_ALIASES_MAX: Final = 8
_SERVERS_MAX: Final = 13


class Lookup:
    """Queries the DNS. A query that fails counts as one without an answer: the CA's view decides in the end."""

    def __init__(self, resolvers: Sequence[str]) -> None:
        self._resolvers = resolvers

    async def record_name(self, host: str) -> str:
        """Returns the name at which the host's TXT record belongs, following CNAME delegation. Raises AcmeFailure."""
        first = name = f"_acme-challenge.{host.removeprefix('*.')}"
        for _ in range(_ALIASES_MAX + 1):
            aliases = await self._query(name, "CNAME")
            # An alias that a sibling has too is from a wildcard record. It delegates nothing, and ours overrides it.
            if not aliases or aliases == await self._query(f"_acme-sibling.{name.partition('.')[2]}", "CNAME"):
                return name
            name = aliases[0].target.to_text(omit_final_dot=True).lower()
        raise AcmeFailure(f"{first} is a loop or a chain of more than {_ALIASES_MAX} CNAME records", "correct them")

    async def zone(self, name: str) -> str:
        """Returns the zone that contains the name, or "" if it is unknown."""
        names = suffixes(name)
        answers = await asyncio.gather(*(self._query(suffix, "SOA") for suffix in names))
        return next((suffix for suffix, answer in zip(names, answers, strict=True) if answer), "")

    async def is_visible(self, name: str, value: str) -> bool:
        """Returns whether all of the zone's name servers that answer have the TXT value. It asks them directly, because
        a resolver caches the record's absence. Where none is reachable, as in a network that blocks or intercepts port
        53, it asks the resolvers."""
        zone = await self.zone(name)
        servers = (await self._query(zone, "NS"))[:_SERVERS_MAX] if zone else []
        asked = await asyncio.gather(*(self._ask(server.target.to_text(), name) for server in servers))
        answers = [reply for reply in asked if reply is not None] or [await self._query(name, "TXT")]
        return all(any(b"".join(text.strings) == value.encode() for text in answer) for answer in answers)

    async def _ask(self, server: str, name: str) -> list[Any] | None:
        """Returns the TXT records that a name server has, or None without an authoritative answer."""
        query = dns.message.make_query(name, "TXT", flags=0)
        for family in ("A", "AAAA"):
            for record in (await self._query(server, family))[:1]:
                try:
                    answer, _ = await dns.asyncquery.udp_with_fallback(query, record.address, TIMEOUT_S, PORT)
                except dns.exception.DNSException, OSError, EOFError:
                    continue
                if answer.flags & dns.flags.AA:
                    return [text for rrset in answer.answer if rrset.rdtype == dns.rdatatype.TXT for text in rrset]
        return None

    async def _query(self, name: str, type: str) -> list[Any]:
        """Returns the name's own records, not those of a name that it is an alias of; empty on failure."""
        try:
            resolver = dns.asyncresolver.Resolver(configure=not self._resolvers)
            if self._resolvers:
                resolver.nameservers = [
                    dns.nameserver.Do53Nameserver(*dns_address(address)) for address in self._resolvers
                ]
            answer = await resolver.resolve(name, type, search=False, lifetime=3 * TIMEOUT_S)
        except dns.exception.DNSException, OSError:
            return []
        return list(answer) if answer.canonical_name == answer.qname else []
