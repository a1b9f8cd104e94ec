"""Resolves a command-line argument to replicas: one by ID or prefix, or those of a workload."""

from typing import TYPE_CHECKING

from cloudless.core.ordinals import ordinal_name
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources import Query, kinds
from cloudless.ctl.resources.replica.calls import get_workload, list_replicas
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.replica.waking import wake
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import service_pb2, types_pb2


def of(app: App, word: str, *, verb: str, selector: str = "") -> tuple[list[types_pb2.Replica], bool]:
    """Returns the replicas that `ID`, `replica/ID`, `workload/NAME` or `service/NAME` means, and whether one was named
    directly. `verb` is the command that asks, for the hint.

    Raises NotFound where there are none, InvalidArgument for a prefix of several.
    """
    if selector:
        found, _ = REPLICA.items(app, Query(app.namespace, False, selector))
        return _require_replicas(found, f"{selector!r} selects no replicas"), False
    kind, slash, name = word.partition("/")
    if not slash:
        try:
            return [REPLICA.get(app, word)], True
        except NotFound:
            found = _of_workload(app, word)
            if found:
                return found, False
            raise
        except InvalidArgument as ambiguous:
            if _is_workload(app, word):
                command = f"cloudlessctl {verb} workload/{word}"
                ambiguous.remedy = f"`{command}` selects the workload; for a replica, give a longer ID prefix"
            elif verb == "logs" and _is_app(app, word):
                ambiguous.remedy = f"for the whole app, run `cloudlessctl logs app/{word}`"
            raise
    resource = resources.find(kind)
    if resource is REPLICA:
        return [resource.get(app, name)], True
    if resource.kind.name == "Service":
        return _of_service(app, resource.get(app, name)), False
    if resource.kind is not kinds.WORKLOAD:
        raise usage(f"{word} has no replicas", "name a replica, workload/NAME or service/NAME")
    resource.get(app, name)
    return _require_replicas(_of_workload(app, name), f"workload/{name} has no replicas"), False


def awake(app: App, word: str, *, verb: str) -> tuple[list[types_pb2.Replica], bool]:
    """Works like `of`, but first wakes a sleeping workload."""
    try:
        found, single = of(app, word, verb=verb)
        if single or not all(replica.stopping for replica in found) or not _wake(app, word):
            return found, single
    except NotFound:
        if not _wake(app, word):
            raise
    return of(app, word, verb=verb)


def _is_app(app: App, name: str) -> bool:
    """Returns whether an app of this name can be fetched; any error counts as no."""
    try:
        resources.find("app").get(app, name)
    except CloudlessError:
        return False
    return True


def _wake(app: App, word: str) -> bool:
    """Wakes the workload that the argument names, directly or by a service, and returns whether it slept."""
    kind, _, name = word.rpartition("/")
    if kind and (resource := resources.find(kind)).kind.name == "Service":
        name = resource.get(app, name).spec.workload
    return bool(name) and _is_workload(app, name) and wake(app, get_workload(app, app.namespace, name))


def one(app: App, word: str, *, verb: str) -> types_pb2.Replica:
    """Returns the replica to work in: the named one, else the first ready one of a workload. For an id prefix, it
    prints the full id. Wakes a sleeping workload. Raises FailedPrecondition."""
    found, single = awake(app, word, verb=verb)
    if single:
        numbered = found[0].HasField("ordinal") and ordinal_name(found[0].workload, found[0].ordinal)
        if word.rpartition("/")[2] not in (found[0].id, found[0].workload, numbered):
            app.note(f"in replica {found[0].id}")
        return found[0]
    running = [replica for replica in found if replica.node_id and not replica.stopping and _runs(replica.status)]
    running.sort(key=lambda r: ("Ready", "Running", "Starting").index(field_word(r.status, "phase")))
    if not running:
        raise FailedPrecondition(
            f"{word}: none of its {len(found)} replicas is running",
            reason="ReplicaNotRunning",
            remedy=f"`cloudlessctl describe {word if '/' in word else f'workload {word}'}` shows why",
        )
    return running[0]


def _runs(status: types_pb2.ReplicaStatus) -> bool:
    """Returns whether a replica runs. A starting one counts while one of its containers runs, such as an init
    container."""
    phase = field_word(status, "phase")
    return phase in ("Ready", "Running") or (
        phase == "Starting" and any(container.state == "running" for container in status.containers)
    )


def _is_workload(app: App, name: str) -> bool:
    """Returns whether a workload of this name can be fetched; any error counts as no."""
    try:
        get_workload(app, app.namespace, name)
    except CloudlessError:  # missing or forbidden: no hint either way
        return False
    return True


def _of_workload(app: App, name: str) -> list[types_pb2.Replica]:
    """Returns the replicas of the named workload in the current namespace."""
    return list_replicas(app, namespace=app.namespace, workload=name)


def _of_service(app: App, service: service_pb2.Service) -> list[types_pb2.Replica]:
    """Returns a service's endpoint replicas, or while it has none, the replicas of the workload that it names."""
    ids, workload = {endpoint.replica_id for endpoint in service.endpoints}, service.spec.workload
    found = list_replicas(app, namespace=app.namespace, workload=workload) if ids or workload else []
    found = [replica for replica in found if not ids or replica.id in ids]
    return _require_replicas(found, f"service/{service.metadata.name} routes to no replica")


def _require_replicas(found: list[types_pb2.Replica], message: str) -> list[types_pb2.Replica]:
    if not found:
        raise NotFound(message, reason="ReplicaNotFound", remedy="`cloudlessctl get replicas` lists them")
    return found
