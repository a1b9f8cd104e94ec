"""Turns the copy of an app into a drill: one that runs beside its original, and takes nothing from it."""

import contextlib
from collections.abc import Iterator, MutableSequence
from typing import Any

from cloudless.api.v1 import app_pb2, service_pb2
from cloudless.api.v1.app_backup_pb2 import AppBackup
from cloudless.backups.repository.about import About
from cloudless.ctl.app import App
from cloudless.errors import PermissionDenied

_ROUTING = ("Ingress", "ProxyConfig")


def is_drill(app: App, about: About) -> bool:
    """Returns whether the copy is restored into another namespace while this fabric has its original. A user who may
    not look there cannot replace the original either."""
    if about.namespace == app.namespace:
        return False
    with contextlib.suppress(PermissionDenied):
        return app.fabric.get("App", about.namespace, about.source) is not None
    return True


def isolate(backup: AppBackup) -> list[str]:
    """Removes from the copy whatever would bring it the original's clients, or let it write the original's data, now
    or with its next commit. Returns what it has removed."""
    removed = {*_remove_routes(backup.content.resources), *_remove_routes(backup.resources)}
    resources = (*backup.content.resources, *backup.resources)
    for resource in (resource for resource in resources if resource.HasField("service")):
        removed.update(_unpublish(resource.service.spec))
    for workload in (
        *backup.workloads,
        *(resource.workload for resource in resources if resource.HasField("workload")),
    ):
        removed.update(_leave_host(workload.spec))
    for volume in list[Any](
        (*backup.volumes, *(resource.volume for resource in resources if resource.HasField("volume")))
    ):
        if volume.spec.HasField("directory") or volume.spec.HasField("share"):  # it gets a volume in their place
            volume.spec.ClearField("directory")
            volume.spec.ClearField("share")
            removed.add("directories and shares")
    if backup.spec.HasField("git") or backup.spec.HasField("updates"):
        backup.spec.ClearField("git")
        backup.spec.ClearField("updates")
        backup.content.ClearField("updates")
        removed.add("automatic updates")
    return sorted(removed)


def _remove_routes(resources: MutableSequence[app_pb2.AppResource]) -> Iterator[str]:
    for at, resource in reversed(list(enumerate(resources))):
        if resource.stored.kind in _ROUTING or resource.WhichOneof("resource") in map(str.lower, _ROUTING):
            del resources[at]
            yield "routes"


def _unpublish(service: service_pb2.ServiceSpec) -> Iterator[str]:
    for at, port in reversed(list(enumerate(service.ports))):
        if port.node_port or port.auto_node_port:
            port.node_port, port.auto_node_port, port.node_address = 0, False, ""
            yield "published ports"
        if port.node_only:
            del service.ports[at]
    service.node_selector.clear()
    for network in (network for network in service.in_app.networks if network.namespaces):
        network.ClearField("namespaces")
        yield "networks with other namespaces"


def _leave_host(spec: Any) -> Iterator[str]:
    if spec.security_context.host_network:
        spec.security_context.ClearField("host_network")
        yield "published ports"
    for port in (port for container in spec.containers for port in container.ports if port.host_port):
        port.host_port = 0
        yield "published ports"
    for volume in (volume for volume in spec.volumes if volume.HasField("host_path")):
        for container in (*spec.init_containers, *spec.containers):
            for mount in (
                mount for mount in container.volume_mounts if mount.name == volume.name and not mount.read_only
            ):
                mount.read_only = True
                yield "write access to host paths"
