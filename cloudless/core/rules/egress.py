"""Validates a workload's egress rules."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_network
from typing import Final

from cloudless.core.service import DOMAIN
from cloudless.core.spec import EgressRule, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation, bounded

# Limited so that a workload's rules fit in one containerd label.
RULES_MAX: Final = 32
PORTS_MAX: Final = 15
HOST_LENGTH_MAX: Final = 100


def egress_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    if spec.egress is None:
        return
    path = "spec.egress.allow"
    if any(not container.image for container in all_containers(spec)):
        yield Violation(
            "spec.egress", "egress rules apply only to containers with an image", "remove it, or use an image"
        )
    if spec.security_context is not None and spec.security_context.host_network:
        yield Violation("spec.egress", "egress rules do not apply with hostNetwork", "remove one of the two")
    if len(spec.egress.allow) > RULES_MAX:
        yield Violation(path, f"{len(spec.egress.allow)} rules are too many", f"use at most {RULES_MAX}")
        return
    for index, rule in enumerate(spec.egress.allow):
        yield from _rule_violations(rule, f"{path}[{index}]")


def _rule_violations(rule: EgressRule, path: str) -> Iterator[Violation]:
    if rule.host and rule.cidr:
        yield Violation(f"{path}.host", "a rule has a cidr or a host, not both", "split it into two rules")
    elif rule.host:
        if not is_host(rule.host):
            remedy = "write a lower-case name such as api.example.com, or *.example.com for all subdomains"
            yield Violation(f"{path}.host", f"{rule.host[:80]!r} is not a valid external host name", remedy)
    elif remedy := how_to_write(rule.cidr):
        yield Violation(f"{path}.cidr", f"{rule.cidr[:80]!r} is not an IPv4 or IPv6 network", remedy)
    if len(rule.ports) > PORTS_MAX:
        yield Violation(f"{path}.ports", f"{len(rule.ports)} ports are too many", f"use at most {PORTS_MAX}")
        return
    for number, port in enumerate(rule.ports):
        yield from bounded(port, f"{path}.ports[{number}]", lowest=1, highest=65_535)
    if rule.protocol is not None and not rule.ports:
        yield Violation(f"{path}.protocol", "a protocol requires ports", "remove it, or add ports")


def is_host(text: str) -> bool:
    """Returns whether this is a host name outside the fabric, optionally prefixed with `*.`."""
    labels = text.removeprefix("*.").split(".")
    inside = text == DOMAIN or text.endswith(f".{DOMAIN}")
    return len(text) <= HOST_LENGTH_MAX and all(map(is_dns_label, labels)) and not labels[-1].isdigit() and not inside


def how_to_write(text: str) -> str:
    """Returns the remedy for a network that is not in canonical form; empty if it is. Other forms, such as with leading
    zeros, could be arbitrarily long."""
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        return "write a CIDR such as 192.0.2.0/24, or 0.0.0.0/0 and ::/0 for all addresses; use `host` for a name"
    address = text.partition("/")[0]
    return "" if text in (str(network), address) else f"write {network}, or {address} for only this address"
