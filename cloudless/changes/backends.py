"""Checks that every route leads to a service with replicas, and that a service reaches what it selects."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final

from cloudless.changes.change import Change, Key, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.links import LABEL, UNOWNED, selected_by
from cloudless.changes.properties import Breach, broken
from cloudless.core.ordinals import ORDINAL_LABELS
from cloudless.core.spec import Metadata, WorkloadType
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.labels import APP, DOMAIN

_NO_REPLICAS: Final = "has no replicas"


def findings(change: Change) -> Iterator[Finding]:
    """Yields a finding for each route or service that the change breaks. The routes of an app that is taken down, or
    not restored yet, are meant not to answer."""
    written = [key for key in change.written if key[0] != "Workload" or not _stays_reachable(change, key)]
    if not written:  # a client would list every service for a lone workload
        return
    around = {*written, *services_around(change.before, written)}
    for finding in broken(change, routes_answer, around):
        ingress = change.after((finding.kind, finding.namespace, finding.name))
        app = change.after(("App", finding.namespace, ingress.app)) if ingress and ingress.app else None
        if change.intent.app is not None and ingress is not None and ingress.app == change.intent.app.name:
            yield from () if change.intent.removes_app else [_judged(change, finding)]
        elif not (ingress and ingress.app) or (app is not None and app.spec.history):
            yield finding
    yield from broken(change, services_reach, around)


def _judged(change: Change, finding: Finding) -> Finding:
    """Refuses a deployment that takes the service or the port from a route that answers. To scale it to zero is a stop
    that the user has asked for."""
    intent, had_route = change.intent, change.before.get((finding.kind, finding.namespace, finding.name)) is not None
    if intent.accepts_loss or intent.is_rollback or not had_route or finding.message.endswith(_NO_REPLICAS):
        return finding
    message = finding.message.replace(" gets no ", " would get no ", 1)
    remedy = f"{finding.remedy}; to deploy first and mend the route afterwards, add --erase-data"
    return replace(finding, level=Level.REFUSAL.value, message=message, remedy=remedy)


def _stays_reachable(change: Change, key: Key) -> bool:
    """Returns whether a written workload is an ordinary endpoint of every service that selected it."""
    old, new = change.before.get(key), change.after(key)
    if new is None or (old is not None and old.spec.replicas and not new.spec.replicas):
        return False
    is_on_host = new.spec.security_context is not None and new.spec.security_context.host_network
    is_relabelled = old is not None and replica_labels(old.metadata, old.spec) != replica_labels(new.metadata, new.spec)
    return all(container.image for container in new.spec.containers) and not (is_on_host or is_relabelled)


def behind(state: Stored, service: Resource) -> Iterator[Resource]:
    """Yields the workloads that a service selects."""
    namespace = service.metadata.namespace
    for part in service.spec.parts:
        if part.workload:
            yield from filter(None, [state.get(("Workload", namespace, part.workload))])
        for link in (selected_by(part.selector), UNOWNED) if part.selector else ():
            yield from (
                workload for workload in state.linked("Workload", namespace, link) if _selects(part.selector, workload)
            )


def services_of(state: Stored, workload: Resource) -> Iterator[Resource]:
    """Yields the services that select a workload."""
    _, namespace, name = workload.key
    yield from state.linked("Service", namespace, ("Workload", name))
    for pair in replica_labels(workload.metadata, workload.spec).items():
        for service in state.linked("Service", namespace, (LABEL, "=".join(pair))):
            yield from [service] if any(_selects(part.selector, workload) for part in service.spec.parts) else ()


def _selects(selector: Mapping[str, str], workload: Resource) -> bool:
    return bool(selector) and selector.items() <= replica_labels(workload.metadata, workload.spec).items()


def services_around(state: Stored, around: Collection[Key]) -> list[Key]:
    """Returns the keys of the services among `around`, and of those that select a workload among them."""
    workloads = filter(None, (state.get(key) for key in around if key[0] == "Workload"))
    selecting = (service.key for workload in workloads for service in services_of(state, workload))
    return sorted({*(key for key in around if key[0] == "Service"), *selecting})


def routes_answer(state: Stored, around: Collection[Key]) -> Iterator[Breach]:
    """Yields each route whose service, port or replicas are missing. It reads only the resources; whether a replica
    really answers is in the status of its ingress."""
    keys = {key for key in around if key[0] == "Ingress"}
    for _, namespace, name in services_around(state, around):
        keys.update(ingress.key for ingress in state.linked("Ingress", namespace, ("Service", name)))
    for ingress in filter(None, map(state.get, sorted(keys))):
        from cloudless.resources.ingress.matching import routes_of  # the CLI applies a lone workload without it

        routes = {(route.service, route.port): route for route in routes_of(ingress.spec) if route.service}
        for (name, port), route in routes.items():
            if cause := _dead_end(state, ("Service", ingress.metadata.namespace, name), port):
                has_port = "TCP port" not in cause
                remedy = (
                    domain_remedy(ingress.metadata, has_port=has_port) or f"restore that, or change or delete {ingress}"
                )
                message = f"{route.host or ingress} gets no answer, because {cause}"
                yield Breach((ingress.key, name, port), ingress.finding(Reason.ROUTE_BROKEN, message, remedy))


def domain_remedy(ingress: Metadata, *, has_port: bool) -> str:
    """Returns how to give a domain a backend again; empty for an ingress that is no domain."""
    if DOMAIN not in ingress.annotations:
        return ""
    domain = f"{ingress.labels.get(APP)} {ingress.annotations[DOMAIN]} -n {ingress.namespace}"
    flag = "--service NAME" if has_port else "--port PORT"
    return f"run `cloudlessctl domain add {domain} {flag}`, or `domain remove {domain}`"


def _dead_end(state: Stored, key: Key, port: str) -> str:
    """Returns why a route to this service and port would get no answer, or an empty string."""
    from cloudless.resources.ingress.matching import port_index

    if (service := state.get(key)) is None:
        return f"service/{key[2]} does not exist"
    if port_index(service.spec.ports, port) is None:
        return f"{service} has no TCP port {port}" if port else f"{service} does not have exactly one TCP port"
    if any(part.addresses or part.selector.keys() & ORDINAL_LABELS for part in service.spec.parts):
        return ""  # a workload's spec does not show these endpoints
    specs = [workload.spec for workload in behind(state, service)]
    if any(spec.replicas or spec.type is not WorkloadType.SERVICE for spec in specs):
        return ""
    return f"{service} {_NO_REPLICAS}" if specs else f"{service} selects no workload"


def services_reach(state: Stored, around: Collection[Key]) -> Iterator[Breach]:
    """Yields a breach for each service that cannot reach a workload which it selects. A process or a module has no
    network of its own, so a service reaches only some of its ports."""
    from cloudless.core.containers import relayed

    for service in filter(None, map(state.get, services_around(state, around))):
        for workload in behind(state, service):
            if why := relayed.obstacle(service.spec, workload.spec):
                cause, _, remedy = why.partition("; ")
                finding = service.finding(Reason.NO_ENDPOINT, f"{service} cannot reach {workload}: {cause}", remedy)
                yield Breach((service.key, workload.key), finding)
