"""Derives an app's status from all its workloads."""

from collections.abc import Iterable, Sequence

from cloudless.coordinator.apps.core.members import Members, Namespace, owned, without_one_offs
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import Replica, WorkloadPhase, WorkloadRecord, WorkloadStatus
from cloudless.core.spec import WorkloadType
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.app.git import AppGitState, troubles
from cloudless.resources.app.model import App, AppMember, AppStatus
from cloudless.resources.app.taken_down import taken_down
from cloudless.resources.app.updates import describe_step
from cloudless.resources.volume.model import full_percent


def app_status(state: State, app: App, resources: Namespace) -> AppStatus:
    """Returns the app's phase, message, readiness counts and orphans. `resources` are those of its namespace."""
    own = without_one_offs(owned(resources, app.metadata))
    wanted = [member.name for member in app.current.members if member.kind == "Workload"]
    orphans = tuple(AppMember(kind, name) for kind, name in own if kind == "Workload" and name not in wanted)
    records = {name: own["Workload", name] for name in wanted if ("Workload", name) in own}
    statuses = {name: workload_status(state, record) for name, record in records.items()}
    ready = sum(_is_ready(records[name], status) for name, status in statuses.items())
    missing = [name for name in wanted if name not in records]
    down = sorted(taken_down(app, lambda kind, name: (kind, name) in own).intersection(missing)) if missing else []
    missing = [name for name in missing if name not in down]
    if not app.history:
        phase, message = "Empty", ""
    elif wanted and not records:
        phase, message = "Down", ""
    elif app.update is not None and (update := app.update.running) is not None:
        phase, message = "Updating", describe_step(update, update.phase)
    elif missing:
        phase, message = "Degraded", f"workload {missing[0]} was deleted"
    else:
        phase, message = _summary(state, [(record, statuses[name]) for name, record in records.items()])
        if down:
            services = ", ".join(name.removeprefix(f"{app.metadata.name}-") for name in down[:5])
            message = "; ".join(filter(None, (message, f"taken down: {services}")))
    full = _full_volume(state, records.values(), resources)
    trouble = next(troubles(app.git or AppGitState(), app.metadata.name), None)
    message = "; ".join(
        filter(None, (message, _undone(app), full, trouble and trouble[1].partition("\n")[0].rstrip(":")))
    )
    return AppStatus(phase, message, len(wanted), ready, orphans)


def _undone(app: App) -> str:
    """Says that the app does not run what was last deployed, and whether it has the data that the failure left."""
    last = app.update.updates[-1] if app.update and app.update.updates and not app.update.running else None
    if last is None or not (last.revision and last.cause) or app.current.number != last.revision + 1:
        return ""
    left = "; its data is as that revision left it" if not all(volume.restored for volume in last.volumes) else ""
    return f"revision {last.revision} failed, and was undone{left}" if app.current.returns_to else ""


def _is_ready(record: WorkloadRecord, status: WorkloadStatus) -> bool:
    """Returns whether the workload is available or sleeping. A cron is ready while a run is active too."""
    is_between_runs = record.spec.type is WorkloadType.CRON and status.phase is WorkloadPhase.PROGRESSING
    return is_between_runs or status.phase in (WorkloadPhase.AVAILABLE, WorkloadPhase.SLEEPING)


def _full_volume(state: State, records: Iterable[WorkloadRecord], resources: Members) -> str:
    """Returns a message on the fullest volume that the replicas mount, or "" unless it is nearly full."""
    names = {mount.volume for record in records for replica in _replicas(state, record) for mount in replica.volumes}
    volumes = ((name, resources.get(("Volume", name))) for name in names)
    percent, name = max(((full_percent(volume.status), name) for name, volume in volumes if volume), default=(0, ""))
    return f"volume {name} is {percent}% full" if percent else ""


def _replicas(state: State, record: WorkloadRecord) -> Iterable[Replica]:
    return state.replicas_of(record.metadata.namespace, record.metadata.name)


def _failure(state: State, record: WorkloadRecord, status: WorkloadStatus) -> str:
    """Returns why a workload that is not ready makes no progress, or "" if it does. A replica on an absent node counts
    unless its replacement has a node."""
    message = status.message or str(status.phase).lower()
    if status.phase in (WorkloadPhase.DEGRADED, WorkloadPhase.FAILED):
        return message
    needed = (
        replica
        for replica in _replicas(state, record)
        if not replica.finished and (status.pending or not replica.stopping)
    )
    away = min(
        (replica.node_id for replica in needed if replica.node_id and not state.is_ready(replica.node_id)), default=""
    )
    if away and "unreachable" not in message:
        return f"node {away} is unreachable; {message}"
    return away and message


def _summary(state: State, workloads: Sequence[tuple[WorkloadRecord, WorkloadStatus]]) -> tuple[str, str]:
    """Returns the app's phase and message that follow from the statuses of its workloads."""
    active = [pair for pair in workloads if pair[1].phase is not WorkloadPhase.STOPPED]
    stopped = [record.metadata.name for record, status in workloads if status.phase is WorkloadPhase.STOPPED]
    note = f"stopped: {', '.join(stopped[:5])}" if stopped else ""
    waiting = [(record, status) for record, status in active if not _is_ready(record, status)]
    for record, status in waiting:
        if failure := _failure(state, record, status):
            return "Degraded", f"{record.metadata.name}: {failure}"
    if waiting:
        record, status = waiting[0]
        return "Progressing", f"{record.metadata.name}: {status.message or str(status.phase).lower()}"
    if any(status.phase is WorkloadPhase.SLEEPING for _, status in active) and not any(
        status.running for _, status in active
    ):
        return "Sleeping", note
    if not workloads or any(status.running or record.spec.type is WorkloadType.CRON for record, status in active):
        return "Running", note
    has_ended = all(status.completed or record.spec.type is WorkloadType.JOB for record, status in workloads)
    return "Completed" if has_ended and not stopped else "Stopped", ""


def apps_touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[tuple[str, str]]:
    """Returns the apps whose status may have changed with a workload, a replica or a node's readiness."""
    changes = tuple(changes)
    keys = {
        (change.namespace, change.workload or change.key)
        for change in changes
        if change.kind in ("workload", "replica")
    }
    nodes = (
        change.key
        for change in changes
        if change.kind == "node" and before.is_ready(change.key) != after.is_ready(change.key)
    )
    keys |= {(replica.namespace, replica.workload) for node_id in nodes for replica in after.replicas_on(node_id)}
    records = [record for key in keys for state in (before, after) if (record := state.workloads.get(key))]
    found = set[tuple[str, str]]()
    for metadata in (record.metadata for record in records):
        by_project = after.links.find(
            "App", metadata.namespace, (COMPOSE_PROJECT, metadata.labels.get(COMPOSE_PROJECT, ""))
        )
        found.update(
            (metadata.namespace, name) for name in ([metadata.labels[APP]] if APP in metadata.labels else by_project)
        )
    return [key for key in sorted(found) if key in after.table(App)]
