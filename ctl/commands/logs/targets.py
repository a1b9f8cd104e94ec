"""Turns the argument of `logs` into a `ReadLogs` request."""

from typing import Any, NamedTuple

from cloudless.api.v1.replica_log_pb2 import ReadLogsRequest
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.resources.replica.calls import get_workload, list_replicas
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.errors import CloudlessError, InvalidArgument, NotFound


class Target(NamedTuple):
    request: Any
    several: bool = False  # it has several replicas now
    missing: CloudlessError | None = None  # raised unless the archive has lines of it
    exists: bool = True


def target_of(app: App, what: str, *, container: str, all_replicas: bool) -> Target | None:
    """Returns the `ReadLogs` target for an argument, or None if only the logs on nodes support it.

    An empty `container` means the first, or for an app all.
    """
    kind, slash, name = what.rpartition("/")
    kind = resources.find(kind).kind.name if slash else ""
    if kind == "App":
        return Target(ReadLogsRequest(namespace=app.namespace, app=name, container=container), several=True)
    if kind == "Workload":
        return _workload(app, name, container)
    if not name or kind not in ("", "Replica"):
        return None
    try:
        replica = REPLICA.get(app, name)
    except (NotFound, InvalidArgument) as error:
        if not kind and (target := _workload(app, name, container)).exists:
            return target
        if not isinstance(error, NotFound):
            raise
        return Target(ReadLogsRequest(namespace=app.namespace, replica_id=name, container=container), missing=error)
    target = _workload(app, replica.workload, container)
    if all_replicas:
        return target
    target.request.replica_id = replica.id
    return target._replace(several=False)


def _workload(app: App, name: str, container: str) -> Target:
    """Returns the target for a workload's logs, with `missing` set if it, the container or its replicas are absent."""
    request = ReadLogsRequest(namespace=app.namespace, workload=name, container=container)
    try:
        spec = get_workload(app, app.namespace, name).spec
    except NotFound as error:
        return Target(request, missing=error, exists=False)
    names = [item.name for item in (*spec.containers, *spec.init_containers)]
    request.container = container or next(iter(names), "")
    count, missing = len(list_replicas(app, namespace=app.namespace, workload=name)), None
    if container and container not in names:
        what = f"workload/{name} has no container {container!r}"
        missing = NotFound(what, reason="ContainerNotFound", remedy=f"it has {', '.join(names)}")
    elif not count:
        missing = NotFound(f"workload/{name} has no replicas, and no lines match", reason="ReplicaNotFound")
    return Target(request, several=count > 1, missing=missing)
