"""The table columns of snapshot schedules."""

from __future__ import annotations

from typing import Final

from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

STUB: Final = Stub(registered("SnapshotSchedule"))
SNAPSHOTSCHEDULE: Final = standard(
    STUB,
    (
        NAME_COLUMN,
        Column("APP", lambda each, _: each.spec.app),
        Column("SCHEDULE", lambda each, _: each.spec.snapshots.schedule),
        Column("DESTINATION", lambda each, _: each.spec.snapshots.destination.endpoint or "default"),
        Column("VOLUMES", lambda each, _: str(len(each.volumes))),
        AGE_COLUMN,
    ),
    status=lambda each: {"volumes": list(each.volumes)},
)
