"""Keeps Compose projects apart. Two projects may each have a service `db`; a label records the owner."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from cloudless.core.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.resources import Query, Resource
from cloudless.ctl.resources.service.resource import SERVICE
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, Conflict

if TYPE_CHECKING:
    from cloudless.manifest import Manifest, Parsed


def check_projects(app: App, workloads: Sequence[Manifest], *, consequence: str) -> None:
    """Raises Conflict, which ends with the `consequence`, where one has the name of another Compose project's."""
    ours = {each.key: each for each in workloads if COMPOSE_PROJECT in each.metadata.labels}
    for there in _listed(app, WORKLOAD, ours, COMPOSE_PROJECT):
        namespace, name = there.metadata.namespace, there.metadata.name
        mine = ours.get((namespace, name))
        theirs = there.metadata.labels[COMPOSE_PROJECT]
        if mine is None or mine.metadata.labels[COMPOSE_PROJECT] == theirs:
            continue
        project = mine.metadata.labels[COMPOSE_PROJECT]
        raise Conflict(
            f"{mine.file}:{mine.line}: workload/{name} in namespace {namespace} belongs to the Compose project "
            f"{theirs!r}, not {project!r}{consequence}",
            reason="OtherProject",
            remedy=f"give each project a namespace of its own, such as -n {project}",
        )


def left_open(app: App, read: Parsed) -> list[str]:
    """What to say of services that an earlier version of the same Compose files made, and that have no ports there any
    more. They stay, as all does that manifests no longer name."""
    served = {service.key for service in read.services}
    bare = {
        each.key: each for each in read.manifests if COMPOSE_SERVICE in each.metadata.labels and each.key not in served
    }
    lines = []
    for there in _listed(app, SERVICE, bare, COMPOSE_SERVICE):
        namespace, name = there.metadata.namespace, there.metadata.name
        if (namespace, name) not in bare:
            continue
        ports = [str(port.node_port) for port in there.spec.ports if port.node_port]
        still = f", and every node still listens on {', '.join(ports)}" if ports else ""
        lines += [
            f"warning: service/{name} stays, although its Compose file gives it no ports any more{still}",
            f"hint: cloudlessctl -n {namespace} delete service {name}",
        ]
    return lines


def _listed(app: App, kind: Resource, keys: dict[tuple[str, str], Manifest], label: str) -> Iterator[Any]:
    """All with this label in the namespaces of these keys. Raises CloudlessError."""
    spaces = sorted({namespace for namespace, _ in keys})
    asked = [partial(kind.items, app, Query(namespace, selector=label)) for namespace in spaces]
    for answer in gather(asked) if asked else ():
        if isinstance(answer, CloudlessError):
            raise answer
        yield from answer[0]
