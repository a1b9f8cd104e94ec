"""Defines the log entries about snapshots and transfers. volumesnapshot.proto describes each."""

from enum import StrEnum
from typing import Annotated

from cloudless.coordinator.core.commands import Command
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since, members_since
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import VolumeTaskStatus
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec


@quick_frozen
class PutVolumeSnapshot(Command):
    metadata: Metadata = Metadata()
    spec: VolumeSnapshotSpec = VolumeSnapshotSpec()
    expected_revision: int | None = None
    stopped: Annotated[bool, Since(17)] = False


@quick_frozen
class DeleteVolumeSnapshot(Command):
    """Deletes a snapshot. One that a task may read stays, as `deleting`, until the controller repeats the command."""

    namespace: str = ""
    name: str = ""
    expected_revision: int | None = None
    notice: Annotated[str, Since(18)] = ""  # not empty: the text of an event of its volume


@quick_frozen
class ScheduleVolumeSnapshot(Command):
    namespace: str = ""
    volume: str = ""
    due_at_ms: int = 0


@quick_frozen
class BeginVolumeSnapshot(Command):
    namespace: str = ""
    name: str = ""
    local_first: Annotated[bool, Since(20)] = False  # it is copied to its destination afterwards


class UploadStep(StrEnum):
    BEGIN = "Begin"  # gives the volume's node the task
    FAIL = "Fail"  # ends the running attempt
    CANCEL = "Cancel"  # the snapshot has no destination any more, and stays in the fabric
    RELEASE = "Release"  # deletes it from the fabric's object store, because its destination has it


@quick_frozen
class AdvanceSnapshotUpload(Command):
    """Takes a step in copying a snapshot to its destination. Changes nothing if the step no longer applies."""

    namespace: str = ""
    name: str = ""
    step: UploadStep | None = None
    message: str = ""  # for FAIL


@quick_frozen
class FailVolumeSnapshot(Command):
    namespace: str = ""
    name: str = ""
    id: int = 0
    message: str = ""


@quick_frozen
class RecordVolumeTask(Command):
    node_id: str = ""
    status: VolumeTaskStatus = VolumeTaskStatus()


@quick_frozen
class RetryVolumeFill(Command):
    namespace: str = ""
    name: str = ""


@quick_frozen
class PruneVolumeRepository(Command):
    namespace: str = ""
    name: str = ""
    node_id: str = ""


@quick_frozen
class StartVolumeTransfer(Command):
    namespace: str = ""
    volumes: tuple[str, ...] = ()
    kind: TransferKind | None = None
    automatic: bool = False
    from_node: str = ""
    to_node: str = ""  # may be empty for a failover
    snapshots: tuple[str, ...] = ()  # one for each volume; none for a move
    wait_ms: int = 0  # before a failover begins
    obstacle: str = ""  # not empty: it is impossible, and this is recorded as the cause
    direct: Annotated[bool, Since(17)] = False  # from node to node, or to the standby where no snapshot is named
    emptied: Annotated[tuple[str, ...], Since(18)] = ()


@members_since(19, "MEND")
class TransferStep(StrEnum):
    BEGIN = "Begin"  # a failover's wait is over
    COPY = "Copy"  # another round of copying ahead
    RESIZE = "Resize"  # the copies grow as their volumes did
    STOP = "Stop"
    SEND = "Send"
    SWITCH = "Switch"
    FINISH = "Finish"
    FAIL = "Fail"
    NOTE = "Note"  # only changes the message
    RESET = "Reset"  # the drain or the absence is over, so its failed attempts no longer count
    MEND = "Mend"  # a failover repairs its standby from a snapshot


@quick_frozen
class AdvanceVolumeTransfer(Command):
    """Takes a step of a transfer. Changes nothing unless the volume's transfer has this id and is in this phase."""

    namespace: str = ""
    name: str = ""
    transfer_id: int = 0
    phase: TransferPhase | None = None
    step: TransferStep | None = None
    to_node: str = ""  # for BEGIN
    message: str = ""


@members_since(18, "GIVE_WAY")
class StandbyStep(StrEnum):
    CREATE = "Create"  # reserves a standby of the volume `name` on `node_id`
    NOTE = "Note"  # only changes the message of the volume `name`
    SYNC = "Sync"  # begins a round of the standby `name`
    END = "End"  # ends its round, as failed if there is a message
    GIVE_WAY = "GiveWay"  # deletes the default standby `name` to free its space


@quick_frozen
class AdvanceVolumeStandby(Command):
    """Takes a step of a standby. Changes nothing if the step no longer applies."""

    namespace: str = ""
    name: str = ""
    step: StandbyStep | None = None
    node_id: str = ""
    round: int = 0  # for SYNC and END: the id of the standby's latest round
    message: str = ""


@quick_frozen
class KeepVolumeCopy(Command):
    namespace: str = ""
    name: str = ""
