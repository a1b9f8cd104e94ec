"""Finds the workloads to which a change leads new ports or routes. Those take effect at once, so the previous version
gets their requests until a rollout has replaced it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from cloudless.changes.change import Change, Key, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.changes.routes import routes_of
from cloudless.core.spec import all_containers
from cloudless.core.syntax.label_matching import replica_labels


class Entrance(NamedTuple):
    workload: Key
    by: Resource  # a service or an ingress
    is_first: bool  # nothing of its kind led to this port or service before


def new_entrances(change: Change) -> Iterator[Entrance]:
    for service in change.puts("Service"):
        had = _published(change.before.get(service.key))
        if new := _published(service) - had:
            is_first = not {each[0] for each in new} <= {each[0] for each in had}
            yield from (Entrance(key, service, is_first) for key in behind(change, service))

    @cache
    def routed(namespace: str) -> set[str]:
        return {route.target for each in change.before.all("Ingress", namespace) for route in routes_of(each.spec)}

    for ingress in change.puts("Ingress"):
        namespace, stored = ingress.metadata.namespace, change.before.get(ingress.key)
        new_routes = set(routes_of(ingress.spec)) - set(routes_of(stored.spec) if stored else ())
        for target in sorted({each.target for each in new_routes}):
            if (found := change.after(("Service", namespace, target))) is not None:
                yield from (Entrance(key, ingress, target not in routed(namespace)) for key in behind(change, found))


def findings(change: Change) -> Iterator[Finding]:
    """As when one edit gives a database its password and its port."""
    changed = {
        old.key: old
        for old, new in change.replaced("Workload")
        if new is not None and old.spec.replicas and _program(old) != _program(new)
    }
    for each in new_entrances(change) if changed and not change.intent.is_rollback else ():
        if each.is_first and (old := changed.get(each.workload)) is not None:
            message = f"{each.by} also opens the previous version of {old}, until the new one has replaced it"
            remedy = "if only the new one is safe to open, deploy it first, and then its port or route"
            yield each.by.finding(Reason.REACH_WIDENED, message, remedy)


def _published(service: Resource | None) -> set[tuple[object, ...]]:
    """Each begins with its target."""
    ports = (each for each in service.spec.ports if each.is_published) if service else ()
    return {((each.target_port, each.protocol), each.node_port, each.node_address) for each in ports}


def behind(change: Change, service: Resource) -> Iterator[Key]:
    namespace, spec = service.metadata.namespace, service.spec
    if spec.workload:
        yield "Workload", namespace, spec.workload
    for each in change.all_after("Workload", namespace) if spec.selector else ():
        if spec.selector.items() <= replica_labels(each.metadata, each.spec).items():
            yield each.key


def _program(workload: Resource) -> object:
    containers = all_containers(workload.spec)
    return workload.spec.volumes, [(e.image, e.command, e.args, e.env, e.env_from) for e in containers]
