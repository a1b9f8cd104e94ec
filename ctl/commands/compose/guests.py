"""The services with `network_mode: service:HOST`. Each is a container in the replicas of its host: it can stop alone,
and it cannot run without the host."""

from __future__ import annotations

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
from cloudless.errors import DeadlineExceeded, FailedPrecondition, InvalidArgument
from cloudless.wording import listed

_POLL_S: Final = 0.2


def without_host(services: Sequence[Service]) -> list[Service]:
    """The guests among these services whose host is not among them."""
    hosts = {each.key for each in services if each.container == each.workload.spec.containers[0].name}
    return [each for each in services if each.key not in hosts]


def containers(services: Sequence[Service]) -> list[str]:
    """As the API names them."""
    return [f"{each.key[1]}/{each.container}" for each in services]


def note_others(app: App, project: Project, services: Sequence[Service], verb: str) -> None:
    """Names the other services in the replicas of these, unless they are stopped anyway."""
    keys = {each.key for each in services if each.workload.spec.containers[1:]}
    for each in project.deployed() if keys else ():
        is_stopped = any(one.name == each.container for one in each.workload.stopped_containers)
        if each.key in keys and not is_stopped and all(one.name != each.name for one in services):
            app.note(f"note: {each.name} {verb} too, because it shares the network of workload/{each.key[1]}")


def stop(app: App, guests: Sequence[Service], *, grace_ms: int, timeout_ms: int) -> None:
    """Returns once their containers have ended. Raises CloudlessError."""
    request = control_pb2.StopWorkloadsRequest(
        namespace=app.namespace, containers=containers(guests), grace_ms=grace_ms
    )
    try:
        rpc.StopWorkloads(app.client, request)
    except InvalidArgument as error:
        if error.reason == "BadContainer":
            raise
        what = f"the coordinator runs an earlier release, which cannot stop {guests[0].name} alone"
        remedy = "upgrade it, or also name the service whose network it uses"
        raise FailedPrecondition(what, reason="FeatureMissing", remedy=remedy) from None
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as progress:
        while pending := listed([each.name for each in guests if not _has_stopped(app, each)]):
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(f"{pending} has not stopped yet", remedy="it stops when its node is reachable")
            progress.show(f"stopping {pending}")
            time.sleep(_POLL_S)


def _has_stopped(app: App, guest: Service) -> bool:
    return all(
        each.state == "exited" or (each.state, each.reason) == ("waiting", STOPPED_BY_USER)
        for replica in list_replicas(app, namespace=guest.key[0], workload=guest.key[1])
        for each in replica.status.containers
        if each.name == guest.container and not replica.finished
    )
