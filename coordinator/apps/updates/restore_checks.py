"""Tries what a restore needs while the app still runs, so that the app does not stop for one that cannot proceed."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend, derived_id
from cloudless.coordinator.volumes.core.snapshots import capture_obstacle, snapshots_of
from cloudless.coordinator.volumes.snapshots.captures import free_name
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.files_api import require_readable
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.app.updates import AppUpdateVolume
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot, VolumeSnapshotSpec

_ONLY_WHILE_RUNNING: Final = ("PauseExceeded", "HookFailed", "VolumeFull", "NodeDiskFull")  # causes of failures
_POLL_S: Final = 0.25
_STUCK_S: Final = 8  # for which a capture may retry an error
_TRIAL_S: Final = 60  # a capture that has met no error by then is only large


async def require_restorable(backend: Backend, namespace: str, volumes: Sequence[AppUpdateVolume]) -> None:
    """Raises FailedPrecondition (RestoreImpossible) unless the old data can be read, and the present data kept."""
    await require_readable(backend, namespace, (volume.before for volume in volumes))
    trials = {}
    try:
        for name in (volume.name for volume in volumes if not capture_obstacle(backend.state, namespace, volume.name)):
            trials[name] = metadata = free_name((), (namespace, name), derived_id("restore-trial"))
            await backend.write(PutVolumeSnapshot(metadata, VolumeSnapshotSpec(name)), suffix=f"/trial/{name}")
        await _await_trials(backend, namespace, {name: metadata.name for name, metadata in trials.items()}, volumes)
    finally:
        for name, metadata in trials.items():
            with contextlib.suppress(CloudlessError):
                await backend.write(DeleteVolumeSnapshot(namespace, metadata.name), suffix=f"/tried/{name}")


async def _await_trials(
    backend: Backend, namespace: str, trials: dict[str, str], volumes: Sequence[AppUpdateVolume]
) -> None:
    """Waits for the trial snapshots, and raises FailedPrecondition if one fails or is stuck. `trials` has the name of a
    snapshot for each volume."""
    stuck_s = dict.fromkeys(trials, 0.0)
    for _ in range(int(_TRIAL_S / _POLL_S)):
        for volume in list(stuck_s):
            has_ended, error = _outcome(backend.state, namespace, volume, trials[volume])
            stuck_s[volume] = stuck_s[volume] + _POLL_S if error else 0
            if error and (has_ended or stuck_s[volume] >= _STUCK_S):
                before = next(held.before for held in volumes if held.name == volume)
                raise FailedPrecondition(
                    f"the data of volume {volume} cannot be kept as a snapshot, so nothing was changed: {error}",
                    reason="RestoreImpossible",
                    remedy=f"fix that, or give up that data: cloudlessctl backup restore-volume {volume} {before}",
                )
            if has_ended:
                del stuck_s[volume]
        if not stuck_s:
            return
        await asyncio.sleep(_POLL_S)


def _outcome(state: State, namespace: str, volume: str, name: str) -> tuple[bool, str]:
    """Returns whether the trial has ended, and its error."""
    trial = state.table(VolumeSnapshot).get((namespace, name))
    if trial is None or trial.status.phase is SnapshotPhase.READY:
        return True, ""
    if trial.status.phase is SnapshotPhase.FAILED:
        return True, "" if trial.status.reason in _ONLY_WHILE_RUNNING else trial.status.message
    running = (
        snapshot.status.progress for snapshot in snapshots_of(state, namespace, volume)
    )  # it may wait for another
    return False, next((progress.message for progress in running if progress and progress.message), "")
