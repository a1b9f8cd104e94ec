"""The golden log of an app's update."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import DeleteApp, PutApp
from cloudless.coordinator.apps.updates.state import AdvanceAppUpdate, AdvancePreparation
from cloudless.coordinator.core.commands import AnnounceCoordinator, Command, PutWorkload
from cloudless.coordinator.volumes.snapshots.commands import PutVolumeSnapshot
from cloudless.core.model import Event, Preparation, Severity
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.core.syntax.labels import APP
from cloudless.resources.app import updates as u
from cloudless.resources.app.model import AppMember, AppRevision, AppSpec
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, loop = "user/alice", "system/updates"
    old, new = ({"db:1": "sha256:" + digit * 64} for digit in "01")
    policy = u.AppUpdatePolicy("@daily", "Europe/Berlin", True, True, ("media",), 60_000, 5_000, 2)
    yield alice, PutApp(Metadata("shop", "team"), AppSpec(policy))
    spec = WorkloadSpec(replicas=1, containers=(Container("main", image="db:1"),))
    yield alice, PutWorkload(Metadata("db", "team", {APP: "shop"}), spec, image_digests=old)
    yield alice, AddAppRevision("team", "shop", AppRevision(1, images=old))
    yield loop, PutVolumeSnapshot(Metadata("rows.before", "team"), VolumeSnapshotSpec("rows"), 0, stopped=True)
    update = u.AppUpdate(
        *(1, 3, u.AppUpdatePhase.VERIFYING, alice),
        images=(u.AppImageChange("db:1", old["db:1"], new["db:1"]),),
        workloads=(u.AppUpdateWorkload("db", "Running", old),),
        volumes=(u.AppUpdateVolume("rows", before="rows.before"),),
    )
    state, switched = u.AppUpdateState((update,)), (u.AppUpdateWorkload("db", images=new),)
    events = (Event(type="update_started", severity=Severity.INFO, description="update 1"),)
    yield loop, AdvanceAppUpdate("team", "shop", 2, state)  # rejected: the app has changed since
    yield loop, AdvanceAppUpdate("team", "shop", 5, state, switched, new, "update 1", events)
    yield alice, AddAppRevision("team", "shop", AppRevision(3))  # rejected, as is the next: the update runs
    yield alice, DeleteApp("team", "shop")
    volume = u.AppUpdateVolume("rows", True, "rows.copy", "rows.before", "rows.kept", 4, True)
    undo = u.AppUpdate(
        *(2, 6, u.AppUpdatePhase.PULLING, alice, True, 1, 2, update.images, update.workloads, (volume,)),
        *("it crashed", "it waits", 1_000, 2_000, 3, 1_500, 1, "db-x7f2k"),
    )
    every = tuple(replace(undo, phase=phase) for phase in u.AppUpdatePhase)
    state = u.AppUpdateState(
        every, 900, update.images, {"web:1": "no answer"}, "stopped", (new["db:1"],), 900, "@daily"
    )
    yield loop, AdvanceAppUpdate("team", "shop", 8, state)
    yield "coordinator/c1", AnnounceCoordinator("c1", "0.5.0", 20)
    for after in (Preparation(step="Stopping"), None):
        yield loop, AdvancePreparation("team", "db", 2, None, after)
    back = u.AppUpdateState((replace(update, phase=u.AppUpdatePhase.RECOVERING, cause="it crashed", stops=("db",)),))
    yield loop, AdvanceAppUpdate("team", "shop", 10**6, back, rolled_back=("db",))
    yield (
        alice,
        AddAppRevision("team", "shop", AppRevision(3, returns=True, found_absent=(AppMember("Workload", "web"),))),
    )  # it ends the update
    yield alice, AddAppRevision("team", "shop", AppRevision(4, imports={"web:1": f"web@{old['db:1']}"}))
