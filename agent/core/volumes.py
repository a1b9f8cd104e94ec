"""Decides what a node does with its persistent volumes, and which replicas may write them.

Each attachment of a volume carries an epoch from the log. Replicas with the newest epoch share the volume. The fence
has two rules: a replica with an older epoch does not run (`stale`), and a replica starts only when every replica with
an older epoch has stopped (`older_writer`).
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from cloudless.agent.core.model import ReplicaState, SandboxStage, Stage
from cloudless.core.model import AssignedVolume, Assignment, VolumeAttachment, VolumeObservation, VolumePresence
from cloudless.core.quick import quick_frozen
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import FailedPrecondition

STALE_ATTACHMENT: Final = "StaleAttachment"
NODE_HELD_BACK: Final = "NodeHeldBack"
VOLUME_IN_USE: Final = "VolumeInUse"
VOLUME_CREATING: Final = "VolumeCreating"
VOLUME_RESTORING: Final = "VolumeRestoring"
VOLUME_IMPORTING: Final = "VolumeImporting"
VOLUME_MOVING: Final = "VolumeMoving"
VOLUME_MISSING: Final = "VolumeMissing"
VOLUME_UNAVAILABLE: Final = "VolumeUnavailable"


@quick_frozen
class StoredVolume:
    """Describes a volume on the node's disk."""

    uid: str
    namespace: str = ""
    name: str = ""
    size_bytes: int = 0
    used_bytes: int = 0
    epoch: int = 0  # the newest epoch recorded with the volume
    error: str = ""  # why the volume cannot be used; empty if it is usable
    importing: bool = False  # an import has not ended, so no replica may start
    thin: bool = False  # it is in the pool, and `size_bytes` follows its use
    warning: str = ""  # what is wrong, although the volume can be used
    broken: bool = False  # with `error`: its file system has failed, also for the replicas that have it open
    fingerprint: int = 0  # see `VolumeObservation`
    unapplied_files: tuple[str, ...] = ()
    left_files: tuple[str, ...] = ()
    external: bool = False  # a directory or a share
    opening: bool = False  # it is not known yet whether it can be used
    absent: bool = False  # with `error`: its files are not at their place, so its replicas must stop
    mark: int = 0  # the node's generation when the volume was last marked; 0: never


class Action(StrEnum):
    CREATE = "create"
    RECORD_EPOCH = "record"
    GROW = "grow"
    DELETE = "delete"


def next_action(assigned: AssignedVolume, stored: StoredVolume | None, *, in_use: bool) -> Action | None:
    """Returns the next step towards `assigned`, or None. A volume that has held data is never created again."""
    if assigned.restoring and stored is not None and stored.epoch > assigned.epoch:
        return None  # the volume is in use, but coordinators restored from a backup do not know it yet
    if assigned.deleted:
        return Action.DELETE if stored is not None and not in_use else None
    if stored is None:
        return Action.CREATE if assigned.create or assigned.share else None  # a share keeps nothing on the node
    if stored.error:
        return None
    if assigned.epoch > stored.epoch:
        return Action.RECORD_EPOCH
    if assigned.thin:
        return None
    return Action.GROW if assigned.size_bytes > stored.size_bytes else None


def observation(
    assigned: AssignedVolume | None, stored: StoredVolume | None, *, error: str
) -> VolumeObservation | None:
    """Returns the report on a volume that is assigned, stored or both; None while it is being created. `error`: the
    error of the last action on the volume."""
    known = assigned or stored
    assert known is not None
    deleted = assigned is not None and assigned.deleted
    if stored is not None and stored.external and (assigned is None or stored.opening):
        return None
    if stored is not None:
        presence = VolumePresence.FAILED if stored.error or (deleted and error) else VolumePresence.PRESENT
    elif deleted:
        presence = VolumePresence.DELETED
    elif assigned is not None and not (assigned.create or assigned.share):
        presence = VolumePresence.MISSING
    elif error:
        presence = VolumePresence.FAILED
    else:
        return None
    stored = stored or StoredVolume(known.uid)
    epoch = max(known.epoch, stored.epoch)
    message = error or stored.error or stored.warning
    return VolumeObservation(
        known.uid,
        known.namespace,
        known.name,
        presence,
        stored.size_bytes,
        stored.used_bytes,
        epoch,
        message,
        stored.thin,
        broken=stored.broken,
        fingerprint=stored.fingerprint,
        unapplied_files=stored.unapplied_files,
        left_files=stored.left_files,
    )


