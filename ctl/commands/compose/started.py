"""Waits until the services of a project have started, as `docker compose up -d` does, or reports why one cannot."""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import spec_pb2
from cloudless.client._workload_status import is_sleeping, is_stopped
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.ctl.app import App
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.replica.status import replica_status
from cloudless.ctl.resources.workload import status as verdicts
from cloudless.deploy.compose_apps import service_of
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, NotFound, Unplaceable
from cloudless.wording import listed, span

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

POLL_S: Final = 0.2
BLOCKED_MS: Final = 10_000  # an obstacle may pass, such as a replica that still has the memory of its successor
RESTARTS_MAX: Final = 4  # a service may exit a few times until its database answers
_BLOCKING: Final = ("Unplaceable", "QuotaExceeded", "ImagePullBackOff", "ImageNotFound", "ImageMissing")
_GOES_ON: Final = "the app is applied, and the fabric keeps trying"


class Watch:
    """Judges successive listings of a project's workloads and replicas."""

    def __init__(self, app: App, names: Collection[str]) -> None:
        self._app, self.names = app, names
        self._blocked_since_ms: dict[str, int] = {}

    def pending(self, workloads: Sequence[types_pb2.Workload], replicas: Sequence[types_pb2.Replica]) -> list[str]:
        """Describes each workload that has not started. Raises CloudlessError if one will not start by itself."""
        by_name, now_ms = {workload.metadata.name: workload for workload in workloads}, self._app.clock.monotonic_ms()
        lines, blocked = [], {}
        must_complete = {
            need.workload
            for workload in workloads
            for need in workload.spec.depends_on
            if workload.metadata.name in self.names
            and need.condition == spec_pb2.DEPENDENCY_CONDITION_COMPLETED
            and not need.optional
        }
        for name in sorted(self.names):
            if (workload := by_name.get(name)) is None:
                raise NotFound(f"workload {name!r} was deleted while waiting", reason="WorkloadNotFound")
            if is_sleeping(workload):
                continue
            if is_stopped(workload):
                what = f"the service {service_of(workload)} is stopped by {', '.join(workload.stopped_by)}"
                raise FailedPrecondition(what, reason="WorkloadStopped", remedy="it starts when that stop is lifted")
            if workload.HasField("preparation") and not workload.preparation.reason:
                lines.append(f"{service_of(workload)}: {workload.status.message}")
                continue
            own = [replica for replica in replicas if replica.workload == name and not replica.stopping]
            if verdicts.is_complete(workload) if name in must_complete else has_started(workload, own):
                continue
            if failure := verdicts.failure(workload):
                raise failure
            waiting = [replica for replica in own if not _has_run(replica)]
            lines.append(f"{service_of(workload)}: {_state(waiting[0]) if waiting else workload.status.message}")
            if obstacle := _obstacle(workload, waiting, by_name):
                blocked[name] = self._blocked_since_ms.get(name, now_ms)
                if now_ms - blocked[name] >= BLOCKED_MS or obstacle.reason == "DependencyFailed":
                    raise obstacle
        self._blocked_since_ms = blocked
        return lines


def wait(
    app: App,
    project: Project,
    names: Collection[str],
    *,
    timeout_ms: int,
    warn: bool = True,
    known: Sequence[types_pb2.Workload] = (),
) -> None:
    """Waits until the named workloads have started. Raises CloudlessError.

    A service that starts and then fails gets a warning. `known` are earlier records of workloads, whose own warnings
    are not repeated.
    """
    watch, end_ms = Watch(app, names), app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as progress:
        while pending := watch.pending(workloads := project.listed("Workload"), project.all_replicas()):
            if app.clock.monotonic_ms() >= end_ms:
                message = f"not started after {span(timeout_ms)}:\n  " + "\n  ".join(pending)
                raise DeadlineExceeded(message, reason="NotAvailable", remedy=_GOES_ON)
            progress.show("; ".join(pending))
            time.sleep(POLL_S)
    own = [workload for workload in workloads if warn and workload.metadata.name in names]
    said = {(workload.metadata.name, workload.warning) for workload in known}
    warned = [
        workload for workload in own if workload.warning and (workload.metadata.name, workload.warning) not in said
    ]
    for warning in dict.fromkeys(workload.warning for workload in warned):
        subjects = [f"workload/{item.metadata.name}" for item in warned if item.warning == warning]
        covered = (f"warning: {subject}: {warning}" for subject in subjects)
        app.note_once(f"warning: {listed(subjects)}: {warning}", covers=covered)
    for item in own:
        if item.status.failed or item.status.reason:
            app.note(f"warning: {service_of(item)}: {item.status.message}; {_see_logs(item)}")


