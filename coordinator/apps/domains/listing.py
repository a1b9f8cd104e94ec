"""Lists the routes, ports and buckets through which clients reach the fabric. Pure."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.changes import ways
from cloudless.changes.change import Resource
from cloudless.changes.surroundings import Surroundings
from cloudless.changes.ways import Way, ways_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.network.core.taken_down import app_that_is_down, missing_part
from cloudless.core import allowance
from cloudless.core.replacing import replace
from cloudless.core.service import Service
from cloudless.core.syntax.labels import COMPOSE_SERVICE, DOMAIN
from cloudless.exposure import audience
from cloudless.exposure.hosts import HostAudience


def ways_in(state: State, is_shown: Callable[[str], bool]) -> list[Way]:
    """Lists the routes, ports and buckets of the visible namespaces, widest audience first."""
    stored = StoredState(state)
    resources = (
        resource for kind in ways.KINDS for resource in stored.everywhere(kind) if is_shown(resource.metadata.namespace)
    )
    return sorted(ways_of_all(state, resources), key=rank)


def ways_of_all(state: State, resources: Iterable[Resource]) -> Iterator[Way]:
    """Yields the routes, ports and buckets that these resources open. A bucket that needs a key is left out, and a
    public one appears once."""
    stored = StoredState(state)
    for resource in resources:
        configs = partial(stored.all, "ProxyConfig", resource.key[1])
        found = list(ways_of(_with_chosen_ports(state, resource), stored.get, configs))
        allowance.spend(1 + len(found))
        yield from [way for way in found if not way.audience.credential][:1] if resource.kind == "Bucket" else found


def rank(way: Way) -> tuple[int, str, str, str]:
    """Returns the sort key that puts the widest audience first."""
    return audience.KINDS.index(way.audience.kind), way.resource.metadata.namespace, way.type, way.address


def _with_chosen_ports(state: State, resource: Resource) -> Resource:
    """Returns a Service with the node ports that the fabric chose for it, and any other resource unchanged."""
    if resource.kind != "Service" or not (service := state.table(Service)[resource.key[1:]]).node_ports:
        return resource
    return resource._replace(spec=replace(resource.spec, ports=service.ports))


def app_of(state: State, way: Way) -> str:
    """Returns the name of the app that owns the exposed resource, or else its target; empty if there is none."""
    kind, _, name = way.target.partition(":")[0].partition("/")
    behind = (
        StoredState(state).get((kind.title(), way.resource.metadata.namespace, name))
        if kind.title() in ways.KINDS
        else None
    )
    return way.resource.app or (behind.app if behind else "")


def remembered(records: Iterable[HostAudience], ways_in: Iterable[Way]) -> Iterator[pb.Exposure]:
    """Yields the audiences that were set by hand, and that no route has now."""
    routed = {(way.resource.metadata.namespace, way.host, way.path) for way in ways_in}
    for record in records:
        namespace = record.metadata.namespace
        for guard in record.spec.guards:
            if guard.restricts and not guard.declared and (namespace, guard.host, guard.path) not in routed:
                fields = {**_audience_fields(guard.audience), "address": guard.address, "host": guard.host}
                yield pb.Exposure(type=ways.ROUTE, namespace=namespace, app=guard.app, **fields)


def _audience_fields(admitted: audience.Audience) -> dict[str, Any]:
    return {"audience": to_proto(admitted, pb.Audience), "audience_kind": admitted.kind, "open_to": str(admitted)}


def service_name(state: State, way: Way) -> str:
    """Returns the name that a Compose file has for the backend; empty if it is from no such file."""
    behind = Surroundings(StoredState(state), way.resource.metadata.namespace).workloads(way.backend)
    return behind[0].metadata.labels.get(COMPOSE_SERVICE, "") if behind else ""


def _outage_fields(state: State, way: Way) -> dict[str, Any]:
    """Returns the fields that report a route's missing or taken-down backend; none if it exists."""
    kind, _, service = way.backend.partition("/")
    metadata = way.resource.metadata
    if way.type != ways.ROUTE or kind != "service" or not (missing := missing_part(state, metadata.namespace, service)):
        return {}
    if down := app_that_is_down(state, metadata, service):
        return {"outage": f"service {down[1]} was taken down", "taken_down": down[1]}
    return {"outage": f"{missing[0].lower()}/{missing[1]} does not exist"}


def to_message(state: State, way: Way) -> pb.Exposure:
    """Converts a way in to an Exposure message, with its app, service, audience and outage."""
    kind, namespace, name = way.resource.key
    return pb.Exposure(
        type=way.type,
        kind=kind,
        namespace=namespace,
        name=name,
        app=app_of(state, way),
        address=way.address,
        target=way.target,
        service=service_name(state, way),
        **_audience_fields(way.audience),
        **_outage_fields(state, way),
        host=way.host,
        port=way.port,
        domain=DOMAIN in way.resource.metadata.annotations,
    )
