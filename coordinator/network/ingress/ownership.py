"""Enforces that a host belongs to the namespace whose ingress named it first, until no ingress names it. Pure; apply
calls it.

Two namespaces share a host if each of their ingresses for it lists the other namespace.
"""

from collections.abc import Hashable, Mapping
from typing import Final

from cloudless.coordinator.core.table import Key
from cloudless.errors import AlreadyExists, ResourceExhausted
from cloudless.resources.ingress.hosts import hosts_of, wildcard_of
from cloudless.resources.ingress.matching import routes_of
from cloudless.resources.ingress.model import Ingress, IngressSpec

RULES_MAX: Final = 20_000  # of all ingresses; each ingress node holds them all


def claims(spec: IngressSpec) -> dict[Hashable, int]:
    """Counts an ingress once for each of its hosts, and for each wildcard that they lie under."""
    return {key: 1 for host in hosts_of(spec) for key in (("host", host), ("under", wildcard_of(host)))}


def has_rivals(totals: Mapping[Hashable, int], before: IngressSpec | None, spec: IngressSpec) -> bool:
    """Returns whether another ingress has a host that overlaps one of these. `totals` has the `claims` of all."""
    own, hosts = claims(before) if before else {}, hosts_of(spec)
    near = [("host", name) for name in (*hosts, *filter(None, map(wildcard_of, hosts)))]
    near += [("under", host) for host in hosts if host.startswith("*.")]
    return any(totals.get(key, 0) > own.get(key, 0) for key in near)


def check_claim(ingresses: Mapping[Key, Ingress], key: Key, spec: IngressSpec) -> None:
    """Checks that an ingress takes no host or route of another. Raises AlreadyExists (HostTaken, RouteTaken) or
    ResourceExhausted (TooManyRoutes)."""
    hosts = hosts_of(spec)
    near = {*hosts, *filter(None, map(wildcard_of, hosts))}
    wildcards = {host for host in hosts if host.startswith("*.")}
    rules, rivals = len(spec.rules), []
    for other_key, other in ingresses.items():
        if other_key != key:
            rules += len(other.spec.rules)
            for rule in other.spec.rules:
                if rule.host in near or (wildcards and wildcard_of(rule.host) in wildcards):
                    rivals.append(other_key)
                    break
            if not other.spec.rules and "" in near:
                rivals.append(other_key)
    if rules > RULES_MAX:
        raise ResourceExhausted(f"the limit of {RULES_MAX} rules in all ingresses is reached", reason="TooManyRoutes")
    routes = {route.key: route for route in routes_of(spec)}
    for other_key in sorted(rivals):  # the message is replicated, and a map's order is not
        other_spec = ingresses[other_key].spec
        if other_key[0] != key[0]:
            theirs = hosts_of(other_spec)
            agree = other_key[0] in spec.share_hosts_with and key[0] in other_spec.share_hosts_with
            shared = {*hosts} & {*theirs} - {""} if agree else set()
            # A shared host may still be under a wildcard of the other side, or be a wildcard over one of its names.
            _refuse_hosts(tuple(host for host in hosts if host not in shared), theirs)
            _refuse_hosts(hosts, tuple(host for host in theirs if host not in shared))
        if (spec.console or other_spec.console) and (both := {*hosts} & {*hosts_of(other_spec)}):
            message = f"the console cannot share the host {min(both)} with another ingress"
            raise AlreadyExists(message, reason="RouteTaken", remedy="give the console a host of its own")
        owner = other_key[1] if other_key[0] == key[0] else "/".join(other_key)
        for route in routes_of(other_spec):
            if route.key in routes:
                what = "a default backend" if route.fallback else f"the path {route.path} ({route.path_type})"
                raise AlreadyExists(
                    f"ingress {owner} already has {what} for {route.host or 'all other hosts'}",
                    reason="RouteTaken",
                    remedy=f"remove it from ingress {owner} first",
                )


def _refuse_hosts(wanted: tuple[str, ...], taken: tuple[str, ...]) -> None:
    """Raises AlreadyExists (HostTaken) if a wanted host overlaps a taken one. The error does not name the other
    namespace, in which the caller may have no role."""
    names = set(taken)
    covered = {wildcard_of(host) for host in taken} - {""}
    for host in wanted:
        if host in names or host in covered or (wildcard_of(host) or host) in names:
            if not host:
                what, remedy = "rules without a host belong", "give each rule a host"
            else:
                what = f"the host {host} belongs" if host in names else f"names that {host} matches belong"
                remedy = "use another host; `cloudlessctl get ingress -A` shows those that you may see"
            raise AlreadyExists(f"{what} to another namespace", reason="HostTaken", remedy=remedy)