def check_health(app: App, workload: types_pb2.Workload) -> None:
    """Raises FailedPrecondition, which ends `up --wait`, if a current replica is unhealthy or keeps exiting."""
    if workload.status.reason not in ("Unhealthy", "CrashLoopBackOff"):
        return
    for replica in list_replicas(app, namespace=workload.metadata.namespace, workload=workload.metadata.name):
        if replica.stopping or replica.generation != workload.generation:
            continue
        down = [container for container in replica.status.containers if container.state != "running"]
        is_looping = any(
            container.reason == "CrashLoopBackOff" and container.restart_count >= RESTARTS_MAX for container in down
        )
        if is_looping or replica.status.reason == "Unhealthy":
            what = "keeps exiting" if is_looping else "is unhealthy"
            raise FailedPrecondition(
                f"the service {service_of(workload)} {what}: {workload.status.message}",
                reason="NotAvailable",
                remedy=f"{_see_logs(workload)}; {_GOES_ON}",
            )


def has_started(workload: types_pb2.Workload, replicas: Sequence[types_pb2.Replica]) -> bool:
    """Returns whether the workload is available, awaits a command, or its desired replicas have run."""
    stopped = {
        container.name
        for replica in replicas
        for container in replica.status.containers
        if container.reason == STOPPED_BY_USER
    }
    if stopped - {container.name for container in workload.stopped_containers}:
        return False
    if verdicts.is_available(workload) or verdicts.pending_command(workload):
        return True
    current = [replica for replica in replicas if replica.generation == workload.generation and _has_run(replica)]
    return len(current) >= max(1, int(workload.status.desired))


def _has_run(replica: types_pb2.Replica) -> bool:
    """Returns whether the replica finished, or all containers not stopped by a user have started."""
    containers = [container for container in replica.status.containers if container.reason != STOPPED_BY_USER]
    return replica.finished or (
        bool(containers) and all(container.started_at_ms or container.restart_count for container in containers)
    )


def _state(replica: types_pb2.Replica) -> str:
    """Returns the replica's status as text, with its message or the reason that it is unplaced."""
    why = replica.status.message or ("" if replica.node_id else replica.placement.summary)
    return replica_status(replica) + (f": {why}" if why else "")


def _see_logs(workload: Any) -> str:
    """Returns a hint that names the `compose logs` command for the workload's service."""
    return f"`cloudlessctl compose logs {service_of(workload)}` shows its output"


def _obstacle(
    workload: types_pb2.Workload, waiting: Sequence[types_pb2.Replica], workloads: Mapping[str, types_pb2.Workload]
) -> CloudlessError | None:
    """Returns the error that keeps a workload from starting, of a replica or a dependency, or None."""
    cannot, name = f"the service {service_of(workload)} cannot start", workload.metadata.name
    for replica in waiting:
        reasons = {replica.status.reason, *(container.reason for container in replica.status.containers)}
        # A replica whose command cannot be executed is Failed, and its workload has no reason.
        has_failed = replica.generation == workload.generation and field_word(replica.status, "phase") == "Failed"
        if has_failed or workload.status.reason or not reasons.isdisjoint(_BLOCKING):
            cls = Unplaceable if "Unplaceable" in reasons else FailedPrecondition
            remedy = f"`cloudlessctl describe workload {name}` shows details; {_GOES_ON}"
            return cls(f"{cannot}: {_state(replica)}", reason="NotStarted", remedy=remedy)
    for need in workload.spec.depends_on:
        other = workloads.get(need.workload)
        if (
            other is not None
            and not need.optional
            and (other.status.failed or other.status.reason or is_stopped(other))
        ):
            return FailedPrecondition(
                f"{cannot}, because it depends on {service_of(other)}: {other.status.message}",
                reason="DependencyFailed" if other.status.failed and waiting else "NotStarted",
                remedy=f"{_see_logs(other)}; {_GOES_ON}",
            )
    return None
