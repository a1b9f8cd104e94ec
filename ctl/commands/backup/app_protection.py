"""Gives a restored app the protection and the placement rules of its original, and says what it lacks."""

import contextlib

from cloudless.api import rpc
from cloudless.api.v1 import protection_pb2
from cloudless.api.v1.app_backup_pb2 import AppBackup
from cloudless.ctl.app import App
from cloudless.ctl.resources.snapshotschedule.resource import STUB as SCHEDULES
from cloudless.ctl.resources.stub import Query
from cloudless.errors import CloudlessError


def keep_placement(backup: AppBackup) -> None:
    """Gives the workloads of the revision the rules with which they ran, which a user may have edited since."""
    deployed = {workload.metadata.name: workload.spec for workload in backup.workloads}
    for stated in (resource.workload for resource in backup.content.resources if resource.HasField("workload")):
        if (spec := deployed.get(stated.metadata.name)) is not None and spec.placement != stated.spec.placement:
            stated.spec.placement.CopyFrom(spec.placement)


def put_schedules(app: App, backup: AppBackup) -> None:
    """Creates the snapshot schedule that the app's volumes followed. One of a whole namespace returns as one of the
    app, because the other volumes of this namespace may be meant to follow another."""
    name, present = backup.metadata.name, SCHEDULES.items(app, Query(app.namespace))[0] if backup.schedules else ()
    for wanted in backup.schedules:
        covering = [schedule for schedule in present if schedule.spec.app in ("", name)]
        if any(schedule.spec.snapshots == wanted.spec.snapshots for schedule in covering):
            continue
        wanted.metadata.name = wanted.metadata.name if wanted.spec.app == name else name
        wanted.spec.app = name
        rivals = (item for item in present if item.spec.app == name or item.metadata.name == wanted.metadata.name)
        if other := next(rivals, None):
            app.note(
                f"warning: app/{name} had snapshots at '{wanted.spec.snapshots.schedule}', but snapshotschedule/"
                f"{other.metadata.name} exists, and is kept; see `cloudlessctl backup schedule --help`"
            )
        else:
            rpc.PutSnapshotSchedule(app.client, wanted)


def note_lost_defaults(app: App, backup: AppBackup) -> None:
    """Warns if the app's volumes had default protection and this fabric has it turned off."""
    with contextlib.suppress(CloudlessError):
        if (
            backup.default_protection
            and not rpc.GetProtection(app.client, protection_pb2.GetProtectionRequest()).copies
        ):
            app.note(
                f"warning: the volumes of app/{backup.metadata.name} had default protection, which is off in this "
                "fabric; to turn it on: cloudlessctl backup defaults on"
            )
