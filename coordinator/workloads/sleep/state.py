"""Applies changes of the sleep phase."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ChangeSleep
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core import stops
from cloudless.coordinator.workloads.core.waking import phase_of
from cloudless.core.model import Severity, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.sleep import DORMANT, SLEEP, SLEEP_SCHEMA, SleepPhase, WorkloadSleep
from cloudless.errors import Conflict

_RUNNING: Final = (SleepPhase.AWAKE, SleepPhase.WAKING)
# The phases from which each one is reached. Only a wake-up leaves ASLEEP.
_SOURCES: Final = {
    None: _RUNNING,
    SleepPhase.AWAKE: (None, *_RUNNING),
    SleepPhase.CLOSING: _RUNNING,
    SleepPhase.ASLEEP: (SleepPhase.CLOSING,),
}


def change_sleep(t: Transition, command: ChangeSleep) -> ApplyResult:
    """Starts the named dormant workloads on waking; otherwise moves each into the command's phase."""
    before = t.state
    if command.phase is SleepPhase.WAKING:
        found = (before.workloads.get((command.namespace, name)) for name in command.names)
        names = [record.metadata.name for record in found if record and phase_of(record) in DORMANT]
        stops.start_workloads(t, command.namespace, names, reason=SLEEP, cause=command.cause)
    else:
        for name in command.names:
            record = t.workload(command.namespace, name)
            if is_outdated(record, command):
                raise Conflict(f"workload {command.namespace}/{name} has changed meanwhile", reason="SleepOutdated")
            _enter(t, record, command)
    return t.outcome(before, revision=t.index)


def is_outdated(record: WorkloadRecord, command: ChangeSleep) -> bool:
    """Returns whether the command no longer applies: a wake-up or a user's change since the decision takes
    precedence."""
    changed_at_index = max(record.revision, record.sleep.epoch if record.sleep else 0)
    is_legal = phase_of(record) in _SOURCES[command.phase] and not record.stopped_by
    return not is_legal or changed_at_index > command.decided_at_index


def _enter(t: Transition, record: WorkloadRecord, command: ChangeSleep) -> None:
    """Stores a workload's new sleep phase, stops it if that is Asleep, and emits the event."""
    nodes = record.sleep.nodes if record.sleep else ()
    if command.phase is SleepPhase.ASLEEP:
        replicas = t.state.replicas_of(command.namespace, record.metadata.name)
        nodes = tuple(sorted({replica.node_id for replica in replicas if replica.node_id}))
        record = replace(record, stopped_by=(SLEEP,), stop_grace_ms=0)
        t.emit_workload("workload.slept", record.metadata, command.cause)
    elif command.cause:
        t.emit_workload("workload.wake_failed", record.metadata, command.cause, Severity.WARNING)
    sleep = WorkloadSleep(command.phase, t.index, command.names, record.generation, nodes, command.obstacle)
    t.note_workload(replace(record, sleep=sleep if command.phase else None))


COMMANDS: Final = (CommandType(ChangeSleep, change_sleep, since=SLEEP_SCHEMA),)
