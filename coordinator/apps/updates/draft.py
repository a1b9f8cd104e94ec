"""Collects the commands of one step of an update, which are applied together or not at all."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from cloudless.coordinator.access.core.quotas.writes import check_quotas
from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.updates import health, volumes
from cloudless.coordinator.apps.updates.state import AdvanceAppUpdate
from cloudless.coordinator.core.commands import Command, DeleteWorkload, PutWorkload, StartWorkloads, StopWorkloads
from cloudless.coordinator.core.health.liveness import RETURN_MS_MIN
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.registry import COMMANDS, Batch
from cloudless.coordinator.volumes.snapshots.captures import free_name
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.workloads.core.image_digests import digests_of, used_by
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.rollouts import images_differ
from cloudless.coordinator.workloads.core.records.runs import is_unfinished
from cloudless.core.model import Event, Severity, WorkloadRecord
from cloudless.core.policy import Admission, Policy
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_ONE_OFF
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App, AppRevision
from cloudless.resources.app.updates import (
    TIMEOUT_MS,
    AppUpdate,
    AppUpdatePhase,
    AppUpdateState,
    AppUpdateVolume,
    subject_of,
)
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeSnapshot, VolumeSnapshotSpec

STOP_REASON: Final = "update"
TEXT_MAX: Final = 700  # of a cause; part of it comes from a node
_UPDATES_KEPT: Final = 5
FAILED_KEPT: Final = 50
_SEVERITIES: Final = {AppUpdatePhase.SUCCEEDED: Severity.INFO, AppUpdatePhase.FAILED: Severity.ERROR}


def refusal_of(state: State, entry: Batch, *, index: int, now_ms: int) -> str:
    """Applies the entry to a copy of the state, and returns why the log would refuse it, or ""."""
    t = Transition(state, index=index + 1, now_ms=now_ms, actor="", request_id="")
    try:
        COMMANDS[Batch].apply(t, entry)
        check_quotas(state, t, entry)
    except CloudlessError as error:
        return error.message
    return ""


class Draft:
    """Collects the changes and commands of one step of an app's update. `index` is the log index of `state`. `stored`
    and `update` are the app's next values. `return_grace_ms` is how long nodes have to connect to a new leader."""

    def __init__(
        self, state: State, app: App, *, index: int, deadlines: Deadlines, return_grace_ms: int = RETURN_MS_MIN
    ) -> None:
        self.return_grace_ms = return_grace_ms
        self.state, self.app, self.index, self.deadlines = state, app, index, deadlines
        self.namespace, self.name = app.metadata.namespace, app.metadata.name
        self.policy = volumes.policy_of(app)
        self.records = {record.metadata.name: record for record in workloads_of(state, app.metadata)}
        self.reset()

    def reset(self) -> None:
        """Discards the collected commands and events, and returns to the app's stored update state."""
        self.stored = self.app.update or AppUpdateState()
        self.commands: list[Command] = []
        self._revision: list[Command] = []
        self._advance = AdvanceAppUpdate(self.namespace, self.name, self.index)

    def entry(self) -> Batch | None:
        """Returns the step's log entry, or None if the step changes nothing."""
        if self.stored == (self.app.update or AppUpdateState()) and not self.commands:
            return None
        return Batch.of((*self._revision, replace(self._advance, state=self.stored), *self.commands))

    def refusal(self) -> str:
        """Returns why the log would refuse the entry, as for a quota; empty if it would not."""
        entry = self.entry()
        return "" if entry is None else refusal_of(self.state, entry, index=self.index, now_ms=self.deadlines.now_ms)

    # The update

    @property
    def update(self) -> AppUpdate:
        return self.stored.updates[-1]

    def add(self, update: AppUpdate) -> None:
        """Appends a new update with the next number, and drops aborted and old ones from the history."""
        number, now_ms = self.update.number + 1 if self.stored.updates else 1, self.deadlines.now_ms
        update = replace(update, number=number, id=self.index, started_at_ms=now_ms, phase_since_ms=now_ms)
        if (running := self.stored.running) is not None:
            self.end(AppUpdatePhase.FAILED, f"{subject_of(running)} was not verified, because another change followed")
        # Aborted updates go first, so that they do not displace the one that an undo needs.
        earlier = [past for past in self.stored.updates if past.revision or past.was_asked_to_return]
        self.stored = replace(self.stored, updates=(*earlier, update)[-_UPDATES_KEPT:], obstacle="")

    def change(self, **fields: Any) -> None:
        """Sets these fields of the latest update."""
        self.stored = replace(self.stored, updates=(*self.stored.updates[:-1], replace(self.update, **fields)))

    def change_volume(self, name: str, **fields: object) -> None:
        """Sets fields of the named volume's entry in the draft's update, not of the volume itself."""
        self.change(
            volumes=tuple(
                replace(volume, **fields) if volume.name == name else volume for volume in self.update.volumes
            )
        )

    def wait(self, message: str) -> None:
        """Sets the update's message to what it waits for. Does not block."""
        self.change(message=message[:TEXT_MAX])

    def enter(self, phase: AppUpdatePhase, **fields: object) -> None:
        self.change(**{"phase": phase, "phase_since_ms": self.deadlines.now_ms, "message": "", **fields})

    def end(self, phase: AppUpdatePhase, result: str) -> None:
        """Puts the update into a final phase with its result, and adds the matching event."""
        self.enter(phase, message=result)
        word = "rolled_back" if phase is AppUpdatePhase.ROLLED_BACK else str(phase).lower()
        self.emit(f"update_{word}", result, _SEVERITIES.get(phase, Severity.WARNING))

    def emit(self, word: str, text: str, severity: Severity = Severity.INFO) -> None:
        """Adds an event to the draft, to be emitted when its commands are applied."""
        event = Event(type=word, severity=severity, description=text)
        self._advance = replace(self._advance, events=(*self._advance.events, event))

    def blame(self, digests: Iterable[str]) -> None:
        """Records these digests as failed."""
        failed = tuple(dict.fromkeys((*self.stored.failed_digests, *digests)))
        self.stored = replace(self.stored, failed_digests=failed[-FAILED_KEPT:])

    def phase_began_ms(self) -> int:
        """Returns when the phase began. Corrects a stored time from a wrong clock too, or its deadlines would never
        pass."""
        self.change(phase_since_ms=self.deadlines.restamped(self.update.phase_since_ms))
        return self.deadlines.since(self.update.phase_since_ms)

    def is_overdue(self, *, more_ms: int = 0) -> bool:
        return self.deadlines.passed(self.phase_began_ms() + (self.policy.timeout_ms or TIMEOUT_MS) + more_ms)

    # Workloads

    def to_stop(self) -> list[WorkloadRecord]:
        """Returns the workloads that must not run during the update's restore."""
        stops = self.update.stops
        return [record for name, record in self.records.items() if name in stops or not stops]

    def stop(self, reason: str = STOP_REASON) -> None:
        """Adds a command that stops those, unless they are stopped for this reason already."""
        if names := tuple(record.metadata.name for record in self.to_stop() if reason not in record.stopped_by):
            self.commands.append(StopWorkloads(self.namespace, names, reason))

    def start(self) -> None:
        """Starts the workloads that the update has stopped. Services that have exited meanwhile run again. One-shots do
        only if their image changes."""
        services = (workload.name for workload in self.update.workloads if workload.condition == health.RUNNING)
        if exited := tuple(name for name in services if name in self.records and self._has_exited(name)):
            self.commands.append(StartWorkloads(self.namespace, exited, "exited", rerun=True))
        held = {name: record for name, record in self.records.items() if STOP_REASON in record.stopped_by}
        if held:
            self.commands.append(StartWorkloads(self.namespace, tuple(held), STOP_REASON))
        for name, record in held.items():  # an interrupted `compose run` must not run a second time
            if record.metadata.labels.get(COMPOSE_ONE_OFF) == "True" and (
                not record.runs or is_unfinished(record.runs[-1])
            ):
                self.commands.append(DeleteWorkload(self.namespace, name))

    def _has_exited(self, workload: str) -> bool:
        """Returns whether the workload has a replica that finished without being told to stop."""
        return any(
            replica.finished and not replica.stopping for replica in self.state.replicas_of(self.namespace, workload)
        )

    def switch(self, revision: AppRevision, digests: Mapping[str, Mapping[str, str]]) -> None:
        """Adds a revision that differs from the current one only in the `digests` of these workloads."""
        self._revision.append(AddAppRevision(self.namespace, self.name, revision))
        admission = Admission(self.state.epoch(Policy))  # the specs stay, and were judged when their tags were resolved
        for name, wanted in digests.items():
            if (record := self.records.get(name)) is not None and images_differ(digests_of(record), wanted):
                merged = {**digests_of(record), **used_by(record.spec, wanted)}
                self._revision.append(PutWorkload(record.metadata, record.spec, record.revision, admission, merged))

    def mark_rolled_back(self, workloads: Iterable[str]) -> None:
        self._advance = replace(self._advance, rolled_back=tuple(name for name in workloads if name in self.records))

    # Volumes

    def volume(self, name: str) -> PersistentVolume | None:
        """Returns the namespace's volume of that name, or None if it is missing or being deleted."""
        found = self.state.table(PersistentVolume).get((self.namespace, name))
        return None if found is None or found.deleting else found

    def snapshot(self, name: str) -> VolumeSnapshot | None:
        """Returns the namespace's snapshot of that name, or None if it is missing or being deleted."""
        found = self.state.table(VolumeSnapshot).get((self.namespace, name))
        return None if found is None or found.deleting else found

    def keep_present_data(self, of: AppUpdateVolume) -> None:
        """Requests the snapshot of the data that a restore is about to replace."""
        key, table = (self.namespace, of.name), self.state.table(VolumeSnapshot)
        metadata = free_name(table, key, f"update-{self.update.number}-{volumes.KEPT}")
        metadata = replace(metadata, labels={volumes.OF_APP: self.name, volumes.PURPOSE: volumes.KEPT})
        self.commands.append(PutVolumeSnapshot(metadata, VolumeSnapshotSpec(of.name), 0, True))
        self.change_volume(of.name, epoch=self.state.table(PersistentVolume)[key].status.epoch, kept=metadata.name)

    def delete_snapshot(self, name: str) -> None:
        """Adds a command that deletes the snapshot, unless it is missing or already being deleted."""
        if self.snapshot(name) is not None:
            self.commands.append(DeleteVolumeSnapshot(self.namespace, name))
