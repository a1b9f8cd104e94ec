"""Finds which host names of ingresses are private, and where each one's certificate comes from."""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.resources.ingress.model import ACME, FABRIC, NONE, PASSTHROUGH, SECRET, IngressSpec, IngressTls

# No public CA issues for these: RFC 6761, 6762, 7686, 8375 and 9476, ICANN's .internal, and common undelegated names.
_PRIVATE_SUFFIXES: Final = tuple(
    f".{name}"
    for name in (
        "local", "localhost", "localdomain", "internal", "intranet", "private", "arpa", "test", "example", "invalid",
        "lan", "home", "corp", "alt", "onion",
    )
)  # fmt: skip


@quick_frozen
class HostTls:
    issuer: str  # ACME, FABRIC, SECRET or NONE
    secret: str = ""
    explicit: bool = False  # an entry of `spec.tls` chose it


def is_private(host: str) -> bool:
    """Returns whether the host name has no dot, or ends in a private suffix."""
    return "." not in host or host.endswith(_PRIVATE_SUFFIXES)


def wildcard_of(host: str) -> str:
    """Returns the wildcard that matches a host, or "" if none can."""
    label, _, parent = host.partition(".")
    return f"*.{parent}" if label and parent else ""


def hosts_of(spec: IngressSpec) -> tuple[str, ...]:
    """Returns each host of an ingress once, in order. The empty host stands for every name that no ingress has."""
    return tuple(dict.fromkeys(rule.host for rule in spec.rules)) or ("",)


def tls_of(spec: IngressSpec) -> dict[str, HostTls]:
    """Returns the source of the certificate of each host of an ingress."""
    named = {host: entry for entry in spec.tls for host in entry.hosts}
    named |= {rule.host: IngressTls(issuer=NONE) for rule in spec.rules if rule.protocol == PASSTHROUGH}
    others = next((entry for entry in spec.tls if not entry.hosts), IngressTls())
    return {host: _source(host, named.get(host, others)) for host in hosts_of(spec)}


def _source(host: str, entry: IngressTls) -> HostTls:
    """Returns where a host's certificate comes from: the entry's choice, else the default for its name."""
    if entry.secret:
        return HostTls(SECRET, entry.secret, explicit=True)
    if entry.issuer:
        return HostTls(entry.issuer if host else NONE, explicit=True)
    if not host:
        return HostTls(NONE)
    if is_private(host):
        return HostTls(FABRIC)
    return HostTls(NONE if host.startswith("*.") else ACME)  # a wildcard needs DNS-01, so it is opt-in
