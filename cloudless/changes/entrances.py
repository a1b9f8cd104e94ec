"""Finds the workloads to which a change leads new ports or routes. Those take effect at once, so the previous version
gets their requests until a rollout has replaced it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from typing import NamedTuple

from cloudless.changes.change import Change, Key, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.changes.routes import routes_of
from cloudless.core.spec import all_containers
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.labels import DOMAIN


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


def dead_ends(change: Change) -> Iterator[Finding]:
    """The routes that stay while their service, its port or its workload goes, as a domain does after a rename."""
    from cloudless.resources.ingress import matching

    ending = {old.key[1] for old, new in change.replaced("Service", "Workload") if new is None or _loses_port(old, new)}
    for namespace in sorted(ending) if not change.intent.removes_app else ():
        for ingress in (each for each in change.all_after("Ingress", namespace) if each.key not in change.written):
            for route in (each for each in matching.routes_of(ingress.spec) if each.service):
                key = "Service", namespace, route.service
                if _leads_on(change.before.get, key, route.port) and not _leads_on(change.after, key, route.port):
                    message = f"{route.host or ingress} will not answer, because what it leads to is removed"
                    remedy = f"change or delete {ingress}"
                    if DOMAIN in ingress.metadata.annotations:
                        remedy = f"run `cloudlessctl domain add {ingress.app} {route.host}` with --service and --port"
                    yield ingress.finding(Reason.DEPENDENCY_MISSING, message, remedy)


def _loses_port(old: Resource, new: Resource) -> bool:
    return old.kind == "Service" and not {e.port for e in old.spec.ports} <= {e.port for e in new.spec.ports}


def _leads_on(get: Callable[[Key], Resource | None], key: Key, port: str) -> bool:
    from cloudless.resources.ingress.matching import port_index

    if (service := get(key)) is None or port_index(service.spec.ports, port) is None:
        return False
    return not service.spec.workload or get(("Workload", key[1], service.spec.workload)) is not None
