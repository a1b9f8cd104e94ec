"""Validates a workload's host name, /etc/hosts entries and resolver settings."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.spec import DnsConfig, HostAlias, WorkloadSpec
from cloudless.core.syntax.host_names import HOST_NAME_REMEDY, is_host_name, parse_address
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation

SELF: Final = "self"
HOST_GATEWAY: Final = "host-gateway"
DOCKER_RESOLVER: Final = "127.0.0.11"  # as a name server: makes the node's resolver answer at this address too

UTS_LENGTH_MAX: Final = 64  # the kernel's limit
HOST_ALIASES_MAX: Final = 1024  # total names across all entries
NAMESERVERS_MAX: Final = 8
SEARCHES_MAX: Final = 32
OPTIONS_MAX: Final = 32

_OPTION: Final = re.compile(r"[A-Za-z0-9_-]{1,32}(?::[0-9]{1,6})?")


def host_name_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    if not (spec.hostname or spec.subdomain or spec.domainname or spec.host_aliases or spec.dns is not None):
        return
    for key, name in (("hostname", spec.hostname), ("domainname", spec.domainname)):
        if name and not is_host_name(name, UTS_LENGTH_MAX):
            remedy = f"use at most {UTS_LENGTH_MAX} letters, digits, -, _ and dots"
            yield Violation(f"spec.{key}", f"{name[:80]!r} is not a valid {key}", remedy)
    if spec.subdomain and not is_dns_label(spec.subdomain):
        yield Violation("spec.subdomain", f"{spec.subdomain[:80]!r} is not a service name", "name a headless service")
    yield from _host_alias_violations(spec.host_aliases)
    if spec.dns is not None:
        yield from _dns_violations(spec.dns)


def _host_alias_violations(aliases: Sequence[HostAlias]) -> Iterator[Violation]:
    if sum(len(alias.hostnames) or 1 for alias in aliases) > HOST_ALIASES_MAX:
        yield Violation("spec.hostAliases", f"there are more than {HOST_ALIASES_MAX} names", "use fewer")
        return
    for index, alias in enumerate(aliases):
        path = f"spec.hostAliases[{index}]"
        if alias.ip not in (SELF, HOST_GATEWAY) and parse_address(alias.ip) is None:
            remedy = f"write an address such as 192.168.1.20, {SELF} or {HOST_GATEWAY}"
            yield Violation(f"{path}.ip", f"{alias.ip[:80]!r} is not an IP address", remedy)
        if not alias.hostnames:
            yield Violation(f"{path}.hostnames", "a name is required", "add one, or remove the entry")
        for number, name in enumerate(alias.hostnames):
            if not is_host_name(name.removesuffix(".")):
                yield Violation(f"{path}.hostnames[{number}]", f"{name[:80]!r} is not a host name", HOST_NAME_REMEDY)


def _dns_violations(dns: DnsConfig) -> Iterator[Violation]:
    lists = (
        ("nameservers", dns.nameservers, NAMESERVERS_MAX, parse_address, "an IP address", "write it like 9.9.9.9"),
        ("searches", dns.searches, SEARCHES_MAX, _is_domain, "a domain", HOST_NAME_REMEDY),
        ("options", dns.options, OPTIONS_MAX, _OPTION.fullmatch, "a resolver option", "write it like ndots:2"),
    )
    for key, values, count_max, is_valid, what, remedy in lists:
        if len(values) > count_max:
            yield Violation(f"spec.dns.{key}", f"{len(values)} entries are too many", f"use at most {count_max}")
            continue
        for index, value in enumerate(values):
            if not is_valid(value):
                yield Violation(f"spec.dns.{key}[{index}]", f"{value[:80]!r} is not {what}", remedy)
    if dns.replace and not dns.nameservers:
        yield Violation("spec.dns.nameservers", "replace needs a name server", "add one, or remove replace")


def _is_domain(text: str) -> bool:
    return text == "." or is_host_name(text.removesuffix("."))
