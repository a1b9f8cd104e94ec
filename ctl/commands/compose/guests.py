"""Handles guests, the services with `network_mode: service:HOST`. Each is a container in the replicas of its host: it
can stop alone, and it cannot run without the host."""

import time
from collections.abc import Sequence
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.ctl.app import App
from cloudless.ctl.commands.compose.project import Project, Service
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.errors import DeadlineExceeded
from cloudless.wording import listed

_POLL_S: Final = 0.2


def without_host(services: Sequence[Service]) -> list[Service]:
    """Returns the guests among these services whose host is not among them."""
    hosts = {service.key for service in services if service.container == service.workload.spec.containers[0].name}
    return [service for service in services if service.key not in hosts]


def containers(services: Sequence[Service]) -> list[str]:
    """Returns the services' containers as `WORKLOAD/CONTAINER`, as the API names them."""
    return [f"{service.key[1]}/{service.container}" for service in services]


def note_others(app: App, project: Project, services: Sequence[Service], verb: str) -> None:
    """Names the other services in the replicas of these, unless they are stopped anyway."""
    keys = {service.key for service in services if service.workload.spec.containers[1:]}
    for other in project.deployed() if keys else ():
        is_stopped = any(stopped.name == other.container for stopped in other.workload.stopped_containers)
        if other.key in keys and not is_stopped and all(service.name != other.name for service in services):
            app.note(f"note: {other.name} {verb} too, because it shares the network of workload/{other.key[1]}")


def stop(app: App, guests: Sequence[Service], *, grace_ms: int, timeout_ms: int) -> None:
    """Stops the guests' containers, and waits until they have ended. Raises CloudlessError."""
    request = control_pb2.StopWorkloadsRequest(
        namespace=app.namespace, containers=containers(guests), grace_ms=grace_ms
    )
    rpc.StopWorkloads(app.client, request)
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as progress:
        while pending := listed([guest.name for guest in guests if not _has_stopped(app, guest)]):
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(f"{pending} has not stopped yet", remedy="it stops when its node is reachable")
            progress.show(f"stopping {pending}")
            time.sleep(_POLL_S)


def _has_stopped(app: App, guest: Service) -> bool:
    """Returns whether the guest's container has exited or was stopped in all unfinished replicas."""
    return all(
        container.state == "exited" or (container.state, container.reason) == ("waiting", STOPPED_BY_USER)
        for replica in list_replicas(app, namespace=guest.key[0], workload=guest.key[1])
        for container in replica.status.containers
        if container.name == guest.container and not replica.finished
    )