def stale(assignment: Assignment, epochs: Mapping[str, int]) -> VolumeAttachment | None:
    """Returns an attachment that has been superseded, or None. `epochs`: the newest epoch that the node has seen, by
    uid."""
    return next((volume for volume in assignment.volumes if volume.epoch < epochs.get(volume.uid, 0)), None)


def older_writer(attachment: VolumeAttachment, replicas: Iterable[ReplicaState]) -> str:
    """Returns the id of a replica that may still write the volume under an older epoch; empty if there is none."""
    for state in replicas:
        if state.assignment is None:  # the replica was found after a restart, so its volumes are unknown
            if state.sandbox is not SandboxStage.GONE:
                return state.replica_id
        elif may_run(state) and any(
            volume.uid == attachment.uid and volume.epoch < attachment.epoch for volume in state.assignment.volumes
        ):
            return state.replica_id
    return ""


def in_use(assigned: AssignedVolume, replicas: Iterable[ReplicaState]) -> bool:
    """Returns whether a replica may be using the volume, under any epoch."""
    return bool(older_writer(VolumeAttachment(uid=assigned.uid, epoch=2**63), replicas))


def unusable(name: str, assigned: AssignedVolume | None, stored: StoredVolume | None, *, error: str) -> tuple[str, str]:
    """Returns why the volume cannot be mounted or copied now, as a reason and a message; both are empty if it can."""
    if assigned is None or assigned.deleted:
        return VOLUME_MISSING, f"volume {name} is not assigned to this node"
    if stored is not None and stored.error:
        return VOLUME_UNAVAILABLE, f"cannot open volume {name}: {stored.error}"
    if assigned.create or (assigned.share and stored is None):
        return VOLUME_CREATING, f"cannot create volume {name}: {error}" if error else f"volume {name} is being created"
    if stored is None:
        return VOLUME_MISSING, f"volume {name} is missing from this node's disk, and is not replaced by an empty one"
    if stored.opening:
        return VOLUME_CREATING, f"volume {name} is being mounted"
    if assigned.restoring:
        return VOLUME_RESTORING, f"volume {name} is being restored from a snapshot"
    return "", ""


def task_obstacle(
    task: VolumeTask, assigned: AssignedVolume | None, stored: StoredVolume | None, *, written: bool, error: str
) -> str:
    """Returns why a task must wait; empty if it need not. `written`: a replica or `cp` may be writing the volume.
    Raises FailedPrecondition if the task must not run."""
    reason, message = unusable(assigned.name if assigned else task.volume_uid, assigned, stored, error=error)
    if reason == VOLUME_CREATING and not error:
        return "waiting for the volume to be created"
    is_copy = task.fills or (task.scrub is not None and task.scrub.standby)
    if is_copy and not reason:
        raise FailedPrecondition("a restore would overwrite a volume that is in service", reason=VOLUME_IN_USE)
    if reason and not (is_copy and reason == VOLUME_RESTORING):
        raise FailedPrecondition(message, reason=reason)
    assert assigned is not None
    assert stored is not None
    if task.fills and stored.epoch > assigned.epoch:
        return "waiting for the coordinators to learn that the volume has been used"
    if task.fills and not assigned.thin and stored.size_bytes < assigned.size_bytes:
        if error:
            raise FailedPrecondition(f"cannot grow volume {assigned.name}: {error}", reason="VolumeFull")
        return "waiting for the volume to grow"
    if written and task.ends_move:
        return "waiting for the volume's users to stop"
    return ""


def may_run(state: ReplicaState) -> bool:
    """Returns whether a container of the replica is running, or may be because its state is uncertain."""
    if state.sandbox is SandboxStage.GONE:
        return False
    # A failed start may have taken effect anyway; the next observation shows whether it did.
    unsure = state.dirty or state.observing or state.sandbox in (SandboxStage.UNKNOWN, SandboxStage.REMOVING)
    return unsure or any(track.busy or track.stage not in (Stage.WAITING, Stage.EXITED) for track in state.containers)
