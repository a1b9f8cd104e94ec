"""Finds the workloads to which a change leads new ports or routes. Those take effect at once, so the previous version
gets their requests until a rollout has replaced it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from cloudless.changes.backends import behind
from cloudless.changes.change import Change, Key, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.core.spec import all_containers
from cloudless.resources.ingress.matching import routes_of


class Entrance(NamedTuple):
    workload: Key
    by: Resource  # a service or an ingress
    is_first: bool  # nothing of its kind led to this port or service before


def new_entrances(change: Change) -> Iterator[Entrance]:
    """Yields an entrance for each workload behind a newly published port or a new ingress route."""
    for service in change.puts("Service"):
        had = _published(change.before.get(service.key))
        if new := _published(service) - had:
            is_first = not {port[0] for port in new} <= {port[0] for port in had}
            yield from (Entrance(workload.key, service, is_first) for workload in behind(change.result, service))

    for ingress in change.puts("Ingress"):
        namespace, stored = ingress.metadata.namespace, change.before.get(ingress.key)
        names = sorted({service for _, _, service in _routes(ingress) - _routes(stored)})
        for service in filter(None, (change.after(("Service", namespace, name)) for name in names)):
            is_first = not any(change.before.linked("Ingress", namespace, ("Service", service.metadata.name)))
            yield from (Entrance(workload.key, ingress, is_first) for workload in behind(change.result, service))


def _routes(ingress: Resource | None) -> set[tuple[str, str, str]]:
    """Returns the host, path and service of each route of an ingress."""
    return {(route.host, route.path, route.service) for route in routes_of(ingress.spec)} if ingress else set()


def deselected(change: Change) -> Iterator[tuple[Resource, Resource]]:
    """Yields each service that selects the new version of a workload, and no longer the previous one, with that one."""
    for old, new in change.replaced("Service"):
        if new is not None and old.spec.parts != new.spec.parts:
            lost = set(map(str, behind(change.before, old))) - set(map(str, behind(change.before, new)))
            found = (change.before.get(workload.key) for workload in behind(change.result, new))
            yield from ((new, workload) for workload in found if workload is not None and str(workload) in lost)


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings for services and routes that change ahead of a rollout, as when one edit gives a database both
    its password and its port."""
    for service, workload in deselected(change) if change.intent.app is None else ():
        message = f"{service} stops reaching the running version of {workload}, even if the new one cannot start"
        yield service.finding(Reason.AHEAD_OF_IMAGE, message, "`app apply` checks that first")
    changed = {
        old.key: old
        for old, new in change.replaced("Workload")
        if new is not None and old.spec.replicas and _program(old) != _program(new)
    }
    for entrance in new_entrances(change) if changed and not change.intent.is_rollback else ():
        if entrance.is_first and (old := changed.get(entrance.workload)) is not None:
            message = f"a new port or route also opens the previous version of {old}, until that is replaced"
            remedy = "if only the new one is safe to open, deploy it first, and then its port or route"
            yield entrance.by.finding(Reason.REACH_WIDENED, message, remedy)


def _published(service: Resource | None) -> set[tuple[object, ...]]:
    """Returns a service's published ports, as ((target port, protocol), node port, node address)."""
    ports = (port for port in service.spec.ports if port.is_published) if service else ()
    return {((port.target_port, port.protocol), port.node_port, port.node_address) for port in ports}


def _program(workload: Resource) -> object:
    """Returns the parts of a workload that decide what runs: volumes, images, commands and environment."""
    containers = all_containers(workload.spec)
    return workload.spec.volumes, [
        (container.image, container.command, container.args, container.env, container.env_from)
        for container in containers
    ]
