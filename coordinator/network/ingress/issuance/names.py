"""Decides which names the fabric's CA may certify for an ingress. Pure.

Members and HTTP clients trust that CA for coordinators and S3 gateways, and browsers that import it trust it for every
name. A tenant chooses the host of an ingress, so it gets neither those names nor public ones.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import urlsplit

from cloudless.coordinator.core.state import State
from cloudless.core.storage.storage_node import StorageNode
from cloudless.core.syntax.host_names import parse_address
from cloudless.resources.ingress.hosts import is_private, wildcard_of


@dataclass(frozen=True, slots=True)
class FabricNames:
    coordinators: frozenset[str] = frozenset()  # may include wildcards
    gateways: frozenset[str] = frozenset()  # with the names of buckets below them
    private_domains: tuple[str, ...] = ()

    @classmethod
    def of(cls, state: State, *, own: Iterable[str], private_domains: Iterable[str]) -> FabricNames:
        """Collects the names of coordinators and S3 gateways. `own` has the names in this coordinator's certificate."""
        addresses = (
            address
            for member in state.coordinators.values()
            for address in (*member.api_addresses, *member.enroll_addresses, member.member_address)
        )
        hosts = (address.rpartition(":")[0] for address in addresses)
        endpoints = (url for node in state.table(StorageNode).values() for url in node.s3_endpoints)
        # Every gateway has `*.localhost` too, but nobody can intercept another machine's loopback.
        gateways = _canonical(map(_host_of, endpoints)) - {"localhost"}
        return cls(_canonical((*own, *hosts)), gateways, tuple(sorted(_canonical(private_domains))))

    def refusal(self, host: str) -> tuple[str, str] | None:
        """Returns why the CA does not certify the host, and the remedy; None if it does."""
        other = "use another name, or a certificate from ACME or a secret"
        if parse_address(host) is not None:
            return "the fabric's CA does not certify IP addresses for ingresses", other
        if any(_overlap(host, name) for name in self.coordinators):
            return "the fabric's CA does not certify a name of a coordinator for an ingress", other
        if any(_overlap(host, name) or _is_within(host, name) for name in self.gateways):
            return "the fabric's CA does not certify a name of an S3 gateway for an ingress", other
        if not is_private(host) and not any(_is_within(host, domain) for domain in self.private_domains):
            return (
                "the fabric's CA certifies only private names, such as those in .internal",
                "add its domain to identity.private_domains on every coordinator, or use ACME or a secret",
            )
        return None


def _overlap(one: str, other: str) -> bool:
    """Returns whether two names are equal, or one is the wildcard that covers the other."""
    return one == other or wildcard_of(one) == other or wildcard_of(other) == one


def _is_within(host: str, domain: str) -> bool:
    return host == domain or host.endswith(f".{domain}")


def _canonical(names: Iterable[str]) -> frozenset[str]:
    return frozenset(name.lower().rstrip(".") for name in names if name)


def _host_of(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:  # untrusted input from a node
        return ""
