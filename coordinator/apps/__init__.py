"""Manages apps: the resources of a Compose project, a Helm chart or a set of manifests, changed as one unit.

definitions  the App kind, and the RPCs that apply, update, roll back and delete an app in one log entry
domains      the host names that apps have beside their files, and the list of all ways in
git          apps that follow a repository: their follower, their builds and their webhook
offsite      the fabric's off-site target, which gets a copy of each app
restore_points  the records of an app's revision with a snapshot of each volume
restores     the RPCs that return an app to a restore point
updates      the sequence of every change: pulls, a restore point, a trial, and the way back
returning    writes the earlier resources for that way back
core         pure: which resources an app owns, what a change removes, the history and the status

Clients render an app's source into native resources. The coordinator reads no source, and calls no address
but that of the off-site target, which an administrator sets.
"""

import random
from functools import partial
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Returns the loops for git, off-site saving and read-back, updates, trials and preparation."""
    from cloudless.coordinator.apps.git.controller import GitController
    from cloudless.coordinator.apps.offsite.copying import ControlPlaneSaving
    from cloudless.coordinator.apps.offsite.images import ImageSaving
    from cloudless.coordinator.apps.offsite.read_back import ReadBackLoop
    from cloudless.coordinator.apps.offsite.saving import AppSaving
    from cloudless.coordinator.apps.restore_points.recording import PointRecording
    from cloudless.coordinator.apps.returning import Returning
    from cloudless.coordinator.apps.updates.controller import UpdateLoop
    from cloudless.coordinator.apps.updates.images import NodeImages
    from cloudless.coordinator.apps.updates.preparation_loop import PreparationLoop
    from cloudless.coordinator.apps.updates.replaced_uploads import ask_nodes
    from cloudless.coordinator.apps.updates.trial_loop import TrialLoop

    store, rng = backend.store, random.Random()  # noqa: S311
    return [
        GitController(store),
        PointRecording(store),
        AppSaving(backend),
        ReadBackLoop(backend),
        ControlPlaneSaving(backend),
        ImageSaving(backend),
        UpdateLoop(store, NodeImages(backend), backend.hub.return_grace_ms, rng=rng),
        TrialLoop(store, Returning(backend), backend.hub.return_grace_ms, rng=rng),
        PreparationLoop(store, partial(ask_nodes, backend), rng=rng),
    ]


SUBSYSTEM: Final = Subsystem(
    state=("definitions", "domains", "git", "offsite", "restore_points", "updates"),
    api=("definitions", "domains", "git", "offsite", "restores"),
    routes=("git",),
    loops=_loops,
)
