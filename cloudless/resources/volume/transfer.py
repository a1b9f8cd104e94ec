"""Defines the parts of a volume's status about moves, restores and failovers. The classes mirror volume.proto."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since

FAILURES_MAX: Final = 3  # consecutive failed moves; then the drain stops the replicas and retries later


@quick_frozen
class TaskProgress:
    """Reports a node's progress with a capture or a restore."""

    step: str = ""
    done_bytes: int = 0
    total_bytes: int = 0
    message: str = ""  # an error that the node is retrying
    advanced_at_ms: int = 0
    reported_at_ms: int = 0


@quick_frozen
class VolumeFill:
    """Describes the filling of a volume's copy from a snapshot or, without one, by a round of `VolumeSync`."""

    snapshot: str = ""
    id: int = 0  # the log index of the request
    started_at_ms: int = 0
    finished_at_ms: int = 0  # 0: it is neither done nor failed
    failure: str = ""
    progress: TaskProgress | None = None
    snapshot_id: int = 0  # set when it is done
    damaged_files: Annotated[int, Since(18)] = 0  # of the snapshot; each was written as NAME.damaged
    damaged_paths: Annotated[tuple[str, ...], Since(18)] = ()  # the first of them


class TransferKind(StrEnum):
    MOVE = "Move"
    RESTORE = "Restore"
    FAILOVER = "Failover"


class TransferPhase(StrEnum):
    WAITING = "Waiting"  # a failover waits for the node to return
    COPYING = "Copying"  # a move copies ahead while the replicas run
    STOPPING = "Stopping"
    SENDING = "Sending"  # the new copy gets its final contents
    STARTING = "Starting"  # the volume is the new copy; its replicas start
    DONE = "Done"
    FAILED = "Failed"  # the volume is the old copy, unchanged


PAUSED: Final = (TransferPhase.STOPPING, TransferPhase.SENDING)  # no replica is attached
UNDECIDED: Final = (TransferPhase.WAITING, TransferPhase.COPYING, *PAUSED)  # it can still fail or be cancelled


@quick_frozen
class VolumeTransfer:
    """Describes a move, restore or failover: a new copy is filled, and then takes the place of the old one."""

    id: int = 0  # the log index of its start
    kind: TransferKind | None = None
    phase: TransferPhase | None = None
    automatic: bool = False  # begun by a drain or by `spec.failover`
    volumes: tuple[str, ...] = ()  # all that switch together
    from_node: str = ""
    to_node: str = ""
    copy: str = ""  # the name of the new copy's record; after a failover, that of the old copy
    snapshot: str = ""
    snapshot_at_ms: int = 0  # a restore or failover loses what was written after this
    rounds: int = 0  # of copying ahead
    failures: int = 0  # consecutive failed automatic attempts
    wait_ms: int = 0
    started_at_ms: int = 0
    phase_since_ms: int = 0  # while it copies ahead: since the round began
    stopped_at_ms: int = 0  # 0: no replica was stopped
    workloads: tuple[str, ...] = ()  # whose replicas were stopped
    replicas: int = 0  # how many of them were ready
    pause_ms: int = 0  # from the stop until as many were ready again
    message: str = ""  # what it waits for, or why it failed
    progress: TaskProgress | None = None  # of the present capture or restore; computed when read
    direct: Annotated[bool, Since(17)] = False  # without a snapshot: from node to node, or to the standby
    emptied: Annotated[tuple[str, ...], Since(18)] = ()  # volumes without protection that a failover starts empty
    unfenced: Annotated[bool, Since(18)] = False  # of a failover: its node may still follow replaced coordinators


def second_writer(node_id: str) -> str:
    """Returns the warning of an `unfenced` failover. Events contain it, so a change needs a new log schema."""
    return (
        f"{node_id} has not connected since the coordinators were recovered or restored: if a former coordinator still "
        "runs and reaches it, replicas keep writing the old copy there, whatever their lease"
    )
