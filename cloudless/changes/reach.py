"""Finds the changes that let more clients reach a route, a port, a bucket or a secret."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network
from typing import Any

from cloudless.changes.change import Change, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.changes.owners import has_app
from cloudless.changes.protection import LOGINS, settings, undeclared
from cloudless.changes.routes import Route, routes_of
from cloudless.core.syntax.labels import DECLARED
from cloudless.wording import listed


def findings(change: Change) -> Iterator[Finding]:
    for old, new in change.replaced("Ingress"):
        yield from _opened(change, old, new)
    for old, new in change.replaced("Secret"):
        if new is not None and old.spec and not new.spec and not change.intent.is_edit:
            message = f"{old} loses its audiences, so every workload of its namespace may read it"
            yield old.finding(Reason.REACH_WIDENED, message, f"to restrict it again, set them: {listed(old.spec)}")
    if change.intent.is_rollback:
        yield from _published_again(change)
        return
    for old, new in change.replaced("Service"):
        yield from _unbound(old, new) if new is not None else ()


def _lifted(old: Resource, new: Resource) -> list[str]:
    had, has = settings(old), settings(new)
    has_login = any(name in has for name in LOGINS)
    return [name for name in had if name not in has and not (name in LOGINS and has_login)]


def _opened(change: Change, old: Resource, new: Resource | None) -> Iterator[Finding]:
    if not settings(old):
        return
    if new is not None and (lifted := _lifted(old, new)):
        message = f"{old} loses {listed(lifted)}, so more clients can reach it"
        yield old.finding(Reason.REACH_WIDENED, message, "if you did not mean that, restore the setting")
    staying = {each[:2] for each in routes_of(new.spec)} if new else set()
    for route in (each for each in routes_of(old.spec) if each[:2] not in staying):
        place = route.host + route.path
        if (heir := _heir(change, old, route)) is not None:
            if lifted := _lifted(old, heir):
                message = f"{heir} gets the requests of {old} for {place}, and lacks its {listed(lifted)}"
                yield old.finding(Reason.REACH_WIDENED, message, f"add that to {heir}, or restore the route")
            continue
        for other in (each for each in _successors(change, old, route) if _lifted(old, each)):
            message = f"{other} takes the place of {old} for {place}, and lacks its {listed(_lifted(old, other))}"
            yield old.finding(Reason.REACH_WIDENED, message, f"add that to {other}, or restore the route")
    is_forgotten = new is None and DECLARED in old.metadata.annotations and not has_app(change.before, old)
    if is_forgotten and not any(change.puts("Ingress")) and (lost := undeclared(old)):
        message = f"{old} is deleted with its {listed(lost)}, which its files do not set"
        yield old.finding(Reason.PROTECTION_REDUCED, message, "add that to the files before you apply them again")


def _heir(change: Change, old: Resource, route: Route) -> Resource | None:
    """The ingress that gets the requests of a route that ends."""
    heirs = (
        (len(each.path), other)
        for other in change.all_after("Ingress", old.metadata.namespace)
        for each in routes_of(other.spec)
        if each.host == route.host and each.covers(route)
    )
    return max(heirs, key=lambda each: each[0], default=(0, None))[1]


def _successors(change: Change, old: Resource, route: Route) -> Iterator[Resource]:
    """The other ingresses that gain a route to the same target."""
    for other in (each for each in change.puts("Ingress") if each.key[1] == old.key[1] and each.key != old.key):
        had = routes_of(stored.spec) if (stored := change.before.get(other.key)) else []
        if any(each.target == route.target and each not in had for each in routes_of(other.spec)):
            yield other


def _unbound(old: Resource, new: Resource) -> Iterator[Finding]:
    """As when the variable in `${BIND}:80:80` is not set."""
    from cloudless.core.service import WILDCARDS

    everywhere = ("", *WILDCARDS)
    for port in (each for each in new.spec.ports if each.is_published and each.node_address in everywhere):
        same = (e for e in old.spec.ports if e.is_published and (e.port, e.protocol) == (port.port, port.protocol))
        if (bound := {each.node_address for each in same}) and bound.isdisjoint(everywhere):
            message = f"{old} opens port {port.node_port or port.port} on all addresses, and not only on {min(bound)}"
            yield old.finding(Reason.REACH_WIDENED, message, "if you did not mean that, restore the address")


def _exposure(resource: Resource | None) -> set[str]:
    if resource is None:
        return set()
    spec = resource.spec
    if resource.kind == "Ingress":
        return {f"the route {rule.host}{rule.path}" for rule in spec.rules}
    if resource.kind == "Bucket":
        return {f"publicAccess {spec.public_access}"} if spec.public_access not in ("", "blocked") else set()
    published = (each for each in spec.ports if each.is_published)
    ports = {f"port {each.node_port or each.port} on {each.node_address or 'all addresses'}" for each in published}
    return ports | {f"access from namespace {each}" for each in spec.allow_from}


def _is_within(network: str, others: Collection[str]) -> bool:
    inner: Any = ip_network(network, strict=False)
    outer = (ip_network(each, strict=False) for each in others)
    return any(each.version == inner.version and inner.subnet_of(each) for each in outer)


def _published_again(change: Change) -> Iterator[Finding]:
    """The user of a rollback has no file before them, so they are told what it opens."""
    remedy = "if you closed it on purpose, deploy the current files with the earlier image instead"
    for new in change.puts("Service", "Ingress", "Bucket"):
        old = change.before.get(new.key)
        opened = _exposure(new) - _exposure(old)
        if allowed := settings(old).get("allowFrom"):
            opened |= {f"access from {each}" for each in new.spec.allow_from if not _is_within(each, allowed)}
        if opened:
            yield new.finding(Reason.REACH_WIDENED, f"the rollback opens {listed(sorted(opened))} of {new}", remedy)
    for old, successor in change.replaced("NetworkPolicy"):
        if successor is None:
            yield old.finding(Reason.REACH_WIDENED, f"the rollback deletes {old}, which restricts connections", remedy)
