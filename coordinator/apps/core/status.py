"""One status for all workloads of an app."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cloudless.coordinator.apps.core.members import Members, belongs, owned, without_one_offs
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import WorkloadPhase, WorkloadRecord, WorkloadStatus
from cloudless.core.spec import WorkloadType
from cloudless.resources.app.git import AppGitState, troubles
from cloudless.resources.app.model import App, AppMember, AppStatus
from cloudless.resources.app.updates import describe_step


def app_status(state: State, app: App, resources: Members) -> AppStatus:
    """`resources` are those of the app's namespace."""
    own = without_one_offs(owned(resources, app.metadata))
    wanted = [member.name for member in app.current.members if member.kind == "Workload"]
    orphans = tuple(AppMember(kind, name) for kind, name in own if kind == "Workload" and name not in wanted)
    records = {name: own["Workload", name] for name in wanted if ("Workload", name) in own}
    statuses = {name: workload_status(state, record) for name, record in records.items()}
    ready = sum(_is_ready(records[name], status) for name, status in statuses.items())
    missing = [name for name in wanted if name not in records]
    if not app.history:
        phase, message = "Empty", ""
    elif wanted and not records:
        phase, message = "Down", ""
    elif app.update is not None and (update := app.update.running) is not None:
        phase, message = "Updating", describe_step(update.number, update.phase, update.message)
    elif missing:
        phase, message = "Degraded", f"workload {missing[0]} was deleted"
    else:
        phase, message = _summary([(record, statuses[name]) for name, record in records.items()])
    trouble = next(troubles(app.git or AppGitState(), app.metadata.name), None)
    message = "; ".join(filter(None, (message, trouble and trouble[1].partition("\n")[0].rstrip(":"))))
    return AppStatus(phase, message, len(wanted), ready, orphans)


def _is_ready(record: WorkloadRecord, status: WorkloadStatus) -> bool:
    """A cron is ready while a run is active too."""
    is_between_runs = record.spec.type is WorkloadType.CRON and status.phase is WorkloadPhase.PROGRESSING
    return is_between_runs or status.phase in (WorkloadPhase.AVAILABLE, WorkloadPhase.SLEEPING)


def _summary(workloads: Sequence[tuple[WorkloadRecord, WorkloadStatus]]) -> tuple[str, str]:
    active = [each for each in workloads if each[1].phase is not WorkloadPhase.STOPPED]
    stopped = [record.metadata.name for record, status in workloads if status.phase is WorkloadPhase.STOPPED]
    note = f"stopped: {', '.join(stopped[:5])}" if stopped else ""
    waiting = [(record.metadata.name, status) for record, status in active if not _is_ready(record, status)]
    failing = [each for each in waiting if each[1].phase in (WorkloadPhase.DEGRADED, WorkloadPhase.FAILED)]
    if waiting:
        name, status = (failing or waiting)[0]
        return "Degraded" if failing else "Progressing", f"{name}: {status.message or str(status.phase).lower()}"
    if any(status.phase is WorkloadPhase.SLEEPING for _, status in active) and not any(s.running for _, s in active):
        return "Sleeping", note
    if not workloads or any(status.running or record.spec.type is WorkloadType.CRON for record, status in active):
        return "Running", note
    has_ended = all(status.completed or record.spec.type is WorkloadType.JOB for record, status in workloads)
    return "Completed" if has_ended and not stopped else "Stopped", ""


def apps_touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[tuple[str, str]]:
    """The apps whose status may have changed with a workload or a replica."""
    keys = {
        (change.namespace, change.workload or change.key)
        for change in changes
        if change.kind in ("workload", "replica")
    }
    records = [record for key in keys for state in (before, after) if (record := state.workloads.get(key))]
    return [
        key
        for key, app in (after.table(App).items() if records else ())
        if any(each.metadata.namespace == key[0] and belongs(each.metadata, app.metadata) for each in records)
    ]
