"""Lists the ways into the fabric. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial

from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.changes import ways
from cloudless.changes.change import Resource
from cloudless.changes.ways import Way, ways_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.core import allowance
from cloudless.core.replacing import replace
from cloudless.core.service import Service
from cloudless.core.syntax.labels import DOMAIN
from cloudless.exposure import audience


def ways_in(state: State, is_shown: Callable[[str], bool]) -> list[Way]:
    """Of the namespaces that are shown, with the widest audience first."""
    stored = StoredState(state)
    resources = (each for kind in ways.KINDS for each in stored.everywhere(kind) if is_shown(each.metadata.namespace))
    return sorted(ways_of_all(state, resources), key=rank)


def ways_of_all(state: State, resources: Iterable[Resource]) -> Iterator[Way]:
    """Without the buckets that need a key. One whose objects are all public needs no line for its policy."""
    stored = StoredState(state)
    for resource in resources:
        configs = partial(stored.all, "ProxyConfig", resource.key[1])
        found = list(ways_of(_with_chosen_ports(state, resource), stored.get, configs))
        allowance.spend(1 + len(found))
        yield from [each for each in found if not each.audience.credential][:1] if resource.kind == "Bucket" else found


def rank(way: Way) -> tuple[int, str, str, str]:
    return audience.KINDS.index(way.audience.kind), way.resource.metadata.namespace, way.type, way.address


def _with_chosen_ports(state: State, resource: Resource) -> Resource:
    if resource.kind != "Service" or not (service := state.table(Service)[resource.key[1:]]).node_ports:
        return resource
    return resource._replace(spec=replace(resource.spec, ports=service.ports))


def app_of(state: State, way: Way) -> str:
    kind, _, name = way.target.partition(":")[0].partition("/")
    behind = (
        StoredState(state).get((kind.title(), way.resource.metadata.namespace, name))
        if kind.title() in ways.KINDS
        else None
    )
    return way.resource.app or (behind.app if behind else "")


def to_message(state: State, way: Way) -> pb.Exposure:
    kind, namespace, name = way.resource.key
    return pb.Exposure(
        type=way.type,
        kind=kind,
        namespace=namespace,
        name=name,
        app=app_of(state, way),
        address=way.address,
        target=way.target,
        audience=to_proto(way.audience, pb.Audience),
        audience_kind=way.audience.kind,
        open_to=str(way.audience),
        host=way.host,
        port=way.port,
        domain=DOMAIN in way.resource.metadata.annotations,
    )
