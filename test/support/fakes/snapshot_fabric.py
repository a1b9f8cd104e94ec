"""`VolumeFabric` with the controller of snapshots and transfers, and nodes that run their tasks."""

from __future__ import annotations

from collections.abc import Callable

from cloudless.coordinator.core.commands import Command, ReportNode, UpdateNode
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.volumes.core.snapshots import UPLOAD_SCHEMA
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots import controller
from cloudless.coordinator.volumes.snapshots.commands import PutVolumeSnapshot, RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import TransferVolumeRequest, start_for
from cloudless.core.model import DeviceInfo, Event, Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import FEATURE, SYNC_FEATURE, VolumeTask, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.transfer import TransferKind, VolumeTransfer
from cloudless.resources.volumesnapshot.model import VolumeSnapshot, VolumeSnapshotSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import GIB, VolumeFabric, lender


def snapshotter(volume_bytes: int = 10 * GIB) -> DeviceInfo:
    info = lender(volume_bytes)
    return replace(info, features=(*info.features, Feature(FEATURE, True)))


def syncer(volume_bytes: int = 10 * GIB) -> DeviceInfo:
    info = snapshotter(volume_bytes)
    return replace(info, features=(*info.features, Feature(SYNC_FEATURE, True)))


class SnapshotFabric(VolumeFabric):
    """`contents`: of each copy, by uid. `stored`: of each snapshot, by repository and id. A task for which `holds` is
    true does not end, and one for which `breaks` is true fails."""

    def __init__(self, *nodes: str) -> None:
        super().__init__()
        self.contents: dict[str, str] = {}
        self.stored: dict[tuple[str, int], str] = {}
        self.events: list[Event] = []
        self.damaged: tuple[str, ...] = ()  # the paths that no restore can read
        self.holds: Callable[[VolumeTask], object] = lambda task: False
        self.breaks: Callable[[VolumeTask], object] = lambda task: False
        self._subjects: set[controller.Subject] = set()
        self._due_ms: dict[controller.Subject, int] = {}
        self.observers.append(self._follow)
        for name in nodes:
            self.join(name, info=snapshotter())

    # -- people -------------------------------------------------------------------------------------------

    def do(self, command: Command) -> None:
        result = self.apply(command).result
        assert result.accepted, result.message
        self.settle()

    def declare(self, name: str, spec: VolumeSpec) -> None:
        self.do(PutVolume(Metadata(name, NAMESPACE), spec))

    def snapshot(self, volume: str, name: str) -> VolumeSnapshot:
        self.do(PutVolumeSnapshot(Metadata(name, NAMESPACE), VolumeSnapshotSpec(volume)))
        return self.snapshots()[name]

    def ask(self, kind: TransferKind, name: str, *, to_node: str = "", snapshot: str = "", now: bool = False) -> None:
        asked = TransferVolumeRequest(NAMESPACE, name, kind, to_node, snapshot, now)
        self.do(start_for(self.state, asked, now_ms=self.now_ms))

    def drain(self, node_id: str) -> None:
        self.do(UpdateNode(node_id, draining=True))

    def restore(self, backup: tuple[State, int]) -> None:
        super().restore(backup)
        self._subjects = set(controller.all_subjects(self.state))

    def set_state(self, node_id: str, state: NodeState) -> None:
        self.do(ReportNode(node_id, state, "test"))

    def write(self, name: str, text: str) -> None:
        self.contents[self.volume(name).status.uid] = text

    def read(self, name: str) -> str:
        return self.contents.get(self.volume(name).status.uid, "")

    def snapshots(self) -> dict[str, VolumeSnapshot]:
        return {key[1]: each for key, each in sorted(self.state.table(VolumeSnapshot).items())}

    def transfer(self, name: str) -> VolumeTransfer:
        return self.volume(name).status.transfer or VolumeTransfer()

    def told(self, event_type: str) -> list[str]:
        return [each.description for each in self.events if each.type == event_type]

    # -- the loop and the nodes ---------------------------------------------------------------------------

    def _follow(self, applied: Applied) -> None:
        self.events += applied.events
        self._subjects.update(controller.dirty_subjects(applied.changes, applied.state))

    def reconcile_dirty(self) -> int:
        plans = super().reconcile_dirty()
        subjects, self._subjects = sorted(self._subjects), set()
        for subject in subjects:
            plan = controller.reconcile(
                self.state, subject, index=self.index, now_ms=self.now_ms, clock_stability=self.clock_stability
            )
            self._due_ms.pop(subject, None)
            if plan.wake_at_ms is not None:
                self._due_ms[subject] = plan.wake_at_ms
            for command in plan.commands:
                result = self.apply(command, actor="system/volumes").result
                assert result.accepted, result.message
            plans += bool(plan.commands)
        return plans + self._run_tasks() + len(self._subjects)

    def advance(self, ms: int, *, step_ms: int = 0) -> None:
        """Runs the timers that are due within `ms`. With `step_ms`, they run at most that often, and so may be late."""
        until_ms = self.now_ms + ms
        while self._due_ms and (next_ms := min(self._due_ms.values())) <= until_ms:
            super().advance(min(max(step_ms, next_ms - self.now_ms), until_ms - self.now_ms))
            self._subjects.update(each for each, at_ms in self._due_ms.items() if at_ms <= self.now_ms)
            self.settle()
        super().advance(until_ms - self.now_ms)

    def _run_tasks(self) -> int:
        ended = 0
        for node_id in sorted(each.id for each in self.state.nodes.values() if each.state is NodeState.READY):
            task = next((each for each in assigned_tasks(self.state, node_id) if self._ends(each)), None)
            if task is not None:
                failed = VolumeTaskStatus(task.id, VolumeTaskState.FAILED, reason="Broken", message="by the test")
                status = failed if self.breaks(task) else self._result(task)
                assert self.apply(RecordVolumeTask(node_id, status), actor=f"node/{node_id}").result.accepted
                ended += 1
        return ended

    def _ends(self, task: VolumeTask) -> bool:
        if self.holds(task):
            return False
        if task.send is not None:
            return bool(self.breaks(task))
        if task.receive is None or not (source := task.receive.from_node):
            return True
        sends = (each for each in assigned_tasks(self.state, source) if each.send and not self.holds(each))
        sent = any(each.send.to_uid == task.volume_uid and not self.breaks(each) for each in sends if each.send)
        return sent and self.state.nodes[source].state is NodeState.READY

    def _result(self, task: VolumeTask) -> VolumeTaskStatus:
        if task.capture is not None:
            capture, files = task.capture, self.contents.get(task.volume_uid, "")
            self.stored[task.repository, capture.snapshot_id] = files
            is_same = capture.parent is not None and self.stored.get((task.repository, capture.parent.id)) == files
            done = VolumeTaskStatus(task.id, VolumeTaskState.DONE, root="root", epoch=capture.epoch)
            return replace(done, unchanged=is_same and level(self.state) >= UPLOAD_SCHEMA)
        if task.upload is not None:
            number = task.upload.snapshot.id
            self.stored[task.repository, number] = self.stored[task.upload.source, number]
            return VolumeTaskStatus(task.id, VolumeTaskState.DONE, root="uploaded")
        if task.restore is not None:
            self.contents[task.volume_uid] = self.stored[task.repository, task.restore.snapshot.id]
            if paths := self.damaged:
                state = VolumeTaskState.DONE if task.restore.partial else VolumeTaskState.FAILED
                return VolumeTaskStatus(task.id, state, damaged_files=len(paths), damaged_paths=paths)
        elif task.receive is not None and task.receive.from_uid:
            self.contents[task.volume_uid] = self.contents.get(task.receive.from_uid, "")
        elif task.prune is not None:
            kept = {each.id for each in task.prune.keep}
            for repository, number in list(self.stored):
                if repository == task.repository and number < task.prune.horizon and number not in kept:
                    del self.stored[repository, number]
        return VolumeTaskStatus(task.id, VolumeTaskState.DONE)
