"""Defines the manifest of the SnapshotSchedule kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.fields import Declared
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.snapshotschedule.model import SnapshotScheduleSpec, validate_schedule
from cloudless.resources.volume.manifest import VolumeManifest


@dataclass(frozen=True, slots=True)
class SnapshotScheduleManifest(Document):
    spec: SnapshotScheduleSpec

    kind = registered("SnapshotSchedule")
    validate = validate_schedule
    field_docs = {
        "metadata": "Name, namespace and labels of the schedule.",
        "spec": "The snapshots of every volume that has no schedule of its own.",
    }
    spec_docs = {
        **VolumeManifest.spec_docs,
        SnapshotScheduleSpec: {
            "app": Declared(
                "Limits it to the volumes of this app. When left out, it applies to the whole namespace.",
                if_empty="it applies to the whole namespace",
            ),
            "snapshots": "Schedule, retention and destination, as in a Volume, but without a hook.",
        },
    }
